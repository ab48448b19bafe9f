"""Shows a shared tree in a task directory, through an overlay that is mounted on that directory itself.

The directory is its own upper layer. So the node writes the task's files as without an overlay before the mount, and
all that the task has written is in its place after the mount has ended. The overlay covers the whole directory,
because a program may rename a file from `/tmp` into its working directory, which fails between two mounts.

    <alloc>/.<task>.overlay            the tree's path
    <alloc>/.<task>.layers/upper       the directory without the overlay, where the node measures and reads the layer
    <alloc>/.<task>.layers/{work,view}
"""

from __future__ import annotations

import errno
import os
import stat
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple, final

from orch.common.platform import LINUX, handles, users
from orch.core.run_data.upload_trees import MAX_PATH_BYTES
from orch.node.fs import mounts
from orch.node.fs.confined import Confined, EscapesDirectory, set_times

SOURCE: Final = "orch-upload"
"""Identifies the overlays in the table of mounts."""
SECRET_DIRECTORIES: Final = ("secrets", "private")
_REPLACING: Final = frozenset({"trusted.overlay.opaque", "trusted.overlay.redirect"})
"""The attributes of an upper directory that does not show the tree's directory of the same path."""
_LOCK: Final = threading.RLock()
"""A reader's short mount must not meet the removal of its directory."""


class _Names(NamedTuple):
    """Of a directory of the upper layer. `of_tree` is empty unless it shows the tree's directory of the same path."""

    of_tree: frozenset[bytes] = frozenset()
    of_layer: frozenset[bytes] = frozenset()

    def has_touched(self, name: bytes) -> bool:
        """The layer alone cannot tell, because a deleted file that the tree lacks leaves no trace there."""
        return name in self.of_layer or name not in self.of_tree


@final
class TaskOverlay:
    """The overlay that a task directory may have. No task can change the directory's parent. Methods raise OSError."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._record = directory.with_name(f".{directory.name}.overlay")
        self._layers = directory.with_name(f".{directory.name}.layers")

    @property
    def exists(self) -> bool:
        """Whether the task's files include those of a tree."""
        return self._record.is_file()

    @property
    def upper(self) -> Path | None:
        """The files that the node and the task have written; None unless the overlay is mounted."""
        is_mounted = self.exists and os.path.ismount(self._directory)
        return self._layers / "upper" if is_mounted else None

    def create(self, tree: Path, hidden: Iterable[bytes]) -> None:
        """Put the tree under the directory, without the `hidden` paths, whose parents the directory has."""
        self._record.write_bytes(bytes(tree))
        files = Confined(self._directory, follow=False)
        for path in map(os.fsdecode, hidden):
            with files.parent(path) as (parent, name), files.parent(os.path.dirname(path)) as above:  # noqa: PTH120
                before = parent.stat()
                _make_whiteout(parent, name)
                set_times(*above, before.st_atime_ns, before.st_mtime_ns)
        self.mount()

    def mount(self) -> None:
        """Mount the overlay, if one exists and is not mounted, as after a reboot."""
        if not self.exists or self.upper:
            return
        self.unmount()
        self._layers.mkdir(mode=0o700)
        for name in ("upper", "work"):
            (self._layers / name).mkdir()
        try:
            self._mount()
        except OSError:
            self.unmount()
            raise

    def _mount(self) -> None:
        with ExitStack() as stack:
            bare = stack.enter_context(handles.Handle.directory(str(self._directory)))
            secrets = {name: stack.enter_context(bare.subdirectory(name)) for name in SECRET_DIRECTORIES}
            if any(secret.stat().st_dev == bare.stat().st_dev for secret in secrets.values()):
                raise OSError(errno.EINVAL, "the secrets are on disk, where the upper layer would show them")
            mounts.pin_alone(self._directory, self._layers / "upper")
            mounts.mount_in_place(self._tree(), self._directory, self._layers / "work", SOURCE)
            merged = stack.enter_context(handles.Handle.directory(str(self._directory)))
            for name, secret in secrets.items():  # the overlay has covered their mounts
                mounts.bind(Path(f"/proc/self/fd/{secret.fd}"), stack.enter_context(merged.subdirectory(name)))

    def _tree(self) -> Path:
        return Path(os.fsdecode(self._record.read_bytes()))

    def unmount(self) -> None:
        """End the mounts. The directory keeps what was written. Idempotent."""
        with _LOCK:
            if self.exists:
                for point in (self._directory, self._layers / "upper", self._layers / "view"):
                    mounts.unmount(point)
                Confined(self._layers.parent).remove(self._layers.name)

    def remove(self) -> None:
        """End the overlay for good. Idempotent."""
        with _LOCK:
            if self.exists:
                self.unmount()
                self._record.unlink()

    @contextmanager
    def reading(self) -> Iterator[Confined | None]:
        """After `unmount`, the task's files with those of the tree. None if there is no tree, or no longer."""
        with ExitStack() as stack:
            view = None
            with _LOCK, suppress(OSError):
                if self.exists and not self.upper:
                    point = self._layers / "view"
                    self._layers.mkdir(mode=0o700, exist_ok=True)
                    point.mkdir(exist_ok=True)
                    mounts.mount_layers([self._directory, self._tree()], point, SOURCE)
                    try:
                        view = stack.enter_context(handles.Handle.directory(str(point)))
                    finally:
                        mounts.unmount(point)  # the mount lives on in the handle
            yield Confined(f"/proc/self/fd/{view.fd}") if view else None

    def touched(self) -> Callable[[bytes], bool]:
        """A test that is false only for a path at and below which all is as in the tree."""
        upper = self.upper
        if upper is None:
            return lambda _: True
        layer, tree = Confined(upper, follow=False), Confined(self._tree(), follow=False)

        @cache
        def names_in(directory: bytes) -> _Names | None:
            """None for a directory that is not touched."""
            if len(directory) > MAX_PATH_BYTES:
                return _Names()
            if directory:
                parent, _, name = directory.rpartition(b"/")
                siblings = names_in(parent)
                if siblings is None or not siblings.has_touched(name):
                    return None
                if name not in siblings.of_tree:
                    return _Names()
            path = os.fsdecode(directory)
            with suppress(OSError, EscapesDirectory), tree.directory(path) as lower, layer.directory(path) as own:
                if not _is_replacing(own):
                    return _Names(*(frozenset(map(os.fsencode, one.names())) for one in (lower, own)))
            return _Names()

        def is_touched(path: bytes) -> bool:
            directory, _, name = path.rpartition(b"/")
            names = names_in(directory)
            return names is not None and names.has_touched(name)

        return is_touched


def is_whiteout(status: os.stat_result) -> bool:
    """Whether a file of an upper layer only marks a deletion."""
    return stat.S_ISCHR(status.st_mode) and not getattr(status, "st_rdev", 1)


def _make_whiteout(parent: handles.Handle, name: str) -> None:
    if sys.platform == "linux":
        os.mknod(parent.at(name), stat.S_IFCHR, 0, dir_fd=parent.fd)


def _is_replacing(directory: handles.Handle) -> bool:
    if sys.platform != "linux":
        raise NotImplementedError
    return not _REPLACING.isdisjoint(os.listxattr(f"/proc/self/fd/{directory.fd}"))


def works_in(directory: Path) -> bool:
    """Whether an overlay on the disk of this directory, which no task can change, acts as a plain directory does."""
    if not (LINUX and users.is_root()):
        return False
    try:
        with _LOCK:
            _try_overlay(directory)
    except OSError:
        return False
    return True


@cache
def _try_overlay(directory: Path) -> None:
    """A mount can succeed without the features that it asks for, as on a disk without extended attributes."""
    trial = directory / ".overlay-trial"
    tree, task = trial / "tree", trial / "task"
    mounts.unmount(task)
    Confined(directory).remove(trial.name)
    try:
        for path in (tree / ("d" * MAX_PATH_BYTES), task / "other", trial / "work"):
            path.mkdir(parents=True)
        (tree / "file").touch()
        mounts.mount_in_place(tree, task, trial / "work", SOURCE)
        (task / ("d" * MAX_PATH_BYTES)).rename(task / "other/moved")
        before = (task / "file").stat()
        with (task / "file").open("rb") as reader:
            (task / "file").write_bytes(b"new")
            if reader.read() != b"new" or not os.path.samestat(before, (task / "file").stat()):
                raise OSError(errno.ENOTSUP, "a changed file does not stay the same file")
    finally:
        mounts.unmount(task)
        Confined(directory).remove(trial.name)
