"""The loop of every worker: that of a function, a map, a pool or an array.

An *item* is a call, or an index of an array.

- An item that fails runs again on this worker, up to `retries` times, unless its failure is final.
- With a `space`, each item starts as if it were alone, and has its own files and checkpoint.
- An item that a stop of the worker interrupts has no outcome, so another worker runs the item again.
- A cancelled item has its outcome already. The worker drops what that item has done.
- A program that cannot start would fail every item, so the worker gives up its claims and fails instead.
"""

from __future__ import annotations

import sys

from ..node_api import Rejected
from .claims import exit_on_faulty_disk

TYPE_CHECKING = False
if TYPE_CHECKING:
    import os
    from collections.abc import Mapping, Sequence
    from typing import Generic, Protocol, TypeVar

    from ..items.item_space import ItemSpace  # type: ignore[attr-defined, unused-ignore]  # not on Windows
    from .claims import Claims, Unreported

    class Process(Protocol):
        """What runs the attempts."""

        stops: list[int]

        @property
        def was_killed(self) -> bool: ...

    A = TypeVar("A", bound="Attempt")
    P = TypeVar("P", bound=Process)
    U = TypeVar("U", bound=Unreported)
else:
    from .claims import Generic

SIGNALLED = 128
"""A shell adds this to the number of the signal that has ended a process."""


class Attempt:
    """What has become of one attempt of an item. After a final failure, no further attempt is made."""

    def __init__(self, *, has_failed: bool, is_final: bool = False) -> None:
        self.has_failed = has_failed
        self.is_final = is_final


class GiveUp(Exception):
    """The worker can run no further item. Its claims go to other workers, and it exits with this code."""

    def __init__(self, reason: str, exit_code: int) -> None:
        super().__init__(reason)
        self.exit_code = exit_code


class WorkerLoop(Generic["A", "P", "U"]):
    """Runs the items that it claims, one at a time. A subclass makes the attempts, and adds the outcomes."""

    def __init__(self, claims: Claims[U], process: P, space: ItemSpace | None, retries: int) -> None:
        self._claims = claims
        self._process = process
        self._space = space
        self._retries = retries

    def run(self) -> int:
        """Run items until none is left, or until the task is stopped. Returns the task's exit code."""
        claims, stops = self._claims, self._process.stops
        position = -1
        try:
            for position in claims.calls(stops, self._space.interrupted if self._space else ()):
                self._run_item(position)
        except GiveUp as fault:
            claims.release()
            self._close()
            print(fault, file=sys.stderr)
            return fault.exit_code
        if stops:
            # The node must store the item's checkpoint first, and the leader must know which item met a time limit.
            claims.release_at_stop(holding=self._held_at_stop(position))
            self._close()
            return SIGNALLED + stops[0]
        self._close()
        return self._fail_job() if claims.has_errors else 0

    def _tick(self) -> bool:
        """Keep in touch with the leader during an item. Returns whether the item is cancelled."""
        self._claims.tick(is_stopping=bool(self._process.stops))
        return self._claims.is_cancelled

    def _run_item(self, position: int) -> None:
        space = self._space
        reason = space.reason_not_to_start(position, self._retries) if space else ""
        index = self._enter(position, is_continued=bool(reason))
        if reason:
            self._record(position, self._unstarted(reason, was_killed=True), {})
            return
        try:
            if space is not None:
                space.begin(position, index, has_checkpoint=position in self._claims.checkpointed)
        except Rejected as rejection:
            self._record(position, self._unstarted(str(rejection), was_killed=False), {})
            return
        attempt = self._make_attempts(position)
        if attempt is None:  # the files of an interrupted item stay, for the node to store
            return
        if space is None:
            self._record(position, attempt, {})
            return
        space.finish(
            lambda written: self._record(position, attempt, written),
            has_failed=attempt.has_failed,
            was_killed=self._process.was_killed,
        )

    def _make_attempts(self, position: int) -> A | None:
        """The attempt that has succeeded or is the last; None if the worker is stopped meanwhile."""
        process = self._process
        retries_left = self._retries
        while True:
            attempt = self._attempt(position, has_retry=retries_left > 0)
            if attempt is None or (process.stops and attempt.has_failed):
                return None
            if not attempt.has_failed or attempt.is_final or not retries_left or self._claims.is_cancelled:
                return attempt
            retries_left -= 1
            self._prepare_retry(position)

    def _prepare_retry(self, position: int) -> None:
        if self._space is not None:
            self._space.prepare_retry(was_killed=self._process.was_killed)

    def _record(self, position: int, attempt: A, written: Mapping[str, os.stat_result]) -> None:
        if self._claims.is_cancelled:
            return
        if attempt.has_failed:
            exit_on_faulty_disk()
        self._add_outcome(position, attempt, written)

    def _enter(self, position: int, *, is_continued: bool) -> int:
        """Turn to an item, and return its index. `is_continued`: the item has killed this worker, and fails now."""
        return position

    def _attempt(self, position: int, *, has_retry: bool) -> A | None:
        """None if a stop has interrupted the attempt. Raises: GiveUp."""
        raise NotImplementedError

    def _unstarted(self, reason: str, *, was_killed: bool) -> A:
        """The failure of an item that gets no attempt."""
        raise NotImplementedError

    def _add_outcome(self, position: int, attempt: A, written: Mapping[str, os.stat_result]) -> None:
        """Hand an item's last attempt and its files to the claims. Raises: GiveUp."""
        raise NotImplementedError

    def _held_at_stop(self, position: int) -> Sequence[int]:
        return [position]

    def _close(self) -> None:
        """End the process that has run the items."""

    def _fail_job(self) -> int:
        """Say that items have failed, and return the exit code that fails the job."""
        raise NotImplementedError
