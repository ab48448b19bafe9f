"""Decides how many workers the open calls of a map or an array are worth.

A start costs CPU time and holds resources, so a run gets only as many workers as its calls keep busy for the *horizon*:
twice the time that a worker took to start, and at least two seconds.

- While calls finish, their pace says how much work is left. A pace misleads, so the workers at most double in one step.
- If no call finishes for a horizon, the calls are long, and each unclaimed call gets a worker.
- No slot is wanted for which no call is left to claim.

Example: four workers have finished 400 calls in a second, so a call takes 10 ms. The 600 open calls are 6 s of work,
which three workers do within the horizon, and no worker is added. With 60,000 open calls, four workers are added.

`core/state/workloads/workers.py` turns the requests into a limit for the scheduler. Times are seconds.
"""

from __future__ import annotations

from typing import Final, NamedTuple, final

MIN_HORIZON: Final = 2.0
MAX_SILENCE: Final = 5.0
"""Long calls get their workers after this time, however slow a start is."""


class Load(NamedTuple):
    """A run at one moment."""

    finished: int
    open: int
    unclaimed: int
    busy: int
    """The live workers that have claims."""
    live: int
    filled: int
    """The slots that have or have had a worker."""
    limit: int
    """The slots that the scheduler may fill now; 0 after a worker has ended the growth."""
    max_workers: int
    is_blocked: bool = False
    has_results: bool = False
    """Whether a call has succeeded."""


@final
class WorkerRamp:
    """Follows one run from its first exchange (stateful)."""

    def __init__(self, start_seconds: float, finished: int, now: float) -> None:
        self._horizon = max(2 * start_seconds, MIN_HORIZON)
        self._finished = finished
        self._finished_at = now

    def slots(self, load: Load, now: float) -> int | None:
        """The number of slots to ask the scheduler for; None if the present limit is right."""
        starting = load.live - load.busy
        useful = min(load.filled + max(load.unclaimed - starting, 0), load.max_workers)
        wanted = min(self._worthwhile(load, now), useful)
        may_grow = bool(load.limit) or load.has_results  # or else each new worker might fail as the last one did
        if may_grow and wanted > max(load.limit, load.filled):
            return wanted
        if load.is_blocked and not load.limit:
            return load.filled
        return useful if load.is_blocked and useful < load.limit else None

    def _worthwhile(self, load: Load, now: float) -> int:
        """The slots that the pace since the last finished calls justifies."""
        seconds, finished = now - self._finished_at, load.finished - self._finished
        if finished or not load.busy:
            self._finished, self._finished_at = load.finished, now
        if finished <= 0:  # a retry opens calls again
            is_long = not finished and load.busy and seconds >= min(self._horizon, MAX_SILENCE)
            return load.max_workers if is_long else 0
        work_left = load.open * load.busy * seconds / finished
        missing = int(work_left / self._horizon) - load.live
        return min(load.filled + missing, 2 * max(load.limit, load.filled))
