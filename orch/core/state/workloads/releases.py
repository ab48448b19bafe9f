"""Queries about the uploads of the releases of an endpoint or a schedule.

An upload waits with the job index 0, and expires, until a job version names its release. From then on the upload
belongs to the job, until neither a version nor an unfinished launch names the release. A release's variable is deleted
with its upload.
"""

from __future__ import annotations

from orch.core.state.run_data import stored
from orch.core.state.snapshot import Snapshot
from orch.model.errors import BadRequest
from orch.model.jobs.job import DEAD, Job
from orch.model.run_data.names import PACKAGES_PREFIX, release_of, variable_path
from orch.model.run_data.stored import RELEASE, DataRecord, JobKey, release_in, upload_name


def named_releases(state: Snapshot, job: JobKey) -> set[str]:
    """The releases that a replica, a launch or a revert may need."""
    versions = (*state.job_versions(*job), *state.kept_versions(*job))
    return {*map(release_of, versions), *_launched_releases(state, job)} - {""}


def _launched_releases(state: Snapshot, job: JobKey) -> set[str]:
    """A launch reads the secrets of its release whenever its task starts. A purge of the schedule deletes them."""
    if state.job(*job) is None:
        return set()
    launches = (launch for launch in state.jobs_by_parent(*job) if launch.status != DEAD)
    return {launch.run.release for launch in launches if launch.run is not None}


def is_of_unnamed_release(state: Snapshot, record: DataRecord) -> bool:
    """Whether the record has the upload or the package versions of a release that no job version names."""
    is_packages = record.name.startswith(PACKAGES_PREFIX)
    release = record.name.removeprefix(PACKAGES_PREFIX) if is_packages else release_in(record.name)
    return bool(RELEASE.fullmatch(release)) and release not in named_releases(state, record.owner[:2])


def has_upload(state: Snapshot, job: JobKey, release: str) -> bool:
    owners = (*job, 0), stored.owner_of(state, job)
    return any((*owner, upload_name(release)) in stored.records(state) for owner in owners)


def check_release(state: Snapshot, job: Job) -> None:
    """Raises: BadRequest if the job names a release that has no upload."""
    release = release_of(job)
    if release and not has_upload(state, (job.namespace, job.id), release):
        command = "orch run -cron" if job.is_periodic else "orch serve"
        raise BadRequest(
            f'the servers have no upload for release {release} of job "{job.id}": make a new release with `{command}`'
        )


def release_variables(state: Snapshot, namespace: str) -> set[str]:
    """The variable paths that go with the namespace's uploads."""
    records = (record for record in stored.records(state).values() if record.namespace == namespace)
    return {variable_path(record.job_id, release) for record in records if (release := release_in(record.name))}
