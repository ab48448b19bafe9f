"""The progress of batch jobs, kept so that one exit costs the same however many allocations the job has.

A *settled* allocation fills its slot and needs no decision: it has completed, has failed for good, or runs undisturbed.
A *spent* allocation has left its slot. A scheduler only counts the former and ignores the latter. All other allocations
are *open*.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import Final, final

from orch.core.state.rows.indexes import Index
from orch.model.allocs.alloc import COMPLETE, FAILED, PENDING, RUN, RUNNING, Allocation, DesiredTransition
from orch.model.allocs.reschedule import next_time
from orch.model.jobs.job import Job

JobKey = tuple[str, str]

_UNMARKED: Final = (DesiredTransition(), DesiredTransition(dismissed=True))


def _is_undisturbed(alloc: Allocation) -> bool:
    """Whether the allocation is neither stopped, replaced nor marked, and its node was never disconnected."""
    return (
        alloc.desired_status == RUN
        and not (alloc.next_allocation or alloc.alloc_states)
        and alloc.desired_transition in _UNMARKED
    )


def is_finished(alloc: Allocation) -> bool:
    """Whether the allocation has completed, and is neither replaced nor marked for a replacement."""
    return alloc.client_status == COMPLETE and _is_undisturbed(alloc)


def is_current(alloc: Allocation, job: Job) -> bool:
    """Whether the allocation runs this version of the job."""
    return alloc.job_version == job.version and alloc.job_create_index == job.create_index


def _is_settled(alloc: Allocation, job: Job) -> bool:
    if not (is_current(alloc, job) and _is_undisturbed(alloc)):
        return False
    if alloc.client_status != FAILED:
        return alloc.client_status in (PENDING, RUNNING, COMPLETE)
    group = job.group(alloc.task_group)
    return group is not None and next_time(alloc, group.reschedule_policy, is_batch=True) is None


def _is_spent(alloc: Allocation, job: Job) -> bool:
    if alloc.desired_transition.migrate_disable_placement:  # drained work keeps its slot
        return False
    if alloc.client_status in (COMPLETE, FAILED) and not is_current(alloc, job) and _is_undisturbed(alloc):
        return True
    may_reconnect = alloc.client_status == FAILED and bool(alloc.alloc_states)
    return alloc.is_server_terminal and alloc.is_client_terminal and not may_reconnect


def _count[K: Hashable](key: K, step: int, *, into: Counter[K]) -> None:
    into[key] += step
    if not into[key]:
        del into[key]


@final
class SettledSlots:
    """The slots of one group's settled allocations: all indexes below `end`, except the `gaps`."""

    def __init__(self) -> None:
        self.end = 0
        self.gaps: set[int] = set()
        self.duplicates: Counter[int] = Counter()
        """By index, the allocations beyond the first."""
        self.running = 0

    def __contains__(self, index: int) -> bool:
        return index < self.end and index not in self.gaps

    def add(self, index: int) -> None:
        """Count one more allocation."""
        if index in self:
            self.duplicates[index] += 1
        self.gaps.update(range(self.end, index))
        self.gaps.discard(index)
        self.end = max(self.end, index + 1)

    def remove(self, index: int) -> None:
        """Undo `add`."""
        if index in self.duplicates:
            _count(index, -1, into=self.duplicates)
            return
        self.gaps.add(index)
        while self.end - 1 in self.gaps:
            self.end -= 1
            self.gaps.remove(self.end)


@final
class JobProgress:
    """The allocations of one job, as seen from one version of the job."""

    def __init__(self, job: Job | None, allocs: Iterable[Allocation]) -> None:
        self.job = job
        self.settled: dict[str, SettledSlots] = {}
        self.ignored: Counter[str] = Counter()
        """By group, the settled and spent allocations, except those that were stopped to be rescheduled."""
        self.running_on: Counter[str] = Counter()
        """By node, the settled allocations that are not terminal."""
        self.finished_before: Counter[int] = Counter()
        """By version, the finished allocations of the job's earlier versions."""
        self._open: dict[str, Allocation] = {}
        self._positions: dict[str, int] = {}
        for alloc in allocs:
            self.put(None, alloc)

    def open(self) -> list[Allocation]:
        """The open allocations, in the order of the table's index."""
        return sorted(self._open.values(), key=lambda alloc: self._positions[alloc.id])

    def put(self, before: Allocation | None, after: Allocation) -> None:
        """Add or update an allocation."""
        if before is None:
            self._positions[after.id] = len(self._positions)
        elif self._open.pop(before.id, None) is None:
            self._tally(before, -1)
        if not self._tally(after, 1):
            self._open[after.id] = after

    def _tally(self, alloc: Allocation, step: int) -> bool:
        """Count a settled or spent allocation in (1) or out (-1). False for an open allocation."""
        job = self.job
        if job is None:
            return False
        if _is_settled(alloc, job):
            self._tally_settled(alloc, step)
        elif not _is_spent(alloc, job):
            return False
        elif is_finished(alloc) and alloc.job_create_index == job.create_index:
            _count(alloc.job_version, step, into=self.finished_before)
        if not alloc.desired_transition.reschedule:
            _count(alloc.task_group, step, into=self.ignored)
        return True

    def _tally_settled(self, alloc: Allocation, step: int) -> None:
        slots = self.settled.get(alloc.task_group)
        if slots is None:
            slots = self.settled[alloc.task_group] = SettledSlots()
        if step > 0:
            slots.add(alloc.index)
        else:
            slots.remove(alloc.index)
        if not alloc.is_client_terminal:
            slots.running += step
            _count(alloc.node_id, step, into=self.running_on)


@final
class ProgressIndex:
    """Follows the table of allocations, but only for the jobs whose progress has been read."""

    def __init__(self, allocs_by_job: Index[JobKey, str, Allocation], job_of: Callable[[JobKey], Job | None]) -> None:
        self._allocs_by_job = allocs_by_job
        self._job_of = job_of
        self._jobs: dict[JobKey, JobProgress] = {}

    def of(self, key: JobKey) -> JobProgress:
        """The job's progress. The first call for each version reads all of the job's allocations."""
        progress = self._jobs.get(key)
        job = self._job_of(key)
        if progress is None or _version(progress.job) != _version(job):
            progress = JobProgress(job, self._allocs_by_job.find(key))
            if self._allocs_by_job.count(key):  # the deletion of an allocation removes the entry
                self._jobs[key] = progress
        return progress

    def follow(self, key: str, before: Allocation | None, after: Allocation | None, index: int) -> None:
        alloc = after or before
        if not self._jobs or alloc is None:
            return
        job = (alloc.namespace, alloc.job_id)
        progress = self._jobs.get(job)
        if progress is None:
            return
        if after is None:
            del self._jobs[job]
        else:
            progress.put(before, after)

    def add(self, keys: Sequence[str], records: Sequence[Allocation], index: int) -> None:
        if self._jobs:
            for key, alloc in zip(keys, records, strict=True):
                self.follow(key, None, alloc, index)

    def exchange(
        self, keys: Sequence[str], before: Sequence[Allocation], after: Sequence[Allocation], index: int
    ) -> None:
        if self._jobs:
            for key, old, new in zip(keys, before, after, strict=True):
                self.follow(key, old, new, index)

    def fill(self, modified: int) -> None:
        self._jobs.clear()

    def check(self) -> None:
        for key, progress in self._jobs.items():
            expected = JobProgress(progress.job, self._allocs_by_job.find(key))
            assert _plain(progress) == _plain(expected), f"the progress of job {key} differs from its allocations"


def _version(job: Job | None) -> tuple[int, int, int] | None:
    return None if job is None else (job.create_index, job.version, job.job_modify_index)


def _plain(progress: JobProgress) -> object:
    settled = {group: vars(slots) for group, slots in progress.settled.items() if slots.end}
    return progress.open(), settled, progress.ignored, progress.running_on, progress.finished_before
