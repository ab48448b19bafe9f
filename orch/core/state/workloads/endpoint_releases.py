"""The releases that users have made of an endpoint. Its state and garbage collection both go by these."""

from __future__ import annotations

from collections.abc import Sequence

from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import Job
from orch.model.jobs.releases import JobRelease, differ_only_in_counts, differ_only_in_range, releases_of


def endpoint_releases(view: Snapshot, job: Job) -> list[JobRelease]:
    """The job's releases, newest first. A new range of replicas is no new release here."""
    found: list[JobRelease] = []
    for release in releases_of(job, view.job_versions(job.namespace, job.id)):
        if found and is_same_program(found[-1].versions[-1], release.newest):
            found[-1] = JobRelease(versions=found[-1].versions + release.versions)
        else:
            found.append(release)
    return found


def is_same_program(job: Job, other: Job) -> bool:
    """Whether the versions differ at most in a stop, and in their counts or their range."""
    if job.stop != other.stop:
        job = job.changed(stop=other.stop)
    return differ_only_in_counts(job, other) or differ_only_in_range(job, other)


def has_proved_itself(release: JobRelease, releases: Sequence[JobRelease]) -> bool:
    """Also true for a revert to a stable release."""
    return any(other.is_stable and is_same_program(release.newest, other.newest) for other in releases)


def latest_release(releases: Sequence[JobRelease]) -> JobRelease:
    """The present release, unless that only goes back from a release that never was ready."""
    if len(releases) > 1 and not releases[1].is_stable and has_proved_itself(releases[0], releases[2:]):
        return releases[1]
    return releases[0]


def is_replica_of(alloc: Allocation, release: JobRelease) -> bool:
    """Whether the release has started the replica. A replica of the stable release may start meanwhile."""
    first = release.versions[-1]
    return release.includes(alloc.job_version, first.create_index) and alloc.create_index > first.job_modify_index
