"""The rows of garbage-collected jobs in the list of `orch ls`. Each comes from the job's final record, once."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from msgspec.structs import replace

from orch.core.state.rows.steps import finish
from orch.model.errors import OrchError
from orch.model.jobs.job import Job
from orch.model.jobs.job_history import JobHistory
from orch.model.jobs.state import OF_OUTCOME, State
from orch.model.runs.listing import ListedJob
from orch.server.api.http.history import state_of_record
from orch.server.api.http.query import Query
from orch.server.api.runs.labels import may_read_command, may_see_exceptions
from orch.server.api.runs.recent import Recent
from orch.server.api.runs.rows import has_details, row_of, with_details, with_present
from orch.server.api.runs.selection import Wanted
from orch.server.api.runs.summary import Run
from orch.server.api.summaries.job_index import user_of
from orch.server.api.summaries.jobs import job_condition
from orch.server.server import Server

READ_SECONDS: Final = 2.0
"""A list without a limit reads for this long, and leaves the other jobs to the next request."""
BATCH: Final = 16
"""The records that are read side by side."""


class Collected(NamedTuple):
    """The rows that fit a request, and the candidates for which the request had no time."""

    rows: list[ListedJob]
    unread: Sequence[JobHistory]


class _Known(NamedTuple):
    row: ListedJob
    user: str


class _Rows(Recent[tuple[str, bool, bool, bool], _Known]):
    """By the name of the record's blob, the two permissions that change a row, and whether the row has details."""

    max_entries = 100_000


async def read_collected(
    server: Server, wanted: Wanted, candidates: Sequence[JobHistory], room: int | None
) -> Collected:
    """The first `room` of the candidates that fit. A next request can name only a create index, so none is split."""
    rows: list[ListedJob] = []
    deadline, at = time.monotonic() + READ_SECONDS, 0
    while at < len(candidates) and (room is None or len(rows) < room):
        may_pause = room is None and at > 0 and candidates[at].job_index != candidates[at - 1].job_index
        if may_pause and time.monotonic() > deadline:
            return Collected(rows, candidates[at:])
        batch = candidates[at : at + BATCH]
        rows += filter(None, await asyncio.gather(*(_fitting_row(server, wanted, one) for one in batch)))
        at += len(batch)
    return Collected(rows[:room], ())


async def _fitting_row(server: Server, wanted: Wanted, history: JobHistory) -> ListedJob | None:
    """Without a filter, a job whose record cannot be read is listed all the same."""
    known = await _known(server, wanted.query, history)
    if known is not None:
        return with_present(known.row, server.state()) if wanted.accepts_row(known.row, known.user) else None
    if wanted.is_filtered:
        return None
    namespace, job_id, index = history.key
    return ListedJob(
        id=job_id,
        namespace=namespace,
        state=OF_OUTCOME.get(history.outcome, State.UNKNOWN),
        index=index,
        is_finished=True,
        parent_runs=history.parent_runs,
    )


async def _known(server: Server, query: Query, history: JobHistory) -> _Known | None:
    if history.record is None:
        return None
    job = Job(id=history.job_id, namespace=history.namespace)
    key = history.record.name, may_read_command(query, job), may_see_exceptions(query, job), query.flag("details")
    rows = server.api_state.of(_Rows)
    if key not in rows:
        with suppress(OrchError):
            if (read := await _read(server, query, history)) is not None:
                rows[key] = read
    return rows.get(key)


async def _read(server: Server, query: Query, history: JobHistory) -> _Known | None:
    if (record := await server.history.record(history)) is None:
        return None
    past = await state_of_record(record, server.state().level)
    state, now = past.snapshot(), time.time_ns()
    if (job := state.job(history.namespace, history.job_id)) is None:
        return None
    outcome = OF_OUTCOME.get(history.outcome, State.UNKNOWN)
    status = finish(job_condition(state, job, now)).state if job.task_groups else outcome
    row = row_of(state, query, job, status, now, server.state())
    row = replace(row, command=record.command if may_read_command(query, job) else "")
    if query.flag("details") and has_details(row, job):
        row = await with_details(server, query, row, Run(job, past.snapshot, record))
    return _Known(row, user_of(job))
