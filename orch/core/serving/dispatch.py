"""Gives one endpoint's requests at one ingress to its replicas, and measures the load.

A request goes to the ready replica with the fewest open requests. A request waits while no replica is ready, and also
while all replicas are full and a further replica is expected: if a burst went to the present replicas at once, the
replicas that the burst starts would get none of it.

The requests that gather while no replica is ready are the *backlog*. Their number measures the loading time and not the
load, so they count as load only if the first replica has not finished them within `CATCH_UP_SECONDS`.

For example, two requests a second wake a program that loads for 40 s. The backlog of 80 requests starts no second
replica. If the first replica still has 30 of those requests 10 s after it became ready, the 30 count as load.
"""

from __future__ import annotations

import hashlib
from bisect import bisect_left
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import final

from orch.model.serving.endpoint_load import LATENCY_BOUNDS, Load
from orch.model.serving.routes import Route, Target

GROWTH_SECONDS = 15.0
"""The time in which a load above `concurrency` is averaged, and gets a replica placed if there is room."""
CATCH_UP_SECONDS = 10.0
"""As long as the autoscaler's window. A backlog that ends sooner would be gone before a second replica could help."""


@dataclass(eq=False, slots=True)
class Request:
    """One request, from its arrival to its end. `caller` is the key of affinity.

    The status is 0 until the response begins, and stays 0 if the caller leaves.
    """

    began: float
    caller: str = ""
    status: int = 0
    latency: float = 0.0
    has_broken_off: bool = False
    counts_from: float = 0.0
    """When a request of the backlog begins to count as load."""


class Backend:
    """A replica as one ingress sees it. `open` counts that ingress's requests."""

    def __init__(self, target: Target) -> None:
        self.target = target
        self.is_ready = False
        self.was_ready = False
        self.open = 0

    def set_ready(self, is_ready: bool) -> None:
        self.is_ready = is_ready
        self.was_ready = self.was_ready or is_ready


@final
class Dispatcher[R: Request, B: Backend]:
    """The queue and the replicas of one endpoint at one ingress (stateful).

    Call `grants` after each change, and every few seconds, because a wait for a further replica ends with time.
    """

    def __init__(self, route: Route, new_replica: Callable[[Target], B], *, now: float) -> None:
        self.requests: set[R] = set()
        self.waiting: dict[R, None] = {}
        self.replicas: dict[Target, B] = {}
        self._new_replica = new_replica
        self._backlog: set[R] = set()
        self._is_cold = False
        """The backlog still waits for a first ready replica."""
        self._catch_up_end = 0.0
        self._counted_at = now
        self._reset_counts()
        self.update(route)

    def update(self, route: Route) -> list[B]:
        """Follow a new route. Returns the replicas that have left the route."""
        self.route = route
        left = [self.replicas.pop(target) for target in tuple(self.replicas) if target not in route.targets]
        for target in route.targets:
            if target not in self.replicas:
                self.replicas[target] = self._new_replica(target)
        return left

    @property
    def ready(self) -> int:
        return sum(replica.is_ready for replica in self.replicas.values())

    @property
    def is_full(self) -> bool:
        return len(self.waiting) >= self.route.max_queue

    def begin(self, request: R, now: float) -> None:
        """Count a new request, which `admit` or `enqueue` takes next."""
        self._count_busy_time(now)
        self.requests.add(request)

    def admit(self, request: R, now: float) -> B | None:
        """A replica, if the request need not wait. Waiting requests keep their order, unless the queue is full."""
        if self.waiting and not self.is_full:
            return None
        return self.take(request, now, may_hold=not self.is_full)

    def enqueue(self, request: R, now: float) -> None:
        """Let a request wait until `grants` returns it."""
        self.waiting[request] = None
        if self._is_cold:
            self._count_busy_time(now)
            self._backlog.add(request)

    def grants(self, now: float) -> list[tuple[R, B | None]]:
        """The requests whose wait is over, with their replicas. A stopped endpoint's requests may get no replica."""
        self._follow_backlog(now)
        granted: list[tuple[R, B | None]] = []
        while self.waiting:
            request = next(iter(self.waiting))
            replica = self.take(request, now, may_hold=not self.route.is_stopped)
            if replica is None and not self.route.is_stopped:
                break
            del self.waiting[request]
            granted.append((request, replica))
        return granted

    def take(self, request: R, now: float, *, may_hold: bool) -> B | None:
        """Choose a ready replica, and count the request as open there. The caller lowers `open` afterwards.

        With `may_hold`, a request gets no full replica while a further replica is expected.
        """
        ready = [replica for replica in self.replicas.values() if replica.is_ready]
        if not ready:
            return None
        if self.route.has_affinity:
            best = max(ready, key=lambda replica: _rank(request.caller, replica.target))
        else:
            best = min(ready, key=lambda replica: replica.open)
            are_all_full = 0 < self.route.concurrency <= best.open
            if may_hold and are_all_full and self._expects_replica(request, now):
                return None
            self.replicas[best.target] = self.replicas.pop(best.target)  # equals take turns
        best.open += 1
        return best

    def _expects_replica(self, request: R, now: float) -> bool:
        """Whether a replica is starting, or the load may still start a replica. A sick replica is not awaited."""
        is_recent = now - max(request.began, request.counts_from) < GROWTH_SECONDS
        if is_recent and len(self.replicas) < self.route.max_replicas:
            return True
        return any(not (replica.is_ready or replica.was_ready) for replica in self.replicas.values())

    def end(self, request: R, now: float) -> None:
        """Count a request's result, when its response is over or its caller has left."""
        self._count_busy_time(now)
        self.requests.remove(request)
        self.waiting.pop(request, None)
        self._backlog.discard(request)
        self._requests += 1
        self._errors += request.status >= 500 or request.has_broken_off
        if request.status:
            self._latencies[bisect_left(LATENCY_BOUNDS, request.latency)] += 1
            self._latency_seconds += request.latency

    # --- measurements ------------------------------------------------------------------------------------------------

    def _follow_backlog(self, now: float) -> None:
        """Let the backlog gather while no replica is ready, and count as load once its time to catch up is over."""
        if not (self.waiting or self._backlog):
            self._is_cold = False
            return
        self._count_busy_time(now)
        was_cold, self._is_cold = self._is_cold, not self.ready
        if self._is_cold and not was_cold:
            self._backlog.update(self.waiting)
        elif was_cold and not self._is_cold:
            self._catch_up_end = now + CATCH_UP_SECONDS
            for request in self._backlog:
                request.counts_from = self._catch_up_end
        elif not self._is_cold and now >= self._catch_up_end:
            self._backlog.clear()

    def _count_busy_time(self, now: float) -> None:
        self._busy_seconds += (len(self.requests) - len(self._backlog)) * (now - self._counted_at)
        self._counted_at = now

    def _reset_counts(self) -> None:
        self._requests = self._errors = 0
        self._busy_seconds = self._latency_seconds = 0.0
        self._latencies: Counter[int] = Counter()

    def take_load(self, now: float) -> Load | None:
        """The load since the last call; None without any request."""
        if not (self.requests or self._requests):
            return None
        self._count_busy_time(now)
        load = Load(
            open=len(self.requests) - len(self.waiting),
            waiting=len(self.waiting),
            busy_seconds=self._busy_seconds,
            requests=self._requests,
            errors=self._errors,
            latencies=dict(self._latencies),
            latency_seconds=self._latency_seconds,
            busy_replicas=tuple(target.alloc_id for target, replica in self.replicas.items() if replica.open),
        )
        self._reset_counts()
        return load


def _rank(caller: str, target: Target) -> bytes:
    """Rendezvous hashing: all ingresses agree, and a new replica takes over only its own share of the callers."""
    return hashlib.blake2b(caller.encode(errors="replace"), key=target.key, digest_size=8).digest()
