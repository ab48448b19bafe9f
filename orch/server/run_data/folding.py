"""The leader writes segments. Each fold is one log entry, so an interrupted fold leaves only an unused index object."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Final, final

from msgspec.structs import replace

from orch.core.run_data import chunks, folds, index_objects
from orch.core.run_data.protocol import batches
from orch.core.run_data.rules import Voters
from orch.core.state.run_data import stored
from orch.model.errors import ChunksMissing, DiskFull, PreconditionFailed
from orch.model.run_data.segments import (
    INDEX_SPACE,
    MAX_MEMBERS,
    Condition,
    Segment,
    SegmentCreate,
    pack_sizes,
)
from orch.model.run_data.stored import Chunk, ChunksReserve, RecordKey
from orch.server.run_data.copies import Copies
from orch.server.run_data.durability import Durability
from orch.server.run_data.host import Host, Workers, new_incarnation
from orch.server.run_data.ownership import Ownership

log: Final = logging.getLogger("orch.rundata")

FOLDS: Final = 4
"""The folds of commits that run at once."""
PLANS: Final = 8
"""The plans of one round, so that the round's other work goes on during a migration."""
YIELD_SECONDS: Final = 2.0
"""The longest time for which a fold of a round waits for requests."""


@final
class Folding:
    """Methods raise SystemFailure."""

    def __init__(
        self, host: Host, workers: Workers, copies: Copies, durability: Durability, ownership: Ownership
    ) -> None:
        self._host = host
        self._workers = workers
        self._copies = copies
        self._durability = durability
        self._ownership = ownership
        self._turns = asyncio.Semaphore(FOLDS)
        self._requests: dict[asyncio.Future[None], str] = {}

    @contextmanager
    def yielding(self, space: str) -> Iterator[None]:
        """The next fold of a round waits for this block. A fold outdates the lookups of a request, which then starts
        again, so an unbroken series of folds would starve the request.
        """
        done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._requests[done] = space
        try:
            yield
        finally:
            del self._requests[done]
            done.set_result(None)

    async def fold_rows(self) -> None:
        """Fold the rows that have accumulated."""
        for _ in range(PLANS):
            state = self._host.state()
            if len(stored.chunks(state)) < folds.MIN_ROWS:
                return
            rows, records = list(stored.chunks(state).values()), list(stored.records(state).values())
            count = 0
            for fold in await self._workers.on_thread(folds.plan, rows, records):
                if requests := [done for done, space in self._requests.items() if space == fold.rows[0].space]:
                    await asyncio.wait(requests, timeout=YIELD_SECONDS)
                count += await self._fold(fold)
            if count < folds.PLAN_ROWS // 2:
                return
            log.info(
                "moved %d chunks from the state to the index of run data; %d rows remain", count, len(rows) - count
            )

    async def fold_upload(self, space: str, digests: Sequence[bytes]) -> None:
        """Fold the new rows of a large record before its commit, whose log entry then is small."""
        if len(digests) < folds.MIN_ROWS:
            return
        new: list[bytes] = []
        for batch in batches(digests):
            new += [row.digest for row in self._unused_rows(space, batch)]
            await asyncio.sleep(0)
        with suppress(DiskFull):  # the commit itself needs no room, and may free some
            for batch in batches(new, MAX_MEMBERS) if len(new) >= folds.MIN_ROWS else ():
                async with self._turns:
                    for fold in folds.split(self._unused_rows(space, batch), {}):
                        await self._fold(fold)

    def _unused_rows(self, space: str, digests: Sequence[bytes]) -> list[Chunk]:
        rows = stored.chunks(self._host.state())
        return [row for digest in digests if (row := rows.get((space, digest))) and not row.references]

    async def _fold(self, fold: folds.Fold) -> int:
        """Returns the number of folded rows. Rows that have changed meanwhile wait for a later round."""
        try:
            await self.create([(row,) for row in fold.rows], fold.records, self._host.state().index)
        except PreconditionFailed:
            return 0
        return len(fold.rows)

    async def create(
        self,
        members: Sequence[Sequence[Chunk]],
        records: Collection[RecordKey],
        read_index: int,
        condition: Condition = "",
    ) -> None:
        """Write a segment. Each member replaces some twins, as read at `read_index`, and keeps the first twin's object.

        Also raises PreconditionFailed if the twins or their records have changed.
        """
        kept = [twins[0] for twins in members]
        segment_id = int(self._host.new_id()[-12:], 16) + 1
        content = index_objects.encode(segment_id, kept)
        segment = Segment(
            id=segment_id,
            space=kept[0].space,
            digest=chunks.digest_of(content),
            packed_sizes=pack_sizes([chunk.size for chunk in kept]),
            is_in_bucket=kept[0].is_in_bucket,
            condition=condition,
        )
        relocated = [twins[0] for twins in members if any(twin.address for twin in twins)]

        async def check(groups: Sequence[Voters]) -> None:
            row = stored.chunks(self._host.state()).get(segment.index_key)
            if row is None or await self._durability.count_absent([row], groups):
                raise ChunksMissing("the store has lost a new index object")
            await self._durability.count_absent([chunk for chunk in relocated if not chunk.is_in_bucket], groups)

        try:
            await self._store(segment, content)
            await self._durability.checked(check)
        except ChunksMissing as error:
            raise PreconditionFailed(str(error)) from None
        command = _command(segment, members, records, read_index)
        await self._host.propose(command if self._copies.has_bucket else replace(command, garbage=()))

    async def _store(self, segment: Segment, content: bytes) -> None:
        await self._ownership.confirm(will_write=True)
        reservation = ChunksReserve(
            space=INDEX_SPACE,
            chunks=((segment.digest, len(content)),),
            incarnation=new_incarnation(self._host),
            is_in_bucket=self._copies.has_bucket,
        )
        await self._host.propose(reservation)
        await self._copies.put(segment.index_key, content)


def _command(
    segment: Segment, members: Sequence[Sequence[Chunk]], records: Collection[RecordKey], read_index: int
) -> SegmentCreate:
    garbage = {
        twin.name for kept, *others in members for twin in others if twin.is_in_bucket and twin.name != kept.name
    }
    return SegmentCreate(
        segment=segment,
        sources=tuple(tuple(twin.address or twin.digest for twin in twins) for twins in members),
        incarnations=tuple((twin.digest, twin.incarnation) for twins in members for twin in twins if not twin.address),
        records=tuple(sorted(records)),
        garbage=tuple(sorted(garbage)),
        checked_index=read_index,
    )
