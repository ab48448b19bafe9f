"""A stored tree as the API lists and reads it, whoever owns the tree."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Hashable, Iterable, Iterator
from typing import Final, NamedTuple

from orch.core.run_data.manifest import Entry, Kind
from orch.model.runs.item_records import Span
from orch.model.runs.summary import OutputFile
from orch.server.server import Server

MAX_NAME_LENGTH: Final = 4096


class TreeFile(NamedTuple):
    """A file or a link. A manifest gives an entry, and an item's listing gives a span."""

    name: str
    is_link: bool
    content: Entry | Span
    item: int | None = None

    @property
    def row(self) -> OutputFile:
        name = self.name[:MAX_NAME_LENGTH]
        return OutputFile(name=name, size=self.content.size, is_link=self.is_link, item=self.item)


class ServedTree(NamedTuple):
    """`files` is for a thread, and may read the store. `space` has the chunks."""

    space: str
    files: Iterable[TreeFile]
    key: Hashable = None
    """Identifies a tree that never changes."""
    is_merged: bool = False
    """Of a version with several ranks, whose large manifests the server merges in memory, for one request at a time."""
    read_span: Callable[[Span], AsyncGenerator[memoryview]] | None = None
    """For a tree that has spans."""

    def blocks(self, server: Server, file: TreeFile) -> AsyncGenerator[memoryview]:
        """The bytes of a file, in parts. Only the file's own range of a pack is read. Raises: OrchError."""
        content = file.content
        if isinstance(content, Span):
            assert self.read_span is not None
            return self.read_span(content)
        return server.run_data.contents.blocks(
            self.space, content.chunks, content.offset, content.offset + content.size
        )


def json_name(path: bytes) -> str:
    """A stored path as text that JSON can hold."""
    return path.decode(errors="backslashreplace")


def files_among(entries: Iterable[Entry], item: int | None = None) -> Iterator[TreeFile]:
    """For entries whose paths are their names."""
    for entry in entries:
        if entry.kind is not Kind.DIRECTORY:
            yield TreeFile(json_name(entry.path), entry.kind is Kind.SYMLINK, entry, item)
