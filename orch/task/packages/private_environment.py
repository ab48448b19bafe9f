"""A run's own, writable form of a cached environment: on the node's overlay, or else a copy that runs use in turn."""

from __future__ import annotations

import json
import marshal
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from .. import environment
from ..layout import PACKAGES
from . import environment_cache
from .package_reset import RECORD, Listing, copy_entry, differences, list_tree, remove, revert

OVERLAY = "ORCH_PYTHON_OVERLAY"
"""The variable with the task's copy-on-write mount of the cache."""
UPPER = "ORCH_PYTHON_UPPER"
"""The variable with the directory in which the kernel keeps what was written to that mount."""
_HEAD_BYTES = 1024


class PrivateEnvironment(NamedTuple):
    path: Path
    original: Path
    written: Path
    """The directory in which every change of `path` shows."""
    unchanged: Listing
    """The listing of `written` before this task installed anything."""

    def allow_reset(self, local: Path) -> None:
        """Make the present state the state that `PackageReset` restores."""
        additions = local / PACKAGES / "additions"
        remove(str(additions))
        additions.mkdir(parents=True)
        installed = differences(self.unchanged, list_tree(str(self.written)))
        for name in {*installed, *_naming_itself(self.original)}:
            if os.path.lexists(f"{self.path}{name}"):
                Path(f"{additions}{name}").parent.mkdir(parents=True, exist_ok=True)
                copy_entry(f"{self.path}{name}", f"{additions}{name}")
        record = {"environment": self.path, "written": self.written, "originals": [additions, self.original]}
        (local / RECORD).write_text(json.dumps(record, default=str))


def private_environment(original: Path, local: Path) -> PrivateEnvironment:
    """Raises: OSError."""
    return _on_overlay(original, local) or _leased_copy(original)


def _on_overlay(original: Path, local: Path) -> PrivateEnvironment | None:
    """The environment may be newer than the mount. The overlay shows a new directory that it never looked up before."""
    if not os.environ.get(OVERLAY) or original.parent != environment.cache(local):
        return None
    path = Path(os.environ[OVERLAY], original.name)
    if not os.access(path / environment_cache.COMPLETE, os.W_OK):
        return None
    _relocate(original, path)
    return PrivateEnvironment(path, original, Path(os.environ[UPPER], original.name), {})


def _leased_copy(original: Path) -> PrivateEnvironment:
    """A copy that no other task uses, without the changes of its last task. Hard links would share an edit."""
    path = _lease(original.with_suffix(environment_cache.COPIES))
    record = path.with_suffix(".listing")
    try:
        unchanged = marshal.loads(record.read_bytes())
    except (OSError, EOFError, ValueError, TypeError):
        print("copying the environment, so that changes to its packages stay private", file=sys.stderr, flush=True)
        remove(str(path))
        revert(str(path), [""], [str(original)])
        environment_cache.sync_file_system(path)
    else:
        changed = differences(unchanged, list_tree(str(path)))
        if not changed:
            return PrivateEnvironment(path, original, path, unchanged)
        revert(str(path), changed, [str(original)])
    _relocate(original, path)
    unchanged = list_tree(str(path))
    record.write_bytes(marshal.dumps(unchanged))
    return PrivateEnvironment(path, original, path, unchanged)


def _lease(copies: Path) -> Path:
    """The path of the first free copy, which stays locked until the task's processes have exited."""
    copies.mkdir(exist_ok=True)
    number = 0
    while True:
        try:
            os.set_inheritable(environment_cache.lock(copies / f"{number}.lock", wait=False), True)
        except BlockingIOError:
            number += 1
        else:
            return copies / str(number)


def _naming_itself(original: Path) -> Iterator[str]:
    """The text files that have the path of their environment, as a console script has in its `#!` line."""
    for path in (*original.glob("bin/*"), *original.glob("lib/*/site-packages/*.pth")):
        if path.is_file() and not path.is_symlink():
            with path.open("rb") as file:
                head = file.read(_HEAD_BYTES)
                if b"\0" not in head and bytes(original) in head + file.read():
                    yield f"/{path.relative_to(original)}"


def _relocate(original: Path, path: Path) -> None:
    """Otherwise the scripts of `path`, such as `pip`, would run in `original`."""
    for name in _naming_itself(original):
        source = Path(f"{original}{name}")
        target = Path(f"{path}{name}")
        target.unlink()
        target.write_bytes(source.read_bytes().replace(bytes(original), bytes(path)))
        target.chmod(source.stat().st_mode)
