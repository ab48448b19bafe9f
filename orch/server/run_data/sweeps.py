"""The leader deletes what has expired: first from the state, and then from the bucket."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Final, final

from msgspec.structs import replace

from orch.core.run_data import rules
from orch.core.run_data.protocol import Unreadable, batches
from orch.core.state.run_data import stored
from orch.core.state.workloads.job_history import histories
from orch.model.options.server import RUN_DATA_DELETION_DELAY
from orch.model.regions.multiregion import OVERFLOWS
from orch.model.run_data.segments import Segment, has_member
from orch.model.run_data.stored import GARBAGE, DataSweep
from orch.model.values import SECOND
from orch.server.run_data.copies import Copies
from orch.server.run_data.host import Host, Workers
from orch.server.run_data.listings import by_space

DELETIONS: Final = 200
"""Objects that leave the bucket between two log entries."""
MAX_GARBAGE: Final = 20_000
"""With so many names in the state, expired members of the bucket wait for the next round."""


@final
class Sweeps:
    """Methods raise OrchError."""

    def __init__(self, host: Host, workers: Workers, copies: Copies, settings: Mapping[str, Any]) -> None:
        self._host = host
        self._workers = workers
        self._copies = copies
        self._delay = RUN_DATA_DELETION_DELAY.of(settings) // SECOND

    async def sweep(self, seconds: int, *, is_full: bool) -> None:
        """Advance the store's clock, if anything waits for its deletion."""
        seconds = await self._sweep_rows(seconds, is_full=is_full)
        state = self._host.state()
        if not stored.segments(state):
            return
        index = state.index
        plan = partial(rules.plan_member_sweep, clock=stored.clock(state) + seconds, delay=self._delay, is_full=is_full)
        masks = await self._workers.on_thread(plan, list(stored.segments(state).values()))
        if masks and seconds:
            await self._host.propose(DataSweep(seconds=seconds))
        for segment, mask in masks.items():
            if mask and not (segment.is_in_bucket and len(self._host.state().rows(GARBAGE)) >= MAX_GARBAGE):
                with suppress(Unreadable):
                    await self._sweep_members(segment, mask, index)
        if any(masks.values()):
            await self._sweep_rows(0, is_full=is_full)  # the index objects of empty segments

    async def _sweep_members(self, segment: Segment, mask: int, index: int) -> None:
        if segment.condition == "lost":
            unnamed = tuple((address, "") for address in segment.addresses(mask))
            await self._host.propose(DataSweep(decided_index=index, members=unnamed))
        elif not segment.condition:
            members = await self._copies.index.members(segment.id)
            expired = [chunk for chunk in members if has_member({segment.id: mask}, chunk.address)]
            await self._host.propose(rules.sweep_of(expired, index))

    async def _sweep_rows(self, seconds: int, *, is_full: bool) -> int:
        """Returns the seconds that the clock has not advanced."""
        while (plan := await self._plan(seconds, is_full=is_full)) and (seconds or plan.records or plan.chunks):
            await self._host.propose(plan)
            seconds = 0
            is_stuck = bool(plan.chunks) and plan.chunks[-1] in stored.chunks(self._host.state())
            if not plan.records and (len(plan.chunks) < rules.MAX_DELETIONS or is_stuck):
                break
        return seconds

    async def _plan(self, seconds: int, *, is_full: bool) -> DataSweep | None:
        state = self._host.state()
        index = state.index
        clock = stored.clock(state) + seconds
        records = list(stored.records(state).values())
        chunks = list(stored.chunks(state).values())
        rows = list(histories(state).values())
        overflowing = set(state.rows(OVERFLOWS))
        plan = await self._workers.on_thread(
            lambda: rules.plan_sweep(
                records, chunks, rows, overflowing, clock=clock, delay=self._delay, is_full=is_full
            )
        )
        if is_full and (spare := await self._workers.on_thread(stored.spare_records, records)):
            plan = plan or DataSweep()
            plan = replace(plan, records=(*plan.records, *spare)[: rules.MAX_DELETIONS])
        return None if plan is None else replace(plan, decided_index=index, seconds=seconds)

    async def empty_garbage(self) -> None:
        """Delete the queued objects, except those that a restored segment names again."""
        for batch in batches(list(self._host.state().rows(GARBAGE)), DELETIONS):
            for names in by_space(batch):
                with suppress(Unreadable):
                    await asyncio.gather(*map(self._delete, await self._copies.index.unknown(names)))
                    await self._host.propose(DataSweep(deleted=tuple(names)))

    async def _delete(self, name: str) -> None:
        await self._copies.in_bucket(lambda bucket: bucket.delete(name))
