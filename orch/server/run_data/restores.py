"""What restoring a snapshot would do to run data. `carry_over` in `core/state/apply/run_data.py` does it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import final

from msgspec.structs import replace

from orch.core.run_data import chunks, index_objects, rules
from orch.core.run_data.protocol import RestorePreview, batches
from orch.core.state.apply.run_data import carried_records
from orch.core.state.run_data import stored
from orch.core.state.snapshot import Snapshot
from orch.model.errors import DataLost, NotFound
from orch.model.run_data.owners import HISTORY_OWNER
from orch.model.run_data.segments import Segment
from orch.model.run_data.stored import GARBAGE, Chunk, ChunkKey, DataRecord, Owner
from orch.server.run_data.copies import Copies
from orch.server.run_data.durability import Durability
from orch.server.run_data.host import Host, Workers
from orch.server.run_data.ownership import Ownership


@final
class Restores:
    """Changes nothing. `saved` is the state in the snapshot. Methods raise SystemFailure."""

    def __init__(
        self, host: Host, workers: Workers, copies: Copies, durability: Durability, ownership: Ownership
    ) -> None:
        self._host = host
        self._copies = copies
        self._workers = workers
        self._durability = durability
        self._ownership = ownership

    async def preview(self, saved: Snapshot, kept_for: int) -> RestorePreview:
        rewound = await self.rewound(saved)
        missing = await self._missing([chunk for chunk in stored.chunks(saved).values() if chunk.references])
        unknown = []
        for segment in stored.segments(saved).values():
            if (members := await self._used_members(saved, segment)) is None:
                unknown.append(segment)
            else:
                missing += await self._missing(members)
        lost_members = [chunk for chunk in missing if chunk.address]
        losses = await self._workers.on_thread(
            rules.lost_records, stored.records(saved).values(), lost_members, unknown
        )
        state = self._host.state()
        carried = {record.key for record in carried_records(state, saved)}
        newer: defaultdict[Owner, list[DataRecord]] = defaultdict(list)
        for key, record in stored.records(state).items():
            restored = stored.records(saved).get(key)
            is_kept = key in carried or (restored is not None and restored.content == record.content)
            if not is_kept and record.owned_by != HISTORY_OWNER:
                newer[record.owner].append(record)
        set_aside = tuple((owner, stored.size_of(state, newer[owner])) for owner in sorted(newer))
        problem = await self._ownership.problem(expects_marker=stored.uses_bucket(saved))
        is_unused = bool(problem) and await self._ownership.is_unused()
        return RestorePreview(
            missing=tuple(sorted({chunk.key for chunk in missing} | {segment.index_key for segment in unknown})),
            losses=tuple(losses),
            set_aside=set_aside,
            rewound=rewound,
            kept_for=kept_for,
            store_problem=problem,
            is_store_unused=is_unused,
        )

    async def rewound(self, saved: Snapshot) -> tuple[Owner, ...]:
        """The jobs whose newer data is lost. Their newer records would hide the snapshot's intact records."""
        await self._host.read_barrier()
        state = self._host.state()
        newer: defaultdict[Owner, list[DataRecord]] = defaultdict(list)
        for record in carried_records(state, saved):
            if record.owned_by != HISTORY_OWNER and saved.data_records(record.owner):
                newer[record.owner].append(record)
        return tuple([owner for owner in sorted(newer) if await self._has_lost(newer[owner], saved)])

    async def _has_lost(self, records: Sequence[DataRecord], saved: Snapshot) -> bool:
        """Whether these records of one job need a lost chunk that the snapshot's data does not need."""
        space = records[0].space
        present = filter(None, (stored.records(self._host.state()).get(record.key) for record in records))
        try:
            _, sizes = await self._copies.index.unfold(list(present))
        except DataLost:
            return True
        absent: set[ChunkKey] = set()
        for batch in batches(list(sizes)):
            needed = (await self._copies.index.find(space, batch)).values()
            absent.update(chunk.key for chunk in await self._durability.absent(list(needed)))
        absent -= {key for key in absent if (row := stored.chunks(saved).get(key)) and row.references}
        for segment in saved.data_segments(space):
            if absent:
                absent -= {chunk.key for chunk in await self._used_members(saved, segment) or ()}
        for key in sorted(absent):
            if await self._is_lost(key):
                return True
        return False

    async def _used_members(self, saved: Snapshot, segment: Segment) -> list[Chunk] | None:
        """None if the store lacks the segment's index object."""
        content = await self._copies.index.read(segment)
        row = stored.chunks(saved)[segment.index_key]
        if not content and self._may_be_in_bucket(row) and await self._copies.in_bucket(lambda one: one.has(row.name)):
            content = chunks.decode(row.digest, await self._copies.read(row)) or b""
        return [chunk for chunk in index_objects.members(segment, content) if chunk.references] if content else None

    async def _is_lost(self, key: ChunkKey) -> bool:
        try:
            await self._copies.get(key)
        except DataLost:
            return True
        except NotFound:
            return False
        return False

    def _may_be_in_bucket(self, chunk: Chunk) -> bool:
        """A bucket may have the objects of a lost cluster, which this cluster's state does not know."""
        return chunk.is_in_bucket and self._copies.has_bucket and chunk.name not in self._host.state().rows(GARBAGE)

    async def _missing(self, needed: Iterable[Chunk]) -> list[Chunk]:
        """Those chunks of the snapshot that the store lacks."""
        by_space: defaultdict[str, list[Chunk]] = defaultdict(list)
        for chunk in needed:
            by_space[chunk.space].append(chunk)
        missing = []
        for space, in_space in by_space.items():
            for batch in batches(in_space):
                known = await self._copies.index.search(space, [chunk.digest for chunk in batch])
                located = [replace(twin, references=1) for twins in known.values() for twin in twins]
                located += [chunk for chunk in batch if chunk.digest not in known and self._may_be_in_bucket(chunk)]
                present = {chunk.digest for chunk in set(located).difference(await self._durability.absent(located))}
                missing += [chunk for chunk in batch if chunk.digest not in present]
        return missing
