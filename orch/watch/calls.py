"""Which worker of a function run makes which call. The state is the sum of the run's call log."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import chain, islice
from typing import Literal, final

from orch.model.alloc import Allocation
from orch.model.calls import MAX_BATCH, Exchange, Grant, LogEntry

Standing = Literal["live", "stopping", "gone", "failed"]
StandingOf = Callable[[str], Standing]


def standing(alloc: Allocation | None) -> Standing:
    """What a worker's allocation means for its claims."""
    if alloc is None or alloc.is_client_terminal:
        return "failed" if alloc is not None and alloc.client_status == "failed" else "gone"
    if alloc.client_status == "unknown":  # its node is disconnected, and a replacement should not wait for it
        return "gone"
    return "stopping" if alloc.is_server_terminal else "live"


@final
class CallQueue:
    """Stateful. `decide` changes nothing; `apply` takes an entry once it is durable."""

    def __init__(self, total: int) -> None:
        self.total = total
        self.round = 0
        self.succeeded: set[int] = set()
        self.failed: set[int] = set()
        self._claims: dict[str, tuple[int, ...]] = {}
        self._returned: set[int] = set()
        self._next = 0
        """Each lower call is finished, claimed or returned."""

    def begin(self, round_number: int) -> None:
        """A later round opens the calls that failed or did not finish."""
        if round_number > self.round:
            self.round, self.failed, self._claims, self._returned, self._next = round_number, set(), {}, set(), 0

    def _is_open(self, call: int) -> bool:
        return 0 <= call < self.total and call not in self.succeeded and call not in self.failed

    def claimed(self, standing_of: StandingOf) -> int:
        """How many calls the running workers hold."""
        return sum(len(calls) for one, calls in self._claims.items() if standing_of(one) in ("live", "stopping"))

    def decide(self, request: Exchange, workers: int, standing_of: StandingOf) -> LogEntry | None:
        """The entry for an exchange; None if it changes nothing. The first outcome of a call is the only one."""
        outcomes = {one.call: one for one in reversed(request.outcomes) if one.attempt or self._is_open(one.call)}
        before, holding = self._claims.get(request.worker, ()), set(request.holding)
        kept = tuple(call for call in before if call in holding and call not in outcomes)
        # Batches shrink towards the end of a run, so that all workers finish together.
        share = (self.total - len(self.succeeded) - len(self.failed)) // (2 * max(workers, 1)) + 1
        count = max(min(request.want, share, MAX_BATCH), 0) if standing_of(request.worker) == "live" else 0
        offered = chain((call for call in before if call not in holding), self._available(standing_of))
        claims = (*kept, *islice((call for call in offered if call not in outcomes), count))
        if not outcomes and claims == before:
            return None
        accepted = tuple(reversed(outcomes.values()))
        return LogEntry(round=self.round, worker=request.worker, holding=claims, outcomes=accepted)

    def _available(self, standing_of: StandingOf) -> Iterator[int]:
        """The calls of a failed worker come last, because one of them may make the next worker fail too."""
        yield from sorted(self._returned)
        yield from (call for one, calls in self._claims.items() if standing_of(one) == "gone" for call in calls)
        yield from filter(self._is_open, range(self._next, self.total))
        yield from (call for one, calls in self._claims.items() if standing_of(one) == "failed" for call in calls)

    def apply(self, entry: LogEntry) -> None:
        """Take the next entry of the log."""
        self.begin(entry.round)
        finished = {one.call: one.is_error for one in entry.outcomes if not one.attempt}
        for call, is_error in finished.items():
            (self.failed if is_error else self.succeeded).add(call)
        taken = {*finished, *entry.holding}
        self._returned.update(self._claims.pop(entry.worker, ()))
        self._returned -= taken
        for worker in [one for one, calls in self._claims.items() if not taken.isdisjoint(calls)]:
            self._claims[worker] = tuple(call for call in self._claims[worker] if call not in taken)
        self._claims = {one: calls for one, calls in {**self._claims, entry.worker: entry.holding}.items() if calls}
        self._next = max(self._next, max(entry.holding, default=-1) + 1)
        while self._next < self.total and not self._is_open(self._next):
            self._next += 1

    def grant(self, worker: str, standing_of: StandingOf) -> Grant:
        """The response to a worker. A worker that counts as gone waits until it is stopped or has reconnected."""
        should_wait = standing_of(worker) != "live" or any(
            len(calls) > 1 or standing_of(one) == "stopping" for one, calls in self._claims.items() if one != worker
        )
        return Grant(calls=self._claims.get(worker, ()), should_wait=should_wait, has_errors=bool(self.failed))
