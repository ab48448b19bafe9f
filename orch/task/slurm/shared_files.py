"""Stands in for the file system that Slurm's nodes share, at the start and the end of each step.

Before a step, a node gets what has changed in the first node's working directory. After the step, the first node gets
what the step has changed there. The checkpoint directory is left out, because each node stores its own part of that.
"""


# ruff: noqa: PTH101, PTH103, PTH105, PTH106, PTH108, PTH113, PTH115, PTH120, PTH211 - paths travel as strings

from __future__ import annotations

import filecmp
import os
import shutil
import stat
import tempfile
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import IO, Optional

BLOCK_BYTES = 1 << 20
DRAFT = ".orch-step-"

Stamp = list[int]
"""A path's mode; for a file or a link also its size and the time of its last change."""
Listing = dict[str, Stamp]
Changes = dict[str, Optional[Stamp]]
"""None for a path that was deleted."""


def top() -> str:
    return os.path.realpath(f"{os.environ['NOMAD_TASK_DIR']}/code")


def stamp_of(path: str) -> Stamp | None:
    """None also for a socket, a pipe or a device, which cannot be copied."""
    try:
        status = os.lstat(path)
    except (FileNotFoundError, NotADirectoryError):
        return None
    if stat.S_ISDIR(status.st_mode):
        return [stat.S_IFDIR]
    is_copied = stat.S_ISREG(status.st_mode) or stat.S_ISLNK(status.st_mode)
    return [status.st_mode, status.st_size, status.st_mtime_ns] if is_copied else None


def listing(root: str) -> Listing:
    """Without volumes and inputs that are mounted below `root`."""
    checkpoint = os.path.realpath(os.environ.get("ORCH_CHECKPOINT_DIR") or os.devnull)
    found = {}
    for parent, directories, files in os.walk(root):
        directories[:] = [
            name
            for name in directories
            if name not in ("__pycache__", ".git")
            and f"{parent}/{name}" != checkpoint
            and not os.path.ismount(f"{parent}/{name}")
        ]
        for name in (*directories, *files):
            if not name.startswith(DRAFT) and (stamp := stamp_of(f"{parent}/{name}")):
                found[f"{parent}/{name}"[len(root) + 1 :]] = stamp
    return found


def changes(before: Mapping[str, Stamp], after: Mapping[str, Stamp]) -> Changes:
    """In the order in which to apply them: deletions from the bottom up, and then the rest from the top down."""
    deleted: Changes = dict.fromkeys(sorted(before.keys() - after.keys(), reverse=True))
    return {**deleted, **{path: after[path] for path in sorted(after) if before.get(path) != after[path]}}


def write_contents(root: str, changed: Changes, target: IO[bytes]) -> None:
    """Each file in blocks with their sizes, since a running program may change the file meanwhile."""
    for path, stamp in changed.items():
        if stamp is None or stat.S_ISDIR(stamp[0]):
            continue
        for block in _blocks(f"{root}/{path}", stamp):
            target.write(len(block).to_bytes(4, "big") + block)
        target.write(bytes(4))
    target.flush()


def _blocks(path: str, stamp: Stamp) -> Iterable[bytes]:
    with suppress(FileNotFoundError):  # the next step carries the deletion
        if stat.S_ISLNK(stamp[0]):
            yield os.fsencode(os.readlink(path))
            return
        with open(path, "rb") as file:
            yield from iter(lambda: file.read(BLOCK_BYTES), b"")


def read_exactly(source: IO[bytes], size: int) -> bytes:
    """Raises: ConnectionError."""
    data = source.read(size)
    if len(data) != size:
        raise ConnectionError("the other node has closed the connection")
    return data


def apply(root: str, changed: Changes, source: IO[bytes], contested: Mapping[str, str]) -> list[str]:
    """Read what `write_contents` wrote. Raises: OSError.

    A path of `contested` stays as it is. If the new content differs, it gets the mapped name. Returns those paths.
    """
    renamed = []
    for path, stamp in changed.items():
        target = f"{root}/{path}"
        if stamp is None:
            if path not in contested:
                remove(target)
        elif stat.S_ISDIR(stamp[0]):
            if stamp_of(target) != stamp:
                remove(target)
            os.makedirs(target, exist_ok=True)
        else:
            draft = _receive(os.path.dirname(target), stamp, source)
            if path in contested and os.path.isfile(target) and not filecmp.cmp(draft, target, shallow=False):
                target = f"{root}/{contested[path]}"
                renamed.append(path)
            elif path in contested and os.path.lexists(target):  # a program may still be writing to this file
                os.unlink(draft)
                continue
            elif stamp_of(target) == [stat.S_IFDIR]:
                shutil.rmtree(target)
            os.replace(draft, target)
    return renamed


def _receive(directory: str, stamp: Stamp, source: IO[bytes]) -> str:
    mode, _, modified = stamp
    os.makedirs(directory, exist_ok=True)
    descriptor, draft = tempfile.mkstemp(prefix=DRAFT, dir=directory)
    with open(descriptor, "w+b") as file:
        while size := int.from_bytes(read_exactly(source, 4), "big"):
            file.write(read_exactly(source, size))
        if stat.S_ISLNK(mode):
            file.seek(0)
            os.unlink(draft)
            os.symlink(file.read(), os.fsencode(draft))
        else:
            os.chmod(draft, stat.S_IMODE(mode))
    os.utime(draft, ns=(modified, modified), follow_symlinks=False)
    return draft


def remove(path: str) -> None:
    """A directory stays if it has files that the other node does not know."""
    if stamp_of(path) == [stat.S_IFDIR]:
        with suppress(OSError):
            os.rmdir(path)
    elif os.path.lexists(path):
        os.unlink(path)
