"""What the servers do differently for an array of commands than for a map."""

from __future__ import annotations

from collections.abc import Iterable

from orch.model.allocs.alloc import Allocation
from orch.model.allocs.exit_rules import FAIL, rule_of
from orch.model.allocs.termination import Reason, reason_of
from orch.model.jobs.job import Job
from orch.model.runs.calls import LOG_PREFIX, VALUES_PREFIX
from orch.model.runs.kinds import is_array


def gives_way(alloc: Allocation) -> bool:
    """Whether the leader has asked this worker to leave its capacity to a job that is ahead in the queue."""
    return alloc.desired_transition.reason == Reason.PREEMPTED


def holds_items(blob: str) -> bool:
    """Whether an array's blob has exit codes, logs or outputs of items. History keeps these blobs as outputs."""
    return blob.startswith((LOG_PREFIX, VALUES_PREFIX))


def has_enough_workers(job: Job, allocs: Iterable[Allocation]) -> bool:
    """Whether a worker of this version has found no item left, or has met an error that a new worker would meet too.

    An array's count is only an upper limit, so the workers that have found no capacity until then are not placed.
    """
    if not is_array(job):
        return False
    own = (alloc for alloc in allocs if alloc.job_version == job.version and alloc.job_create_index == job.create_index)
    return any(reason_of(alloc) is Reason.SUCCESS or rule_of((alloc,)) == FAIL for alloc in own)
