"""Decides when a running rank scans its files, when the rank is ready for a cut, and when its task may be paused.

Times are seconds of a monotonic clock.

Example, with the default `Timing`: a program writes two files half a second apart, and then computes for 2 s. A minute
after the last generation, the next is wanted. The program never stays quiet for the required 5 s. After 15 s of
waiting, 2.5 s would be enough, and after 30 s, 1.25 s. So the cut falls into the 2 s of computing, and not between the
two files. A program that never stops writing is cut after 90 s, and a save that never seems to end after 300 s.
"""

from __future__ import annotations

from typing import Final, NamedTuple, final

from orch.core.run_data.saves import Activity
from orch.core.run_data.tree import shown

SCAN_SHARE: Final = 0.02
"""The part of one core that the scans of a task may use."""
HALVING_PERIODS: Final = 3
"""The required pause is halved whenever a rank has waited for this many times `Timing.quiet`."""
RESTLESS_HALVINGS: Final = 6
"""After so many halvings, the rank no longer waits for a pause in the writes."""
PAUSE_MARGIN: Final = 1.5
"""A pause begins only if the budget allows so many times its expected length."""


class Timing(NamedTuple):
    """The intervals that govern a rank's generations, in seconds."""

    poll: float = 5.0
    """The time between scans while no generation is wanted."""
    quick_poll: float = 0.5
    """The time between scans while a generation is wanted."""
    quiet: float = 5.0
    """The pause in a program's writes that is taken for the end of a save."""
    interval: float = 60.0
    """The shortest time between two generations."""
    forced: float = 300.0
    """How long a rank waits for a good moment, or for the budget of a pause."""
    overdue: float = 600.0
    """How long a generation may be wanted before the user is told."""
    pause_share: float = 0.01
    """The part of a task's time for which the node may pause the task."""
    declared_poll: float = 0.1
    """The time between looks for a declaration, in a task that declares its saves or is stopping."""
    declared_wait: float = 120.0
    """How long a declaration waits for those of the other ranks."""


@final
class Pacer:
    """Decides when one rank's next generation is due, and whether this is a good moment for it (stateful).

    A program may never pause for `Timing.quiet`. The required pause therefore shrinks while the rank waits, so that a
    cut falls into one of the program's longest pauses. The time of an evident save does not count as waiting.
    """

    def __init__(self, timing: Timing) -> None:
        self.reason_to_wait = ""
        """Why the rank is not ready for a cut; empty if the rank is ready."""
        self.is_forced = False
        """Whether the rank has given up waiting for the end of a save."""
        self._timing = timing
        self._due_at = float("-inf")
        self._wanted_since: float | None = None
        self._updated_at = 0.0
        self._halvings = 0.0

    def is_due(self, now: float) -> bool:
        """Whether the last generation is old enough for another."""
        return now >= self._due_at

    def update(self, activity: Activity, now: float, *, is_wanted: bool) -> None:
        """Judge the moment after a scan. `is_wanted`: some rank has changes that are due."""
        evidence_of_save = activity.save_in_progress(now)
        if not is_wanted:
            self._stop_waiting()
        elif self._wanted_since is None:
            self._wanted_since = now
        elif not evidence_of_save:
            # At most one halving for each scan: with rare scans, the rank has had no chance to see a pause.
            halving_seconds = HALVING_PERIODS * self._timing.quiet
            self._halvings += min((now - self._updated_at) / halving_seconds, 1.0)
        self._updated_at = now
        self.is_forced = self._has_waited(self._timing.forced, now)

        if self.is_forced:
            self.reason_to_wait = ""
        elif evidence_of_save:
            self.reason_to_wait = evidence_of_save
        elif now - activity.changed_at < self._required_quiet:
            self.reason_to_wait = f"{shown(activity.changed_path)} keeps changing"
        else:
            self.reason_to_wait = ""

    def _has_waited(self, seconds: float, now: float) -> bool:
        return self._wanted_since is not None and now - self._wanted_since >= seconds

    def _stop_waiting(self) -> None:
        self._wanted_since = None
        self._halvings = 0.0

    @property
    def _required_quiet(self) -> float:
        """The pause in the program's writes that is taken for the end of a save by now."""
        if self.is_restless:
            return 0.0
        return self._timing.quiet * float(0.5**self._halvings)

    @property
    def is_restless(self) -> bool:
        """Whether the rank has given up waiting for a pause."""
        return self._halvings >= RESTLESS_HALVINGS

    def is_overdue(self, now: float) -> bool:
        """Whether a generation has been wanted for so long that the user should know."""
        return self._has_waited(self._timing.overdue, now)

    def rest(self, now: float, *, is_declared: bool = False) -> None:
        """Begin the interval until the next generation, after a commit or a failure of the store."""
        # A program that declares its saves chooses its moments itself, so the node steps in much later.
        interval = self._timing.overdue if is_declared else self._timing.interval
        self._due_at = now + interval
        self.is_forced = False
        self._stop_waiting()

    def delay(self, cpu_seconds: float) -> float:
        """The time until the next poll, after a poll whose scans took this much CPU time."""
        usual = self._timing.poll if self._wanted_since is None else self._timing.quick_poll
        return max(usual, cpu_seconds / SCAN_SHARE)


@final
class PauseBudget:
    """Keeps the pauses of a task within a share of its time, and learns how long they take (stateful)."""

    def __init__(self, share: float, now: float) -> None:
        self._share = share
        self._began = now
        self._spent = 0.0
        self._slowness = 1.0
        """How many times longer than on a fast disk a pause takes here."""

    def expected(self, listed_files: int, copied_files: int, copied_bytes: int) -> float:
        """Estimate the length of a pause: first as on a fast disk, and then in proportion to the last pause."""
        fixed_seconds = 0.005
        listing_seconds = 2e-5 * listed_files
        opening_seconds = 2e-4 * copied_files
        copying_seconds = copied_bytes / 2e9
        return self._slowness * (fixed_seconds + listing_seconds + opening_seconds + copying_seconds)

    def delay(self, expected: float, now: float) -> float:
        """The time until the budget allows a pause of the expected length."""
        lacking_seconds = max(PAUSE_MARGIN * expected - self._left(now), 0.0)
        return lacking_seconds / self._share

    def limit(self, expected: float, now: float) -> float:
        """How long a pause of the expected length may last, with or without success."""
        # Without the second bound, one hang during a pause would use up the budget of hours.
        return min(self._left(now), 10 * expected + 1)

    def spend(self, seconds: float, expected: float, *, has_held: bool) -> None:
        """Charge a pause, and correct the estimate. `has_held`: the work ended before the pause's limit."""
        self._spent += seconds
        correction = seconds / expected
        if not has_held:
            # A pause that was cut short says only that the work takes at least as long.
            correction = max(correction, 1.0)
        self._slowness *= correction

    def _left(self, now: float) -> float:
        """The seconds of pause that the task has earned, and not spent."""
        return self._share * (now - self._began) - self._spent
