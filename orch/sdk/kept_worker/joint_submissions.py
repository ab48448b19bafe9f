"""Lets the threads that call one function with `keep_warm` share their requests, and so the servers' writes."""

from __future__ import annotations

import itertools
import threading
from collections import deque
from concurrent.futures import Future
from typing import NamedTuple, final

from orch.model.errors import OrchError, Unavailable
from orch.model.runs.calls import INLINE_ARGUMENT_BYTES, MAX_BATCH
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.kept_worker.submissions import add_calls, batch_length
from orch.sdk.launch.functions.argument_parts import LargeArguments


class _Waiting(NamedTuple):
    arguments: bytes
    position: Future[int | None]


@final
class JointSubmissions:
    """Of one job. A thread that finds no request under way sends all calls that wait."""

    def __init__(self, job: JobHandle) -> None:
        self._job = job
        self._changed = threading.Condition()
        self._waiting: deque[_Waiting] = deque()
        self._is_sending = False

    def add(self, arguments: bytes | LargeArguments) -> int | None:
        """The position of the stored call; None if the job takes no more calls. Raises: OrchError."""
        if isinstance(arguments, LargeArguments) or len(arguments) > INLINE_ARGUMENT_BYTES:
            # Its upload must neither delay nor fail another call.
            return next(iter(add_calls(self._job, [arguments]).positions), None)
        own = _Waiting(arguments, Future())
        try:
            with self._changed:
                self._waiting.append(own)
            while batch := self._await_turn(own):
                self._send(batch)
        except BaseException:
            with self._changed:
                self._waiting = deque(call for call in self._waiting if call is not own)
            raise
        return own.position.result()

    def _await_turn(self, own: _Waiting) -> list[_Waiting]:
        """The calls that this thread is to send; empty once its own call has been sent."""
        with self._changed:
            self._changed.wait_for(lambda: own.position.done() or not self._is_sending)
            if own.position.done():
                return []
            sizes = (len(call.arguments) for call in itertools.islice(self._waiting, MAX_BATCH))
            batch = [self._waiting.popleft() for _ in range(batch_length(sizes))]
            self._is_sending = True
            return batch

    def _send(self, batch: list[_Waiting]) -> None:
        unsent: list[_Waiting] = []
        try:
            positions = add_calls(self._job, [call.arguments for call in batch]).positions
            for call, position in zip(batch, positions or itertools.repeat(None), strict=False):
                call.position.set_result(position)
            unsent = batch[len(positions) :] if positions else []
        except OrchError as error:
            _fail(batch, error)
        except BaseException:
            _fail(batch, Unavailable("the thread that sent this call was interrupted, so the call may or may not run"))
            raise
        finally:
            with self._changed:
                self._waiting.extendleft(reversed(unsent))
                self._is_sending = False
                self._changed.notify_all()


def _fail(batch: list[_Waiting], error: OrchError) -> None:
    for call in batch:
        if not call.position.done():
            call.position.set_exception(error)
