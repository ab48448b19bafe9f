"""The routes under `/v1/ui/` whose data comes from the nodes or from Ray, and not from the state."""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress
from typing import Any, Final

from orch.common.protocols import to_node, to_server
from orch.common.protocols.messages import LeaderOperation
from orch.common.rpc.head_query import NO_RESPONSE
from orch.model.errors import NoLeader, NotFound, OrchError, Timeout
from orch.model.nodes.node import READY
from orch.model.work import WorkClass
from orch.server import ray_report
from orch.server.api.encoding.wire import full
from orch.server.api.http.lists import in_time_slices
from orch.server.api.http.node_proxy import ask_alloc, ask_host, chosen_node
from orch.server.api.http.permissions import NODE_READ, OPEN, of_alloc
from orch.server.api.http.query import Query
from orch.server.api.http.routes import call
from orch.server.api.summaries.gpus import gpu_totals
from orch.server.api.summaries.nodes import accelerators, load_of
from orch.server.server import Server

RESPONSE_SECONDS: Final = 5.0
"""How long a node or Ray's head may take."""
IDLE_MAX_AGE: Final = 5.0
"""Seconds for which all tabs share one round of calls to the GPU nodes."""

IdleCards = dict[str, list[str] | None]
"""By node ID; None if the node did not respond."""


class _IdleRounds:
    """A server's latest round of calls, with its time."""

    latest: tuple[float, IdleCards] | None = None


@call("/v1/ui/usage/allocation/{alloc_id}", methods=("GET",), needs=of_alloc("read-job"), work=WorkClass.WAITING)
async def alloc_usage(server: Server, query: Query) -> Any:
    """The recent resource usage of an allocation."""
    return await ask_alloc(server, to_node.ALLOC_HISTORY, to_node.OfAlloc(alloc_id=query.path["alloc_id"]))


@call("/v1/ui/usage/node", methods=("GET",), needs=NODE_READ, work=WorkClass.WAITING)
async def node_usage(server: Server, query: Query) -> Any:
    """The recent resource usage of the host with the `node_id`."""
    return await ask_host(server, chosen_node(server, query, unknown=NotFound), to_node.HOST_HISTORY, to_node.OfHost())


@call("/v1/ui/gauges", methods=("GET",), needs=OPEN, work=WorkClass.WAITING)
async def gauges(server: Server, query: Query) -> Any:
    """The leader's own gauges and the applied index, by name. `/v1/metrics` has these too, but visits every job."""
    found: dict[str, float] = {"nomad.raft.appliedIndex": server.replica.core.status().applied}
    with suppress(NoLeader, Timeout):
        of_leader = await server.rpc.call(to_server.LEADER_METRICS, LeaderOperation(what="metrics"))
        found |= {one.name: one.value for one in of_leader if not one.labels}
    return found


@call("/v1/ui/gpu-totals", methods=("GET",), needs=NODE_READ)
async def totals(server: Server, query: Query) -> Any:
    """Free, held, idle and queued GPUs by model and by namespace."""
    asked = await _idle_cards(server)
    state, idle = server.state(), {node_id: cards for node_id, cards in asked.items() if cards}
    readable = {one.name for one in state.namespaces() if query.principal.acl.allows(one.name, "read-job")}
    found = await in_time_slices(gpu_totals(state, readable, idle))
    return {**found, "UnmeasuredNodes": sum(cards is None for cards in asked.values())}


async def _idle_cards(server: Server) -> IdleCards:
    async def ask(node_id: str) -> list[str] | None:
        with suppress(OrchError, TimeoutError):
            async with asyncio.timeout(RESPONSE_SECONDS):
                return await ask_host(server, node_id, to_node.IDLE_GPUS, to_node.OfHost())
        return None

    rounds = server.api_state.of(_IdleRounds)
    cached = rounds.latest
    if cached is None or time.monotonic() - cached[0] >= IDLE_MAX_AGE:
        state = server.state()
        with_gpus = (node for node in state.nodes() if node.status == READY and accelerators(node))
        held = [node.id for node in with_gpus if load_of(state, node).gpus_reserved]
        found = dict(zip(held, await asyncio.gather(*map(ask, held)), strict=True))
        cached = rounds.latest = time.monotonic(), found
    return cached[1]


@call("/v1/ui/ray/holders", methods=("GET",), needs=NODE_READ, work=WorkClass.WAITING)
async def ray_holders(server: Server, query: Query) -> Any:
    """Ray's actors and tasks on the GPUs of the node with the `node_id`."""
    return await ask_host(server, chosen_node(server, query, unknown=NotFound), to_node.RAY_HOLDERS, to_node.OfHost())


@call("/v1/ui/ray", methods=("GET",), needs=NODE_READ, work=WorkClass.WAITING)
async def ray(server: Server, query: Query) -> Any:
    """The `Report` of this server's Ray cluster, or the `Problem` that prevents a report."""
    try:
        return {"Report": full(await asyncio.wait_for(asyncio.to_thread(ray_report.REPORT.get), RESPONSE_SECONDS))}
    except (OrchError, TimeoutError) as error:
        return {"Problem": str(error) or NO_RESPONSE}
