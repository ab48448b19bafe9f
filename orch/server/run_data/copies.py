"""Where the bytes of chunks are: on a quorum of the servers' disks, or in the bucket. No read deletes a copy."""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, final

from orch.common.run_data.bucket import Bucket, is_cloud, read_key
from orch.common.run_data.disk import ChunkDirectory, Objects
from orch.common.run_data.wire import Header, Link, Unreachable
from orch.core.raft.membership import members
from orch.core.run_data import chunks, protocol, rules
from orch.core.state.run_data import stored
from orch.model.errors import (
    BadRequest,
    ChunksMissing,
    DataLost,
    DiskFull,
    NotFound,
    OrchError,
    StorageError,
    SystemFailure,
    Unavailable,
)
from orch.model.options.server import (
    RUN_DATA_ENDPOINT,
    RUN_DATA_KEY,
    RUN_DATA_REGION,
    RUN_DATA_URL,
    RUN_DATA_VIRTUAL_HOSTED,
)
from orch.model.run_data.segments import INDEX_SPACE
from orch.model.run_data.spans import masks_in
from orch.model.run_data.stored import Chunk, ChunkKey
from orch.server.run_data.fallback import Fallback
from orch.server.run_data.host import SURVEY_SECONDS, Host, Workers
from orch.server.run_data.index import ChunkIndex, index_lost
from orch.server.run_data.suspects import Suspects

log: Final = logging.getLogger("orch.rundata")


TRANSFERS: Final = 5
"""Chunks in flight to one server. A server that is slow or down therefore holds few threads and little memory."""
BUCKET_REQUESTS: Final = 12
FETCHES: Final = 3


@final
class Copies:
    """One server's access to chunks."""

    def __init__(self, host: Host, workers: Workers, settings: Mapping[str, Any]) -> None:
        self.disk = ChunkDirectory(Path(settings.get("data_dir", "")) / "chunks")
        self.has_bucket = bool(RUN_DATA_URL.text(settings))
        self.is_in_cloud = is_cloud(RUN_DATA_URL.text(settings))
        self.damaged = 0
        """The damaged copies that this server has found since its start."""
        self.lost: dict[ChunkKey, Chunk] = {}
        self.suspects = Suspects(Path(settings.get("data_dir", "")) / "suspect-chunks", host.now)
        self.fallback = Fallback(host.now)
        self.index = ChunkIndex(
            host, workers, Path(settings.get("data_dir", "")) / "chunk-index", self.get, has_bucket=self.has_bucket
        )
        self._host = host
        self._workers = workers
        self._settings = settings
        self.cluster_name: str = settings.get("cluster_id") or "unnamed"
        """The name from the servers' data directories, by which markers name their owner."""
        self._bucket: Bucket | None = None
        self._bucket_requests = asyncio.Semaphore(BUCKET_REQUESTS)
        self._links: dict[int, Link] = {}
        self._transfers: defaultdict[int, asyncio.Semaphore] = defaultdict(lambda: asyncio.Semaphore(TRANSFERS))
        self._fetches: dict[str, asyncio.Task[None]] = {}
        self._failed_peer = 0

    def close(self) -> None:
        self.index.close()
        for link in self._links.values():
            link.close()

    def room(self) -> int:
        """The bytes that may still be written. Blocks. Raises: SystemFailure."""
        return self.bucket().room() if self.has_bucket else self.disk.room()

    async def find(self, key: ChunkKey) -> Chunk | None:
        """A chunk, also if another server has just reserved the chunk."""
        twins = await self._known(key) or await self._newest(key)
        return twins[0] if twins else None

    async def _known(self, key: ChunkKey) -> list[Chunk]:
        return (await self.index.peek(key[0], [key[1]])).get(key[1], [])

    async def _newest(self, key: ChunkKey) -> list[Chunk]:
        await self._host.read_barrier()
        return (await self.index.search(key[0], [key[1]], is_careful=True)).get(key[1], [])

    # --- for nodes and clients ---------------------------------------------------------------------------------------

    async def put(self, key: ChunkKey, data: bytes) -> None:
        """Store a reserved chunk durably. Raises: ChunksMissing, BadRequest, SystemFailure."""
        if self.has_bucket:  # a stale state may name a deleted object, and only the disks' orphans are deleted
            await self._host.read_barrier()
        chunk = await self.find(key)
        if chunk is None:
            raise ChunksMissing(f"chunk {key[1].hex()[:16]} is not reserved: send the data again")
        if not await self._workers.on_thread(_matches, chunk, data):
            raise BadRequest(f"the content of chunk {chunk.digest.hex()[:16]} does not match its digest or size")
        if chunk.is_in_bucket:
            await self.in_bucket(lambda bucket: bucket.put(chunk.name, data))
        else:
            await self._replicate(chunk, data)
        self.lost.pop(key, None)

    async def get(self, key: ChunkKey) -> bytes:
        """A chunk's stored form. Raises: NotFound if it was deleted, DataLost, SystemFailure."""
        twins = await self._known(key) or await self._newest(key)
        while twins:
            conf = self._host.conf()
            for chunk in twins:
                is_unreachable = chunk.is_in_bucket and not self.has_bucket and len(twins) > 1
                if not is_unreachable and (data := await self.read(chunk)):
                    self.lost.pop(key, None)
                    return data
            tried, twins = twins, await self._newest(key)  # a stale state must not report a loss
            if not (used := [chunk for chunk in twins if chunk.references]):
                break
            has_tried_all = {chunk.name for chunk in twins} <= {chunk.name for chunk in tried}
            if has_tried_all and any(chunk.references for chunk in tried) and conf == self._host.conf():
                raise await self._note_loss(used[0])
        if self._is_lost_manifest(key):
            raise index_lost()
        self.lost.pop(key, None)
        raise NotFound(f"chunk {key[1].hex()[:16]} is not stored: its data was replaced or deleted")

    async def read(self, chunk: Chunk) -> bytes:
        """The stored form under this very name; empty if no copy reads well. Raises: SystemFailure."""
        return await (self._read_bucket(chunk) if chunk.is_in_bucket else self._read_servers(chunk))

    async def _note_loss(self, chunk: Chunk) -> DataLost:
        self.lost[chunk.key] = chunk
        if chunk.address or chunk.space == INDEX_SPACE:  # no commit looks for these objects
            await self._tell_leader(chunk)
        place = "the store that run_data.url names" if chunk.is_in_bucket else "every server"
        return DataLost(
            f"stored run data is lost: chunk {chunk.digest.hex()[:16]} is missing or damaged on {place}. "
            "`orch status` names the affected jobs, and a backup with run data can restore them"
        )

    def _is_lost_manifest(self, key: ChunkKey) -> bool:
        state = self._host.state()
        lost = {segment.id for segment in state.data_segments(key[0]) if segment.condition == "lost"}
        records = (record for record in stored.records(state).values() if key[1] in record.content.chunks)
        return bool(lost) and any(not lost.isdisjoint(masks_in(record.spans)) for record in records)

    async def _replicate(self, chunk: Chunk, data: bytes) -> None:
        voters = tuple(self._host.conf().voters)
        started: set[int] = set()

        async def send(server: int) -> None:
            async with self._transfers[server]:
                started.add(server)
                await self._exchange(server, chunk, data)

        tasks = {server: self._workers.spawn(send(server)) for server in voters}
        holders: list[int] = []
        errors: list[OrchError] = []
        try:
            while tasks and not rules.is_quorum(holders, voters):
                await asyncio.wait(tasks.values(), return_when=asyncio.FIRST_COMPLETED)
                for server in [server for server, task in tasks.items() if task.done()]:
                    try:
                        tasks.pop(server).result()
                        holders.append(server)
                    except OrchError as error:
                        errors.append(error)
        finally:
            for server in tasks.keys() - started:  # that server repairs its copies later
                tasks[server].cancel()
        if not rules.is_quorum(holders, voters):
            if full := [error for error in errors if isinstance(error, DiskFull)]:
                raise full[0]
            reason = errors[0] if errors else "this server is not a member yet"
            raise Unavailable(f"only {len(holders)} of {len(voters)} servers could store run data: {reason}")

    async def _read_servers(self, chunk: Chunk) -> bytes:
        """Empty only if every voter has said that it has no intact copy."""
        conf = self._host.conf()
        failure = None
        for server in sorted(members(conf), key=lambda server: (server != self._host.id, server == self._failed_peer)):
            try:
                if data := await self._exchange(server, chunk):
                    return data
            except SystemFailure as error:
                self._failed_peer = server
                if server in conf.voters:
                    failure = Unavailable(f"server {server} may have the only copy of some run data: {error}")
        if failure is not None:
            raise failure
        return b""

    async def _exchange(self, server: int, chunk: Chunk, data: bytes = b"") -> bytes:
        """Write one server's copy, or without `data`, read that copy."""
        if server == self._host.id:
            return await self._workers.on_thread(self.own_copy, chunk, data)
        method = protocol.COPY
        if (len(data) or chunk.size) > chunks.SMALL_BYTES:
            method = protocol.COPY.as_bulk
            with suppress(Unreachable):
                return await self._workers.on_thread(self._link(server).exchange, Header(copy=chunk), data)
        request = protocol.Copy(chunk=chunk, stored=self.fallback.count_message(data))
        return self.fallback.count_message(await self._host.call(server, method, request))

    def _link(self, server: int) -> Link:
        def ask() -> protocol.Access:
            request = protocol.AskAccess(is_peer=True)
            return self._workers.on_loop(self._host.call(server, protocol.ACCESS, request, SURVEY_SECONDS))

        if server not in self._links:
            self._links[server] = Link(ask)
        return self._links[server]

    # --- this server's disk ------------------------------------------------------------------------------------------

    def own_copy(self, chunk: Chunk, data: bytes = b"") -> bytes:
        """Write this server's copy, or without `data`, read the copy. Blocks."""
        if not data:
            return self._read_verified(self.disk, chunk)
        if not _matches(chunk, data):
            raise Unavailable(f"chunk {chunk.digest.hex()[:16]} was damaged on its way to server {self._host.id}")
        self.disk.put(chunk.name, data)
        self.suspects.discard(chunk.name)
        return b""

    def _read_verified(self, objects: Objects, chunk: Chunk) -> bytes:
        """Empty for an absent copy, and for a copy that reads badly, which becomes a suspect."""
        for _ in range(2):  # the first read may have been damaged in transit
            data = objects.get(chunk.name)
            if not data or _matches(chunk, data):
                self.suspects.discard(chunk.name)
                return data
        if chunk.name not in self.suspects:
            log.warning("a copy of the run data chunk %s reads as damaged, and is kept until a repair", chunk.name)
            self.damaged += 1
            self.suspects.add(chunk.name)
        return b""

    def _holds(self, objects: Objects, chunk: Chunk) -> bool:
        """A suspect counts only if it reads well now. Blocks."""
        if chunk.name not in self.suspects:
            return objects.has(chunk.name)
        with suppress(StorageError):
            return bool(self._read_verified(objects, chunk))
        return False

    async def lacking(self, request: protocol.Survey) -> list[int]:
        """The positions of the chunks that this server lacks."""

        def has(chunk: Chunk) -> bool:
            return self.disk.has(chunk.name) if request.counts_suspects else self._holds(self.disk, chunk)

        def look() -> list[int]:
            return [position for position, chunk in enumerate(request.chunks) if not has(chunk)]

        positions = await self._workers.on_thread(look)
        if not request.fetch or not positions:
            return positions
        fetching = self._workers.spawn(self.fetch(request.chunks[position] for position in positions))
        await asyncio.wait([fetching], timeout=request.fetch)
        return await self._workers.on_thread(look)

    async def fetch(self, wanted: Iterable[Chunk]) -> str:
        """Copy chunks from other servers. Returns the last error that is not a loss, if there was any."""
        queue = iter(wanted)
        errors = [""]

        async def work() -> None:
            for chunk in queue:
                if chunk.name not in self._fetches:
                    self._fetches[chunk.name] = self._workers.spawn(self._fetch_chunk(chunk))
                try:
                    await asyncio.shield(self._fetches[chunk.name])
                except SystemFailure as error:
                    errors.append(str(error))
                    if isinstance(error, DiskFull):
                        return

        await asyncio.gather(*(work() for _ in range(FETCHES)))
        return errors[-1]

    async def _fetch_chunk(self, chunk: Chunk) -> None:
        try:
            if not await self._workers.on_thread(self._holds, self.disk, chunk):
                with suppress(NotFound, DataLost):
                    await self._workers.on_thread(self.own_copy, chunk, await self._get_named(chunk))
        finally:
            del self._fetches[chunk.name]

    async def _get_named(self, chunk: Chunk) -> bytes:
        """As `get`. The rebuilding of a segment spreads members that the index cannot find yet."""
        if chunk.address and not await self._known(chunk.key) and (data := await self.read(chunk)):
            self.lost.pop(chunk.key, None)  # or two servers would fetch a deleted member from each other for ever
            return data
        return await self.get(chunk.key)

    # --- the bucket --------------------------------------------------------------------------------------------------

    @property
    def url(self) -> str:
        """The bucket's URL, from the server option `run_data.url`."""
        return RUN_DATA_URL.text(self._settings)

    def bucket(self) -> Bucket:
        """The bucket, with the present content of the credentials file. Blocks. Raises: Unavailable."""
        if not self.has_bucket:
            raise Unavailable("this run data is in an object store: set the server option run_data.url again")
        try:
            key = read_key(RUN_DATA_KEY.text(self._settings), RUN_DATA_KEY.name)
        except (OSError, ValueError) as error:
            raise Unavailable(f"server {self._host.id} cannot read {RUN_DATA_KEY.name}: {error}") from None
        settings = protocol.BucketSettings(
            url=self.url,
            endpoint=RUN_DATA_ENDPOINT.text(self._settings),
            region=RUN_DATA_REGION.of(self._settings),
            key=key,
            owner=self.cluster_name,
            is_virtual_hosted=RUN_DATA_VIRTUAL_HOSTED.of(self._settings),
        )
        if self._bucket is None or self._bucket.settings != settings:
            self._bucket = Bucket(settings)
        return self._bucket

    async def in_bucket[T](self, work: Callable[[Bucket], T]) -> T:
        async with self._bucket_requests:
            return await self._workers.on_thread(lambda: work(self.bucket()))

    async def _read_bucket(self, chunk: Chunk) -> bytes:
        data = await self.in_bucket(lambda bucket: self._read_verified(bucket, chunk))
        if chunk.name in self.suspects:
            await self._tell_leader(chunk)
        return data

    async def _tell_leader(self, chunk: Chunk) -> None:
        if not self._host.leading_term():
            report = protocol.Locate(scope=protocol.Scope(space=chunk.space), digests=(chunk.digest,))
            # The rounds repeat the report.
            with suppress(OrchError, TimeoutError):
                async with asyncio.timeout(SURVEY_SECONDS):  # a read or a round is waiting
                    await self._host.call_leader(protocol.SUSPECT, report)

    async def note_suspects(self, report: protocol.Locate) -> protocol.Done:
        """See `protocol.SUSPECT`."""
        for chunk in (await self.index.find(report.scope.space, report.digests)).values():
            if chunk.is_in_bucket:
                await self._workers.on_thread(self.suspects.add, chunk.name)
            if chunk.address or chunk.space == INDEX_SPACE:
                self.lost[chunk.key] = chunk
        return protocol.Done()

    async def verify_in_bucket(self, wanted: Iterable[Chunk], *, into: set[str]) -> None:
        """Read the objects that `into` does not name, and add the intact objects' names. Raises: SystemFailure."""
        queue = (chunk for chunk in wanted if chunk.name not in into)

        async def work() -> None:
            for chunk in queue:
                if await self._read_bucket(chunk):
                    into.add(chunk.name)

        await asyncio.gather(*(work() for _ in range(FETCHES)))

    async def absent_from_bucket(self, wanted: Sequence[Chunk]) -> list[Chunk]:
        """Raises: SystemFailure."""

        async def absent(share: Sequence[Chunk]) -> list[Chunk]:
            return await self.in_bucket(lambda bucket: [chunk for chunk in share if not self._holds(bucket, chunk)])

        count = min(len(wanted), BUCKET_REQUESTS // 2)
        shares = await asyncio.gather(*(absent(wanted[start::count]) for start in range(count)))
        return [chunk for share in shares for chunk in share]


def _matches(chunk: Chunk, data: bytes) -> bool:
    content = chunks.decode(chunk.digest, data)
    return content is not None and len(data) <= len(content) <= chunk.size
