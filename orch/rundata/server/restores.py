"""What restoring a snapshot would do to run data. `carry_over` in `state/apply_stored.py` does it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from typing import final

from msgspec.structs import replace

from orch.model.errors import DataLost, NotFound
from orch.model.job_history import DIRECTORY
from orch.model.stored import GARBAGE, Chunk, ChunkKey, DataRecord, Owner
from orch.rundata.core.protocol import MAX_BATCH, RestorePreview
from orch.rundata.server.commits import Commits
from orch.rundata.server.copies import Copies
from orch.rundata.server.host import Host
from orch.rundata.server.ownership import Ownership
from orch.state import stored
from orch.state.apply_stored import carried_records
from orch.state.snapshot import Snapshot


@final
class Restores:
    """Changes nothing. `saved` is the state in the snapshot. Methods raise SystemFailure."""

    def __init__(self, host: Host, copies: Copies, commits: Commits, ownership: Ownership) -> None:
        self._host = host
        self._copies = copies
        self._commits = commits
        self._ownership = ownership

    async def preview(self, saved: Snapshot, kept_for: int) -> RestorePreview:
        rewound = await self.rewound(saved)
        missing = await self._missing([chunk for chunk in stored.chunks(saved).values() if chunk.references])
        state = self._host.state()
        carried = {record.key for record in carried_records(state, saved)}
        newer: defaultdict[Owner, list[DataRecord]] = defaultdict(list)
        for key, record in stored.records(state).items():
            restored = stored.records(saved).get(key)
            is_kept = key in carried or (restored is not None and restored.content == record.content)
            if not is_kept and record.job_id != DIRECTORY:
                newer[record.owner].append(record)
        set_aside = tuple((owner, stored.size_of(state, newer[owner])) for owner in sorted(newer))
        uses_bucket = any(chunk.is_in_bucket for chunk in stored.chunks(saved).values())
        problem = await self._ownership.problem(expects_marker=uses_bucket)
        is_unused = bool(problem) and await self._ownership.is_unused()
        return RestorePreview(
            missing=tuple(sorted(missing)),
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
        owners: defaultdict[ChunkKey, set[Owner]] = defaultdict(set)
        for record in carried_records(state, saved):
            if record.job_id != DIRECTORY and saved.data_records(record.owner):
                for digest in record.digests:
                    owners[record.space, digest].add(record.owner)
        rewound: set[Owner] = set()
        for key in await self._missing(stored.chunks(state)[key] for key in owners):
            restored = stored.chunks(saved).get(key)
            is_newer = restored is None or not restored.references
            if is_newer and not owners[key] <= rewound and await self._is_lost(key):
                rewound |= owners[key]
        return tuple(sorted(rewound))

    async def _is_lost(self, key: ChunkKey) -> bool:
        try:
            await self._copies.get(key)
        except DataLost:
            return True
        except NotFound:
            return False
        return False

    async def _missing(self, needed: Iterable[Chunk]) -> list[ChunkKey]:
        """A bucket may have the objects of a lost cluster, which this cluster's state does not know."""
        state = self._host.state()
        missing = []
        located = []
        for chunk in needed:
            if (known := stored.chunks(state).get(chunk.key)) is not None:
                located.append(replace(known, references=chunk.references))
            elif chunk.is_in_bucket and self._copies.has_bucket and chunk.name not in state.rows(GARBAGE):
                located.append(chunk)
            else:
                missing.append(chunk.key)
        for start in range(0, len(located), MAX_BATCH):
            missing += [chunk.key for chunk in await self._commits.absent(located[start : start + MAX_BATCH])]
        return missing
