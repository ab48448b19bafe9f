"""Keeps the listed content of a cut's files readable while the program continues."""

from __future__ import annotations

import heapq
import os
import tempfile
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, contextmanager
from functools import cached_property
from io import BytesIO, FileIO
from pathlib import Path
from typing import IO, Final, Self, final

from orch.common.platform import disk
from orch.common.run_data.packing import FileShrank, Read
from orch.core.run_data.manifest import PACKED_BYTES
from orch.core.run_data.tree import Listing, shown
from orch.model.errors import OrchError
from orch.node.run_data.host.scanner import GONE, Cursor, sample, status_of

HELD_FILES: Final = 128
COPIED_BYTES: Final = 256 << 20
ALIGNMENT: Final = 1 << 16
"""A reflink needs whole blocks of the file system."""
BLOCK: Final = 8 << 20


class FileChanged(OrchError):
    """A file no longer has its listed content."""

    def __init__(self, path: bytes) -> None:
        super().__init__(f"{shown(path)} changed while it was being stored")
        self.path = path


@final
class Snapshot:
    """Keeps the files of one listing readable until they are stored.

    A descriptor keeps a large file through a rename or deletion, and a copy keeps a file through a rewrite too.
    Any other file is opened when it is read. Methods raise FileChanged or OSError.
    """

    def __init__(self, root: Path, listing: Listing, may_grow: Callable[[bytes], bool]) -> None:
        self._root = root
        self._listing = listing
        self._may_grow = may_grow
        self._resources = ExitStack()
        self._cursor = self._resources.enter_context(Cursor(root))
        self._held: dict[bytes, tuple[FileIO, bytes | None]] = {}
        self._copies: dict[bytes, int] = {}
        """The position of each copy in the one file of copies."""
        self._end = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._resources.close()

    def hold(self, paths: Collection[bytes], *, copy_all: bool, expects_writes: bool = False) -> None:
        """Secure these files, within limits unless `copy_all`. Large files are copied too if it `expects_writes`."""
        self.open_largest(paths)
        uncopied = [path for path in paths if path not in self._copies]
        room = COPIED_BYTES
        for path in sorted(uncopied, key=lambda path: -self._listing[path].ctime_ns):
            size = self._listing[path].size
            if copy_all or (size <= room and (size < PACKED_BYTES or path not in self._held or expects_writes)):
                self.copy(path)
                room -= size

    def open_largest(self, paths: Collection[bytes]) -> None:
        """Keep the largest files that have no copy through a rename or a deletion."""
        uncopied = (path for path in paths if path not in self._copies)
        for path in heapq.nlargest(HELD_FILES, uncopied, key=lambda path: (self._listing[path].size, path)):
            if path not in self._held:
                self._held[path] = self._open(path)
                self._resources.enter_context(self._held[path][0])

    def copy(self, path: bytes, check: Callable[[], None] = lambda: None) -> None:
        """Copy a file, as a reflink where the file system has those. `check` may raise between two blocks."""
        size = self._listing[path].size
        copies = self._copy_file
        offset = self._end if size < PACKED_BYTES else -(-self._end // ALIGNMENT) * ALIGNMENT
        self._end = offset + size
        check()
        if size < PACKED_BYTES:
            with self.reading(path) as read:
                done = disk.write_at(copies.fileno(), read(size), offset)
        else:
            with self._streaming(path) as file:
                done = 0
                while count := disk.copy_at(
                    file.fileno(), done, copies.fileno(), offset + done, min(BLOCK, size - done)
                ):
                    done += count
                    check()
        if done != size:
            raise FileChanged(path)
        self._copies[path] = offset

    @cached_property
    def _copy_file(self) -> IO[bytes]:
        return self._resources.enter_context(tempfile.TemporaryFile(dir=self._root.parent, buffering=0))

    def matches_copy(self, path: bytes) -> bool:
        """Read a copied file again. A write through a memory map may not change the file's status."""
        size = self._listing[path].size
        with self._streaming(path) as file, self.reading(path) as read_copy:
            lengths = (min(PACKED_BYTES, size - start) for start in range(0, size, PACKED_BYTES))
            return all(file.read(length) == read_copy(length) for length in lengths)

    @contextmanager
    def reading(self, path: bytes) -> Iterator[Read]:
        """Read a file once. What was read is valid only if the block ends without an error."""
        is_small = self._listing[path].size < PACKED_BYTES and path not in self._held
        if path in self._copies:
            self._copy_file.seek(self._copies[path])
            yield self._copy_file.read
        elif is_small and (content := self._read_unchanged(path)) is not None:
            yield BytesIO(content).read
        else:
            with self._streaming(path) as file:
                yield file.read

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
    def _streaming(self, path: bytes) -> Iterator[FileIO]:
        listed = self._listing[path]
        file, ends = self._held.pop(path) if path in self._held else self._open(path)
        with file:
            try:
                yield file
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
