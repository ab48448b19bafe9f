"""Runs the leader's watchers so that a fault in one of them costs only that watcher's work, and only for a while."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, final

from orch.common.telemetry import Telemetry
from orch.core.state.snapshot import Snapshot
from orch.core.watchers.watcher import Watcher
from orch.model.command import Event
from orch.model.command_base import Command
from orch.model.util.backoff import Backoff
from orch.model.values import MINUTE, SECOND

PAUSE: Final = SECOND
"""How long a watcher is not ticked after a fault. Its commands in flight are applied meanwhile."""
LONGEST_BACKOFF: Final = MINUTE


@final
class Duty:
    """A watcher whose methods never raise.

    A watcher that raised may have dropped a timer or missed an event, so it is rebuilt from the state, as after an
    election. Rebuilds back off while the fault persists.
    """

    def __init__(self, name: str, watcher: Watcher, telemetry: Telemetry, snapshot: Snapshot, *, now: int) -> None:
        self.name = name
        self.watcher = watcher
        self._telemetry = telemetry
        self._paused_until = 0
        self._rebuild_at: int | None = None
        self._backoff = Backoff(PAUSE, LONGEST_BACKOFF)
        telemetry.expect_faults(name)
        self._guard(lambda: watcher.restore(snapshot, now=now), now)

    def observe(self, events: tuple[Event, ...], *, now: int) -> None:
        """Pass on the events of an applied command."""
        try:  # runs for every command, so without the closure of `_guard`
            self.watcher.observe(events, now=now)
        except Exception:
            self._failed(now)

    def tick(self, snapshot: Snapshot, propose: Callable[[Iterable[Command]], None], *, now: int) -> None:
        """Propose the watcher's commands."""
        if now < self._paused_until:
            return
        if self._rebuild_at is not None and now >= self._rebuild_at:
            self._rebuild_at = None
            self._guard(lambda: self.watcher.restore(snapshot, now=now), now)
        self._guard(lambda: propose(self.watcher.tick(snapshot, now=now)), now)

    def next_wake(self, now: int) -> int | None:
        """When to call `tick`, if nothing changes earlier."""
        if now < self._paused_until:
            return self._paused_until
        try:
            return self.watcher.next_wake()
        except Exception:
            self._failed(now)
            return None

    def _guard(self, work: Callable[[], None], now: int) -> None:
        try:
            work()
        except Exception:
            self._failed(now)

    def _failed(self, now: int) -> None:
        is_paused = now < self._paused_until
        self._telemetry.fault(self.name, is_logged=is_paused)
        if is_paused:
            return
        if now > self._paused_until + LONGEST_BACKOFF:
            self._backoff.reset()
        self._paused_until = now + PAUSE
        if self._rebuild_at is None:
            self._rebuild_at = now + self._backoff.take()
