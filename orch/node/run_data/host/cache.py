"""The node's cache of uploads: chunks, and whole files that finished tasks have left unchanged.

A whole file moves between the cache and a task directory by rename. That takes no time on any file system, and no two
tasks ever share a file. The cache is only a shortcut, so its own failures count as misses.
"""

from __future__ import annotations

import os
import threading
from collections import Counter, OrderedDict, defaultdict
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Final, final

from msgspec.structs import replace

from orch.common.platform import WINDOWS, disk, users
from orch.common.run_data.packing import digest_of_file
from orch.common.run_data.transfer import Lookahead, Source
from orch.core.run_data.chunks import Buffer, digest_of
from orch.core.run_data.manifest import Entry, file_digest
from orch.core.run_data.tree import Status
from orch.model.run_data.names import NodeCache
from orch.model.run_data.stored import split_digests
from orch.model.tenants.shares import furthest_over
from orch.node.fs.confined import Confined
from orch.node.run_data.host.scanner import Cursor, status_of

PREFIX: Final = "uploads."
BLOCK_BYTES: Final = 4096


@final
class UploadCache:
    """A directory for each namespace, with one budget. Thread-safe.

    The largest namespace loses its least recently used item first.
    """

    def __init__(self, root: Path, budget: int) -> None:
        self._root = root
        self._budget = budget
        self.tree_budget = budget // 2
        """What the shared trees of uploads may take of the budget."""
        self.tree_bytes = 0
        """What those trees take."""
        self._lock = threading.RLock()
        self._used: Counter[Path] = Counter()
        self._is_disk_low = False
        self._proven: dict[Path, Status] = {}
        """The whole files that this agent took in. Any other file is hashed, since a power loss may have damaged it."""

    @cached_property
    def _sizes(self) -> defaultdict[Path, OrderedDict[Path, int]]:
        """The items of each directory."""
        items = []
        with suppress(OSError):
            items = [(path, path.lstat()) for path in self._root.glob("*/*")]
        items.sort(key=lambda item: item[1].st_ctime_ns)
        sizes: defaultdict[Path, OrderedDict[Path, int]] = defaultdict(OrderedDict)
        for path, result in items:
            sizes[path.parent][path] = max(result.st_size, BLOCK_BYTES)
            self._used[path.parent] += sizes[path.parent][path]
        return sizes

    def directory(self, namespace: str, namespace_index: int) -> Path:
        """Where a namespace's items are."""
        return self._root / f"{PREFIX}{namespace_index}.{namespace}"

    def read(self, directory: Path, digest: bytes) -> bytes | None:
        """A chunk's verified content."""
        path = directory / digest.hex()
        try:
            content = path.read_bytes()
        except OSError:
            return None
        if digest_of(content) != digest:
            return None
        with self._lock, suppress(KeyError):
            self._sizes[directory].move_to_end(path)
        return content

    def write(self, directory: Path, digest: bytes, content: Buffer) -> None:
        """Add a chunk. No draft is needed, because a reader takes a partial chunk for a miss."""
        path = directory / digest.hex()
        with suppress(OSError):
            with self._lock:
                if not self._admit(path, len(content)):
                    return
                descriptor = disk.open_file(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL)
            with open(descriptor, "wb") as file:
                file.write(content)

    def recycle(self, directory: Path, cursor: Cursor, entry: Entry, written: Status) -> None:
        """Take an uploaded file from a finished task, if the file is still as the node wrote it."""
        path = directory / _file_name(entry)
        with suppress(OSError), self._lock, cursor.open(entry.path) as file:
            if disk.has_writer(file.fileno()) or status_of(os.fstat(file.fileno())) != written or written.links > 1:
                return
            if path in self._sizes[directory] or not self._admit(path, entry.size):
                return
            parent, name = cursor.parent(entry.path)
            os.rename(parent.at(name), path, src_dir_fd=parent.fd)
            moved = status_of(path.lstat())
            if moved is None or replace(moved, ctime_ns=written.ctime_ns) != written or disk.has_writer(file.fileno()):
                self._evict(path)
            elif not WINDOWS:  # there a task can set all times of a file
                self._proven[path] = moved

    def take(self, directory: Path, cursor: Cursor, entry: Entry) -> bool:
        """Move a whole file to the entry's path. Returns whether that path now has the entry's content."""
        path = directory / _file_name(entry)
        with suppress(OSError):
            with self._lock:
                if path not in self._sizes[directory]:
                    return False
                try:
                    status = status_of(path.lstat())
                    if status is None or (status.size, status.links) != (entry.size, 1):
                        return False
                    parent, name = cursor.parent(entry.path)
                    os.replace(path, parent.at(name), dst_dir_fd=parent.fd)
                    if status == self._proven.get(path):
                        return True
                finally:
                    self._evict(path)
            with cursor.open(entry.path) as file:
                return digest_of_file(file.read, entry.size) == file_digest(split_digests(entry.chunks))
        return False

    def free_space(self, is_low: Callable[[], bool]) -> None:
        """Evict items while the disk is low. If that is not enough, admit nothing until the next call."""
        while (is_disk_low := is_low()) and self._evict_oldest():
            continue
        self._is_disk_low = is_disk_low

    def report(self) -> tuple[NodeCache, ...]:
        """The namespaces, for the leader. The sizes are 0, because a namespace already pays for its uploads."""
        caches = []
        for directory in self._root.glob(f"{PREFIX}*.*"):
            _, index, namespace = directory.name.split(".", 2)
            caches.append(NodeCache(name=directory.name, namespace=namespace, namespace_index=int(index), size=0))
        return tuple(caches)

    def retire(self, names: Collection[str]) -> None:
        """Delete these directories of `report`."""
        with self._lock:
            for path in [path for items in self._sizes.values() for path in items if path.parent.name in names]:
                self._evict(path)
            for cache in self.report():
                if cache.name in names:
                    Confined(self._root).remove(cache.name)

    def _admit(self, path: Path, size: int) -> bool:
        size = max(size, BLOCK_BYTES)
        budget = self._budget - self.tree_bytes
        if size > budget or self._is_disk_low:
            return False
        if path in self._sizes[path.parent]:
            self._evict(path)
        while self._used.total() + size > budget:
            items = self._sizes[furthest_over(Counter({path.parent: size}) + self._used)]
            if not items:  # the new item alone is larger than what any other namespace has
                return False
            self._evict(next(iter(items)))
        if not path.parent.exists():
            self._root.mkdir(exist_ok=True)
            users.make_private(self._root)
            path.parent.mkdir()
        self._sizes[path.parent][path] = size
        self._used[path.parent] += size
        return True

    def _evict_oldest(self) -> bool:
        with self._lock:
            if not any(self._sizes.values()):
                return False
            self._evict(next(iter(self._sizes[furthest_over(self._used)])))
            return True

    def _evict(self, path: Path) -> None:
        self._used[path.parent] -= self._sizes[path.parent].pop(path)
        self._proven.pop(path, None)
        Confined(path.parent).remove(path.name)


def _file_name(entry: Entry) -> str:
    """The submitter chooses `entry.digest`, so the name comes from the chunks, which the node has verified."""
    return f"{digest_of(entry.chunks).hex()}-{entry.offset}-{entry.size}"


@final
class CachedSource:
    """A `Source` that reads through the cache."""

    def __init__(self, source: Source, cache: UploadCache, directory: Path) -> None:
        self._source = source
        self._cache = cache
        self._directory = directory

    def prepare(self, digests: Sequence[bytes]) -> Lookahead | None:
        return self._source.prepare([digest for digest in digests if not (self._directory / digest.hex()).exists()])

    def get(self, digest: bytes) -> Buffer:
        content: Buffer | None = self._cache.read(self._directory, digest)
        if content is None:
            content = self._source.get(digest)
            self._cache.write(self._directory, digest, content)
        return content
