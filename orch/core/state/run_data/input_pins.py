"""Pins a job's inputs: rewrites each source as an exact version, which all allocations of the job then read.

A submission is pinned before it is compared with the stored job, so a newer version of the data makes a new version of
the job. What a dependency has yet to produce is pinned in the log entry in which that dependency succeeds.

Example: `train` publishes `model`, and `report` reads `model` after `evaluate`, which runs after `train`. At its
submission, `report` keeps the bare name, and waits for its *producer* `train`. When `train` publishes `model@2`, the
input becomes `model@2`. It stays so even if a user puts `model@3` before `report` starts.

A job that continues the checkpoint of an earlier run keeps that run's pins, except where its input has a number.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from orch.core.state.run_data import named_data, stored
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.holds import failure_of
from orch.core.state.workloads.job_history import collected_job
from orch.core.state.workloads.outcome import COMPLETE
from orch.model.errors import BadRequest, NotFound, short_list
from orch.model.jobs.holds import dependencies_of
from orch.model.jobs.job import DEAD, Job, Task
from orch.model.run_data.data_refs import (
    DataRef,
    OutputRef,
    Source,
    cache_key,
    inputs_of,
    is_same_data,
    parse_source,
    published_by,
    sources_of,
    tasks_of,
)
from orch.model.run_data.stored import RESUME_AFTER, DataRecord, Generation, Owner
from orch.model.runs.kinds import is_array
from orch.task.pasting import shell_command, shell_word

OUTPUT_PREFIX: Final = "output."
"""Starts the names of the records in which a job keeps other jobs' outputs, so that those jobs may be collected."""


class Pinned(NamedTuple):
    """The result of pinning a job."""

    job: Job
    """The job, with every input that can be pinned now."""
    producers: tuple[str, ...] = ()
    """The jobs that must succeed before the remaining inputs can be pinned."""


class Ancestor(NamedTuple):
    """A direct or indirect dependency of a job."""

    job_id: str
    job: Job | None
    """None if the dependency was purged or garbage-collected."""
    is_awaited: bool
    """Whether the dependant cannot start before this job has succeeded."""


def pin_inputs(state: Snapshot, job: Job, *, is_submission: bool = False) -> Pinned:
    """Pin each input of the job that can be pinned now. Raises: UserError if an input does not exist.

    The pins of a submission are written into its log entry, so those follow today's rules at any feature level.
    """
    resumed = resumed_pin if is_submission else state.rule(resumed_pin)
    pins: dict[Source, Source] = {}
    producers = []
    for source in sources_of(job):
        try:
            pin = resumed(state, job, source) or _pin_anew(state, job, source)
        except (BadRequest, NotFound) as error:
            raise BadRequest(f"input {source}: {error}") from None
        if isinstance(pin, str):
            producers.append(pin)
        elif pin != source:
            pins[source] = pin
    if job.is_template:
        return Pinned(job)  # only checked, because each child pins its own inputs
    if pins:  # otherwise, callers get the same object, and know that nothing has changed
        job = with_sources(job, pins)
    return Pinned(job, tuple(dict.fromkeys(producers)))


def pin_source(state: Snapshot, job: Job, source: Source) -> Source | str:
    """The exact version that the job reads for a source, or the ID of the job to wait for.

    Raises: BadRequest, NotFound.
    """
    return state.rule(resumed_pin)(state, job, source) or _pin_anew(state, job, source)


def _pin_anew(state: Snapshot, job: Job, source: Source) -> Source | str:
    if isinstance(source, DataRef):
        return _pin_name(state, job, source)
    return _pin_output(state, job, source)


def find_ancestor(state: Snapshot, job: Job, job_id: str) -> Ancestor | None:
    """The direct or indirect dependency with this ID."""
    for level in _ancestors(state, job):
        for ancestor in level:
            if ancestor.job_id == job_id:
                return ancestor
    return None


def next_pin(state: Snapshot, template: Job, ref: DataRef) -> int:
    """The number of the version that the template's next child would read; 0 if no such version exists."""
    try:
        pin = _pin_name(state, template, ref)
    except BadRequest, NotFound:
        return 0
    return pin.number if isinstance(pin, DataRef) else 0


def with_sources(job: Job, pins: Mapping[Source, Source]) -> Job:
    """The job with these sources replaced."""

    def pinned(task: Task) -> Task:
        if task.orch is None or not task.orch.inputs:
            return task
        inputs = (given._replace(source=pins.get(given.source, given.source)) for given in inputs_of(task))
        return task.changed(orch=task.orch.changed(inputs=tuple(map(str, inputs))))

    groups = (group.changed(tasks=tuple(map(pinned, group.tasks))) for group in job.task_groups)
    return job.changed(task_groups=tuple(groups))


def _ancestors(state: Snapshot, job: Job) -> Iterator[list[Ancestor]]:
    """The job's dependencies, then theirs, and so on. Each job appears once, in the nearest level."""
    # For each ID of the next level: whether a chain of unfinished waits leads from the job to that dependency.
    is_waited_for = dict.fromkeys(dependencies_of(job), True)
    seen = {job.id}
    while is_waited_for:
        seen.update(is_waited_for)
        level = []
        for job_id, holds_back in is_waited_for.items():
            dependency = state.job(job.namespace, job_id)
            is_pending = dependency is not None and not _succeeded(state, dependency)
            level.append(Ancestor(job_id, dependency, is_awaited=holds_back and is_pending))
        yield level

        is_waited_for = {}
        for ancestor in level:
            # An ancestor that has been released does not wait for its own dependency, even if that runs again.
            hold = state.job_hold(job.namespace, ancestor.job_id)
            waiting_for = hold.waiting_for if ancestor.is_awaited and hold is not None else ()
            for job_id in _dependencies(state, job.namespace, ancestor):
                if job_id not in seen:
                    is_waited_for[job_id] = is_waited_for.get(job_id, False) or job_id in waiting_for


def _dependencies(state: Snapshot, namespace: str, ancestor: Ancestor) -> Sequence[str]:
    """The IDs of an ancestor's own dependencies, also after that ancestor has left the state."""
    if ancestor.job is not None:
        return dependencies_of(ancestor.job)
    publication = named_data.publication(state, namespace, ancestor.job_id)
    if publication is not None and publication.is_former:
        return publication.after
    history = collected_job(state, namespace, ancestor.job_id)
    return () if history is None else history.after


def _succeeded(state: Snapshot, job: Job) -> bool:
    return job.status == DEAD and not failure_of(state, job)


def _pin_name(state: Snapshot, job: Job, ref: DataRef) -> DataRef | str:
    """The exact version of named data, or the ID of the job to wait for."""
    # A number or a tag is the user's own choice, and dependencies publish only in the job's namespace.
    is_bare_name = not (ref.number or ref.tag) and ref.namespace in ("", job.namespace)
    if is_bare_name:
        published = _from_nearest_publisher(state, job, ref.name)
        if isinstance(published, str):
            return published
        ref = ref._replace(number=published)
    version = named_data.find_version(state, job.namespace, ref)
    return named_data.reference_to(version, job.namespace, version.number)


def _from_nearest_publisher(state: Snapshot, job: Job, name: str) -> int | str:
    """The number that the nearest dependency has published, or that dependency's ID if it has yet to publish.

    Returns 0 if no dependency publishes the name. Raises: BadRequest if several are equally near.
    """
    for level in _ancestors(state, job):
        results: dict[str, int | str] = {}
        for ancestor in level:
            # A dependency that runs again replaces what it has published before.
            if ancestor.is_awaited and _publishes(ancestor.job, name):
                results[ancestor.job_id] = ancestor.job_id
                continue
            number = _published(state, job.namespace, ancestor, name)
            if number:
                results[ancestor.job_id] = number
        if len(results) > 1:
            publishers = short_list(sorted(results))
            raise BadRequest(f"the dependencies {publishers} all publish this name: give each its own name")
        if results:
            (result,) = results.values()
            return result
    return 0


def _publishes(job: Job | None, name: str) -> bool:
    if job is None:
        return False
    return any(publish.name == name for task in tasks_of(job) for publish in published_by(task))


def _published(state: Snapshot, namespace: str, ancestor: Ancestor, name: str) -> int:
    """The number of the version that the ancestor has published last; 0 if there is none."""
    publication = named_data.publication(state, namespace, ancestor.job_id)
    if publication is not None:
        # The row of a purged namesake ends with the success of the new job, which the dependant waits for.
        is_about_to_end = publication.is_former and ancestor.is_awaited
        return 0 if is_about_to_end else dict(publication.versions).get(name, 0)
    if ancestor.job is not None:
        return 0
    # A purged job may have left no row, but its versions name the job.
    versions = state.versions_published_by(namespace, ancestor.job_id)
    return max((version.number for version in versions if version.name == name), default=0)


# --- resumed runs ----------------------------------------------------------------------------------------------------


def resumed_pin(state: Snapshot, job: Job, source: Source) -> Source | str | None:
    """The version of this data that the resumed run has read, or the ID of the job for which that run waits.

    None if the source has a number, or the job resumes no run that has read the data. Raises: BadRequest.
    """
    if source.is_pinned:
        return None

    def versions_in(sources: Iterable[Source]) -> list[Source]:
        return [other for other in sources if is_same_data(_in_namespace(other, job), _in_namespace(source, job))]

    earlier: list[Source] = []
    run = job
    # A dependency that has not finished has no checkpoint yet, so the job itself tells what it reads.
    while (dependency := _resumed_dependency(state, run)) is not None:
        run = dependency
        for read in versions_in(sources_of(run)):
            pin = read if read.is_pinned else pin_source(state, run, read)
            if isinstance(pin, str):
                return pin
            earlier.append(pin)
    earlier = list(dict.fromkeys((*earlier, *versions_in(map(parse_source, named_data.resumed_inputs(state, run))))))
    if not earlier:
        return None
    kept = _counterpart(earlier, versions_in(sources_of(job)))
    try:
        return _pin_anew(state, job, kept)
    except (BadRequest, NotFound) as error:
        raise BadRequest(
            f"the resumed run has read {kept}, but {error}. To continue on other data, write that version's number"
        ) from None


def _resumed_dependency(state: Snapshot, job: Job) -> Job | None:
    request = named_data.resume_record(state, job, RESUME_AFTER)
    ancestor = None if request is None else find_ancestor(state, job, request.content.inline.decode())
    if ancestor is None or ancestor.job is None:
        return None
    is_later_namesake = 0 < job.create_index < ancestor.job.create_index  # which could lead back to this job
    return None if is_later_namesake else ancestor.job


def _in_namespace(source: Source, job: Job) -> Source:
    """A pin does not name the job's own namespace."""
    if isinstance(source, DataRef) and source.namespace == job.namespace:
        return source._replace(namespace="")
    return source


def _counterpart(earlier: Sequence[Source], present: Sequence[Source]) -> Source:
    """Which of the `earlier` versions an unnumbered source among the `present` sources means. Raises: BadRequest.

    A checkpoint records its run's versions, latest run first, but not their directories.
    """
    if len(present) == 1 or len(earlier) == 1:
        return earlier[0]
    others = [version for version in earlier if version not in present]
    if len(others) == 1 and sum(not source.is_pinned for source in present) == 1:
        return others[0]
    raise BadRequest(
        f"the resumed run has read {short_list(list(map(str, earlier)))}: write the number of each of these inputs"
    )


# --- the outputs of jobs ---------------------------------------------------------------------------------------------


def kept_prefix(namespace: str, ref: OutputRef) -> str:
    """How the names of the records start in which a reader keeps this output."""
    return f"{OUTPUT_PREFIX}{cache_key(namespace, ref)}."


def kept_output(state: Snapshot, reader: Owner, ref: OutputRef) -> list[DataRecord]:
    """The reader's own records of a pinned output, by rank; empty if the reader does not have the output."""
    prefix = kept_prefix(reader[0], ref)
    records = (record for record in state.data_records(reader) if record.name.startswith(prefix))
    return sorted(records, key=lambda record: record.name)


def _pin_output(state: Snapshot, job: Job, ref: OutputRef) -> OutputRef | str:
    """The exact commit of a job's output, or the ID of the job to wait for."""
    reader = stored.owner_of(state, (job.namespace, job.id))
    if ref.is_pinned and kept_output(state, reader, ref):
        return ref  # the producer may be gone by now
    producer = state.job(job.namespace, ref.job_id)
    if producer is not None:
        _check_declared(producer, ref.output)
    if not ref.is_pinned:
        ancestor = find_ancestor(state, job, ref.job_id)
        if ancestor is not None and ancestor.is_awaited:
            return ref.job_id
    last_commit = max(record.index for record in final_generation(state, job.namespace, ref.job_id))
    if ref.is_pinned and ref.commit_index != last_commit:
        raise NotFound(f'job "{ref.job_id}" has replaced these outputs: remove @{ref.commit_index} for its newest')
    return ref._replace(commit_index=last_commit)


def _check_declared(producer: Job, output: str) -> None:
    """Reject an output that the producer will never store, before the reader waits for it. Raises: UserError."""
    if is_array(producer):
        raise BadRequest(f'job "{producer.id}" is an array, whose outputs other jobs read only if it publishes them')
    paths = [path for task in tasks_of(producer) if task.orch for path in task.orch.outputs]
    paths += [publish.path for task in tasks_of(producer) for publish in published_by(task)]
    # Users name an output from the working directory: `local/` in a job file, and `local/code/` in a run.
    declared = [path.removeprefix("local/").removeprefix("code/").rstrip("/") for path in paths]
    is_within_declared = any(f"{output}/".startswith(f"{name}/") for name in declared)
    if not is_within_declared:
        known = f"its outputs are {short_list(declared)}" if declared else "it has no outputs"
        raise NotFound(f'job "{producer.id}" has no output "{output}": {known}')


def final_generation(state: Snapshot, namespace: str, job_id: str) -> Generation:
    """The last files of a job that has succeeded. Raises: BadRequest, NotFound."""
    job = state.job(namespace, job_id)
    history = collected_job(state, namespace, job_id)
    if job is not None and job.status != DEAD:
        raise BadRequest(f'job "{job_id}" has not finished: wait for the job with `-after {shell_word(job_id)}`')
    if job is None and history is None:
        raise NotFound(f'namespace "{namespace}" has no job "{job_id}", and neither has its history')
    has_failed = job is not None and not _succeeded(state, job)
    has_failed_in_history = history is not None and history.outcome != COMPLETE
    if has_failed or has_failed_in_history:
        raise BadRequest(f'job "{job_id}" has not succeeded, so its outputs are not final')
    owner = stored.owner_of(state, (namespace, job_id)) if history is None else history.key
    generations = stored.newest_generations(state, owner)
    if len(generations) > 1:
        raise BadRequest(f'several tasks of job "{job_id}" have stored files: let that job publish its output')
    if not generations:
        raise NotFound(
            f'the servers have no outputs of job "{job_id}": see `{shell_command("orch job outputs -list", job_id)}`'
        )
    return generations[0]
