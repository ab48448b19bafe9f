"""The pools that namespaces share on a node or a server, and the rule that divides them.

An idle pool may be used whole. Under pressure, whoever is furthest over their share gives way. Shares are equal, unless
the owners have requested amounts. `orch.common.limits` applies the rule to held slots and to queued work.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import StrEnum
from typing import Final, NamedTuple

from orch.model.errors import SystemFailure

NO_NAMESPACE: Final = ""
"""Stands for orch's own work and for unidentified clients, which together have the share of one namespace."""
INTERRUPTED_EVENT: Final = "stream interrupted"
"""The `FileEvent` of the last frame of a followed log whose node stopped responding."""
CLOSED_EVENT: Final = "stream closed: "
"""Precedes the reason in the `FileEvent` of the last frame of a stream that gave way."""


class Pool(StrEnum):
    """A resource that namespaces share. The values are the names in messages and in the manual."""

    # On a node.
    DISK = "disk space"
    INODES = "inodes"
    PROCESS_IDS = "process IDs"
    NODE_CONNECTIONS = "API connections of a node"
    STREAMS = "streams"
    FORWARDS = "forwarded connections"
    TASK_THREADS = "threads for tasks"
    NODE_THREADS = "threads for requests to a node"
    CONSUL_QUERIES = "blocking queries to Consul"
    IMAGES = "images"
    UPLOAD_CACHE = "cached uploads"
    PYTHON_CACHES = "cached packages and models"
    FINISHED_ALLOCS = "terminal allocations"
    SPOOL = "spooled logs"
    # On a server.
    CLIENT_CONNECTIONS = "connections from one address"
    TUNNELS = "connections through nodes"
    CHUNK_CONNECTIONS = "connections for run data"
    CHUNK_TRANSFERS = "chunks in flight for clients"
    BODY_MEMORY = "request bodies"
    SERVER_THREADS = "threads for expensive requests"
    BODY_TURNS = "turns of large HTTP bodies"
    DOWNLOADS = "HTTP downloads of run data and stored logs"
    WORKER_PROCESS = "large job files"
    DRY_RUNS = "plans and explanations"
    FORECASTS = "forecasts"
    RUN_DATA = "run data"
    HISTORY = "history"


class Owner(NamedTuple):
    """Namespaces divide a pool, and members, such as allocations or tokens, divide their namespace's part."""

    namespace: str = NO_NAMESPACE
    member: str = ""


class OverShare(SystemFailure):
    """A pool is full, and the request's owner had to give way."""


def why(pool: Pool, namespace: str) -> str:
    """The start of every message to an owner who gives way. No other namespace is named."""
    who = f'namespace "{namespace}"' if namespace else "this client"
    return f"the pool of {pool} is full, and {who} has used up its share"


def furthest_over[K](use: Mapping[K, int], requests: Mapping[K, int] | None = None) -> K:
    """The owner who gives way; of equals, the first."""
    requested = requests or {}
    return max(use, key=lambda owner: use[owner] - requested.get(owner, 0))


def honoured[K](requests: Mapping[K, int], capacity: int) -> dict[K, int]:
    """The requests as far as `capacity` covers them. The shortfall comes off the largest requests first."""
    left = max(capacity, 0)
    granted: dict[K, int] = {}
    for owner in sorted(requests, key=requests.__getitem__):
        granted[owner] = min(requests[owner], left // (len(requests) - len(granted)))
        left -= granted[owner]
    return granted


def overdrawn[K](use: Mapping[K, int], requests: Mapping[K, int], lacking: int, margin: int) -> dict[K, int]:
    """The shares of the owners who may have to give way, in a pool that is `lacking` so much of its free `margin`.

    These owners exceed their requests by over half of the margin, or use a part of a request that the pool cannot
    honour. An unused part of a request takes nothing from the others, and a request up to the margin is never cut.
    """
    shares = {owner: requests[owner] for owner in use if use[owner] - requests[owner] > margin // 2}
    if sum(requests.values()) <= sum(use.values()) - lacking:
        return shares
    shortfall = lacking - sum(use[owner] - share for owner, share in shares.items())
    claims = {owner: min(use[owner], requests[owner]) for owner in use}
    for owner, granted in honoured(claims, sum(claims.values()) - shortfall).items():
        if (share := max(granted, margin)) < claims[owner]:
            shares[owner] = share
    return shares


def is_within_share(use: Mapping[str, int], namespace: str, amount: int, capacity: int, *, at_least: int = 1) -> bool:
    """Whether `amount` more fits the namespace's share. The pool has a share for each user, and `at_least` so many."""
    others = sum(1 for name, used in use.items() if used and name != namespace)
    return use.get(namespace, 0) + amount <= max(capacity // max(others + 1, at_least), 1)


def admits(use: Mapping[str, int], namespace: str, amount: int, capacity: int, spare: int) -> bool:
    """For what cannot be taken back: beyond `capacity`, only a namespace within its share gets some of `spare`."""
    total = sum(use.values()) + amount
    return total <= capacity or (total <= capacity + spare and is_within_share(use, namespace, amount, capacity))


def gives_way(use: Mapping[Owner, int], asker: Owner | None = None) -> Owner:
    """The largest member of the largest namespace. `asker` wants one more of a full pool, and loses a tie."""
    wanted: Counter[Owner] = Counter() if asker is None else Counter([asker])
    wanted.update(use)
    by_namespace: Counter[str] = Counter()
    for owner, amount in wanted.items():
        by_namespace[owner.namespace] += amount
    namespace = furthest_over(by_namespace)
    return furthest_over({owner: amount for owner, amount in wanted.items() if owner.namespace == namespace})


def eviction_order[T](
    items: Iterable[T],
    namespace_of: Callable[[T], str],
    size_of: Callable[[T], int],
    is_in_use: Callable[[T], bool] = lambda _: False,
) -> Iterator[T]:
    """Stored items in the order in which they go. The items of one namespace keep their order.

    An item that is in use stays, and keeps counting for its namespace.
    """
    queues: dict[str, deque[tuple[T, int]]] = {}
    totals: Counter[str] = Counter()
    for item in items:
        size = size_of(item)
        totals[namespace_of(item)] += size
        if not is_in_use(item):
            queues.setdefault(namespace_of(item), deque()).append((item, size))
    use = {namespace: totals[namespace] for namespace in queues}
    while use:
        namespace = furthest_over(use)
        item, size = queues[namespace].popleft()
        use[namespace] -= size
        if not queues[namespace]:
            del use[namespace]
        yield item


def service_order[T](items: Iterable[T], namespace_of: Callable[[T], str]) -> list[T]:
    """A backlog in which the namespaces take turns: what would be evicted first is served last."""
    return list(eviction_order(reversed(list(items)), namespace_of, lambda _: 1))[::-1]
