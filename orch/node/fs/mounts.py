"""Mounts of this host: listing, shared propagation, and bind mounts of descriptors. Only Linux mounts."""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import re
import stat
import sys
from collections.abc import Mapping, Sequence
from functools import cache, partial
from pathlib import Path
from typing import Final

from orch.common.platform import LINUX, handles
from orch.node.fs.confined import Confined, EscapesDirectory, StrPath

MS_RDONLY, MS_NOSUID, MS_NODEV, MS_NOEXEC, MS_REMOUNT = 1, 2, 4, 8, 32
MNT_DETACH, UMOUNT_NOFOLLOW = 2, 8
MS_BIND, MS_REC, MS_PRIVATE, MS_SHARED = 0x1000, 0x4000, 0x40000, 0x100000
TABLE: Final = Path("/proc/self/mountinfo")


def mount_points(directory: Path, of: str = "") -> tuple[str, ...]:
    """The mount points at or below a directory, bind mounts included, the innermost last.

    `of` selects the bind mounts whose sources have this text in their paths, and the overlays with this `source`.
    """
    if not LINUX:
        return ()
    root = str(directory)
    rows = (line.split(" ", 5) for line in TABLE.read_text(errors="surrogateescape").split("\n") if line)
    points = (row[4] for row in rows if of in row[3] or f" - overlay {of} " in row[5])
    names = (re.sub(r"\\(\d{3})", lambda found: chr(int(found[1], 8)), point) for point in points)
    return tuple(sorted(name for name in names if name == root or name.startswith(f"{root.rstrip('/')}/")))


def share(directory: Path) -> None:
    """Make a directory a shared mount, so that later mounts below it propagate. Idempotent. Raises: OSError."""
    path = str(directory).encode()
    if str(directory) not in mount_points(directory):
        _mount(path, path, MS_BIND | MS_REC)
    _mount(None, path, MS_SHARED | MS_REC)


def unshare(directory: Path) -> tuple[str, ...]:
    """Undo `share`, unless there are still mounts below the directory. Returns those mounts."""
    inside = tuple(point for point in mount_points(directory) if point != str(directory))
    if not inside:
        unmount(directory)
    return inside


def pin(source: handles.Handle, target: Path) -> None:
    """Bind-mount an open file or directory on a new `target`. Raises: OSError.

    Another process can then be given `target`, which no renaming of the original redirects.
    """
    target.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    if stat.S_ISDIR(source.stat().st_mode):
        target.mkdir()
    else:
        target.touch()
    _mount(f"/proc/self/fd/{source.fd}".encode(), bytes(target), MS_BIND | MS_REC)
    _mount(None, bytes(target), MS_PRIVATE | MS_REC)


def pin_alone(source: Path, target: Path) -> None:
    """Show a directory at another, without the present and future mounts on and below `source`. Raises: OSError."""
    _mount(bytes(source), bytes(target), MS_BIND)
    _mount(None, bytes(target), MS_PRIVATE)


def pin_read_only(source: str, target: Path) -> None:
    """Pin a directory, and make every mount of the pin read-only. Raises: OSError, EscapesDirectory."""
    if sys.platform == "linux" and LINUX:
        with handles.Handle.directory(source) as directory:
            pin(directory, target)
        files = Confined(target.resolve(), follow=False)
        for point in mount_points(target.resolve()):
            with contextlib.suppress(FileNotFoundError), files.open(point) as found:  # another mount may cover it
                kept = os.fstatvfs(found.handle.fd).f_flag & (MS_NOSUID | MS_NODEV | MS_NOEXEC)
                _mount(None, f"/proc/self/fd/{found.handle.fd}".encode(), MS_REMOUNT | MS_BIND | MS_RDONLY | kept)


def bind_read_only(source: Path, target: handles.Handle, pins: Path) -> None:
    """Show a directory at an open directory. `pins` is a temporary directory that no task can change. Raises: OSError.

    The mount is the copy of a read-only pin, so it is never writable, nor in the namespaces to which it propagates.
    """
    unpin(pins)
    try:
        pin_read_only(str(source), pins / "source")
        _mount(bytes(pins / "source"), f"/proc/self/fd/{target.fd}".encode(), MS_BIND)
    finally:
        unpin(pins)


def bind(source: Path, target: handles.Handle) -> None:
    """Show a directory at an open directory. Raises: OSError."""
    _mount(bytes(source), f"/proc/self/fd/{target.fd}".encode(), MS_BIND)


def unbind(directory: Path, of: str) -> None:
    """Detach these `mount_points`, without following a link that a task puts in the way meanwhile."""
    real = directory.resolve()
    for point in reversed(mount_points(real, of)):
        with (
            contextlib.suppress(OSError, EscapesDirectory),
            Confined(real, follow=False).parent(point) as (parent, name),
        ):
            unmount(f"/proc/self/fd/{parent.fd}/{name}")


def unpin(directory: Path) -> None:
    """Remove a directory of pins, without touching the pinned files. Idempotent."""
    with contextlib.suppress(FileNotFoundError):
        for target in directory.iterdir():
            unmount(target)
        Confined(directory.parent).remove(directory.name)


def mount_memory(target: Path) -> None:
    """Create a directory for root alone whose files never reach a disk. Raises: OSError."""
    target.mkdir(mode=0o700)
    _mount(b"orch", bytes(target), MS_NOSUID | MS_NODEV, b"tmpfs", b"mode=700")


def mount_overlay(lower: Path, upper: Path, work: Path, target: Path, source: str = "orch") -> None:
    """Show `lower` at `target`, with every changed file whole and under its own name in `upper`. Raises: OSError."""
    layers = {"lowerdir": [lower], "upperdir": [upper], "workdir": [work]}
    mount = partial(_mount_overlay, layers, target, source, MS_NOSUID | MS_NODEV)
    try:  # without `volatile` of Linux 5.10, the unmount waits until the whole disk is synced
        mount("redirect_dir=off,volatile")
    except OSError:
        mount("redirect_dir=off")


def mount_in_place(lower: Path, directory: Path, work: Path, source: str) -> None:
    """Add the files of `lower` to a directory, which takes the changes and is never synced. Raises: OSError.

    A directory of `lower` can be renamed, and the mount has the restrictions of the directory's own mount.
    """
    if sys.platform == "win32":
        raise NotImplementedError
    flags = os.statvfs(directory).f_flag & (MS_NOSUID | MS_NODEV | MS_NOEXEC)
    layers = {"lowerdir": [lower], "upperdir": [directory], "workdir": [work]}
    _mount_overlay(layers, directory, source, flags, "redirect_dir=on,volatile")


def mount_layers(layers: Sequence[Path], target: Path, source: str) -> None:
    """Show the layers of an earlier `mount_in_place` for reading, the uppermost first. Raises: OSError."""
    _mount_overlay({"lowerdir": layers}, target, source, MS_RDONLY | MS_NOSUID | MS_NODEV, "redirect_dir=on")


def _mount_overlay(layers: Mapping[str, Sequence[Path]], target: Path, source: str, flags: int, options: str) -> None:
    with contextlib.ExitStack() as stack:
        for name, paths in layers.items():
            opened = [stack.enter_context(handles.Handle.directory(str(path), follow=False)) for path in paths]
            places = (f"/proc/self/fd/{directory.fd}" for directory in opened)  # a path may have commas and colons
            options += f",{name}={':'.join(places)}"
        _mount(source.encode(), bytes(target), flags, b"overlay", f"index=off,metacopy=off,{options}".encode())


def cover_with_memory(path: str, size_mb: int, device: int) -> None:
    """Mount a tmpfs with the directory's owner and mode on a directory, if that is on `device`. Raises: OSError."""
    if sys.platform == "linux" and LINUX:
        with handles.Handle.directory(path, follow=False) as directory:
            found = directory.stat()
            options = f"size={size_mb}m,mode={found.st_mode & 0o777:o},uid={found.st_uid},gid={found.st_gid}"
            flags, target = MS_NOSUID | MS_NODEV | MS_NOEXEC, directory.path.encode()
            if found.st_dev == device and _libc().mount(b"orch", target, b"tmpfs", flags, options.encode()) != 0:
                number = ctypes.get_errno()
                raise OSError(number, f"cannot mount a tmpfs on {path}: {os.strerror(number)}")


def unmount(target: StrPath) -> None:
    """Detach the mount at `target`, if there is a mount."""
    if LINUX:
        _libc().umount2(os.fsencode(target), MNT_DETACH | UMOUNT_NOFOLLOW)


def _mount(source: bytes | None, target: bytes, flags: int, kind: bytes | None = None, data: bytes = b"") -> None:
    if _libc().mount(source, target, kind, flags, data or None) != 0:
        number = ctypes.get_errno()
        raise OSError(number, f"cannot mount {target.decode()}: {os.strerror(number)}")


@cache
def _libc() -> ctypes.CDLL:
    if not LINUX:
        raise OSError(errno.ENOSYS, "mounts need Linux")
    return ctypes.CDLL(None, use_errno=True)
