"""The node drainer: migrates allocations off draining nodes.

Each job migrates at its own pace (`migration.py`): whenever its allocations change, the next allocations are marked for
migration, and the scheduler replaces them. When only system jobs and CSI plugins remain, those are marked too and the
drain is complete. At the deadline everything is marked. The node stays ineligible.

Marks are batched for `MARK_DELAY`, so that draining many nodes at once needs few log entries and one evaluation per
job. The allocations that a job can spare are chosen when the batch is written, because meanwhile some may have been
lost or the count raised. A proposed mark is tracked until the state shows it. After `RETRY_DELAY` the mark counts as
lost, and its job is checked again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final, final

from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.job_history import awaits_history
from orch.core.watchers.migration import MigrationStep, plan_step
from orch.model.allocs.alloc import Allocation, DesiredTransition
from orch.model.command import AllocUpdateDesiredTransition, BatchNodeUpdateDrain, Event
from orch.model.command_base import Command
from orch.model.jobs.job import BATCH, SYSTEM, Job
from orch.model.nodes.node import DrainStrategy, Node, NodeEvent, is_unreachable
from orch.model.runs.kinds import can_resume
from orch.model.scheduling import evaluation as evals
from orch.model.scheduling.evaluation import Evaluation
from orch.model.values import SECOND

MARK_DELAY: Final = 1 * SECOND
DEADLINE_WINDOW: Final = 5 * SECOND
"""Deadlines within this window are handled together, at the last deadline (R-762)."""
RETRY_DELAY: Final = 10 * SECOND
HISTORY_DELAY: Final = SECOND // 2
"""How often a drain checks whether the servers have stored the node's logs."""
MAX_IDS: Final = 7281
"""Maximum allocations and evaluations per command; keeps a log entry well under a megabyte."""

JobKey = tuple[str, str]


@final
class Drainer:
    """The drain state that is not in the store: proposed marks, and the changes since the last tick."""

    def __init__(self, *, ids: Callable[[], str]) -> None:
        self._ids = ids
        self._reset()

    def _reset(self) -> None:
        self._nodes: dict[str, DrainStrategy] = {}
        self._jobs: dict[JobKey, None] = {}  # jobs with allocations on draining nodes
        self._new_nodes: dict[str, None] = {}
        self._changed_nodes: dict[str, None] = {}
        self._changed_jobs: dict[JobKey, None] = {}
        self._movable: dict[JobKey, None] = {}  # jobs that could spare allocations at the last check
        self._marks: dict[str, DesiredTransition] = {}  # for allocations that migrate regardless of `max_parallel`
        self._overdue: dict[str, None] = {}  # nodes past their deadline, completed with the next batch
        self._flush_at: int | None = None
        self._sent: dict[str, int] = {}  # marked allocations and finished nodes that the state does not show yet

    def restore(self, snapshot: Snapshot, *, now: int) -> None:
        """Resume all drains in the state."""
        self._reset()
        for node in snapshot.nodes():
            self._follow_node(node)

    def observe(self, events: Iterable[Event], *, now: int) -> None:
        """Record changes to draining nodes and their jobs."""
        for event in events:
            if event.topic == "Node":
                self._sent.pop(event.key, None)
                self._follow_node(event.payload, is_gone=event.deleted)
                if event.previous is not None and is_unreachable(event.previous) != is_unreachable(event.payload):
                    self._changed_jobs |= self._jobs  # a node can return without any change to its allocations
            elif event.topic == "Allocation" and (self._nodes or self._jobs or self._sent):
                alloc: Allocation = event.payload
                self._sent.pop(alloc.id, None)
                if alloc.node_id in self._nodes:
                    self._changed_nodes[alloc.node_id] = None
                    self._jobs[alloc.namespace, alloc.job_id] = None
                if (alloc.namespace, alloc.job_id) in self._jobs:
                    self._changed_jobs[alloc.namespace, alloc.job_id] = None

    def _follow_node(self, node: Node, *, is_gone: bool = False) -> None:
        if node.drain_strategy is None or is_gone:
            self._nodes.pop(node.id, None)
            self._overdue.pop(node.id, None)
        else:
            if node.id not in self._nodes:
                self._new_nodes[node.id] = None
            self._nodes[node.id] = node.drain_strategy
            self._changed_nodes[node.id] = None

    # --- timers ------------------------------------------------------------------------------------------------

    def next_wake(self) -> int | None:
        """When `tick` must be called next; 0 means at once."""
        if self._changed_nodes or self._changed_jobs:
            return 0
        retry = min(self._sent.values(), default=None)
        times = (self._flush_at, self._next_deadline(), None if retry is None else retry + RETRY_DELAY)
        return min((time for time in times if time is not None), default=None)

    def _next_deadline(self) -> int | None:
        """When the next window of deadlines has passed."""
        deadlines = [
            max(drain.force_deadline, 0)
            for node_id, drain in self._nodes.items()
            if drain.deadline != 0 and node_id not in self._overdue and node_id not in self._sent
        ]
        first = min(deadlines, default=None)
        return None if first is None else max(time for time in deadlines if time <= first + DEADLINE_WINDOW)

    def tick(self, snapshot: Snapshot, *, now: int) -> tuple[Command, ...]:
        """Mark the allocations that may migrate, and complete finished drains. Returns the commands to propose."""
        self._retry(snapshot, now)
        self._meet_jobs(snapshot)
        deadline = self._next_deadline()
        if deadline is not None and deadline <= now:
            self._pass_deadlines(snapshot, deadline, now)
        finished = self._finish_nodes(snapshot, now)
        self._move_jobs(snapshot, now)
        flushed = self._flush(snapshot, now) if self._flush_at is not None and self._flush_at <= now else ()
        return (*finished, *flushed)

    def _retry(self, snapshot: Snapshot, now: int) -> None:
        for lost in [key for key, since in self._sent.items() if since + RETRY_DELAY <= now]:
            del self._sent[lost]
            alloc = snapshot.alloc(lost)
            if alloc is not None:
                self._changed_jobs[alloc.namespace, alloc.job_id] = None
                self._changed_nodes[alloc.node_id] = None
            elif lost in self._nodes:
                self._changed_nodes[lost] = None

    def _meet_jobs(self, snapshot: Snapshot) -> None:
        """Find the jobs on nodes whose drain has just started."""
        new, self._new_nodes = self._new_nodes, {}
        for node_id in new:
            for alloc in snapshot.allocs_by_node(node_id):
                self._jobs[alloc.namespace, alloc.job_id] = None
                self._changed_jobs[alloc.namespace, alloc.job_id] = None

    # --- migration rate per job ----------------------------------------------------------------------------------

    def _move_jobs(self, snapshot: Snapshot, now: int) -> None:
        """Find the changed jobs that can spare allocations."""
        changed, self._changed_jobs = self._changed_jobs, {}
        for key in changed:
            step = self._next_step(snapshot, key)
            if step is not None and step.is_done:
                self._jobs.pop(key, None)
            if step is not None and step.moving:
                self._movable[key] = None
                self._flush_soon(now)

    def _next_step(self, snapshot: Snapshot, key: JobKey) -> MigrationStep | None:
        """The allocations that a job may migrate now; None if the job does not control its own pace."""
        job = snapshot.job(*key)
        if job is None or job.type == SYSTEM or job.is_storage_plugin:
            return None
        allocs = sorted(snapshot.allocs_by_job(*key, any_create_index=False), key=lambda alloc: alloc.id)
        unreachable = {alloc.node_id for alloc in allocs if is_unreachable(snapshot.node(alloc.node_id))}
        return plan_step(job, allocs, draining=self._nodes, marked={*self._marks, *self._sent}, unreachable=unreachable)

    def _flush_soon(self, now: int) -> None:
        if self._flush_at is None:
            self._flush_at = now + MARK_DELAY

    # --- completing drains --------------------------------------------------------------------------------------------

    def _finish_nodes(self, snapshot: Snapshot, now: int) -> tuple[Command, ...]:
        """Complete the drain of nodes that have only system jobs and plugins left, and mark those too (R-760)."""
        changed, self._changed_nodes = self._changed_nodes, {}
        done: list[str] = []
        last: dict[str, DesiredTransition] = {}
        for node_id in changed:
            if node_id not in self._nodes or node_id in self._overdue or node_id in self._sent:
                continue
            allocs = snapshot.allocs_by_node(node_id)
            if not all(alloc.is_client_terminal or _goes_last(snapshot, alloc) for alloc in allocs):
                continue
            if awaits_history(snapshot, node_id, now):
                self._sent[node_id] = now - RETRY_DELAY + HISTORY_DELAY  # `_retry` checks the node again
            else:
                done.append(node_id)
                left = self._remaining(snapshot, node_id)
                last |= {alloc.id: DesiredTransition(migrate=True) for alloc in left}
        self._sent |= dict.fromkeys(done, now)
        return (*self._transitions(snapshot, last, now), *_complete(done, now))

    def _remaining(self, snapshot: Snapshot, node_id: str) -> Iterator[Allocation]:
        """The allocations that still run on a node and must leave."""
        ignores_system = self._nodes[node_id].ignore_system_jobs
        for alloc in snapshot.allocs_by_node(node_id):
            job = snapshot.job_of(alloc)
            if not alloc.is_terminal and not (ignores_system and job is not None and job.type == SYSTEM):
                yield alloc

    def _pass_deadlines(self, snapshot: Snapshot, deadline: int, now: int) -> None:
        """Mark everything left on nodes past their deadline. Batch work moves only if it can resume."""
        for node_id, drain in self._nodes.items():
            is_up = drain.deadline != 0 and drain.force_deadline <= deadline
            if not is_up or node_id in self._overdue or node_id in self._sent:
                continue
            self._overdue[node_id] = None
            for alloc in tuple(self._remaining(snapshot, node_id)):
                job = snapshot.job_of(alloc)
                ends = job is not None and job.type == BATCH and not can_resume(job, alloc.task_group)
                self._marks[alloc.id] = DesiredTransition(migrate=True, migrate_disable_placement=ends or None)
            self._flush_soon(now)

    # --- writing -----------------------------------------------------------------------------------------------

    def _flush(self, snapshot: Snapshot, now: int) -> tuple[Command, ...]:
        steps = [self._next_step(snapshot, key) for key in self._movable]
        spared = [alloc.id for step in steps if step is not None for alloc in step.moving]
        marks = self._marks | dict.fromkeys(spared, DesiredTransition(migrate=True))
        self._movable, self._marks, self._flush_at = {}, {}, None
        overdue, self._overdue = self._overdue, {}
        wanted = {
            alloc_id: mark
            for alloc_id, mark in marks.items()
            if (alloc := snapshot.alloc(alloc_id)) is not None and alloc.node_id in self._nodes
        }
        self._sent |= dict.fromkeys(overdue, now)
        ended = _complete(overdue, now, details={"deadline_reached": "true"})
        return (*self._transitions(snapshot, wanted, now), *ended)

    def _transitions(
        self, snapshot: Snapshot, marks: dict[str, DesiredTransition], now: int
    ) -> Iterator[AllocUpdateDesiredTransition]:
        """The marks, with one evaluation for each affected job, in commands of limited size."""
        jobs: dict[JobKey, Job] = {}
        for alloc_id in marks:
            alloc = snapshot.alloc(alloc_id)
            job = None if alloc is None else snapshot.job(alloc.namespace, alloc.job_id)
            if job is not None:
                jobs[job.namespace, job.id] = job
        self._sent |= dict.fromkeys(marks, now)
        yield from batches(marks, [self._drain_eval(jobs[key], now) for key in sorted(jobs)], limit=MAX_IDS)

    def _drain_eval(self, job: Job, now: int) -> Evaluation:
        return Evaluation(
            id=self._ids(),
            namespace=job.namespace,
            priority=job.priority,
            type=job.type,
            triggered_by=evals.NODE_DRAIN,
            job_id=job.id,
            status=evals.PENDING,
            create_time=now,
            modify_time=now,
        )


def batches(
    marks: dict[str, DesiredTransition], evaluations: list[Evaluation], *, limit: int
) -> Iterator[AllocUpdateDesiredTransition]:
    """Split into commands of at most `limit` IDs; all transitions precede the evaluations that must see them."""
    ids = list(marks)
    while ids or evaluations:
        now_ids, ids = ids[:limit], ids[limit:]
        budget = limit - len(now_ids)
        now_evals, evaluations = evaluations[:budget], evaluations[budget:]
        yield AllocUpdateDesiredTransition(
            allocs={alloc_id: marks[alloc_id] for alloc_id in now_ids}, evals=tuple(now_evals)
        )


def _complete(
    node_ids: Iterable[str], now: int, *, details: dict[str, str] | None = None
) -> tuple[BatchNodeUpdateDrain, ...]:
    event = NodeEvent(message="Node drain complete", subsystem="Drain", timestamp=now, details=details or {})
    nodes = dict.fromkeys(node_ids, event)
    return (BatchNodeUpdateDrain(node_events=nodes, updated_at=now // SECOND),) if nodes else ()


def _goes_last(snapshot: Snapshot, alloc: Allocation) -> bool:
    job = snapshot.job_of(alloc)
    return job is not None and (job.type == SYSTEM or job.is_storage_plugin)
