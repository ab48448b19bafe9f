"""Keeps what a job has published, and what the job depended on, for as long as a dependant can ask.

A dependant finds its inputs by walking `after` from job to job. A job that is purged or garbage-collected leaves a
*former* publication in its place, so that the walk still gives the same versions.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from orch.core.state.rows.tables import JobKey, Tables
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.job_history import collected_job
from orch.model.jobs.holds import dependencies_of
from orch.model.jobs.job import Job
from orch.model.jobs.job_history import JobHistory
from orch.model.run_data.named_data import Publication


def follow_jobs(view: Snapshot, start: int, *, into: Tables) -> None:
    """Follow the jobs and the history that changed since position `start` of the journal."""
    if view.index not in (into.jobs.modified, into.job_history.modified):
        return
    for table, key, before, after in into.journal.changes[start:]:
        if table is not into.jobs and table is not into.job_history:
            continue
        if table is into.jobs and before is None:
            _meet_namesake(key, view, into=into)
        else:
            view.rule(follow_change)(key[:2], view, before, after, into=into)


def follow_change(
    key: JobKey, view: Snapshot, before: Job | JobHistory | None, after: Job | JobHistory | None, *, into: Tables
) -> None:
    """Follow a change of a job's row, or of a row of its history."""
    if before is None:
        return
    dependencies = dependencies_of(before) if isinstance(before, Job) else before.after
    if view.job(*key) is None:
        _leave_former(key, dependencies, view, is_newest=isinstance(before, Job), into=into)
    elif isinstance(after, Job) and dependencies == dependencies_of(after):
        return
    _forget([key, *((key[0], job_id) for job_id in dependencies)], view, into=into)


def outlasts_namesake(key: JobKey, tables: Tables) -> bool:
    """Whether a job's publication stays when a new job takes its ID."""
    return _has_dependants(key, tables)


def is_gone(view: Snapshot, key: JobKey) -> bool:
    """Whether neither the state nor its history has the job."""
    return view.job(*key) is None and collected_job(view, *key) is None


def _has_dependants(key: JobKey, tables: Tables) -> bool:
    indexes = (tables.jobs_by_dependency, tables.history_by_dependency, tables.publications_by_dependency)
    return any(index.count(key) for index in indexes)


def _meet_namesake(key: JobKey, view: Snapshot, *, into: Tables) -> None:
    """The dependants of the earlier job keep its versions until the new job has succeeded."""
    if (row := into.data_publications.rows.get(key)) is None:
        return
    if view.rule(outlasts_namesake)(key, into):
        into.data_publications.put(replace(row, after=(), is_former=True))
    else:
        into.data_publications.delete(key)
    _forget(((key[0], job_id) for job_id in row.after), view, into=into)


def _leave_former(key: JobKey, after: tuple[str, ...], view: Snapshot, *, is_newest: bool, into: Tables) -> None:
    """A row of history may be that of an earlier namesake, so such a row replaces no former publication."""
    row = into.data_publications.rows.get(key) or Publication(namespace=key[0], job_id=key[1])
    if _has_dependants(key, into) and (is_newest or (is_gone(view, key) and not row.is_former)):
        into.data_publications.put(replace(row, after=after, is_former=True))


def _forget(keys: Iterable[JobKey], view: Snapshot, *, into: Tables) -> None:
    """Delete the publications that nothing leads to, and then those that only these led to."""
    waiting = list(keys)
    while waiting:
        key = waiting.pop()
        row = into.data_publications.rows.get(key)
        if row is not None and is_gone(view, key) and not _has_dependants(key, into):
            into.data_publications.delete(key)
            waiting += [(key[0], job_id) for job_id in row.after]
