"""Stores and reads the segments of logs that are longer than their tails (`core/run_data/log_segments.py`).

A segment travels from its node to the run data store as chunks, so no log passes through the leader's memory.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping
from enum import Enum, auto

from orch.common.protocols import to_node
from orch.common.rpc.transport import NoActor
from orch.core.run_data import log_segments, protocol
from orch.core.run_data.log_segments import Segment
from orch.core.state.run_data import stored
from orch.model.errors import DiskFull, NotFound
from orch.model.jobs.job_history import HistoryKey, JobHistory, LogTail
from orch.model.run_data.stored import Content, DataRecord, DataSweep
from orch.model.tenants.security import policy_of
from orch.server.history.archived import SEND_SECONDS, ArchivedJob
from orch.server.history.backend import Backend
from orch.server.history.pieces import OpenLog, Pieces


class Stored(Enum):
    """How much of a log history has."""

    WHOLE = auto()
    WITH_GAP = auto()
    """The node no longer has some of the output, or the log has exceeded the limit."""
    POSTPONED = auto()
    """The namespace or the store is full, and the rest waits on the node."""


async def store_long_log(backend: Backend, key: HistoryKey, node_id: str, tail: LogTail, *, is_final: bool) -> Stored:
    """Store what is new in the log. Raises: OrchError."""

    def segments() -> dict[Segment, DataRecord]:
        return log_segments.segments_in(backend.state().data_records(key), tail)

    for segment in log_segments.missing_segments(segments(), tail, is_final=is_final):
        if not await _has_room(backend, key[0]):
            return Stored.POSTPONED
        try:
            content = await _send(backend, key[0], node_id, tail, segment)
        except DiskFull:
            return Stored.POSTPONED
        if content is None:
            continue
        replaced = tuple(record.key for other, record in segments().items() if segment.contains(other))
        record = DataRecord(name=log_segments.record_name(tail, segment), content=content)
        commit = protocol.Commit(job=key[:2], records=(record,), is_import=True, job_index=key[2])
        await backend.run_data.ask(protocol.COMMIT, commit)
        if replaced:
            await backend.replica.propose(DataSweep(decided_index=backend.state().index, records=replaced))
    return Stored.WHOLE if log_segments.is_whole(segments(), tail) else Stored.WITH_GAP


async def _has_room(backend: Backend, namespace: str) -> bool:
    """A log's size is known only once it is sent, so the last segment may take a namespace past its limit."""
    limit = policy_of(backend.state().namespace(namespace)).max_stored_bytes
    while limit and (excess := stored.usage(backend.state())[namespace] - limit) >= 0:
        if not await backend.run_data.commits.make_room(namespace, excess + 1):
            return False
    return True


async def _send(backend: Backend, namespace: str, node_id: str, tail: LogTail, segment: Segment) -> Content | None:
    """None if the node no longer has the segment."""
    request = to_node.SendLogSegment(
        space=stored.space_of(backend.state(), namespace),
        alloc_id=tail.alloc_id,
        task=tail.task,
        kind=tail.kind,
        file=segment.file,
        start=segment.start,
        end=segment.end,
    )
    try:
        return await backend.rpc.call_node(node_id, to_node.SEND_LOG_SEGMENT, request, timeout=SEND_SECONDS)
    except NoActor:
        raise
    except NotFound:
        return None


async def open_long_log(pieces: Pieces, row: JobHistory, tail: LogTail) -> OpenLog:
    """The log of a tail with `files`, from the store or from the archive. Raises: DataLost, SystemFailure."""
    backend = pieces.backend
    await backend.run_data.catch_up()
    space = stored.space_of(backend.state(), row.namespace)
    if (records := backend.state().data_records(row.key)) or pieces.archive is None or not row.is_archived:
        blocks = backend.run_data.contents.blocks
        segments = log_segments.segments_in(records, tail)
        return _opened(segments, tail, lambda content, start: blocks(space, content.chunks, start, content.size))
    job = ArchivedJob(pieces, pieces.archive, row)
    return _opened(log_segments.segments_in(await job.records(), tail), tail, job.read)


def _opened(
    segments: Mapping[Segment, DataRecord], tail: LogTail, read: Callable[[Content, int], AsyncIterator[memoryview]]
) -> OpenLog:
    slices = log_segments.slices_of(segments, tail)

    async def read_from(offset: int) -> AsyncIterator[memoryview]:
        for part in log_segments.slices_from(slices, offset):
            if isinstance(part.source, bytes):
                yield memoryview(part.source)[part.start :]
                continue
            async for block in read(segments[part.source].content, part.start):
                yield block

    return sum(part.end - part.start for part in slices), read_from
