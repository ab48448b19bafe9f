"""Holds and releases jobs for `after` and for the `max_parallel` of a parameterized job.

`settle` runs after every command. A job is therefore released or failed in the log entry that finishes its dependency,
and neither a leader change nor garbage collection can come between the two. A held job has no live evaluation; its
release writes one.
"""

from __future__ import annotations

import heapq
from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from orch.core.state.apply.evals import derived_evaluation, write_evals
from orch.core.state.rows.tables import Change, JobKey, Tables
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.holds import dependency_problem, failure_of, slots_of_parent, was_met
from orch.core.state.workloads.jobs import preserve
from orch.core.state.workloads.status import refresh_job
from orch.model.jobs.holds import JobDependency, JobHold, children_limit, dependencies_of
from orch.model.jobs.job import BATCH, DEAD, Job
from orch.model.runs.holding import has_ended
from orch.model.scheduling import evaluation as words

STOPPED: Final = "the job was stopped"


def settle(view: Snapshot, start: int, *, into: Tables) -> None:
    """Follow the jobs that changed since position `start` of the journal, and then those that this changes."""
    changes = into.journal.changes
    if into.jobs.modified != view.index:
        return
    now = 0
    while start < len(changes):
        batch, start = changes[start:], len(changes)
        earlier = {change.key: change.before for change in reversed(batch) if change.table is into.jobs}
        for key, before in reversed(earlier.items()):
            job = view.job(*key)
            if any(one is not None and one.orch is not None for one in (before, job)) or view.dependants(*key):
                now = now or _time_of(batch)
                _follow(key, before, job, view, now, into=into)


def _time_of(changes: Sequence[Change]) -> int:
    """The time of the command, as far as its rows tell. The state store has no clock."""
    rows = [change.after for change in changes]
    return max(getattr(row, "modify_time", 0) or getattr(row, "submit_time", 0) for row in rows)


def _follow(key: JobKey, before: Job | None, job: Job | None, view: Snapshot, now: int, *, into: Tables) -> None:
    hold = view.job_hold(*key)
    is_new_version = job is not None and (before is None or before.job_modify_index != job.job_modify_index)
    if job is None:
        write_hold(key, None, view, into=into)
    elif is_new_version and job.stop and hold is not None:
        write_hold(key, replace(hold, failure=hold.failure or STOPPED), view, into=into)
    elif is_new_version and not job.stop and (hold is not None or not _continues(before, job, view)):
        write_hold(key, _new_hold(job, before, view), view, into=into)
    job = view.job(*key)
    if job is None or has_ended(job):
        _settle_dependants(key, job, view, now, into=into)
    if (child := job or before) is not None and child.parent_id:
        _admit((child.namespace, child.parent_id), view, now, into=into)
    if is_new_version:
        _admit(key, view, now, into=into)


def _continues(before: Job | None, job: Job, view: Snapshot) -> bool:
    """Whether a new version continues work that has started: a running service, or a batch job that was scaled."""
    if before is None or before.stop or before.status == DEAD or job.is_template:
        return False
    if job.type != BATCH:
        return view.live_alloc_count(job.namespace, job.id) > 0
    return preserve(job, before, counts=True, resources=False).asks_same(before)


def _new_hold(job: Job, before: Job | None, view: Snapshot) -> JobHold | None:
    """What holds a new version; None if it may start."""
    earlier = before or view.job(job.namespace, job.parent_id)
    others = {name: view.job(job.namespace, name) for name in dependencies_of(job)}
    failures = {name: failure_of(view, one) for name, one in others.items() if one is not None and has_ended(one)}
    waiting = tuple(
        name
        for name, other in others.items()
        if (not was_met(view, earlier, name) if other is None else failures.get(name) != "")
    )
    hold = JobHold(
        namespace=job.namespace,
        job_id=job.id,
        parent_id=job.parent_id,
        priority=job.priority,
        waiting_for=waiting,
        create_index=view.index,
    )
    if problem := dependency_problem(view, job, earlier):  # a race between two requests, or a child job
        return replace(hold, failure=problem)
    if failed := next((name for name in waiting if failures.get(name)), None):
        return _failed(hold, failed, failures[failed], view)
    return hold if waiting or _needs_slot(job, view) else None


def _needs_slot(child: Job, view: Snapshot) -> bool:
    limit, parent = slots_of_parent(view, child), (child.namespace, child.parent_id)
    if not limit:
        return False
    own = view.job_hold(child.namespace, child.id)
    counts_itself = child.status != DEAD and (own is None or own.parent is None)
    return view.admitted_count(*parent) - counts_itself >= limit


def _failed(hold: JobHold, name: str, why: str, view: Snapshot) -> JobHold:
    """The hold of a job whose dependency failed. The message names the first failure of a chain, not each link."""
    upstream = view.job_hold(hold.namespace, name)
    if upstream is not None and upstream.cause:
        return replace(hold, failure=f'dependency "{name}" failed because {upstream.cause}', cause=upstream.cause)
    return replace(hold, failure=f'dependency "{name}" failed: {why}', cause=f'job "{name}" failed: {why}')


def _settle_dependants(key: JobKey, job: Job | None, view: Snapshot, now: int, *, into: Tables) -> None:
    """Release or fail the jobs that wait for a job that has ended or is purged."""
    dependants = view.dependants(*key)
    if not dependants:
        return
    namespace, name = key
    why = "the job was purged before it finished" if job is None else failure_of(view, job)
    for edge in sorted(dependants, key=lambda edge: edge.job_id):
        hold, dependant = view.job_hold(namespace, edge.job_id), view.job(namespace, edge.job_id)
        if hold is None or dependant is None:
            continue  # purged by the same command
        rest = tuple(one for one in hold.waiting_for if one != name)
        if why:
            write_hold((namespace, edge.job_id), _failed(hold, name, why, view), view, into=into)
        elif rest or slots_of_parent(view, dependant):
            write_hold((namespace, edge.job_id), replace(hold, waiting_for=rest), view, into=into)
        else:
            _release(dependant, view, now, into=into)


def _admit(parent: JobKey, view: Snapshot, now: int, *, into: Tables) -> None:
    """Release as many children as the parent has free slots: highest priority first, then in order of dispatch."""
    if not view.slot_queue_length(*parent):
        return
    source = view.job(*parent) or view.job(parent[0], min(hold.job_id for hold in view.slot_queue(*parent)))
    limit = children_limit(source) if source is not None else 0
    free = limit - view.admitted_count(*parent) if limit else view.slot_queue_length(*parent)
    if free <= 0:
        return
    for hold in heapq.nsmallest(free, view.slot_queue(*parent), key=lambda h: (-h.priority, h.create_index, h.job_id)):
        if (child := view.job(hold.namespace, hold.job_id)) is not None:
            _release(child, view, now, into=into)


def _release(job: Job, view: Snapshot, now: int, *, into: Tables) -> None:
    if not job.is_template:
        write_evals((derived_evaluation(job, words.JOB_REGISTER, view, now),), view, into=into)
    write_hold((job.namespace, job.id), None, view, into=into)


def write_hold(key: JobKey, hold: JobHold | None, view: Snapshot, *, into: Tables) -> None:
    """Store or delete a job's hold, with its dependency records and the job's status."""
    old, new = _edges(view.job_hold(*key)), _edges(hold)
    for name in old:
        if name not in new:
            into.job_dependencies.delete((key[0], name, key[1]))
    for name in new:
        if name not in old:
            into.job_dependencies.put(JobDependency(namespace=key[0], after=name, job_id=key[1]))
    if hold is None:
        into.job_holds.delete(key)
    else:
        into.job_holds.put(hold)
    refresh_job(key, view, into=into)


def _edges(hold: JobHold | None) -> dict[str, None]:
    return {} if hold is None or hold.failure else dict.fromkeys(hold.waiting_for)
