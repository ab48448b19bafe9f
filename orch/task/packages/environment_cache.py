"""The environments that the tasks of a namespace share on a node. No program runs in these environments."""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import platform
import sys
import sysconfig
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path

from . import build_variables
from .layers import Base

UNUSED_SECONDS = 7 * 86400
COMPLETE = ".complete"
COPIES = ".copies"
"""The suffix of the directory with an environment's private copies."""
LAYOUT = 3
"""A part of every key, so that no run gets an environment of another layout, which its runs may have changed."""


def path_of(base: Base, key: Sequence[object], cache: Path) -> Path:
    interpreter = [base.python, base.version, sysconfig.get_platform(), platform.machine(), platform.libc_ver()]
    parts = [LAYOUT, interpreter, build_variables.download_digest(), key]
    return cache / hashlib.sha256(json.dumps(parts, sort_keys=True).encode()).hexdigest()[:24]


def cached(base: Base, key: Sequence[object], cache: Path, build: Callable[[Path], None]) -> Path:
    """The environment with this key. If a package is built from source, all the installer's variables join the key."""
    target = _complete(path_of(base, key, cache), build)
    built_with = target / build_variables.BUILT_WITH
    if built_with.exists() and built_with.read_text() != build_variables.digest():
        return _complete(path_of(base, [*key, build_variables.digest()], cache), build)
    return target


def _complete(target: Path, build: Callable[[Path], None]) -> Path:
    """One task builds the environment while the others wait."""
    cache = target.parent
    cache.mkdir(parents=True, exist_ok=True)
    os.set_inheritable(lock(target.with_suffix(".used"), shared=True), True)
    target.with_suffix(".used").touch()
    try:
        building = lock(target.with_suffix(".lock"), wait=False)
    except BlockingIOError:
        if not (target / COMPLETE).exists():
            print("waiting for another task on this node, which installs these packages", file=sys.stderr, flush=True)
        building = lock(target.with_suffix(".lock"))
    try:
        if not (target / COMPLETE).exists():
            _evict(cache)
            _remove(target)
            build(target)
            sync_file_system(target)
            (target / COMPLETE).touch()
    finally:
        os.close(building)
    return target


def sync_file_system(directory: Path) -> None:
    """After a power loss, an environment that is marked complete could otherwise have empty files for good."""
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        import ctypes

        ctypes.CDLL(None).syncfs(descriptor)
    except (ImportError, AttributeError, OSError):  # not Linux, or an image's Python without ctypes
        if sys.platform != "win32":
            os.sync()
    finally:
        os.close(descriptor)


def digest(paths: Iterable[Path], root: Path) -> str:
    """A hash of the names and contents of files and directories."""
    digest = hashlib.sha256()
    for path in (file for one in paths for file in _files(one)):
        digest.update(os.fsencode(f"\0{os.path.relpath(path, root)}\0{path.stat().st_size}\0"))
        with path.open("rb") as file:
            while block := file.read(1 << 20):
                digest.update(block)
    return digest.hexdigest()


def _files(path: Path) -> Iterator[Path]:
    found = sorted(path.rglob("*")) if path.is_dir() else [path]
    return (one for one in found if one.is_file() and "__pycache__" not in one.parts)


def lock(path: Path, *, shared: bool = False, wait: bool = True) -> int:
    """Lock a file until the descriptor is closed. Raises: BlockingIOError."""
    if sys.platform == "win32":
        raise NotImplementedError
    import fcntl

    descriptor = os.open(path, os.O_CREAT | os.O_RDWR, 0o600)
    try:
        fcntl.flock(descriptor, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | (0 if wait else fcntl.LOCK_NB))
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def _evict(cache: Path) -> None:
    """Remove the environments that no task uses, and that none has started with for a week."""
    for used in cache.glob("*.used"):
        with contextlib.suppress(OSError):
            if time.time() - used.stat().st_mtime > UNUSED_SECONDS:
                descriptor = lock(used, wait=False)
                _remove(used.with_suffix(""))
                os.close(descriptor)


def _remove(target: Path) -> None:
    import shutil

    (target / COMPLETE).unlink(missing_ok=True)
    for path in (target.with_suffix(COPIES), target):
        shutil.rmtree(path, ignore_errors=True)
