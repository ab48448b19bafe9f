"""The commands of run data, and what happens to a job's records when the job is registered, purged or collected."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from operator import attrgetter
from typing import Final

from msgspec.structs import replace

from orch.core.state.apply import segments
from orch.core.state.apply.multiregion import overflow_of
from orch.core.state.rows.tables import Tables
from orch.core.state.run_data import repeats, stored
from orch.core.state.snapshot import Snapshot
from orch.core.state.snapshots.undone_exits import is_undone_exit, undone_exits
from orch.core.state.snapshots.undone_logs import undone_logs
from orch.core.state.workloads import releases
from orch.formats.run_data import archive_names
from orch.model.command import JobDeregister, NamespaceDelete
from orch.model.command_base import Command
from orch.model.errors import BadRequest, ChunksMissing, Conflict, NotFound
from orch.model.jobs.job import SERVICE, Job
from orch.model.jobs.job_history import HISTORY, OUTPUT_PREFIX
from orch.model.run_data.generations import Room, kept
from orch.model.run_data.names import PACKAGES_PREFIX, variable_path
from orch.model.run_data.owners import HISTORY_OWNER
from orch.model.run_data.stored import (
    FINAL_NUMBER,
    GARBAGE,
    Chunk,
    ChunksReserve,
    DataCommit,
    DataRecord,
    DataSweep,
    DataUsage,
    Hold,
    JobKey,
    Owner,
    Part,
    release_in,
    upload_name,
)
from orch.model.runs.arrays import holds_items
from orch.model.runs.kinds import is_array, is_schedule

KEPT_GENERATIONS: Final = 2
"""Of those that still lack a rank."""
BYTES_PER_RECORD: Final = 64
"""A namespace's limit allows one record for so many bytes, because empty and equal records take the servers' memory."""
ADVICE: Final = (
    "delete finished jobs with `orch job stop -purge JOB` or data with `orch data delete NAME@VERSION`, "
    "or have the limit raised"
)


def reserve_chunks(command: ChunksReserve, view: Snapshot, *, into: Tables) -> None:
    """Add the new chunks, and restart the time until the deletion of the unused chunks."""
    segments.renew_members(command, view, into=into)
    now = stored.clock(view)
    for digest, size in command.chunks:
        chunk = into.data_chunks.rows.get((command.space, digest))
        if chunk is None and not size:
            continue
        chunk = chunk or Chunk(
            space=command.space,
            digest=digest,
            size=size,
            incarnation=command.incarnation,
            is_in_bucket=command.is_in_bucket,
            create_index=view.index,
        )
        pin_clock = now if command.pin else chunk.pin_clock
        into.data_chunks.put(
            replace(chunk, hold="upload", idle_clock=now, pin_clock=pin_clock, modify_index=view.index)
        )


def commit_records(command: DataCommit, view: Snapshot, *, into: Tables) -> None:
    """Add the records of one job. At the namespace's limit, earlier generations make way."""
    namespace = command.records[0].namespace
    counted = view.rule(counted_bytes)
    before = counted(_usage(namespace, into))
    added = [record for given in command.records if (record := _admit(given, command, view, into=into)) is not None]
    parts = [(record.owner, record.part) for record in added if record.kind == "generation" and record.part]
    most_records = command.limit // BYTES_PER_RECORD + 1
    if command.limit and len(added) > len(parts) and into.live_records.count(namespace) > most_records:
        raise BadRequest(
            f"namespace {namespace!r} may store {most_records} uploads, results and other blobs under its "
            f"max_stored_bytes of {command.limit}; {ADVICE}"
        )
    for room in reversed(Room):
        for owner, part in parts:
            _prune(owner, part, room, view, into=into)
        after = counted(_usage(namespace, into))
        if not command.limit or after <= before or after + command.cached <= command.limit:
            return
    raise over_limit(namespace, before, after - before, command.limit, command.cached)


def counted_bytes(usage: DataUsage) -> int:
    """What counts against `max_stored_bytes`. History does, because it does not make way before its date."""
    return usage.total


def over_limit(namespace: str, used: int, more: int, limit: int, cached: int) -> BadRequest:
    """The rejection at a namespace's `max_stored_bytes`."""
    caches = f" and {cached} bytes of caches that running tasks use" if cached else ""
    return BadRequest(
        f"namespace {namespace!r} stores {used} bytes of run data{caches}, and {more} more would exceed its "
        f"max_stored_bytes of {limit}; {ADVICE}"
    )


def _admit(record: DataRecord, command: DataCommit, view: Snapshot, *, into: Tables) -> DataRecord | None:
    """Returns the stored record; None for a repetition."""
    if record.space != stored.space_of(view, record.namespace):
        raise NotFound(f"namespace {record.namespace!r} not found")
    present = stored.owner_of(view, (record.namespace, record.job_id))[2]
    is_collected = record.job_index not in (0, present)
    if is_collected and not (record.is_history and _has_history(record.owner, view)):
        raise NotFound(f"job {record.job_id!r} was purged or garbage-collected")
    if is_undone_exit(record, view):
        raise Conflict("a snapshot restore has undone the stop of this allocation, so the gang starts again")
    if release_in(record.name) and (*record.owner[:2], present, record.name) not in into.data_records.rows:
        present = 0  # until a job version names the release
    record = replace(
        record,
        job_index=record.job_index or present,
        index=view.index,
        clock=stored.clock(view),
        is_history=is_collected or record.owned_by == HISTORY_OWNER,
    )
    if (known := into.data_records.rows.get(record.key)) is not None:
        if known.content == record.content:
            return None
        if record.kind != "generation":
            raise Conflict(f"blob {record.name} of job {record.job_id!r} has other content, and a blob is written once")
        _drop([known], "discarded", view, into=into)  # a rank stores its last files again after a restart
    if record.kind == "generation" and record.part and _is_overtaken(record.owner, record.part, into):
        return None
    for digest in record.row_digests:
        chunk = into.data_chunks.rows.get((record.space, digest))
        if chunk is None or chunk.create_index > command.checked_index:
            raise ChunksMissing(f"chunk {digest.hex()[:16]} was deleted before its commit: send the data again")
    segments.check_members(record, command.checked_index, view)
    _add(record, view, into=into)
    segments.note_checked(record, into=into)
    return record


def _has_history(owner: Owner, view: Snapshot) -> bool:
    row = view.rows(HISTORY).get(owner)
    return row is not None and not row.is_purged


def _is_overtaken(owner: Owner, part: Part, tables: Tables) -> bool:
    """A delayed commit must not pass for the newest generation."""
    in_slot = stored.partial_generations(tables.records_by_slot.find((owner, part.slot)))
    others = (generation[0].part for generation in in_slot if stored.is_complete(generation))
    return any(other and other.attempt == part.attempt and other.number > part.number for other in others)


def _prune(owner: Owner, part: Part, room: Room, view: Snapshot, *, into: Tables) -> None:
    """Keep the generations of a slot for which there is room, and what may still be completed."""
    in_slot = stored.partial_generations(into.records_by_slot.find((owner, part.slot)))
    complete = list(filter(stored.is_complete, in_slot))
    count = 1 if room is Room.LEAST else KEPT_GENERATIONS
    staying = view.rule(kept)(complete, room)
    for generation in complete:
        if generation not in staying:
            _drop(generation, "discarded", view, into=into)
    partial = [generation for generation in in_slot if not stored.is_complete(generation)]
    for position, generation in enumerate(partial):
        other = generation[0].part
        if other is not None and other.number == FINAL_NUMBER and other.attempt >= part.attempt:
            continue  # the ranks that have exited commit nothing more
        if position >= count or other is None or other.attempt < part.attempt or _is_overtaken(owner, other, into):
            _drop(generation, "discarded", view, into=into)
    if not part.number:  # a converted generation replaces the blobs that it came from
        prefixes = archive_names.prefixes_of(part.slot)
        archives = [record for record in view.data_records(owner) if record.name.startswith(prefixes)]
        _drop(archives, "discarded", view, into=into)


def sweep(command: DataSweep, view: Snapshot, *, into: Tables) -> None:
    """Delete what the leader has chosen, unless it was used meanwhile."""
    if command.seconds:
        into.data_clock.put(stored.clock(view) + command.seconds)
    for record_key in command.records:
        record = into.data_records.rows.get(record_key)
        if record is not None and record.index <= command.decided_index:
            _drop([record], "discarded", view, into=into)
    segments.sweep_members(command, view, into=into)
    for key in command.chunks:
        chunk = None if into.may_have_twins(key[0]) else into.data_chunks.rows.get(key)
        if chunk is not None and not chunk.references and chunk.modify_index <= command.decided_index:
            into.data_chunks.delete(key)
            if chunk.is_in_bucket:
                into.data_garbage.put(chunk.name)
    for name in command.deleted:
        into.data_garbage.delete(name)


# --- jobs and namespaces ---------------------------------------------------------------------------------------------


def follow_jobs(command: Command, view: Snapshot, start: int, *, into: Tables) -> None:
    """Adjust the records to the changes since position `start` of the journal."""
    if not into.data_records.rows:
        return
    if isinstance(command, NamespaceDelete):
        deleted = [record for record in into.data_records.rows.values() if record.namespace in command.namespaces]
        _drop(deleted, "discarded", view, into=into)
    if view.index not in (
        into.jobs.modified,
        into.job_history.modified,
        into.job_version.modified,
        into.kept_version.modified,
    ):
        return
    for table, key, before, after in into.journal.changes[start:]:
        if table is into.jobs and before is None:
            namespace, job_id = key
            for record in view.data_records((namespace, job_id, 0)):
                if not release_in(record.name):
                    _change(record, replace(record, job_index=after.create_index), view, into=into)
            _give_launch_its_upload(after, view, into=into)
        elif table is into.kept_version or (table is into.job_version and after and _has_releases(after[0])):
            _follow_releases(key[:2], view, into=into)
        elif table is into.jobs and after is None:
            _end_job(before, view, is_purged=isinstance(command, JobDeregister), into=into)
        elif table is into.job_history and before is not None and stored.owner_of(view, key[:2]) != key:
            is_evicted = after is None or after.is_purged or (before.output_bytes and not after.output_bytes)
            if is_evicted:
                _drop(view.data_records(key), "discarded", view, into=into)


def _has_releases(job: Job) -> bool:
    return job.type == SERVICE or is_schedule(job)


def _give_launch_its_upload(job: Job, view: Snapshot, *, into: Tables) -> None:
    """A launch gets a record of its own, so that it outlasts its release, and reads its files as any run does."""
    if job.run is None or not job.run.release or not job.parent_id:
        return
    schedule = stored.owner_of(view, (job.namespace, job.parent_id))
    if (upload := into.data_records.rows.get((*schedule, upload_name(job.run.release)))) is not None:
        add_record(replace(upload, job_id=job.id, job_index=job.create_index, name=upload_name()), view, into=into)


def _follow_releases(job: JobKey, view: Snapshot, *, into: Tables) -> None:
    """Give a service or a schedule the uploads that its versions name, and delete those that they no longer name."""
    owner = stored.owner_of(view, job)
    unowned = view.data_records((*job, 0))
    if not owner[2] or not (unowned or view.data_records(owner)):
        return
    named = releases.named_releases(view, job)
    for record in unowned:
        if release_in(record.name) in named:
            _change(record, replace(record, job_index=owner[2]), view, into=into)
    for record in view.data_records(owner):
        if (release := release_in(record.name)) and release not in named:
            packages = into.data_records.rows.get((*owner, PACKAGES_PREFIX + release))
            _drop(filter(None, (record, packages)), "collected", view, into=into)


def _end_job(job: Job, view: Snapshot, *, is_purged: bool, into: Tables) -> None:
    owner = job.namespace, job.id, job.create_index
    row = into.job_history.rows.get(owner)
    is_kept = not is_purged and row is not None and row.output_bytes > 0
    newest = {record.key for record in stored.lasting_records(view, owner)}
    newest.update(record.key for record in stored.lasting_blobs(view, owner))
    newest.update(record.key for record in view.rule(repeats.lasting_start)(view, job))
    if is_array(job):
        newest.update(record.key for record in view.data_records(owner) if holds_items(record.name))
    may_return = overflow_of(view, owner[0], owner[1]) is not None  # this region accepted an offer, and revoked it
    for record in view.data_records(owner):
        if may_return and (record.is_upload or record.name.startswith("part-")):
            _change(record, replace(record, job_index=0, clock=stored.clock(view)), view, into=into)
        elif is_kept and (record.key in newest or record.name.startswith(OUTPUT_PREFIX)):
            _change(record, replace(record, is_history=True), view, into=into)
        else:
            _drop([record], "discarded" if is_purged else "collected", view, into=into)


def carry_over(before: Snapshot, view: Snapshot, rewound: Collection[Owner] = (), *, into: Tables) -> None:
    """Complete a restored state with the run data that the cluster had `before` the restore.

    A job that both states have keeps its newer records, unless the job is `rewound`. All other chunks are pinned, so
    the restore can be undone.
    """
    now = max(stored.clock(before), stored.clock(view))
    shared_spaces = stored.spaces(before) & stored.spaces(view)
    if stored.segments(before) or stored.segments(view):
        now += 1  # of two twins, the newer pin then tells which object the cluster had
    if now:
        into.data_clock.put(now)
    for key, chunk in stored.chunks(before).items():
        restored = into.data_chunks.rows.get(key)
        if restored is None:
            into.data_chunks.put(
                replace(chunk, references=0, live_references=0, pin_clock=now, modify_index=view.index)
            )
        elif before.cluster_id == view.cluster_id or not _may_be_unsent(chunk):
            located = replace(restored, incarnation=chunk.incarnation, is_in_bucket=chunk.is_in_bucket)
            into.data_chunks.put(replace(located, pin_clock=now, modify_index=view.index))
    segments.carry_segments(before, shared_spaces, view, into=into)
    needed = {chunk.name for chunk in into.data_chunks.rows.values() if chunk.is_in_bucket}
    for name in tuple(into.data_garbage.rows):
        into.data_garbage.delete(name)
    for name in sorted(before.rows(GARBAGE).keys() - needed):
        into.data_garbage.put(name)
    _carry_records(before, view, rewound, into=into)
    _drop(undone_logs(before, view), "collected", view, into=into)


def _may_be_unsent(chunk: Chunk) -> bool:
    """Then another cluster's object is the better copy. This cluster has deleted its own earlier object."""
    return chunk.is_unfinished


def _carry_records(before: Snapshot, view: Snapshot, rewound: Collection[Owner], *, into: Tables) -> None:
    exits = undone_exits(before, view, rewound)
    carried = [record for record in carried_records(before, view) if record.owner not in rewound]
    for record in (*carried, *exits.added):
        if record.key not in into.data_records.rows:
            _add(record, view, into=into)
    for record in exits.dropped:
        if into.data_records.rows.get(record.key) == record:
            _drop([record], "collected", view, into=into)
    for record in exits.lasting:
        if record.key not in into.data_records.rows:
            _add(record, view, into=into)


def carried_records(before: Snapshot, restored: Snapshot) -> list[DataRecord]:
    """The records that a restored state lacks, although it has their jobs."""
    if before.cluster_id != restored.cluster_id:
        return []
    spaces = {stored.space_of(restored, namespace.name) for namespace in restored.namespaces()}
    carried = []
    for record in stored.records(before).values():
        if record.key in stored.records(restored) or record.space not in spaces:
            continue
        if (row := before.rows(HISTORY).get(record.owner)) is not None and row.is_checkpoint_evicted:
            continue  # this generation would hide the snapshot's checkpoint
        if releases.is_of_unnamed_release(restored, record):
            continue  # the restored state may lack that release's variable
        if stored.owner_of(restored, record.owner[:2]) == record.owner:
            carried.append(replace(record, is_history=record.owned_by == HISTORY_OWNER))
        elif record.is_history and _has_history(record.owner, restored):
            carried.append(record)
    return carried


def copy_record(record: DataRecord, owner: Owner, name: str, view: Snapshot, *, into: Tables) -> None:
    """Give another owner of the same namespace a record of the same manifest. No chunk is copied."""
    moved = replace(record, job_id=owner[1], job_index=owner[2], name=name, index=view.index, clock=stored.clock(view))
    _add(replace(moved, kind="input", part=None, is_upload=False, is_history=False, alloc_id=""), view, into=into)


def add_record(record: DataRecord, view: Snapshot, *, into: Tables) -> None:
    """Add a record whose chunks another record of its namespace has."""
    _add(replace(record, index=view.index, clock=stored.clock(view), is_history=False), view, into=into)


def drop_records(records: Iterable[DataRecord], view: Snapshot, *, into: Tables) -> None:
    """Delete records on request."""
    _drop(records, "discarded", view, into=into)


# --- references ------------------------------------------------------------------------------------------------------


def _usage(namespace: str, tables: Tables) -> DataUsage:
    return tables.data_usage.rows.get(namespace) or DataUsage(namespace=namespace)


def _add(record: DataRecord, view: Snapshot, *, into: Tables) -> None:
    into.data_records.put(record)
    _count(record, 1, "collected", view, into=into)


def _drop(records: Iterable[DataRecord], hold: Hold, view: Snapshot, *, into: Tables) -> None:
    for record in sorted(records, key=attrgetter("key")):
        _remove(record, hold, view, into=into)
        if (release := release_in(record.name)) and not releases.has_upload(view, record.owner[:2], release):
            into.variables.delete((record.namespace, variable_path(record.job_id, release)))


def _remove(record: DataRecord, hold: Hold, view: Snapshot, *, into: Tables) -> None:
    into.data_records.delete(record.key)
    _count(record, -1, hold, view, into=into)


def _change(old: DataRecord, new: DataRecord, view: Snapshot, *, into: Tables) -> None:
    _remove(old, "collected", view, into=into)
    if new.key not in into.data_records.rows:
        _add(new, view, into=into)


def _count(record: DataRecord, step: int, hold: Hold, view: Snapshot, *, into: Tables) -> None:
    """Add or remove a record's references, and the bytes that only this record needs."""
    live_step = 0 if record.is_history else step
    usage = _usage(record.namespace, into)
    total, live = segments.count_members(record, step, hold, view, into=into) if record.spans else (0, 0)
    total += usage.total + step * len(record.content.inline)
    live += usage.live + live_step * len(record.content.inline)
    now = stored.clock(view)
    for digest in record.row_digests:
        old = into.data_chunks.rows[record.space, digest]
        new = replace(
            old,
            references=old.references + step,
            live_references=old.live_references + live_step,
            hold=hold,
            idle_clock=now,
            modify_index=view.index,
        )
        into.data_chunks.put(new)
        if not old.references or not new.references:
            total += step * old.size
        if not old.live_references or not new.live_references:
            live += live_step * old.size
    if total:
        into.data_usage.put(replace(usage, total=total, live=live))
    else:
        into.data_usage.delete(record.namespace)
