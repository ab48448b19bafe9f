"""Applies the commands of named data, and what the registration and the success of a job do to names.

`follow_jobs` runs before `apply/holds.settle`, so a job's versions exist, and the inputs of its dependants are pinned,
in the log entry that releases those dependants.

Example: `train` publishes `model`, and `evaluate` reads `model` after `train`.

1. `evaluate` is registered, and an `InputWait` records that its input waits for `train`.
2. The node of `train` commits a *candidate*: a record of the files that `train` would publish.
3. One log entry completes `train`, copies the candidate to `model@2`, pins `evaluate` to that version, and releases
   `evaluate`. Without the candidate, that entry fails both jobs instead.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import Final, NamedTuple

from msgspec.structs import replace

from orch.core.state.apply import resumes
from orch.core.state.apply.holds import write_hold
from orch.core.state.apply.run_data import copy_record, drop_records
from orch.core.state.rows.tables import Tables
from orch.core.state.run_data import input_pins, named_data, stored
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.holds import failure_of
from orch.core.state.workloads.outcome import standing_allocs
from orch.model.allocs.alloc import Allocation
from orch.model.command import JobRegister
from orch.model.command_base import Command
from orch.model.errors import Conflict, NotFound, UserError, short_list
from orch.model.jobs.holds import JobHold
from orch.model.jobs.job import DEAD, RUNNING, Job
from orch.model.run_data.data_refs import DataRef, OutputRef, all_inputs, published_by, sources_of, tasks_of
from orch.model.run_data.named_data import (
    DataName,
    DataNoteUpdate,
    DataShareUpdate,
    DataTagUpdate,
    DataVersion,
    DataVersionCreate,
    DataVersionsDelete,
    InputWait,
    Publication,
    ReadingJob,
    candidate_prefix,
    items_writer,
    size_writer,
)
from orch.model.run_data.stored import INPUT_NAME, DataRecord
from orch.model.runs.kinds import commit_of, is_array
from orch.task.pasting import shell_word

MAX_WARNINGS: Final = 3
"""How many warnings a version keeps. Each allocation of a group may add a warning."""


class _Files(NamedTuple):
    """The manifests of a new version, the size of their merged tree, and the warnings about their files."""

    records: Sequence[DataRecord]
    size: int
    warnings: tuple[str, ...] = ()


def create_version(command: DataVersionCreate, view: Snapshot, *, into: Tables) -> None:
    """Turn a client's upload into the next version of a name. Raises: NotFound if it has expired; Conflict."""
    upload = stored.records(view).get((command.namespace, command.upload, 0, INPUT_NAME))
    if upload is None:
        raise NotFound(f'the servers have no upload for "{command.name}": put the files again')
    if command.follows:
        named_data.check_newest(view, command.namespace, command.name, command.follows)
    version = DataVersion(
        namespace=command.namespace,
        name=command.name,
        owner=command.owner,
        time=command.time,
        job_id=command.job_id,
        commit=command.commit,
        inputs=command.inputs,
        warnings=(upload.warning,) if upload.warning else (),
    )
    _add_version(version, _Files([upload], upload.file_bytes), view, into=into)
    drop_records([upload], view, into=into)


def _add_version(version: DataVersion, files: _Files, view: Snapshot, *, into: Tables) -> int:
    """Store a version with its own records of the files, under the name's next number. Returns that number."""
    key = version.namespace, version.name
    name = into.data_names.rows.get(key) or DataName(namespace=key[0], name=key[1])
    number = name.last_number + 1
    version = replace(version, number=number, create_index=view.index, size=files.size)
    into.data_names.put(replace(name, last_number=number, numbers=(*name.numbers, number)))
    into.data_versions.put(version)
    for rank, record in enumerate(files.records):
        copy_record(record, version.records_owner, f"rank.{rank:06}", view, into=into)
    return number


def delete_versions(command: DataVersionsDelete, view: Snapshot, *, into: Tables) -> None:
    """Delete versions with their tags, all or none. Raises: NotFound; Conflict if a job uses one of the versions."""
    namespace = command.namespace
    name = named_data.find_name(view, namespace, DataRef(command.name))
    versions = [named_data.find_version(view, namespace, DataRef(name.name, number)) for number in command.numbers]
    # The check is part of the log entry, so that of a deletion and a submission that race, the later fails.
    users = named_data.users_of(view, name, input_pins.next_pin)
    for version in versions:
        if version.number in users:
            raise _in_use(version, users[version.number])

    for version in versions:
        drop_records(named_data.records_of(view, version), view, into=into)
        into.data_versions.delete((namespace, name.name, version.number))
    deleted = set(command.numbers)
    numbers = tuple(number for number in name.numbers if number not in deleted)
    tags = tuple((tag, number) for tag, number in name.tags if number not in deleted)
    # The sharing ends with the last version. The row stays, so that no number is used twice.
    readers = name.readers if numbers else ()
    into.data_names.put(replace(name, numbers=numbers, tags=tags, readers=readers))


def _in_use(version: DataVersion, users: list[Job]) -> Conflict:
    jobs = short_list(named_data.user_names(users, version.namespace))
    advice = "wait for these jobs, or stop them"
    other_teams = {job.namespace for job in users} - {version.namespace}
    if other_teams:
        advice += (
            "; another team's jobs count until "
            f"`orch data share -revoke {shell_word(version.name)} {shell_word(min(other_teams))}`"
        )
    return Conflict(f"{version.label} is in use by {jobs}: {advice}")


def update_tag(command: DataTagUpdate, view: Snapshot, *, into: Tables) -> None:
    """Point a tag at a version, or with the number 0 remove the tag. Raises: NotFound."""
    is_removal = not command.number
    must_exist = DataRef(command.name, tag=command.tag) if is_removal else DataRef(command.name, command.number)
    named_data.find_version(view, command.namespace, must_exist)
    name = into.data_names.rows[command.namespace, command.name]
    tags = {tag: number for tag, number in name.tags if tag != command.tag}
    if not is_removal:
        tags[command.tag] = command.number
    into.data_names.put(replace(name, tags=tuple(sorted(tags.items()))))


def update_note(command: DataNoteUpdate, view: Snapshot, *, into: Tables) -> None:
    """Replace a version's note and metadata. Raises: NotFound."""
    version = named_data.find_version(view, command.namespace, DataRef(command.name, command.number))
    into.data_versions.put(replace(version, note=command.note, meta=command.meta))


def update_share(command: DataShareUpdate, view: Snapshot, *, into: Tables) -> None:
    """Share a name with a namespace, or revoke that. Raises: NotFound."""
    name = named_data.find_name(view, command.namespace, DataRef(command.name))
    readers = set(named_data.readers_of(view, name))
    if command.is_shared:
        readers.add(command.reader)
    elif command.reader in readers:
        readers.remove(command.reader)
    else:
        raise NotFound(f'"{name.name}" is not shared with namespace "{command.reader}"')
    spaces = tuple(stored.space_of(view, reader) for reader in sorted(readers))
    into.data_names.put(replace(name, readers=spaces))


def keep_numbers(before: Snapshot, view: Snapshot, *, into: Tables) -> None:
    """After the restore of an earlier snapshot, keep the numbers of the undone versions from being used again."""
    if before.cluster_id != view.cluster_id:
        return
    for key, newer in named_data.names(before).items():
        name = into.data_names.rows.get(key) or DataName(namespace=key[0], name=key[1])
        if view.namespace(key[0]) is not None and name.last_number < newer.last_number:
            into.data_names.put(replace(name, last_number=newer.last_number))


# --- jobs ------------------------------------------------------------------------------------------------------------


def follow_jobs(command: Command, view: Snapshot, start: int, *, into: Tables) -> None:
    """Pin the inputs of the jobs that a command has registered, and publish for the jobs that it has completed.

    The command's changes begin at position `start` of the journal.
    Raises: BadRequest if a submitted job names an input that has been deleted since its request was checked.
    """
    if into.jobs.modified != view.index:
        return
    changes = [change for change in into.journal.changes[start:] if change.table is into.jobs]
    # A job may change several times in one entry. Its first change has the job as it was before the command.
    jobs_before = {change.key: change.before for change in reversed(changes)}
    for key, before in reversed(jobs_before.items()):
        job = view.job(*key)
        if job is None:
            into.data_reading_jobs.delete(key)
            _set_waits(key, (), into=into)
            continue
        is_new_version = before is None or before.job_modify_index != job.job_modify_index
        if is_new_version and not job.stop:
            references = _references(command, before, job, into)
            _register(job, references, view, can_reject=_can_reject(command, before, job), into=into)
        if job.status == DEAD and _is_followed(job, into) and not failure_of(view, job):
            _succeed(job, view, into=into)


def _references(command: Command, before: Job | None, job: Job, tables: Tables) -> tuple[str, ...]:
    """The job's sources as the submitter wrote them; empty if that is unknown."""
    if isinstance(command, JobRegister) and command.references:
        return command.references
    row = tables.data_reading_jobs.rows.get((job.namespace, job.id))
    if row is None or before is None:
        return ()
    return row.references if all_inputs(before) == all_inputs(job) else ()


def _is_followed(job: Job, tables: Tables) -> bool:
    """Whether the job's success changes anything here."""
    key = job.namespace, job.id
    has_waiting_readers = tables.waits_by_producer.count(key) > 0
    return _publishes(job) or has_waiting_readers or _has_former_publication(key, tables)


def _has_former_publication(key: tuple[str, str], tables: Tables) -> bool:
    row = tables.data_publications.rows.get(key)
    return row is not None and row.is_former


def _can_reject(command: Command, before: Job | None, job: Job) -> bool:
    """Whether a missing input rejects the command. Otherwise, the job's task reports the missing input."""
    # An automatic revert and a periodic launch have nobody to reject.
    is_periodic_launch = bool(job.parent_id) and not job.dispatched
    if not isinstance(command, JobRegister) or is_periodic_launch:
        return False
    # The inputs of a running job may no longer be shared, and the job must still be able to shrink.
    if before is not None and before.status == RUNNING and not before.stop:
        return sources_of(before) != sources_of(job)
    return True


def _publishes(job: Job) -> bool:
    return not job.is_template and any(task.orch is not None and task.orch.publish for task in tasks_of(job))


def _register(job: Job, references: tuple[str, ...], view: Snapshot, *, can_reject: bool, into: Tables) -> None:
    """Record and pin the inputs of a job's new version. Raises: UserError, only with `can_reject`."""
    _set_waits((job.namespace, job.id), (), into=into)
    if sources_of(job):
        into.data_reading_jobs.put(ReadingJob(namespace=job.namespace, job_id=job.id, references=references))
    elif resumes.request_of(view, job) is None:
        return
    try:
        _pin(job, view, into=into)
    except UserError:
        if can_reject:
            raise


def _pin(job: Job, view: Snapshot, *, into: Tables) -> None:
    """Pin what can be pinned now, and wait for the producers of the rest. Raises: UserError before any write."""
    key = job.namespace, job.id
    pinned, producers = input_pins.pin_inputs(view, job)
    resumed_dependencies = resumes.settle(job, view, into=into)
    _set_waits(key, (*producers, *resumed_dependencies), into=into)
    if pinned is not job:
        # No allocation of this version exists yet, so the version itself changes, and no new version is made.
        pinned = pinned.changed(modify_index=view.index)
        into.jobs.put(pinned)
        versions = (pinned if known.version == job.version else known for known in view.job_versions(*key))
        into.job_version.put(tuple(versions))
    if not job.is_template:
        _keep_outputs(pinned, view, into=into)


def _keep_outputs(job: Job, view: Snapshot, *, into: Tables) -> None:
    """Give the job its own records of the outputs that it reads, and drop those that none of its versions reads."""
    key = job.namespace, job.id
    owner = *key, job.create_index
    for ref in _outputs_read_by(job):
        if ref.is_pinned and not input_pins.kept_output(view, owner, ref):
            prefix = input_pins.kept_prefix(job.namespace, ref)
            for rank, record in enumerate(input_pins.final_generation(view, job.namespace, ref.job_id)):
                copy_record(record, owner, f"{prefix}{rank:06}", view, into=into)

    job_versions = (*view.job_versions(*key), *view.kept_versions(*key))
    still_read = (ref for version in job_versions for ref in _outputs_read_by(version))
    needed_prefixes = tuple(input_pins.kept_prefix(job.namespace, ref) for ref in still_read)
    kept = (record for record in view.data_records(owner) if record.name.startswith(input_pins.OUTPUT_PREFIX))
    drop_records([record for record in kept if not record.name.startswith(needed_prefixes)], view, into=into)


def _outputs_read_by(job: Job) -> list[OutputRef]:
    return [source for source in sources_of(job) if isinstance(source, OutputRef)]


def _set_waits(key: tuple[str, str], producers: Sequence[str], *, into: Tables) -> None:
    """Replace the producers for which the inputs of the job with this key wait."""
    for wait in sorted(into.waits_by_job.find(key), key=attrgetter("producer")):
        into.data_input_waits.delete((wait.namespace, wait.producer, wait.job_id))
    for producer in producers:
        into.data_input_waits.put(InputWait(namespace=key[0], producer=producer, job_id=key[1]))


def _succeed(job: Job, view: Snapshot, *, into: Tables) -> None:
    """Publish what a successful job has offered, and pin the inputs that have waited for the job."""
    key = job.namespace, job.id
    if _has_former_publication(key, into):  # of a purged namesake, whose place this job now takes
        into.data_publications.delete(key)
    if _publishes(job):
        failure = _publish(job, view, into=into)
        if failure:
            _fail(job, failure, view, into=into)
            return
    for wait in sorted(into.waits_by_producer.find(key), key=attrgetter("job_id")):
        reader = view.job(wait.namespace, wait.job_id)
        _set_waits((wait.namespace, wait.job_id), (), into=into)
        if reader is None or reader.status == DEAD:
            continue
        try:
            _pin(reader, view, into=into)
        except UserError as error:
            _fail(reader, str(error), view, into=into)


def _fail(job: Job, failure: str, view: Snapshot, *, into: Tables) -> None:
    """Make a job count as failed for this reason, whatever its allocations say."""
    key = job.namespace, job.id
    hold = view.job_hold(*key) or JobHold(namespace=key[0], job_id=key[1], create_index=view.index)
    write_hold(key, replace(hold, failure=failure), view, into=into)


def _publish(job: Job, view: Snapshot, *, into: Tables) -> str:
    """Publish all of a successful job's names, once for each run, or else return why there are no files to publish."""
    # In the order of their indexes: `main[9]` is shorter than `main[10]`.
    allocs = sorted(standing_allocs(view, job), key=lambda alloc: (len(alloc.name), alloc.name))
    if not allocs:
        return ""
    earlier = named_data.publication(view, job.namespace, job.id)
    # Scaling a complete array makes a new version and starts workers, but runs no item again.
    if earlier is not None and (is_array(job) or earlier.job_version == allocs[0].job_version):
        return ""

    run = view.job_of(allocs[0]) or job  # the version that has run, which need not be the newest
    by_name = {}
    for group in run.task_groups:
        group_allocs = [alloc for alloc in allocs if alloc.task_group == group.name]
        for task in group.tasks:
            for publish in published_by(task):
                by_name[publish.name] = _candidates(run, publish.name, group_allocs, view)
    missing = [name for name, files in by_name.items() if not files.size]
    if missing:
        return f'nothing was published, because the run has stored no complete files for "{missing[0]}"'
    numbers = {}
    for name, files in by_name.items():
        version = DataVersion(
            namespace=job.namespace,
            name=name,
            time=max(record.time for record in files.records),
            owner=run.owner,
            job_id=job.id,
            commit=commit_of(run),
            inputs=named_data.lineage_of(view, run),
            warnings=files.warnings,
        )
        numbers[name] = _add_version(version, files, view, into=into)
    row = Publication(namespace=job.namespace, job_id=job.id, job_version=run.version, versions=tuple(numbers.items()))
    into.data_publications.put(row)
    return ""


def _candidates(job: Job, name: str, allocs: Sequence[Allocation], view: Snapshot) -> _Files:
    """The files that a job has offered for a name: the newest record of each writer, or none if a writer has none."""
    name_prefix = candidate_prefix(name, "").removesuffix("/")
    job_records = view.data_records((job.namespace, job.id, job.create_index))
    offered = [record for record in job_records if record.name.startswith(name_prefix)]
    newest_by_prefix = {}
    for record in sorted(offered, key=attrgetter("index", "name")):
        writer_prefix = record.name.rpartition("/")[0] + "/"
        newest_by_prefix[writer_prefix] = record

    def written_by(writers: Iterable[str]) -> list[DataRecord]:
        prefixes = (candidate_prefix(name, writer) for writer in writers)
        return [newest_by_prefix[prefix] for prefix in prefixes if prefix in newest_by_prefix]

    writers = [items_writer(job.version)] if is_array(job) else [alloc.id for alloc in allocs]
    records = written_by(writers)
    if len(records) < len(writers):
        return _Files([], 0)

    # The ranks of a gang may have the same paths, so their sizes do not add up. The state cannot read manifests, and
    # takes the size of the merged tree from the last rank that has stated it.
    stated_sizes = sorted(written_by(map(size_writer, writers)), key=attrgetter("index"))
    counted = stated_sizes[-1:] or records
    size = sum(record.file_bytes for record in counted)
    warnings = dict.fromkeys(record.warning for record in counted if record.warning)
    return _Files(records, size, tuple(warnings)[:MAX_WARNINGS])
