"""Connects the ledger to a node agent, and winds the ledger down for `orch down`."""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Mapping, Sequence
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from orch.actors import supervisor
from orch.actors.hosts.running import start_call
from orch.actors.hosts.scaling import Scaling, ScalingCache, asks_for_parking
from orch.common.ledger import groups
from orch.common.protocols import to_node, to_server
from orch.common.protocols.ledger_messages import RayReading, WatchRay
from orch.model.options.node import RAY_IDLE_TIMEOUT, RAY_LEDGER
from orch.node.ledger.feed import Ask
from orch.node.ledger.keeper import CLOSE_TIMEOUT, Keeper, remove_groups

if TYPE_CHECKING:
    from orch.actors.node import NodeAgent
    from orch.common.rpc.server_pool import Servers
    from orch.node.runtime import NodeRuntime

log: Final = logging.getLogger("orch.ledger")

RESPONSE_SECONDS: Final = 60.0
"""How long after its wait a request for a reading is given up. The feed does not depend on this timeout."""


def is_enabled(options: Mapping[str, str]) -> bool:
    """Whether node options leave the ledger on."""
    return RAY_LEDGER.of(options)


def attach_ledger(
    agent: NodeAgent, runtime: NodeRuntime, servers: Servers, actor: str, options: Mapping[str, str]
) -> None:
    """Make the runtime's allocations wait for their reservations. Call it in a Ray actor, before the agent starts."""
    if not is_enabled(options):
        threading.Thread(target=_remove_leftovers, args=(runtime,), name="ledger", daemon=True).start()
        return
    scaling = ScalingCache()
    agent.ledger = runtime.admission = Keeper(
        groups.HostGroups(),
        lambda: runtime.node,
        ask=asking(servers),
        on_change=agent.ray_usage_changed,
        on_idle=partial(agent.park, partial(supervisor.end_actor, actor)),
        idle_timeout=RAY_IDLE_TIMEOUT.of(options),
        may_park=lambda worker_type: asks_for_parking(options) or scaling.get(worker_type) is Scaling.ELASTIC,
    )


def asking(servers: Servers) -> Ask:
    """Lets the keeper's thread call the servers on the running event loop."""
    loop = asyncio.get_running_loop()

    def ask(request: WatchRay) -> Future[RayReading | None]:
        call = servers.call(to_server.WATCH_RAY, request, timeout=request.wait_ms / 1000 + RESPONSE_SECONDS)
        return asyncio.run_coroutine_threadsafe(call, loop)

    return ask


def _remove_leftovers(runtime: NodeRuntime) -> None:
    try:
        remove_groups(groups.HostGroups(), runtime.node)
    except Exception:  # Ray's errors have no common base class
        log.warning("cannot remove this node's earlier reservations from Ray", exc_info=True)


def close_ledgers(agents: Sequence[str]) -> None:
    """Before these agents are killed: have them drop the reservations that no running allocation needs."""
    import ray

    calls: list[Any] = []
    for agent in agents:
        with suppress(ValueError):  # the actor is gone
            calls.append(start_call(agent, to_node.CLOSE_LEDGER, None))
    if calls:
        ray.wait(calls, num_returns=len(calls), timeout=CLOSE_TIMEOUT + 1)
