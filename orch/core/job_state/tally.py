"""A job's allocations by health."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from heapq import nlargest
from itertools import chain
from operator import attrgetter
from typing import Final, NamedTuple

from orch.core.job_state.allocs import BROKEN, health
from orch.core.state.rows.steps import STEP, Steps, batches
from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import COMPLETE, FAILED, LOST, RUNNING, UNKNOWN, Allocation
from orch.model.jobs.job import BATCH, DEAD, SERVICE, SYSBATCH, SYSTEM, Job
from orch.model.runs import stalls

MAX_BROKEN: Final = 10


class Tally(NamedTuple):
    """A job's current allocations by health, and those of the broken allocations that changed last."""

    counts: Counter[str]
    broken: tuple[Allocation, ...]
    broken_count: int
    stalled: Sequence[Sequence[Allocation]] = ()
    """The gang, or the single allocations, that have been quiet for too long."""


def is_sleeping(job: Job) -> bool:
    """Whether the job is an endpoint that needs no replica now."""
    return job.endpoint is not None and not job.task_groups[0].count


def tally_of(view: Snapshot, job: Job, now: int) -> Steps[Tally]:
    """Count the live allocations, and the terminal allocations of this job version that nothing has replaced."""
    by_node = job.type in (SYSTEM, SYSBATCH)
    counts = Counter[str]()
    broken: list[Allocation] = []
    newest: dict[str, Allocation] = {}
    twins: dict[str, list[Allocation]] = {}  # one plan can put a canary and a repair into one slot
    for batch in batches(view.allocs_by_job(job.namespace, job.id, any_create_index=False)):
        for alloc in batch:
            slot = alloc.name + alloc.node_id if by_node else alloc.name
            if slot not in newest or newest[slot].create_index < alloc.create_index:
                newest[slot] = alloc
                twins.pop(slot, None)
            elif newest[slot].create_index == alloc.create_index:
                twins.setdefault(slot, []).append(alloc)
            if not alloc.is_terminal:
                status = health(alloc, now)
                counts[status] += 1
                if status in BROKEN or (status == UNKNOWN and not alloc.next_allocation):
                    broken.append(alloc)
        if len(batch) == STEP:
            yield
    for alloc in () if job.stop or is_sleeping(job) else chain(newest.values(), *twins.values()):
        if alloc.is_client_terminal and not alloc.next_allocation:
            status = health(alloc, now)
            if _is_lasting_failure(alloc, status, job):
                counts[status] += 1
                broken.append(alloc)
            elif status == COMPLETE and job.type in (BATCH, SYSBATCH):
                counts[status] += 1
    tally = Tally(counts, tuple(nlargest(MAX_BROKEN, broken, key=attrgetter("modify_time"))), len(broken))
    if counts[RUNNING] and stalls.is_watched(job):
        return tally._replace(stalled=stalls.stalled(job, newest.values(), stalls.REPORT_AFTER))
    return tally


def _is_lasting_failure(alloc: Allocation, status: str, job: Job) -> bool:
    """Whether a slot's last allocation has ended badly, and the job still wants that slot's work."""
    is_unfinished_batch = job.type in (BATCH, SYSBATCH) and job.status == DEAD and status != COMPLETE
    is_failure = status == FAILED or (status == LOST and job.type != SYSTEM) or is_unfinished_batch
    may_run_stable_version = job.type == SERVICE and not alloc.is_server_terminal
    return is_failure and (may_run_stable_version or alloc.job_version == job.version)
