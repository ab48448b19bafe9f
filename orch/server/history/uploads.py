"""The leader copies history to the archive, and deletes the objects of purged jobs there."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final, final

from orch.common.protocols import to_server
from orch.common.storage.archive import Archive
from orch.core.state.workloads.job_history import (
    SavedLogs,
    archive_awaits_node,
    histories,
    needed_entries,
    pieces_to_upload,
)
from orch.model.command import HistoryUpdate
from orch.model.errors import DataLost, NoLeader, OrchError
from orch.model.jobs.job_history import (
    HISTORY,
    NOTHING_STORED,
    ArchiveFailure,
    HistoryKey,
    HistoryPiece,
    JobHistory,
    LogTail,
    SpoolReport,
    SpoolVerdict,
)
from orch.model.method import Binding
from orch.model.tenants.shares import service_order
from orch.server.history.archived import ArchivedJob
from orch.server.history.losses import record_losses
from orch.server.history.pieces import NodeUnreachable, Pieces

log: Final = logging.getLogger("orch.server")

ROUND_SECONDS = 2.0
LONGEST_PAUSE: Final = 15
"""In rounds. The pause grows while every upload fails."""
MAX_JOBS: Final = 8
"""Jobs that are uploaded at the same time."""
FAILING: Final = "nomad.orch.archive.failing"


@dataclass(slots=True)
class _Progress:
    """What one round has achieved for one job. `archived` are the names of pieces."""

    key: HistoryKey
    archived: list[str] = field(default_factory=list)
    loss: str = ""
    is_deleted: bool = False
    is_complete: bool = True


async def archive_failure(pieces: Pieces) -> ArchiveFailure:
    """How the leader's uploads fail. Raises: OrchError."""
    backend = pieces.backend
    if pieces.archive is None:
        return ArchiveFailure()
    if not backend.replica.leader:
        raise NoLeader
    return await backend.rpc.call_server(backend.replica.leader, to_server.ARCHIVE_FAILURE, None)


@final
class Uploader:
    """Copies job history to the archive, and deletes purged jobs there.

    A failed upload is repeated. Meanwhile the servers and the nodes keep their copies.
    """

    def __init__(self, pieces: Pieces) -> None:
        self._backend = pieces.backend
        self._pieces = pieces
        self._failure = ArchiveFailure()
        self._has_failed = False
        """Whether the archive has failed in this round."""
        self._failed_rounds = 0
        self._saved_logs = SavedLogs()

    def bindings(self) -> Iterator[Binding]:
        """The messages that a running uploader serves."""
        yield to_server.ARCHIVE_FAILURE.bind(lambda _: self._failure)
        yield to_server.REPORT_SPOOL.bind(self._serve_spool)

    async def _serve_spool(self, report: SpoolReport) -> SpoolVerdict:
        """Tell a node what it must keep, and record what its full disk has cost."""
        backend = self._backend
        await backend.replica.read_barrier()
        state, has_archive = backend.state(), self._pieces.archive is not None
        needed = needed_entries(state, report.entries, self._saved_logs, has_archive=has_archive)
        is_held = report.wants_to_park and has_archive and archive_awaits_node(state, report.node_id)
        dropped = {at for at in needed if report.entries[at].is_dropped}
        if dropped and not backend.replica.is_leader:
            return await backend.rpc.call_server(backend.replica.leader, to_server.REPORT_SPOOL, report)
        if dropped:
            node = state.node(report.node_id)
            reason = f"the disk of node {node.name if node else report.node_id} was nearly full"
            keys = dict.fromkeys(report.entries[at].key for at in dropped)
            await record_losses(backend, [(key, reason) for key in keys], HistoryUpdate())
        return SpoolVerdict(needed=needed - dropped, may_park=not is_held)

    def _set_failure(self, error: str) -> None:
        if error and error != self._failure.error:
            log.warning("cannot update the archive, and will try again: %s", error)
        since = self._failure.since or self._backend.clock.now()
        self._failure = ArchiveFailure(error=error, since=since) if error else ArchiveFailure()
        self._backend.replica.telemetry.gauges[FAILING] = int(bool(error))

    async def run(self) -> None:
        """Work until cancelled."""
        settled = 0
        while True:
            await asyncio.sleep(ROUND_SECONDS * min(1 + self._failed_rounds, LONGEST_PAUSE))
            if not self._backend.replica.is_leader:
                settled = 0
                self._set_failure("")
            elif (seen := self._backend.state().table_index(HISTORY)) != settled:
                try:
                    settled = seen if await self._round() else 0
                except OrchError:  # no longer the leader
                    settled = 0
                except Exception:
                    settled = 0
                    self._backend.replica.telemetry.fault("archive")

    async def _round(self) -> bool:
        """Returns whether nothing is left."""
        archive, state = self._pieces.archive, self._backend.state()
        rows = histories(state).values()
        work = [row.key for row in rows if row.is_purged or (archive and pieces_to_upload(state, row))]
        work = service_order(work, lambda key: key[0])
        step, left, self._has_failed = 1000 if archive is None else MAX_JOBS, len(work), False
        for start in range(0, len(work), step):
            results = await asyncio.gather(*(self._settle(archive, key) for key in work[start : start + step]))
            update = HistoryUpdate(
                archived=tuple((one.key, tuple(one.archived)) for one in results if one.archived),
                deleted=tuple(one.key for one in results if one.is_deleted),
            )
            if update != HistoryUpdate():
                await record_losses(self._backend, [(one.key, one.loss) for one in results if one.loss], update)
            left -= sum(one.is_complete for one in results)
        self._failed_rounds = self._failed_rounds + 1 if 0 < left == len(work) and self._has_failed else 0
        if not self._has_failed:
            self._set_failure("")
        return not left

    async def _settle(self, archive: Archive | None, key: HistoryKey) -> _Progress:
        state, progress = self._backend.state(), _Progress(key)
        if (row := histories(state).get(key)) is None:
            return progress
        try:
            if row.is_purged:
                if archive is not None:
                    await archive.delete(self._pieces.prefix(row))
                progress.is_deleted = True
            elif archive is not None:
                for piece in pieces_to_upload(state, row):
                    try:
                        loss = await self._upload(archive, row, piece)
                    except NodeUnreachable:  # the piece waits until the node returns or is garbage-collected
                        progress.is_complete = False
                        continue
                    progress.archived.append(piece.name)
                    progress.loss = progress.loss or ("" if row.loss else loss)
        except OrchError as error:
            self._set_failure(str(error))
            self._has_failed, progress.is_complete = True, False
        except Exception:  # the other jobs of the round keep their progress
            self._backend.replica.telemetry.fault("archive")
            progress.is_complete = False
        return progress

    async def _upload(self, archive: Archive, row: JobHistory, piece: HistoryPiece) -> str:
        """Returns what can no longer be uploaded; empty if the archive now has everything."""
        job = ArchivedJob(self._pieces, archive, row)
        has_whole_logs = piece is not row.record and not piece.is_partial and piece.is_cut
        if has_whole_logs:
            self._pieces.check_reachable(piece.node_id)
        loss = await self._put_piece(archive, row, piece)
        if has_whole_logs and not loss:
            for tail in await self._pieces.read(row, piece, list[LogTail]) or ():
                if tail.is_cut and not tail.files and not await job.put_log(piece.node_id, tail):
                    loss = "the start of a log was only on a node that no longer has it"
        if piece is row.record and (row.output_bytes or row.outputs_kept_on):
            try:
                if not await job.put_generations() and row.output_bytes != NOTHING_STORED:
                    loss = "neither the servers nor a node still have the outputs"
            except DataLost:
                if self._backend.run_data.copies.suspects.is_in_doubt:
                    raise
                loss = "the run data store has lost a part of the checkpoint or the outputs"
        return loss

    async def _put_piece(self, archive: Archive, row: JobHistory, piece: HistoryPiece) -> str:
        try:
            data = await self._pieces.stored(row, piece)
        except DataLost:
            if self._backend.run_data.copies.suspects.is_in_doubt:  # what counts as archived may be evicted
                raise
            return "the run data store has lost logs or the final record"
        if data is None:
            return "neither the servers nor a node still have it"
        await archive.put(f"{self._pieces.prefix(row)}/{piece.name}", data)
        return ""
