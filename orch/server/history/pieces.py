"""Writes pieces of history to the run data store, and reads them from there, from a node or from the archive."""

from __future__ import annotations

import asyncio
import hashlib
import zlib
from collections.abc import AsyncIterator, Callable, Mapping
from typing import Final, final

from cachetools import FIFOCache

from orch.common.protocols import to_node
from orch.common.rpc.transport import NoActor
from orch.common.storage.archive import Archive
from orch.core.watchers.results import HistoryPolicy
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import DataLost, NotFound, OrchError, StorageError, SystemFailure
from orch.model.jobs.job_history import FinalRecord, HistoryPiece, JobHistory, LogTail, piece_name
from orch.model.method import Method, Q, R
from orch.model.nodes.node import DOWN
from orch.model.options.server import (
    ARCHIVE_RETENTION,
    ARCHIVE_URL,
    HISTORY_MAX_JOBS,
    HISTORY_MAX_MB,
    HISTORY_RETENTION,
)
from orch.model.run_data.owners import HISTORY_OWNER, key_of
from orch.model.values import SECOND
from orch.server.history.archive_owner import ArchiveOwner
from orch.server.history.backend import Backend

OpenLog = tuple[int, Callable[[int], AsyncIterator[memoryview]]]
"""The size of a whole log, and a function that reads from an offset."""

CACHE_BYTES: Final = 64 << 20
"""The logs of a job are read one stream at a time, and many streams share a piece."""
CACHE_PIECES: Final = 256
NODE_SECONDS: Final = 10.0
EVICTED: Final = "evicted from the history of jobs; `orch job keep` prevents that"


class NodeUnreachable(SystemFailure):
    """The node with the only copy does not respond, and may return."""


def _charged_bytes(data: bytes) -> int:
    return max(len(data), CACHE_BYTES // CACHE_PIECES)


def _short_digest(text: str) -> str:
    return hashlib.sha256(text.encode("utf-8", "replace")).hexdigest()[:16]


@final
class Pieces:
    """One server's access to the content of history."""

    def __init__(self, backend: Backend, options: Mapping[str, str]) -> None:
        self.backend = backend
        self.policy = HistoryPolicy(
            max_mb=HISTORY_MAX_MB.given(options),
            max_jobs=HISTORY_MAX_JOBS.given(options),
            has_bucket=backend.run_data.copies.has_bucket,
            output_retention=HISTORY_RETENTION.of(options),
            archive_retention=ARCHIVE_RETENTION.of(options),
            archive_url=ARCHIVE_URL.text(options),
        )
        url = self.policy.archive_url
        self.archive_owner = ArchiveOwner(backend, Archive(options), url) if url else None
        self.archive = Archive(options, self.archive_owner.confirm) if self.archive_owner else None
        self._cache: FIFOCache[str, bytes] = FIFOCache(CACHE_BYTES, getsizeof=_charged_bytes)

    def prefix(self, row: JobHistory) -> str:
        """Where the archive has the job's objects. The create index tells jobs of one ID apart."""
        digest = _short_digest(row.job_id)
        return f"{self.backend.state().cluster_id}/{row.namespace}/{row.job_index}-{digest}"

    async def encode(self, content: object) -> tuple[HistoryPiece, bytes]:
        """A new piece, and the blob to store under its name."""
        data = await asyncio.to_thread(lambda: zlib.compress(pack(content), 1))
        name = piece_name(self.backend.clock.now() / SECOND, self.backend.ids())
        return HistoryPiece(name=name, size=len(data), awaits_archive=self.archive is not None), data

    async def stored(self, row: JobHistory, piece: HistoryPiece) -> bytes | None:
        """The piece as the servers or a node store it; None if neither does. Raises: DataLost, SystemFailure."""
        await self.backend.run_data.catch_up()
        data = (
            await self.backend.run_data.read((row.namespace, key_of(HISTORY_OWNER), 0), piece.name)
            if piece.size
            else None
        )
        if data:
            return data
        return await self.call_node(piece.kept_on, to_node.READ_BLOB, to_node.OfBlob(key=row.key, name=piece.name))

    def check_reachable(self, node_id: str) -> None:
        """Raises: NodeUnreachable if the node is down."""
        if (node := self.backend.state().node(node_id)) is not None and node.status == DOWN:
            raise NodeUnreachable(f"node {node.name} is down, and has history that waits for the archive")

    async def call_node(
        self, node_id: str, method: Method[Q, R], request: Q, timeout: float = NODE_SECONDS
    ) -> R | None:
        """None if the node is gone for good, or lacks what is asked for. Raises: NodeUnreachable, StorageError."""
        if self.backend.state().node(node_id) is None:
            return None
        self.check_reachable(node_id)
        try:
            return await self.backend.rpc.call_node(node_id, method, request, timeout=timeout)
        except StorageError:
            raise
        except OrchError as error:
            if isinstance(error, NotFound) and not isinstance(error, NoActor):
                return None
            raise NodeUnreachable(f"cannot read history that a node keeps for the archive: {error}") from error

    async def read[T](self, row: JobHistory, piece: HistoryPiece, kind: type[T]) -> T | None:
        """The content of a piece; None if it was evicted. Raises: DataLost, SystemFailure."""
        if (data := self._cache.get(piece.name)) is None:
            if (packed := await self._any_copy(row, piece)) is None:
                return None
            try:
                data = await asyncio.to_thread(zlib.decompress, packed)
            except zlib.error:
                raise SystemFailure(f'the history of job "{row.job_id}" is damaged ({piece.name})') from None
            if len(data) <= CACHE_BYTES:
                self._cache[piece.name] = data
        return unpack(data, kind) if len(data) < 1 << 18 else await asyncio.to_thread(unpack, data, kind)

    async def _any_copy(self, row: JobHistory, piece: HistoryPiece) -> bytes | None:
        try:
            return await self.stored(row, piece) or await self._archived(row, piece)
        except DataLost:
            if (packed := await self._archived(row, piece)) is None:
                raise
            return packed

    async def _archived(self, row: JobHistory, piece: HistoryPiece) -> bytes | None:
        if not piece.is_archived or self.archive is None:
            return None
        return await self.archive.get(f"{self.prefix(row)}/{piece.name}")

    async def record(self, row: JobHistory) -> FinalRecord | None:
        """The job's final record; None if there is none. Raises: SystemFailure."""
        return None if row.record is None else await self.read(row, row.record, FinalRecord)

    def log_path(self, row: JobHistory, tail: LogTail) -> str:
        """Where the archive has a log that is longer than its tail."""
        return f"{self.prefix(row)}/logs/{tail.alloc_id}/{_short_digest(tail.task)}.{tail.kind}"
