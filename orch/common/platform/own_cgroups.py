"""The cgroups that limit this process, as those of a container or a pod do, and the memory that they leave."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from orch.common.platform import LINUX


class Memory(NamedTuple):
    """A limit in bytes, and how much of that limit is free or holds only cached files."""

    limit: int
    available: int


def own_cgroups(root: Path, controller: str) -> Iterator[Path]:
    """Directories of this process's cgroup and its ancestors, innermost first.

    A container without a cgroup namespace sees its own cgroup as the mount point, so inner directories may be missing.
    """
    if not LINUX:
        return
    mount = root / "sys/fs/cgroup"
    is_v2 = (mount / "cgroup.controllers").exists()
    for line in _read(root / "proc/self/cgroup").splitlines():
        _, controllers, path = line.split(":", 2)
        if ("" if is_v2 else controller) in controllers.split(","):
            own = PurePosixPath(path.lstrip("/"))
            yield from ((mount if is_v2 else mount / controller) / part for part in (own, *own.parents))


def cgroup_memory(root: Path = Path("/")) -> Iterator[Memory]:
    """The memory of each of this process's cgroups that has a limit."""
    for cgroup in own_cgroups(root, "memory"):
        limit = _read(cgroup / "memory.max") or _read(cgroup / "memory.limit_in_bytes")
        used = _read(cgroup / "memory.current") or _read(cgroup / "memory.usage_in_bytes")
        if limit.isdecimal() and used.isdecimal():
            counters = dict(line.split() for line in _read(cgroup / "memory.stat").splitlines())
            prefix = "total_" if "total_active_file" in counters else ""  # v1 counts the children only in these
            cached = sum(int(counters.get(prefix + name, 0)) for name in ("active_file", "inactive_file"))
            yield Memory(int(limit), int(limit) - int(used) + cached)


def _read(path: Path) -> str:
    try:
        return path.read_text(errors="replace").strip()
    except OSError:
        return ""
