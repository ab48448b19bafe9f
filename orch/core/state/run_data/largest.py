"""What a user can delete to make room in a namespace, for the error of a rejected write."""

from __future__ import annotations

import heapq
from collections.abc import Mapping, Sequence
from typing import Final

from orch.core.state.run_data import stored
from orch.core.state.snapshot import Snapshot
from orch.model.jobs.job import DEAD
from orch.model.run_data.owners import JobOwner, VersionOwner, owner_in
from orch.model.run_data.segments import Segment
from orch.model.run_data.stored import Chunk, ChunkKey, DataRecord, Owner
from orch.task.pasting import job_command, shell_command

LARGEST: Final = ". The largest: "
"""Starts the part of an error that only those may see who may list the namespace's jobs and data."""
MOST_NAMED: Final = 3


def deletable_owners(state: Snapshot, namespace: str) -> dict[Owner, list[DataRecord]]:
    """The records of the namespace's finished jobs and data versions."""
    owners: dict[Owner, list[DataRecord]] = {}
    for record in stored.records(state).values():
        if record.namespace == namespace and record.job_index:
            owners.setdefault(record.owner, []).append(record)

    def is_deletable(owner: Owner) -> bool:
        job = state.job(owner[0], owner[1])  # a purge would also end a later job of the same ID
        return job is None or job.status == DEAD

    return {owner: records for owner, records in owners.items() if is_deletable(owner)}


def note(
    owners: Mapping[Owner, Sequence[DataRecord]], rows: Mapping[ChunkKey, Chunk], folded: Mapping[int, Segment]
) -> str:
    """The end of an error, with the commands that delete the largest owners; empty without any. Runs on a thread."""
    sizes = ((stored.size_in(rows, folded, records), owner) for owner, records in owners.items())
    named = []
    for size, (namespace, key, _) in heapq.nlargest(MOST_NAMED, sizes):
        match owner_in(key):
            case JobOwner(job_id=job_id):
                named.append(f"`{job_command('orch job stop -purge', job_id, namespace)}` ({size} bytes)")
            case VersionOwner(label=label):
                scope = "" if namespace == "default" else namespace
                named.append(f"`{shell_command('orch data delete', label, namespace=scope)}` ({size} bytes)")
    return LARGEST + ", ".join(named) if named else ""


def without_note(message: str) -> str:
    """An error's text for a caller who may not list what the note names."""
    return message.partition(LARGEST)[0]
