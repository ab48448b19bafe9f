"""The leader's RPC endpoint for the nodes' caches of packages and models."""

from __future__ import annotations

import asyncio
from typing import final

from orch.actors.clock import Clock
from orch.actors.consensus.replica import Replica
from orch.actors.leadership.node_endpoint import NodeEndpoint
from orch.actors.messages import ReportCaches
from orch.model.run_data import CacheOrders, CacheSum
from orch.storage.blobs import BlobStore
from orch.watch.caches import Caches


@final
class CacheEndpoint:
    """Serves node agents during one leadership term."""

    def __init__(self, replica: Replica, nodes: NodeEndpoint, clock: Clock) -> None:
        self._replica, self._nodes, self._clock = replica, nodes, clock
        self._caches = Caches()

    async def report(self, request: ReportCaches, blobs: BlobStore) -> CacheOrders:
        """What the node must do with its caches. Raises: NotFound, Forbidden, Conflict."""
        self._nodes.check(request.node_id, request.secret_id, request.epoch)
        run_data = await asyncio.to_thread(blobs.usage, with_history=False)
        state = self._replica.store.snapshot()
        return self._caches.report(state, request.node_id, request.caches, run_data, now=self._clock.now())

    def usage(self, which: CacheSum) -> dict[str, int]:
        """The cached bytes of each namespace."""
        return self._caches.usage(self._replica.store.snapshot(), which, now=self._clock.now())
