"""The leader's RPC receiver for nodes: registration, heartbeats, allocation polling and status updates.

A node's first poll returns all its allocations, and later polls return changes. A poll wakes when the servers change
an allocation, not when the node's own update does. A replacement is withheld until its predecessor has stopped.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final, Protocol

from msgspec.structs import replace

from orch.common.clock import Clock, Ids
from orch.common.protocols import to_server
from orch.common.protocols.messages import LeaveNode, NodeResponse, NodeWork, PollNode, RegisterNode, ReportAllocs
from orch.common.protocols.watch_messages import HeardNodes
from orch.common.rpc.ordering import WriteOrder
from orch.core.raft.membership import members
from orch.core.state.workloads.purged_allocs import stopped_on
from orch.core.watchers import clients, nodes, upgrade
from orch.core.watchers.gc import MAX_IDS
from orch.core.watchers.heartbeats import Heartbeats
from orch.core.watchers.successors import Successors
from orch.model.allocs.alloc import PENDING, UNKNOWN, Allocation
from orch.model.command import (
    AllocClientUpdate,
    Event,
    PurgedAllocsRelease,
    ServiceRegistrationDeleteByID,
    ServiceRegistrationUpsert,
    StateRestore,
)
from orch.model.command_base import Command
from orch.model.errors import Conflict, Forbidden, NoLeader, NotFound, UserError
from orch.model.jobs.job import Job
from orch.model.nodes.node import READY, DrainStrategy, Node
from orch.model.scheduling.bundle import NodeAllocs
from orch.server.consensus.replica import Replica
from orch.server.leader.change_feed import ChangeFeed
from orch.server.leader.rejections import PlanRejections

MILLISECOND: Final = 1_000_000
MAX_GONE: Final = 4096
"""How many deleted allocations are tracked per node; beyond that the node gets a full list."""
PURGE_POLL_MS: Final = 250
"""The longest poll of a node with purged allocations: its next poll tells whether they have stopped."""

BeforeEnds = Callable[[str, Sequence[Allocation]], Awaitable[None]]
"""Gets a node's ID and its updates before they are stored, and may mark the allocations that end for replacement."""


class Listener(Protocol):
    """Is notified when a node's allocations change."""

    def ring(self, index: int) -> None:
        """The allocations changed at this state index."""


class _Caller:
    """A polling node. Deletions of its allocations are tracked from index `known_from`."""

    __slots__ = ("_feed", "_node_id", "changed", "gone", "known_from", "news", "surely_changed")

    def __init__(self, node_id: str, feed: ChangeFeed, known_from: int) -> None:
        self._node_id = node_id
        self._feed = feed
        self.changed = 0
        self.surely_changed = 0
        """Below `changed` if the last writes of earlier terms were the node's own reports, or garbage collection."""
        self.known_from = known_from
        self.gone: list[tuple[int, str]] = []
        self.news = asyncio.Event()

    def forget(self, index: int, alloc_id: str) -> None:
        """Record the deletion of an allocation."""
        self.gone.append((index, alloc_id))
        if len(self.gone) > MAX_GONE:
            self.known_from = self.gone[MAX_GONE // 2][0]
            del self.gone[: MAX_GONE // 2 + 1]

    def gone_since(self, index: int) -> tuple[str, ...] | None:
        """IDs of the allocations deleted after an index; None if the record is incomplete."""
        return None if index < self.known_from else tuple(alloc_id for at, alloc_id in self.gone if at > index)

    def ring(self, index: int) -> None:
        self.changed = index
        self.surely_changed = index
        self.news.set()
        self._feed.add(self._node_id, index)


class NodeRPC:
    """Serves node agents during one leadership term."""

    def __init__(
        self,
        replica: Replica,
        heartbeats: Heartbeats,
        *,
        clock: Clock,
        ids: Ids,
        refusals: PlanRejections,
        before_ends: BeforeEnds,
        leader_epoch: str = "",
    ) -> None:
        self._replica = replica
        self._heartbeats = heartbeats
        self._clock = clock
        self._ids = ids
        self._rejections = refusals
        self._before_ends = before_ends
        self._epochs: dict[str, int] = {}
        self._leader_epoch = leader_epoch or ids()
        self._order = WriteOrder(self._leader_epoch)
        self.feed = ChangeFeed(replica, self._leader_epoch)
        self._callers: dict[str, _Caller] = {}
        self._listeners: dict[str, Listener] = {}
        self._successors = Successors()
        self._is_over = False

    def close(self) -> None:
        """Leadership is lost: waiting polls fail, and the nodes retry with the next leader."""
        self._is_over = True
        self.feed.close()
        for caller in self._callers.values():
            caller.news.set()

    def applied(self, events: tuple[Event, ...]) -> None:
        """Wake the nodes whose allocations the servers changed."""
        for event in events:
            for node_id in self._successors.wake(event):
                if node_id in self._listeners:
                    self._listeners[node_id].ring(event.index)
            if event.topic == "Node" and event.deleted:
                self.feed.forget(event.key)
            if event.topic != "Allocation":
                continue
            alloc: Allocation = event.payload
            if event.deleted and (caller := self._callers.get(alloc.node_id)):
                caller.forget(event.index, alloc.id)
            if (alloc.alloc_modify_index == event.index or event.deleted) and alloc.node_id in self._listeners:
                self._listeners[alloc.node_id].ring(event.index)

    async def register(self, request: RegisterNode) -> NodeResponse:
        """Register a node, or update its fingerprint."""
        node = request.node
        self._check_epoch(node.id, request.epoch)
        snapshot, now = self._replica.store.snapshot(), self._clock.now()
        upgrade.check_node(node, snapshot)
        commands = nodes.register(snapshot, node, now=now, ids=self._ids)
        if not self._order.admit(node.id, request.epoch, request.stamp, is_new_node=snapshot.node(node.id) is None):
            return self._order.rejection
        if request.is_back and nodes.awaits_return(snapshot.node(node.id)):
            commands += nodes.update_drain(snapshot, node.id, None, now=now, ids=self._ids, mark_eligible=True)
        index = await self._write(commands)
        return NodeResponse(index=index, ttl_ms=self._hear(node.id))

    async def leave(self, request: LeaveNode) -> bool:
        """Drain a node whose host is leaving; returns whether the node was eligible."""
        self.check(request.node_id, request.secret_id, request.epoch)
        snapshot = self._replica.store.snapshot()
        how = DrainStrategy(deadline=request.how.deadline, ignore_system_jobs=request.how.ignore_system_jobs)
        commands, was_eligible = nodes.leave(snapshot, request.node_id, how, now=self._clock.now(), ids=self._ids)
        await self._write(commands)
        return was_eligible

    def expect_restart(self, node_id: str) -> None:
        """An operator is about to restart the node's agent, which may take longer than a heartbeat TTL."""
        self._heartbeats.expect_restart(node_id, now=self._clock.now())

    async def poll(self, request: PollNode) -> NodeWork:
        """A heartbeat and a blocking query for the node's allocations."""
        ttl, is_ready = self.hear(request)
        if not is_ready:
            await self.make_ready(request.node_id)
        caller = self._caller(request.node_id)
        longest = ttl
        if request.node_id in self._replica.store.snapshot().purged_allocs():
            await self.release_purged((request.node_id,), request.index, request.stopping)
            longest = PURGE_POLL_MS if request.stopping else ttl
        deadline = asyncio.get_running_loop().time() + (min(request.wait_ms, longest) - request.age_ms) / 1000
        while caller.changed <= request.index:
            if self._is_over:
                raise NoLeader
            remaining = deadline - asyncio.get_running_loop().time()
            if remaining <= 0:
                return self._work(ttl)
            caller.news.clear()
            try:
                await asyncio.wait_for(caller.news.wait(), remaining)
            except TimeoutError:
                continue
        is_restored = 0 < request.index < self._replica.store.restored
        gone = None if is_restored else caller.gone_since(request.index)
        return replace(
            self._work(ttl), allocs=self._allocs(request.node_id, request.index, gone), is_restored=is_restored
        )

    def hear_all(self, polls: Sequence[PollNode]) -> HeardNodes:
        """Record the heartbeats of the polls that a follower holds. Later changes of their nodes are in the `feed`."""
        ttls = tuple(map(self._hear_held, polls))
        unsure = tuple(
            position
            for position, poll in enumerate(polls)
            if ttls[position] is not None and self._callers[poll.node_id].changed > poll.index
        )
        return HeardNodes(epoch=self._leader_epoch, ttl_ms=ttls, unsure=unsure)

    def _hear_held(self, request: PollNode) -> int | None:
        """The next TTL in ms; None if `poll` has more to do than to wait."""
        try:
            ttl, is_ready = self.hear(request)
        except UserError:
            return None
        has_change = self._caller(request.node_id).surely_changed > request.index
        has_purged = request.node_id in self._replica.store.snapshot().purged_allocs()
        return ttl if is_ready and not (has_change or has_purged) else None

    def _caller(self, node_id: str) -> _Caller:
        caller = self._callers.get(node_id)
        if caller is None:
            caller = self._callers[node_id] = _Caller(node_id, self.feed, self._replica.store.snapshot().index)
            caller.changed = self.listen(node_id, caller)
            caller.surely_changed = min(caller.changed, self._last_order(node_id))
        return caller

    def _last_order(self, node_id: str) -> int:
        """An index from which on the servers have asked the node for nothing. A pending allocation may be withheld."""
        snapshot = self._replica.store.snapshot()
        allocs = snapshot.allocs_by_node(node_id)
        if any(alloc.client_status == PENDING for alloc in allocs):
            return snapshot.index
        return max((self._replica.store.restored, *(alloc.alloc_modify_index for alloc in allocs)))

    def _work(self, ttl_ms: int) -> NodeWork:
        return NodeWork(
            ttl_ms=ttl_ms,
            servers=members(self._replica.core.member.conf),
            relays=self.feed.relays(),
            leader_epoch=self._leader_epoch,
            nodes=self._replica.store.snapshot().node_count(),
        )

    async def report(self, request: ReportAllocs) -> NodeResponse:
        """Write a node's allocation and service updates."""
        self.check(request.node_id, request.secret_id, request.epoch)
        await self._before_ends(request.node_id, request.allocs)  # no wait may separate the admission from the write
        if not self._order.admit(request.node_id, request.epoch, request.stamp):
            return self._order.rejection
        snapshot, now = self._replica.store.snapshot(), self._clock.now()
        if any(alloc.is_server_terminal for alloc in request.allocs):
            if any(isinstance(command, StateRestore) for command in self._replica.unapplied.values()):
                raise NoLeader  # the node retries, and the report is then checked against the restored state
            if self._replica.store.restored:
                request = replace(request, allocs=clients.without_undone_stops(snapshot, request.allocs))
        updates = clients.update_allocs(
            snapshot, request.node_id, request.allocs, now=now, ids=self._ids, after_restore=request.after_restore
        )
        self._note_strange(request, updates)
        return NodeResponse(
            index=await self._write([*updates, *_services(request)]), ttl_ms=self._hear(request.node_id)
        )

    async def report_all(self, requests: Iterable[ReportAllocs]) -> dict[str, str]:
        """Write the updates of many nodes in one command. Returns the errors by node."""
        snapshot, now = self._replica.store.snapshot(), self._clock.now()
        rejected: dict[str, str] = {}
        updates: list[AllocClientUpdate] = []
        services: list[Command] = []
        for request in requests:
            try:
                self.check(request.node_id, request.secret_id, request.epoch)
                changes = clients.update_allocs(snapshot, request.node_id, request.allocs, now=now, ids=self._ids)
            except UserError as error:
                rejected[request.node_id] = str(error)
                self._rejections.note(to_server.REPORT_ALLOCS.name, error)
                continue
            self._note_strange(request, changes)
            updates += changes
            services += _services(request)
        await self._write([*clients.merge(updates), *services])
        return rejected

    # --- for agents with many nodes -----------------------------------------------------------------------------------

    def hear(self, request: PollNode) -> tuple[int, bool]:
        """Record a heartbeat; returns the next TTL in ms, and whether the node is ready.

        Raises: NotFound, Forbidden, Conflict.
        """
        node = self.check(request.node_id, request.secret_id, request.epoch)
        return self._hear(request.node_id, request.age_ms), node.status == READY

    async def release_purged(self, node_ids: Collection[str], synced: int, stopping: Collection[str] = ()) -> None:
        """Stop counting the purged allocations of nodes that know the state at `synced`, except those `stopping`."""
        snapshot, now = self._replica.store.snapshot(), self._clock.now()
        with_purged = node_ids if len(node_ids) == 1 else [one for one in snapshot.purged_allocs() if one in node_ids]
        ids = sorted(
            one for node in with_purged for one in stopped_on(snapshot, node, synced=synced, stopping=stopping)
        )
        parts = (tuple(ids[at : at + MAX_IDS]) for at in range(0, len(ids), MAX_IDS))
        await self._write(PurgedAllocsRelease(alloc_ids=part, time=now) for part in parts)

    def listen(self, node_id: str, listener: Listener) -> int:
        """Notify the listener when the node's allocations change; returns the index of their last change."""
        self._listeners[node_id] = listener
        snapshot = self._replica.store.snapshot()
        return snapshot.index if self._successors.resume(snapshot, node_id) else snapshot.node_allocs_index(node_id)

    def alloc_count(self, node_id: str) -> int:
        """How many allocations `changes` reads for the node."""
        return len(self._replica.store.snapshot().allocs_by_node(node_id))

    def changes(self, known: Mapping[str, int]) -> NodeAllocs:
        """The allocations of several nodes that the servers changed after each node's index in `known`."""
        snapshot = self._replica.store.snapshot()
        changed = (
            alloc
            for node_id, index in known.items()
            for alloc in snapshot.allocs_by_node(node_id)
            if alloc.alloc_modify_index > index or self._successors.may_lack(alloc, index)
        )
        allocs = self._successors.to_send(snapshot, changed)
        return NodeAllocs(index=snapshot.index, allocs=allocs, jobs=self._jobs(allocs))

    def _note_strange(self, request: ReportAllocs, taken: Iterable[AllocClientUpdate]) -> None:
        """Count reported allocations that do not belong to the node. Their updates are not written."""
        strange = len(request.allocs) - sum(len(update.alloc) for update in taken)
        if strange:
            text = f"node {request.node_id} reports {strange} allocation(s) that are not placed on it"
            self._rejections.count(to_server.REPORT_ALLOCS.name, "ForeignAllocation", text, strange)

    # --- helpers ---------------------------------------------------------------------------------------------------

    def _allocs(self, node_id: str, since: int, gone: tuple[str, ...] | None) -> NodeAllocs:
        """A node's changed and deleted allocations since an index; all allocations if the changes are unknown."""
        snapshot = self._replica.store.snapshot()
        if gone is None:
            allocs = self._successors.to_send(snapshot, snapshot.allocs_by_node(node_id))
            return NodeAllocs(index=snapshot.index, full=True, allocs=allocs, jobs=self._jobs(allocs))
        present = snapshot.present_allocs(node_id)
        pending = [one for one in present if one.client_status in (PENDING, UNKNOWN) and one.modify_index <= since]
        allocs = self._successors.to_send(snapshot, (*pending, *snapshot.changed_allocs(node_id, since)))
        changed = tuple(one for one in allocs if one.modify_index > since or self._successors.may_lack(one, since))
        return NodeAllocs(index=snapshot.index, allocs=changed, jobs=self._jobs(changed), removed=gone)

    def _jobs(self, allocs: Iterable[Allocation]) -> tuple[Job, ...]:
        """The job versions that the allocations refer to, without duplicates."""
        snapshot = self._replica.store.snapshot()
        named = {(alloc.namespace, alloc.job_id, alloc.job_version): alloc for alloc in allocs}
        return tuple(job for alloc in named.values() if (job := snapshot.job_of(alloc)) is not None)

    async def make_ready(self, node_id: str) -> None:
        """Mark a node ready after a heartbeat."""
        snapshot, now = self._replica.store.snapshot(), self._clock.now()
        if (node := snapshot.node(node_id)) is not None:
            upgrade.check_node(node, snapshot)
            await self._write(nodes.update_status(snapshot, node_id, READY, now=now, ids=self._ids))

    async def _write(self, commands: Iterable[Command]) -> int:
        written = [self._replica.offer(command) for command in commands]
        index = self._replica.store.snapshot().index
        for waiter in written:
            index = (await waiter).index
        return index

    def _hear(self, node_id: str, age_ms: int = 0) -> int:
        return self._heartbeats.hear(node_id, now=self._clock.now(), age=age_ms * MILLISECOND) // MILLISECOND

    def check(self, node_id: str, secret_id: str, epoch: int) -> Node:
        """Authenticate a node's agent. Raises: NotFound, Forbidden, Conflict."""
        node = self._replica.store.snapshot().node(node_id)
        if node is None:
            raise NotFound(f"node {node_id} is not registered")
        if node.secret_id != secret_id:
            raise Forbidden(f"the secret of node {node_id} does not match")
        self._check_epoch(node_id, epoch)
        return node

    def _check_epoch(self, node_id: str, epoch: int) -> None:
        """Reject an agent that was replaced: two incarnations must never both act for one host."""
        newest = self._epochs.get(node_id, 0)
        if epoch < newest:
            raise Conflict(f"node {node_id} has a newer agent (epoch {newest}); this agent (epoch {epoch}) must stop")
        if epoch > newest > 0:
            self._heartbeats.end_restart(node_id)
        if epoch > newest:
            self._epochs[node_id] = epoch


def _services(request: ReportAllocs) -> Iterator[Command]:
    """The service registrations and deregistrations of the node's tasks."""
    if request.services:
        yield ServiceRegistrationUpsert(services=request.services)
    for namespace, service_id in request.services_gone:
        yield ServiceRegistrationDeleteByID(namespace=namespace, id=service_id)
