"""Derives job status and job summaries from each write."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from operator import attrgetter
from typing import Final

from msgspec.structs import replace

from orch.core.state.rows.tables import JobKey, Tables
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.holds import describe
from orch.model.allocs import alloc as allocs
from orch.model.allocs.alloc import Allocation
from orch.model.allocs.gang import is_on_node
from orch.model.jobs import job as jobs
from orch.model.jobs.history import ChildrenSummary, GroupSummary, JobSummary
from orch.model.jobs.holds import waits_for_exits
from orch.model.jobs.job import Job
from orch.model.scheduling import deployment as deployments

BIN: Final[Mapping[str, str]] = {
    allocs.PENDING: "starting",
    allocs.RUNNING: "running",
    allocs.COMPLETE: "complete",
    allocs.FAILED: "failed",
    allocs.LOST: "lost",
    allocs.UNKNOWN: "unknown",
}
"""The summary counter for each client status."""

GROUP: Final = attrgetter("namespace", "job_id", "job_create_index", "task_group")
"""The key of an allocation's task group, including the job's create index."""

LEAVES: Final = frozenset({allocs.PENDING, allocs.RUNNING, allocs.LOST, allocs.UNKNOWN})
"""Client statuses whose count drops when an allocation leaves them; complete and failed counts never do (R-803)."""


def job_status(job: Job, view: Snapshot, *, evals_deleted: bool = False) -> str:
    """A job's status, computed from its stored records (R-110).

    `evals_deleted` means that evaluations were just deleted, so their absence does not mean that the job is new.
    """
    if job.type == jobs.SYSTEM or job.is_periodic or job.is_parameterized:
        return jobs.DEAD if job.stop else jobs.RUNNING
    key = (job.namespace, job.id)
    if any(found.status == deployments.RUNNING for found in view.deployments_by_job(*key)):
        return jobs.RUNNING
    if view.live_alloc_count(*key):
        return jobs.RUNNING
    if waits_for_exits(job) and any(map(is_on_node, view.job_progress(*key).open())):
        return jobs.RUNNING
    if view.live_eval_count(*key):
        return jobs.PENDING
    if job.orch is not None and (hold := view.job_hold(*key)) is not None:
        return jobs.DEAD if hold.failure else jobs.PENDING
    if job.endpoint is not None and not job.stop:  # asleep, so the job still needs its inputs and its namespace
        return jobs.RUNNING
    if evals_deleted or job.stop or view.eval_count(*key):
        return jobs.DEAD
    return jobs.PENDING


def refresh_job(key: JobKey, view: Snapshot, *, forced: str = "", evals_deleted: bool = False, into: Tables) -> None:
    """Store the job's status and its description if they changed; `forced` overrides the computed status."""
    job = view.job(*key)
    if job is None:
        return
    status = forced or job_status(job, view, evals_deleted=evals_deleted)
    description = job.status_description if job.orch is None else describe(view, job, status)
    if (status, description) == (job.status, job.status_description):
        return
    changed = job.changed(status=status, status_description=description, modify_index=view.index)
    into.jobs.put(changed)
    count_child(changed, job.status, status, view, into=into)
    versions = view.job_versions(*key)
    if any(version.version == changed.version for version in versions):
        into.job_version.put(tuple(changed if v.version == changed.version else v for v in versions))


def count_child(job: Job, before: str, after: str, view: Snapshot, *, into: Tables) -> None:
    """Move a child job from one status count to another in its parent's summary, if it has a parent (R-109)."""
    parent = view.job_summary(job.namespace, job.parent_id) if job.parent_id else None
    if parent is None or before == after:
        return
    counts = {"pending": parent.children.pending, "running": parent.children.running, "dead": parent.children.dead}
    if before in counts:
        counts[before] -= 1
    if after in counts:
        counts[after] += 1
    into.job_summary.put(replace(parent, children=ChildrenSummary(**counts), modify_index=view.index))


def count_started(born: Sequence[Allocation], view: Snapshot, *, into: Tables) -> None:
    """Move one group's new allocations from queued to starting in the job summary (R-803)."""
    first = born[0]
    summary, group = _counts_of(first, view)
    pending = sum(alloc.client_status == allocs.PENDING for alloc in born)
    if summary is None or group is None or not pending:
        return
    counted = replace(group, starting=group.starting + pending, queued=max(group.queued - pending, 0))
    into.job_summary.put(_with_group(summary, first.task_group, counted, view.index))


def count_changes(changes: Iterable[tuple[Allocation, Allocation]], view: Snapshot, *, into: Tables) -> None:
    """Update the job summaries for allocation status changes, given as (before, after) pairs."""
    moves: dict[tuple[str, str, int, str], list[tuple[Allocation, Allocation]]] = {}
    for before, after in changes:
        if before.client_status != after.client_status:
            moves.setdefault(GROUP(after), []).append((before, after))
    for found in moves.values():
        first = found[0][1]
        summary, group = _counts_of(first, view)
        if summary is not None and group is not None:
            into.job_summary.put(_with_group(summary, first.task_group, _recount(group, found), view.index))


def _counts_of(alloc: Allocation, view: Snapshot) -> tuple[JobSummary | None, GroupSummary | None]:
    """The summaries that count the allocation; None if its job was purged, even if it was registered again."""
    summary = view.job_summary(alloc.namespace, alloc.job_id)
    if summary is None or summary.create_index != alloc.job_create_index:
        return None, None
    return summary, summary.summary.get(alloc.task_group)


def _recount(group: GroupSummary, moves: Iterable[tuple[Allocation, Allocation]]) -> GroupSummary:
    counts = {name: getattr(group, name) for name in BIN.values()}
    for before, after in moves:
        if after.client_status in BIN:
            counts[BIN[after.client_status]] += 1
        if before.client_status in LEAVES:
            name = BIN[before.client_status]
            counts[name] = max(counts[name] - 1, 0)
    return replace(group, **counts)


def _with_group(summary: JobSummary, name: str, group: GroupSummary, index: int) -> JobSummary:
    return replace(summary, summary={**summary.summary, name: group}, modify_index=index)


def count_queued(queued: Mapping[str, int], summary: JobSummary | None, index: int, *, into: Tables) -> None:
    """Store how many allocations of each group an evaluation could not place."""
    if summary is None:
        return
    groups = {
        name: replace(group, queued=queued.get(name, 0)) if name in queued else group
        for name, group in summary.summary.items()
    }
    if groups != summary.summary:
        into.job_summary.put(replace(summary, summary=groups, modify_index=index))


def summarize(job: Job, view: Snapshot) -> JobSummary:
    """Recompute a job's summary from its allocations and children, including removed groups."""
    wanted = {group.name: group.count for group in job.task_groups}
    counts = {name: dict.fromkeys(BIN.values(), 0) for name in wanted}
    for alloc in view.allocs_by_job(job.namespace, job.id, any_create_index=False):
        if alloc.client_status in BIN:
            counts.setdefault(alloc.task_group, dict.fromkeys(BIN.values(), 0))[BIN[alloc.client_status]] += 1
    groups = {
        name: GroupSummary(queued=_missing(job, wanted.get(name, 0), counted), **counted)
        for name, counted in counts.items()
    }
    children = [child.status for child in view.jobs_by_parent(job.namespace, job.id)]
    return JobSummary(
        job_id=job.id,
        namespace=job.namespace,
        summary=groups,
        children=ChildrenSummary(
            pending=children.count(jobs.PENDING),
            running=children.count(jobs.RUNNING),
            dead=children.count(jobs.DEAD),
        ),
        create_index=job.create_index,
        modify_index=view.index,
    )


def _missing(job: Job, wanted: int, counts: Mapping[str, int]) -> int:
    # Parent jobs have no allocations, and system jobs count nodes instead of instances.
    if job.stop or job.is_periodic or job.is_parameterized or job.type in (jobs.SYSTEM, jobs.SYSBATCH):
        return 0
    there = counts["starting"] + counts["running"] + counts["complete"] + counts["unknown"]
    return max(wanted - there, 0)
