"""The leader's decisions about run data: who may commit, what is durable, and what may be deleted.

A chunk passes through these rules in this order:

1. A writer reserves the chunk (`check_reservation`), and its namespace is charged (`added_bytes`).
2. The writer commits a record that needs the chunk. The commit requires that the writer has not been replaced
   (`writer_index`), and that a quorum of the servers has the chunk (`not_durable`).
3. Once no record needs the chunk, a sweep deletes the chunk at its `expiry`.

A `clock` is in seconds of the store's own clock. `delay` is how long garbage stays while there is room.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

from orch.core.raft.messages import Change, ChangeKind
from orch.core.run_data.chunks import CHUNK_BYTES
from orch.core.run_data.protocol import MAX_BATCH, LostRecord, Reserve
from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import LOST, Allocation
from orch.model.errors import BadRequest, Conflict, NotFound
from orch.model.jobs.job import SYSBATCH, SYSTEM
from orch.model.jobs.job_history import JobHistory
from orch.model.run_data.owners import HISTORY_OWNER
from orch.model.run_data.segments import STRIDE, Segment, Use
from orch.model.run_data.spans import masks_in
from orch.model.run_data.stored import (
    DIGEST_BYTES,
    Chunk,
    ChunkKey,
    Content,
    DataRecord,
    DataSweep,
    JobKey,
    RecordKey,
    split_digests,
)

DISCARDED_SECONDS: Final = 300
"""How long replaced and purged chunks stay, for the transfers that are reading them."""
UPLOAD_SECONDS: Final = 3600
"""How long an upload waits for its job, and on a full disk for its commit."""
UNLISTED_SECONDS: Final = 120
"""How long a piece of history stays without an entry in the index, which is written after the piece."""
RECALLED_SECONDS: Final = 3600
"""How long a generation stays that was copied back from the archive."""
MAX_DELETIONS: Final = 5000
"""How many records, and how many chunks, one command deletes at most."""

Voters = tuple[int, ...]
"""The IDs of a group of servers that decides by quorum."""
Lacking = Mapping[int, Collection[int]]
"""For each server that has responded, the positions of the chunks that the server lacks."""


def check_reservation(request: Reserve) -> None:
    """Reject a reservation of too many chunks, or of impossible chunks. Raises: BadRequest."""
    if len(request.chunks) > MAX_BATCH:
        raise BadRequest(f"a reservation names at most {MAX_BATCH} chunks")
    if any(len(digest) != DIGEST_BYTES or not 0 <= size <= CHUNK_BYTES for digest, size in request.chunks):
        raise BadRequest(f"a chunk has a digest of {DIGEST_BYTES} bytes, and at most {CHUNK_BYTES} bytes of content")


def check_sizes(records: Iterable[DataRecord]) -> None:
    """Reject an upload whose manifest does not have its stated size. Raises: BadRequest.

    A node holds an upload's manifest in memory, so the manifest must cost its sender as much.
    """
    for record in records:
        if record.kind == "input" and not _has_stated_size(record.content):
            size = record.content.size
            raise BadRequest(f"the size of the upload's manifest, {size} bytes, does not match its chunks")


def _has_stated_size(content: Content) -> bool:
    digests = split_digests(content.chunks)
    if not digests:
        return content.size == len(content.inline)
    needed_chunks = (content.size + CHUNK_BYTES - 1) // CHUNK_BYTES
    # A chunk that is named many times would be paid for once.
    are_distinct = len(set(digests)) == len(digests)
    return not content.inline and are_distinct and len(digests) == needed_chunks


def added_bytes(chunks: Iterable[tuple[bytes, int]], known: Iterable[Chunk]) -> int:
    """How many bytes a reservation of digests and sizes adds to its namespace's unfinished uploads."""
    sizes: dict[bytes, int] = {}
    for digest, size in chunks:
        sizes[digest] = max(size, sizes.get(digest, 0))
    # For a known chunk, the size in its row counts, and not the size that the client states.
    for chunk in known:
        is_already_charged = chunk.references > 0 or chunk.is_unfinished
        sizes[chunk.digest] = 0 if is_already_charged else chunk.size
    return sum(sizes.values())


def writer_index(state: Snapshot, job: JobKey, alloc_id: str, *, is_generation: bool) -> int:
    """Check that an allocation may commit for a job, and return that job's create index.

    Raises: NotFound; Conflict if the allocation was given up and a later attempt has started.
    """
    alloc = state.alloc(alloc_id)
    if alloc is None or (alloc.namespace, alloc.job_id) != job:
        raise NotFound(f"job {job[1]!r} was purged or garbage-collected")
    is_given_up = alloc.is_server_terminal or alloc.client_status == LOST
    if is_generation and is_given_up:
        # A stopped attempt may store its last save until its successor has started from an earlier generation.
        successor = _started_successor(state, alloc)
        if successor is not None:
            raise Conflict(f"allocation {successor.id[:8]} has taken over, so this attempt stores nothing more")
    return alloc.job_create_index


def _started_successor(state: Snapshot, alloc: Allocation) -> Allocation | None:
    """A later allocation of the same slot in which a task has started."""
    job = state.job_of(alloc)
    # All allocations of a system job's group have one name, so their slot is their node.
    is_per_node = job is not None and job.type in (SYSTEM, SYSBATCH)
    for other in state.allocs_by_job(alloc.namespace, alloc.job_id, False):
        is_same_slot = other.name == alloc.name and (not is_per_node or other.node_id == alloc.node_id)
        if not is_same_slot or other.create_index <= alloc.create_index:
            continue
        if any(task.started_at for task in other.task_states.values()):
            return other
    return None


def is_replicated(chunk: Chunk) -> bool:
    """Whether each voter should have the chunk. Undoing a restore needs the pinned chunks."""
    return not chunk.is_in_bucket and (chunk.references > 0 or chunk.pin_clock is not None)


def is_quorum(servers: Iterable[int], voters: Voters) -> bool:
    """Whether the servers include more than half of the voters."""
    return len(set(servers) & set(voters)) > len(voters) // 2


def not_durable(count: int, lacking: Lacking, groups: Sequence[Voters]) -> list[int]:
    """The positions, among `count` chunks, of the chunks that are not known to be on a quorum of each group."""
    responders = lacking.keys()
    if not all(is_quorum(responders, voters) for voters in groups):
        return list(range(count))
    # Every responder has the other chunks, and the responders are a quorum.
    lacked_somewhere = {position for absent in lacking.values() for position in absent}
    positions = []
    for position in sorted(lacked_somewhere):
        holders = [server for server, absent in lacking.items() if position not in absent]
        if not all(is_quorum(holders, voters) for voters in groups):
            positions.append(position)
    return positions


def nowhere(positions: Iterable[int], lacking: Lacking) -> list[int]:
    """Those of the positions that no responding server has."""
    return [position for position in positions if all(position in absent for absent in lacking.values())]


def groups_after(voters: Voters, change: Change) -> tuple[Voters, ...]:
    """The groups in which a quorum must have every chunk before a membership change may happen."""
    is_voter = change.server in voters
    if change.kind is ChangeKind.ADD_VOTER:
        if is_voter:
            return ()
        # A new voter needs every chunk itself, so it is also a group of its own.
        return (*voters, change.server), (change.server,)
    if not is_voter:
        return ()
    remaining = tuple(voter for voter in voters if voter != change.server)
    return (remaining,)


def expiry(chunk: Chunk | Use, delay: int, *, is_full: bool) -> int:
    """The clock at which an unused chunk is deleted."""
    if chunk.hold == "upload":
        # The writer may still commit, so even a full disk grants some time.
        seconds = UPLOAD_SECONDS if is_full else max(delay, UPLOAD_SECONDS)
    elif is_full:
        seconds = 0
    elif chunk.hold == "discarded":
        seconds = min(delay, DISCARDED_SECONDS)
    else:
        seconds = delay
    # A backup or a restore relies on its pin, so a pin holds even on a full disk.
    pinned_until = 0 if chunk.pin_clock is None else chunk.pin_clock + delay
    return max(chunk.idle_clock + seconds, pinned_until)


def plan_sweep(
    records: Iterable[DataRecord],
    chunks: Iterable[Chunk],
    histories: Collection[JobHistory],
    overflowing: Collection[JobKey],
    *,
    clock: int,
    delay: int,
    is_full: bool,
) -> DataSweep | None:
    """The deletion of the records and chunks that have expired at this clock.

    Returns None if nothing waits for its deletion, so that the clock need not advance.
    """
    deadlines = _deadlines_of_orphans(records, histories, overflowing)
    unused_chunks = [chunk for chunk in chunks if not chunk.references]
    if not deadlines and not unused_chunks:
        return None
    expired_records = [key for key, deadline in deadlines if deadline <= clock]
    expired_chunks = [chunk.key for chunk in unused_chunks if expiry(chunk, delay, is_full=is_full) <= clock]
    return DataSweep(records=tuple(expired_records[:MAX_DELETIONS]), chunks=tuple(expired_chunks[:MAX_DELETIONS]))


def _deadlines_of_orphans(
    records: Iterable[DataRecord], histories: Collection[JobHistory], overflowing: Collection[JobKey]
) -> list[tuple[RecordKey, int]]:
    """The records that no job or index owns, each with the clock at which the record expires."""
    listed_pieces = {piece.name for history in histories for piece in history.pieces if piece.size}
    evicted_jobs = {history.key for history in histories if not history.output_bytes}
    deadlines = []
    for record in records:
        if record.owned_by == HISTORY_OWNER:  # a piece of history
            if record.name not in listed_pieces:
                deadlines.append((record.key, record.clock + UNLISTED_SECONDS))
        elif record.is_history and record.owner in evicted_jobs:  # copied back from the archive
            deadlines.append((record.key, record.clock + RECALLED_SECONDS))
        elif not record.job_index and (record.namespace, record.job_id) not in overflowing:
            # An upload whose job is not registered, and is not on its way to another region.
            deadlines.append((record.key, record.clock + UPLOAD_SECONDS))
    return deadlines


def plan_member_sweep(segments: Iterable[Segment], *, clock: int, delay: int, is_full: bool) -> dict[Segment, int]:
    """For each segment with unused members, the mask of those that have expired at this clock."""
    masks = {}
    for segment in segments:
        unused = [cohort for cohort in segment.cohorts if not cohort.use.references]
        if unused:
            expired = [cohort for cohort in unused if expiry(cohort.use, delay, is_full=is_full) <= clock]
            masks[segment] = sum(cohort.mask for cohort in expired)  # the cohorts' masks are disjoint
    return masks


def sweep_of(chunks: Sequence[Chunk], decided_index: int) -> DataSweep:
    """The command that deletes these chunks. A chunk is a row of its own, or with an address, a member of a segment."""
    rows = []
    members = []
    for chunk in chunks:
        if chunk.address:
            # The state does not have a member's name, so the command names the object to delete from the bucket.
            object_name = chunk.name if chunk.is_in_bucket else ""
            members.append((chunk.address, object_name))
        else:
            rows.append(chunk.key)
    return DataSweep(decided_index=decided_index, chunks=tuple(rows), members=tuple(members))


def lost_records(
    records: Iterable[DataRecord], chunks: Iterable[Chunk], segments: Iterable[Segment] = ()
) -> list[LostRecord]:
    """The records that the loss of these chunks and whole segments damages, with the bytes that each record lacks."""
    lost_segments = {segment.id: segment for segment in segments}
    lost_row_sizes: dict[ChunkKey, int] = {}
    lost_members: dict[int, list[Chunk]] = {}
    for chunk in chunks:
        if chunk.address:
            segment_id = chunk.address // STRIDE
            lost_members.setdefault(segment_id, []).append(chunk)
        else:
            lost_row_sizes[chunk.key] = chunk.size
    if not (lost_segments or lost_row_sizes or lost_members):
        return []

    def lost_bytes(segment_id: int, mask: int) -> int:
        """The mask has a bit for each member of the segment that a record needs."""
        if segment_id in lost_segments:
            return lost_segments[segment_id].size_of(mask)
        members = lost_members.get(segment_id, ())
        return sum(chunk.size for chunk in members if (mask >> (chunk.address % STRIDE)) & 1)

    losses = []
    for record in records:
        size = sum(lost_row_sizes.get((record.space, digest), 0) for digest in record.row_digests)
        size += sum(lost_bytes(segment_id, mask) for segment_id, mask in masks_in(record.spans).items())
        if not size:
            continue
        if record.owned_by == HISTORY_OWNER:
            loss = LostRecord(namespace=record.namespace, job_id="", kind="history", missing_bytes=size)
        else:
            loss = LostRecord(namespace=record.namespace, job_id=record.job_id, kind=record.kind, missing_bytes=size)
        losses.append(loss)
    return losses
