"""The timers that store a running task's files, and that attend to its declarations and its stop."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final, final

from orch.common.interfaces import TaskStatus
from orch.core.run_data.lineage import Ending, Stop
from orch.model.errors import DriverError
from orch.model.values import SECOND
from orch.node.processes.freezer import Freezer, freezer_of
from orch.node.run_data.host.scanner import Scanner
from orch.node.run_data.tasks import storer
from orch.node.run_data.tasks.declarations import Declarations
from orch.node.run_data.tasks.restore import CLOCK_TICK_SECONDS
from orch.node.run_data.tasks.transfers import Notices
from orch.node.state.context import TaskContext, TaskControl

RECENT_SECONDS: Final = 1.0
"""A file that had a writer this long before the task's kill counts as open at the kill."""
LOOK_SHARE: Final = 0.2
"""The part of one core that the looks at a stopping task's files may use."""


@final
class StorePolls:
    """Calls `poll` under the lock until the task exits. `poll` returns the seconds until its next call."""

    def __init__(
        self,
        context: TaskContext,
        control: TaskControl,
        name: str,
        notices: Notices,
        lock: threading.Lock,
        poll: Callable[[threading.Event, Callable[[], bool]], float],
    ) -> None:
        self.signal: Stop | None = None
        self._context = context
        self._control = control
        self._poll_timer = context.timer(name)
        self._look_timer = context.timer(f"{name} requests")
        self._is_over = context.cancellation
        self._notices = notices
        self._lock = lock
        self._poll = poll
        self._has_declared = False
        self._stopping: Scanner | None = None
        self._last_open: dict[bytes, float] = {}
        self._looks: list[tuple[float, float]] = []
        """When each look at the stopping task's files began and ended."""
        self._kill_at = math.inf
        self._schedule(self._poll_timer, storer.TIMING.poll, self._run)
        self._schedule(self._look_timer, storer.TIMING.poll, self._look)

    def stop(self) -> None:
        """The task has exited."""
        for timer in (self._poll_timer, self._look_timer):
            self._context.shared.timers.set(timer, None, self.stop)

    def freezer(self) -> Freezer | None:
        """None for a stopping task, whose time to save must not shrink."""
        with suppress(DriverError):
            return None if self._stopping else freezer_of(*self._control.running())
        return None

    def note_stop(self, roots: Iterable[bytes], kill_seconds: float) -> None:
        """The task is about to get its stop signal. Watch from now on which files it writes."""
        if self._stopping is None and not self._is_over.is_set():
            self._stopping = Scanner(self._context.directory, roots)
            self._note_open_files(self._stopping)
            self.signal = Stop(time.time_ns(), set(self._last_open))
            Declarations(self._context.files).note_stop(self.signal.time_ns)
            time.sleep(CLOCK_TICK_SECONDS)  # so that no later write gets an earlier ctime
            self._schedule(self._look_timer, storer.TIMING.declared_poll, self._look)
        self._kill_at = time.monotonic() + kill_seconds

    def last_seen_alive(self) -> float:
        """The time from which a change of a killed task's file counts as being written at the kill.

        The agent may learn of a kill late. So the kill is dated to the end of the kill timeout, or to the exit time
        that the driver has recorded, whichever is earlier. The result is the start of the last scan before then.
        """
        killed_at = min(time.monotonic(), self._kill_at)
        if (status := self._status()) is not None and status.finished_at > 0:
            killed_at = min(killed_at, time.monotonic() - (time.time_ns() - status.finished_at) / SECOND)
        return max((began for began, ended in self._looks if ended <= killed_at), default=killed_at)

    def _may_have_ended(self) -> bool:
        """A kill closes the files before the agent learns of the exit, so a save that was cut off looks finished."""
        if self._is_over.is_set() or time.monotonic() >= self._kill_at:
            return True
        return (status := self._status()) is not None and (status.state == "exited" or status.is_exiting)

    def _status(self) -> TaskStatus | None:
        with suppress(DriverError, OSError):
            driver, handle = self._control.running()
            return driver.inspect(handle)
        return None

    def open_at_end(self, ending: Ending, exited_at: float) -> set[bytes]:
        """The files whose writing the stop signal or the kill may have interrupted."""
        recent = {path for path, seen_at in self._last_open.items() if seen_at > exited_at - RECENT_SECONDS}
        return {*(self.signal.open_files if self.signal else ()), *(recent if ending == "killed" else ())}

    def _note_open_files(self, scanner: Scanner) -> None:
        began = time.monotonic()
        with suppress(OSError):
            written = [path for path, probe in scanner.scan({}).probes.items() if probe.is_open]
            self._last_open = self._last_open | dict.fromkeys(written, time.monotonic())
            self._looks.append((began, time.monotonic()))

    def _schedule(self, timer: str, seconds: float, work: Callable[[], None]) -> None:
        shared = self._context.shared

        def submit() -> None:
            shared.workers.submit(work)

        shared.timers.set(timer, time.time_ns() + int(seconds * SECOND), submit)

    def _look(self) -> None:
        """Does not wait for the lock, which an upload may hold for long."""
        if self._is_over.is_set():
            return
        began = time.thread_time()
        if Declarations(self._context.files).beat():
            self._has_declared = True
            if not self._lock.locked():
                self._schedule(self._poll_timer, 0, self._run)
        if self._stopping is not None:
            self._note_open_files(self._stopping)
        usual = storer.TIMING.declared_poll if self._has_declared or self._stopping else storer.TIMING.poll
        self._schedule(self._look_timer, max(usual, (time.thread_time() - began) / LOOK_SHARE), self._look)

    def _run(self) -> None:
        with self._lock:
            if self._is_over.is_set():
                return
            try:
                delay = self._poll(self._is_over, self._may_have_ended)
            except Exception as error:  # a bug must not end the storing silently, nor hold up the program
                self._notices.problem(storer.CANNOT_STORE, f"{storer.CANNOT_STORE}: {error!r}")
                Declarations(self._context.files).reject(repr(error))
                self._schedule(self._poll_timer, storer.TIMING.interval, self._run)
                raise
            self._schedule(self._poll_timer, delay, self._run)
