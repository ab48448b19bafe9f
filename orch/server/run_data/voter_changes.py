"""The leader's guard of membership changes: run data reaches the new voters first."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager
from typing import Final, final

from orch.core.raft.membership import members
from orch.core.raft.messages import Change, ChangeKind
from orch.core.run_data import protocol, rules
from orch.core.run_data.rules import Voters
from orch.core.state.run_data import stored
from orch.model.errors import (
    Conflict,
    CopiesPending,
    SystemFailure,
)
from orch.model.run_data.stored import Chunk, DataSweep
from orch.server.run_data.copies import Copies
from orch.server.run_data.durability import Durability, size_text
from orch.server.run_data.host import Host, Workers
from orch.server.run_data.tours import all_on_disks
from orch.task.pasting import shell_word

log: Final = logging.getLogger("orch.rundata")

MAX_NAMED: Final = 5


@final
class VoterChanges:
    """Keeps the invariant of `durability.py`."""

    def __init__(self, host: Host, workers: Workers, copies: Copies, durability: Durability) -> None:
        self._host = host
        self._workers = workers
        self._copies = copies
        self._index = copies.index
        self._durability = durability

    @asynccontextmanager
    async def changing(self, change: Change, *, accepts_loss: bool) -> AsyncIterator[None]:
        """Enclose the write of a membership change; one at a time. Raises: CopiesPending, Conflict."""
        groups = rules.groups_after(tuple(self._host.conf().voters), change)
        self._durability.next_groups = groups
        try:
            if groups and stored.chunks(self._host.state()):
                await self._host.propose(DataSweep())  # the commits that were checked earlier are now applied
                await self._copy_for(change, groups, accepts_loss=accepts_loss)
            if change.kind is not ChangeKind.ADD_VOTER and change.server in members(self._host.conf()):
                await self._check_last_copies(change.server, accepts_loss=accepts_loss)
        except BaseException:
            self._durability.next_groups = ()
            raise
        try:
            yield
        except Conflict:  # after any other error, the change may still be committed
            self._durability.next_groups = ()
            raise
        self._durability.next_groups = ()

    async def _pages(self, *, accepts_loss: bool) -> AsyncIterator[list[Chunk]]:
        try:
            async for page in all_on_disks(self._host, self._index, skips_unreadable=accepts_loss):
                yield page
        except SystemFailure as error:
            raise CopiesPending(str(error)) from None

    async def _copy_for(self, change: Change, groups: Sequence[Voters], *, accepts_loss: bool) -> None:
        done = 0
        async for page in self._pages(accepts_loss=accepts_loss):
            wanted = list(filter(rules.is_replicated, page))
            short, _ = await self._durability.spread(wanted, groups)
            done += sum(chunk.size for chunk in wanted)
            if short:
                left = max(self._replicated_bytes() - done, 0) + sum(chunk.size for chunk in short)
                raise CopiesPending(
                    f"the change of server {change.server} waits until run data is copied: at most "
                    f"{left / (1 << 20):.1f} MiB are left"
                )

    def _replicated_bytes(self) -> int:
        """At most."""
        state = self._host.state()
        size = sum(row.size for row in stored.chunks(state).values() if rules.is_replicated(row))
        return size + sum(one.size_of(one.mask) for one in stored.segments(state).values() if not one.is_in_bucket)

    async def _check_last_copies(self, leaving: int, *, accepts_loss: bool) -> None:
        """A chunk that no other server has is known to be lost only if the leaving server says that it has none."""
        staying = [server for server in members(self._host.conf()) if server != leaving]
        unknown: list[Chunk] = []
        is_reachable = True
        async for page in self._pages(accepts_loss=accepts_loss):
            used = [chunk for chunk in page if chunk.references]
            unique = await self._held_by_none(used, staying) if used else []
            if unique and is_reachable:
                lacking = await self._durability.survey(unique, [leaving], bool)
                is_reachable = leaving in lacking
                if is_reachable and len(lacking[leaving]) < len(unique):
                    raise CopiesPending(f"server {leaving} has the only copy of some run data, which is being copied")
            unknown += await self._only_suspects(unique, leaving, staying) if is_reachable else unique
        if not unknown:
            return
        records = list(stored.records(self._host.state()).values())
        losses = await self._workers.on_thread(rules.lost_records, records, unknown)
        condition = "cannot read some of its chunks" if is_reachable else "is unreachable"
        suggestion = "check that server's disk" if is_reachable else "start that server"
        problem = f"server {leaving} {condition}, and may have the only copy of {size_text(unknown)} of run data"
        problem += f" ({_owners(losses)})"
        if not accepts_loss:
            raise Conflict(
                f"{problem}: {suggestion}, and repeat the command. If its disk is gone for good, "
                f"`orch operator raft remove-peer -force -peer-id={shell_word(leaving)}` gives up the data"
            )
        log.warning("%s, which is given up", problem)
        self._copies.lost.update((chunk.key, chunk) for chunk in unknown)  # otherwise commits would rely on the members

    async def _only_suspects(self, wanted: Sequence[Chunk], leaving: int, staying: Sequence[int]) -> list[Chunk]:
        """The chunks of which only the leaving server has a file. The file may be intact, although it reads badly."""
        if not wanted:
            return []
        own = await self._durability.survey(wanted, [leaving], bool, counts_suspects=True)
        if not (held := [at for at in range(len(wanted)) if at not in own.get(leaving, ())]):
            return []
        others = await self._durability.survey(
            wanted, staying, lambda lacking: not rules.nowhere(held, lacking), counts_suspects=True
        )
        return [wanted[at] for at in rules.nowhere(held, others)]

    async def _held_by_none(self, wanted: Sequence[Chunk], servers: Sequence[int]) -> list[Chunk]:
        positions = range(len(wanted))
        lacking = await self._durability.survey(wanted, servers, lambda lacking: not rules.nowhere(positions, lacking))
        return [wanted[position] for position in rules.nowhere(positions, lacking)]


def _owners(losses: Iterable[protocol.LostRecord]) -> str:
    names = sorted({f"{loss.namespace}/{loss.job_id}" if loss.job_id else "job history" for loss in losses})
    more = f" and {len(names) - MAX_NAMED} more" if len(names) > MAX_NAMED else ""
    return ", ".join(names[:MAX_NAMED]) + more
