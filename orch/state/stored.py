"""Queries about run data."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping

from orch.model.errors import NotFound
from orch.model.stored import (
    CHUNKS,
    CLOCK,
    RECORDS,
    USAGE,
    Chunk,
    ChunkKey,
    DataRecord,
    Generation,
    JobKey,
    Owner,
    RecordKey,
)
from orch.state.snapshot import Snapshot


def records(state: Snapshot) -> Mapping[RecordKey, DataRecord]:
    return state.rows(RECORDS)


def chunks(state: Snapshot) -> Mapping[ChunkKey, Chunk]:
    return state.rows(CHUNKS)


def clock(state: Snapshot) -> int:
    """The store's own clock, in seconds."""
    return int(state.rows(CLOCK).get(CLOCK, 0))


def usage(state: Snapshot, *, with_history: bool = True) -> Counter[str]:
    """The bytes that each namespace stores."""
    return Counter({name: row.total if with_history else row.live for name, row in state.rows(USAGE).items()})


def space_of(state: Snapshot, name: str) -> str:
    """Where a namespace's chunks are. Raises: NotFound."""
    namespace = state.namespace(name)
    if namespace is None:
        raise NotFound(f"namespace {name!r} not found")
    return f"{namespace.create_index}-{name}"


def owner_of(state: Snapshot, job: JobKey) -> Owner:
    """The present bearer of a job's name."""
    registered = state.job(*job)
    return *job, 0 if registered is None else registered.create_index


def partial_generations(job_records: Iterable[DataRecord], kind: str = "generation") -> list[Generation]:
    """The generations among a job's records, with the ranks that have committed so far; the last commit is first."""
    groups: dict[tuple[str, int, int], dict[int, DataRecord]] = {}
    for record in job_records:
        if record.kind == kind and (part := record.part) is not None:
            groups.setdefault((part.slot, part.attempt, part.number), {})[part.rank] = record
    keys = sorted(groups, key=lambda key: (max(record.index for record in groups[key].values()), key), reverse=True)
    return [tuple(groups[key][rank] for rank in sorted(groups[key])) for key in keys]


def is_complete(generation: Generation) -> bool:
    return all(record.part is not None and record.part.ranks == len(generation) for record in generation)


def slot_of(generation: Generation) -> str:
    return generation[0].part.slot if generation[0].part else ""


def generations(state: Snapshot, owner: Owner, kind: str = "generation") -> list[Generation]:
    """A job's complete generations, newest first."""
    return list(filter(is_complete, partial_generations(state.data_records(owner), kind)))


def newest_generations(state: Snapshot, owner: Owner) -> list[Generation]:
    """The newest complete generation of each of a job's slots."""
    return list({slot_of(generation): generation for generation in reversed(generations(state, owner))}.values())


def size_of(state: Snapshot, job_records: Iterable[DataRecord]) -> int:
    """The bytes that these records need, each chunk counted once."""
    keys: set[ChunkKey] = set()
    size = 0
    for record in job_records:
        keys.update((record.space, digest) for digest in record.digests)
        size += len(record.content.inline)
    return size + sum(chunks(state)[key].size for key in keys)
