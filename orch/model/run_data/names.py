"""The names of a run's blobs, files and variables, and the records of a node's caches."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Literal, TypeAlias

from orch.model.record import Record

if TYPE_CHECKING:  # `orch run` needs the names below, but not the job model
    from orch.model.jobs.job import Job

PART_BYTES: Final = 4 << 20
"""The size of the blobs into which a client cuts a large value."""
PRIVATE_PREFIX: Final = "private-"
"""Only a job's own tasks read these blobs."""
STDIN_PREFIX: Final = f"{PRIVATE_PREFIX}stdin-"
"""The segments of a run's standard input, which only the job's submitter sends."""
ARGUMENTS_PREFIX: Final = f"{PRIVATE_PREFIX}arguments-"
"""The large arguments of a kept worker's calls, which only the job's submitter sends."""
LOST_OUTPUT_KEY: Final = "lost_output"
"""The detail of a task event with the bytes of output that the node could not write."""
PACKAGES_PREFIX: Final = f"{PRIVATE_PREFIX}packages-"
"""With a release's ID, the blob that has the versions of its packages (`task/packages/release_packages.py`)."""
PREPARING: Final = ".orch-preparing"
"""A file in `local/` while a run installs its Python and packages (`task/launch.py`)."""
LAUNCH_SUFFIX: Final = "/periodic-"
"""In the ID of a launch, between the ID of its periodic job and its time."""
DIRTY_SUFFIX: Final = "-dirty"
"""Ends the commit of a run whose tracked files differ from that commit."""
MAX_VARIABLE_BYTES: Final = 64 << 10
"""The keys and values of one variable together, and so all secrets of a run."""


def argument_part(key: str, number: int) -> str:
    """A blob with a part of the large arguments of the call that has this key. Parts count from 0.

    No other call names the blob, so the call's outcome deletes it. Equal parts still share their chunks.
    """
    return f"{ARGUMENTS_PREFIX}{key}-{number}"


def variable_path(job_id: str, release: str = "") -> str:
    """The variable that all tasks of a job may read, or only those of one release."""
    if release:  # unlike an endpoint's name, a path has no dots, and all of it must fit in 128 characters
        return f"nomad/jobs/{job_id.replace('.', '~')[:100]}/{release}"
    return f"nomad/jobs/{job_id}"


def release_of(job: Job) -> str:
    """The ID of the release whose upload this version of an endpoint or a schedule has; empty for any other job."""
    if job.run is None:
        return ""
    if job.run.endpoint is not None:
        return job.run.endpoint.release
    return job.run.release if job.is_periodic else ""


def schedule_of(job_id: str) -> str:
    """The ID of the periodic job that has launched this job; empty for any other job."""
    return job_id.rpartition(LAUNCH_SUFFIX)[0]


def secrets_path(job: Job) -> str:
    """The variable with a run's secrets. A launch reads that of its schedule's release."""
    if job.run is not None and job.run.release and (schedule := schedule_of(job.id)):
        return variable_path(schedule, job.run.release)
    return variable_path(job.id, release_of(job))


class NodeCache(Record):
    """A cache of packages and models on a node. `namespace_index` tells its namespace from namesakes."""

    name: str
    namespace: str
    namespace_index: int
    size: int
    is_retired: bool = False
    """No new task uses the cache, and it is deleted when its last task has ended."""
    is_used: bool = False
    has_grown: bool = False
    """Since the node's report of a minute ago."""


class CacheOrders(Record):
    """The names of the caches that a node must retire, and of those whose tasks the node must fail."""

    retire: tuple[str, ...] = ()
    fail: tuple[str, ...] = ()


CacheSum: TypeAlias = Literal["all", "kept", "in use"]
"""Which caches to add up. `kept` and `in use` leave out the caches that are about to be deleted."""
