"""On a node agent: gets the host's free resources and the cluster's demand from a server (`readings.py`).

While no server delivers a reading, the host lists Ray's nodes itself, and the less often the more nodes there are.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from concurrent.futures import Future
from math import inf
from typing import Final, NamedTuple, TypeAlias, final

from msgspec.structs import replace

from orch.common.ledger.listing import list_nodes
from orch.common.protocols.ledger_messages import RayReading, RayView, WatchRay
from orch.common.rpc.ray_errors import is_outage
from orch.core.ledger.periods import PERIOD, listing_period
from orch.model.util.backoff import Backoff

log: Final = logging.getLogger("orch.ledger")

WAIT: Final = 30.0
"""The longest time for which a request blocks while nothing changes."""
GRACE: Final = 3.0
"""How long the servers may fail, or be late while an allocation waits, before the host lists Ray's nodes itself."""
FIRST_RETRY: Final = 0.25
NODES_PER_SECOND: Final = 25
"""How many of Ray's node records a host reads in a second, if it must list the nodes itself."""
CROWD: Final = 500
"""Above this many hosts, those without a waiting allocation list even less often. They lose their servers together, and
would keep the head too busy for the servers' listings."""

Ask: TypeAlias = Callable[[WatchRay], Future[RayReading | None]]
"""Sends a request to any server, without blocking."""


class _Call(NamedTuple):
    request: WatchRay
    response: Future[RayReading | None]

    def serves(self, wanted: WatchRay) -> bool:
        """Whether the response will be as early and as complete as a response to `wanted`."""
        sent = self.request
        is_early = sent.is_urgent >= wanted.is_urgent and (wanted.wait_ms > 0 or sent.wait_ms == 0)
        offered = sent.unused or {}
        offers_all = all(amount <= offered.get(name, 0) for name, amount in (wanted.unused or {}).items())
        return is_early and offers_all and sent.wants_demand >= wanted.wants_demand


@final
class Feed:
    """Keeps one request open, and calls `on_response` when `take` has work to do. For one thread."""

    def __init__(self, ask: Ask, on_response: Callable[[], None]) -> None:
        self._ask = ask
        self._on_response = on_response
        self._call: _Call | None = None
        self._known: RayView | None = None
        self.hosts = 1
        """Ray's live nodes at the last reading."""
        self._backoff = Backoff(FIRST_RETRY, WAIT)
        self._has_failed = False
        """After a failure no request blocks, so that the host learns at once that the servers are back."""
        self._retry_at = -inf
        self._overdue_at = inf
        """From when the host lists Ray's nodes itself, unless a reading arrives."""
        self._read_at = -inf
        self.changed_at = -inf
        """When a reading last differed from the reading before."""

    def take(self, wanted: WatchRay, now: float) -> RayView | None:
        """A new reading, if there is any. Blocks only to list Ray's nodes. Raises: Ray's own exceptions."""
        reading = self._response(now) or self._own_reading(wanted, now)
        if reading is None:
            return None
        if reading.view != self._known:
            self.changed_at = now
        self._known = reading.view
        self.hosts = reading.hosts
        self._read_at = now
        return reading.view

    def ask(self, wanted: WatchRay, now: float) -> None:
        """Send a request, unless the open request will do."""
        if now < self._retry_at or (self._call is not None and self._call.serves(wanted)):
            return
        self.close()
        request = replace(wanted, known=self._known, wait_ms=0 if self._has_failed else wanted.wait_ms)
        self._call = _Call(request, self._ask(request))
        self._call.response.add_done_callback(lambda _: self._on_response())
        expected_at = now + request.wait_ms / 1000 + listing_period(PERIOD, self.hosts)
        self._overdue_at = min(self._overdue_at, expected_at + (GRACE if request.is_urgent else WAIT))

    def is_current(self, now: float) -> bool:
        """Whether the last reading is no older than a server would let it become."""
        return now - self._read_at <= WAIT + 2 * listing_period(PERIOD, self.hosts)

    def close(self) -> None:
        """Give up the open request."""
        if self._call is not None:
            self._call.response.cancel()
            self._call = None

    def _response(self, now: float) -> RayReading | None:
        if self._call is None or not self._call.response.done():
            return None
        response = self._call.response
        self._call = None
        reading = None
        try:
            reading = None if response.cancelled() else response.result()
        except Exception as error:
            if not is_outage(error):
                raise
            log.debug("no reading of Ray's free resources from the servers: %s", error)
        finally:
            self._has_failed = reading is None
            if reading is None:
                self._retry_at = now + self._backoff.take()
                self._overdue_at = min(self._overdue_at, now + GRACE)
            else:
                self._backoff.reset()
                self._overdue_at = inf
        return reading

    def _own_reading(self, wanted: WatchRay, now: float) -> RayReading | None:
        period = max(PERIOD, self.hosts / NODES_PER_SECOND)
        period *= 0.5 if wanted.is_urgent else max(self.hosts / CROWD, 1) ** 2
        if now < self._overdue_at or now - self._read_at < period:
            return None
        self._read_at = now
        return list_nodes(wants_demand=wanted.wants_demand).reading_for(wanted)
