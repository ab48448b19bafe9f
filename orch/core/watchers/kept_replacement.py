"""Decides what the end of a kept worker means for the calls of its job.

- While calls are open, a new allocation replaces the worker. It waits in the job queue, and has its own time limit.
- A call fails with its worker only if it was that worker's first call, and so had all that a run of its own has. Any
  other call starts again as the replacement's first call: earlier calls may have used up the time or the memory, and a
  claim does not prove that the call had started.
- A first call fails at once if the worker has reached a limit. A worker may be killed for any other reason, so then the
  call fails only with its second worker.
- After `MAX_FRUITLESS_WORKERS` in a row that have finished no call, the job fails, and its open calls with it.

Example: the time limit is 8 s, and calls take 2 s, 20 s and 1 s. The first worker makes call 0, and is stopped during
call 1. The second worker is stopped after 8 s of call 1, which fails. The third worker makes call 2.

The leader decides before it stores the node's report of the end, so the job is never dead in between. The reconciler
replaces a lost, preempted or requeued worker by its own rules, and no call is charged for such a worker.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import takewhile
from operator import attrgetter
from typing import Final

from msgspec.structs import replace

from orch.core.state.snapshot import Snapshot
from orch.core.watchers.calls import standing
from orch.core.watchers.kept_calls import KeptCalls, failure
from orch.model.allocs.alloc import FAILED, Allocation
from orch.model.allocs.exit_rules import rule_of
from orch.model.allocs.termination import LIMITS, Reason, termination_of
from orch.model.jobs.job import Job
from orch.model.runs.arrays import is_to_be_replaced
from orch.model.runs.calls import LogEntry
from orch.model.runs.kinds import has_items, keeps_worker
from orch.model.spec.files.durations import format_duration

MAX_FRUITLESS_WORKERS: Final = 3


def ending_workers(state: Snapshot, node_id: str, updates: Iterable[Allocation]) -> Iterator[Allocation]:
    """The workers that a node's report ends and that no other rule covers, each as the report leaves it.

    A worker of a map or an array that exits with success has found no item left (`item_replacement.py` has the rest).
    """
    for update in updates:
        stored = state.alloc(update.id) if update.is_client_terminal else None
        if stored is None or stored.node_id != node_id or stored.is_terminal or stored.desired_transition.migrate:
            continue
        job = state.job(stored.namespace, stored.job_id)
        if job is None or job.stop or job.create_index != stored.job_create_index or not has_items(job):
            continue
        ended = replace(
            stored,
            client_status=update.client_status,
            client_description=update.client_description,
            task_states=update.task_states,
        )
        if not rule_of((ended,)) and (keeps_worker(job) or standing(ended) == "failed"):
            yield ended


def last_entry(calls: KeptCalls, job: Job, ended: Allocation) -> LogEntry | None:
    """The entry that gives up the claims of an ended worker, and fails the call to blame; None if there is neither."""
    queue = calls.queue
    entry = LogEntry(round=queue.round, worker=ended.id)
    has_claim = ended.id in queue.claimants
    first_call = queue.first_calls.get(ended.id)
    how = termination_of(ended)
    assert how is not None
    has_given_up = how.reason is Reason.EXIT_CODE and not has_claim  # as after a set-up that fails
    is_at_fault = (ended.client_status == FAILED or how.reason in LIMITS) and not has_given_up
    is_repeated = sum(call == first_call for call in queue.first_calls.values()) > 1
    is_proven = is_repeated or how.reason in (*LIMITS, Reason.OOM)
    if first_call is None or not queue.is_open(first_call) or not (is_at_fault and is_proven):
        return entry if has_claim else None
    group = job.group(ended.task_group)
    if how.reason is Reason.TIME_LIMIT and group is not None and group.max_run_duration:
        reason = f"the call was stopped at its time limit of {format_duration(group.max_run_duration)}"
    else:
        reason = f"the call's worker, allocation {ended.id[:8]}, has ended ({how.reason.value}): {how.message}"
    return replace(entry, outcomes=(failure(first_call, reason),))


def may_replace(ended: Allocation, workers: Iterable[Allocation], has_finished_call: Callable[[str], bool]) -> bool:
    """Whether the bound allows a further worker. `workers` are all allocations of the job."""
    earlier = (worker for worker in workers if worker.job_version == ended.job_version and worker.id != ended.id)
    newest_first = [ended, *sorted(earlier, key=attrgetter("create_index"), reverse=True)]
    fruitless = takewhile(lambda worker: not has_finished_call(worker.id), newest_first)
    return sum(worker is ended or is_to_be_replaced(worker) for worker in fruitless) < MAX_FRUITLESS_WORKERS
