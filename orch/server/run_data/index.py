"""Finds chunks: among the rows of the state, and among the members of segments."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from pathlib import Path
from typing import Final, final

from orch.common.run_data.index_file import Damaged, IndexFile
from orch.core.run_data import chunks, index_objects
from orch.core.run_data.protocol import Unreadable, batches
from orch.core.state.run_data import stored
from orch.model.errors import DataLost, NotFound, Unavailable
from orch.model.run_data import spans
from orch.model.run_data.segments import STRIDE, Place, Segment
from orch.model.run_data.stored import Chunk, ChunkKey, DataRecord, key_in, namespace_of
from orch.server.run_data.host import Host, Workers

log: Final = logging.getLogger("orch.rundata")


Found = dict[bytes, list[Chunk]]
"""By digest. Only after a restore can a digest have several chunks, which are twins."""

LOAD_SEGMENTS: Final = 512
"""The index objects of one transaction, which rewrites nearly every page of keys, and holds its entries in memory."""
READS: Final = 4
WAIT_SECONDS: Final = 10.0
"""How long a request waits for work on the index. The work continues afterwards."""


@final
class ChunkIndex:
    """A result agrees with the state at the moment at which the method returns. Methods raise SystemFailure."""

    def __init__(
        self,
        host: Host,
        workers: Workers,
        directory: Path,
        get: Callable[[ChunkKey], Awaitable[bytes]],
        *,
        has_bucket: bool,
    ) -> None:
        self._has_bucket = has_bucket
        self._host = host
        self._workers = workers
        self._get = get
        self._file = IndexFile(directory)
        self._turn = asyncio.Lock()
        self._loads: dict[str, asyncio.Task[None]] = {}
        self._complete: dict[str, int] = {}
        """The layout of each space whose segments are all among `_complete_ids`."""
        self._complete_ids = self._file.ids
        self.close = self._file.close

    async def find(self, space: str, digests: Collection[bytes]) -> dict[bytes, Chunk]:
        """Those of the chunks that exist. Pass no more digests than a message has."""
        return {digest: found[0] for digest, found in (await self.search(space, digests)).items()}

    async def search(self, space: str, digests: Collection[bytes], *, is_careful: bool = False) -> Found:
        """As `find`, with twins. Be careful if a chunk's absence deletes anything, or fails a reader."""
        while True:
            found, is_complete = await self._search(space, digests, is_careful=is_careful)
            if is_complete:
                return found
            await self.load(space)

    async def peek(self, space: str, digests: Collection[bytes]) -> Found:
        """As `search`, but only in the segments that this server has loaded."""
        return (await self._search(space, digests, is_careful=False))[0]

    async def unknown(self, names: Iterable[str]) -> list[str]:
        """Those of up to a message's object names that no chunk has. All names are of one space."""
        keys = {name: key_in(name) for name in names}
        for is_careful in (False, True):
            if valid := [key for key in keys.values() if key is not None]:
                found = await self.search(valid[0][0], [digest for _, digest in valid], is_careful=is_careful)
                known = {chunk.name for twins in found.values() for chunk in twins}
                keys = {name: key for name, key in keys.items() if name not in known}
        return list(keys)

    async def _search(self, space: str, digests: Collection[bytes], *, is_careful: bool) -> tuple[Found, bool]:
        """Also returns whether no chunk can be missing from the result."""
        state = self._host.state()
        found = self._rows(space, digests)
        has_all = all(digest in found for digest in digests)
        if not digests or not stored.layout(state, space) or (has_all and not state.restored_segments(space)):
            return found, True
        entries, searched = await self._in_file(self._file.find, digests, is_careful)
        by_segment: dict[int, dict[int, bytes]] = {}
        for address in sorted(entries):
            by_segment.setdefault(address // STRIDE, {})[address] = entries[address]
        found = self._rows(space, digests)
        for segment in map(stored.segments(self._host.state()).get, by_segment):
            if segment is not None and segment.space == space and segment.condition != "lost":
                for chunk in index_objects.as_chunks(segment, by_segment[segment.id]):
                    found.setdefault(chunk.digest, []).append(chunk)
        has_all = all(digest in found for digest in digests) and not self._host.state().restored_segments(space)
        return found, has_all or not self._not_among(space, searched)

    def _rows(self, space: str, digests: Iterable[bytes]) -> Found:
        rows = stored.chunks(self._host.state())
        return {digest: [row] for digest in digests if (row := rows.get((space, digest))) is not None}

    async def members(self, segment_id: int) -> list[Chunk]:
        """None for a segment that is deleted or lost."""
        segment = stored.segments(self._host.state()).get(segment_id)
        if segment is None or segment.condition == "lost":
            return []
        content = await self.cached(segment) or await self.read(segment)
        segment = stored.segments(self._host.state()).get(segment_id)
        if segment is not None and not content:
            raise _unreadable(segment.space)
        return [] if segment is None else index_objects.members(segment, content)

    async def unfold(self, records: Sequence[DataRecord]) -> tuple[list[DataRecord], dict[bytes, int]]:
        """Records of the present state in a form that may leave the cluster, and the size of each of their chunks.

        Also raises DataLost.
        """
        state = self._host.state()
        rows = stored.chunks(state)
        segments = stored.segments(state)
        known: dict[Place, Chunk] = {d: rows[record.space, d] for record in records for d in record.row_digests}
        for segment in {segments[at] for record in records for at in spans.masks_in(record.spans)}:
            if segment.condition == "lost":
                raise index_lost()
            if not (content := await self.cached(segment) or await self.read(segment)):
                raise _unreadable(segment.space)
            known.update((chunk.address, chunk) for chunk in index_objects.members(segment, content))

        def unfold_all() -> tuple[list[DataRecord], dict[bytes, int]]:
            unfolded = []
            sizes: dict[bytes, int] = {}
            for record in records:
                needed = [known[place] for place in spans.places_of(record)]
                sizes.update((chunk.digest, chunk.size) for chunk in needed)
                unfolded.append(spans.unfolded(record, [chunk.digest for chunk in needed]) if record.spans else record)
            return unfolded, sizes

        return await self._workers.on_thread(unfold_all)

    # --- the file ----------------------------------------------------------------------------------------------------

    async def cached(self, segment: Segment) -> bytes:
        """This server's copy of an index object; empty if the server has none."""
        return await self._in_file(self._file.content, segment.id, segment.digest)

    async def read(self, segment: Segment) -> bytes:
        """An index object from the store; empty if the store has lost or deleted that object."""
        try:
            return chunks.decode(segment.digest, await self._get(segment.index_key)) or b""
        except DataLost, NotFound:
            return b""
        except Unavailable:
            is_foreign = segment.restore_index and segment.is_in_bucket and not self._has_bucket
            if not (segment.condition or is_foreign):
                raise
            return b""  # an old snapshot's object may be deleted, and a server that is down must not block the space

    def unloaded(self, space: str) -> list[Segment]:
        return self._not_among(space, self._file.ids)

    def _not_among(self, space: str, ids: frozenset[int]) -> list[Segment]:
        state = self._host.state()
        if ids is not self._complete_ids:
            self._complete_ids, self._complete = ids, {}
        if self._complete.get(space, 0) == stored.layout(state, space):
            return []
        lacking = [one for one in state.data_segments(space) if one.id not in ids and one.condition != "lost"]
        if not lacking:
            self._complete[space] = stored.layout(state, space)
        return lacking

    async def load(self, space: str, timeout: float | None = WAIT_SECONDS) -> None:
        """Copy the index objects that the file lacks. Raises: Unreadable after all other objects were copied."""
        if not self.unloaded(space):
            return
        if space not in self._loads:
            self._loads[space] = self._workers.spawn(self._load(space))
        task = self._loads[space]
        await asyncio.wait([task], timeout=timeout)
        if not task.done():
            raise Unavailable(
                f"server {self._host.id} is loading the index of run data in namespace {namespace_of(space)!r}: "
                f"{len(self.unloaded(space))} of {len(self._host.state().data_segments(space))} segments are left"
            )
        task.result()

    async def _load(self, space: str) -> None:
        try:
            await self._in_file(self._file.open)
            unreadable = set()
            for batch in batches(self.unloaded(space), LOAD_SEGMENTS):
                contents = {}
                for some in batches(batch, READS):
                    for segment, content in zip(some, await asyncio.gather(*map(self.read, some)), strict=True):
                        if content:
                            contents[segment.id] = content
                        else:
                            unreadable.add(segment.id)
                await self._in_file(self._file.add, contents)
            if any(segment.id in unreadable for segment in self.unloaded(space)):
                raise _unreadable(space)
        finally:
            del self._loads[space]

    async def prune(self) -> None:
        """Remove the deleted segments from the file."""
        for batch in batches(sorted(self._file.ids.difference(stored.segments(self._host.state()))), 16):
            await self._in_file(self._file.remove, batch)

    async def _in_file[T](self, work: Callable[..., T], *arguments: object) -> T:
        async with self._turn:  # so that waiting requests hold no threads
            try:
                return await self._workers.on_thread(work, *arguments)
            except Damaged as error:
                log.warning("%s", error)
                return await self._workers.on_thread(work, *arguments)


def _unreadable(space: str) -> Unreadable:
    return Unreadable(
        f"a part of the index of run data in namespace {namespace_of(space)!r} is missing or damaged in the store; "
        "the leader rebuilds that part from the manifests"
    )


def index_lost() -> DataLost:
    return DataLost(
        "stored run data is lost: its manifest and its part of the index are both missing or damaged. "
        "`orch status` names the affected jobs, and a backup with run data can restore them"
    )
