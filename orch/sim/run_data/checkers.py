"""What the store has promised, compared with the files on the disks and with what readers get."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from math import inf
from pathlib import Path
from typing import Final, TypeAlias, final

from orch.core.run_data import chunks, marker
from orch.core.state.invariants import check_run_data
from orch.core.state.run_data import stored
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.job_history import collected_job
from orch.model.run_data.owners import VersionOwner
from orch.model.run_data.stored import GARBAGE, Chunk, ChunkKey, Generation, Owner
from orch.server.server import Server
from orch.sim.checkers import Violation
from orch.sim.run_data.options import DELETION_DELAY
from orch.sim.run_data.segments import digests_of, serial_of
from orch.sim.run_data.servers import Servers

NAMESPACE: Final = "default"
Age: TypeAlias = tuple[int, float]
"""Orders generations: the serial number of the attempt's start, and the time of the last save."""
NOTHING: Final[Age] = (0, 0.0)


@dataclass(slots=True)
class Shard:
    """What one rank had on its disk from `saved` until `replaced`. A record's manifest has the shard's `serial`."""

    serial: int
    start: int
    contents: dict[bytes, bytes]
    """By digest."""
    saved: float
    replaced: float = inf


def age_of(shards: Sequence[Shard]) -> Age:
    """The age of the generation that has these shards."""
    return max(((shard.start, shard.saved) for shard in shards), default=NOTHING)


def is_intact(path: Path, chunk: Chunk) -> bool:
    """Whether a file is an undamaged copy of the chunk."""
    return path.exists() and chunks.decode(chunk.digest, path.read_bytes()) is not None


@final
class Checkers:
    """Follows the server that has applied the most. Methods raise Violation."""

    def __init__(self, servers: Servers) -> None:
        self.shards: list[Shard] = []
        self.acknowledged: dict[str, Age] = {}
        """For each job, the newest generation that all ranks have had acknowledged, or that a reader has seen."""
        self.restoring: Mapping[str, Age] = {}
        """`acknowledged` as it was when the snapshot that is being restored was saved."""
        self.lost_disks: set[int] = set()
        self.flipped: set[Path] = set()
        self.unspread: set[str] = set()
        """The chunks that a membership change could not copy, because of bad reads. One copy must remain."""
        self.unpromised: set[ChunkKey] = set()
        """The chunks that an old snapshot needs, although the store was free to delete them."""
        self.destroyed: set[ChunkKey] = set()
        """The index objects of which a fault has deleted every copy."""
        self.chunks: dict[ChunkKey, list[Chunk]] = {}
        self.index = 0
        self.restored = 0
        self.voters: tuple[int, ...] = ()
        self._servers = servers
        self.newest: Server
        self._orphans: set[str] = set()
        """The digests of unused members whose index object was destroyed. A bucket keeps their objects."""
        self._needed: set[ChunkKey] = set()
        self._undoable: dict[ChunkKey, int] = {}
        """Until which clock the chunks from before a restore must stay."""
        self._last_good: dict[Owner, int] = {}
        """The index of each job's newest generation in which no rank had failed."""

    def state(self) -> Snapshot:
        """The newest state of any server."""
        return self.newest.state()

    def has_job(self, job_id: str) -> bool:
        """Whether the job is registered, or is in history."""
        return bool(self.state().job(NAMESPACE, job_id) or collected_job(self.state(), NAMESPACE, job_id))

    def applied(self, server: Server) -> None:
        """Check the state after a log entry that no server has applied before."""
        self.newest = server
        state = server.state()
        self.index = state.index
        try:
            check_run_data(state)
        except AssertionError as error:
            raise Violation("accounting", str(error)) from None
        self.chunks = self._servers.members.chunks(state)
        self._servers.members.check(state, self.chunks)
        self._note_segments(state)
        needed = {key for key, twins in self.chunks.items() if any(chunk.references for chunk in twins)}
        if server.replica.store.restored != self.restored:
            self.restored = server.replica.store.restored
            self._follow_restore(needed)
            self._last_good = {}
        self._check_good_generations(state)
        self.acknowledged = {job_id: age for job_id, age in self.acknowledged.items() if self.has_job(job_id)}
        self._undoable = {key: clock for key, clock in self._undoable.items() if clock > stored.clock(state)}
        self._needed = needed
        voters = tuple(server.replica.core.status().conf.voters)
        if has_new_voters := self.voters != voters:
            self._servers.trace(f"#{state.index} has the voters {voters}")
            self.voters = voters
            self.unspread.update(self._servers.bad_io.misread)
        for record in stored.records(state).values():
            if record.index == state.index and not isinstance(record.owned_by, VersionOwner):  # which only copies
                self._servers.trace(f"#{state.index} commits {record.name} of {record.job_id}")
                keys = {(record.space, digest) for digest in digests_of(record)}
                self.unpromised -= keys
                self._check_durable(keys)
        if has_new_voters:
            self.check_copies()

    def _note_segments(self, state: Snapshot) -> None:
        for segment in stored.segments(state).values():
            if segment.modify_index == state.index:
                self._servers.probes[f"segment {segment.condition or 'used'}"] += 1
        if self.destroyed:  # no manifest names the chunks that only the undoing of a restore needs
            for key in self._servers.members.lost(state):
                self._undoable.pop(key, None)
                self._orphans.add(key[1].hex())

    def _check_good_generations(self, state: Snapshot) -> None:
        """Only a newer good generation, or the end of all of a job's generations, displaces a good generation."""
        last_good = {}
        for owner in {record.owner for record in stored.records(state).values() if record.kind == "generation"}:
            good = [
                max(record.index for record in generation)
                for generation in stored.generations(state, owner)
                if all(record.part and record.part.origin != "failure" for record in generation)
            ]
            last_good[owner] = max(good, default=0)
            if last_good[owner] < self._last_good.get(owner, 0):
                raise Violation("displaced generation", f"{owner[1]} has lost its last good generation")
        self._last_good = last_good

    def _follow_restore(self, needed: set[ChunkKey]) -> None:
        self._servers.trace(f"#{self.index} restores a snapshot")
        self._servers.probes["snapshot restored"] += 1
        self._undoable |= dict.fromkeys(self._needed - self.unpromised, stored.clock(self.state()) + DELETION_DELAY)
        self.unpromised |= needed - self._undoable.keys()
        registered = {job.id for job in self.state().jobs()}
        self.acknowledged = {job_id: age for job_id, age in self.acknowledged.items() if job_id in registered}
        for job_id, age in self.restoring.items():
            self.acknowledge(job_id, age)

    def acknowledge(self, job_id: str, age: Age) -> None:
        """No later reader may get an older generation."""
        if self.has_job(job_id):
            self.acknowledged[job_id] = max(age, self.acknowledged.get(job_id, NOTHING))

    def check_copies(self) -> None:
        """Every chunk that a record or the undoing of a restore needs is durable."""
        self._check_durable((self._needed - self.unpromised) | self._undoable.keys())

    def _check_durable(self, keys: set[ChunkKey]) -> None:
        for key in sorted(keys - self.destroyed):
            if key not in self.chunks:
                raise Violation("undo", f"chunk {key[1].hex()[:16]} was deleted too soon after a restore")
            if all(problems := [self._lack_of_copies(chunk) for chunk in self.chunks[key]]):
                raise Violation("durability", problems[0])

    def _lack_of_copies(self, chunk: Chunk) -> str:
        """A copy that a fault has destroyed still counts."""
        copies = {voter: self._servers.copy_of(chunk, voter) for voter in self.voters}
        holders = {voter for voter, path in copies.items() if is_intact(path, chunk) or path in self.flipped}
        if (holders and chunk.name in self.unspread) or 2 * len(holders | (self.lost_disks & copies.keys())) > len(
            copies
        ):
            return ""
        return f"of the voters {self.voters}, only {sorted(holders)} have {chunk.name}"

    def all_chunks(self) -> list[Chunk]:
        return [chunk for twins in self.chunks.values() for chunk in twins]

    def shards_of(self, generation: Generation) -> list[Shard]:
        """The shards of a generation, which must be whole and of one moment."""
        shards = [self.shards[serial_of(record)] for record in generation]
        name = f"{generation[0].name} of {generation[0].job_id}"
        if any(record.part is None or record.part.ranks != len(shards) for record in generation):
            raise Violation("mixed generation", f"{name} has only {len(shards)} ranks")
        start, saved = age_of(shards)
        if any(shard.start != start or shard.replaced < saved for shard in shards):
            raise Violation("mixed generation", f"the ranks never had the shards of {name} at one moment")
        return shards

    def unrepaired(self) -> Iterator[str]:
        """The copies that voters lack."""
        for key in sorted(self._needed - self.unpromised - self.destroyed):
            chunk = self.chunks[key][0]
            for voter in self.voters:
                if voter not in self.lost_disks and not is_intact(self._servers.copy_of(chunk, voter), chunk):
                    yield f"server {voter} has no intact copy of {chunk.name}"

    def leftovers(self) -> Iterator[str]:
        """All run data that the state or a disk has."""
        state = self.state()
        yield from (f"the record {key} remains" for key in stored.records(state))
        yield from (f"the row of {chunk.name} remains" for chunk in stored.chunks(state).values())
        yield from (f"the deletion of {name} remains" for name in state.rows(GARBAGE))
        for voter in self.voters:
            names = sorted(name for _, _, names in os.walk(self._servers.store_of(voter)) for name in names)
            if self._servers.options.has_shared_directory:
                names = [name for name in names if name.partition("-")[0] not in self._orphans]
            yield from (f"the file {name} remains for server {voter}" for name in names if name != marker.NAME)
