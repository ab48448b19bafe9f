"""A job's health, and the evidence for it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from heapq import nlargest
from itertools import islice
from typing import Final, NamedTuple

from orch.core.state.rows.steps import STEP, Steps, batches
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.job_history import histories
from orch.core.state.workloads.outcome import Outcome, job_outcome
from orch.model.allocs.alloc import COMPLETE, FAILED, LOST, PENDING, RUNNING, UNKNOWN, Allocation
from orch.model.allocs.termination import Termination
from orch.model.jobs.holds import dependencies_of
from orch.model.jobs.job import DEAD, Job
from orch.model.jobs.schedule import next_launch
from orch.model.runs import stalls
from orch.model.runs.kinds import has_calls, has_result
from orch.model.scheduling.deployment import Deployment
from orch.model.scheduling.waiting import INFEASIBLE, Waiting
from orch.model.spec.files.durations import format_duration
from orch.model.values import MINUTE
from orch.server.api.encoding.wire import full
from orch.server.api.http.query import Query
from orch.server.api.summaries.allocs import BROKEN, CRASH_LOOP, FAILING_CHECK, FAILING_STORE, alloc_row, cause, health
from orch.server.api.summaries.workload import gang, submitter, workload
from orch.task.pasting import job_command

WAITING: Final = "waiting"
DEPLOYING: Final = "deploying"
DEPLOYMENT_FAILED: Final = "deployment failed"
NEEDS_PROMOTION: Final = "needs promotion"
ATTENTION: Final = (CRASH_LOOP, FAILED, "degraded", DEPLOYMENT_FAILED, INFEASIBLE, NEEDS_PROMOTION, WAITING, DEPLOYING)
"""The statuses that the overview lists, worst first."""
MAX_PROBLEMS: Final = 20
"""Jobs that the overview lists for each of these statuses."""
MAX_BROKEN: Final = 10
MAX_GRAPH: Final = 60


class HealthCounts(NamedTuple):
    """A job's current allocations by health, and those of the broken allocations that changed last."""

    counts: Counter[str]
    broken: tuple[Allocation, ...]
    broken_count: int
    stalled: Sequence[Sequence[Allocation]] = ()
    """The gang, or the single allocations, that have been quiet for too long."""


class JobHealth(NamedTuple):
    """A job's status, with the numbers that decide its health.

    `unplaced`: allocations that wait for a node. They are `missing`, unless they are queued batch work.
    """

    job: Job
    status: str
    tally: HealthCounts
    unplaced: int
    deployment: Deployment | None
    outcome: Outcome | None
    missing: int


_tallies: Final[dict[tuple[str, str], tuple[Job, int, int, HealthCounts]]] = {}
"""By namespace and job ID: the job record, the index of its allocations, the expiry time and the health counts."""


def forget_health(namespace: str, job_id: str) -> None:
    """Drop the cached counts of a job that is gone, which would keep the job's record in memory."""
    _tallies.pop((namespace, job_id), None)


def _is_sleeping(job: Job) -> bool:
    return job.endpoint is not None and not job.task_groups[0].count


def _count_health(state: Snapshot, job: Job, now: int) -> Steps[HealthCounts]:
    """Count the live allocations, and the terminal allocations of this job version that nothing has replaced."""
    key, index = (job.namespace, job.id), state.job_allocs_index(job.namespace, job.id)
    cached = _tallies.get(key)
    if cached is not None and cached[0] is job and cached[1] == index and now < cached[2]:
        return cached[3]
    is_system, is_batch = job.type.startswith("sys"), job.type.endswith("batch")
    counts, broken = Counter[str](), list[Allocation]()
    newest: dict[str, Allocation] = {}
    for batch in batches(state.allocs_by_job(*key, any_create_index=False)):
        for alloc in batch:
            slot = alloc.name + alloc.node_id if is_system else alloc.name
            if slot not in newest or newest[slot].create_index < alloc.create_index:
                newest[slot] = alloc
            if not alloc.is_terminal:
                status = health(alloc, now)
                counts[status] += 1
                if status in BROKEN or (status == UNKNOWN and not alloc.next_allocation):
                    broken.append(alloc)
        if len(batch) == STEP:
            yield
    for alloc in () if job.stop or _is_sleeping(job) else newest.values():
        if alloc.is_client_terminal and not alloc.next_allocation:
            status = health(alloc, now)
            is_failure = status == FAILED or (status == LOST and job.type != "system")
            is_failure = is_failure or (is_batch and job.status == DEAD and status != COMPLETE)
            is_wanted = job.type == "service" and not alloc.is_server_terminal  # it may run the stable version
            if is_failure and (is_wanted or alloc.job_version == job.version):
                counts[status] += 1
                broken.append(alloc)
            elif status == COMPLETE and is_batch:
                counts[status] += 1
    counter = HealthCounts(counts, tuple(nlargest(MAX_BROKEN, broken, key=lambda one: one.modify_time)), len(broken))
    if counts[RUNNING] and stalls.is_watched(job):
        counter = counter._replace(stalled=stalls.stalled(job, newest.values(), stalls.REPORT_AFTER))
    if len(_tallies) > 2 * len(Snapshot.rows(state, "jobs")):  # most entries are of garbage-collected jobs
        _tallies.clear()
    _tallies[key] = (job, index, now + MINUTE if counts[CRASH_LOOP] else 2**63, counter)  # only crash loops expire
    return counter


def job_health(state: Snapshot, job: Job, now: int) -> Steps[JobHealth]:
    """The job's status as an operator would name it. The API calls every finished job `dead`."""
    counter = yield from _count_health(state, job, now)
    summary = state.job_summary(job.namespace, job.id)
    groups = tuple(summary.summary.values()) if summary else ()
    unplaced = 0 if job.stop or job.status == "dead" else sum(group.queued for group in groups)
    deployment = state.latest_deployment(job.namespace, job.id)
    if deployment is not None and deployment.job_create_index != job.create_index:
        deployment = None
    counts, hold = counter.counts, state.job_hold(job.namespace, job.id)
    missing = unplaced if hold is None and not job.type.endswith("batch") else 0
    outcome = job_outcome(state, job) if job.status == DEAD else None
    if outcome is not None and outcome.reason is None:
        outcome = None
    if job.stop:
        status = "stopped"
    elif outcome is not None:
        status = outcome.status
    elif job.is_periodic or job.is_parameterized:
        status = "periodic" if job.is_periodic else "parameterized"
    elif hold is not None:
        status = WAITING
    elif _is_sleeping(job):
        status = "sleeping"
    elif counts[CRASH_LOOP]:
        status = CRASH_LOOP
    elif counter.broken or counter.stalled or (missing and counts[RUNNING]):
        status = (
            "degraded" if any(counts[live] for live in (RUNNING, PENDING, FAILING_CHECK, FAILING_STORE)) else FAILED
        )
    elif unplaced and not (has_calls(job) and (counts[RUNNING] or counts[PENDING])):  # any worker does the work
        status = INFEASIBLE if _waiting(state, job).reason == INFEASIBLE else WAITING
    elif deployment is not None and deployment.is_active:
        status = NEEDS_PROMOTION if _needs_promotion(deployment) else DEPLOYING
    elif deployment is not None and deployment.status == FAILED and deployment.job_version == job.version:
        status = DEPLOYMENT_FAILED
    elif not any(group.count for group in job.task_groups):
        status = "scaled to zero"
    elif counts[PENDING] and not counts[RUNNING]:
        status = "starting"
    else:
        status = WAITING if job.status == PENDING else job.status
    return JobHealth(job, status, counter, unplaced, deployment, outcome, missing)


def describe_stall(job: Job, members: Sequence[Allocation]) -> str:
    """The health problem of allocations that are quiet together."""
    quiet = stalls.describe_quiet(len(members), format_duration(stalls.REPORT_AFTER))
    stacks = job_command("orch job stacks", job.id, job.namespace)
    return f"{quiet}; `{stacks}` shows what the processes are doing"


def _waiting(state: Snapshot, job: Job) -> Waiting:
    """Why the job is in the queue. Like the queue, this reads the newest blocked evaluation."""
    newest = max(state.blocked_evals_by_job(job.namespace, job.id), key=lambda one: one.modify_index, default=None)
    return (newest.waiting if newest else None) or Waiting()


def _needs_promotion(deployment: Deployment) -> bool:
    """Whether all canaries are healthy, and only an operator can promote them."""
    groups = [one for one in deployment.task_groups.values() if one.desired_canaries and not one.promoted]
    is_ready = deployment.status == RUNNING and all(one.healthy_allocs >= one.desired_canaries for one in groups)
    return is_ready and not all(one.auto_promote for one in groups)


def _hold_reason(state: Snapshot, job: Job) -> str:
    hold = None if job.stop else state.job_hold(job.namespace, job.id)
    if hold is None:
        return ""
    if hold.failure or not hold.waiting_for:
        return hold.failure or f"Waiting for a free slot of {hold.parent_id}"
    return f"Waiting for {', '.join(hold.waiting_for)} to succeed"


def job_row(state: Snapshot, one: JobHealth, now: int) -> dict[str, object]:
    """A job in a list, with the evidence for its status."""
    job = one.job
    blocked = state.blocked_evals_by_job(job.namespace, job.id)
    evaluations = state.evals_by_job(job.namespace, job.id) if one.unplaced else ()
    failed = max((e for e in evaluations if e.failed_tg_allocs), key=lambda e: e.modify_index, default=None)
    evaluation = blocked[0] if blocked else failed
    return {
        "ID": job.id,
        "Namespace": job.namespace,
        "Type": job.type,
        "NodePool": job.node_pool,
        "Priority": job.priority,
        "Version": job.version,
        "SubmitTime": job.submit_time,
        "Status": one.status,
        "IsRun": has_result(job),
        "Allocations": {**one.tally.counts, **({"unplaced": one.unplaced} if one.unplaced else {})},
        "Broken": alloc_row(one.tally.broken[0], now) if one.tally.broken else None,
        "Stall": describe_stall(job, one.tally.stalled[0]) if one.tally.stalled else "",
        "Outcome": full(one.outcome),
        "Held": _hold_reason(state, job),
        "QueueMessage": _waiting(state, job).message,
        "Deployment": full(one.deployment),
        "EvalID": evaluation.id if evaluation else "",
        "FailedTGAllocs": full(failed.failed_tg_allocs) if failed else None,
    }


def plain_cause(state: Snapshot, one: JobHealth, now: int) -> str:
    """Why a job has failed, is broken or waits, as far as the state tells; empty for any other job."""
    job, outcome = one.job, one.outcome
    if outcome is not None and outcome.status == FAILED:
        return _plain_failure(outcome.failures[0].termination) if outcome.failures else outcome.message
    if job.stop:
        return ""
    if one.status in (WAITING, INFEASIBLE):
        return _hold_reason(state, job) or _waiting(state, job).message
    if one.tally.stalled:
        return describe_stall(job, one.tally.stalled[0])
    return cause(one.tally.broken[0], now)[1] if one.tally.broken else ""


def _plain_failure(how: Termination) -> str:
    return f"exited with code {how.exit_code}" if how.message == f"Exit Code: {how.exit_code}" else how.message


def job_detail(state: Snapshot, query: Query, job: Job, now: int) -> Steps[dict[str, object]]:
    """The job's row, with its failing checks, and the live allocations and nodes that an action would affect."""
    one = yield from job_health(state, job, now)
    live = [alloc for alloc in state.allocs_by_job(job.namespace, job.id) if not alloc.is_terminal]
    return {
        **job_row(state, one, now),
        **workload(state, query, job),
        "Submitters": {
            str(old.version): submitter(state, query, old) for old in state.job_versions(job.namespace, job.id)
        },
        "Gang": gang(state, job, now, query.number("attempt") or 0),
        "NextLaunch": next_launch(job.periodic, now)
        if job.periodic and one.status == "periodic" and job.periodic.enabled and not job.is_parameterized
        else None,
        "FailingChecks": [
            {"AllocID": alloc.id, "DeploymentID": alloc.deployment_id, **full(check)}
            for alloc, check in islice(((one, check) for one in live for check in one.failing_checks), MAX_PROBLEMS)
        ],
        "Live": Counter(alloc.task_group for alloc in live),
        "Nodes": len({alloc.node_id for alloc in live}),
    }


def dependency_graph(state: Snapshot, namespace: str, job_id: str, now: int) -> Steps[dict[str, object]]:
    """The jobs that `orch { after }` connects to this job in either direction, nearest first, collected or not."""
    past = {row.job_id: row for row in histories(state).values() if row.namespace == namespace and row.outcome}
    after = {name: row.after for name, row in past.items()}
    after |= {one.id: dependencies_of(one) for one in state.jobs(namespace)}
    dependants: dict[str, list[str]] = {}
    for name, earlier in after.items():
        for dependency in earlier:
            dependants.setdefault(dependency, []).append(name)
    names, seen, shown = [job_id], {job_id}, []
    for name in islice(names, MAX_GRAPH):  # breadth first: the list grows while it is read
        if (found := state.job(namespace, name)) is not None:
            status = (yield from job_health(state, found, now)).status
        else:
            status = past[name].outcome if name in past else "no longer on record"
        shown.append({"ID": name, "Status": status, "After": after.get(name, ())})
        names += sorted({*after.get(name, ()), *dependants.get(name, ())} - seen)
        seen.update(names)
    return {"Jobs": shown, "Truncated": len(names) > MAX_GRAPH}
