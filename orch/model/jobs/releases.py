"""A job's releases: the runs of consecutive versions that differ only in their counts.

Every scaling makes a version, as clients expect. A deployment and its verdict belong to the whole release.
For a group that has failed, the release also goes on through the versions that change only other groups.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import pairwise, takewhile
from operator import attrgetter

from msgspec.structs import replace

from orch.model.jobs.job import SERVICE, SYSTEM, Job, TaskGroup
from orch.model.record import Record


class JobRelease(Record):
    """The known versions of one release, newest first."""

    versions: tuple[Job, ...]
    pruned: tuple[int, ...] = ()
    """The job's versions that only allocations keep. Garbage collection may delete them, so they set no count."""
    group: str = ""
    """The group, in a result of `group_releases`."""

    @property
    def newest(self) -> Job:
        """The version with the release's last counts."""
        return self.versions[0]

    @property
    def is_stable(self) -> bool:
        """Whether the release has proved itself, at any count."""
        return any(version.is_stable_for(self.group) for version in self.versions)

    def includes(self, version: int, create_index: int) -> bool:
        """Whether this job version belongs to the release."""
        return create_index == self.newest.create_index and any(own.version == version for own in self.versions)

    def has_slots(self, group: str) -> bool:
        """Whether the newest version runs the group."""
        return not self.newest.stop and count_of(self.newest, group) > 0

    def can_wake(self, group: str) -> bool:
        """Whether the newest version is an endpoint that runs the group when a request comes."""
        return self.newest.endpoint is not None and not self.newest.stop and self.newest.group(group) is not None

    def is_scaled(self, group: str) -> bool:
        """Whether the group's count was set after the release was submitted, even if to the same number."""
        history = [version for version in self.versions if version.version not in self.pruned]
        return any(
            count_of(after, group) != count_of(before, group) or after.asks_same(before)
            for after, before in pairwise(history)
        )


def releases_of(job: Job, versions: Iterable[Job], pruned: tuple[int, ...] = ()) -> tuple[JobRelease, ...]:
    """The release of `job`, and then the earlier releases among `versions`, newest first."""
    runs = [[job]]
    for version in earlier_versions(job, versions):
        ends_release = runs[-1][0].version in pruned and version.version not in pruned  # the history keeps that end
        if not ends_release and is_same_release(runs[-1][-1], version):
            runs[-1].append(version)
        else:
            runs.append([version])
    return tuple([JobRelease(versions=tuple(run), pruned=pruned) for run in runs])


def group_releases(releases: Sequence[JobRelease], name: str) -> Sequence[JobRelease]:
    """The job's releases as one group sees them: a release that has inherited the group's verdict is no new release."""
    if not any(name in version.rejected_groups for release in releases for version in release.versions):
        return releases
    runs = [releases[0].versions]
    for release in releases[1:]:
        newer = runs[-1][-1]
        if name in newer.rejected_groups and has_same_content(newer, release.newest, name):
            runs[-1] += release.versions
        else:
            runs.append(release.versions)
    return [replace(releases[0], versions=run, group=name) for run in runs]


def repair_candidates(releases: Sequence[JobRelease], name: str) -> tuple[JobRelease, ...]:
    """The earlier releases that may fill a group's slots: none if the current release is stable.

    Repair never goes back beyond a release that ended with the group stopped, absent or empty, except from an
    endpoint to a sleeping endpoint. A pruned version does not show how its release ended.
    """
    if releases[0].is_stable:
        return ()
    is_endpoint = releases[0].newest.endpoint is not None

    def may_fill(release: JobRelease) -> bool:
        return release.has_slots(name) or (is_endpoint and release.can_wake(name))

    known = (release for release in releases[1:] if may_fill(release) or release.newest.version not in release.pruned)
    return tuple(takewhile(may_fill, known))


def count_of(job: Job | None, name: str) -> int:
    """The group's count; 0 without the job or the group."""
    group = job.group(name) if job is not None else None
    return group.count if group is not None else 0


def earlier_versions(job: Job, versions: Iterable[Job]) -> list[Job]:
    """The versions before `job`, newest first, without those of a purged job with the same ID."""
    earlier = [other for other in versions if other.version < job.version and other.create_index == job.create_index]
    return sorted(earlier, key=attrgetter("version"), reverse=True)


def is_same_release(job: Job, other: Job) -> bool:
    """Whether only counts differ. Batch jobs have no deployments, and each multi-region rollout needs its own."""
    if job.type not in (SERVICE, SYSTEM) or (job.is_multiregion and not is_same_rollout(job, other)):
        return False
    return differ_only_in_counts(job, other)


def differ_only_in_counts(job: Job, other: Job) -> bool:
    """Whether the versions are equal, apart from their groups' counts and scaling policies."""
    return _content(job, job.task_groups).asks_same(_content(other, other.task_groups))


def differ_only_in_range(job: Job, other: Job) -> bool:
    """Whether both versions are endpoints with different ranges, and equal apart from those and their counts."""
    scaled = with_range_of(job, other)
    return scaled.endpoint != job.endpoint and differ_only_in_counts(scaled, other)


def with_range_of(job: Job, other: Job) -> Job:
    """The job with the other version's range of replicas, if both are endpoints."""
    if job.orch is None or job.endpoint is None or other.endpoint is None:
        return job
    scaled = job.endpoint.changed(min_replicas=other.endpoint.min_replicas, max_replicas=other.endpoint.max_replicas)
    return job.changed(orch=job.orch.changed(endpoint=scaled))


def is_same_rollout(job: Job, other: Job) -> bool:
    """Whether both versions stem from one submission of a multi-region job. A time of 0 matches none."""
    return job.rollout_time != 0 and job.rollout_time == other.rollout_time


def has_same_content(job: Job, other: Job, name: str) -> bool:
    """Whether both versions have the group, and differ only in its count and in other groups."""
    own, others = job.group(name), other.group(name)
    return own is not None and others is not None and _content(job, [own]).asks_same(_content(other, [others]))


def _content(job: Job, groups: Iterable[TaskGroup]) -> Job:
    return job.changed(task_groups=tuple(group.changed(count=0, scaling=None) for group in groups))
