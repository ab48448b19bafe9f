"""One job's row in the list of `orch ls`."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from orch.core.job_state import condition
from orch.core.job_state.holders import Holders
from orch.core.state.rows.steps import finish
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.child_runs import unfinished_below
from orch.core.watchers.periodic import is_scheduled
from orch.model.jobs.job import DEAD, Job
from orch.model.jobs.schedule import next_launch, schedule_text
from orch.model.jobs.state import State
from orch.model.lang.cron import BadCron
from orch.model.run_data.data_refs import sources_of
from orch.model.runs.kinds import has_calls, has_items, has_result, keeps_worker
from orch.model.runs.listing import ListedJob
from orch.server.api.http.query import Query
from orch.server.api.runs.causes import cause_of
from orch.server.api.runs.item_counts import read_counts
from orch.server.api.runs.labels import label_of, may_see_exceptions
from orch.server.api.runs.summary import Run
from orch.server.api.summaries.jobs import job_condition
from orch.server.api.summaries.workload import gpu_count, run_span, submit_time_of
from orch.server.server import Server

CODE: Final = "local/code"
"""A run's working directory, from which users name its files."""


def row_of(
    state: Snapshot, query: Query, job: Job, status: str, now: int, present: Snapshot, holders: Holders | None = None
) -> ListedJob:
    """`state` has the job, and so is a past state for a collected job. The job's versions of data are `present`."""
    label = label_of(state, query, job)
    start, end = run_span(state, job)
    # A job that has overflowed to another region has no groups here.
    found = finish(job_condition(state, job, now)) if job.task_groups else None
    options = [task.orch for group in job.task_groups for task in group.tasks if task.orch is not None]
    outputs = job.run.array.outputs if job.run and job.run.array else [path for one in options for path in one.outputs]
    cause = job.status_description
    if found is not None:
        cause = condition.cause_of(state, found, now, with_exception=may_see_exceptions(query, job), holders=holders)
    row = ListedJob(
        id=job.id,
        namespace=job.namespace,
        state=status,
        index=job.create_index,
        name=job.name,
        type=job.type,
        owner=job.owner,
        is_run=has_result(job),
        is_finished=job.status == DEAD,
        submit_time=submit_time_of(state, job),
        duration=max((end or now) - start, 1) if start else 0,
        gpus=gpu_count(job),
        command=label.command,
        commit=label.commit,
        cause=cause,
        item_count=label.item_count,
        reason=found.outcome.reason if found and found.outcome else None,
        exit_code=found.exit_code if found else None,
        start_time=start,
        end_time=end,
        meta=job.meta or {},
        inputs=tuple(map(str, sources_of(job))),
        outputs=tuple(path.removeprefix(f"{CODE}/") for path in outputs),
        parent_runs=tuple(job.parent_runs),
        schedule="" if job.periodic is None else schedule_text(job.periodic),
        next_launch=_next_launch(job, now),
    )
    return with_present(row, present)


def with_present(row: ListedJob, present: Snapshot) -> ListedJob:
    """The row with what can change after the job's garbage collection."""
    published = tuple(version.label for version in present.versions_published_by(row.namespace, row.id))
    children = 0
    if next(iter(present.jobs_below(row.namespace, row.id)), None) is not None:
        children = len(unfinished_below(present, Job(id=row.id, namespace=row.namespace, create_index=row.index)))
    if (published, children) == (row.published, row.unfinished_children):
        return row
    return replace(row, published=published, unfinished_children=children)


def _next_launch(job: Job, now: int) -> int:
    if job.periodic is not None and is_scheduled(job):
        with suppress(BadCron):  # of an older release, and never launched
            return next_launch(job.periodic, now) or 0
    return 0


def has_details(row: ListedJob, job: Job) -> bool:
    """Whether `with_details` can change the row."""
    return has_calls(job) and (row.state == State.FAILED or row.item_count > 0 or keeps_worker(job))


async def with_details(server: Server, query: Query, row: ListedJob, run: Run) -> ListedJob:
    """The row with what the job's call log adds: the exceptions, and the counts of items."""
    if row.state == State.FAILED and has_calls(run.job):
        row = replace(row, cause=await cause_of(server, query, run) or row.cause)
    page = await read_counts(run.job, server) if has_items(run.job) else None
    if page is None:
        return row
    row = replace(row, item_count=page.total or row.item_count, items_done=page.succeeded, items_failed=page.failed)
    return replace(row, state=State.IDLE) if page.is_idle and row.state == State.RUNNING else row
