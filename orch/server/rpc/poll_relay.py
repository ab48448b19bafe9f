"""In a large fleet, a follower holds its nodes' polls, so that an idle node costs the leader no call.

The follower sends the leader the heartbeats in batches, and holds one long poll for the nodes whose allocations have
changed. It responds to a node only to say that nothing changed, and only if the current leader has confirmed that
heartbeat. Every other poll is forwarded, as in a small fleet: for a change, an error, or any doubt about the leader.
When many polls must be forwarded together, they take turns (`common/rpc/wakeups.py`), and their heartbeats continue
meanwhile.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import Final, final

from msgspec.structs import replace

from orch.common.protocols.messages import NodeWork, PollNode
from orch.common.protocols.to_server import (
    POLL_NODE,
    REGISTER_NODE,
    RELAY_HEARTBEATS,
    REPORT_ALLOCS,
    REPORT_CACHES,
    WATCH_NODES,
)
from orch.common.protocols.watch_messages import NodeChanges, WatchNodes
from orch.common.rpc.wakeups import Wakeups
from orch.common.tasks import end_tasks
from orch.model.errors import OrchError
from orch.server.consensus.replica import Replica
from orch.server.rpc.router import Router

SHORTEST_WAIT_MS: Final = 2_500
"""A shorter poll is forwarded: its node is looking for a server, or has a short `stop_on_client_after`."""
GATHER_SECONDS: Final = 0.25
"""Between two batches of heartbeats. Polls also end at this period: calls that come together cost less CPU."""
FULL_GATHER_NODES: Final = 10_000
"""From this size on, the same period applies to forwarded calls. A smaller fleet has a shorter period in proportion."""
GATHERED: Final = frozenset({REGISTER_NODE.name, REPORT_ALLOCS.name, REPORT_CACHES.name})
MAX_BATCH: Final = 500
BATCH_SECONDS: Final = 5.0
WATCH_MS: Final = 5_000
WATCH_SECONDS: Final = WATCH_MS / 1000 + 3.0
OUTAGE_SECONDS: Final = 5.0
"""How long polls are held without a leader."""
RETRY_SECONDS: Final = 0.1


@dataclass(slots=True, eq=False)
class _Held:
    """A poll that this server holds. Times are in event loop time."""

    request: PollNode
    arrived: float
    is_quiet: asyncio.Future[bool]
    """Completes with True to respond that nothing changed, and with False to forward the poll."""
    timer: asyncio.TimerHandle | None = None
    confirmed_by: str = ""
    """The epoch of the leader that has recorded the heartbeat."""
    ttl_ms: int = 0
    is_unsure: bool = False
    """A new leader cannot tell whether the node knows of all deletions. That is no reason to wake a whole fleet."""

    def aged(self) -> PollNode:
        return replace(self.request, age_ms=int((asyncio.get_running_loop().time() - self.arrived) * 1000))


@final
class PollRelay:
    """One server's held polls. A server that becomes the leader holds them to their end, and takes no more."""

    def __init__(self, replica: Replica, router: Router, wakeups: Wakeups) -> None:
        self._replica = replica
        self._router = router
        self._wakeups = wakeups
        self._held: dict[str, _Held] = {}
        self._unsent: dict[str, _Held] = {}
        self._leader = NodeChanges()
        """The leader's last response; without an epoch while no leader relays."""
        self._changed: dict[str, int] = {}
        """The index of each node's last change under that leader. A change may precede the node's next poll."""
        self._is_connected = False
        self._forward_at = 0.0
        self._watching: asyncio.Task[None] | None = None
        self._sending: asyncio.Task[None] | None = None

    def __len__(self) -> int:
        return len(self._held)

    @property
    def is_active(self) -> bool:
        """Whether this server holds new polls."""
        return bool(self._leader.epoch) and self._is_wanted()

    def _is_wanted(self) -> bool:
        return not self._replica.is_leader and self._replica.store.snapshot().node_count() >= self._replica.large_fleet

    def check(self) -> None:
        """Offer the leader to relay, if the fleet is large. Call every few seconds."""
        if self._is_wanted() and (self._watching is None or self._watching.done()):
            self._watching = asyncio.create_task(self._watch())

    async def close(self) -> None:
        """Stop, and forward the held polls."""
        await end_tasks(task for task in (self._watching, self._sending) if task is not None)
        for held in tuple(self._held.values()):
            self._release(held)

    async def poll(self, payload: bytes) -> bytes:
        """Serve an encoded `POLL_NODE`. Raises: the leader's error, NoLeader, Timeout."""
        request = POLL_NODE.decode_request(payload)
        if request.wait_ms < SHORTEST_WAIT_MS:
            await self.gather()
            return await self._router.handle(POLL_NODE.name, payload)
        held = self._hold(request)
        if self._has_change(request):
            self._forward_in_turn(held, is_urgent=True)
        try:
            is_quiet = await held.is_quiet
        finally:
            self._release(held)
        if not is_quiet:
            return await self._router.handle(POLL_NODE.name, POLL_NODE.encode_request(held.aged()))
        leader = self._leader
        work = NodeWork(
            ttl_ms=held.ttl_ms,
            servers=leader.servers,
            relays=leader.relays,
            leader_epoch=leader.epoch,
            nodes=self._replica.store.snapshot().node_count(),
        )
        return POLL_NODE.encode_response(work)

    def gathers(self, method: str) -> bool:
        """Whether a call of this method must pass `gather`."""
        return method in GATHERED and self.is_active

    async def gather(self) -> None:
        """Delay a call that is about to be forwarded, if another call was just forwarded.

        The delayed calls share one Ray call to the leader, and their writes share one round of replication.
        """
        now = asyncio.get_running_loop().time()
        if now > self._forward_at:
            share = min(self._replica.store.snapshot().node_count() / FULL_GATHER_NODES, 1.0)
            self._forward_at = max(now, self._forward_at + share * GATHER_SECONDS)
        await asyncio.sleep(self._forward_at - now)

    # --- held polls --------------------------------------------------------------------------------------------------

    def _has_change(self, request: PollNode) -> bool:
        return self._changed.get(request.node_id, 0) > request.index

    def _hold(self, request: PollNode) -> _Held:
        if (earlier := self._held.get(request.node_id)) is not None:
            self._release(earlier)
        loop = asyncio.get_running_loop()
        held = self._held[request.node_id] = _Held(request, loop.time(), loop.create_future())
        self._end_after(held, request.wait_ms)
        self._queue((held,))
        return held

    def _end_after(self, held: _Held, wait_ms: int) -> None:
        if held.timer is not None:
            held.timer.cancel()
        end = held.arrived + wait_ms / 1000
        held.timer = asyncio.get_running_loop().call_at(end - end % GATHER_SECONDS, self._end_wait, held)

    def _end_wait(self, held: _Held) -> None:
        self._release(held, is_quiet=self._is_confirmed(held) and not held.is_unsure)

    def _is_confirmed(self, held: _Held) -> bool:
        return self._is_connected and held.confirmed_by == self._leader.epoch

    def _forward_in_turn(self, held: _Held, *, is_urgent: bool) -> None:
        if not held.is_quiet.done():
            self._wakeups.add(held.request.node_id, partial(self._release, held), is_urgent=is_urgent)

    def _release(self, held: _Held, *, is_quiet: bool = False) -> None:
        """Stop holding a poll. Idempotent."""
        node_id = held.request.node_id
        if self._held.get(node_id) is held:
            del self._held[node_id]
            self._unsent.pop(node_id, None)
            if not is_quiet:  # otherwise the node's next poll inherits the turn
                self._wakeups.discard(node_id)
        if held.timer is not None:
            held.timer.cancel()
        if not held.is_quiet.done():
            held.is_quiet.set_result(is_quiet)

    # --- heartbeats --------------------------------------------------------------------------------------------------

    def _queue(self, polls: Iterable[_Held]) -> None:
        self._unsent.update((held.request.node_id, held) for held in polls)
        if self._unsent and (self._sending is None or self._sending.done()):
            self._sending = asyncio.create_task(self._send_batches())

    async def _send_batches(self) -> None:
        while self._unsent:
            batch = [self._unsent.pop(node_id) for node_id in list(islice(self._unsent, MAX_BATCH))]
            await self._send(batch)
            await asyncio.sleep(GATHER_SECONDS)

    async def _send(self, batch: list[_Held]) -> None:
        try:
            async with asyncio.timeout(BATCH_SECONDS):
                heard = await self._router.call(RELAY_HEARTBEATS, tuple(map(self._heartbeat, batch)))
        except OrchError, TimeoutError:
            self._give_up(batch)
            return
        for position in heard.unsure:
            batch[position].is_unsure = True
        for held, ttl_ms in zip(batch, heard.ttl_ms, strict=True):
            if ttl_ms is None:
                self._forward_in_turn(held, is_urgent=False)
                continue
            held.confirmed_by = heard.epoch
            held.ttl_ms = ttl_ms
            if ttl_ms < held.request.wait_ms:
                self._end_after(held, ttl_ms)

    def _heartbeat(self, held: _Held) -> PollNode:
        """A change for which the node already awaits its turn must not keep the leader from confirming."""
        request = held.aged()
        if self._has_change(request):
            return replace(request, index=self._changed[request.node_id])
        return request

    def _give_up(self, polls: Iterable[_Held]) -> None:
        """No leader responds. A node whose heartbeat no leader has recorded is close to its deadline."""
        for held in polls:
            if held.confirmed_by:
                self._forward_in_turn(held, is_urgent=False)
            else:
                self._release(held)

    # --- changes -----------------------------------------------------------------------------------------------------

    async def _watch(self) -> None:
        """Follow the leader's changes until an outage, or until this server has no more to relay."""
        clock = asyncio.get_running_loop().time
        connected_at = clock()
        try:
            while (self._held or self._is_wanted()) and clock() < connected_at + OUTAGE_SECONDS:
                was_connected = self._is_connected
                self._is_connected = await self._fetch_changes()
                if self._is_connected or was_connected:
                    connected_at = clock()
                if not self._is_connected:
                    await asyncio.sleep(RETRY_SECONDS)
        finally:
            self._is_connected = False
            self._leader = NodeChanges()
            self._give_up(tuple(self._held.values()))

    async def _fetch_changes(self) -> bool:
        """Returns whether a leader responded."""
        wait_ms = WATCH_MS if self._is_connected else 0
        request = WatchNodes(
            server=self._router.id, epoch=self._leader.epoch, index=self._leader.index, wait_ms=wait_ms
        )
        try:
            async with asyncio.timeout(WATCH_SECONDS):
                changes = await self._router.call(WATCH_NODES, request)
        except OrchError, TimeoutError:
            return False
        self._apply(changes)
        return True

    def _apply(self, changes: NodeChanges) -> None:
        if changes.epoch != self._leader.epoch:
            self._changed.clear()
            self._queue(held for held in self._held.values() if held.confirmed_by != changes.epoch)
        self._leader = changes
        self._changed.update(changes.changed)
        for node_id in changes.changed:
            held = self._held.get(node_id)
            if held is not None and self._has_change(held.request):
                self._forward_in_turn(held, is_urgent=True)
