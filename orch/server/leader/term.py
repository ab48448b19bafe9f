"""Everything that a server runs only while it is the leader."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import final

from orch.common.clock import Sources
from orch.common.protocols.status import ServerFacts
from orch.common.rpc.transport import Peers
from orch.server.consensus.replica import Replica
from orch.server.leader.cache_rpc import CacheRPC
from orch.server.leader.fake_node_rpc import FakeNodeRPC
from orch.server.leader.leader import Leader
from orch.server.leader.membership import Guard, Membership, ServerLauncher
from orch.server.leader.node_rpc import BeforeEnds, NodeRPC


@final
class Term:
    """Built from the state when a server is elected, and closed when the server loses leadership."""

    def __init__(
        self,
        replica: Replica,
        peers: Peers,
        *,
        sources: Sources,
        settings: Mapping[str, object],
        launcher: ServerLauncher | None,
        facts_of: Callable[[int], Awaitable[ServerFacts]],
        guard: Guard,
        before_ends: BeforeEnds,
    ) -> None:
        clock, ids = sources.clock, sources.ids
        self.leader = leader = Leader(replica, peers, clock=clock, ids=ids, rng=sources.rng, options=settings)
        self.nodes = NodeRPC(
            replica,
            leader.heartbeats,
            clock=clock,
            ids=ids,
            refusals=leader.refusals,
            before_ends=before_ends,
            leader_epoch=leader.epoch,
        )
        self.caches = CacheRPC(replica, self.nodes, clock)
        self.fake_nodes = FakeNodeRPC(self.nodes, epoch=leader.epoch)
        self.membership = Membership(
            replica,
            facts_of,
            launcher,
            clock=clock,
            suspect=leader.hangs.suspect,
            suspect_host=leader.lost_hosts.suspect,
            guard=guard,
        )

    def close(self) -> None:
        """Stop all parts."""
        for part in (self.leader, self.fake_nodes, self.nodes, self.membership):
            part.close()
