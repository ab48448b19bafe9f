"""A job's releases: the runs of consecutive versions that differ only in their counts.

Every scaling makes a version, as clients expect. A deployment and its verdict belong to the whole release.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import pairwise
from operator import attrgetter

from orch.model.job import SERVICE, SYSTEM, Job
from orch.model.record import Record


class JobRelease(Record):
    """The known versions of one release, newest first."""

    versions: tuple[Job, ...]
    pruned: tuple[int, ...] = ()
    """The job's versions that only allocations keep. Garbage collection may delete them, so they set no count."""

    @property
    def newest(self) -> Job:
        """The version with the release's last counts."""
        return self.versions[0]

    @property
    def is_stable(self) -> bool:
        """Whether the release has proved itself, at any count."""
        return any(version.stable for version in self.versions)

    def includes(self, version: int, create_index: int) -> bool:
        """Whether this job version belongs to the release."""
        return create_index == self.newest.create_index and any(own.version == version for own in self.versions)

    def is_scaled(self, group: str) -> bool:
        """Whether the group's count was set after the release was submitted, even if to the same number."""
        history = [version for version in self.versions if version.version not in self.pruned]
        counts = [{own.name: own.count for own in version.task_groups} for version in history]
        return any(after == before or after.get(group) != before.get(group) for after, before in pairwise(counts))


def releases_of(job: Job, versions: Iterable[Job], pruned: tuple[int, ...] = ()) -> tuple[JobRelease, ...]:
    """The release of `job`, and then the earlier releases among `versions`, newest first."""
    runs = [[job]]
    for version in earlier_versions(job, versions):
        if _is_same_release(runs[-1][-1], version):
            runs[-1].append(version)
        else:
            runs.append([version])
    return tuple([JobRelease(versions=tuple(run), pruned=pruned) for run in runs])


def earlier_versions(job: Job, versions: Iterable[Job]) -> list[Job]:
    """The versions before `job`, newest first, without those of a purged job with the same ID."""
    earlier = [other for other in versions if other.version < job.version and other.create_index == job.create_index]
    return sorted(earlier, key=attrgetter("version"), reverse=True)


def _is_same_release(job: Job, other: Job) -> bool:
    """Batch jobs have no deployments, and a multi-region rollout needs a deployment for each version."""
    if job.type not in (SERVICE, SYSTEM) or job.is_multiregion:
        return False
    return _without_counts(job).asks_same(_without_counts(other))


def _without_counts(job: Job) -> Job:
    return job.changed(task_groups=tuple(group.changed(count=0, scaling=None) for group in job.task_groups))
