"""Keeps the listed content of a cut's files readable while the program continues."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from io import BytesIO, FileIO
from pathlib import Path
from typing import IO, Final, Self, final

from orch.model.errors import OrchError
from orch.rundata.core.manifest import PACKED_BYTES
from orch.rundata.core.tree import Listing, shown
from orch.rundata.packing import FileShrank, Read
from orch.runtime.run_data.scanner import GONE, Cursor, sample, status_of

HELD_FILES: Final = 128
COPIED_BYTES: Final = 256 << 20


class FileChanged(OrchError):
    """A file no longer has its listed content."""

    def __init__(self, path: bytes) -> None:
        super().__init__(f"{shown(path)} changed while it was being stored")
        self.path = path


@final
class Snapshot:
    """A descriptor keeps a large file through a rename or deletion, and a copy keeps a file through a rewrite too.

    Any other file is opened when it is read. Methods raise FileChanged or OSError.
    """

    def __init__(self, root: Path, listing: Listing, may_grow: Callable[[bytes], bool]) -> None:
        self._root = root
        self._listing = listing
        self._may_grow = may_grow
        self._resources = ExitStack()
        self._cursor = self._resources.enter_context(Cursor(root))
        self._held: dict[bytes, tuple[FileIO, bytes | None]] = {}
        self._copies: dict[bytes, tuple[IO[bytes], int]] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._resources.close()

    def hold(self, paths: Collection[bytes], *, copy_all: bool) -> None:
        """Secure these files, within limits unless `copy_all`."""
        by_size = sorted(paths, key=lambda path: self._listing[path].size)
        for path in by_size[-HELD_FILES:]:
            self._held[path] = self._open(path)
            self._resources.enter_context(self._held[path][0])
        copies = self._resources.enter_context(tempfile.TemporaryFile(dir=self._root.parent))  # noqa: SIM115
        for path in sorted(paths, key=lambda path: -self._listing[path].ctime_ns):
            size = self._listing[path].size
            offset = copies.tell()
            if not copy_all and (offset + size > COPIED_BYTES or (size >= PACKED_BYTES and path in self._held)):
                continue
            with self.reading(path) as read:
                for start in range(0, size, PACKED_BYTES):
                    copies.write(read(min(PACKED_BYTES, size - start)))
            if copies.tell() != offset + size:
                raise FileChanged(path)
            self._copies[path] = (copies, offset)

    def reading(self, path: bytes) -> AbstractContextManager[Read]:
        """Read a file once. What was read is valid only if the block ends without an error."""
        if path in self._copies:
            copies, offset = self._copies[path]
            copies.seek(offset)
            return nullcontext(copies.read)
        if self._listing[path].size < PACKED_BYTES and path not in self._held:
            content = self._read_unchanged(path)
            if content is not None:
                return nullcontext(BytesIO(content).read)
        return self._streaming(path)

    def _read_unchanged(self, path: bytes) -> bytes | None:
        """The usual case of a small file, with few system calls."""
        listed = self._listing[path]
        try:
            descriptor = self._cursor.descriptor(path)
        except GONE:
            return None
        try:
            content = os.read(descriptor, listed.size)
            return content if len(content) == listed.size and status_of(os.fstat(descriptor)) == listed else None
        finally:
            os.close(descriptor)

    @contextmanager
    def _streaming(self, path: bytes) -> Iterator[Read]:
        listed = self._listing[path]
        file, ends = self._held.pop(path) if path in self._held else self._open(path)
        with file:
            try:
                yield file.read
            except FileShrank:
                raise FileChanged(path) from None
            status = status_of(os.fstat(file.fileno()))
            assert status is not None
            if (status.size, status.mtime_ns) == (listed.size, listed.mtime_ns):  # a deletion changes the ctime
                return
            if status.size <= listed.size or sample(file, listed.size) != ends:
                raise FileChanged(path)

    def _open(self, path: bytes) -> tuple[FileIO, bytes | None]:
        """The file, with a sample of its content if the file may grow."""
        listed = self._listing[path]
        try:
            file = self._cursor.open(path)
        except GONE:
            raise FileChanged(path) from None
        status = status_of(os.fstat(file.fileno()))
        if status is not None and status.inode == listed.inode and self._may_grow(path):
            ends = sample(file, listed.size)
            file.seek(0)
            return file, ends
        if status != listed:
            file.close()
            raise FileChanged(path)
        return file, None
