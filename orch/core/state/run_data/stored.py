"""Answers questions about stored run data: its rows, each namespace's usage, and a job's generations."""

from __future__ import annotations

import itertools
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from msgspec.structs import replace

from orch.core.state.snapshot import Snapshot
from orch.model.errors import NotFound
from orch.model.jobs.job import DEAD, Job
from orch.model.jobs.job_history import OUTCOMES_PREFIX, SEGMENT_PREFIX
from orch.model.run_data.generations import Room, by_preference, by_slot, kept, lasting
from orch.model.run_data.names import argument_part, release_of
from orch.model.run_data.segments import LAYOUTS, SEGMENTS, Segment
from orch.model.run_data.spans import masks_in
from orch.model.run_data.stored import (
    CHUNKS,
    CLOCK,
    FINAL_NUMBER,
    RECORDS,
    USAGE,
    Chunk,
    ChunkKey,
    DataRecord,
    Generation,
    JobKey,
    Owner,
    RecordKey,
    upload_name,
)
from orch.model.runs.arrays import holds_items
from orch.model.runs.calls import VALUES_PREFIX
from orch.model.runs.kinds import is_array

_REMAINS: Final[Mapping[str, Any]] = {
    "is_torn": True,
    "is_final": False,
    "origin": "failure",
    "repeats": "",
    "suspicion": "not every node has stored its last files",
}
"""What the parts of `remains` say about themselves."""


def records(state: Snapshot) -> Mapping[RecordKey, DataRecord]:
    return state.rows(RECORDS)


def chunks(state: Snapshot) -> Mapping[ChunkKey, Chunk]:
    """Only the chunks that have rows. A server's `ChunkIndex` finds all chunks."""
    return state.rows(CHUNKS)


def segments(state: Snapshot) -> Mapping[int, Segment]:
    return state.rows(SEGMENTS)


def layout(state: Snapshot, space: str) -> int:
    """See `Layout`; 0 for a space without segments."""
    row = state.rows(LAYOUTS).get(space)
    return 0 if row is None else int(row.index)


def spaces(state: Snapshot) -> set[str]:
    """The spaces that have chunks."""
    return {space for space, _ in chunks(state)}.union(state.rows(LAYOUTS))


def uses_bucket(state: Snapshot) -> bool:
    """Whether any chunk is in the object store."""
    return any(row.is_in_bucket for rows in (segments(state), chunks(state)) for row in rows.values())


def clock(state: Snapshot) -> int:
    """The store's own clock, in seconds."""
    return int(state.rows(CLOCK).get(CLOCK, 0))


def usage(state: Snapshot, *, with_history: bool = True) -> Counter[str]:
    """The bytes that each namespace stores."""
    return Counter({name: row.total if with_history else row.live for name, row in state.rows(USAGE).items()})


def unfinished_usage(state: Snapshot) -> Counter[str]:
    """The bytes of each namespace's unfinished uploads, for the namespaces that have any."""
    names = (namespace.name for namespace in state.namespaces())
    sizes = Counter({name: state.unfinished_bytes(space_of(state, name)) for name in names})
    return +sizes  # drops the zeros


def space_of(state: Snapshot, name: str) -> str:
    """Where a namespace's chunks are. Raises: NotFound."""
    namespace = state.namespace(name)
    if namespace is None:
        raise NotFound(f"namespace {name!r} not found")
    return f"{namespace.create_index}-{name}"


def owner_of(state: Snapshot, job: JobKey) -> Owner:
    """The owner of the records that are committed for this job ID now. The index is 0 until the job is registered."""
    registered = state.job(*job)
    return *job, 0 if registered is None else registered.create_index


def command_of(state: Snapshot, job: Job) -> str:
    """The command line of a run or a release; empty if its upload has none."""
    upload = records(state).get((job.namespace, job.id, job.create_index, upload_name(release_of(job))))
    return "" if upload is None else upload.command


def partial_generations(job_records: Iterable[DataRecord], kind: str = "generation") -> list[Generation]:
    """The generations among a job's records, with the ranks that have committed so far; the last commit is first."""
    groups: dict[tuple[str, int, int], dict[int, DataRecord]] = {}
    for record in job_records:
        part = record.part
        if record.kind == kind and part is not None:
            groups.setdefault((part.slot, part.attempt, part.number), {})[part.rank] = record

    last_commits = {key: max(record.index for record in by_rank.values()) for key, by_rank in groups.items()}
    newest_first = sorted(groups, key=lambda key: (last_commits[key], key), reverse=True)
    return [_in_rank_order(groups[key]) for key in newest_first]


def _in_rank_order(by_rank: Mapping[int, DataRecord]) -> Generation:
    return tuple(by_rank[rank] for rank in sorted(by_rank))


def is_complete(generation: Generation) -> bool:
    """Whether all ranks have committed their parts."""
    return all(record.part is not None and record.part.ranks == len(generation) for record in generation)


def slot_of(generation: Generation) -> str:
    return generation[0].part.slot if generation[0].part else ""


def generations(state: Snapshot, owner: Owner, kind: str = "generation") -> list[Generation]:
    """A job's complete generations, newest first."""
    return list(filter(is_complete, partial_generations(state.data_records(owner), kind)))


def newest_generations(state: Snapshot, owner: Owner) -> list[Generation]:
    """The newest complete generation of each of a job's slots."""
    oldest_first = reversed(generations(state, owner))
    newest_by_slot = {slot_of(generation): generation for generation in oldest_first}
    return list(newest_by_slot.values())


def preferred_generations(state: Snapshot, owner: Owner) -> list[Generation]:
    """For each of a job's slots, the generation from which a new attempt would start."""
    return [by_preference(in_slot)[0] for in_slot in by_slot(generations(state, owner))]


def lasting_generations(state: Snapshot, owner: Owner) -> list[Generation]:
    """The generations of a job that outlast its garbage collection."""
    return [generation for in_slot in by_slot(generations(state, owner)) for generation in state.rule(lasting)(in_slot)]


def spare_records(job_records: Iterable[DataRecord]) -> list[RecordKey]:
    """Of the records of any jobs, those of the generations that stay only while there is plenty of room."""
    by_owner: dict[Owner, list[DataRecord]] = {}
    for record in job_records:
        if record.kind == "generation" and not record.is_history:
            by_owner.setdefault(record.owner, []).append(record)
    spare = []
    for owned in by_owner.values():
        for in_slot in by_slot(filter(is_complete, partial_generations(owned))):
            staying = kept(in_slot, Room.SOME)
            spare += [record.key for generation in in_slot if generation not in staying for record in generation]
    return spare


def remains(state: Snapshot, owner: Owner) -> list[Generation]:
    """For downloads from a dead gang that lost a rank: the last files of each rank, which are not of one moment."""
    job = state.job(owner[0], owner[1])
    if job is not None and job.status != DEAD:
        return []
    newest = {slot_of(generation): generation for generation in newest_generations(state, owner)}
    result = []
    for generation in partial_generations(state.data_records(owner)):
        last = generation[0].part
        if last is None or last.number != FINAL_NUMBER or is_complete(generation):
            continue
        # A rank's record of its exit replaces its part of the last complete generation.
        by_rank = {
            record.part.rank: replace(record, part=replace(record.part, number=FINAL_NUMBER, **_REMAINS))
            for record in (*newest.get(last.slot, ()), *generation)
            if record.part is not None and record.part.attempt == last.attempt
        }
        result.append(_in_rank_order(by_rank))
    return result


def lasting_records(state: Snapshot, owner: Owner) -> list[DataRecord]:
    """What history keeps of a job's generations: the files to download, and the files to resume from."""
    staying = (*remains(state, owner), *lasting_generations(state, owner))
    return list({record.key: record for generation in staying for record in generation}.values())


def item_records(state: Snapshot, owner: Owner) -> list[DataRecord]:
    """The records of an array's items, before and after its garbage collection; none for another job."""
    job = state.job(owner[0], owner[1])
    is_live = job is not None and job.create_index == owner[2] and is_array(job)
    return [
        record for record in state.data_records(owner) if holds_items(record.name) and (is_live or record.is_history)
    ]


def outcome_records(state: Snapshot, owner: Owner) -> list[DataRecord]:
    """The pages in which history has stored the outcomes of a finished function run."""
    return [record for record in state.data_records(owner) if record.name.startswith(OUTCOMES_PREFIX)]


def lasting_blobs(state: Snapshot, owner: Owner) -> list[DataRecord]:
    """What history keeps of a job besides its generations and an array's items: long logs, and the results of calls."""
    prefixes = (SEGMENT_PREFIX, OUTCOMES_PREFIX, VALUES_PREFIX) if outcome_records(state, owner) else (SEGMENT_PREFIX,)
    return [record for record in state.data_records(owner) if record.name.startswith(prefixes)]


def size_of(state: Snapshot, job_records: Iterable[DataRecord]) -> int:
    """The bytes that these records need, each chunk counted once."""
    return size_in(chunks(state), segments(state), job_records)


def size_in(rows: Mapping[ChunkKey, Chunk], folded: Mapping[int, Segment], job_records: Iterable[DataRecord]) -> int:
    """Compute `size_of` on a thread: a snapshot is valid only until the next write, but its tables stay readable."""
    keys: set[ChunkKey] = set()
    masks: dict[int, int] = {}
    size = 0
    for record in job_records:
        keys.update((record.space, digest) for digest in record.row_digests)
        for segment_id, mask in masks_in(record.spans).items():
            masks[segment_id] = masks.get(segment_id, 0) | mask
        size += len(record.content.inline)
    size += sum(row.size for row in map(rows.get, keys) if row is not None)
    for segment_id, mask in masks.items():
        segment = folded.get(segment_id)
        if segment is not None:
            size += segment.size_of(mask)
    return size


def argument_parts(view: Snapshot, owner: Owner, call_key: str) -> Iterator[DataRecord]:
    """The blobs that a caller has uploaded for one call of a kept worker."""
    for number in itertools.count():
        if (part := records(view).get((*owner, argument_part(call_key, number)))) is None:
            return
        yield part
