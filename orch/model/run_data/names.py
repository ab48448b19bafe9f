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
    """The ID of the release whose upload this version of a service runs; empty for any other job."""
    return job.run.endpoint.release if job.run is not None and job.run.endpoint is not None else ""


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
