"""Fake nodes: thousands of simulated nodes, whose allocations follow a script.

Fake nodes test a cluster at a size for which no hardware is available. An allocation starts after a delay, becomes
healthy if it belongs to a deployment, and completes if it is a batch allocation or is stopped. The configuration of a
`mock_driver` task overrides the script: `start_block_for`, `start_error`, `run_for`, `exit_code` and `kill_after` work
as on a real node. Restarts are not simulated: the first failure of a task fails its allocation.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, final

from cachetools import FIFOCache

from orch.model.allocs.alloc import (
    COMPLETE,
    FAILED,
    PENDING,
    RUNNING,
    TASK_DEAD,
    TASK_RUNNING,
    Allocation,
    AllocDeploymentStatus,
    TaskState,
)
from orch.model.jobs.job import BATCH, SYSBATCH, Job, TaskGroup
from orch.model.jobs.resources import AllocatedNetwork
from orch.model.nodes.node import (
    DriverInfo,
    Node,
    NodeCPU,
    NodeDisk,
    NodeMemory,
    NodeNetwork,
    NodeNetworkAddress,
    NodeResources,
)
from orch.model.scheduling.bundle import NodeAllocs
from orch.model.spec.files.durations import parse_duration
from orch.model.util.timer_heap import TimerHeap
from orch.model.values import MILLISECOND, SECOND, Rng

DRIVERS: Final = ("mock_driver", "raw_exec", "exec", "docker", "podman", "java", "qemu")
GOOD: Final = DriverInfo(detected=True, healthy=True, health_description="Healthy")
ATTRIBUTES: Final = {
    "kernel.name": "linux",
    "cpu.arch": "amd64",
    "os.signals": "SIGHUP,SIGINT,SIGKILL,SIGQUIT,SIGTERM,SIGUSR1,SIGUSR2",
    "nomad.version": "2.0.6",
    "nomad.service_discovery": "true",
    **{f"plugins.cni.version.{name}": "1.4.0" for name in ("bridge", "firewall", "host-local", "loopback", "portmap")},
    **{f"driver.{name}": "1" for name in DRIVERS},
}
"""The attributes that the implicit constraints of services, signals and bridge networks require."""
NETWORKS: Final = (AllocatedNetwork(mode="host"), AllocatedNetwork(mode="bridge"))
MILLION: Final = 1_000_000
MAX_TERMINAL: Final = 100_000
"""How many terminal allocations are remembered, so that a stale update does not start them again."""


class Script(NamedTuple):
    """The default behaviour of tasks. Times are in ns; `failures` is the number of failed starts per million."""

    start_after: int = 50 * MILLISECOND
    run_for: int = 5 * SECOND
    """How long batch allocations run; services run until they are stopped."""
    failures: int = 0


def fake_node(number: int, *, pool: str = "default", node_class: str = "") -> Node:
    """A node of 4 cores (4000 MHz) and 8 GiB, in one of 50 racks, 3 datacenters and 5 classes."""
    node_id = f"{number:08x}-0000-4000-8000-000000000000"
    return Node(
        id=node_id,
        secret_id=f"{node_id[:-1]}f",
        name=f"fake-{number}",
        datacenter=f"dc{number % 3 + 1}",
        node_class=node_class or f"fake-{number % 5}",
        node_pool=pool,
        attributes={**ATTRIBUTES, "rack": f"r{number % 50}"},
        drivers=dict.fromkeys(DRIVERS, GOOD),
        node_resources=NodeResources(
            cpu=NodeCPU(cpu_shares=4000, total_cpu_cores=4),
            memory=NodeMemory(memory_mb=8192),
            disk=NodeDisk(disk_mb=100_000),
            networks=NETWORKS,
            node_networks=(NodeNetwork(mode="host", device="eth0", addresses=(_address(number),)),),
        ),
    )


def _address(number: int) -> NodeNetworkAddress:
    """The node's address, on which ports are allocated."""
    first = ipaddress.IPv4Address("10.0.0.0")
    return NodeNetworkAddress(family="ipv4", alias="default", address=str(first + number))


class _Part(NamedTuple):
    """The behaviour of one group's allocations. Times are in ns from the start; None means never, unless requested."""

    start_after: int
    starts: bool
    healthy_after: int
    run_for: int | None
    ends_well: bool
    stop_after: int


@dataclass(slots=True)
class _Played:
    """One simulated allocation; `then` is what it reports next."""

    node_id: str
    part: _Part
    tasks: tuple[str, ...]
    status: str = PENDING
    then: str = ""
    healthy: bool | None = None
    deployment_id: str = ""
    is_stopping: bool = False
    started_at: int = 0


HEALTHY: Final = "healthy"


@final
@dataclass
class FakeNodes:
    """The allocations of all fake nodes. `sync` applies the servers' updates, and `reports` returns their progress."""

    script: Script
    rng: Rng
    _played: dict[str, _Played] = field(default_factory=dict)
    _due: TimerHeap[str] = field(default_factory=TimerHeap)
    _ended: FIFOCache[str, None] = field(default_factory=lambda: FIFOCache(MAX_TERMINAL))
    """Until the servers have acknowledged the status."""
    _parts: dict[tuple[str, str, int, str], tuple[_Part, tuple[str, ...]]] = field(default_factory=dict)

    def __len__(self) -> int:
        return len(self._played)

    def sync(self, wanted: NodeAllocs, *, now: int) -> None:
        """Apply new and changed allocations of any of the nodes."""
        jobs = {(job.namespace, job.id, job.version): job for job in wanted.jobs}
        for alloc in wanted.allocs:
            known = self._played.get(alloc.id)
            if alloc.is_client_terminal or alloc.id in self._ended:
                self._drop(alloc.id)
            elif alloc.is_server_terminal:
                self._stop(alloc, known, now)
            elif known is None:
                job = jobs.get((alloc.namespace, alloc.job_id, alloc.job_version))
                if job is not None and not alloc.awaits_quota:
                    self._begin(alloc, job, now)
            elif alloc.deployment_id != known.deployment_id:
                self._join(alloc, now, into=known)

    def _begin(self, alloc: Allocation, job: Job, now: int) -> None:
        part, tasks = self._part(job, alloc.task_group)
        played = _Played(alloc.node_id, part, tasks, deployment_id=alloc.deployment_id)
        self._played[alloc.id] = played
        if alloc.client_status == RUNNING:  # it was running before this process started
            played.status, played.started_at = RUNNING, now
            self._plan_end(alloc.id, now, into=played)
            return
        fails = not part.starts or self.rng.randrange(MILLION) < self.script.failures
        played.then = FAILED if fails else RUNNING
        self._due.put(alloc.id, now + part.start_after)

    def _join(self, alloc: Allocation, now: int, *, into: _Played) -> None:
        """The allocation was updated in place, and a new deployment waits for its health."""
        into.deployment_id, into.healthy = alloc.deployment_id, None
        if into.status == RUNNING and not into.is_stopping:
            self._plan_next(alloc.id, now, into=into)

    def _stop(self, alloc: Allocation, known: _Played | None, now: int) -> None:
        if known is None:  # the allocation never started here
            known = self._played[alloc.id] = _Played(alloc.node_id, _AT_ONCE, ())
        if not known.is_stopping:
            known.is_stopping, known.then = True, COMPLETE
            self._due.put(alloc.id, now + known.part.stop_after)

    def _drop(self, alloc_id: str) -> None:
        self._ended.pop(alloc_id, None)
        if self._played.pop(alloc_id, None) is not None:
            self._due.drop(alloc_id)

    def next_wake(self) -> int | None:
        """When `reports` next has an update; None if there is no update until the servers send changes."""
        return self._due.next_time()

    def reports(self, *, now: int, limit: int) -> tuple[Allocation, ...]:
        """The status updates of up to `limit` allocations until now, in chronological order."""
        found: list[Allocation] = []
        while len(found) < limit and (alloc_id := self._due.take(now)) is not None:
            played = self._played[alloc_id]
            if played.then == HEALTHY:
                played.healthy = True
            else:
                played.status = played.then
                played.started_at = played.started_at or now
            found.append(_report(alloc_id, played, now))
            if played.status == RUNNING:
                self._plan_next(alloc_id, now, into=played)
            else:
                del self._played[alloc_id]
                self._ended[alloc_id] = None
        return tuple(found)

    def _plan_next(self, alloc_id: str, now: int, *, into: _Played) -> None:
        if into.deployment_id and into.healthy is None:
            into.then = HEALTHY
            self._due.put(alloc_id, now + into.part.healthy_after)
        else:
            self._plan_end(alloc_id, now, into=into)

    def _plan_end(self, alloc_id: str, now: int, *, into: _Played) -> None:
        if into.part.run_for is not None:
            into.then = COMPLETE if into.part.ends_well else FAILED
            self._due.put(alloc_id, max(now, into.started_at + into.part.run_for))

    def _part(self, job: Job, group_name: str) -> tuple[_Part, tuple[str, ...]]:
        key = (job.namespace, job.id, job.version, group_name)
        if key not in self._parts:
            group = job.group(group_name)
            assert group is not None, "an allocation comes with the job version that has its group"
            self._parts[key] = _part_of(job, group, self.script), tuple(task.name for task in group.tasks)
        return self._parts[key]


_AT_ONCE: Final = _Part(0, True, 0, None, True, 0)


def _part_of(job: Job, group: TaskGroup, script: Script) -> _Part:
    configs = [task.config if task.driver == "mock_driver" else {} for task in group.tasks]
    ends = job.type in (BATCH, SYSBATCH)
    runs = [_duration(config, "run_for", script.run_for if ends else 0) for config in configs]
    return _Part(
        start_after=max((_duration(config, "start_block_for", script.start_after) for config in configs), default=0),
        starts=not any(config.get("start_error") for config in configs),
        healthy_after=group.update.min_healthy_time if group.update else 0,
        run_for=max(runs) if ends or any(runs) else None,
        ends_well=not any(int(config.get("exit_code") or 0) for config in configs),
        stop_after=max((_duration(config, "kill_after", 0) for config in configs), default=0),
    )


def _duration(config: Mapping[str, Any], name: str, default: int) -> int:
    return parse_duration(str(config[name])) if config.get(name) else default


def _report(alloc_id: str, played: _Played, now: int) -> Allocation:
    is_running = played.status == RUNNING
    state = TaskState(
        state=TASK_RUNNING if is_running else TASK_DEAD,
        failed=played.status == FAILED,
        started_at=played.started_at,
        finished_at=0 if is_running else now,
    )
    health = None
    if played.deployment_id and (played.healthy or played.status == FAILED):
        health = AllocDeploymentStatus(healthy=played.status != FAILED, timestamp=now)
    return Allocation(
        id=alloc_id,
        deployment_id=played.deployment_id,
        node_id=played.node_id,
        client_status=played.status,
        client_description="Tasks are running" if is_running else "",
        task_states=dict.fromkeys(played.tasks, state),
        deployment_status=health,
    )
