"""A worker's side of the call log: the worker claims calls from the leader, and reports their outcomes.

A *claim* reserves a call for one worker. An *exchange* is one request that reports outcomes, gives up the claims that
the worker does not name, and asks for new claims. The leader stores each exchange on a quorum of servers, which costs
far more than a short call. So a worker exchanges in batches, and sizes each batch from the speed of the last batch.

Example: calls take 1 ms. The first batch has 1 call, because the speed is unknown. Half a second would fit 500 calls,
but a batch grows at most eightfold, so the next batches have 8, 64 and 500 calls. If a call then takes a minute, the
worker reports the finished calls after a second, and leaves the rest of the batch to other workers.

`core/watchers/calls.py` is the leader's side.
"""

from __future__ import annotations

import errno
import json
import os
import sys
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence

from ..node_api import request, try_request

BATCH_SECONDS = 0.5
"""A worker claims as many calls as it expects to make in this time, so that exchanges take a small share of it."""
BATCH_GROWTH = 8
"""The largest factor from one batch to the next. A few quick calls say little about the calls behind them."""
BATCH_CALLS = 4096
"""The leader's `MAX_BATCH`, which a task cannot import."""
REPORT_SECONDS = 1.0
"""After this time, a worker reports its outcomes and gives up the calls that it has not started.

The time bounds the work that the loss of a worker repeats. It is twice `BATCH_SECONDS`, so a usual batch ends first.
"""
IDLE_SECONDS = 0.1
"""The pause of a worker that waits for the claims of other workers."""
CHECK_SECONDS = 3.0
"""How often a worker asks whether its running call was cancelled. Each busy worker asks, so the leader pays for it."""
CHECK_TIMEOUT_SECONDS = 1.0
"""The worker neither copies its call's output nor enforces the call's timeout while it waits for that response."""
DISK_FAULTS = (errno.EROFS, errno.EIO, errno.ESTALE, errno.ENOTCONN, errno.ENOSPC)
"""The errors of `disk_health.FAULTS`, which a task cannot import, and that of a full disk."""
PROBE_BYTES = 4096
"""Fewer bytes may fit into the inode, and so onto a full disk."""


TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Generic, Protocol, TypeVar

    class Unreported(Protocol):
        """The outcomes since the last exchange."""

        count: int

        @property
        def is_full(self) -> bool: ...
        def report(self) -> list[dict[str, object]]: ...

    U = TypeVar("U", bound=Unreported)
else:

    class Generic:
        """Takes the place of `typing.Generic`, whose import would delay every call."""

        def __class_getitem__(cls, _):
            return cls


def batch_size(made: int, seconds: float) -> int:
    """How many calls to claim, after the worker has made `made` calls in `seconds`."""
    seconds = max(seconds, 1e-6)  # a coarse clock may not have advanced
    fitting = int(made * BATCH_SECONDS / seconds)
    return max(min(fitting, BATCH_GROWTH * made, BATCH_CALLS), 1)


def exit_on_faulty_disk() -> None:
    """End the worker if its node's disk is broken or full, so that a failure of the disk is not a call's outcome.

    The node then requeues the worker, unless the worker has filled the disk. The leader releases the worker's claims.
    """
    probe = f"{os.environ['NOMAD_ALLOC_DIR']}/tmp/.orch-probe-{os.getpid()}"
    try:
        with open(probe, "wb", buffering=0) as file:
            os.unlink(probe)  # noqa: PTH108  # importing pathlib would delay every call
            file.write(bytes(PROBE_BYTES))
    except OSError as error:
        if error.errno in DISK_FAULTS:
            sys.exit(f"the worker cannot write to its node's disk: {error.strerror}")


class Claims(Generic["U"]):
    """Supplies a worker with calls, and takes their outcomes to the leader.

    The worker iterates over `calls`, adds each call's outcome to `outcomes` before it takes the next call, and calls
    `tick` regularly while a call runs.
    """

    def __init__(self, new_outcomes: Callable[[], U], *, skips_checkpoints: bool = False) -> None:
        self.outcomes = new_outcomes()
        self.has_errors = False
        """Whether calls of the run have failed, on any worker, and this worker should fail so that the job does."""
        self.checkpointed: Sequence[int] = ()
        """The claimed calls that have a stored checkpoint."""
        self.is_cancelled = False
        """Whether the running call has an outcome already, and so should stop."""
        self._new_outcomes = new_outcomes
        self._skips_checkpoints = skips_checkpoints
        self._report_seconds = REPORT_SECONDS
        self._check_seconds = CHECK_SECONDS
        self._unstarted: deque[int] = deque()
        self._running: list[int] = []
        """The claims that the next exchange keeps: the running call, or none."""
        self._exchanged_at = time.monotonic()
        self._checked_at = self._exchanged_at

    def calls(self, stops: Sequence[int], interrupted: Sequence[int] = ()) -> Iterator[int]:
        """Yield the numbers of the calls to make, until no call is left or `stops` has a signal.

        A restarted worker starts with its `interrupted` call, if the worker still has that claim.
        """
        if interrupted:
            self._running = list(interrupted)
            grant = self._exchange(want=0)
            self._unstarted = deque(grant.get("Calls", ()))
            self._running = []
        while not stops:
            if self._unstarted and not self.outcomes.is_full and not self._is_report_due:
                self._running = [self._unstarted.popleft()]
                self.is_cancelled = False
                if self._prepare(self._running[0]):
                    yield self._running[0]
                self._running = []
                continue
            grant = self._exchange(self._wanted_calls())
            if self._unstarted:
                continue
            if not grant.get("ShouldWait"):
                return
            self._pause()

    def _prepare(self, call: int) -> bool:
        """Whether the call can be made. If not, the call has its outcome."""
        return True

    def _wanted_calls(self) -> int:
        return batch_size(self.outcomes.count, time.monotonic() - self._exchanged_at)

    def _pause(self) -> None:
        time.sleep(IDLE_SECONDS)

    def tick(self, *, is_stopping: bool) -> None:
        """Keep in touch with the leader during a call.

        A slow call must hold back neither the outcomes before it nor the calls behind it. The running call needs its
        worker, so each request is tried once, and a report that fails is repeated at a later tick.
        """
        holds_back = bool(self.outcomes.count or self._unstarted)
        if holds_back and (is_stopping or self._is_report_due):
            self._try_report()
            return
        can_be_cancelled = bool(self._running) and not is_stopping
        if can_be_cancelled and time.monotonic() - self._checked_at > self._check_seconds:
            self._check_cancelled()

    def release(self) -> None:
        """Report the outcomes, and give up all claims."""
        self._running = []
        self._exchange(want=0)

    def release_at_stop(self, holding: Sequence[int] = ()) -> None:
        """As `release`, with one attempt: the servers reject the token of an allocation that they have stopped.

        The claims in `holding` last until the allocation has ended, and so until the node has stored their checkpoints.
        """
        self._running = list(holding)
        self._try_report()

    @property
    def _is_report_due(self) -> bool:
        return time.monotonic() - self._exchanged_at > self._report_seconds

    def _check_cancelled(self) -> None:
        question: dict[str, object] = {
            "Worker": os.environ["NOMAD_ALLOC_ID"],
            "Holding": self._running,
            "OnlyAsks": True,
        }
        question.update(self._more_fields(only_asks=True))
        response = try_request("PUT", "/v1/calls", json.dumps(question).encode(), CHECK_TIMEOUT_SECONDS)
        if response is not None:
            self.is_cancelled = bool(json.loads(response).get("Finished"))
        self._checked_at = time.monotonic()

    def _try_report(self) -> None:
        self._unstarted.clear()  # a request that fails may still have given up the claims
        response = try_request("PUT", "/v1/calls", self._exchange_body(want=0))
        if response is not None:
            self.outcomes = self._new_outcomes()
        self._exchanged_at = time.monotonic()

    def _exchange(self, want: int) -> dict[str, Any]:
        """Repeat the exchange until the leader accepts it, and return the leader's `Grant`. Raises: Rejected."""
        response = self._send(want)
        if response is None:
            return {}
        grant: dict[str, Any] = json.loads(response)
        self._unstarted = deque(call for call in grant.get("Calls", ()) if call not in self._running)
        self.has_errors = bool(grant.get("HasErrors"))
        self.checkpointed = grant.get("Checkpointed", ())
        self.outcomes = self._new_outcomes()
        self._exchanged_at = time.monotonic()
        self._checked_at = self._exchanged_at
        return grant

    def _send(self, want: int) -> bytes | None:
        """The response to an exchange; None if the worker is stopped while it waits."""
        return request("PUT", "/v1/calls", self._exchange_body(want))

    def _exchange_body(self, want: int) -> bytes:
        exchange = {
            "Worker": os.environ["NOMAD_ALLOC_ID"],
            "Outcomes": self.outcomes.report(),
            "Holding": self._running,
            "Want": want,
            "SkipsCheckpoints": self._skips_checkpoints,
            **self._more_fields(only_asks=False),
        }
        return json.dumps(exchange).encode()

    def _more_fields(self, *, only_asks: bool) -> dict[str, object]:
        """What a pool's worker adds to each request."""
        return {}
