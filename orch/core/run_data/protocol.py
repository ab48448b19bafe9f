"""Every control message of the store, with its request and its response. All of them may be repeated."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import IntEnum
from typing import Final

from orch.model.errors import Unavailable
from orch.model.method import Method
from orch.model.record import Record
from orch.model.run_data.stored import Chunk, ChunkKey, Content, DataRecord, Generation, JobKey, Owner, Part

PREFIX: Final = "store."
MAX_BATCH: Final = 2048
"""The most chunks that one message asks about."""
WINDOW: Final = 16
"""Chunks in flight while other nodes fetch too, so that all links are busy."""
FULL_BYTES: Final = 8 << 20
"""With less room, a disk rejects chunks."""


def batches[T](items: Sequence[T], size: int = MAX_BATCH) -> Iterator[Sequence[T]]:
    return (items[start : start + size] for start in range(0, len(items), size))


class Unreadable(Unavailable):
    """No copy of an index object reads well, and the leader has not rebuilt that object yet.

    Errors travel by the names of their classes, so the class must be in a module that nodes and clients import.
    """


class Done(Record):
    """A request or a response without content."""


class Scope(Record):
    """The chunks that a request is about: those of a namespace. Only backups and servers name the `space` itself."""

    namespace: str = ""
    space: str = ""


class Reserve(Record):
    """Announce chunks by digest and size. A size of 0 asks to keep a chunk that the store already has.

    `sent_bytes` is what this transfer has added so far, and serves only to reject the transfer early. If it `replaces`
    older data, only the commit tells whether the namespace has room. `pin` keeps the chunks for the deletion delay,
    whatever happens to their records. If the request `is_thorough`, the leader relies on no earlier check of a copy.
    """

    scope: Scope = Scope()
    chunks: tuple[tuple[bytes, int], ...] = ()
    sent_bytes: int = 0
    replaces: bool = False
    pin: bool = False
    is_thorough: bool = False


class Reserved(Record):
    """The digests that the store lacks, and the object names of those that belong in the bucket."""

    missing: tuple[bytes, ...] = ()
    objects: tuple[tuple[bytes, str], ...] = ()


class Commit(Record):
    """Commit records of a job, which need not be registered yet. A node names the allocation that wrote them."""

    job: JobKey
    records: tuple[DataRecord, ...]
    alloc_id: str = ""
    is_import: bool = False
    """The data was stored by an earlier release, or is in the archive: no limit applies."""
    job_index: int = 0
    """The job's create index; 0 for whichever job has the name."""


class Describe(Record):
    """Ask what a job has stored. `successor` is an allocation that is about to restore a generation."""

    job: JobKey
    successor: str = ""
    release: str = ""
    """Selects the upload of a service."""
    with_incomplete: bool = False
    """Also ask for the generations that lack some ranks."""
    call_key: str = ""
    """Selects the uploaded arguments of a kept worker's call."""


class FindBlobs(Record):
    """Ask for the contents of a job's blobs, in this order, up to the first blob that does not exist."""

    job: JobKey
    names: tuple[str, ...]


class JobData(Record):
    """A job's committed manifests. `generations` are newest first, with all slots mixed, and by default complete."""

    namespace_index: int = 0
    input: DataRecord | None = None
    generations: tuple[Generation, ...] = ()
    resume: Generation = ()
    """The generation of another job, from which this job starts."""
    is_final: bool = True
    """False while an earlier allocation of the successor may still commit."""
    hides_edits: bool = False
    takes_choices: bool = False
    resumes_after: bool = False
    """These three flags and `level` are sent only for nodes and clients of release 0.6.0, which need them set."""
    takes_new_files: bool = False
    """Whether to store the new files that no output names. Under `max_stored_bytes`, those files could block later
    runs and evict earlier results."""
    level: int = 0


class FindInputs(Record):
    """Ask for the manifests of a job's pinned sources."""

    job: JobKey
    sources: tuple[str, ...]


class InputFiles(Record):
    """The manifests of one source, by rank. They may belong to another namespace."""

    records: tuple[DataRecord, ...]


class Stage(IntEnum):
    """How far a rank is in a round of `cuts.py`."""

    WAITING = 0
    JOINED = 1
    LISTED = 2
    CONFIRMED = 3


class CutReport(Record):
    """A rank's state. `part.number` is the rank's round; while the rank waits, the last round that the rank has left.

    `is_ready`: the program is between saves. `is_due`: the rank's last generation is old enough.
    `is_declared`: the program has declared a save, and waits.
    """

    job: JobKey
    part: Part
    stage: Stage = Stage.WAITING
    is_ready: bool = False
    is_due: bool = False
    has_changes: bool = False
    is_declared: bool = False


class CutOrder(Record):
    """The rank's round, or 0, and the stage that all ranks have reached.

    `repeated` are the records of the ranks that have exited, which this rank commits with its own record.
    `is_declared`: the round is for a declared save, or without a round, some rank has declared a save.
    `stored_number` is that of the attempt's newest complete round. `is_idle`: no rank is storing a part.
    """

    number: int = 0
    stage: Stage = Stage.WAITING
    is_wanted: bool = False
    awaited_rank: int | None = None
    repeated: tuple[DataRecord, ...] = ()
    is_declared: bool = False
    stored_number: int = 0
    is_idle: bool = False


class BucketSettings(Record):
    """An object store. `key` is the content of the credentials file, and `owner` is this cluster's name."""

    url: str = ""
    endpoint: str = ""
    region: str = ""
    key: str = ""
    owner: str = ""
    is_virtual_hosted: bool = False


class AskAccess(Record):
    """`is_node` also asks for the bucket. `is_peer`: a server wants this server's own copies."""

    scope: Scope = Scope()
    is_node: bool = False
    is_peer: bool = False
    client: str = ""
    """Set by the API: the ticket's transfers count for this client, apart from those of nodes and other clients."""


class Access(Record):
    """A ticket for one server's chunk port, with the key for its connections. Both expire after `seconds`."""

    host: str = ""
    port: int = 0
    ticket: bytes = b""
    key: bytes = b""
    seconds: float = 0.0
    bucket: BucketSettings | None = None


class Transfer(Record):
    """A chunk's stored form in a control message: for small chunks, and where the chunk port is unreachable."""

    scope: Scope
    digest: bytes
    stored: bytes = b""


class Locate(Record):
    """Ask for the object names of chunks. A chunk that is not in the bucket has an empty name."""

    scope: Scope
    digests: tuple[bytes, ...]


class Announce(Record):
    """A node's port, and all of its topics (`tracker.py`)."""

    node_id: str
    host: str
    port: int
    fetching: tuple[bytes, ...] = ()
    held: tuple[bytes, ...] = ()


class Peer(Record):
    """A node in one topic, with a ticket for that topic at the node's port. `cohort` is None for a holder.

    `arrival` orders the nodes by the start of their fetches.
    """

    node_id: str
    cohort: int | None = None
    arrival: int = 0
    host: str = ""
    port: int = 0
    ticket: bytes = b""
    key: bytes = b""


class Announced(Record):
    """`views` are those of the topics that the node is fetching, each with the node itself.

    `secret` opens the tickets for the node's own port, which expire by the leader's clock. That clock shows `now`.
    """

    secret: bytes
    now: float
    views: tuple[tuple[Peer, ...], ...] = ()


class Copy(Record):
    """Write one server's own copy of a chunk, or without `stored`, read that copy."""

    chunk: Chunk
    stored: bytes = b""


class Survey(Record):
    """Ask which of these chunks a server lacks. The server first copies them for up to `fetch` seconds."""

    chunks: tuple[Chunk, ...]
    fetch: float = 0.0
    counts_suspects: bool = False
    """A copy that reads badly counts as present."""


class Listed(Record):
    """An object in a store. `time` is that of its last write, in seconds."""

    name: str
    size: int
    time: float


class LostRecord(Record):
    """A committed record with chunks that no store has."""

    namespace: str
    job_id: str
    kind: str
    missing_bytes: int


class RestorePreview(Record):
    """What a restore would do. The snapshot needs the `missing` chunks, and the store lacks them.

    The bytes of the jobs in `set_aside` stay for `kept_for` ns. `rewound` jobs give up their newer, lost data.
    """

    missing: tuple[ChunkKey, ...] = ()
    set_aside: tuple[tuple[Owner, int], ...] = ()
    rewound: tuple[Owner, ...] = ()
    kept_for: int = 0
    store_problem: str = ""
    """Why the restored cluster could not change its store."""
    is_store_unused: bool = False
    """Sending run data before the restore claims the store, and so ends that problem."""
    federation: tuple[str, ...] = ()
    """The effects on revoked tokens and on other regions, as lines for the operator."""
    losses: tuple[LostRecord, ...] = ()
    """The records that need missing members of segments."""


class CopyStatus(Record):
    """One server's copies, as of its last round of maintenance.

    `fallback_bytes` took a slower path in the last hour (`server/run_data/fallback.py`).
    """

    server: int = 0
    lacking_bytes: int = 0
    damaged_copies: int = 0
    is_low: bool = False
    is_full: bool = False
    is_migrating: bool = False
    error: str = ""
    lost: tuple[LostRecord, ...] = ()
    fallback_bytes: int = 0
    orphan_bytes: int = 0


# --- from nodes and from the API -------------------------------------------------------------------------------------

DESCRIBE: Final = Method("store.describe", Describe, JobData)
FIND_INPUTS: Final = Method("store.find_inputs", FindInputs, list[InputFiles])
FIND_BLOBS: Final = Method("store.find_blobs", FindBlobs, list[Content])
RESERVE: Final = Method("store.reserve", Reserve, Reserved, for_leader=True)
COMMIT: Final = Method("store.commit", Commit, Done, for_leader=True)
FOLDED: Final = Method("store.folded", Describe, list[DataRecord])
"""The job's manifests that have spans."""
DOUBTED: Final = Method("store.doubted", bytes, list[int], for_leader=True)
"""For some spans, the segments in which the leader does not vouch for all of those members."""
CUT: Final = Method("store.cut", CutReport, CutOrder, for_leader=True)
DISCARD: Final = Method("store.discard", Describe, Done, for_leader=True)
DROP_UNFINISHED: Final = Method("store.drop_unfinished", Done, Done, for_leader=True)
ACCESS: Final = Method("store.access", AskAccess, Access, is_secret=True)
LOCATE: Final = Method("store.locate", Locate, list[str])
ANNOUNCE: Final = Method("store.announce", Announce, Announced, for_leader=True, is_secret=True)
PUT: Final = Method("store.put", Transfer, Done, is_bulk=True)
GET: Final = Method("store.get", Transfer, bytes, is_bulk=True)

# --- between servers -------------------------------------------------------------------------------------------------

COPY: Final = Method("store.copy", Copy, bytes)
SURVEY: Final = Method("store.survey", Survey, list[int])
SUSPECT: Final = Method("store.suspect", Locate, Done, for_leader=True)
"""These chunks read badly or are lost, so an upload of equal content must not rely on them."""
LIST: Final = Method("store.list", Locate, list[Listed])
"""The files on a server's disk that have these digests."""
STATUS: Final = Method("store.status", Done, CopyStatus)
OLD_DIGESTS: Final = Method("store.old_digests", list[str], list[bytes])
