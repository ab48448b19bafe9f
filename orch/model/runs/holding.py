"""Holds: a run keeps its allocations although no program of its own runs, so that its user can enter them.

After the last attempt of a run with `keep_on_failure` has failed, the node stores the task's files, and starts the task
again with a program that only waits (`task/holding.py`). The allocation stays `running`, so quotas, preemption and exec
treat it as any other. In a gang, the servers then ask the other members to end their programs and be held too.

The job's outcome is that failure from the start of the hold, and nothing replaces a held allocation.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from orch.model.allocs.alloc import FAILED, Allocation
from orch.model.allocs.termination import Reason, reason_for_hold, reason_of
from orch.model.jobs.job import DEAD, Job
from orch.model.values import HOUR

HELD: Final = "the run has failed, and its allocations are held"
"""The status description of a held job. Stored, and so never reworded."""
MAX_DURATION: Final = 10 * 365 * 24 * HOUR
"""Of a hold or an extended time limit. Their ends must fit into 64 bits."""


def keep_on_failure(job: Job) -> int:
    """How long a failure of the job is held, without extensions; 0 if it is not held."""
    run = job.run
    return run.script.keep_on_failure if run is not None and run.script is not None else 0


def is_detached_shell(job: Job) -> bool:
    """Whether the job holds its allocations from their start."""
    run = job.run
    return run is not None and run.shell is not None and run.shell.detached


def has_failed_into_hold(job: Job) -> bool:
    """Whether the job has failed, and is not yet dead only because of its hold."""
    return job.status_description == HELD and bool(keep_on_failure(job))


def has_ended(job: Job) -> bool:
    """Whether the job's outcome is final."""
    return job.status == DEAD or has_failed_into_hold(job)


def held_attempt(job: Job, allocs: Iterable[Allocation]) -> list[Allocation]:
    """The newest of these allocations, if their attempt has ended in a hold. The hold itself may be over.

    A member often fails only because its peer's host has died. So a gang is held only once every member has reported.
    """
    if not keep_on_failure(job):
        return []
    own = [alloc for alloc in allocs if alloc.job_create_index == job.create_index]
    newest = max((alloc.create_index for alloc in own), default=0)
    attempt = [alloc for alloc in own if alloc.create_index == newest]
    held = [alloc for alloc in attempt if _is_held_for_good(alloc)]
    succeeded = [alloc for alloc in attempt if reason_of(alloc) is Reason.SUCCESS]
    return attempt if held and len(held) + len(succeeded) == len(attempt) else []


def _is_held_for_good(alloc: Allocation) -> bool:
    """Not if the servers stopped the allocation before they heard of its hold, nor after a forced reschedule."""
    reason = reason_for_hold(alloc)
    return reason is not None and reason_of(alloc) in (None, reason) and not alloc.desired_transition.force_reschedule


def as_ended(alloc: Allocation) -> Allocation:
    """An allocation of a held attempt, as it will be after the hold."""
    return alloc if alloc.is_terminal else replace(alloc, client_status=FAILED)


def hold_time(alloc: Allocation, job: Job) -> int:
    """How long a failure of the allocation is held, with extensions."""
    return max(keep_on_failure(job), alloc.desired_transition.hold_time or 0)


def deadline_of(alloc: Allocation, job: Job) -> int:
    """When the allocation's hold or its time limit ends; 0 if it has neither. The limit counts from the placement."""
    group = job.group(alloc.task_group)
    limit = alloc.extended_limit(group.max_run_duration) if group is not None else 0
    ends = [alloc.create_time + limit] if limit else []
    if keep_on_failure(job) and (since := alloc.held_since):
        ends.append(since + hold_time(alloc, job))
    return min(ends, default=0)
