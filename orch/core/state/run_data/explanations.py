"""Tells users where a job's inputs come from, and what the deletion of a version affects. Only reads use this."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from orch.core.state.run_data import input_pins, named_data
from orch.core.state.snapshot import Snapshot
from orch.model.errors import NotFound, UserError, short_list
from orch.model.jobs.holds import dependencies_of
from orch.model.jobs.job import SERVICE, SYSTEM, Job
from orch.model.run_data.data_info import InputInfo
from orch.model.run_data.data_refs import DataRef, Source, all_inputs, sources_of
from orch.model.run_data.named_data import READING_JOBS, DataName, DataVersion
from orch.model.run_data.owners import JobOwner, VersionOwner
from orch.model.run_data.spans import masks_in
from orch.model.run_data.stored import DataRecord


def describe_inputs(state: Snapshot, job: Job) -> list[InputInfo]:
    """The inputs of the job's newest version, as `orch job status` shows them."""
    described = []
    for given, written in zip(all_inputs(job), named_data.references_of(state, job), strict=True):
        origin, time = _origin(state, job, given.source, written)
        path = given.path.removeprefix("local/code/")
        described.append(InputInfo(ref=str(given.source), path=path, origin=origin, time=time, warning=""))
    return list(dict.fromkeys(described))


def _origin(state: Snapshot, job: Job, source: Source, written: Source | None) -> tuple[str, int]:
    """Where an input comes from, in words, and when its files were stored. `written` is the submitter's reference."""
    if not source.is_pinned:
        return _pending(state, job, source), 0
    if not isinstance(source, DataRef):
        records = input_pins.kept_output(state, (job.namespace, job.id, job.create_index), source)
        return f"stored by job {source.job_id}", max((record.time for record in records), default=0)
    try:
        version = named_data.find_version(state, job.namespace, source)
    except NotFound:
        return "deleted, or no longer shared", 0
    if version.namespace != job.namespace:
        origin = f"shared by namespace {version.namespace}"
    elif version.job_id:
        origin = f"published by job {version.job_id}"
    else:
        origin = f"put by {version.owner}" if version.owner else "put"
    if written is not None and not written.is_pinned and str(source) in named_data.resumed_inputs(state, job):
        return f"as in the resumed run, {origin}", version.time
    if isinstance(written, DataRef) and written.tag:
        return f"tagged {written.tag}, {origin}", version.time
    # A user who writes a bare name and `after` probably expects the dependency's version.
    may_expect_dependency = written is not None and not written.is_pinned and dependencies_of(job)
    if may_expect_dependency and input_pins.find_ancestor(state, job, version.job_id) is None:
        return f"not from a job in after, but {origin}", version.time
    return origin, version.time


def _pending(state: Snapshot, job: Job, source: Source) -> str:
    """When an input that is not pinned yet will be pinned, in words."""
    if job.is_template:
        return "pinned for each child at its launch"
    try:
        pin = input_pins.pin_source(state, job, source)
    except UserError:
        pin = source
    return f"pinned when job {pin} succeeds" if isinstance(pin, str) else "not pinned, because it did not exist"


# --- deletions -------------------------------------------------------------------------------------------------------


def deletion_notes(state: Snapshot, name: DataName, versions: Sequence[DataVersion]) -> Iterator[str]:
    """Tell which reverts of the namespace's services end with the deletion of these versions."""
    deleted = {DataRef(name.name, version.number) for version in versions}
    for namespace, job_id in state.rows(READING_JOBS):
        if namespace != name.namespace:
            continue
        job = state.job(namespace, job_id)
        if job is None or job.type not in (SERVICE, SYSTEM):
            continue
        job_versions = state.job_versions(namespace, job_id)
        broken = [str(earlier.version) for earlier in job_versions if not deleted.isdisjoint(sources_of(earlier))]
        if broken:
            kind = "Job" if job.endpoint is None else "Endpoint"
            yield f"{kind} {job.id} can no longer be reverted to its version {short_list(broken)}"


def holder_notes(deleted: Sequence[DataRecord], records: Iterable[DataRecord]) -> Iterator[str]:
    """Tell who keeps chunks of the `deleted` records. This reads all `records`, and so belongs on a thread."""
    owners = {record.owner for record in deleted}
    digests = {digest for record in deleted for digest in record.row_digests}
    masks = masks_in(b"".join(record.spans or b"" for record in deleted))

    def shares(record: DataRecord) -> bool:
        is_member = any(mask & masks.get(segment, 0) for segment, mask in masks_in(record.spans).items())
        return is_member or not digests.isdisjoint(record.row_digests)

    others = (record for record in records if record.space == deleted[0].space and record.owner not in owners)
    holders = {record.owned_by for record in others if shares(record)}
    versions = sorted(owner.label for owner in holders if isinstance(owner, VersionOwner))
    jobs = sorted(owner.job_id for owner in holders if isinstance(owner, JobOwner))
    if versions:
        yield f"Bytes stay stored for other versions: {short_list(versions)}"
    if jobs:
        yield f"Bytes stay stored for these jobs, until `orch job stop -purge JOB`: {short_list(jobs)}"
