"""The timer that stores a running task's files."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from typing import final

from orch.model.values import SECOND
from orch.runtime.context import TaskContext
from orch.runtime.run_data import storer
from orch.runtime.run_data.transfers import Notices


@final
class StorePolls:
    """Calls `poll` under the lock until the task exits. `poll` returns the seconds until its next call."""

    def __init__(
        self,
        context: TaskContext,
        name: str,
        notices: Notices,
        lock: threading.Lock,
        poll: Callable[[threading.Event], float],
    ) -> None:
        self._shared = context.shared
        self._timer = context.timer(name)
        self._is_over = context.cancellation
        self._notices = notices
        self._lock = lock
        self._poll = poll
        self._schedule(storer.TIMING.poll)

    def stop(self) -> None:
        """The task has exited."""
        self._shared.timers.set(self._timer, None, self.stop)

    def _schedule(self, seconds: float) -> None:
        def submit() -> None:
            self._shared.workers.submit(self._run)

        self._shared.timers.set(self._timer, time.time_ns() + int(seconds * SECOND), submit)

    def _run(self) -> None:
        with self._lock:
            if self._is_over.is_set():
                return
            try:
                delay = self._poll(self._is_over)
            except Exception as error:  # a bug must not end the storing silently
                self._notices.problem(storer.CANNOT_STORE, f"{storer.CANNOT_STORE}: {error!r}")
                self._schedule(storer.TIMING.interval)
                raise
            self._schedule(delay)
