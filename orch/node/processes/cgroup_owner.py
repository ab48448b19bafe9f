"""Finds the cgroup below which the node may create its own.

On a plain host that is the top of the tree. But a privileged container may see the host's whole tree, and tasks at
its top would escape the container's limits and accounting. The same holds for a unit to which systemd delegates.
"""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from orch.common.platform import LINUX

_CONTAINER: Final = re.compile(r"(.*/(?:[a-z-]+-)?[0-9a-f]{64}(?:\.scope)?(?:/container)?)(?:/.*)?")
"""Docker, containerd, CRI-O and podman name a cgroup by the container's ID. crun puts the limits on a child."""
_UNIT: Final = re.compile(r"(.*\.(service|scope))(/.*)?")
_OF_HOSTS_INIT: Final = ("/", "/init.scope")
_DELEGATION_MARKS: Final = ("trusted.delegate", "user.delegate")


def owned_cgroup(own: str, of_init: str, is_delegated: Callable[[str], bool]) -> str:
    """The path of that cgroup, or "" for the top. `own` and `of_init` are the cgroups of this process and of PID 1."""
    if container := _CONTAINER.fullmatch(own):
        # With the host's PID namespace, tasks can outlive the agent's container, and its cgroup would end them.
        return "" if of_init in _OF_HOSTS_INIT else container[1]
    unit = _UNIT.fullmatch(own)
    # No process can enter a cgroup whose children have controllers. So while tasks run, systemd can restart a service
    # only into a subgroup.
    return unit[1] if unit and (unit[2] == "scope" or unit[3]) and is_delegated(unit[1]) else ""


def find_owned_cgroup(root: Path) -> str:
    """`owned_cgroup` of this process, if the hierarchy that is mounted at `root` shows that cgroup."""
    if not LINUX:
        return ""
    is_v2 = os.access(root / "cgroup.controllers", os.F_OK)
    tree, controller = (root, "") if is_v2 else (root / "pids", "pids")
    own, of_init = (_cgroup_of(process, controller) for process in ("self", "1"))
    found = owned_cgroup(own, of_init, lambda path: _has_delegation_mark(f"{tree}{path}"))
    return found if ".." not in found.split("/") and os.access(f"{tree}{found}", os.F_OK) else ""


def _cgroup_of(process: str, controller: str) -> str:
    with suppress(OSError):
        for line in Path("/proc", process, "cgroup").read_text("utf-8", "surrogateescape").splitlines():
            _, names, path = line.split(":", 2)
            if controller in names.split(","):
                return path
    return "/"


def _has_delegation_mark(directory: str) -> bool:
    """Only root can read the first mark, and systemd sets the second since version 251."""
    if sys.platform == "linux":
        for name in _DELEGATION_MARKS:
            with suppress(OSError):
                return os.getxattr(directory, name) == b"1"
    return False
