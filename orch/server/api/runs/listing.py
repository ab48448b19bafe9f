"""Assembles the list of `orch ls`: the rows of the selected jobs, and for the first rows what logs and history add."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from msgspec.structs import replace

from orch.core.acl.visible import state_for
from orch.core.job_state import condition
from orch.core.job_state.holders import Holders
from orch.core.state.rows.steps import finish, in_steps
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.child_runs import unfinished_below
from orch.core.watchers.periodic import is_scheduled
from orch.model.errors import OrchError
from orch.model.jobs.job import DEAD, Job
from orch.model.jobs.job_history import JobHistory
from orch.model.jobs.schedule import next_launch, schedule_text
from orch.model.jobs.state import OF_OUTCOME, State
from orch.model.lang.cron import BadCron
from orch.model.run_data.data_refs import sources_of
from orch.model.runs.kinds import has_calls, has_items, has_result, keeps_worker
from orch.model.runs.listing import JobListing, ListedJob
from orch.server.api.http.history import last_state
from orch.server.api.http.lists import in_time_slices
from orch.server.api.http.query import Query
from orch.server.api.runs.causes import cause_of
from orch.server.api.runs.family import missing_parents, select_below
from orch.server.api.runs.item_counts import read_counts
from orch.server.api.runs.labels import label_of, may_read_command, may_see_exceptions
from orch.server.api.runs.selection import Wanted, select
from orch.server.api.runs.summary import Run
from orch.server.api.summaries.jobs import job_condition
from orch.server.api.summaries.workload import gpu_count, run_span, submit_time_of
from orch.server.server import Server

CODE: Final = "local/code"
"""A run's working directory, from which users name its files."""
MAX_DETAILED: Final = 50
"""The rows that get an exception and the counts of their items, since each needs a call to a node or to the leader."""
MAX_RECORDS: Final = 100
"""The final records that one list reads."""


async def list_jobs(server: Server, query: Query) -> JobListing:
    """For a caller who may read jobs. Raises: BadRequest."""
    wanted, now = Wanted.of(query), time.time_ns()
    state = state_for(server.replica.store.lasting(), query.principal, ("read-job",))
    most = MAX_RECORDS if wanted.is_filtered else wanted.finished
    if query.principal.run is None:
        found = await in_time_slices(select(state, wanted, now, most_collected=most))
    else:
        found = await in_time_slices(select_below(state, wanted, query.principal.run, now))
    listed = [*found.unfinished, *found.finished]
    if query.principal.run is None and not wanted.is_filtered:
        listed += await in_time_slices(missing_parents(state, listed, now))
    row_of = partial(_row, state, query, now=now, present=state, holders=Holders(state))
    rows = await in_time_slices(in_steps(listed, lambda one: row_of(one.job, one.status)))
    runs: list[Run | None] = [Run(one.job, server.state) for one in listed]
    counts = Counter[str](found.counts)
    room = None if wanted.finished is None else wanted.finished - len(found.finished)
    for row, run in await _collected(server, wanted, found.collected, room, now):
        rows.append(row)
        runs.append(run)
    if query.flag("details"):
        needy = [(at, run) for at, run in enumerate(runs) if run and _has_details(rows[at], run.job)][:MAX_DETAILED]
        detailed = await asyncio.gather(*(_with_details(server, query, rows[at], run) for at, run in needy))
        for (at, _), row in zip(needy, detailed, strict=True):
            rows[at] = row
        idle = sum(row.state == State.IDLE for row in detailed)
        counts += Counter({State.RUNNING: -idle, State.IDLE: idle})
    collected_count = len(rows) - len(listed) if wanted.is_filtered else found.collected_count
    return JobListing(jobs=tuple(rows), counts=counts, collected_count=collected_count)


def _row(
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
    return ListedJob(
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
        published=tuple(version.label for version in present.versions_published_by(job.namespace, job.id)),
        parent_runs=tuple(job.parent_runs),
        unfinished_children=len(unfinished_below(present, job)),
        schedule="" if job.periodic is None else schedule_text(job.periodic),
        next_launch=_next_launch(job, now),
    )


def _next_launch(job: Job, now: int) -> int:
    if job.periodic is not None and is_scheduled(job):
        with suppress(BadCron):  # of an older release, and never launched
            return next_launch(job.periodic, now) or 0
    return 0


async def _collected(
    server: Server, wanted: Wanted, candidates: Sequence[JobHistory], room: int | None, now: int
) -> list[tuple[ListedJob, Run | None]]:
    """The rows of garbage-collected jobs. Without a filter, a job whose record is not read is listed all the same."""
    found: list[tuple[ListedJob, Run | None]] = []
    for at, history in enumerate(candidates):
        if room is not None and len(found) >= room:
            break
        state = OF_OUTCOME.get(history.outcome, State.UNKNOWN)
        run = await _collected_run(server, history) if at < MAX_RECORDS else None
        if run is not None and run.record is not None and wanted.accepts(run.job):
            state = finish(job_condition(run.state(), run.job, now)).state if run.job.task_groups else state
            command = run.record.command if may_read_command(wanted.query, run.job) else ""
            found.append(
                (replace(_row(run.state(), wanted.query, run.job, state, now, server.state()), command=command), run)
            )
        elif run is None and not wanted.is_filtered:
            namespace, job_id, index = history.key
            row = ListedJob(id=job_id, namespace=namespace, state=state, index=index, is_finished=True)
            found.append((replace(row, parent_runs=history.parent_runs), None))
    return found


async def _collected_run(server: Server, history: JobHistory) -> Run | None:
    with suppress(OrchError):
        if (past := await last_state(server, history)) is not None:
            state: Callable[[], Snapshot] = past.snapshot
            if (job := state().job(history.namespace, history.job_id)) is not None:
                return Run(job, state, await server.history.record(history))
    return None


def _has_details(row: ListedJob, job: Job) -> bool:
    return has_calls(job) and (row.state == State.FAILED or row.item_count > 0 or keeps_worker(job))


async def _with_details(server: Server, query: Query, row: ListedJob, run: Run) -> ListedJob:
    if row.state == State.FAILED and has_calls(run.job):
        row = replace(row, cause=await cause_of(server, query, run) or row.cause)
    page = await read_counts(run.job, server) if has_items(run.job) else None
    if page is None:
        return row
    row = replace(row, item_count=page.total or row.item_count, items_done=page.succeeded, items_failed=page.failed)
    return replace(row, state=State.IDLE) if page.is_idle and row.state == State.RUNNING else row
