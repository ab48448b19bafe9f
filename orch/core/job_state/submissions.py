"""Whether a job's present version still stands for the version that a waiting program has submitted."""

from __future__ import annotations

import json
from hashlib import blake2b
from operator import attrgetter
from typing import NamedTuple

from orch.core.state.snapshot import Snapshot
from orch.model.jobs.job import Job
from orch.model.jobs.releases import differ_only_in_counts
from orch.model.runs.kinds import has_calls
from orch.model.scheduling.deployment import FAILED


class Submission(NamedTuple):
    """`modify_index` is the job's modify index after the submission.

    `work` is what an earlier response has said of that version. The servers keep only a few versions, and each scaling
    makes one.
    """

    modify_index: int
    work: str = ""


def submitted_version(view: Snapshot, job: Job, submission: Submission) -> Job | None:
    """None if the servers have that version no more."""
    if job.job_modify_index <= submission.modify_index:
        return job
    versions = (
        one for one in view.job_versions(job.namespace, job.id) if one.job_modify_index <= submission.modify_index
    )
    return max(versions, key=attrgetter("version"), default=None)


def work_of(job: Job) -> str:
    """A digest of what a version runs. Scaling, and retrying failed calls, make a new version of the same work."""
    groups = [group.model_dump(mode="json", exclude={"count", "scaling"}) for group in job.task_groups]
    work: list[object] = [job.create_index, groups]
    if has_calls(job):  # the calls are in the upload, and more memory changes no result
        for task in (task for group in groups for task in group["tasks"]):
            del task["resources"]
    else:
        options = job.orch.model_dump(mode="json", include={"run", "rerun"}, exclude_defaults=True) if job.orch else {}
        work += [job.meta or {}, options]
    return blake2b(json.dumps(work, sort_keys=True).encode(), digest_size=16).hexdigest()


def is_reverted(view: Snapshot, submitted: Job, job: Job) -> bool:
    """Whether `auto_revert` has undone the submitted version, and nobody has submitted that version again.

    A revert leaves the work as it is if only a count or a setting, such as an endpoint's check, has failed.
    """
    has_reverted = not submitted.stable and any(
        deployment.job_create_index == job.create_index
        and submitted.version <= deployment.job_version < job.version
        and deployment.status == FAILED
        and any(group.auto_revert for group in deployment.task_groups.values())
        for deployment in view.deployments_by_job(job.namespace, job.id)
    )
    if not has_reverted:
        return False
    if submitted.endpoint is not None:  # the load sets the count
        return not differ_only_in_counts(submitted, job)
    return not submitted.asks_same(job)


def why_replaced(view: Snapshot, submitted: Job | None, job: Job) -> str:
    """Names the present version, and how the submitted version's deployment has ended."""
    why = f"version {job.version} replaced it"
    for deployment in view.deployments_by_job(job.namespace, job.id):
        if submitted and (deployment.job_version, deployment.job_create_index) == (submitted.version, job.create_index):
            return f"{why} ({deployment.status_description})"
    return why
