"""Decides which workers start for the waiting calls of a pool (`kept_calls.py`).

Each call that no worker has claimed gets a worker, up to the job's count. A worker that is idle or on its way counts
for one such call. The slot of a worker that has left is used again before a new slot is.

Example: the count is 8. Two workers are busy, one has left, and four calls wait. The third slot is refilled, and the
scheduler is asked for 6 slots.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from operator import attrgetter
from typing import NamedTuple

from orch.core.watchers.calls import CallQueue, standing
from orch.model.allocs.alloc import COMPLETE, Allocation
from orch.model.runs.arrays import is_to_be_replaced


class Resize(NamedTuple):
    """What to ask of the scheduler. The default changes nothing."""

    refilled: Sequence[str] = ()
    """The workers that have left, and are to be replaced."""
    unwanted: Sequence[str] = ()
    """The workers whose replacements wait in the job queue, and have no call any more."""
    slots: int = 0
    """The number of slots to fill in all; 0 keeps the present limit."""


def resize(
    queue: CallQueue,
    workers: Sequence[Allocation],
    leaving: Collection[str],
    *,
    limit: int,
    max_workers: int,
    is_blocked: bool,
) -> Resize:
    """`workers` are the job's allocations, and `limit` is the number of slots that the scheduler may fill now."""
    newest = {worker.name: worker for worker in sorted(workers, key=attrgetter("create_index"))}.values()
    live = [worker.id for worker in newest if standing(worker) == "live" and worker.id not in leaving]
    ended = [worker for worker in newest if worker.is_client_terminal and not worker.is_server_terminal]
    requested = [worker.id for worker in ended if is_to_be_replaced(worker)]
    unfilled = max(min(limit, max_workers) - len(newest), 0)
    free = sum(worker not in queue.claimants for worker in live)
    waiting = queue.open_calls - sum(len(queue.claims_of_worker(worker)) for worker in live)
    missing = waiting - free - len(requested) - unfilled
    if missing < 0 and is_blocked and live:
        dropped_slots = min(-missing, unfilled)
        slots = len(newest) + unfilled - dropped_slots if dropped_slots else 0
        return Resize(unwanted=requested[: -missing - dropped_slots], slots=slots)
    fruitless = [worker for worker in workers if standing(worker) == "failed" and not _has_worked(queue, worker)]
    if missing <= 0 or (fruitless and not queue.succeeded):  # each new worker might fail as the last one did
        return Resize()
    vacant = [worker.id for worker in ended if worker.id not in requested and _has_worked(queue, worker)]
    slots = min(len(newest) + unfilled + max(missing - len(vacant), 0), max_workers)
    return Resize(refilled=vacant[:missing], slots=slots if slots > len(newest) + unfilled else 0)


def _has_worked(queue: CallQueue, worker: Allocation) -> bool:
    return worker.client_status == COMPLETE or queue.has_finished_call(worker.id)
