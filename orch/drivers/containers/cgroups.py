"""What a container daemon and the kernel do with the cgroups of containers."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Any
from uuid import uuid4

from orch.model.util.sizes import MIB
from orch.node.processes import cgroups


def uses_host_systemd(info: Mapping[str, Any]) -> bool:
    """Whether the host's systemd, and not a user's, manages the cgroups of the daemon that gave this `info`."""
    return info.get("CgroupDriver") == "systemd" and "name=rootless" not in (info.get("SecurityOptions") or ())


@cache
def ignores_soft_limits() -> bool:
    """Whether the kernel accepts a soft memory limit on cgroup v1, and keeps the default. False if that is unknown."""
    if cgroups.version() != "v1":
        return False
    groups: tuple[str, ...] = ()
    try:
        groups = cgroups.create(f"probe-{uuid4()}", limits=cgroups.Limits(reservation=MIB))
        limits = [Path(group, "memory.soft_limit_in_bytes") for group in groups]
        return any(int(limit.read_text()) != MIB for limit in limits if limit.exists())
    except OSError:
        return False
    finally:
        cgroups.remove(groups)
