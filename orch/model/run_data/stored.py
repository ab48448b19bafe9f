"""What the replicated state says about run data: which records exist, and which chunks they need.

Times named `clock` are seconds of the store's own clock, which the leader advances by the time that it has measured.
No wall clock therefore decides a deletion.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, Literal, TypeAlias

from orch.model.command_base import Command
from orch.model.record import Record
from orch.model.run_data.owners import DataOwner, owner_in

RECORDS: Final = "data_records"
CHUNKS: Final = "data_chunks"
USAGE: Final = "data_usage"
GARBAGE: Final = "data_garbage"
CLOCK: Final = "data_clock"

DIGEST_BYTES: Final = 32
INPUT_NAME: Final = "input.manifest"
"""The name of a run's upload. Names with a dot are not valid for blobs."""
RESUME_AFTER: Final = "resume.after"
"""Names a blob with a job's ID. If that job is a dependency, the blob's owner resumes from that job's last files."""
RELEASE: Final = re.compile(r"[0-9a-f]{16}")
"""The random ID of a service's release."""
FINAL_NUMBER: Final = (1 << 53) - 1
"""The number of a gang's last generation. Other numbers are times in microseconds."""

JobKey: TypeAlias = tuple[str, str]
"""A namespace and a job ID."""
Owner: TypeAlias = tuple[str, str, int]
"""A namespace, an owner's key (`owners.py`) and the owner's create index, which is 0 until a job is registered."""
RecordKey: TypeAlias = tuple[str, str, int, str]
ChunkKey: TypeAlias = tuple[str, bytes]
"""A space and a digest. A space holds the chunks of one namespace, and is not shared with a later namesake."""

RecordKind: TypeAlias = Literal["blob", "input", "generation", "resume"]
"""The content of a blob is opaque. The content of every other kind is a manifest."""
Origin: TypeAlias = Literal["", "declared", "running", "exit", "failure"]
"""When a rank's files were taken: at the program's request, while it ran, or after a clean or another exit."""
Hold: TypeAlias = Literal["upload", "discarded", "collected"]
"""Why no record has a chunk: none is committed yet, or the last was replaced or purged, or was garbage-collected."""


def split_digests(digests: bytes) -> list[bytes]:
    """The digests of a concatenation."""
    return [digests[start : start + DIGEST_BYTES] for start in range(0, len(digests), DIGEST_BYTES)]


def upload_name(release: str = "") -> str:
    """The name of the record with a release's upload, or else with a run's upload."""
    return f"input.{release}" if release else INPUT_NAME


def release_in(name: str) -> str:
    """The release whose upload has this name; empty for any other record."""
    prefix, _, release = name.partition(".")
    return release if prefix == "input" and RELEASE.fullmatch(release) else ""


def namespace_of(space: str) -> str:
    return space.partition("-")[2]


def name_prefix(key: ChunkKey) -> str:
    """The name of a chunk's object, up to the incarnation."""
    text = key[1].hex()
    return f"{key[0]}/{text[:2]}/{text}-"


def key_in(name: str) -> ChunkKey | None:
    """The chunk that an object's name belongs to; None for any other name."""
    match = re.match(r"([0-9]+-[^/]+)/[0-9a-f]{2}/([0-9a-f]{64})", name)
    return (match[1], bytes.fromhex(match[2])) if match else None


class Content(Record):
    """A byte string: `inline` if it is short, and otherwise the chunks with these concatenated digests."""

    size: int = 0
    inline: bytes = b""
    chunks: bytes = b""


class Part(Record):
    """Places one rank's manifest in a generation. The generation exists once all `ranks` have committed.

    The attempts of one task, or of a gang, share a `slot`. `attempt` is the allocation's create index, and `number`
    tells the generations of an attempt apart. `work` is a hash of what the task runs.
    """

    slot: str = ""
    attempt: int = 0
    number: int = 0
    rank: int = 0
    ranks: int = 1
    work: str = ""
    job_version: int = 0
    is_final: bool = False
    """Taken after the task had exited."""
    is_stopped: bool = False
    """The servers had stopped the allocation."""
    is_torn: bool = False
    """A save was cut off, or was not declared. An attempt starts from these files only if there are no others."""
    origin: Origin = ""
    restarts: int = 0
    """How often the task had exited before in its allocation."""
    suspicion: str = ""
    """Why the checkpoint may not be whole."""
    uncaptured: str = ""
    """Names the files that are older than the others, or absent, because they did not hold still."""
    repeats: str = ""
    """The ID of the generation since which this rank's files have not changed."""
    has_failed_again: bool = False
    """The task started from suspect files, and failed without a new save."""
    has_answered_stop: bool = False
    """A stopped rank of a gang has saved after the signal, or has never saved, and has exited without a kill."""

    @property
    def name(self) -> str:
        """The name of the part's record."""
        return f"{self.slot}.{self.attempt}.{self.number}.{self.rank}"


class DataRecord(Record):
    """A committed blob or manifest. `needs` has the digests of the chunks that a manifest's files use.

    The servers set the fields from `namespace` on. `time` is in ns.
    """

    name: str
    kind: RecordKind = "blob"
    content: Content = Content()
    needs: bytes = b""
    file_bytes: int = 0
    part: Part | None = None
    namespace: str = ""
    job_id: str = ""
    job_index: int = 0
    space: str = ""
    index: int = 0
    time: int = 0
    clock: int = 0
    is_upload: bool = False
    """Written by the submitter, and not by a task."""
    is_history: bool = False
    """Kept only for job history."""
    alloc_id: str = ""
    """Of a generation: the allocation that committed the record."""
    command: str = ""
    """Of an upload: the run's command line, which is as confidential as the upload's files."""
    spans: bytes | None = None
    """Of a folded record: where its chunks are (`spans.py`). `needs` then has the chunks with rows."""
    fingerprint: bytes | None = None
    """Of a folded record: a hash of its former `digests`."""
    inputs: tuple[str, ...] = ()
    """Of a generation or a resume: the pinned sources that its run has read, and then those of the runs before."""
    warning: str = ""
    """Of files to publish: names those that the successful attempt did not write."""

    @property
    def owner(self) -> Owner:
        return self.namespace, self.job_id, self.job_index

    @property
    def owned_by(self) -> DataOwner:
        return owner_in(self.job_id)

    @property
    def key(self) -> RecordKey:
        return self.namespace, self.job_id, self.job_index, self.name

    @property
    def digests(self) -> list[bytes]:
        """Every chunk that the record needs, each once."""
        assert not self.spans, "only the index knows the digests of a folded record"
        return list(dict.fromkeys(split_digests(self.content.chunks + self.needs)))

    @property
    def row_digests(self) -> list[bytes]:
        """The needed chunks that are no members of segments."""
        return split_digests(self.needs) if self.spans else self.digests

    @property
    def has_chunks(self) -> bool:
        return bool(self.content.chunks or self.needs or self.spans)


Generation: TypeAlias = tuple[DataRecord, ...]
"""The records of all ranks, by rank."""


def is_restorable(generation: Generation) -> bool:
    return not any(record.part is not None and record.part.is_torn for record in generation)


class Chunk(Record):
    """A chunk that is reserved, in use, or waiting for its deletion.

    A chunk that is deleted and stored again gets a new `incarnation`, and so a new name. A late deletion of the old
    object therefore never hits the new object.
    """

    space: str
    digest: bytes
    size: int
    incarnation: str
    is_in_bucket: bool = False
    references: int = 0
    live_references: int = 0
    """The references of records that are not history."""
    hold: Hold = "upload"
    idle_clock: int = 0
    pin_clock: int | None = None
    """When a backup or a restore last asked to keep the chunk."""
    create_index: int = 0
    modify_index: int = 0
    address: int = 0
    """Set if this is no row, but describes a member of a segment."""

    @property
    def key(self) -> ChunkKey:
        return self.space, self.digest

    @property
    def is_unfinished(self) -> bool:
        """Whether an upload has reserved the chunk, and has not been committed. A pin is the operator's doing."""
        return not self.references and self.hold == "upload" and self.pin_clock is None

    @property
    def name(self) -> str:
        """The chunk's path in a store."""
        return name_prefix(self.key) + self.incarnation


class DataUsage(Record):
    """The bytes that a namespace's records need, each chunk counted once; `live` is without history."""

    namespace: str
    total: int = 0
    live: int = 0


class ChunksReserve(Command):
    """Name chunks before they are sent. A size of 0 only renews a known chunk.

    `members` are addresses to renew. In the space's `layout`, no segment had any of the `chunks`.
    """

    space: str
    chunks: tuple[tuple[bytes, int], ...]
    incarnation: str
    is_in_bucket: bool = False
    pin: bool = False
    members: tuple[int, ...] = ()
    layout: int = 0


class DataCommit(Command):
    """Add records whose chunks are durable, all or none.

    `checked_index` is the state's index from before the leader checked the copies. `limit` is the namespace's
    `max_stored_bytes`, of which `cached` is taken by what the state machine does not count.
    """

    records: tuple[DataRecord, ...]
    checked_index: int = 0
    limit: int = 0
    cached: int = 0


class DataSweep(Command):
    """Advance the store's clock, and delete records and unused chunks.

    Nothing that has changed since `decided_index` is deleted. `deleted` are the objects that have left the bucket.
    `members` are addresses, each with the name of its object in the bucket, if any.
    """

    decided_index: int = 0
    seconds: int = 0
    records: tuple[RecordKey, ...] = ()
    chunks: tuple[ChunkKey, ...] = ()
    deleted: tuple[str, ...] = ()
    members: tuple[tuple[int, str], ...] = ()


DATA_CODES: Final[Mapping[int, type[Command]]] = {220: ChunksReserve, 221: DataCommit, 222: DataSweep}
