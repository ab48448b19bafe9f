"""The names of the blobs in which release 0.3.0 stored the checkpoints and outputs of a job's tasks.

A node stored a directory tree as an *archive*: numbered parts, and then a head that made them visible. Blobs never
change, so each new archive had a higher generation. The archives of one task, or of a gang, share a *slot*.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Iterable, Iterator
from typing import Final, NamedTuple

import msgspec

from orch.model.errors import DataLost
from orch.model.jobs.job_history import OUTPUT_PREFIX

ARCHIVE_PREFIXES: Final = ("checkpoint-", OUTPUT_PREFIX)
"""Nobody may write such a blob. It would become a generation, which nodes extract with its owners and modes."""
_NAME: Final = re.compile(r"(checkpoint|output)-([0-9a-f]{8})-(\d{1,19})-(\d{1,6})-(\d{1,19})(-\d{1,6})?")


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


def read_archive(archive: Archive, head: Head, get: Callable[[str], bytes]) -> Iterator[bytes]:
    """The parts. Raises: DataLost after the last part if they do not match the head."""
    digest = hashlib.sha256()
    for number in range(head.parts):
        digest.update(part := get(archive.part(number)))
        yield part
    if digest.hexdigest() != head.sha256:
        raise DataLost(f"the stored {archive.kind} does not match its checksum")


def prefixes_of(slot: str) -> tuple[str, ...]:
    """How the names of a slot's blobs start."""
    return tuple(f"{prefix}{slot}-" for prefix in ARCHIVE_PREFIXES)


def _parse(name: str) -> tuple[Archive, bool] | None:
    """The archive that a blob belongs to, and whether the blob is its head."""
    found = _NAME.fullmatch(name)
    if found is None:
        return None
    return Archive(found[1], found[2], int(found[3]), int(found[4]), int(found[5])), found[6] is None


def layers(names: Iterable[str]) -> list[Archive]:
    """The current archives among these blobs, in the order in which they are extracted.

    Rank 0 stores its whole tree, and so replaces all earlier attempts. Other ranks store what they changed, which
    replaces rank 0's older copy.
    """
    newest: dict[Archive, Archive] = {}
    for archive in sorted(parsed[0] for name in names if (parsed := _parse(name)) is not None and parsed[1]):
        newest[archive._replace(generation=0)] = archive
    bases = {archive[:2]: archive.attempt for archive in newest.values() if archive.rank == 0}
    current = [archive for archive in newest.values() if archive.attempt >= bases.get(archive[:2], 0)]
    return sorted(current, key=lambda archive: (archive.attempt, archive.rank > 0, -archive.rank, archive.slot))


def superseded(names: Iterable[str]) -> set[str]:
    """The blobs that no reader needs. The parts of a newer archive that has no head yet are not among them."""
    names = list(names)
    current = layers(names)
    generations = {archive[:4]: archive.generation for archive in current}
    bases = {archive[:2]: archive.attempt for archive in current if archive.rank == 0}

    def is_superseded(archive: Archive) -> bool:
        return archive.attempt < bases.get(archive[:2], 0) or archive.generation < generations.get(archive[:4], 0)

    return {name for name in names if (parsed := _parse(name)) is not None and is_superseded(parsed[0])}
