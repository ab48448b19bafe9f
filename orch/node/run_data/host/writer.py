"""Writes manifest entries into a task directory, which another task of the allocation may change meanwhile."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from typing import Final, NamedTuple, final

from msgspec.structs import replace

from orch.common.platform import users
from orch.common.platform.types import Owner
from orch.common.run_data.packing import unpack
from orch.common.run_data.transfer import Source
from orch.core.run_data.chunks import CHUNK_BYTES, digest_of
from orch.core.run_data.manifest import PACKED_BYTES, Entry, Kind
from orch.model.run_data.stored import DIGEST_BYTES, split_digests
from orch.node.fs.alloc_dir import OPEN
from orch.node.fs.confined import Confined, set_times
from orch.node.run_data.host.scanner import Cursor

_NEW: Final = os.O_WRONLY | os.O_CREAT | os.O_EXCL


class Ownership(NamedTuple):
    """Who gets the files; None keeps each entry's owner. `is_shared` gives all users the owner's permissions."""

    owner: Owner | None
    is_shared: bool = False

    def owner_of(self, entry: Entry) -> Owner:
        return self.owner or (entry.uid, entry.gid)

    def mode_of(self, entry: Entry) -> int:
        """Never with setuid or setgid."""
        mode = entry.mode & 0o1777
        return mode | (mode >> 6 & 0o7) * 0o11 if self.is_shared else mode


@final
class Writer:
    """Whatever is at an entry's path is replaced. `advance` receives the bytes that are done, and may raise."""

    def __init__(self, files: Confined, cursor: Cursor, advance: Callable[[int], None]) -> None:
        self._files = files
        self._cursor = cursor
        self._advance = advance

    def make_directories(self, paths: Iterable[bytes], owner: Owner) -> None:
        """The paths include their parents. A directory is as open as `local`, until `finish_directory`."""
        for path in sorted(paths):
            self._advance(0)
            status = self._cursor.status(path)
            if status is None or status.kind is not Kind.DIRECTORY:
                parent, name = self._cursor.parent(path)
                with suppress(FileNotFoundError):
                    os.unlink(parent.at(name), dir_fd=parent.fd)
                os.mkdir(parent.at(name), dir_fd=parent.fd)
            directory = self._cursor.directory(path)
            directory.chown(owner)
            directory.chmod(OPEN)

    def finish_directory(self, entry: Entry, ownership: Ownership) -> None:
        """Call after all that is below the directory has been written."""
        directory = self._cursor.directory(entry.path)
        directory.chown(ownership.owner_of(entry))
        directory.chmod(ownership.mode_of(entry))
        set_times(*self._cursor.parent(entry.path), entry.mtime_ns, entry.mtime_ns)

    def write(
        self, source: Source, entries: Iterable[Entry], ownership: Ownership, take: Callable[[Entry], bool]
    ) -> None:
        """Write files and links. `take` may put a large file in place, and returns whether it did."""
        originals: dict[tuple[bytes, bytes], Entry] = {}
        hard_links = []
        remainders = []
        kept_bytes: dict[bytes, int] = {}
        for entry in entries:
            if entry.kind is Kind.SYMLINK:
                self._symlink(entry, ownership)
            elif entry.target and originals.setdefault((entry.target, entry.digest), entry) is not entry:
                hard_links.append(entry)
            elif entry.size < PACKED_BYTES or entry.offset:
                remainders.append(entry)
            else:
                kept = entry.size if take(entry) else self._valid_prefix(entry)
                kept_bytes[entry.path] = kept
                self._advance(kept)
                chunks = entry.chunks[-(-kept // CHUNK_BYTES) * DIGEST_BYTES :]
                remainders.append(replace(entry, size=entry.size - kept, chunks=chunks))
        with closing(unpack(source, remainders)) as contents:
            for entry, parts in contents:
                self._file(entry, parts, kept_bytes.get(entry.path, 0), ownership)
        for entry in hard_links:
            self._hard_link(entry, originals[entry.target, entry.digest])

    def write_small(
        self, source: Source, files: Iterable[Entry], ownership: Ownership, inspect: Callable[[Entry, bytes], None]
    ) -> None:
        """Write packed files that are no hard links, and show each file's content to `inspect`."""
        with closing(unpack(source, files)) as contents:
            for entry, parts in contents:
                content = b"".join(parts)
                inspect(entry, content)
                self._file(entry, [memoryview(content)], 0, ownership)

    def _valid_prefix(self, entry: Entry) -> int:
        """How many bytes an interrupted transfer has already written."""
        size = 0
        with suppress(OSError), self._cursor.open(entry.path, os.O_RDWR) as file:
            result = os.fstat(file.fileno())
            if result.st_nlink > 1 or result.st_size > entry.size:
                return 0
            for digest in split_digests(entry.chunks):
                self._advance(0)
                block = file.read(CHUNK_BYTES)
                if len(block) != min(CHUNK_BYTES, entry.size - size) or digest_of(block) != digest:
                    break
                size += len(block)
        return size

    def _file(self, entry: Entry, parts: Iterable[memoryview], offset: int, ownership: Ownership) -> None:
        descriptor = self._reopen(entry, offset) if offset else self._create(entry.path)
        try:
            for part in parts:
                done = 0
                while done < len(part):
                    done += os.write(descriptor, part[done:])
                self._advance(done)
            users.give(descriptor, ownership.owner_of(entry))
            users.set_mode(descriptor, ownership.mode_of(entry))
        finally:
            os.close(descriptor)
        set_times(*self._cursor.parent(entry.path), entry.mtime_ns, entry.mtime_ns)

    def _create(self, path: bytes) -> int:
        parent, name = self._cursor.parent(path)
        try:
            return parent.open(name, _NEW)
        except FileExistsError, PermissionError:  # Windows reports a directory as the latter
            self._clear(path)
            return parent.open(name, _NEW)

    def _reopen(self, remainder: Entry, offset: int) -> int:
        with self._cursor.open(remainder.path, os.O_RDWR if remainder.size else os.O_RDONLY) as file:
            if os.fstat(file.fileno()).st_nlink != 1:
                raise OSError("another task replaced a file while the node was writing that file")
            file.seek(offset)
            return os.dup(file.fileno())

    def _clear(self, path: bytes) -> None:
        parent, name = self._cursor.parent(path)
        with suppress(FileNotFoundError):
            parent.status(name)
            self._files.remove(os.fsdecode(path))

    def _symlink(self, entry: Entry, ownership: Ownership) -> None:
        self._advance(0)
        self._clear(entry.path)
        parent, name = self._cursor.parent(entry.path)
        os.symlink(os.fsdecode(entry.target), parent.at(name), dir_fd=parent.fd)
        users.give(parent.at(name), ownership.owner_of(entry), dir_fd=parent.fd)
        if sys.platform != "win32":  # there the call would follow the link
            set_times(parent, name, entry.mtime_ns, entry.mtime_ns)

    def _hard_link(self, entry: Entry, original: Entry) -> None:
        self._advance(entry.size)
        self._clear(entry.path)
        parent, name = self._cursor.parent(entry.path)
        with self._files.parent(os.fsdecode(original.path)) as (source, first):
            os.link(
                source.at(first), parent.at(name), src_dir_fd=source.fd, dst_dir_fd=parent.fd, follow_symlinks=False
            )
