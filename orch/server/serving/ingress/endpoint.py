"""One endpoint at one ingress: lets its requests wait for the replicas that `core/serving/dispatch.py` chooses."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import final

from orch.core.serving.dispatch import Dispatcher, Request
from orch.model.serving.endpoint_load import Load
from orch.model.serving.routes import Route
from orch.server.serving.ingress.rejection import Rejection
from orch.server.serving.ingress.relays import Replica


@dataclass(eq=False, slots=True, kw_only=True)
class Call(Request):
    """A request with its token's digest. `abort` cuts the caller's connection."""

    digest: str
    abort: Callable[[], None]

    def responds(self, status: int) -> None:
        self.status, self.latency = status, time.monotonic() - self.began


@final
class Endpoint:
    """Runs an endpoint's `Dispatcher` on the event loop.

    `wake` has the load reported at once, and `retire` closes a replica after its requests.
    """

    def __init__(self, route: Route, wake: Callable[[], None], retire: Callable[[Replica], None]) -> None:
        self.dispatcher: Dispatcher[Call, Replica] = Dispatcher(
            route, lambda target: Replica(target, self._follow_replicas), now=time.monotonic()
        )
        self.calls, self.replicas = self.dispatcher.requests, self.dispatcher.replicas
        self._wake, self._retire = wake, retire
        self._granted: dict[Call, asyncio.Future[Replica | None]] = {}
        self._ready = 0

    @property
    def route(self) -> Route:
        return self.dispatcher.route

    def update(self, route: Route) -> None:
        """Follow a new route. A replica that has left finishes its requests, and a revoked token's requests end."""
        for replica in self.dispatcher.update(route):
            self._retire(replica)
        for call in self.calls:
            if call.digest and call.digest not in route.digests:
                call.abort()
        self._follow_replicas()

    async def acquire(self, call: Call) -> Replica:
        """A replica for the call, to be given to `release`. Raises: Rejection."""
        dispatcher, waiting = self.dispatcher, self.dispatcher.waiting
        if replica := dispatcher.admit(call, time.monotonic()):
            return replica
        if dispatcher.is_full:
            raise Rejection(503, f"no replica is ready, and {len(waiting)} requests are waiting already (max_queue)")
        if not waiting and not self.replicas:
            self._wake()
        self._granted[call] = granted = asyncio.get_running_loop().create_future()
        dispatcher.enqueue(call, time.monotonic())
        self._dispatch()
        try:
            await asyncio.wait([granted], timeout=call.began + self.route.wait_seconds - time.monotonic())
        except asyncio.CancelledError:
            if granted.done() and (replica := granted.result()):
                self.release(replica)
            raise
        finally:
            waiting.pop(call, None)
            del self._granted[call]
        # At the end of the wait, a full replica is better than an error.
        replica = granted.result() if granted.done() else dispatcher.take(call, time.monotonic(), may_hold=False)
        if replica is not None:
            return replica
        if self.route.is_stopped:
            raise Rejection(503, "the endpoint is stopped")
        seconds = self.route.wait_seconds
        raise Rejection(503, f"no replica became ready within {seconds:g} s: see `orch endpoint status`")

    def release(self, replica: Replica) -> None:
        replica.open -= 1
        self._dispatch()

    def _follow_replicas(self) -> None:
        """React to a new route, or to a heartbeat of a replica."""
        ready_before, self._ready = self._ready, self.dispatcher.ready
        if self._ready > ready_before:  # until the next report, the servers take the new replica for sick
            self._wake()
        self._dispatch()

    def _dispatch(self) -> None:
        """Wake the requests whose wait is over."""
        for call, replica in self.dispatcher.grants(time.monotonic()):
            self._granted[call].set_result(replica)

    def take_load(self) -> Load | None:
        return self.dispatcher.take_load(time.monotonic())
