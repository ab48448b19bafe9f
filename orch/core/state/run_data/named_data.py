"""Answers questions about named data: what a reference means, who may read a name, and which jobs use a version.

A `reader` is always the name of the namespace that asks.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from operator import attrgetter

from orch.core.state.run_data import stored
from orch.core.state.snapshot import Snapshot
from orch.model.errors import Conflict, NotFound, short_list
from orch.model.jobs.job import DEAD, SERVICE, SYSTEM, Job
from orch.model.run_data.data_refs import LIST_ADVICE, DataRef, Source, all_inputs, parse_source, sources_of
from orch.model.run_data.named_data import (
    NAMES,
    PUBLICATIONS,
    READING_JOBS,
    VERSIONS,
    DataName,
    DataVersion,
    Publication,
)
from orch.model.run_data.stored import DataRecord


def names(state: Snapshot) -> Mapping[tuple[str, str], DataName]:
    """All names by namespace and name, including the names whose versions were all deleted."""
    return state.rows(NAMES)


def versions(state: Snapshot) -> Mapping[tuple[str, str, int], DataVersion]:
    """All versions by namespace, name and number."""
    return state.rows(VERSIONS)


def publication(state: Snapshot, namespace: str, job_id: str) -> Publication | None:
    """What the job's latest successful run has published."""
    found: Publication | None = state.rows(PUBLICATIONS).get((namespace, job_id))
    return found


def references_of(state: Snapshot, job: Job) -> list[Source | None]:
    """For each of the job's inputs, the source as the submitter wrote it, or None if that is unknown."""
    row = state.rows(READING_JOBS).get((job.namespace, job.id))
    count = len(all_inputs(job))
    if row is None or len(row.references) != count:
        return [None] * count
    return list(map(parse_source, row.references))


def resume_record(state: Snapshot, job: Job, name: str) -> DataRecord | None:
    """A record of the job's starting point. Until the job is registered, the record has no job index."""
    keys = ((job.namespace, job.id, index, name) for index in (job.create_index, 0))
    return next(filter(None, map(stored.records(state).get, keys)), None)


def resumed_inputs(state: Snapshot, job: Job) -> tuple[str, ...]:
    """What the runs have read whose checkpoint the job continues, the latest run first."""
    first = resume_record(state, job, "resume.0")
    return () if first is None else first.inputs


def lineage_of(state: Snapshot, job: Job) -> tuple[str, ...]:
    """The pinned sources that this version of a job reads, followed by the `resumed_inputs`."""
    return tuple(dict.fromkeys((*map(str, sources_of(job)), *resumed_inputs(state, job))))


def versions_of(state: Snapshot, name: DataName) -> list[DataVersion]:
    """The existing versions of a name, oldest first."""
    return [versions(state)[name.namespace, name.name, number] for number in name.numbers]


def records_of(state: Snapshot, version: DataVersion) -> list[DataRecord]:
    """The manifests of a version, by rank."""
    return sorted(state.data_records(version.records_owner), key=attrgetter("name"))


def readers_of(state: Snapshot, name: DataName) -> list[str]:
    """The namespaces that the name is shared with."""
    namespaces = (space.partition("-")[2] for space in name.readers)
    return sorted({namespace for namespace in namespaces if _is_shared(state, name, namespace)})


def _is_shared(state: Snapshot, name: DataName, reader: str) -> bool:
    if not name.readers or state.namespace(reader) is None:
        return False
    # A space has the namespace's create index, so a later namesake of a reader inherits nothing.
    return stored.space_of(state, reader) in name.readers


def is_readable(state: Snapshot, name: DataName, reader: str) -> bool:
    """Whether the name has a version that the namespace `reader` may read."""
    return bool(name.numbers) and (name.namespace == reader or _is_shared(state, name, reader))


def reference_to(name: DataName | DataVersion, reader: str, number: int = 0) -> DataRef:
    """The reference to a name, or to its version `number`, as a job of the namespace `reader` writes it."""
    return DataRef(name.name, number, namespace="" if name.namespace == reader else name.namespace)


def find_name(state: Snapshot, reader: str, ref: DataRef) -> DataName:
    """Look up a name. A name that is not shared looks like a name that does not exist. Raises: NotFound."""
    name = names(state).get((ref.namespace or reader, ref.name))
    if name is not None and is_readable(state, name, reader):
        return name
    advice = LIST_ADVICE
    if not ref.namespace and state.job(reader, ref.name) is not None:
        advice = f"an output of the job with that ID is the input job:{ref.name}:OUTPUT:DIR"
    if ref.namespace in ("", reader):
        raise NotFound(f'namespace "{reader}" has no data named "{ref.name}": {advice}')
    raise NotFound(f'namespace "{ref.namespace}" shares no data named "{ref.name}" with "{reader}": {advice}')


def find_version(state: Snapshot, reader: str, ref: DataRef) -> DataVersion:
    """Look up the version with the reference's number or tag, or else the newest version. Raises: NotFound."""
    name = find_name(state, reader, ref)
    tags = dict(name.tags)
    if ref.tag and ref.tag not in tags:
        known = f"its tags are {short_list(list(tags))}" if tags else "it has no tags"
        raise NotFound(f'"{ref.full_name}" has no tag "{ref.tag}": {known}, and the bare name is the newest version')
    number = ref.number or tags.get(ref.tag) or name.numbers[-1]
    version = versions(state).get((name.namespace, name.name, number))
    if version is None:
        fate = "was deleted" if number <= name.last_number else "does not exist"
        raise NotFound(f"{ref} {fate}: the newest version is {ref.full_name}@{name.numbers[-1]}")
    return version


def check_newest(state: Snapshot, namespace: str, name: str, number: int) -> None:
    """Raises: Conflict unless the version with this number is the name's newest; NotFound."""
    newest = find_version(state, namespace, DataRef(name))
    if newest.number != number:
        raise Conflict(f"the files were added to {name}@{number}, but the newest version is now {newest.label}")


def users_of(
    state: Snapshot, name: DataName, next_pin: Callable[[Snapshot, Job, DataRef], int]
) -> dict[int, list[Job]]:
    """The jobs that read each version of a name, or will, by the version's number. These jobs prevent a deletion.

    `next_pin` is `input_pins.next_pin`, whose module imports this module.
    """
    users: dict[int, list[Job]] = {}
    for key in state.rows(READING_JOBS):
        job = state.job(*key)
        # After a revocation, another team's jobs no longer count: they could otherwise hold the owner's data for good.
        if job is None or _is_finished(job) or not is_readable(state, name, job.namespace):
            continue
        numbers = set()
        for ref in _references_to(state, name, job):
            if ref.number:
                numbers.add(ref.number)
            elif job.is_template:  # each child of a template pins the name again
                numbers.add(next_pin(state, job, ref))
        for number in sorted(numbers):
            users.setdefault(number, []).append(job)
    return users


def _references_to(state: Snapshot, name: DataName, job: Job) -> Iterator[DataRef]:
    """The inputs of the job's active versions that mean this name."""
    for job_version in _active_versions(state, job):
        for source in sources_of(job_version):
            if not isinstance(source, DataRef):
                continue
            namespace = source.namespace or job.namespace
            if (namespace, source.name) == (name.namespace, name.name):
                yield source


def _is_finished(job: Job) -> bool:
    """Whether the job will start no further allocation."""
    # A service with count 0 is dead too, but needs its inputs when it is scaled up.
    is_scaled_to_zero = job.type == SERVICE and not job.stop and not any(group.count for group in job.task_groups)
    return job.status == DEAD and not is_scaled_to_zero


def _active_versions(state: Snapshot, job: Job) -> Iterator[Job]:
    """The versions of a job that need their inputs: the newest, those that still run, and the target of a revert."""
    if not job.stop:
        yield job
    key = job.namespace, job.id
    known_versions = (*state.job_versions(*key), *state.kept_versions(*key))
    with_inputs = [version for version in known_versions if sources_of(version)]
    if not with_inputs:
        return
    needed = {alloc.job_version for alloc in state.allocs_by_job(*key, False) if not alloc.is_terminal}
    if job.type in (SERVICE, SYSTEM) and not job.stop:
        # A failed deployment reverts to the newest stable version, which must then be able to start.
        stable = [version.version for version in state.job_versions(*key) if version.stable]
        needed.update(stable[:1])
    yield from (version for version in with_inputs if version.version in needed)


def user_names(users: list[Job], reader: str) -> list[str]:
    """How a message to the namespace `reader` names these jobs. Another team's job IDs stay private."""
    labels = (job.id if job.namespace == reader else f"a job of namespace {job.namespace}" for job in users)
    return sorted(set(labels))
