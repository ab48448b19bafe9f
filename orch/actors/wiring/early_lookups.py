"""Has a server look up the schedulers and the node agents early, so that the server reaches them without Ray's head."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Final

from orch.common.rpc.transport import Peers
from orch.core.state.snapshot import Snapshot
from orch.model.nodes.node import AGENT_ATTRIBUTE, PARKED_ATTRIBUTE, READY
from orch.server.server import Server

PERIOD: Final = 5.0
MAX_NODES: Final = 100
"""In a larger cluster, a server looks up an agent at its first call. Each lookup leaves a connection open."""


async def look_up_actors(server: Server, peers: Peers, schedulers: int) -> None:
    """`schedulers` is their number for each server. Runs until it is cancelled."""
    while True:
        await asyncio.sleep(PERIOD)
        peers.meet(actors_to_look_up(server.names(), schedulers, server.state()))


def actors_to_look_up(servers: Iterable[str], schedulers: int, state: Snapshot) -> list[str]:
    """The names of all schedulers, and in a small cluster those of the running node agents."""
    server_ids = [name.removeprefix("server-") for name in servers]
    names = [f"scheduler-{server_id}-{number + 1}" for server_id in server_ids for number in range(schedulers)]
    if len(state.rows("nodes")) > MAX_NODES:
        return names
    running = [node for node in state.nodes() if node.status == READY and PARKED_ATTRIBUTE not in node.attributes]
    return names + [node.attributes[AGENT_ATTRIBUTE] for node in running if AGENT_ATTRIBUTE in node.attributes]
