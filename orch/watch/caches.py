"""The nodes' caches by namespace, and which caches must go: a cache ends with its namespace, and keeps to its limit."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple, final

from orch.model.run_data import CacheOrders, CacheSum, NodeCache
from orch.model.security import policy_of
from orch.model.values import MINUTE
from orch.state.snapshot import Snapshot

EXPIRY: Final = 5 * MINUTE
"""How long a report counts. A node with caches reports every minute."""
RETIRED_FROM: Final = 0.75
"""The part of the available bytes from which caches are retired. Caches grow in normal use, and should be replaced
before they reach the limit, at which tasks fail."""


class _Report(NamedTuple):
    time: int
    caches: tuple[NodeCache, ...]
    orders: CacheOrders


@final
class Caches:
    """The latest report of each node to one leader (stateful)."""

    def __init__(self) -> None:
        self._reports: dict[str, _Report] = {}

    def report(
        self, state: Snapshot, node_id: str, caches: tuple[NodeCache, ...], run_data: Mapping[str, int], *, now: int
    ) -> CacheOrders:
        """Record a node's caches, and decide about them. Caches get what `run_data` leaves of `max_stored_bytes`."""
        self._reports[node_id] = _Report(now, caches, CacheOrders())
        limits = {one.namespace: policy_of(state.namespace(one.namespace)).max_stored_bytes for one in caches}
        rivals: dict[str, list[tuple[str, NodeCache]]] = {name: [] for name, limit in limits.items() if limit}
        for holder, cache, orders in self._current(state, now) if rivals else ():
            if cache.namespace in rivals and cache.name not in orders.fail:
                rivals[cache.namespace].append((holder, cache))
        excess = [
            (cache, must_fail)
            for name, found in rivals.items()
            for holder, cache, must_fail in _excess(found, limits[name] - run_data.get(name, 0))
            if holder == node_id
        ]
        retired = (*(one for one in caches if _is_orphan(state, one)), *(cache for cache, _ in excess))
        orders = CacheOrders(
            retire=tuple(one.name for one in retired if not one.is_retired),
            fail=tuple(cache.name for cache, must_fail in excess if must_fail),
        )
        self._reports[node_id] = _Report(now, caches, orders)
        return orders

    def usage(self, state: Snapshot, which: CacheSum = "all", *, now: int) -> dict[str, int]:
        """The cached bytes of each namespace."""
        used: Counter[str] = Counter()
        for _, cache, orders in self._current(state, now):
            is_held = cache.is_used and cache.name not in orders.fail
            is_kept = not (cache.is_retired or cache.name in orders.retire)
            if which == "all" or is_held or (which == "kept" and is_kept):
                used[cache.namespace] += cache.size
        return dict(used)

    def _current(self, state: Snapshot, now: int) -> Iterator[tuple[str, NodeCache, CacheOrders]]:
        self._reports = {node_id: one for node_id, one in self._reports.items() if now - one.time < EXPIRY}
        for node_id, (_, caches, orders) in self._reports.items():
            yield from ((node_id, cache, orders) for cache in caches if not _is_orphan(state, cache))


def _excess(caches: list[tuple[str, NodeCache]], available: int) -> Iterator[tuple[str, NodeCache, bool]]:
    """The caches of one namespace that must be retired, each with its node and whether its tasks must fail.

    Caches that tasks only read come first, then caches that tasks write, then idle caches; small before large. Only
    tasks that write past the limit fail, so a lowered limit stops nothing.
    """
    held = reusable = 0
    for holder, cache in sorted(caches, key=lambda pair: (*_rank(pair[1]), pair[0])):
        fits = held + cache.size <= available
        is_reusable = fits and not cache.is_retired and reusable + cache.size <= available * RETIRED_FROM
        must_fail = not fits and cache.is_used and cache.has_grown
        if is_reusable or (cache.is_used and not must_fail):
            held += cache.size
        if is_reusable:
            reusable += cache.size
        elif cache.size:
            yield holder, cache, must_fail


def _rank(cache: NodeCache) -> tuple[bool, bool, int]:
    return not cache.is_used, cache.is_used and cache.has_grown, cache.size


def _is_orphan(state: Snapshot, cache: NodeCache) -> bool:
    namespace = state.namespace(cache.namespace)
    return namespace is None or namespace.create_index != cache.namespace_index
