"""On each server: reads the free resources and the demand of all Ray nodes, and gives each host its own part.

Ray's head can only list all nodes. One listing serves every host that waits here, and without such a host there is no
listing. `node/ledger/feed.py` is the hosts' side.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import Final, final

from orch.common.ledger.listing import Listing, list_nodes
from orch.common.protocols.ledger_messages import RayReading, WatchRay
from orch.common.rpc.ray_errors import is_outage, log_retry
from orch.core.ledger.periods import PERIOD, listing_period

log: Final = logging.getLogger("orch.ledger")

HEAD_SECONDS: Final = 5.0
"""How long a host's request waits for Ray's head."""


@final
class Readings:
    """Serves the hosts' blocking queries. `on_fault` counts a bug that is logged already."""

    def __init__(self, on_fault: Callable[[], None]) -> None:
        self._on_fault = on_fault
        self._next: asyncio.Task[Listing | None] | None = None
        self._is_urgent = asyncio.Event()
        self._wants_demand = False
        self._listed_at = -inf
        self._period = PERIOD
        self._problem = ""

    async def watch(self, request: WatchRay) -> RayReading | None:
        """Respond right after a listing, so that no reading is stale. None: Ray's head does not respond."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + request.wait_ms / 1000
        while (listing := await self._next_listing(request)) is not None:
            if request.wants_demand and listing.demanded is None:  # the listing began before the request arrived
                continue
            reading = listing.reading_for(request)
            if reading is None or reading.view != request.known or loop.time() >= deadline:
                return reading
        return None

    async def _next_listing(self, request: WatchRay) -> Listing | None:
        self._wants_demand |= request.wants_demand
        if request.is_urgent:
            self._is_urgent.set()
        if self._next is None or self._next.done():
            self._next = asyncio.create_task(self._list())
        listing = self._next
        await asyncio.wait((listing,), timeout=self._period + HEAD_SECONDS)
        return listing.result() if listing.done() else None

    async def _list(self) -> Listing | None:
        """List the nodes one period after the last listing, or half a period if an allocation waits."""
        loop = asyncio.get_running_loop()
        await asyncio.sleep(max(self._listed_at + self._period / 2 - loop.time(), 0))
        with suppress(TimeoutError):
            async with asyncio.timeout(max(self._listed_at + self._period - loop.time(), 0)):
                await self._is_urgent.wait()
        self._is_urgent.clear()
        wants_demand = self._wants_demand
        self._wants_demand = False
        try:
            listing = await asyncio.to_thread(list_nodes, wants_demand=wants_demand)
        except Exception as error:  # Ray's errors have no common base class
            if repr(error) != self._problem:
                log_retry(log, "cannot read the free resources of Ray's nodes", error)
            if not is_outage(error):
                self._on_fault()
            self._problem = repr(error)
            return None
        finally:
            self._listed_at = loop.time()
        self._period = listing_period(PERIOD, len(listing.available))
        self._problem = ""
        return listing
