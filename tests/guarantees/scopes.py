"""The jobs and clusters that the model checker starts from."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from orch.model.values import SECOND

JOB = "app"
MAX_NODES = 3
MAX_COUNT = 3
NODE_CPU = 4000
TICK = 25 * SECOND
"""Longer than the reschedule delay. The progress deadline passes in the third tick, and `lost_after` in the fourth."""


@dataclass(frozen=True)
class Scope:
    """One job on a cluster of `nodes` nodes. The search starts after the first version and the actions of `start`."""

    kind: str = "service"
    nodes: int = 2
    count: int = 2
    groups: int = 1
    cpu: int = 1800
    max_parallel: int = 1
    canary: int = 0
    is_automatic: bool = False
    """`auto_revert`, and `auto_promote` for canaries."""
    disconnect: tuple[tuple[str, Any], ...] = ()
    array_limit: int = 0
    start: tuple[str, ...] = ("tick",)

    def job(self, release: str, count: int) -> dict[str, Any]:
        """The job document. Only the first group differs between releases."""
        groups = [self._group("a", release, count), self._group("b", "good", 1)][: self.groups]
        options = {"Orch": {"MaxParallel": self.array_limit}} if self.array_limit else {}
        return {"ID": JOB, "Type": self.kind, "Datacenters": ["*"], "TaskGroups": groups, **options}

    def _group(self, name: str, release: str, count: int) -> dict[str, Any]:
        cpu = NODE_CPU + 1 if release.startswith("large") else self.cpu
        task = {"Name": "t", "Driver": "mock_driver", "Env": {"RELEASE": release}, "Resources": {"CPU": cpu}}
        group: dict[str, Any] = {"Name": name, "Count": count, "Tasks": [task]}
        if release.startswith("nowhere"):
            group["Constraints"] = [{"LTarget": "${meta.role}", "Operand": "=", "RTarget": "none"}]
        if self.disconnect:
            group["Disconnect"] = dict(self.disconnect)
        if self.kind in ("service", "batch"):
            group["ReschedulePolicy"] = {
                "Delay": 20 * SECOND,
                "DelayFunction": "constant",
                "Unlimited": True,
                "Attempts": 0,
                "Interval": 0,
            }
        if self.kind in ("service", "system"):
            group["Update"] = {
                "MaxParallel": self.max_parallel,
                "Canary": self.canary,
                "AutoRevert": self.is_automatic,
                "AutoPromote": self.is_automatic and self.canary > 0,
                "MinHealthyTime": SECOND,
                "HealthyDeadline": 30 * SECOND,
                "ProgressDeadline": 60 * SECOND,
            }
        return group


WAITS = (("LostAfter", 90 * SECOND),)
SINGLE = (("Replace", False),)

SCOPES = {
    "rolling": Scope(),
    "rolling-paused": Scope(start=("tick", "submit good", "pause")),
    "rolling-failed": Scope(start=("tick", "submit bad", "wait")),
    "first-version": Scope(nodes=1, count=3, start=()),
    "canary": Scope(canary=1),
    "canary-waiting": Scope(canary=1, start=("tick", "stop a[0]", "stop a[1]", "collect", "submit good", "tick")),
    "two-groups": Scope(groups=2, canary=1, is_automatic=True),
    "disconnect": Scope(disconnect=WAITS),
    "three-slots": Scope(nodes=3, count=3, max_parallel=2, canary=2, disconnect=WAITS),
    "single-copy": Scope(count=1, disconnect=SINGLE),
    "single-copy-expiring": Scope(count=1, disconnect=SINGLE + WAITS),
    "system": Scope(kind="system", count=1),
    "system-canary": Scope(kind="system", count=1, canary=50, groups=2, disconnect=WAITS),
    "system-failed": Scope(kind="system", nodes=3, count=1, start=("tick", "submit bad", "tick")),
    "batch": Scope(kind="batch"),
    "batch-limited": Scope(kind="batch", count=3, array_limit=2),
}
