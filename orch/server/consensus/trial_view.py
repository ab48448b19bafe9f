"""A scheduler's view of the cluster, for the placements that a server only tries."""

from __future__ import annotations

import asyncio

from orch.core.scheduling.views.view import ClusterView
from orch.core.state.store import StateStore


async def caught_up(view: ClusterView | None, store: StateStore) -> ClusterView:
    """The view at the store's index. A new view is built, in a thread, if the store's changes do not reach back."""
    if view is None or not store.covers(view.index):
        view = ClusterView()
        for part in store.view_parts():
            await asyncio.to_thread(view.apply, part)
    view.apply(store.view_delta(view.index))
    return view
