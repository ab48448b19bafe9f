"""Turns nodes' allocation updates into commands, with evaluations for the jobs that must react."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from msgspec.structs import replace

from orch.core.state.snapshot import Snapshot
from orch.core.watchers.rollout import has_attempt_left
from orch.core.watchers.system_retries import retry_time
from orch.model.allocs.alloc import (
    COMPLETE,
    FAILED,
    LOST,
    NETWORK_FAILURE,
    PENDING,
    RUNNING,
    UNKNOWN,
    Allocation,
    AllocDeploymentStatus,
)
from orch.model.allocs.slots import is_repair_of_bad_copy
from orch.model.command import AllocClientUpdate
from orch.model.errors import Conflict, NotFound
from orch.model.jobs.holds import array_limit
from orch.model.jobs.job import SERVICE, SYSTEM, Job
from orch.model.levels import EXCEPTIONS_LEVEL
from orch.model.nodes.node import DISCONNECTED, DOWN
from orch.model.runs.arrays import is_to_be_replaced
from orch.model.scheduling import evaluation as words
from orch.model.scheduling.evaluation import Evaluation


def update_allocs(
    snapshot: Snapshot,
    node_id: str,
    updates: tuple[Allocation, ...],
    *,
    now: int,
    ids: Callable[[], str],
    after_restore: bool = False,
) -> tuple[AllocClientUpdate, ...]:
    """Process a node's report, with one evaluation for each job that must react (R-754).

    `after_restore`: a snapshot was restored, so allocations that became terminal since then may need replacements.

    Updates of another node's allocations, and of garbage-collected allocations, are dropped.
    Raises: NotFound for an unknown node; Conflict for a node that is down or disconnected.
    """
    node = snapshot.node(node_id)
    if node is None:
        raise NotFound(f"node {node_id} not found")
    if node.status in (DOWN, DISCONNECTED):
        raise Conflict(f"node {node_id} is {node.status}, so its allocation updates are rejected")
    known = [(update, stored) for update in updates if (stored := snapshot.alloc(update.id)) is not None]
    own = [
        (update, stored) for update, stored in known if stored.node_id == node_id and not _is_overtaken(update, stored)
    ]
    if not own:
        return ()
    triggers: list[Evaluation] = []
    for update, stored in own:
        triggers.extend(_evaluation(snapshot, update, stored, now, ids))
        if after_restore and update.is_client_terminal and not stored.is_terminal:
            job = snapshot.job(stored.namespace, stored.job_id)
            triggers.append(_make(stored, job, words.NODE_UPDATE, now, ids))
    allocs = tuple(_to_write(update, stored, now) for update, stored in own)
    if snapshot.level < EXCEPTIONS_LEVEL:
        allocs = tuple(map(_without_exceptions, allocs))
    return (AllocClientUpdate(alloc=allocs, evals=_earliest_by_job(triggers)),)


def _without_exceptions(update: Allocation) -> Allocation:
    states = {name: replace(state, exception="") for name, state in update.task_states.items()}
    return replace(update, task_states=states)


def without_undone_stops(snapshot: Snapshot, updates: tuple[Allocation, ...]) -> tuple[Allocation, ...]:
    """The updates, except those that follow a stop which a snapshot restore has undone.

    Such an allocation is reported as complete, although its work is not done. Its node starts it again.
    """
    return tuple(
        update
        for update in updates
        if not update.is_server_terminal or (stored := snapshot.alloc(update.id)) is None or stored.is_server_terminal
    )


def _is_overtaken(update: Allocation, stored: Allocation) -> bool:
    """Whether an update is stale: a complete or failed allocation never runs again.

    A node retries a report that timed out, and the first request may still arrive after newer reports.
    """
    return stored.client_status in (COMPLETE, FAILED) and not update.is_client_terminal


def _to_write(update: Allocation, stored: Allocation, now: int) -> Allocation:
    """The update for the log. A restarted agent repeats its final reports, which must not make old work look recent."""
    is_repeat = (
        stored.is_client_terminal
        and update.client_status == stored.client_status
        and update.task_states == stored.task_states
    )
    time = stored.modify_time if is_repeat else now
    return replace(update, modify_time=time, deployment_status=_health(update, stored))


def _health(update: Allocation, stored: Allocation) -> AllocDeploymentStatus | None:
    """The reported health; None if the report is about a deployment that the allocation has left."""
    return update.deployment_status if update.deployment_id == stored.deployment_id else None


def _lost_its_network(alloc: Allocation) -> bool:
    return any(event.type == NETWORK_FAILURE for state in alloc.task_states.values() for event in state.events)


def merge(updates: Sequence[AllocClientUpdate]) -> tuple[AllocClientUpdate, ...]:
    """Merge the nodes' allocation updates into one command with one evaluation per job; empty without updates."""
    if len(updates) <= 1:
        return tuple(updates)
    evals = _earliest_by_job(evaluation for update in updates for evaluation in update.evals)
    allocs = tuple([alloc for update in updates for alloc in update.alloc])
    return (AllocClientUpdate(alloc=allocs, evals=evals),)


def _earliest_by_job(evaluations: Iterable[Evaluation]) -> tuple[Evaluation, ...]:
    earliest: dict[tuple[str, str], Evaluation] = {}
    for evaluation in sorted(evaluations, key=lambda evaluation: evaluation.wait_until):
        earliest.setdefault((evaluation.namespace, evaluation.job_id), evaluation)
    return tuple(earliest.values())


def _evaluation(
    snapshot: Snapshot, update: Allocation, stored: Allocation, now: int, ids: Callable[[], str]
) -> Iterator[Evaluation]:
    """The evaluation that this update triggers, if any."""
    has_returned = stored.client_status == UNKNOWN or _is_awaited(snapshot, stored)
    if not update.is_terminal and not has_returned:
        if service := _service_with_started_repair(snapshot, update, stored):
            yield _make(stored, service, words.NODE_UPDATE, now, ids)
        return
    job = snapshot.job(stored.namespace, stored.job_id)
    trigger = ""
    if job is None:
        trigger = words.JOB_DEREGISTER
    elif (job.is_gang or array_limit(job)) and not job.stop:  # the next allocations may wait for this exit
        if stored.client_status in (COMPLETE, FAILED):  # a repeated report; an evaluation would revive a dead job
            return
        trigger = words.ALLOC_FAILURE if update.client_status == FAILED else words.QUEUED_ALLOCS
    elif is_to_be_replaced(stored) and not stored.is_terminal:
        trigger = words.ALLOC_FAILURE
    elif update.client_status == FAILED and not stored.followup_eval_id:
        group = (snapshot.job_of(stored) or job).group(stored.task_group)
        if group is not None and has_attempt_left(
            replace(stored, task_states=update.task_states), group.reschedule_policy, now=now
        ):
            trigger = words.ALLOC_FAILURE
    elif update.client_status == COMPLETE and _leaves_slot_empty(snapshot, stored, job):
        trigger = words.NODE_UPDATE
    if has_returned:
        trigger = words.RECONNECT
    elif job is not None and job.type == SYSTEM and _lost_its_network(update):  # the host's fault, so no delay
        trigger = words.NODE_UPDATE
    if trigger:
        yield _make(stored, job, trigger, now, ids)
    elif job is not None and job.type == SYSTEM and update.client_status == FAILED:
        yield from _system_retry(snapshot, stored, job, now, ids)


def _service_with_started_repair(snapshot: Snapshot, update: Allocation, stored: Allocation) -> Job | None:
    """The job, if the update starts a repair for which a scale-down waits (`reconcile/indexes.py`)."""
    if stored.client_status != PENDING or update.client_status != RUNNING or not stored.previous_allocation:
        return None
    if not is_repair_of_bad_copy(stored, snapshot.alloc(stored.previous_allocation)):
        return None
    job = snapshot.job(stored.namespace, stored.job_id)
    return job if job is not None and job.type == SERVICE and not job.is_gang else None


def _is_awaited(snapshot: Snapshot, stored: Allocation) -> bool:
    """Whether a lost allocation's slot waits for `stop_on_client_after`. The node's report ends that wait."""
    if stored.client_status != LOST or stored.next_allocation:
        return False
    followup = snapshot.eval(stored.followup_eval_id)
    return followup is not None and not followup.is_terminal


def _system_retry(
    snapshot: Snapshot, stored: Allocation, job: Job, now: int, ids: Callable[[], str]
) -> Iterator[Evaluation]:
    if not (job.stop or stored.is_client_terminal or stored.next_allocation):
        due = retry_time(snapshot, stored, now=now)
        if due is not None:
            yield replace(_make(stored, job, words.NODE_UPDATE, now, ids), wait_until=due)


def _leaves_slot_empty(snapshot: Snapshot, stored: Allocation, job: Job) -> bool:
    """Whether an allocation that should run forever has ended, and no evaluation has planned its replacement.

    A node ends an allocation by itself for `stop_on_client_after`. A system job's stopped allocation is replaced on its
    own node, after the exit.
    """
    if job.type not in (SERVICE, SYSTEM) or job.stop or stored.is_client_terminal or stored.next_allocation:
        return False
    if not stored.is_server_terminal:
        return True
    node = snapshot.node(stored.node_id)
    return job.type == SYSTEM and bool(stored.desired_transition.migrate) and node is not None and node.is_ready


def _make(alloc: Allocation, job: Job | None, trigger: str, now: int, ids: Callable[[], str]) -> Evaluation:
    return Evaluation(
        id=ids(),
        namespace=alloc.namespace,
        priority=job.priority if job else 50,
        type=job.type if job else SERVICE,
        triggered_by=trigger,
        job_id=alloc.job_id,
        status=words.PENDING,
        create_time=now,
        modify_time=now,
    )
