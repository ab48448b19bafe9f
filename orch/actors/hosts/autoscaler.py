"""The leader's part of the ledger: autoscaler demand, waking parked hosts, and removing the groups of dead hosts."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Mapping, Sequence, Set
from typing import Any, Final, final

from orch.actors import supervisor
from orch.actors.hosts.scaling import Scaling, ScalingCache
from orch.common.ledger import groups
from orch.common.rpc import ray_internals
from orch.common.rpc.ray_errors import log_retry
from orch.core.ledger.demand import Demand, Need, blocked_needs
from orch.core.ledger.layout import ACCELERATORS, CPU
from orch.core.ledger.periods import PERIOD, listing_period
from orch.core.state.snapshot import Snapshot
from orch.model.nodes.node import AGENT_ATTRIBUTE, PARKED_ATTRIBUTE

log: Final = logging.getLogger("orch.ledger")

WAKE_WINDOW: Final = 30.0
"""Seconds after new demand in which parked hosts are woken. It covers a host that was still parking."""


async def watch_ray(
    state: Callable[[], Snapshot],
    leads: Callable[[], bool],
    start_agent: Callable[[supervisor.Host], None],
    on_error: Callable[[Exception], None] = lambda error: None,
    asks_for_parking: Callable[[], bool] = lambda: False,
) -> None:
    """Run on every server until cancelled; only the leader acts. `start_agent` must be idempotent."""
    cluster: _RayCluster | None = None
    problem = ""
    while True:
        await asyncio.sleep(listing_period(PERIOD, cluster.size if cluster else 0))
        if not leads():
            cluster = None
            continue
        cluster = cluster or _RayCluster(start_agent, asks_for_parking)
        try:
            if await asyncio.to_thread(cluster.refresh):
                needs, awake = blocked_needs(state(), cluster.stalled_needs()), _unparked_agents(state())
                await asyncio.to_thread(cluster.scale, needs, awake)
            problem = ""
        except Exception as error:  # Ray's errors have no common base class
            if repr(error) != problem:
                log_retry(log, "cannot update autoscaler demand in Ray", error)
            problem = repr(error)
            on_error(error)


def _unparked_agents(snapshot: Snapshot) -> set[str]:
    """The agents that run, or that an operator has stopped."""
    nodes = [node.attributes for node in snapshot.nodes()]
    parked = {node.get(AGENT_ATTRIBUTE, "") for node in nodes if PARKED_ATTRIBUTE in node}
    return {node.get(AGENT_ATTRIBUTE, "") for node in nodes} - parked


@final
class _RayCluster:
    """What one leader knows about Ray. Its methods block."""

    def __init__(self, start_agent: Callable[[supervisor.Host], None], asks_for_parking: Callable[[], bool]) -> None:
        self._start_agent, self._asks_for_parking = start_agent, asks_for_parking
        self._scaling = ScalingCache()
        self._nodes: Mapping[str, Mapping[str, Any]] | None = None
        self._demand = Demand()
        self._created: dict[str, Any | None] = {}
        """Demand groups by name; None: the outcome of the last call is unknown."""
        self._wake_until = 0.0

    @property
    def size(self) -> int:
        """The live nodes of the last listing."""
        return len(self._nodes or ())

    def stalled_needs(self) -> dict[str, float]:
        """When each need that makes no progress last stalled."""
        return self._demand.stalled()

    def refresh(self) -> bool:
        """Clean up after earlier leaders and dead nodes. Returns whether the cluster may have an autoscaler."""
        nodes = groups.alive_nodes()
        if self._nodes is None:
            groups.remove_stale()
        else:
            for name in self._nodes.keys() - nodes.keys():
                groups.remove_all_of(self._nodes[name])
        self._nodes = nodes
        return any(groups.NODE_GROUP in node.get("Labels", {}) for node in nodes.values())

    def scale(self, needs: Mapping[str, Need], unparked: Set[str]) -> None:
        """Make Ray's pending groups agree with the blocked jobs, and wake the parked hosts that are needed."""
        now = time.monotonic()
        nodes = [node for node in (self._nodes or {}).values() if groups.NODE_GROUP in node["Labels"]]
        parked = [host for host in supervisor.hosts_among(nodes) if f"node-{host.label}" not in unparked]
        if needs and not parked and self._scaling.get() is Scaling.FIXED and not self._asks_for_parking():
            needs = {}  # nothing would act on the demand
        for name, group in self._created.items():
            if group is not None and groups.state_of(group) in ("CREATED", "REMOVED"):
                self._demand.granted(name, now)
                self._created[name] = None
        wanted = self._demand.groups(needs, now)
        for name in self._created.keys() - wanted.keys():
            self._created[name] = None
            groups.remove(groups.DEMAND + name)
            del self._created[name]
        for name, need in wanted.items():
            if self._created.setdefault(name, None) is None:
                self._wake_until = now + WAKE_WINDOW
                self._created[name] = groups.create(groups.DEMAND + name, need.bundles, is_spread=need.is_spread)
        self._wake(parked, is_needed=any(need.count for need in needs.values()) and now < self._wake_until)

    def _wake(self, parked: Sequence[supervisor.Host], *, is_needed: bool) -> None:
        """Start the agents of parked hosts: all for a blocked job, else those on which Ray has work again."""
        nodes = self._nodes or {}
        available = ray_internals.available_by_node() if parked else {}
        for host in parked:
            totals, free = nodes[host.run]["Resources"], available.get(host.run, {})
            if is_needed or any(free.get(name, 0) < totals.get(name, 0) for name in (CPU, *ACCELERATORS)):
                self._start_agent(host)
