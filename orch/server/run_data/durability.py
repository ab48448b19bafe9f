"""The leader's checks of copies.

The invariant: every chunk of a committed record is in the bucket, or on a quorum of the present voters. A commit checks
that for the new chunks, and a membership change for all chunks. While a change is under way, commits must satisfy the
voters from before and after the change.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final, final

from orch.core.raft.membership import members
from orch.core.run_data import protocol, rules
from orch.core.run_data.rules import Lacking, Voters
from orch.core.state.run_data import stored
from orch.model.errors import (
    NoLeader,
    OrchError,
    Unavailable,
)
from orch.model.run_data.segments import STRIDE
from orch.model.run_data.stored import Chunk
from orch.server.run_data.copies import Copies
from orch.server.run_data.host import SURVEY_SECONDS, Host, Workers

FETCH_SECONDS: Final = 2.0
"""How long a check waits for missing copies. The copying continues afterwards."""
SEEN_SECONDS: Final = 600.0
"""How long the leader trusts that the bucket still has an object."""


@final
class Durability:
    """Methods raise SystemFailure."""

    def __init__(self, host: Host, workers: Workers, copies: Copies) -> None:
        self._host = host
        self._workers = workers
        self._copies = copies
        self.next_groups: tuple[Voters, ...] = ()
        """Set during a membership change."""
        self._verified: set[str] = set()
        self._seen: set[str] = set()
        self._seen_until = 0.0

    def term(self) -> int:
        if not (term := self._host.leading_term()):
            raise NoLeader
        return term

    def _groups(self) -> tuple[Voters, ...]:
        return tuple(self._host.conf().voters), *self.next_groups[:1]

    async def checked[T](self, check: Callable[[Sequence[Voters]], Awaitable[T]]) -> T:
        """Repeat a check until the leadership and the voters have held still. Propose at once afterwards."""
        while True:
            term = self.term()
            groups = self._groups()
            result = await check(groups)
            if term == self.term() and set(self._groups()) <= set(groups):
                return result

    def doubted(self, masks: Mapping[int, int]) -> dict[int, int]:
        """Of these members, those whose copies must be looked for. The paced check watches over the others."""
        segments = stored.segments(self._host.state())
        with_losses = {chunk.address // STRIDE for chunk in self._copies.lost.values()} if masks else ()
        doubted = {}
        for segment_id, mask in masks.items():
            segment = segments.get(segment_id)
            if segment is None or segment_id in with_losses or (self.next_groups and not segment.is_in_bucket):
                doubted[segment_id] = mask
            elif unchecked := mask & ~segment.checked_mask:
                doubted[segment_id] = unchecked
        return doubted

    async def count_absent(self, wanted: Sequence[Chunk], groups: Sequence[Voters]) -> int:
        """The number of chunks without a copy. If that is 0, all chunks are durable."""
        count = len(await self._absent_from_bucket([chunk for chunk in wanted if chunk.is_in_bucket]))
        short, absent = await self.spread([chunk for chunk in wanted if not chunk.is_in_bucket], groups)
        if short:
            raise Unavailable(f"{size_text(short)} of run data is not on a quorum of servers yet")
        return count + len(absent)

    async def surely_absent(self, wanted: Sequence[Chunk]) -> list[Chunk]:
        """As `absent`, but servers that do not respond cannot make a durable chunk look absent."""
        in_bucket = [chunk for chunk in wanted if chunk.is_in_bucket]
        on_disks = [chunk for chunk in wanted if not chunk.is_in_bucket]
        absent = await self.absent(in_bucket) if self._copies.has_bucket else in_bucket
        if on_disks:
            voters = tuple(self._host.conf().voters)
            lacking = await self.survey(on_disks, voters, lambda _: False, counts_suspects=True)
            if not rules.is_quorum(lacking, voters):
                raise Unavailable(f"only {len(lacking)} of {len(voters)} servers have said what run data they have")
            absent += [on_disks[position] for position in rules.nowhere(range(len(on_disks)), lacking)]
        return absent

    async def _unverified(self, wanted: Sequence[Chunk]) -> list[Chunk]:
        """An object in a cloud has its name before its writer has verified the object, and that writer may be gone."""
        if not self._copies.is_in_cloud:
            return []
        uncommitted = [chunk for chunk in wanted if not chunk.references and chunk.hold == "upload"]
        verified = self._verified
        await self._copies.verify_in_bucket(uncommitted, into=verified)
        return [chunk for chunk in uncommitted if chunk.name not in verified]

    async def absent(self, wanted: Sequence[Chunk]) -> list[Chunk]:
        """The chunks of which no copy is known. A single copy is enough, because the commit spreads that copy."""
        in_bucket = [chunk for chunk in wanted if chunk.is_in_bucket]
        self._seen.difference_update(chunk.name for chunk in in_bucket)
        absent = await self._absent_from_bucket(in_bucket)
        absent_names = {chunk.name for chunk in absent}
        absent += await self._unverified([chunk for chunk in in_bucket if chunk.name not in absent_names])
        if on_disks := [chunk for chunk in wanted if not chunk.is_in_bucket]:
            voters = tuple(self._host.conf().voters)
            committed = [position for position, chunk in enumerate(on_disks) if chunk.references]

            def is_enough(lacking: Lacking) -> bool:
                return rules.is_quorum(lacking, voters) and not rules.nowhere(committed, lacking)

            lacking = await self.survey(on_disks, voters, is_enough)
            absent += [on_disks[position] for position in rules.nowhere(range(len(on_disks)), lacking)]
        return absent

    async def _absent_from_bucket(self, wanted: Sequence[Chunk]) -> list[Chunk]:
        """Remembers what it has seen, so that a large commit that timed out gets further when it is repeated."""
        if (now := asyncio.get_running_loop().time()) > self._seen_until:
            self._seen = set()
            self._verified = set()
            self._seen_until = now + SEEN_SECONDS
        self._seen.difference_update(chunk.name for chunk in wanted if chunk.key in self._copies.lost)
        unseen = [chunk for chunk in wanted if chunk.name not in self._seen or chunk.name in self._copies.suspects]
        absent = await self._copies.absent_from_bucket(unseen)
        self._seen |= {chunk.name for chunk in unseen} - {chunk.name for chunk in absent}
        return absent

    async def spread(self, wanted: Sequence[Chunk], groups: Sequence[Voters]) -> tuple[list[Chunk], list[Chunk]]:
        """Have chunks copied to a quorum of each group. Returns those that still lack copies, and those without any."""
        if not wanted:
            return [], []

        def is_enough(lacking: Lacking) -> bool:
            return not rules.not_durable(len(wanted), lacking, groups)

        def may_stop(lacking: Lacking) -> bool:
            has_quorums = all(rules.is_quorum(lacking, voters) for voters in groups)
            return has_quorums and not rules.nowhere(rules.not_durable(len(wanted), lacking, groups), lacking)

        lacking = await self.survey(wanted, members(self._host.conf()), may_stop)
        short = rules.not_durable(len(wanted), lacking, groups)
        absent = set(rules.nowhere(short, lacking))
        if not rules.is_quorum(lacking, tuple(self._host.conf().voters)):
            absent = set()
        if len(short) > len(absent):
            servers = sorted({server for voters in groups for server in voters})
            lacking = await self.survey(wanted, servers, is_enough, FETCH_SECONDS)
            short = rules.not_durable(len(wanted), lacking, groups)
        return [wanted[at] for at in short if at not in absent], [wanted[at] for at in short if at in absent]

    async def survey(
        self,
        wanted: Sequence[Chunk],
        servers: Iterable[int],
        is_enough: Callable[[Lacking], bool],
        fetch: float = 0.0,
        *,
        counts_suspects: bool = False,
    ) -> Lacking:
        request = protocol.Survey(chunks=tuple(wanted), fetch=fetch, counts_suspects=counts_suspects)
        asked = {
            server: self._workers.spawn(self._host.call(server, protocol.SURVEY, request, SURVEY_SECONDS))
            for server in servers
        }
        lacking: dict[int, set[int]] = {}
        while asked and not is_enough(lacking):
            await asyncio.wait(asked.values(), return_when=asyncio.FIRST_COMPLETED)
            for server in [server for server, task in asked.items() if task.done()]:
                with suppress(OrchError):
                    lacking[server] = set(asked.pop(server).result())
        return lacking


def size_text(chunks: Iterable[Chunk]) -> str:
    return f"{sum(chunk.size for chunk in chunks) / (1 << 20):.1f} MiB"
