"""Garbage collection of evaluations with their allocations, jobs, deployments, tokens and nodes.

Nothing is deleted while it is still needed: a failed allocation holds the reschedule history of its replacement, and a
completed batch allocation proves that its work is done. The rules below define when that need ends. Ages are measured
from the last change.

A round scans the whole state, which may be large, while the leader must keep serving heartbeats. So a round runs in
slices: `tick` checks some records and schedules the next tick. IDs are listed when the round starts, and each record is
checked in its current form when its slice runs.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sized
from dataclasses import dataclass
from typing import Any, Final, NamedTuple, final

from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.job_history import has_unrecorded_result
from orch.core.watchers.nodes import deregister
from orch.core.watchers.retention import Retention
from orch.core.watchers.successors import may_still_run
from orch.model.allocs.alloc import FAILED, RUNNING, STOP, Allocation
from orch.model.allocs.exit_rules import REQUEUE, rule_of
from orch.model.command import ACLTokenDelete, DeploymentDelete, EvalDelete, Event, JobBatchDeregister, JobRef
from orch.model.command_base import Command
from orch.model.errors import UserError
from orch.model.jobs.job import BATCH, DEAD, SYSBATCH, Job
from orch.model.nodes.node import DOWN, Node
from orch.model.options.server import BATCH_EVAL_GC, DEPLOYMENT_GC, EVAL_GC, GC_INTERVAL, JOB_GC, NODE_GC, TOKEN_GC
from orch.model.runs.holding import keep_on_failure
from orch.model.scheduling.deployment import Deployment
from orch.model.scheduling.evaluation import Evaluation
from orch.model.tenants.security import ACLToken
from orch.model.values import MILLISECOND, SECOND

PAUSE: Final = 5 * MILLISECOND
MAX_ALLOCS: Final = 500
"""Maximum allocations per slice; exceeded only by a single record with more."""
MAX_WAIT: Final = 10 * SECOND
"""How long the next slice waits for the previous slice's deletions to be applied."""
MAX_IDS: Final = 500
"""Maximum IDs per command; applying a command holds every server's event loop."""


@dataclass(frozen=True, slots=True)
class Thresholds:
    """How long each kind of object is retained after its last change."""

    evals: int = EVAL_GC.default
    batch_evals: int = BATCH_EVAL_GC.default
    jobs: int = JOB_GC.default
    deployments: int = DEPLOYMENT_GC.default
    tokens: int = TOKEN_GC.default
    nodes: int = NODE_GC.default


AT_ONCE: Final = Thresholds(*[MILLISECOND] * 6)
"""The thresholds of a forced collection, which deletes everything that is collectable."""


# --- rules -----------------------------------------------------------------------------------------------------


def old_evals(
    snapshot: Snapshot, evaluation: Evaluation, retention: Retention, *, cutoff: int, now: int, with_batch: bool = False
) -> tuple[bool, tuple[str, ...]]:
    """Whether an evaluation is collectable, and which of its allocations are (R-741).

    `with_batch`: its job is also being collected, so completed batch allocations are no longer needed as proof.
    """
    if not evaluation.is_terminal or evaluation.modify_time > cutoff:
        return False, ()
    job = snapshot.job(evaluation.namespace, evaluation.job_id)
    allocs = snapshot.allocs_by_eval(evaluation.id)
    may_run_again = job is not None and not (job.status == DEAD and (job.stop or with_batch))
    is_proof = evaluation.type in (BATCH, SYSBATCH) and may_run_again
    if job is not None and is_proof:
        # Only allocations of an earlier submission are collectable; without the others the work would run again.
        old = [
            alloc
            for alloc in allocs
            if alloc.create_index < job.job_modify_index and alloc.is_terminal and alloc.modify_time <= cutoff
        ]
    else:
        old = [alloc for alloc in allocs if is_old_alloc(alloc, job, cutoff=cutoff, now=now)]
    old = [alloc for alloc in old if not retention.keeps_alloc(alloc, job if may_run_again else None)]
    if job is not None and not with_batch:
        old = [alloc for alloc in old if not _records_outcome(alloc, job)]
    return len(old) == len(allocs), tuple(alloc.id for alloc in old)


def _records_outcome(alloc: Allocation, job: Job) -> bool:
    """Whether the job's outcome may rest on this allocation, as it does after a later stop or a scaling to 0."""
    if alloc.job_create_index != job.create_index:
        return False
    if job.stop and keep_on_failure(job):  # the stop ends a hold, and the failure stays
        return True
    if not alloc.desired_transition.completes_job:
        return False
    return job.stop or not any(group.count for group in job.task_groups)


def is_old_alloc(alloc: Allocation, job: Job | None, *, cutoff: int, now: int) -> bool:
    """Whether the allocation is collectable (R-742)."""
    if not alloc.is_terminal or alloc.modify_time > cutoff or alloc.client_status == RUNNING:
        return False
    if job is None or job.stop or job.status == DEAD or alloc.desired_status == STOP or alloc.client_status != FAILED:
        return True
    if not alloc.next_allocation and rule_of((alloc,)) == REQUEUE:
        return False
    group = job.group(alloc.task_group)
    policy = None if group is None else group.reschedule_policy
    if policy is None or not policy.is_enabled or alloc.next_allocation:
        return True
    events = None if alloc.reschedule_tracker is None else alloc.reschedule_tracker.events
    if policy.unlimited or not events:
        return False  # a pending replacement needs this allocation's history
    return now - events[-1].reschedule_time > policy.interval


def is_old_job(snapshot: Snapshot, job: Job, *, cutoff: int) -> bool:
    """Whether a job is collectable, not considering its evaluations (R-743)."""
    if job.submit_time > cutoff or any(v.version_tag is not None for v in snapshot.job_versions(job.namespace, job.id)):
        return False
    if (job.periodic is not None and job.periodic.enabled) or job.is_parameterized:
        return job.stop
    return (
        job.status == DEAD and (job.stop or job.type in (BATCH, SYSBATCH)) and not has_unrecorded_result(snapshot, job)
    )


def is_old_deployment(snapshot: Snapshot, deployment: Deployment, *, cutoff: int) -> bool:
    """Whether a deployment and all its allocations are terminal (R-744)."""
    if deployment.is_active or deployment.modify_time > cutoff or Retention(snapshot).keeps_deployment(deployment):
        return False
    return all(alloc.is_terminal for alloc in snapshot.allocs_by_deployment(deployment.id))


def is_old_node(snapshot: Snapshot, node: Node, *, cutoff: int) -> bool:
    """Whether a node has been down for long enough, and the schedulers have handled all its allocations (R-744)."""
    if node.status != DOWN or node.status_updated_at * SECOND > cutoff:
        return False
    return all(alloc.is_terminal and not may_still_run(snapshot, alloc) for alloc in snapshot.allocs_by_node(node.id))


# --- collectors ------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class _Round:
    """The inputs that all collectors of one slice share."""

    snapshot: Snapshot
    keep: Thresholds
    now: int
    ids: Callable[[], str]


def _collect_evals(found: Iterable[Evaluation], this: _Round) -> Iterator[Command]:
    retention = Retention(this.snapshot)
    gone_evals: list[str] = []
    gone_allocs: list[str] = []
    for evaluation in found:
        keep = this.keep.batch_evals if evaluation.type == BATCH else this.keep.evals
        may_go, allocs = old_evals(this.snapshot, evaluation, retention, cutoff=this.now - keep, now=this.now)
        gone_evals += [evaluation.id] if may_go else []
        gone_allocs += allocs
    yield from _delete_evals(gone_evals, gone_allocs)


def _collect_jobs(found: Iterable[Job], this: _Round) -> Iterator[Command]:
    """A job is collected together with all its evaluations, or not at all."""
    cutoff = this.now - this.keep.jobs
    retention = Retention(this.snapshot)
    gone_evals: list[str] = []
    gone_allocs: list[str] = []
    gone_jobs: list[JobRef] = []
    for job in found:
        if not is_old_job(this.snapshot, job, cutoff=cutoff):
            continue
        related = this.snapshot.evals_by_job(job.namespace, job.id)
        results = [
            old_evals(this.snapshot, evaluation, retention, cutoff=cutoff, now=this.now, with_batch=True)
            for evaluation in related
        ]
        if all(may_go for may_go, _ in results):
            gone_jobs.append(JobRef(namespace=job.namespace, id=job.id, purge=True))
            gone_evals += [evaluation.id for evaluation in related]
            gone_allocs += [alloc_id for _, allocs in results for alloc_id in allocs]
    yield from _delete_evals(gone_evals, gone_allocs)
    if gone_jobs:
        yield JobBatchDeregister(jobs=tuple(gone_jobs), submit_time=this.now)


def _delete_evals(gone_evals: list[str], gone_allocs: list[str]) -> Iterator[EvalDelete]:
    """Allocations are deleted first: an evaluation must outlive the allocations that it created."""
    for start in range(0, len(gone_allocs), MAX_IDS):
        yield EvalDelete(allocs=tuple(gone_allocs[start : start + MAX_IDS]))
    for start in range(0, len(gone_evals), MAX_IDS):
        yield EvalDelete(evals=tuple(gone_evals[start : start + MAX_IDS]))


def _collect_deployments(found: Iterable[Deployment], this: _Round) -> Iterator[Command]:
    cutoff = this.now - this.keep.deployments
    gone = [deployment.id for deployment in found if is_old_deployment(this.snapshot, deployment, cutoff=cutoff)]
    if gone:
        yield DeploymentDelete(deployments=tuple(gone))


def _collect_nodes(found: Iterable[Node], this: _Round) -> Iterator[Command]:
    cutoff = this.now - this.keep.nodes
    gone = [node.id for node in found if is_old_node(this.snapshot, node, cutoff=cutoff)]
    if gone:
        yield from deregister(this.snapshot, gone, now=this.now, ids=this.ids)


def _collect_tokens(found: Iterable[ACLToken], this: _Round) -> Iterator[Command]:
    cutoff = this.now - this.keep.tokens
    gone = [token.accessor_id for token in found if 0 < token.expiration_time <= cutoff]
    if gone:
        yield ACLTokenDelete(accessor_ids=tuple(gone))


class Collector(NamedTuple):
    """A table, its collection rule, the number of records that take a few milliseconds, and a record's allocations."""

    table: str
    run: Callable[..., Iterator[Command]]
    slice: int
    allocs: Callable[[Snapshot, Any], Sized] = lambda _, record: ()


COLLECTORS: Final[dict[str, Collector]] = {
    "job-gc": Collector("jobs", _collect_jobs, 100, lambda state, job: state.allocs_by_job(job.namespace, job.id)),
    "eval-gc": Collector("evals", _collect_evals, 500, lambda state, one: state.allocs_by_eval(one.id)),
    "deployment-gc": Collector(
        "deployment", _collect_deployments, 100, lambda state, one: state.allocs_by_deployment(one.id)
    ),
    "token-expired-gc": Collector("acl_token", _collect_tokens, 2000),
    "node-gc": Collector("nodes", _collect_nodes, 100, lambda state, node: state.allocs_by_node(node.id)),
}
"""The collectors by name, in the order of a full round. Nodes are last, after their allocations."""
FORCE: Final = "force-gc"
"""All collectors, with no age threshold."""


def collect(
    name: str, snapshot: Snapshot, *, keep: Thresholds, now: int, ids: Callable[[], str]
) -> tuple[Command, ...]:
    """Everything that one collector would delete now.

    Raises: UserError for an unknown name.
    """
    if name == FORCE:
        return tuple(
            command for each in COLLECTORS for command in collect(each, snapshot, keep=AT_ONCE, now=now, ids=ids)
        )
    if name not in COLLECTORS:
        raise UserError(f'"{name}" is not a garbage collection job')
    collector = COLLECTORS[name]
    return tuple(collector.run(snapshot.rows(collector.table).values(), _Round(snapshot, keep, now, ids)))


@final
class GarbageCollector:
    """Runs garbage collection rounds, slice by slice."""

    def __init__(
        self,
        *,
        ids: Callable[[], str],
        keep: Thresholds | None = None,
        interval: int = GC_INTERVAL.default,
        deletion_time: Callable[[], int] | None = None,
    ) -> None:
        """`deletion_time` replaces `now` in the ages of records, except in a forced round."""
        self._deletion_time = deletion_time
        self._ids = ids
        self._usual = self._keep = keep or Thresholds()
        self._interval = interval
        self._next_round: int | None = None
        self._next_slice = 0
        self._left: list[tuple[str, list[object]]] = []
        self._last: tuple[str, str] | None = None
        """The table and ID of the last record whose deletion was proposed."""
        self._waits_until = 0

    def restore(self, snapshot: Snapshot, *, now: int) -> None:
        """A new leader waits before its first round."""
        self._left = []
        self._next_round = now + self._interval

    def observe(self, events: Iterable[Event], *, now: int) -> None:
        """Events are ignored: a record that has just changed is too young to collect."""

    def force(self, snapshot: Snapshot, *, now: int) -> None:
        """Start a round at once that deletes everything collectable."""
        self._start(snapshot, AT_ONCE, now)

    def _start(self, snapshot: Snapshot, keep: Thresholds, now: int) -> None:
        self._keep = keep
        self._left = [(name, list(snapshot.rows(collector.table))) for name, collector in COLLECTORS.items()]
        self._next_round, self._next_slice = now + self._interval, now

    def next_wake(self) -> int | None:
        """When the next slice or round is due."""
        return self._next_slice if self._left else self._next_round

    def tick(self, snapshot: Snapshot, *, now: int) -> tuple[Command, ...]:
        """Check the next slice, and return the deletions."""
        if not self._left and self._next_round is not None and self._next_round <= now:
            self._start(snapshot, self._usual, now)
        if not self._left or now < self._next_slice:
            return ()
        self._next_slice = now + PAUSE
        if self._last is not None and now < self._waits_until and self._last[1] in snapshot.rows(self._last[0]):
            return ()  # or other writes would queue behind all the deletions
        name, keys = self._left[0]
        collector = COLLECTORS[name]
        found, number = _next_slice(keys, collector, snapshot)
        del keys[:number]
        if not keys:
            del self._left[0]
        is_cautious = self._keep is not AT_ONCE
        present = self._deletion_time() if self._deletion_time is not None and is_cautious else now
        commands = tuple(collector.run(found, _Round(snapshot, self._keep, present, self._ids)))
        self._last, self._waits_until = _last_of(commands), now + MAX_WAIT
        return commands


def _next_slice(keys: list[object], collector: Collector, snapshot: Snapshot) -> tuple[list[Any], int]:
    """The records of the round's next slice, and how many keys the slice covers."""
    rows = snapshot.rows(collector.table)
    found: list[Any] = []
    allocs = number = 0
    while number < min(collector.slice, len(keys)) and allocs < MAX_ALLOCS:
        record = rows.get(keys[number])
        number += 1
        if record is not None:
            found.append(record)
            allocs += len(collector.allocs(snapshot, record))
    return found, number


def _last_of(commands: tuple[Command, ...]) -> tuple[str, str] | None:
    for command in reversed(commands):
        if isinstance(command, EvalDelete):
            return ("evals", command.evals[-1]) if command.evals else ("allocs", command.allocs[-1])
    return None
