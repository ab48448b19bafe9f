"""The jobs and clusters that the model checker starts from."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from msgspec.structs import replace

from orch.core.lifecycle.fake_nodes import fake_node
from orch.model.nodes.node import DeviceGroup, DeviceInstance, Node
from orch.model.values import SECOND
from orch.model.volumes.volume import ClientHostVolume

JOB = "app"
MAX_NODES = 3
MAX_COUNT = 3
NODE_CPU = 4000
NODE_GPUS = 2
RELEASES = ("good", "bad", "sick", "small", "big", "large", "nowhere")
"""`bad` crashes, `sick` runs but is unhealthy, `big` needs most of a node, and the last two fit on no node."""
RELEASE_CPU = {"small": 900, "big": 2500, "large": NODE_CPU + 1}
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
    stagger: int = 1
    canary: int = 0
    is_automatic: bool = False
    """`auto_revert`, and `auto_promote` for canaries."""
    disconnect: tuple[tuple[str, Any], ...] = ()
    array_limit: int = 0
    is_gang: bool = False
    is_multiregion: bool = False
    """The job is one region's part of a multi-region job, and no other region holds up its deployments."""
    node_cpus: tuple[int, ...] = (NODE_CPU,) * MAX_NODES
    needs: tuple[str, ...] = ()
    """Any of `port` (a static port), `gpu`, `host` (`distinct_hosts`) and `volume` (slot 0's is on node 1, etc.)."""
    quota_cpu: int = 0
    attempts: int | None = None
    """The limit on reschedules, if there is a limit."""
    stops_slowly: bool = False
    """A stopped task runs until the next tick."""
    start: tuple[str, ...] = ("tick",)

    def node(self, number: int) -> Node:
        node = fake_node(number)
        resources = node.node_resources
        resources = replace(resources, cpu=replace(resources.cpu, cpu_shares=self.node_cpus[number - 1]))
        if "gpu" in self.needs:
            gpus = tuple(DeviceInstance(id=f"gpu-{number}-{index}", healthy=True) for index in range(NODE_GPUS))
            resources = replace(
                resources, devices=(DeviceGroup(vendor="nvidia", type="gpu", name="T4", instances=gpus),)
            )
        if "volume" in self.needs:
            volume = ClientHostVolume(name=f"shard[{number - 1}]", path="/srv/shard")
            node = replace(node, host_volumes={volume.name: volume})
        return replace(node, node_resources=resources)

    def job(self, release: str, count: int, second: str = "good") -> dict[str, Any]:
        """The job document. `second` is the release of the second group, if the scope has that group."""
        groups = [self._group("a", release, count), self._group("b", second, 1)][: self.groups]
        options = {"Orch": {"MaxParallel": self.array_limit}} if self.array_limit else {}
        if self.is_gang:
            options = {"Orch": {"Gang": True}}
        if self.is_multiregion:
            options = {"Multiregion": {"Regions": [{"Name": "global"}]}}
        return {"ID": JOB, "Type": self.kind, "Datacenters": ["*"], "TaskGroups": groups, **options}

    def _group(self, name: str, release: str, count: int) -> dict[str, Any]:
        cpu = RELEASE_CPU.get(release.partition("-")[0], self.cpu)
        task = {"Name": "t", "Driver": "mock_driver", "Env": {"RELEASE": release}, "Resources": {"CPU": cpu}}
        group: dict[str, Any] = {"Name": name, "Count": count, "Tasks": [task]}
        if release.startswith("nowhere"):
            group["Constraints"] = [{"LTarget": "${meta.role}", "Operand": "=", "RTarget": "none"}]
        if "host" in self.needs:
            group["Constraints"] = [*group.get("Constraints", ()), {"Operand": "distinct_hosts"}]
        if "port" in self.needs:
            group["Networks"] = [{"ReservedPorts": [{"Label": "web", "Value": 8080}]}]
        if "gpu" in self.needs:
            task["Resources"]["Devices"] = [{"Name": "gpu", "Count": NODE_GPUS if release.startswith("big") else 1}]
        if "volume" in self.needs:
            group["Volumes"] = {"shard": {"Name": "shard", "Type": "host", "Source": "shard", "PerAlloc": True}}
        if self.disconnect:
            group["Disconnect"] = dict(self.disconnect)
        if self.kind in ("service", "batch"):
            group["ReschedulePolicy"] = {
                "Delay": 20 * SECOND,
                "DelayFunction": "constant",
                "Unlimited": self.attempts is None,
                "Attempts": self.attempts or 0,
                "Interval": 0 if self.attempts is None else 86_400 * SECOND,
            }
        if self.kind in ("service", "system"):
            group["Update"] = {
                "MaxParallel": self.max_parallel,
                "Stagger": self.stagger,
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
SELF_STOP = (("StopOnClientAfter", 40 * SECOND),)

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
    "sick-failed": Scope(count=3, cpu=900, start=("tick", "submit sick", "wait")),
    "one-node": Scope(nodes=1),
    "unequal-nodes": Scope(count=3, node_cpus=(2000, 4000, 3000), is_automatic=True),
    "slow-stops": Scope(stops_slowly=True, max_parallel=2),
    "single-copy-slow": Scope(count=1, disconnect=SINGLE, stops_slowly=True),
    "volumes": Scope(nodes=3, count=3, needs=("volume",)),
    "ports": Scope(needs=("port",), canary=1),
    "gpus": Scope(cpu=900, count=3, needs=("gpu",)),
    "distinct-hosts": Scope(needs=("host",)),
    "quota": Scope(quota_cpu=4400, stops_slowly=True),
    "system-quota": Scope(kind="system", count=1, quota_cpu=4400),
    "few-attempts": Scope(attempts=1),
    "no-deployments": Scope(max_parallel=0),
    "gang": Scope(kind="batch", is_gang=True),
    "sysbatch": Scope(kind="sysbatch", count=1),
    "failed-group": Scope(groups=2, cpu=900, start=("tick", "submit sick", "wait", "edit good")),
    "system-failed-group": Scope(kind="system", count=1, groups=2, cpu=900, start=("tick", "submit sick", "wait")),
    "sysbatch-disconnect": Scope(kind="sysbatch", count=1, disconnect=WAITS),
    "self-stop": Scope(nodes=3, count=3, disconnect=SELF_STOP),
    "single-copy-self-stop": Scope(count=1, disconnect=SINGLE + SELF_STOP),
    "gaps": Scope(count=3, cpu=900, start=("tick", "crash a[0]", "scale 2", "wait")),
    "from-zero": Scope(count=1, canary=1, is_automatic=True, start=("tick", "scale 0", "submit good", "scale 1")),
    "region": Scope(is_multiregion=True, needs=("host",)),
}
