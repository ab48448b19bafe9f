"""Decides whether the items of a map or an array need a replacement for a worker that has ended.

A worker that fails or reaches a limit is replaced while items wait, within the bound of `kept_replacement.py`. Its
running item is handed out last (`calls.py`), so that item holds up no other.

An item that was a worker's first item had all that a run of its own has. If the worker has reached a limit with that
item, or two workers have failed with it, the item is *hopeless*, and no worker is replaced for its sake.

Example: the time limit is 8 s, and items take 20 s, 5 s and 5 s. The first worker is stopped during item 0. The second
finishes item 1, and is stopped during item 2. A later worker finishes item 2, and item 0 stays unfinished.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from orch.core.watchers.calls import CallQueue, standing
from orch.model.allocs.alloc import Allocation
from orch.model.allocs.termination import LIMITS, reason_of


def has_waiting_items(queue: CallQueue, ended: Allocation, workers: Iterable[Allocation]) -> bool:
    """Whether the worker's end leaves an item that no running worker has, and that is not hopeless."""
    by_id = {worker.id: worker for worker in (*workers, ended)}
    running = {
        call
        for worker in by_id.values()
        if standing(worker) in ("live", "stopping")
        for call in queue.claims_of_worker(worker.id)[:1]  # the rest of a batch may come back
    }
    return queue.open_calls > len(running | _hopeless(queue, by_id.values()))


def _hopeless(queue: CallQueue, workers: Iterable[Allocation]) -> set[int]:
    failures: Counter[int] = Counter()
    out_of_time = set()
    for worker in workers:
        call = queue.first_calls.get(worker.id)
        if call is None or not queue.is_open(call) or standing(worker) != "failed":
            continue
        failures[call] += 1
        if reason_of(worker) in LIMITS:
            out_of_time.add(call)
    return out_of_time | {call for call, count in failures.items() if count > 1}
