"""The leader's RPC endpoint for fake node agents. Each node is handled like a real node, but they share one call."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Final, final

from msgspec.structs import replace

from orch.actors.leadership.node_endpoint import NodeEndpoint
from orch.actors.messages import FleetCall, FleetWork, PollNode, RegisterNode
from orch.model.blocks import to_blocks
from orch.model.errors import NoLeader, OrchError, SystemFailure

MAX_NODES: Final = 1_000
"""Maximum nodes in one response. The rest follow in the next response."""


@final
class _Fleet:
    """The pending updates of one agent's nodes: for each node, the state index up to which the node is current."""

    def __init__(self) -> None:
        self.nodes: set[str] = set()
        self.news = asyncio.Event()
        self.open: dict[str, int] = {}
        self.told: dict[str, int] = {}
        """The nodes of the last response, which are sent again unless the agent confirms that response."""
        self.told_index = 0

    def confirm(self, index: int) -> None:
        """The agent has applied all responses up to this index."""
        if index < self.told_index:
            self.open |= self.told
        self.told = {}


@final
class _Bell:
    """Notifies a node's agent that the node's allocations changed."""

    __slots__ = ("_fleet", "_node_id")

    def __init__(self, fleet: _Fleet, node_id: str) -> None:
        self._fleet = fleet
        self._node_id = node_id

    def ring(self, index: int) -> None:
        self._fleet.open.setdefault(self._node_id, index - 1)
        self._fleet.news.set()


@final
class FakeNodeEndpoint:
    """Serves fake node agents during one leadership term."""

    def __init__(self, desk: NodeEndpoint, *, epoch: str) -> None:
        self._endpoint = desk
        self._epoch = epoch
        self._fleets: dict[str, _Fleet] = {}

    def close(self) -> None:
        """Leadership is lost: waiting agents must retry with the next leader."""
        fleets, self._fleets = self._fleets, {}
        for fleet in fleets.values():
            fleet.news.set()

    async def sync(self, request: FleetCall) -> FleetWork:
        """Process the nodes' heartbeats and updates, and return their allocations.

        Raises: NoLeader when this server has lost leadership.
        """
        refused = await self._register(request.nodes)
        if request.reports:
            refused |= await self._endpoint.report_all(request.reports)
        if not (request.polls or request.wait_ms):
            return FleetWork(epoch=self._epoch, refused=refused)
        is_new = request.epoch != self._epoch or request.agent not in self._fleets
        if is_new:
            self._fleets[request.agent] = _Fleet()
        fleet = self._fleets[request.agent]
        fleet.confirm(request.index)
        ttls = await self._hear(fleet, request.polls, refused=refused)
        if request.wait_ms and not (is_new or refused or fleet.open):
            await self._wait(request.agent, fleet, request.wait_ms / 1000)
        return self._respond(fleet, FleetWork(epoch=self._epoch, ttl_ms=ttls, refused=refused, is_new=is_new))

    async def _register(self, nodes: tuple[RegisterNode, ...]) -> dict[str, str]:
        answers = await asyncio.gather(*map(self._endpoint.register, nodes), return_exceptions=True)
        for answer in answers:
            if isinstance(answer, SystemFailure) or (
                isinstance(answer, BaseException) and not isinstance(answer, OrchError)
            ):
                raise answer
        pairs = zip(nodes, answers, strict=True)
        return {item.node.id: str(answer) for item, answer in pairs if isinstance(answer, OrchError)}

    async def _hear(self, fleet: _Fleet, polls: Iterable[PollNode], *, refused: dict[str, str]) -> dict[str, int]:
        """Record heartbeats, and subscribe the agent to these nodes' allocations."""
        ttls, asleep = {}, []
        for poll in polls:
            try:
                ttls[poll.node_id], is_ready = self._endpoint.hear(poll)
            except OrchError as error:
                refused[poll.node_id] = str(error)
                continue
            if not is_ready:
                asleep.append(poll.node_id)
            if poll.node_id not in fleet.nodes:
                fleet.nodes.add(poll.node_id)
                if self._endpoint.listen(poll.node_id, _Bell(fleet, poll.node_id)) > poll.index:
                    fleet.open.setdefault(poll.node_id, poll.index)
        await asyncio.gather(*map(self._endpoint.make_ready, asleep))
        return ttls

    async def _wait(self, agent: str, fleet: _Fleet, seconds: float) -> None:
        fleet.news.clear()
        try:
            await asyncio.wait_for(fleet.news.wait(), seconds)
        except TimeoutError:
            return
        if self._fleets.get(agent) is not fleet:
            raise NoLeader

    def _respond(self, fleet: _Fleet, answer: FleetWork) -> FleetWork:
        """Add the changes for the agent's nodes, up to the size limit."""
        if not fleet.open:
            return answer
        for node_id in list(fleet.open)[:MAX_NODES]:
            fleet.told[node_id] = fleet.open.pop(node_id)
        work = self._endpoint.changes(fleet.told)
        fleet.told_index = work.index
        return replace(answer, work=replace(work, allocs=()), allocs=to_blocks(work.allocs))
