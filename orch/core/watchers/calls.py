"""Decides which worker of a function run or an array makes which call, and which outcome of a call counts.

A call is *open* until it has an outcome. A worker *claims* open calls, and a call has one claim at a time. Each change
is an entry of the run's call log, so a new leader gets the same state by applying the log.

- The first outcome of a call is final, whichever worker reports it. A retry of the job is a new *round*, which opens
  the failed calls again.
- A worker gets, in this order: its own claims that it has not started, the calls that workers have given up, the calls
  of workers that are gone, new calls, and the calls of workers that have failed.
- Only a live worker gets calls.

Example: four workers each want 100 calls. While 10,000 calls are open, each worker gets 100. At 400 open calls a worker
gets 51, about half of an equal share, so that all workers finish together. No batch shrinks below 25 calls.

`task/calls/claims.py` is the worker's side, and `server/run_data/call_log.py` stores the log.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from itertools import chain, islice
from typing import Final, Literal, final

from orch.model.allocs.alloc import Allocation
from orch.model.allocs.exit_rules import failed_by_host, was_interrupted
from orch.model.allocs.termination import LIMITS, reason_of
from orch.model.runs.arrays import gives_way
from orch.model.runs.calls import MAX_BATCH, MAX_RANGES, CancelledItems, Exchange, Grant, LogEntry, Outcome, QueueState

Standing = Literal["live", "stopping", "gone", "failed"]
"""What a worker's state means for its claims. A `stopping` worker keeps its claims, but gets no new calls.

The claims of a worker that is `gone` or `failed` go to other workers. Only a `failed` worker's calls are suspected of
having ended that worker, which includes a stop at its time limit.
"""
StandingOf = Callable[[str], Standing]
MAX_SHRINK: Final = 4
"""A worker wants half a second of work. Below a quarter of that, the exchanges cost more than an even finish saves."""
_OPEN: Final = 0
_SUCCEEDED: Final = 1
_FAILED: Final = 2
_FAIL_OPEN: Final = bytes.maketrans(bytes([_OPEN]), bytes([_FAILED]))
_OPEN_CALLS: Final = re.compile(b"%c+" % _OPEN)


def _slice_of(items: CancelledItems) -> slice:
    return slice(items.calls.start, items.calls.stop, items.step)


def standing(alloc: Allocation | None) -> Standing:
    """What a worker's allocation means for its claims."""
    if alloc is None:
        return "gone"
    if alloc.is_client_terminal:
        is_blameless = was_interrupted(alloc) or failed_by_host(alloc)
        has_failed = alloc.client_status == "failed" or reason_of(alloc) in LIMITS
        return "failed" if has_failed and not is_blameless else "gone"
    if alloc.client_status == "unknown":  # its node is disconnected, and a replacement should not wait for it
        return "gone"
    return "stopping" if alloc.is_server_terminal or gives_way(alloc) else "live"


@final
class CallQueue:
    """The claims and the outcomes of one run's calls.

    `decide` changes nothing, and returns a log entry. `apply` takes that entry once the entry is durable.
    """

    def __init__(self, total: int, *, is_pool: bool = False) -> None:
        self.total = total
        self.is_pool = is_pool
        self.round = 0
        self.succeeded = 0
        self.failed = 0
        self.first_calls: dict[str, int] = {}
        """For each worker, the first call that it has claimed in this round."""
        self._states = bytearray(total)
        """A byte for each call, so that a retry finds the few open calls among millions without a loop."""
        self._claims: dict[str, tuple[int, ...]] = {}
        """By worker, for the workers that have claims."""
        self._returned: set[int] = set()
        """The open calls that a worker has given up."""
        self._next = 0
        """Each lower call is finished, claimed or returned."""

    def begin(self, round_number: int) -> None:
        """Start this round, if it is a later round, by opening the calls that failed or did not finish."""
        if round_number > self.round:
            self.round = round_number
            self.failed = 0
            self._states = self._states.replace(bytes([_FAILED]), bytes([_OPEN]))
            self.first_calls = {}
            self._claims = {}
            self._returned = set()
            self._next = 0

    def is_open(self, call: int) -> bool:
        """Whether the call has no outcome that counts in this round."""
        return 0 <= call < self.total and self._states[call] == _OPEN

    def has_open(self, calls: range) -> bool:
        """Whether any of these consecutive calls is open."""
        return self._states.find(_OPEN, calls.start, calls.stop) >= 0

    @property
    def open_calls(self) -> int:
        """How many calls have no outcome that counts in this round."""
        return self.total - self.succeeded - self.failed

    def _open_from(self, start: int) -> Iterator[int]:
        call = self._states.find(_OPEN, start)
        while call >= 0:
            yield call
            call = self._states.find(_OPEN, call + 1)

    def claimed(self, standing_of: StandingOf) -> int:
        """How many calls the running workers hold."""
        running = [worker for worker in self._claims if standing_of(worker) in ("live", "stopping")]
        return sum(len(self._claims[worker]) for worker in running)

    @property
    def claimants(self) -> Collection[str]:
        """The workers that have claims."""
        return self._claims.keys()

    def claims_of_worker(self, worker: str) -> tuple[int, ...]:
        """In the order in which the worker makes the calls."""
        return self._claims.get(worker, ())

    def has_finished_call(self, worker: str) -> bool:
        """Whether the worker's first call has an outcome."""
        return worker in self.first_calls and not self.is_open(self.first_calls[worker])

    def decide(self, request: Exchange, workers: int, standing_of: StandingOf) -> LogEntry | None:
        """The log entry for an exchange by one of the run's `workers`; None if the exchange changes nothing."""
        outcomes: dict[int, Outcome] = {}
        for outcome in request.outcomes:
            # The outcome of a gang's attempt is provisional, so it is always recorded, and it never closes the call.
            if outcome.attempt or self.is_open(outcome.call):
                outcomes.setdefault(outcome.call, outcome)
        earlier_claims = self._claims.get(request.worker, ())
        holding = set(request.holding)
        kept = [call for call in earlier_claims if call in holding and call not in outcomes]
        given_up = [call for call in earlier_claims if call not in holding]
        offered = (call for call in chain(given_up, self._available(standing_of)) if call not in outcomes)
        is_live = standing_of(request.worker) == "live"
        count = self._batch_size(request.want, workers) if is_live else 0
        claims = (*kept, *islice(offered, count))
        if not outcomes and claims == earlier_claims:
            return None
        accepted = tuple(outcomes.values())
        output = request.output if accepted else None
        return LogEntry(round=self.round, worker=request.worker, holding=claims, outcomes=accepted, output=output)

    def decide_cancellation(self, wanted: Iterable[CancelledItems]) -> LogEntry | None:
        """The log entry with the first `MAX_RANGES` ranges of open items among these; None if no item is open."""
        cancelled = tuple(islice(self._open_among(wanted), MAX_RANGES))
        return LogEntry(round=self.round, cancelled=cancelled) if cancelled else None

    def _open_among(self, wanted: Iterable[CancelledItems]) -> Iterator[CancelledItems]:
        states = self._states.copy()  # the ranges may overlap
        for items in wanted:
            where = _slice_of(items)
            before = states[where]
            states[where] = before.translate(_FAIL_OPEN)
            yield from (items.part(*found.span()) for found in _OPEN_CALLS.finditer(before))

    def _batch_size(self, want: int, workers: int) -> int:
        """How many new claims a worker gets. Batches shrink towards the end, so that all workers finish together."""
        half_share = self.open_calls // (2 * max(workers, 1)) + 1
        # The speed of a pool's earlier calls says nothing about a burst of new calls, which may be of any function.
        limit = half_share if self.is_pool else max(half_share, want // MAX_SHRINK)
        return max(min(want, limit, MAX_BATCH), 0)

    def _available(self, standing_of: StandingOf) -> Iterator[int]:
        """The calls that a worker may claim, in the order in which they are handed out."""
        yield from sorted(self._returned)
        yield from self._claims_of("gone", standing_of)
        yield from self._open_from(self._next)
        yield from self._claims_of("failed", standing_of)  # last, because such a call may end the next worker too

    def _claims_of(self, wanted: Standing, standing_of: StandingOf) -> Iterator[int]:
        for worker, calls in self._claims.items():
            if standing_of(worker) == wanted:
                yield from calls

    def apply(self, entry: LogEntry) -> None:
        """Take the next entry of the log."""
        self.begin(entry.round)
        if entry.summary is not None:
            self._restore(entry.summary.queue)
            return
        if entry.submission is not None:
            self.total += entry.submission.count
            self._states += bytes([_OPEN]) * entry.submission.count
        is_error = {outcome.call: outcome.is_error for outcome in entry.outcomes if not outcome.attempt}
        for call in filter(self.is_open, is_error):
            if is_error[call]:
                self._states[call] = _FAILED
                self.failed += 1
            else:
                self._states[call] = _SUCCEEDED
                self.succeeded += 1
        taken = {*is_error, *entry.holding, *self._cancel(entry.cancelled)}
        self._returned.update(self._claims.pop(entry.worker, ()))
        self._returned -= taken
        self._withdraw_claims(taken)
        if entry.holding:
            self._claims[entry.worker] = entry.holding
            self.first_calls.setdefault(entry.worker, entry.holding[0])
        first_unclaimed = max(self._next, max(entry.holding, default=-1) + 1)
        self._next = next(self._open_from(first_unclaimed), self.total)

    def state(self) -> QueueState:
        """For a summary of the log."""
        return QueueState(
            states=zlib.compress(self._states, 1),
            claims=dict(self._claims),
            first_calls=dict(self.first_calls),
            returned=tuple(sorted(self._returned)),
            next_call=self._next,
        )

    def _restore(self, state: QueueState) -> None:
        self._states = bytearray(zlib.decompress(state.states))
        self.total = len(self._states)
        self.succeeded = self._states.count(_SUCCEEDED)
        self.failed = self._states.count(_FAILED)
        self._claims = dict(state.claims)
        self.first_calls = dict(state.first_calls)
        self._returned = set(state.returned)
        self._next = state.next_call

    def _cancel(self, cancelled: Sequence[CancelledItems]) -> list[int]:
        """Fail the open items among these. Returns those that were claimed or returned."""
        if not cancelled:
            return []
        for items in cancelled:
            before = self._states[_slice_of(items)]
            self.failed += before.count(_OPEN)
            self._states[_slice_of(items)] = before.translate(_FAIL_OPEN)
        return [call for call in chain(self._returned, *self._claims.values()) if not self.is_open(call)]

    def _withdraw_claims(self, taken: set[int]) -> None:
        """End the claims on calls that have finished, or that another worker has taken over."""
        losers = [worker for worker, calls in self._claims.items() if not taken.isdisjoint(calls)]
        for worker in losers:
            remaining = tuple(call for call in self._claims[worker] if call not in taken)
            if remaining:
                self._claims[worker] = remaining
            else:
                del self._claims[worker]

    def grant(self, worker: str, standing_of: StandingOf) -> Grant:
        """The response to a worker: its claims, and whether a worker without claims should wait instead of exiting.

        A worker waits while calls may still come back: another worker has claims beyond its running call, or has ended
        since `decide`. A worker that counts as gone waits until it is stopped or has reconnected.
        """
        others = ((other, calls) for other, calls in self._claims.items() if other != worker)
        may_come_back = (len(calls) > 1 or standing_of(other) != "live" for other, calls in others)
        should_wait = standing_of(worker) != "live" or any(may_come_back)
        return Grant(calls=self._claims.get(worker, ()), should_wait=should_wait, has_errors=bool(self.failed))
