"""Guarantee 7: nothing is stopped for the disconnect of a node that is connected."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, final

from orch.model.command import Event
from orch.model.nodes.node import DISCONNECTED, DOWN, READY, Node
from orch.sim.checkers import Violation
from orch.sim.cluster.world import Cluster

SETTLE_SECONDS: Final = 2.0
"""A disturbance is noticed up to a second late, and responses from before a disturbance may arrive after it."""


@final
class Disconnects:
    """Checks that no allocation of a connected node is stopped for a disconnect.

    A node is *connected* if the servers have responded to it since the last disturbance of the node or a server.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.stopped: set[str] = set()
        """The IDs of the allocations that nodes have stopped for a disconnect."""

    def check_nodes(self) -> None:
        """Call every second. No connected node has acted on `stop_on_client_after`. Raises: Violation."""
        cluster = self._cluster
        leader = cluster.leader()
        if leader is None or not leader.replica.is_established or cluster.is_disturbed():
            cluster.network.note_disturbance(*cluster.network.servers())
        for name, host in cluster.hosts.items():
            process = cluster.process(name)
            if not process.is_alive or process.held is not None:
                cluster.network.note_disturbance(name)
            while host.disconnect_stops:
                alloc, heard_at = host.disconnect_stops.pop()
                cluster.probes["stop_on_client_after"] += 1
                self.stopped.add(alloc.id)
                if self._is_undisturbed(name, since=heard_at):
                    raise Violation("guarantee 7", f"{name} is connected, and stops {alloc.name} for a disconnect")

    def check_servers(self, events: Iterable[Event]) -> None:
        """The servers give up no connected node. Raises: Violation."""
        for event in events:
            node = event.payload
            if not isinstance(node, Node) or event.previous is None or event.previous.status != READY:
                continue
            heard_at = self._cluster.hosts[node.name].heard_at
            if node.status in (DOWN, DISCONNECTED) and self._is_undisturbed(node.name, since=heard_at):
                raise Violation("guarantee 7", f"{node.name} is connected, and is marked as {node.status}")

    def _is_undisturbed(self, name: str, *, since: float) -> bool:
        network = self._cluster.network
        last = max(network.disturbed_at.get(host, 0.0) for host in (name, *network.servers()))
        return last + SETTLE_SECONDS < since
