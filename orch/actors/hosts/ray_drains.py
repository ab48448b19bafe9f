"""On each server: follows the hosts that Ray drains, after SIGTERM to `ray start` or after `ray drain-node`.

Ray ends such a host at a deadline, or as soon as no actor is left there. The leader has the host's node agent move its
allocations and exit. A server on the host transfers leadership, and exits after the agent.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple, final

from orch.actors import supervisor
from orch.common.protocols import to_node
from orch.common.protocols.status import ServerFacts
from orch.common.rpc import ray_internals
from orch.common.rpc.ray_errors import is_outage, log_retry
from orch.common.rpc.transport import Peers, send
from orch.model.errors import OrchError
from orch.model.values import MILLISECOND
from orch.server.server import Server

log: Final = logging.getLogger("orch.hosts")

POLL_SECONDS: Final = 1.0
CALL_SECONDS: Final = 2.0


class Departure(NamedTuple):
    """The next step of a server whose host Ray drains. With neither field, the server keeps running."""

    successor: int | None = None
    """Transfer leadership to this server."""
    exit_after: tuple[str, ...] = ()
    """Exit once these hosts have no node agent."""


def plan_departure(
    host: str, deadlines: Mapping[str, int], others: Sequence[ServerFacts], *, is_leader: bool, voters: int
) -> Departure:
    """Decide for the server on `host`. `others` are the other voters, and `deadlines` has each draining host."""
    lasting = [facts for facts in others if facts.is_alive and not facts.trouble and facts.host not in deadlines]
    if is_leader and lasting:
        return Departure(successor=max(lasting, key=lambda facts: facts.last_index).id)
    if len(lasting) > voters // 2:
        return Departure(exit_after=(host,))
    if deadlines[host]:  # the quorum ends with the host anyway, but each draining agent needs a leader to leave
        return Departure(exit_after=tuple(deadlines))
    return Departure()  # nothing else would end this host, so an exit would stop a working cluster


@final
class RayDrains:
    """`host` is the label of the server's own host."""

    def __init__(self, server: Server, peers: Peers, host: str) -> None:
        self._server = server
        self._peers = peers
        self._host = host
        self._labels: dict[str, str] = {}
        """The hosts' labels by Ray's node ID."""
        self._has_warned = False

    async def run(self) -> None:
        """Runs until it is cancelled."""
        problem = ""
        while True:
            await asyncio.sleep(POLL_SECONDS)
            try:
                await self._follow(await asyncio.to_thread(self._draining))
                problem = ""
            except Exception as error:  # Ray's errors have no common base class
                if repr(error) != problem:
                    log_retry(log, "cannot follow the hosts that Ray drains", error)
                if not is_outage(error):
                    self._server.replica.telemetry.fault("hosts", is_logged=True)
                problem = repr(error)

    def _draining(self) -> dict[str, int]:
        """The deadlines in ns, by host label. Blocks."""
        deadlines = ray_internals.draining_nodes()
        if deadlines.keys() - self._labels.keys():
            self._labels = {host.run: host.label for host in supervisor.hosts()}
        return {self._labels[run]: time * MILLISECOND for run, time in deadlines.items() if run in self._labels}

    async def _follow(self, draining: Mapping[str, int]) -> None:
        if self._server.replica.is_leader:
            await asyncio.gather(*(self._tell_agent(host, deadline) for host, deadline in draining.items()))
        if self._host in draining:
            await self._leave(draining)

    async def _tell_agent(self, host: str, deadline: int) -> None:
        with suppress(OrchError):  # the host has no agent, or the next round repeats the call
            await send(self._peers, f"node-{host}", to_node.EVACUATE, deadline, timeout=CALL_SECONDS)

    async def _leave(self, draining: Mapping[str, int]) -> None:
        server = self._server
        voters = server.replica.core.status().conf.voters
        others = await asyncio.gather(*(server.facts_of(voter) for voter in voters if voter != server.id))
        departure = plan_departure(self._host, draining, others, is_leader=server.replica.is_leader, voters=len(voters))
        if departure.successor is not None:
            self._transfer(departure.successor)
        elif departure.exit_after:
            await asyncio.to_thread(self._exit_after_agents, departure.exit_after)
        elif not self._has_warned:
            self._has_warned = True
            log.warning(
                "Ray drains this host without a deadline, but its server keeps running: the others are no quorum "
                "without this server. To end the drain, add servers, or stop Ray on this host"
            )

    def _transfer(self, successor: int) -> None:
        if self._server.replica.core.transfer_leader(successor) is None:
            log.info("Ray drains this host: transferring leadership to server %d", successor)
            self._server.replica.wake()

    def _exit_after_agents(self, hosts: Sequence[str]) -> None:
        """Blocks."""
        if any(supervisor.has_actor(f"node-{host}") for host in hosts):
            return
        log.warning("Ray drains this host: its server exits, and starts again when the host returns")
        number = self._server.id
        schedulers = [name for name in supervisor.actor_names() if name.startswith(f"scheduler-{number}-")]
        for name in (*schedulers, f"broker-{number}", f"server-{number}"):
            supervisor.suspend_actor(name)
