"""Which groups of a new job version keep the content with which their deployment has failed."""

from __future__ import annotations

from collections.abc import Sequence

from orch.core.state.snapshot import Snapshot
from orch.model.jobs.job import Job
from orch.model.jobs.releases import (
    JobRelease,
    group_releases,
    has_same_content,
    is_same_release,
    releases_of,
    repair_candidates,
)


def rejected_groups(job: Job, existing: Job, view: Snapshot) -> tuple[str, ...]:
    """The value of `Job.rejected_groups` for `job`, which is about to replace `existing`.

    A multi-region rollout needs a deployment in each region, so each of its submissions tries all groups.
    """
    deployment = view.latest_deployment(job.namespace, job.id)
    if job.is_multiregion or not (existing.rejected_groups or (deployment and deployment.is_verdict)):
        return ()
    releases = releases_of(existing, view.job_versions(job.namespace, job.id))
    names = set(existing.rejected_groups)
    if (
        deployment is not None
        and releases[0].includes(deployment.job_version, deployment.job_create_index)
        and not is_same_release(job, existing)  # otherwise the deployment itself moves to the new version
    ):
        names.update(deployment.failed_groups)
    return tuple(
        name for name in sorted(names) if has_same_content(job, existing, name) and _has_stable_other(releases, name)
    )


def _has_stable_other(releases: Sequence[JobRelease], name: str) -> bool:
    """Whether repair has other content for the group, which has proved itself."""
    own = group_releases(releases, name)
    stable = next((release for release in repair_candidates(own, name) if release.is_stable), None)
    return stable is not None and not has_same_content(stable.newest, own[0].newest, name)
