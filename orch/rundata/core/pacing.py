"""When a running task's rank scans its files, and when the rank is ready for a cut. Times are monotonic seconds."""

from __future__ import annotations

from typing import Final, NamedTuple, final

from orch.rundata.core.saves import Activity
from orch.rundata.core.tree import shown

SCAN_SHARE: Final = 0.02
"""The part of one core that the scans of a task may use."""
HALVING_PERIODS: Final = 3
"""The required pause is halved whenever a rank has waited for this many times `Timing.quiet`."""
RESTLESS_HALVINGS: Final = 6


class Timing(NamedTuple):
    poll: float = 5.0
    quick_poll: float = 0.5
    """The time between scans while a generation is wanted."""
    quiet: float = 5.0
    """The pause in a program's writes that is taken for the end of a save."""
    interval: float = 60.0
    """The shortest time between two generations."""
    overdue: float = 600.0


@final
class Pacer:
    """The schedule of one rank (stateful).

    A program may never pause for `Timing.quiet`. The required pause therefore shrinks while the rank waits, so that a
    cut falls into one of the program's longest pauses. The time of an evident save does not count as waiting.
    """

    def __init__(self, timing: Timing) -> None:
        self.obstacle = ""
        """Why the rank is not ready; empty if the rank is ready."""
        self._timing = timing
        self._due_at = float("-inf")
        self._wanted_since: float | None = None
        self._updated_at = 0.0
        self._halvings = 0.0

    def is_due(self, now: float) -> bool:
        return now >= self._due_at

    def update(self, activity: Activity, now: float, *, is_wanted: bool) -> None:
        """Take in a scan. `is_wanted`: some rank has changes that are due."""
        self.obstacle = activity.save_in_progress(now)
        if not is_wanted:
            self._wanted_since = None
            self._halvings = 0.0
        elif self._wanted_since is None:
            self._wanted_since = now
        elif not self.obstacle:
            self._halvings += min((now - self._updated_at) / (HALVING_PERIODS * self._timing.quiet), 1.0)
        self._updated_at = now
        if not self.obstacle and now - activity.changed_at < self._pause:
            self.obstacle = f"{shown(activity.changed_path)} keeps changing"

    @property
    def _pause(self) -> float:
        return 0.0 if self.is_restless else self._timing.quiet * float(0.5**self._halvings)

    @property
    def is_restless(self) -> bool:
        """Whether the rank has given up waiting for a pause."""
        return self._halvings >= RESTLESS_HALVINGS

    def is_overdue(self, now: float) -> bool:
        return self._wanted_since is not None and now - self._wanted_since >= self._timing.overdue

    def rest(self, now: float) -> None:
        """A generation was committed, or the store has failed."""
        self._due_at = now + self._timing.interval
        self._wanted_since = None
        self._halvings = 0.0

    def delay(self, cpu_seconds: float) -> float:
        """The time until the next poll, after a poll whose scans took this much CPU time."""
        usual = self._timing.poll if self._wanted_since is None else self._timing.quick_poll
        return max(usual, cpu_seconds / SCAN_SHARE)
