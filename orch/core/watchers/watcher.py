"""What a leader needs from each of its watchers."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol

from orch.core.state.snapshot import Snapshot
from orch.model.command import Event
from orch.model.command_base import Command


class Watcher(Protocol):
    """The methods that `orch.core.watchers` describes."""

    def restore(self, snapshot: Snapshot, *, now: int) -> None: ...
    def observe(self, events: Iterable[Event], *, now: int) -> None: ...
    def tick(self, snapshot: Snapshot, *, now: int) -> Iterable[Command]: ...
    def next_wake(self) -> int | None: ...
