"""Job history: the list of collected jobs, and the logs that their nodes no longer have."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterator, Mapping
from contextlib import aclosing, suppress
from typing import Any, Final

import msgspec
from aiohttp import web
from msgspec.structs import replace

from orch.common.protocols.to_node import LogsRequest
from orch.core.operations.results import KeepResult
from orch.core.state.rows.prefixes import ID_LENGTH
from orch.core.state.workloads.child_runs import is_below
from orch.core.state.workloads.job_history import (
    collected_job,
    histories,
    history_of_alloc,
    history_of_job,
    holds,
    pieces_to_upload,
    recent_losses,
)
from orch.core.watchers.history import expiring
from orch.core.watchers.results import expiry_in
from orch.model.errors import BadRequest, DataLost, NotFound, SystemFailure
from orch.model.jobs.job import DEAD
from orch.model.jobs.job_history import CUT, HistoryPiece, JobHistory, LogTail, ResultExpiry
from orch.model.record import Record
from orch.model.responses.write_responses import WriteResponse
from orch.model.runs.calls import OutcomePage
from orch.model.work import WorkClass
from orch.node.fs.frames import FRAME_SIZE, Frame
from orch.sdk.client.log_position import ARCHIVE_UNREADABLE
from orch.server.api.http.downloads import Buffer, Part, download_turn, send_parts
from orch.server.api.http.history import last_state
from orch.server.api.http.permissions import DELETE_BLOBS, MANAGEMENT, READ_HISTORY_HEALTH, READ_JOB, spaces
from orch.server.api.http.query import Query
from orch.server.api.http.routes import ask, call
from orch.server.api.runs.item_counts import read_counts
from orch.server.history.archived import ArchivedJob
from orch.server.history.long_logs import open_long_log
from orch.server.history.pieces import EVICTED
from orch.server.history.uploads import archive_failure
from orch.server.server import Server

MAX_LISTED: Final = 1000
MAX_LOSSES: Final = 20
NOT_UPLOADED: Final = b"[orch: earlier output is not in the archive yet]\n"
PARTIAL: Final = b"\n[orch: the node was lost, and later output with it]\n"


class CollectedJob(Record):
    """A batch job that only history has. `finish_time` is in ns."""

    id: str
    namespace: str
    outcome: str
    finish_time: int


@call(
    "/v1/history/jobs",
    methods=("GET",),
    needs=spaces("list-jobs"),
    gives=list[CollectedJob],
    params={"prefix": str},
    work=WorkClass.WAITING,
)
async def collected_jobs(server: Server, query: Query) -> Any:
    """The newest 1,000 batch jobs that were garbage-collected and have a final record. An exact match is first."""
    state, prefix, acl = server.state(), query.text("prefix"), query.principal.acl
    newest = {
        row.key[:2]: row
        for row in histories(state).values()
        if row.job_id.startswith(prefix) and query.namespaces in (None, row.namespace)
        if row.record is not None and row.record.is_readable
    }
    rows = [row for key, row in newest.items() if state.job(*key) is None and acl.allows(key[0], "list-jobs")]
    if (run := query.principal.run) is not None:
        rows = [row for row in rows if is_below(row, run)]
    rows.sort(key=lambda row: (row.job_id != prefix, -row.updated_at))
    return [
        {"ID": row.job_id, "Namespace": row.namespace, "Outcome": row.outcome, "FinishTime": row.updated_at}
        for row in rows[:MAX_LISTED]
    ]


@call("/v1/history/expiry", methods=("GET",), needs=READ_JOB, gives=ResultExpiry, params={"job": str})
async def result_expiry(server: Server, query: Query) -> Any:
    """Until when the history of the `job` stays, and which of its parts are stored or gone."""
    job_id = query.text("job")
    job = server.state().job(query.namespace, job_id)
    row = history_of_job(server.state(), query.namespace, job_id)
    if job is None:
        if row is None:
            raise NotFound("job not found")
        with suppress(SystemFailure):  # without the record, only the job's kind is unknown
            past = await last_state(server, row)
            job = None if past is None else past.snapshot().job(query.namespace, job_id)
    expiry = expiry_in(server.state(), job, row, server.history.policy, server.clock.now())
    if job is not None and job.status == DEAD and "results" in expiry.stored:
        counts = await read_counts(job, server)  # only the call log says whether anything has finished
        if counts is not None and not (counts.succeeded or counts.failed):
            expiry = replace(expiry, stored=tuple(part for part in expiry.stored if part != "results"))
    return msgspec.to_builtins(expiry)


@call("/v1/history/keep", methods=("PUT",), needs=DELETE_BLOBS, params={"job": str})
async def keep_result(server: Server, query: Query) -> WriteResponse:
    """Exempt the history of the `job` from all limits."""
    return await ask(server, KeepResult(query.namespace, query.text("job"), is_kept=True))


@call("/v1/history/keep", methods=("DELETE",), needs=DELETE_BLOBS, params={"job": str})
async def release_result(server: Server, query: Query) -> WriteResponse:
    """Let the limits of history apply to the `job` again."""
    return await ask(server, KeepResult(query.namespace, query.text("job"), is_kept=False))


class LostHistory(Record):
    """A job that has lost a part of its history. `time` is in ns."""

    job_id: str
    namespace: str
    time: int
    reason: str


class ExpiringResult(Record):
    """A job whose outputs and checkpoint a limit will soon evict."""

    job_id: str
    namespace: str


class HistoryHealth(Record):
    """The state of job history. `failing_since` is in ns, or 0 while uploads succeed; `losses` are the newest 20."""

    error: str
    failing_since: int
    pending_jobs: int
    losses: list[LostHistory]
    loss_count: int
    expiring: list[ExpiringResult]
    expiring_count: int


@call("/v1/operator/archive/take-over", methods=("PUT",), needs=MANAGEMENT, gives=None, work=WorkClass.OPERATOR)
async def take_over_archive(server: Server, query: Query) -> None:
    """Make this cluster the owner of its history in `archive.url`. The previous owner can then only read."""
    if server.history.archive_owner is None:
        raise BadRequest("there is no archive to take over: the server option archive.url is not set")
    await server.history.archive_owner.take_over()


@call("/v1/history/health", methods=("GET",), needs=READ_HISTORY_HEALTH, gives=HistoryHealth)
async def history_health(server: Server, query: Query) -> Any:
    """Whether uploads to the archive fail, the jobs that have lost history in the last day, and expiring results.

    Only jobs that the token may list are counted. The error's text needs `operator:read`.
    """
    failure, state, acl = await archive_failure(server.history), server.state(), query.principal.acl
    readable = {one.name for one in state.namespaces() if acl.allows(one.name, "list-jobs")}
    rows = state.unarchived_histories() if server.history.archive else ()
    losses = [one for one in recent_losses(state, server.clock.now()) if one[0].namespace in readable]
    ending = [row for row in expiring(state, server.history.policy, server.clock.now()) if row.namespace in readable]
    return {
        "Error": failure.error if acl.allows_level("operator", "read") else "",
        "FailingSince": failure.since,
        "PendingJobs": sum(row.namespace in readable and bool(pieces_to_upload(state, row)) for row in rows),
        "Losses": [
            {"JobID": row.job_id, "Namespace": row.namespace, "Time": loss.time, "Reason": loss.reason}
            for row, loss in losses[:MAX_LOSSES]
        ],
        "LossCount": len(losses),
        "Expiring": [{"JobID": row.job_id, "Namespace": row.namespace} for row in ending[:MAX_LOSSES]],
        "ExpiringCount": len(ending),
    }


async def collected_calls(server: Server, query: Query) -> OutcomePage | None:
    """The counts and the failed calls of the request's job; None unless that job is a collected function run."""
    row = collected_job(server.state(), query.namespace, query.text("job"))
    record = None if row is None else await server.history.record(row)
    return None if record is None else record.calls or OutcomePage()


async def stored_logs(
    server: Server, query: Query, request: web.Request, headers: Mapping[str, str], wanted: LogsRequest
) -> web.StreamResponse | None:
    """Respond to a request for logs from history; None if history does not have them. Raises: Forbidden."""
    state, alloc_id, task = server.state(), wanted["alloc_id"], wanted["task"]
    if len(alloc_id) != ID_LENGTH or ((alloc := state.alloc(alloc_id)) is not None and not alloc.is_terminal):
        return None
    row = history_of_alloc(state, alloc_id)
    found = [one for one in (row.logs if row else ()) if holds(one, alloc_id)]
    if row is None or not found or (alloc is not None and task not in alloc.task_states):
        return None
    query.require(lambda acl: acl.allows(row.namespace, "read-logs", "read-fs"))
    piece = found[-1]
    tails = await server.history.read(row, piece, list[LogTail]) if piece.name else []
    if tails is None:
        raise NotFound(f"the logs were {EVICTED}")
    if alloc is None and not any((one.alloc_id, one.task) == (alloc_id, task) for one in tails):
        await _check_task(server, row, alloc_id, task)
    empty = LogTail(alloc_id=alloc_id, task=task, kind=wanted["kind"])
    tail = next((one for one in tails if (one.alloc_id, one.task, one.kind) == (alloc_id, task, empty.kind)), empty)
    size = (_end_bytes(wanted) or None) if tail.is_cut else len(tail.data)
    parts = _parts(_content(server, row, piece, tail, wanted), tail, is_plain=wanted["plain"])
    async with download_turn(size):
        return await send_parts(request, {**headers, "X-Orch-History": "1"}, parts, size)


def _end_bytes(wanted: LogsRequest) -> int:
    """How much of the log's end is requested; 0 for a request that counts from the start."""
    return wanted["offset"] if wanted["origin"] == "end" else 0


async def _parts(content: AsyncGenerator[tuple[int, Buffer]], tail: LogTail, *, is_plain: bool) -> AsyncGenerator[Part]:
    file = f"alloc/logs/{tail.task}.{tail.kind}.0"
    async with aclosing(content):
        async for offset, data in content:
            yield (data,) if is_plain else _frames(file, offset, data)


def _frames(file: str, offset: int, data: Buffer) -> Iterator[bytes]:
    for start in range(0, len(data), FRAME_SIZE):
        piece = bytes(data[start : start + FRAME_SIZE])
        yield Frame(offset + start + len(piece), piece, file).encoded()


async def _check_task(server: Server, row: JobHistory, alloc_id: str, task: str) -> None:
    """History stores nothing for an empty log, so only the record tells that from a wrong name. Raises: NotFound."""
    past = None
    with suppress(DataLost):
        past = await last_state(server, row)
    alloc = None if past is None else past.snapshot().alloc(alloc_id)
    if alloc is not None and task not in alloc.task_states:
        raise NotFound(f'the allocation has no task "{task}"; its tasks: {", ".join(sorted(alloc.task_states))}')


async def _content(
    server: Server, row: JobHistory, piece: HistoryPiece, tail: LogTail, wanted: LogsRequest
) -> AsyncGenerator[tuple[int, Buffer]]:
    """The requested range of the log, in parts with their offsets. A log that is incomplete says so."""

    def start_in(size: int) -> int:
        offset = wanted["offset"]
        return max(size - offset, 0) if wanted["origin"] == "end" and offset else offset

    pieces = server.history
    archive = pieces.archive
    is_in_tail = 0 < _end_bytes(wanted) <= len(tail.data)
    whole = None
    marker = NOT_UPLOADED if archive and piece.awaits_archive and not piece.is_partial else CUT
    try:
        if tail.files and not is_in_tail:
            whole = await open_long_log(pieces, row, tail)
        elif tail.is_cut and not is_in_tail and archive is not None and piece.is_archived:
            whole = await ArchivedJob(pieces, archive, row).open_log(tail)
    except DataLost, SystemFailure:
        if tail.files and (row.has_result or not row.is_archived):  # the error is not the archive's
            raise
        marker = ARCHIVE_UNREADABLE
    if whole is not None:
        size, read = whole
        at = start_in(size)
        if at < size:
            async for part in read(at):
                yield at, part
                at += len(part)
        if piece.is_partial and at == size:
            yield at, PARTIAL[tail.data.endswith(b"\n") :]
        return
    data = marker + tail.data if tail.is_cut else tail.data
    if piece.is_partial and data:
        data = data.removesuffix(b"\n") + PARTIAL
    yield (start := start_in(len(data))), memoryview(data)[start:]
