"""The names under which the servers store the checkpoints and outputs of a job's tasks.

A node stores a directory tree as an *archive*: numbered parts, and then a head that makes them visible. Blobs never
change, so each new archive has a higher generation. The archives of one task, or of a gang, share a *slot*.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Final, Literal, NamedTuple, TypeAlias

import msgspec

from orch.model.errors import DataLost
from orch.model.record import Record

if TYPE_CHECKING:  # `orch run` needs the names below, but not the job model
    from orch.model.allocs.alloc import Allocation
    from orch.model.jobs.job import Job

Kind = Literal["checkpoint", "output"]

MAX_ARCHIVE_BYTES: Final = 512 << 20
"""A checkpoint, the outputs, and the successor of either fit in a job's 2 GiB beside its input."""
PART_BYTES: Final = 4 << 20
ARCHIVE_PREFIXES: Final = ("checkpoint-", "output-")
"""Only nodes write these blobs, because nodes extract them with their owners and modes."""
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
_NAME: Final = re.compile(r"(checkpoint|output)-([0-9a-f]{8})-(\d{1,19})-(\d{1,6})-(\d{1,19})(-\d{1,6})?")


def variable_path(job_id: str, release: str = "") -> str:
    """The variable that all tasks of a job may read, or only those of one release."""
    if release:  # unlike an endpoint's name, a path has no dots, and all of it must fit in 128 characters
        return f"nomad/jobs/{job_id.replace('.', '~')[:100]}/{release}"
    return f"nomad/jobs/{job_id}"


def release_of(job: Job) -> str:
    """The ID of the release whose upload this version of a service runs; empty for any other job."""
    return job.run.endpoint.release if job.run is not None and job.run.endpoint is not None else ""


class Archive(NamedTuple):
    """`attempt` is the create index of the allocation, which all members of a gang's attempt share."""

    kind: str
    slot: str
    attempt: int
    rank: int
    generation: int = 0

    @property
    def name(self) -> str:
        """The name of the head."""
        return "-".join(map(str, self))

    def part(self, number: int) -> str:
        return f"{self.name}-{number}"


class Head(msgspec.Struct, frozen=True, kw_only=True):
    """The content of an archive's head, as JSON. The parts together are a tar archive."""

    parts: int
    size: int
    sha256: str
    work: str = ""
    """A hash of what the task runs. A checkpoint of other work is not restored."""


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


def read_archive(archive: Archive, head: Head, get: Callable[[str], bytes]) -> Iterator[bytes]:
    """The parts. Raises: DataLost after the last part if they do not match the head."""
    digest = hashlib.sha256()
    for number in range(head.parts):
        digest.update(part := get(archive.part(number)))
        yield part
    if digest.hexdigest() != head.sha256:
        raise DataLost(f"the stored {archive.kind} does not match its checksum")


def archive_of(kind: Kind, job: Job, alloc: Allocation, task: str) -> Archive:
    """The archives that this task writes, without a generation."""
    from orch.model.allocs.gang import rank_of

    index = int(alloc.name.rpartition("[")[2].rstrip("]") or 0)
    if alloc.gang is not None:
        owner, rank = "", rank_of(job, alloc.task_group, index)
    else:
        owner, rank = f"{alloc.name}/{alloc.node_id if job.type in ('system', 'sysbatch') else ''}", 0
    slot = hashlib.sha256(f"{owner}/{task}".encode()).hexdigest()[:8]
    return Archive(kind, slot, alloc.create_index, rank)


def _parse(name: str) -> tuple[Archive, bool] | None:
    """The archive that a blob belongs to, and whether the blob is its head."""
    found = _NAME.fullmatch(name)
    if found is None:
        return None
    return Archive(found[1], found[2], int(found[3]), int(found[4]), int(found[5])), found[6] is None


def is_head(name: str) -> bool:
    """Whether storing this blob may supersede others."""
    parsed = _parse(name)
    return parsed is not None and parsed[1]


def layers(names: Iterable[str]) -> list[Archive]:
    """The current archives among these blobs, in the order in which they are extracted.

    Rank 0 stores its whole tree, and so replaces all earlier attempts. Other ranks store what they changed, which
    replaces rank 0's older copy.
    """
    newest: dict[Archive, Archive] = {}
    for archive in sorted(parsed[0] for name in names if (parsed := _parse(name)) is not None and parsed[1]):
        newest[archive._replace(generation=0)] = archive
    bases = {one[:2]: one.attempt for one in newest.values() if one.rank == 0}
    current = [one for one in newest.values() if one.attempt >= bases.get(one[:2], 0)]
    return sorted(current, key=lambda one: (one.attempt, one.rank > 0, -one.rank, one.slot))


def superseded(names: Iterable[str]) -> set[str]:
    """The blobs that no reader needs. The parts of a newer archive that has no head yet are not among them."""
    names = list(names)
    current = layers(names)
    generations = {one[:4]: one.generation for one in current}
    bases = {one[:2]: one.attempt for one in current if one.rank == 0}
    return {
        name
        for name in names
        if (parsed := _parse(name)) is not None
        and ((one := parsed[0]).attempt < bases.get(one[:2], 0) or one.generation < generations.get(one[:4], 0))
    }
