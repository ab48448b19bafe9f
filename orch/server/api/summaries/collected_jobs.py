"""The garbage-collected jobs in the web UI's list of jobs.

The state has only their IDs and outcomes. Their names and commands are in their final records, which a server reads
once. A request reads for a limited time, and counts the jobs that it has not reached.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from itertools import batched
from typing import Final, NamedTuple

from orch.core.job_state.condition import condition_of
from orch.core.job_state.tally import tally_of
from orch.core.state.rows.steps import Steps, batches, finish
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.job_history import collected_job, histories
from orch.model.errors import OrchError
from orch.model.jobs.job import DEAD, Job
from orch.model.jobs.job_history import FinalRecord, JobHistory
from orch.model.jobs.state import OF_OUTCOME, State
from orch.model.runs.kinds import commit_of
from orch.server.api.http.history import last_state
from orch.server.api.http.lists import in_time_slices
from orch.server.api.http.query import Query
from orch.server.api.runs.causes import call_log_fields
from orch.server.api.runs.labels import may_read_command, may_see_exceptions
from orch.server.api.runs.recent import Recent
from orch.server.api.summaries.job_index import job_indexes, newest_of
from orch.server.api.summaries.job_lists import Collected, Listed, is_found, needs_every_job
from orch.server.api.summaries.jobs import job_row
from orch.server.api.summaries.paging import PAGE_SIZE, page_number
from orch.server.api.summaries.workload import submit_time_among, workload
from orch.server.server import Server

READ_SECONDS: Final = 2.0
"""How long one request reads final records for its search, and again for its rows."""
PARALLEL_READS: Final = 16


class _Label(NamedTuple):
    """What searches, filters and sort orders need of a final record."""

    name: str = ""
    command: str = ""
    commit: str = ""
    type: str = ""
    priority: int = 0
    submit_time: int = 0
    parent_id: str = ""
    accessor: str = ""


class _Labels(dict[str, _Label]):
    """By the name of the record's blob."""


class _Rows(Recent[tuple[str, str, bool, bool, bool], dict[str, object]]):
    """By the name of the record's blob, the reader's accessor ID, and the three permissions that change a row."""

    max_entries = 20 * PAGE_SIZE


def _blob_name(history: JobHistory) -> str:
    return history.record.name if history.record else ""


def _label_of(record: FinalRecord) -> _Label:
    job = record.versions[0]
    return _Label(
        name=job.name,
        command=record.command,
        commit=commit_of(job),
        type=job.type,
        priority=job.priority,
        submit_time=submit_time_among(job, record.versions),
        parent_id=job.parent_id,
        accessor=job.nomad_token_id,
    )


def _candidates(state: Snapshot, query: Query, now: int) -> Steps[tuple[list[JobHistory], Counter[str]]]:
    """The jobs that can be on the requested page or before it, newest first, and the counts of all by status."""
    indexes = yield from job_indexes(state, query.namespaces, now)
    counts, orders = Counter[str](), []
    visits_all, parent = needs_every_job(query), query.text("parent")
    for index in indexes:
        for kind, count in index.collected().items():
            counts[kind.status] += count
            if visits_all or query.text("status") in ("", kind.status):
                orders.append((index, kind))
    found: list[JobHistory] = []
    for batch in batches(newest_of(orders, None if visits_all else page_number(query) * PAGE_SIZE)):
        rows = filter(None, (collected_job(state, *key) for key in batch))
        found += [row for row in rows if row.job_id.startswith(parent) or parent in row.parent_runs]
        yield
    return found, counts


async def _read_labels(server: Server, candidates: Sequence[JobHistory]) -> _Labels:
    labels = server.api_state.of(_Labels)
    if len(labels) > 2 * len(histories(server.state())):  # most entries are of jobs that history has dropped
        labels.clear()

    async def read(history: JobHistory) -> None:
        with suppress(OrchError):  # the job counts as not searched
            record = await server.history.record(history)
            labels[_blob_name(history)] = _label_of(record) if record else _Label()

    unread = [history for history in candidates if _blob_name(history) not in labels]
    with suppress(TimeoutError):
        async with asyncio.timeout(READ_SECONDS):
            for batch in batched(unread, PARALLEL_READS, strict=False):
                await asyncio.gather(*map(read, batch))
    return labels


def _matching(query: Query, candidates: Sequence[JobHistory], labels: _Labels) -> Steps[list[Listed]]:
    search, parent = query.text("search").lower(), query.text("parent")
    accessor = query.principal.accessor if query.flag("mine") else None
    found = []
    for batch in batches(candidates):
        for history in batch:
            label = labels.get(_blob_name(history), _Label())
            if parent not in ("", label.parent_id, *history.parent_runs) or accessor not in (None, label.accessor):
                continue
            job = Job(
                id=history.job_id,
                namespace=history.namespace,
                status=DEAD,
                type=label.type,
                priority=label.priority,
                submit_time=label.submit_time,
            )
            command = label.command if may_read_command(query, job) else ""
            if is_found(search, (job.id, label.name, command), label.commit):
                found.append(Listed(job, OF_OUTCOME.get(history.outcome, State.UNKNOWN)))
        yield
    return found


async def find_collected(server: Server, state: Snapshot, query: Query) -> Collected:
    """The collected jobs that fit the request. `state` has only what the caller may read."""
    candidates, counts = await in_time_slices(_candidates(state, query, time.time_ns()))
    labels = await _read_labels(server, candidates)
    rows = await in_time_slices(_matching(query, candidates, labels))
    later = Counter[str]() if needs_every_job(query) else counts - Counter(row.status for row in rows)
    return Collected(rows, later, unread=sum(_blob_name(history) not in labels for history in candidates))


async def collected_row(server: Server, query: Query, job: Job, deadline: float) -> dict[str, object]:
    """The row that the job had before its collection; empty if its record is not read by the loop's `deadline`."""
    history = collected_job(server.state(), job.namespace, job.id)
    if history is None:
        return {}
    principal = query.principal
    permissions = principal.acl.is_management, may_read_command(query, job), may_see_exceptions(query, job)
    rows, key = server.api_state.of(_Rows), (_blob_name(history), principal.accessor, *permissions)
    if key not in rows:
        with suppress(OrchError, TimeoutError):
            async with asyncio.timeout_at(deadline):
                rows[key] = await _read_row(server, query, history)
    return rows.get(key, {})


async def _read_row(server: Server, query: Query, history: JobHistory) -> dict[str, object]:
    past, record = await last_state(server, history), await server.history.record(history)
    if past is None or record is None:
        return {}
    state, now = past.snapshot(), time.time_ns()
    job = state.job(history.namespace, history.job_id)
    if job is None:
        return {}
    condition = condition_of(state, job, finish(tally_of(state, job, now)))
    calls = record.calls
    return {
        **job_row(state, query, condition, now),
        **workload(state, query, job),
        **await call_log_fields(server, query, job, condition.state),
        "Command": record.command if may_read_command(query, job) else "",
        "Counts": calls and {"IsLogged": calls.is_logged, "Succeeded": calls.succeeded, "Failed": calls.failed},
    }
