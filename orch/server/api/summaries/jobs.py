"""A job's rows in the web UI, and the cache that spares counting a large job's allocations for each request."""

from __future__ import annotations

from collections import Counter
from itertools import islice
from typing import Final, NamedTuple

from orch.core.job_state.allocs import CRASH_LOOP
from orch.core.job_state.condition import Condition, cause_of, condition_of, hold_reason
from orch.core.job_state.holders import Holders
from orch.core.job_state.tally import Tally, tally_of
from orch.core.state.rows.steps import Steps
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.job_history import histories
from orch.core.state.workloads.outcome import COMPLETE
from orch.model.jobs.holds import dependencies_of
from orch.model.jobs.job import DEAD, Job
from orch.model.jobs.schedule import next_launch
from orch.model.jobs.state import OF_OUTCOME, State
from orch.model.runs.kinds import has_result
from orch.model.values import MINUTE
from orch.server.api.encoding.wire import full
from orch.server.api.http.query import Query
from orch.server.api.runs.labels import may_see_exceptions
from orch.server.api.summaries.allocs import alloc_row
from orch.server.api.summaries.workload import busy_time, gang, submit_time_of, submitter, workload

ATTENTION: Final = (
    State.CRASH_LOOP,
    State.FAILED,
    State.DEGRADED,
    State.DEPLOYMENT_FAILED,
    State.CANNOT_FIT,
    State.NEEDS_PROMOTION,
    State.QUEUED,
    State.DEPLOYING,
)
"""The states that the overview lists, worst first."""
MAX_PROBLEMS: Final = 20
"""Jobs that the overview lists for each of these states."""
MAX_GRAPH: Final = 60


class _Cached(NamedTuple):
    job: Job
    allocs_index: int
    expiry: int
    tally: Tally
    end: Condition | None = None


_tallies: Final[dict[tuple[str, str], _Cached]] = {}
"""By namespace and job ID."""


def forget_health(namespace: str, job_id: str) -> None:
    """Drop the cached counts of a job that is gone, which would keep the job's record in memory."""
    _tallies.pop((namespace, job_id), None)


def cached_tally(state: Snapshot, job: Job, now: int) -> Steps[Tally]:
    """As `tally_of`."""
    key, index = (job.namespace, job.id), state.job_allocs_index(job.namespace, job.id)
    cached = _tallies.get(key)
    if cached is not None and cached.job is job and cached.allocs_index == index and now < cached.expiry:
        return cached.tally
    tally = yield from tally_of(state, job, now)
    if len(_tallies) > 2 * len(Snapshot.rows(state, "jobs")):  # most entries are of garbage-collected jobs
        _tallies.clear()
    expiry = now + MINUTE if tally.counts[CRASH_LOOP] else 2**63  # only crash loops end without a change
    _tallies[key] = _Cached(job, index, expiry, tally)
    return tally


def job_condition(state: Snapshot, job: Job, now: int) -> Steps[Condition]:
    """The job's state, with its evidence."""
    key = job.namespace, job.id
    tally = yield from cached_tally(state, job, now)
    cached = _tallies[key]
    if cached.end is not None:
        return cached.end
    found = condition_of(state, job, tally)
    if _is_decided_by_allocs(found):
        _tallies[key] = cached._replace(end=found)
    return found


def _is_decided_by_allocs(found: Condition) -> bool:
    """Whether the condition lasts until the job or one of its allocations changes, as a tally does."""
    if found.job.status != DEAD or found.outcome is None or found.deployment is not None:
        return False
    return found.outcome.status == COMPLETE or bool(found.outcome.failures)


def job_row(
    state: Snapshot, query: Query, one: Condition, now: int, holders: Holders | None = None
) -> dict[str, object]:
    """A job in a list, with the evidence for its status. The rows of a list share their `holders`."""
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
        "SubmitTime": submit_time_of(state, job),
        "Status": one.state,
        "Cause": cause_of(state, one, now, with_exception=may_see_exceptions(query, job), holders=holders),
        "IsRun": has_result(job),
        "Allocations": {**one.tally.counts, **({"unplaced": one.unplaced} if one.unplaced else {})},
        "Broken": alloc_row(one.tally.broken[0], now) if one.tally.broken else None,
        "Outcome": full(one.outcome),
        "Held": hold_reason(state, job),
        "Deployment": full(one.deployment),
        "EvalID": evaluation.id if evaluation else "",
        "FailedTGAllocs": full(failed.failed_tg_allocs) if failed else None,
    }


def job_detail(state: Snapshot, query: Query, job: Job, now: int) -> Steps[dict[str, object]]:
    """The job's row, with its failing checks, and the live allocations and nodes that an action would affect."""
    one = yield from job_condition(state, job, now)
    live = [alloc for alloc in state.allocs_by_job(job.namespace, job.id) if not alloc.is_terminal]
    return {
        **job_row(state, query, one, now),
        **workload(state, query, job),
        "Submitters": {
            str(old.version): submitter(state, query, old) for old in state.job_versions(job.namespace, job.id)
        },
        "Time": now,
        "BusyTime": busy_time(state, job, now),
        "Gang": gang(state, job, now, query.number("attempt") or 0),
        "NextLaunch": next_launch(job.periodic, now)
        if job.periodic and one.state is State.PERIODIC and job.periodic.enabled and not job.is_parameterized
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
            status: str = (yield from job_condition(state, found, now)).state
        else:
            status = OF_OUTCOME.get(past[name].outcome, State.UNKNOWN) if name in past else "no longer on record"
        shown.append({"ID": name, "Status": status, "After": after.get(name, ())})
        names += sorted({*after.get(name, ()), *dependants.get(name, ())} - seen)
        seen.update(names)
    return {"Jobs": shown, "Truncated": len(names) > MAX_GRAPH}
