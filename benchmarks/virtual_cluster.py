"""A cluster in virtual time, made of the production cores, for the queue's benchmarks and tests.

Requests, the state store, the leader's queues, a scheduler and the plan check are the real code. Only the nodes are
fake: a batch task runs for the `seconds` in its `env`, and every other task runs until it is stopped.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from heapq import heappop, heappush
from itertools import count
from random import Random
from typing import Any, Final, final

from msgspec.structs import replace

from orch.broker.apply import plan_command
from orch.broker.queues import LeaderQueues
from orch.broker.verify import verify_plan
from orch.lifecycle.fake_nodes import fake_node
from orch.model.alloc import COMPLETE, RUNNING, TASK_DEAD, Allocation, TaskState
from orch.model.command import ClusterMetadata, Command, EvalUpdate
from orch.model.evaluation import Evaluation, Plan
from orch.model.job import BATCH, SERVICE, SYSBATCH, SYSTEM
from orch.model.node import READY, DeviceGroup, DeviceInstance, Node, NodeCPU, NodeMemory
from orch.model.values import SECOND
from orch.requests import Context, execute
from orch.scheduling.evaluate import Committed, CreateEvals, Evaluator
from orch.scheduling.view import ClusterView
from orch.state.snapshot import Snapshot
from orch.state.store import StateStore
from orch.watch import clients, nodes

START: Final = 1_700_000_000 * SECOND
TYPES: Final = (SERVICE, BATCH, SYSTEM, SYSBATCH)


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


@final
class VirtualCluster:
    """One leader and one scheduler. Scheduling takes no virtual time."""

    def __init__(self, machines: Iterable[Node]) -> None:
        numbers = count(1)
        self.ids: Callable[[], str] = lambda: f"{next(numbers):08x}-0000-4000-9000-000000000000"
        self.store, self.now = StateStore(), START
        self.evaluations = 0
        self.started: dict[str, float] = {}
        """When each job got its first allocation, in seconds, in that order."""
        self.on_start: Callable[[Allocation, float], None] = lambda alloc, seconds: None
        self._view = ClusterView()
        self._reports: list[tuple[int, str, str]] = []
        self.elect()
        self.write((ClusterMetadata(cluster_id="virtual", accounting_start=self.now),))
        for node in machines:
            self.add_node(node)

    @property
    def state(self) -> Snapshot:
        """The current state."""
        return self.store.snapshot()

    @property
    def seconds(self) -> float:
        """The virtual time since the start."""
        return (self.now - START) / SECOND

    def elect(self) -> None:
        """Replace the leader with a leader that knows only the state."""
        self.queues = LeaderQueues(ids=self.ids, rng=Random(1))
        self.queues.restore(self.state, now=self.now)

    def add_node(self, node: Node) -> None:
        """Register a node and make it ready."""
        self.write(nodes.register(self.state, node, now=self.now, ids=self.ids))
        self.write(nodes.update_status(self.state, node.id, READY, now=self.now, ids=self.ids))

    def ask(self, operation: str, **arguments: Any) -> None:
        """Execute a user's request, and schedule."""
        self.write(execute(operation, self.state, arguments, Context(now=self.now, ids=self.ids)).commands)
        self.schedule()

    def submit(self, *jobs: dict[str, Any]) -> None:
        """Register jobs one after the other."""
        for one in jobs:
            self.ask("job.register", Job=one, JobID=one["ID"], Namespace=one.get("Namespace", "default"))

    def write(self, commands: Iterable[Command]) -> None:
        """Apply commands, and let the leader and the nodes follow them."""
        for command in commands:
            events = self.store.apply(self.store.index + 1, command)
            self.queues.observe(events, self.state, now=self.now)
            for event in events:
                if isinstance(alloc := event.payload, Allocation) and not alloc.is_client_terminal:
                    self._play(alloc, is_new=event.previous is None)

    def _play(self, alloc: Allocation, *, is_new: bool) -> None:
        if alloc.is_server_terminal:
            heappush(self._reports, (self.now + 1, alloc.id, COMPLETE))
        elif is_new and (spec := self.state.job_of(alloc)) is not None:
            seconds = float(spec.task_groups[0].tasks[0].env["seconds"])
            end = (self.now + int(seconds * SECOND), alloc.id, COMPLETE)
            heappush(self._reports, end if seconds else (self.now + 1, alloc.id, RUNNING))
            self.started.setdefault(alloc.job_id, self.seconds)
            self.on_start(alloc, seconds)

    def report(self, alloc_id: str, status: str) -> None:
        """Have a node report an allocation's status."""
        alloc = self.state.alloc(alloc_id)
        if alloc is not None and not alloc.is_client_terminal:
            task = TaskState(state=TASK_DEAD, failed=status != COMPLETE, finished_at=self.now)
            update = replace(alloc, client_status=status, task_states={} if status == RUNNING else {"t": task})
            self.write(clients.update_allocs(self.state, alloc.node_id, (update,), now=self.now, ids=self.ids))

    def step(self, until: float) -> bool:
        """Advance to the next event, but not beyond `until` seconds. Returns whether that time is still ahead."""
        end = START + int(until * SECOND)
        due = (end, self.queues.next_wake(), self._reports[0][0] if self._reports else None)
        self.now = max(self.now, min(time for time in due if time is not None))
        while self._reports and self._reports[0][0] <= self.now:
            self.report(*heappop(self._reports)[1:])
        if (ended := self.queues.tick(self.state, now=self.now)) is not None:
            self.write((ended,))
        self.schedule()
        return self.now < end

    def run(self, seconds: float) -> None:
        """Let virtual time pass."""
        until = self.seconds + seconds
        while self.step(until):
            pass

    def schedule(self) -> None:
        """Process evaluations until the broker has none."""
        while given := self.queues.broker.dequeue(TYPES, now=self.now):
            self._evaluate(*given[0])

    def _evaluate(self, evaluation: Evaluation, token: str) -> None:
        self.evaluations += 1
        self._view.apply(self.store.view_delta(self._view.index))
        evaluator = Evaluator(self.queues.bundle(self.state, evaluation, token), self._view, now=self.now, seed=token)
        request = evaluator.begin()
        while True:
            match request:
                case Plan():
                    result = verify_plan(self.state, request)
                    assert not result.refresh_index, "the only scheduler made a plan that does not fit"
                    self.write((plan_command(self.state, request, result, now=self.now, ids=self.ids),))
                    request = evaluator.resume(Committed(result=result))
                case CreateEvals(evals=evals):
                    self.write((EvalUpdate(evals=evals),))
                    request = evaluator.resume()
                case finish:
                    self.write((EvalUpdate(evals=(finish.eval,)),))
                    self.queues.broker.ack(evaluation.id, token, now=self.now)
                    return
