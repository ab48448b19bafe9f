"""Gives a run that resumes from one of its dependencies the files with which that dependency has succeeded."""

from __future__ import annotations

from msgspec.structs import replace

from orch.core.state.apply.run_data import add_record, drop_records
from orch.core.state.rows.tables import Tables
from orch.core.state.run_data import input_pins, named_data, stored
from orch.core.state.snapshot import Snapshot
from orch.model.errors import BadRequest
from orch.model.jobs.job import Job
from orch.model.run_data.generations import by_preference, resume_records
from orch.model.run_data.stored import RESUME_AFTER, DataRecord


def request_of(view: Snapshot, job: Job) -> DataRecord | None:
    """The record that names the dependency to resume from, until that dependency has succeeded."""
    return named_data.resume_record(view, job, RESUME_AFTER)


def settle(job: Job, view: Snapshot, *, into: Tables) -> tuple[str, ...]:
    """Fix the job's starting point if that is possible now; otherwise return the job to wait for.

    Raises: BadRequest, before any write, if the job would start from nothing.
    """
    if (request := request_of(view, job)) is None:
        return ()
    source = request.content.inline.decode()
    ancestor = input_pins.find_ancestor(view, job, source)
    if ancestor is not None and ancestor.is_awaited:
        return (source,)
    present = [record for record in view.data_records(request.owner) if record.kind == "resume"]
    final = _final_records(view, ancestor.job) if ancestor is not None and ancestor.job is not None else ()
    if not (final or present):
        raise BadRequest(f"cannot resume from job {source!r}: it has no stored checkpoint")
    drop_records([request, *(present if final else ())], view, into=into)
    for record in final:
        add_record(replace(record, job_id=job.id, job_index=request.job_index), view, into=into)
    return ()


def _final_records(view: Snapshot, source: Job) -> tuple[DataRecord, ...]:
    owner = source.namespace, source.id, source.create_index
    generations = stored.generations(view, owner)
    if len(set(map(stored.slot_of, generations))) > 1:
        raise BadRequest(f"cannot resume from job {source.id!r}: several of its tasks have stored files")
    best = by_preference(generations, next(iter(stored.generations(view, owner, "resume")), ()))
    return resume_records(best[0]) if best else ()
