"""The leader has idle kept workers leave, if a waiting job then fits."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable
from typing import Final, final

from orch.core.scheduling.views.view import ClusterView
from orch.core.serving.kept_workers import Searches
from orch.core.serving.yielding import choose_victims
from orch.model.allocs.alloc import Allocation
from orch.server.consensus.replica import Replica
from orch.server.consensus.trial_view import caught_up
from orch.server.run_data.idle_workers import IdleWorkers

PAUSE_SECONDS: Final = 0.1
SEARCH_SHARE: Final = 0.05
"""The share of the leader's time that the searches may take, as long as the pause stays below `MAX_PAUSE_SECONDS`."""
MAX_PAUSE_SECONDS: Final = 3.0


@final
class YieldingWorkers:
    """Searches for as long as jobs wait. `kept` lists the workers of the logs that this server has as the leader."""

    def __init__(self, replica: Replica, now: Callable[[], int], kept: Callable[[], Iterable[IdleWorkers]]) -> None:
        self._replica = replica
        self._now = now
        self._kept = kept
        self._searches = Searches()
        self._view: ClusterView | None = None

    async def run(self) -> None:
        """Return when no job waits, or no kept worker is left."""
        while any(self._replica.store.snapshot().blocked_jobs()) and (workers := self._live_workers()):
            seconds = 0.0
            with self._replica.telemetry.containing("blobs"):
                seconds = await self._search(workers)
            await asyncio.sleep(min(max(seconds / SEARCH_SHARE, PAUSE_SECONDS), MAX_PAUSE_SECONDS))

    def _live_workers(self) -> list[tuple[IdleWorkers, Allocation]]:
        state = self._replica.store.snapshot()
        found = ((kept, state.alloc(worker)) for kept in self._kept() for worker in sorted(kept.seen))
        return [(kept, alloc) for kept, alloc in found if alloc is not None and not alloc.is_client_terminal]

    async def _search(self, workers: list[tuple[IdleWorkers, Allocation]]) -> float:
        """Ask the workers to leave that one of the next jobs needs. Returns the seconds of the scheduler's attempts."""
        idle = {alloc.id: kept for kept, alloc in workers if kept.is_idle(alloc.id) and alloc.id not in kept.leaving}
        if not idle:
            return 0.0
        # These come first, since their room may suffice.
        leaving = [alloc for kept, alloc in workers if kept.calls.is_closed or alloc.id in kept.leaving]
        store = self._replica.store
        spare = [*leaving, *(alloc for _, alloc in workers if alloc.id in idle)]
        searches = self._searches.take(store.snapshot(), spare)
        if not searches:
            return 0.0
        view, self._view = self._view, None  # an attempt that fails leaves no reliable view
        view = await caught_up(view, store)
        began = time.monotonic()
        for search in searches:
            victims = await asyncio.to_thread(choose_victims, search.bundle, view, search.spare, now=self._now())
            for victim in victims:
                self._searches.repeat(search)
                if victim.id in idle:
                    idle[victim.id].ask_to_leave(victim.id)
        self._view = view if store is self._replica.store else None
        return time.monotonic() - began
