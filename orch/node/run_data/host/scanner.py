"""Lists the files of a task directory in linear time, without following a link."""

from __future__ import annotations

import errno
import heapq
import os
import stat
import time
import zlib
from collections.abc import Callable, Iterable, Iterator
from contextlib import nullcontext, suppress
from io import FileIO
from pathlib import Path
from typing import Final, Self, final

from orch.common.platform import WINDOWS, disk, handles
from orch.core.run_data.manifest import Kind
from orch.core.run_data.saves import Observation, Probe
from orch.core.run_data.tree import Listing, Status, shown
from orch.node.fs.task_overlay import TaskOverlay

OPEN_DIRECTORIES: Final = 64
MAX_PATH_BYTES: Final = 4096
MAX_LISTING_BYTES: Final = 512 << 20
"""Bounds the memory that a task can make the agent use for one listing."""
STATUS_BYTES: Final = 256
PROBED_FILES: Final = 128
SAMPLE_BYTES: Final = 4096
GONE: Final = (FileNotFoundError, NotADirectoryError)
_KINDS: Final = {stat.S_IFREG: Kind.FILE, stat.S_IFDIR: Kind.DIRECTORY, stat.S_IFLNK: Kind.SYMLINK}


@final
class Cursor:
    """Keeps the directories of the last path open, so that a nearby path costs few system calls.

    A returned handle is valid until the next call. Paths have no `.` or `..`. Methods raise OSError.
    """

    def __init__(self, root: Path) -> None:
        self._root = handles.Handle.directory(str(root))
        self._stack: list[tuple[bytes, handles.Handle]] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for _prefix, handle in self._stack:
            handle.close()
        self._root.close()

    def parent(self, path: bytes) -> tuple[handles.Handle, str]:
        """The directory that contains the path, and the last component."""
        stack = self._stack
        start = path.rfind(b"/") + 1
        if stack and stack[-1][0] == path[:start]:
            return stack[-1][1], os.fsdecode(path[start:])
        while stack and not path.startswith(stack[-1][0]):
            stack.pop()[1].close()
        prefix, handle = stack[-1] if stack else (b"", self._root)
        *directories, name = path[len(prefix) :].split(b"/")
        for directory in directories:
            handle = handle.subdirectory(os.fsdecode(directory))
            prefix += directory + b"/"
            stack.append((prefix, handle))
            if len(stack) > OPEN_DIRECTORIES:
                stack.pop(0)[1].close()
        return handle, os.fsdecode(name)

    def directory(self, path: bytes) -> handles.Handle:
        return self.parent(path + b"/")[0]

    def status(self, path: bytes) -> Status | None:
        """None for a missing file, a socket, a FIFO or a device."""
        try:
            directory, name = self.parent(path)
            result = directory.status(name)
            if not stat.S_ISLNK(result.st_mode):
                return status_of(result)
            with directory.child(name) as link:
                return status_of(link.stat(), os.fsencode(link.link_target() or ""))
        except GONE:
            return None

    def open(self, path: bytes, flags: int = os.O_RDONLY) -> FileIO:
        """An existing regular file. No other kind of file is opened."""
        return FileIO(self.descriptor(path, flags), "r" if flags == os.O_RDONLY else "r+")

    def descriptor(self, path: bytes, flags: int = os.O_RDONLY) -> int:
        """As `open`. The caller closes the descriptor."""
        directory, name = self.parent(path)
        with directory.child(name) as file:
            if not stat.S_ISREG(file.stat().st_mode):
                raise FileNotFoundError(errno.ENOENT, "not a regular file", shown(path))
            return file.reopen(flags)


def status_of(result: os.stat_result, target: bytes = b"") -> Status | None:
    kind = _KINDS.get(stat.S_IFMT(result.st_mode))
    if kind is None:
        return None
    return Status(
        kind,
        result.st_mode & 0o1777,
        result.st_size if kind is Kind.FILE else 0,
        result.st_mtime_ns if result.st_mtime_ns.bit_length() < 64 else 0,
        result.st_mtime_ns if WINDOWS else result.st_ctime_ns,  # Windows reports the creation time
        result.st_ino & ((1 << 64) - 1),
        result.st_nlink,
        result.st_uid,
        result.st_gid,
        target,
    )


def walk(
    root: Path, paths: Iterable[bytes], skips: Callable[[bytes], bool] = lambda _: False
) -> Iterator[tuple[bytes, Status]]:
    """These paths, and all that is below them. Raises: OSError."""
    waiting = list(paths)
    used_bytes = 0
    with Cursor(root) as cursor:
        while waiting:
            path = waiting.pop()
            if skips(path) or (status := cursor.status(path)) is None:
                continue
            if len(path) > MAX_PATH_BYTES:
                raise OSError(
                    f"a path below {shown(path[:60])} is longer than {MAX_PATH_BYTES} bytes: shorten the path"
                )
            yield path, status
            names: list[str] = []
            if status.kind is Kind.DIRECTORY:
                with suppress(*GONE):
                    names = cursor.directory(path).names()
            used_bytes += len(status.target) + len(names) * (STATUS_BYTES + len(path)) + sum(map(len, names))
            if used_bytes > MAX_LISTING_BYTES:
                raise OSError("there are too many files to list: put them into archives, or on a volume")
            waiting += [path + b"/" + os.fsencode(name) for name in names]


def sample(file: FileIO, size: int) -> bytes:
    """Both ends of the first `size` bytes. An append leaves them as they are, and a rewrite hardly ever does."""
    length = min(size, SAMPLE_BYTES)
    return disk.read_at(file.fileno(), length, 0) + disk.read_at(file.fileno(), length, size - length)


def _has_writer(upper: Cursor, path: bytes) -> bool:
    """Only the file of the upper layer knows of a memory map whose descriptor is closed."""
    with suppress(*GONE), upper.open(path) as file:
        return disk.has_writer(file.fileno())
    return False


@final
class Scanner:
    """Observes a task's checkpoint and outputs, and looks into the files that changed last."""

    def __init__(self, root: Path, paths: Iterable[bytes]) -> None:
        self._root = root
        self._paths = tuple(paths)
        self._samples: dict[bytes, tuple[int, int]] = {}
        self._open: set[bytes] = set()
        """A write through a memory map may not change a file's times."""

    def scan(self, previous: Listing) -> Observation:
        """The listing shares its unchanged parts with `previous`, which saves memory. Raises: OSError."""
        wall_ns = time.time_ns()
        listing = {}
        for path, status in walk(self._root, self._paths):
            listing[path] = previous[path] if previous.get(path) == status else status
        files = ((status.ctime_ns, path) for path, status in listing.items() if status.kind is Kind.FILE)
        probed = {path for _, path in heapq.nlargest(PROBED_FILES, files)} | (self._open & listing.keys())
        probes = {}
        samples = {}
        upper = TaskOverlay(self._root).upper
        with Cursor(self._root) as cursor, Cursor(upper) if upper else nullcontext() as layer:
            for path in sorted(probed):
                with suppress(*GONE, PermissionError), cursor.open(path) as file:
                    size, checksum = self._samples.get(path, (0, 0))
                    content = sample(file, listing[path].size)
                    samples[path] = (listing[path].size, zlib.crc32(content))
                    probes[path] = Probe(
                        is_appended=zlib.crc32(sample(file, size)) == checksum,
                        is_text=b"\0" not in content and b"\n" in content,
                        is_open=_has_writer(layer, path) if layer else disk.has_writer(file.fileno()),
                    )
        self._samples = samples
        self._open = {path for path, probe in probes.items() if probe.is_open}
        return Observation(listing, probes, wall_ns)
