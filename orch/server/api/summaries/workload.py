"""Who submitted a job, what the job asks for, how long it has run, and the members of its gang."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import Final

from orch.core.acl.members import member_name
from orch.core.broker.demand import gpus_of
from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import Allocation
from orch.model.allocs.gang import latest_attempt, rank_of
from orch.model.jobs.job import DEAD, Job
from orch.model.runs import holding
from orch.model.runs.kinds import has_result
from orch.server.api.http.query import Query
from orch.server.api.runs.labels import label_of
from orch.server.api.summaries.allocs import alloc_row

MAX_MEMBERS: Final = 256


def workload(state: Snapshot, query: Query, job: Job) -> dict[str, str | float]:
    """The owner, the resources and a run's label; for a batch job also the start, the end and the time limit, or 0."""
    allocs = _batch_allocs(state, job)
    start, end = _span_of(allocs, job)
    deadlines = (deadline_of(state, alloc) for alloc in allocs if not alloc.is_terminal)
    label = label_of(state, query, job)
    return {
        "Name": job.name,
        "IsRun": has_result(job),
        "Command": label.command,
        "Commit": label.commit,
        "ItemCount": label.item_count,
        "Owner": job.owner or submitter(state, query, job),
        "ParentRun": job.parent_run,
        "Children": len(state.jobs_below(job.namespace, job.id)),
        "GPUs": gpu_count(job),
        "MemoryMB": _memory_mb(job),
        "StartTime": start,
        "EndTime": end,
        "Deadline": min(filter(None, deadlines), default=0),
    }


def gpu_count(job: Job) -> float:
    """The GPUs that all allocations together ask for."""
    return sum(group.count * gpus_of(task) for group in job.task_groups for task in group.tasks)


def _memory_mb(job: Job) -> int:
    asked = ((group.count, task.resources) for group in job.task_groups for task in group.tasks)
    return sum(count * resources.memory_mb for count, resources in asked if resources is not None)


def run_span(state: Snapshot, job: Job) -> tuple[int, int]:
    """When a batch job's present work was first placed, and when that work ended; 0 for what has not happened."""
    return _span_of(_batch_allocs(state, job), job)


def _span_of(allocs: Sequence[Allocation], job: Job) -> tuple[int, int]:
    start = min((alloc.create_time for alloc in allocs), default=0)
    return start, max(map(_end_of, allocs), default=0) if job.status == DEAD else 0


def submit_time_of(state: Snapshot, job: Job) -> int:
    """The time that lists show and sort by."""
    return submit_time_among(job, state.job_versions(job.namespace, job.id)) if job.version else job.submit_time


def submit_time_among(job: Job, versions: Iterable[Job]) -> int:
    """A stop is no submission, and neither is a later version of a run."""
    if not (job.stop or has_result(job)):
        return job.submit_time
    times = [version.submit_time for version in versions if not version.stop]
    choose = min if has_result(job) else max
    return choose(times, default=job.submit_time)


def busy_time(state: Snapshot, job: Job, now: int) -> int:
    """For how long the job has had any allocation, in ns; 0 unless those of its first version are on record."""
    allocs = _batch_allocs(state, job)
    if all(alloc.job_version for alloc in allocs):
        return 0
    total = reached = 0
    for alloc in sorted(allocs, key=attrgetter("create_time")):
        end = _end_of(alloc) if alloc.is_client_terminal else now
        total += max(end - max(alloc.create_time, reached), 0)
        reached = max(reached, end)
    return total


def _batch_allocs(state: Snapshot, job: Job) -> list[Allocation]:
    """The allocations of the present work: all of a run's, but only the current version's of a job file.

    Stopping a job makes a version without allocations, so the version before the stop counts.
    """
    allocs = state.allocs_by_job(job.namespace, job.id, any_create_index=False) if job.type.endswith("batch") else ()
    if has_result(job):
        return list(allocs)
    version = max((alloc.job_version for alloc in allocs), default=0) if job.stop else job.version
    return [alloc for alloc in allocs if alloc.job_version == version or not alloc.is_terminal]


def deadline_of(state: Snapshot, alloc: Allocation) -> int:
    """When the allocation reaches the end of its time limit or of its hold; 0 if it has neither."""
    job = state.job_of(alloc)
    return 0 if job is None else holding.deadline_of(alloc, job)


def log_task(state: Snapshot, alloc: Allocation) -> str:
    """The task whose log stands for a gang member: the leader task, or else the first main task."""
    job = state.job_of(alloc)
    group = job.group(alloc.task_group) if job else None
    tasks = sorted(group.tasks if group else (), key=lambda task: (not task.leader, task.lifecycle is not None))
    return tasks[0].name if tasks else ""


def _member(state: Snapshot, alloc: Allocation, rank: int, now: int) -> dict[str, object]:
    task = log_task(state, alloc)
    has_started = task in alloc.task_states and alloc.task_states[task].started_at > 0
    is_live = not alloc.is_client_terminal
    return {**alloc_row(alloc, now), "Rank": rank, "LogTask": task if has_started else "", "IsLive": is_live}


def _end_of(alloc: Allocation) -> int:
    return max((task.finished_at for task in alloc.task_states.values()), default=0) or alloc.modify_time


def submitter(state: Snapshot, query: Query, job: Job) -> str:
    """The submitting token's name if it is a member's or the caller may read it, or else the start of its accessor."""
    accessor = job.nomad_token_id
    may_read = query.principal.acl.is_management or accessor == query.principal.accessor
    token = state.acl_token(accessor)
    return (token.name if token and may_read else member_name(token, job.namespace)) or accessor[:8]


def gang(state: Snapshot, job: Job, now: int, placed_at: int = 0) -> dict[str, object] | None:
    """The attempt with this create index or else the latest, with members by rank; None if no gang has been placed."""
    allocs = state.allocs_by_job(job.namespace, job.id, any_create_index=False) if job.is_gang else ()
    members = latest_attempt(one for one in allocs if one.create_index == placed_at) or latest_attempt(allocs)
    if not members or (attempt := members[0].gang) is None:
        return None
    placed = state.job_of(members[0]) or job
    ranks = {rank_of(placed, one.task_group, one.index): one for one in members if placed.group(one.task_group)}
    attempts = {one.create_index: (one.gang.number, one.job_version) for one in allocs if one.gang is not None}
    return {
        "Attempt": attempt.number,
        "Index": members[0].create_index,
        "Attempts": [
            {"Index": index, "Number": number, "Version": version}
            for index, (number, version) in sorted(attempts.items(), reverse=True)
        ],
        "Size": attempt.size,
        "Members": [_member(state, ranks[rank], rank, now) for rank in sorted(ranks)[:MAX_MEMBERS]],
    }
