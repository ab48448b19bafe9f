"""Decides which workers start for the open calls of a map, an array or a pool (`kept_calls.py`).

No worker is wanted for which no call is left to claim. A worker that is idle or on its way counts for one such call.

A start costs CPU time and holds resources, so a run gets only as many workers as its calls keep busy for the *horizon*:
twice the time that a worker took to start, and at least two seconds.

- While calls finish, their pace says how much work is left. A pace misleads, so the workers at most double in one step.
- If no call finishes for a horizon, the calls are long, and each unclaimed call gets a worker.

Example: four workers have finished 400 calls in a second, so a call takes 10 ms. The 600 open calls are 6 s of work,
which three workers do within the horizon, and no worker is added. With 60,000 open calls, four workers are added.

The workers of a pool stay for calls that are yet to come, so a pool has no horizon: each unclaimed call gets a worker.
The slot of a worker that has left is used again before a new slot is.

Example: the count is 8. Two workers are busy, one has left, and four calls wait. The third slot is refilled, and the
scheduler is asked for 6 slots.

`core/state/workloads/workers.py` turns the requests into a limit for the scheduler. Times are seconds.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from operator import attrgetter
from typing import Final, NamedTuple, final

from orch.core.watchers.calls import CallQueue, StandingOf, standing
from orch.model.allocs.alloc import COMPLETE, Allocation
from orch.model.runs.arrays import is_to_be_replaced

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
    may_grow: bool = True
    """False if each new worker might fail as the last one did."""
    vacant: Sequence[str] = ()
    """The workers that have left a pool, and whose slots can be refilled."""
    requested: Sequence[str] = ()
    """The workers that have left a pool, and are to be replaced."""


class Resize(NamedTuple):
    """What to ask of the scheduler. The default changes nothing."""

    slots: int = 0
    """The number of slots to fill in all; 0 keeps the present limit."""
    refilled: Sequence[str] = ()
    """The workers that are to be replaced from now on."""
    unwanted: Sequence[str] = ()
    """The workers whose replacements wait in the job queue, and have no call any more."""


def load_of(
    queue: CallQueue,
    workers: Sequence[Allocation],
    leaving: Collection[str],
    standing_of: StandingOf,
    *,
    limit: int,
    max_workers: int,
    is_blocked: bool,
) -> Load:
    """`workers` are the job's allocations, of which those in `leaving` take no further call."""
    live = {worker.id for worker in workers if standing(worker) == "live" and worker.id not in leaving}
    newest = {worker.name: worker for worker in sorted(workers, key=attrgetter("create_index"))}.values()
    load = Load(
        finished=queue.succeeded + queue.failed,
        open=queue.open_calls,
        unclaimed=queue.open_calls - queue.claimed(standing_of),
        busy=len(live.intersection(queue.claimants)),
        live=len(live),
        filled=len(newest),
        limit=limit,
        max_workers=max_workers,
        is_blocked=is_blocked,
        may_grow=bool(limit or queue.succeeded),
    )
    if not queue.is_pool:  # a worker leaves only when no call is left, so its slot is never needed again
        return load
    ended = [worker for worker in newest if worker.is_client_terminal and not worker.is_server_terminal]
    has_fruitless = any(standing(worker) == "failed" and not _has_worked(queue, worker) for worker in workers)
    return load._replace(
        may_grow=bool(queue.succeeded) or not has_fruitless,  # an idle worker's exit resets the limit too
        vacant=[worker.id for worker in ended if not is_to_be_replaced(worker) and _has_worked(queue, worker)],
        requested=[worker.id for worker in ended if is_to_be_replaced(worker)],
    )


def _has_worked(queue: CallQueue, worker: Allocation) -> bool:
    return worker.client_status == COMPLETE or queue.has_finished_call(worker.id)


def resize(load: Load, worthwhile: int) -> Resize:
    """Add at most `worthwhile` workers for the unclaimed calls, or withdraw those that wait in vain."""
    unserved = load.unclaimed - (load.live - load.busy) - len(load.requested)
    planned = max(min(load.limit, load.max_workers), load.filled)
    missing = min(unserved, worthwhile) - (planned - load.filled)
    if load.may_grow and missing > 0:
        refilled = load.vacant[:missing]
        slots = min(planned + missing - len(refilled), load.max_workers)
        if refilled or slots > planned:
            return Resize(slots=slots if slots > planned else 0, refilled=refilled)
    if not load.is_blocked:
        return Resize()
    if not (load.limit or load.requested):
        return Resize(slots=load.filled)
    if not load.live:
        return Resize()
    useful = load.filled + max(unserved, 0)
    return Resize(slots=useful if useful < planned else 0, unwanted=load.requested[: max(-unserved, 0)])


@final
class WorkerRamp:
    """Follows the pace of a map or an array from its first exchange (stateful)."""

    def __init__(self, start_seconds: float, finished: int, now: float) -> None:
        self._horizon = max(2 * start_seconds, MIN_HORIZON)
        self._finished = finished
        self._finished_at = now

    def worthwhile(self, load: Load, now: float) -> int:
        """How many further workers the pace since the last finished calls justifies."""
        seconds, finished = now - self._finished_at, load.finished - self._finished
        if finished or not load.busy:
            self._finished, self._finished_at = load.finished, now
        if finished <= 0:  # a retry opens calls again
            is_long = not finished and load.busy and seconds >= min(self._horizon, MAX_SILENCE)
            return load.max_workers if is_long else 0
        work_left = load.open * load.busy * seconds / finished
        missing = int(work_left / self._horizon) - load.live
        return min(missing, 2 * max(load.limit, load.filled) - load.filled)
