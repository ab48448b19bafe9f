"""A cluster in virtual time, made of the production cores, for the queue's benchmarks and tests.

A batch task runs for the `seconds` in its `env`, and every other task runs until it is stopped.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final, final

from msgspec.structs import replace

from orch.core.lifecycle.fake_nodes import fake_node
from orch.core.operations import Context, execute
from orch.core.operations.forecast.virtual import VirtualTime
from orch.core.state.store import StateStore
from orch.model.allocs.alloc import Allocation
from orch.model.command import ClusterMetadata
from orch.model.jobs.job import BATCH, SERVICE, TaskGroup
from orch.model.levels import FORMAT_VERSION
from orch.model.nodes.node import DeviceGroup, DeviceInstance, Node, NodeCPU, NodeMemory
from orch.model.scheduling.evaluation import PlanResult
from orch.model.values import SECOND

START: Final = 1_700_000_000 * SECOND


def machine(number: int, *, cpu: int = 1000, gpus: int = 0, pool: str = "default", rack: str = "a") -> Node:
    """A node with that many MHz and GPUs, and ample memory."""
    node = fake_node(number, pool=pool, node_class="fake")
    instances = tuple(DeviceInstance(id=f"gpu-{number}-{serial}", healthy=True) for serial in range(gpus))
    resources = replace(
        node.node_resources,
        cpu=NodeCPU(cpu_shares=cpu, total_cpu_cores=4),
        memory=NodeMemory(memory_mb=1 << 20),
        devices=(DeviceGroup(vendor="nvidia", type="gpu", name="fake", instances=instances),) if gpus else (),
    )
    return replace(node, datacenter="dc1", meta={"rack": rack}, node_resources=resources)


def job(
    job_id: str,
    *,
    cpu: int = 100,
    memory: int = 64,
    gpus: int = 0,
    count: int = 1,
    seconds: float = 0,
    limit: float = 0,
    **fields: Any,
) -> dict[str, Any]:
    """A batch job that runs for `seconds`, or a service if that is 0. `limit` is its `max_run_duration` in seconds."""
    devices = [{"Name": "nvidia/gpu", "Count": gpus}] if gpus else None
    task = {
        "Name": "t",
        "Driver": "raw_exec",
        "Config": {"command": "work"},
        "Env": {"seconds": str(seconds)},
        "Resources": {"CPU": cpu, "MemoryMB": memory, "Devices": devices},
    }
    group = {"Name": "g", "Count": count, "Tasks": [task], "MaxRunDuration": int(limit * SECOND) or None}
    return {"ID": job_id, "Type": BATCH if seconds else SERVICE, "TaskGroups": [group], **fields}


def _seconds(group: TaskGroup) -> float:
    return float(group.tasks[0].env["seconds"])


@final
class VirtualCluster(VirtualTime):
    """A new cluster of these nodes, with its time in seconds."""

    def __init__(self, machines: Iterable[Node]) -> None:
        super().__init__(StateStore(), now=START, run_time=lambda group: int(_seconds(group) * SECOND))
        self.started: dict[str, float] = {}
        """When each job got its first allocation, in seconds, in that order."""
        self.on_start: Callable[[Allocation, float], None] = lambda alloc, seconds: None
        self.write((ClusterMetadata(cluster_id="virtual", level=FORMAT_VERSION, accounting_start=self.now),))
        for node in machines:
            self.add_node(node)

    @property
    def seconds(self) -> float:
        """The virtual time since the start."""
        return (self.now - START) / SECOND

    def on_started(self, alloc: Allocation) -> None:
        self.started.setdefault(alloc.job_id, self.seconds)
        if (spec := self.state.job_of(alloc)) is not None:
            self.on_start(alloc, _seconds(spec.task_groups[0]))

    def _check_plan(self, result: PlanResult, *, is_stale: bool) -> None:
        assert not result.refresh_index, "the only scheduler made a plan that does not fit"

    def ask(self, operation: str, **arguments: Any) -> None:
        """Execute a user's request, and schedule."""
        self.write(execute(operation, self.state, arguments, Context(now=self.now, ids=self.ids)).commands)
        self.schedule()

    def submit(self, *jobs: dict[str, Any]) -> None:
        """Register jobs one after the other."""
        for one in jobs:
            self.ask("job.register", Job=one, JobID=one["ID"], Namespace=one.get("Namespace", "default"))

    def step(self, until: float) -> bool:
        """Advance to the next event, but not beyond `until` seconds. Returns whether that time is still ahead."""
        end = START + int(until * SECOND)
        self.advance(end)
        self.schedule()
        return self.now < end

    def run(self, seconds: float) -> None:
        """Let virtual time pass."""
        until = self.seconds + seconds
        while self.step(until):
            pass

    def schedule(self) -> None:
        """Process evaluations until the broker has none."""
        while self.evaluate_next():
            pass
