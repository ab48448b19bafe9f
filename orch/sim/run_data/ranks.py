"""One start of a gang's attempt: programs that save at random times, and the nodes' side of the cut."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, final

from msgspec.structs import replace

from orch.core.run_data import protocol
from orch.core.run_data.protocol import CutOrder, CutReport, Stage
from orch.model.allocs.alloc import Allocation
from orch.model.errors import ChunksMissing, Conflict, NotFound, SystemFailure
from orch.model.run_data.stored import FINAL_NUMBER, DataRecord, Origin, Part
from orch.sim.run_data.checkers import NAMESPACE, Shard, age_of
from orch.sim.run_data.client import Client
from orch.sim.run_data.segments import new_record, serial_of

POLL_SECONDS: Final = 0.5


@final
class Attempt:
    """`serial` tells two starts of the same allocations apart, which a snapshot restore can cause."""

    def __init__(self, client: Client, allocs: Sequence[Allocation], serial: int) -> None:
        self.allocs = allocs
        self.is_stopping = False
        self.is_lost = False
        self.is_abandoned = False
        self.generations = 0
        self._client = client
        self._serial = serial
        self._job = (NAMESPACE, allocs[0].job_id)
        self._shards = [self._new_shard() for _ in allocs]
        self._exited: set[int] = set()
        self._declares = client.rng.random() < 0.3
        self._committed: defaultdict[int, set[int]] = defaultdict(set)
        """The serials of the acknowledged shards of each generation."""
        ranks = range(len(allocs))
        self._tasks = [client.servers.spawn(work(rank)) for rank in ranks for work in (self._train, self._store)]

    @property
    def has_ended(self) -> bool:
        """Whether no rank will store anything more."""
        return all(task.done() for task in self._tasks)

    def abandon(self) -> None:
        """End all ranks without their last files."""
        self.is_abandoned = True
        for task in self._tasks:
            task.cancel()

    def _new_shard(self) -> Shard:
        shards = self._client.checkers.shards
        shards.append(Shard(len(shards), self._serial, self._client.draw_contents(), self._client.servers.loop.time()))
        return shards[-1]

    async def _train(self, rank: int) -> None:
        rng = self._client.rng
        while not self.is_stopping and (rank == 0 or rng.random() < 0.95):
            await asyncio.sleep(rng.uniform(0, 4))
            shard = self._new_shard()
            self._shards[rank].replaced = shard.saved
            self._shards[rank] = shard
        self._exited.add(rank)

    async def _store(self, rank: int) -> None:
        part = Part(slot="gang", attempt=self.allocs[rank].create_index, rank=rank, ranks=len(self.allocs))
        ending: Origin = "failure" if self._client.rng.random() < 0.4 else "exit"
        with suppress(Conflict, NotFound):
            while True:
                await asyncio.sleep(self._client.rng.uniform(0, 2 * POLL_SECONDS))
                with suppress(SystemFailure, ChunksMissing):
                    if rank in self._exited:
                        final = replace(part, number=FINAL_NUMBER, is_final=True, origin=ending)
                        await self._commit(final, self._shards[rank], ())
                        return
                    if number := (await self._report(part, Stage.WAITING)).number:
                        part = replace(part, number=number, origin="declared" if self._declares else "running")
                        await self._take_part(part)

    async def _report(self, part: Part, stage: Stage) -> CutOrder:
        report = CutReport(
            job=self._job,
            part=part,
            stage=stage,
            is_ready=True,
            is_due=True,
            has_changes=True,
            is_declared=self._declares,
        )
        return await self._client.ask(protocol.CUT, report)

    async def _barrier(self, part: Part, stage: Stage) -> CutOrder | None:
        pause = 0.05
        while part.rank not in self._exited and (order := await self._report(part, stage)).number == part.number:
            if order.stage >= stage:
                return order
            await asyncio.sleep(pause)
            pause = min(2 * pause, POLL_SECONDS)
        return None

    async def _take_part(self, part: Part) -> None:
        if not await self._barrier(part, Stage.JOINED):
            return
        shard = self._shards[part.rank]
        if not await self._barrier(part, Stage.LISTED) or shard is not self._shards[part.rank]:
            return
        if order := await self._barrier(part, Stage.CONFIRMED):
            await self._commit(part, shard, order.repeated)

    async def _commit(self, part: Part, shard: Shard, repeated: tuple[DataRecord, ...]) -> None:
        client = self._client
        await client.send(shard.contents)
        part = replace(part, is_stopped=self.is_stopping or self.is_lost)
        own = new_record(shard.serial, shard.contents, name=part.name, kind="generation", part=part)
        request = protocol.Commit(job=self._job, records=(own, *repeated), alloc_id=self.allocs[part.rank].id)
        await client.ask(protocol.COMMIT, request)
        committed = self._committed[part.number]
        committed.update(serial_of(record) for record in request.records)
        if len(committed) == part.ranks:
            age = age_of([client.checkers.shards[serial] for serial in committed])
            client.servers.trace(f"{part.name} of {self._job[1]} is acknowledged, as generation {age}")
            client.servers.probes["generation acknowledged"] += 1
            client.checkers.acknowledge(self._job[1], age)
            self.generations += 1
