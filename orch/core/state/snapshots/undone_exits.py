"""The last files of a gang's ranks, when a snapshot restore makes those ranks run again.

A record under `FINAL_NUMBER` says that its rank has exited. If the rank ran again beside that record, the gang would
store nothing more, or would combine new shards with the rank's old shard.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator
from typing import NamedTuple

from msgspec.structs import replace

from orch.core.state.run_data import stored
from orch.core.state.snapshot import Snapshot
from orch.model.run_data.stored import FINAL_NUMBER, DataRecord, Generation, Owner


class UndoneExits(NamedTuple):
    """The records of either state that the restored state must not have, and the records that take their place."""

    dropped: list[DataRecord]
    added: list[DataRecord]
    lasting: tuple[DataRecord, ...] = ()
    """The exits of a later start, which take the names of dropped records."""


def undone_exits(before: Snapshot, restored: Snapshot, rewound: Collection[Owner]) -> UndoneExits:
    """A complete last generation stays, under an ordinary number."""
    result = UndoneExits([], [])
    lasting: list[DataRecord] = []
    present = _exits(before) if before.cluster_id == restored.cluster_id else {}
    saved = _exits(restored)
    for key in sorted(saved.keys() | present.keys()):
        owner = key[0]
        now = present.get(key, ())
        then = saved.get(key, ())
        commits = {record.index for record in now}
        is_same_start = all(record.index in commits for record in then)
        if stored.owner_of(restored, owner[:2]) != owner:
            if not is_same_start:  # a collected job keeps the exits that the snapshot has
                result.dropped.extend(restored.rule(exits_of_later_start)(now, then))
            continue
        # A rank of the later start that has finished by itself does not run again.
        continues = owner not in rewound and restored.rule(continues_later_start)(then, restored)
        if continues and not is_same_start:
            lasting += [record for record in now if _runs(record, restored) and not _was_stopped(record, before)]
        for generation in (then,) if owner in rewound else (then, now):
            if is_same_start:
                undone = [record for record in generation if _runs(record, restored) and _was_stopped(record, before)]
            else:
                undone = [record for record in generation if _runs(record, restored) or record not in then]
            result.dropped.extend(undone)
            if undone and stored.is_complete(generation):
                result.added.extend(_renumbered(generation))
    return result._replace(lasting=tuple(lasting))


def exits_of_later_start(now: Generation, then: Generation) -> list[DataRecord]:
    """The exits of a collected job that the snapshot lacks, as history stores them."""
    return [replace(record, is_history=True) for record in now if record not in then]


def continues_later_start(then: Generation, restored: Snapshot) -> bool:
    """Whether the ranks with an exit in the snapshot were running again when the snapshot was taken."""
    return all(_runs(record, restored) for record in then)


def is_undone_exit(record: DataRecord, state: Snapshot) -> bool:
    """Whether a rank's last files arrive after the restore that has undone the rank's stop."""
    part = record.part
    return part is not None and part.number == FINAL_NUMBER and part.is_stopped and _runs(record, state)


def _exits(state: Snapshot) -> dict[tuple[Owner, str, int], Generation]:
    attempts = defaultdict(list)
    for record in stored.records(state).values():
        if record.kind == "generation" and record.part is not None and record.part.number == FINAL_NUMBER:
            attempts[record.owner, record.part.slot, record.part.attempt].append(replace(record, is_history=False))
    return {key: tuple(records) for key, records in attempts.items()}


def _runs(record: DataRecord, state: Snapshot) -> bool:
    alloc = state.alloc(record.alloc_id)
    return alloc is not None and not alloc.is_terminal


def _was_stopped(record: DataRecord, state: Snapshot) -> bool:
    """A task that has finished by itself keeps its result."""
    alloc = state.alloc(record.alloc_id)
    return alloc is None or alloc.is_server_terminal


def _renumbered(generation: Generation) -> Iterator[DataRecord]:
    number = max(record.time for record in generation) // 1000
    for record in generation:
        if record.part is not None:
            part = replace(record.part, number=number, is_final=False)
            yield replace(record, name=part.name, part=part)
