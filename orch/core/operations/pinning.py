"""Pins the inputs of a submitted job, without restarting a running batch job only because a name has moved."""

from __future__ import annotations

from typing import NamedTuple

from orch.core.state.run_data import input_pins, named_data
from orch.core.state.snapshot import Snapshot
from orch.model.errors import UserError
from orch.model.jobs.job import BATCH, DEAD, Job
from orch.model.run_data.data_refs import DataRef, Input, Source, all_inputs, is_same_data
from orch.reconcile.updates import tasks_updated


class Submitted(NamedTuple):
    """The pinned job, its `JobRegister.references`, and what the submitter must know."""

    job: Job
    references: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


def pin_submission(state: Snapshot, job: Job) -> Submitted:
    """A running batch job keeps its pins, unless the submission restarts its tasks anyway. Raises: UserError."""
    if job.stop or not all_inputs(job):
        return Submitted(job)
    existing = state.job(job.namespace, job.id)
    earlier = (
        {}
        if existing is None
        else dict(zip(all_inputs(existing), named_data.references_of(state, existing), strict=True))
    )
    # A client that sends the stored job back has not changed the job file.
    references = tuple(str(earlier.get(given) or given.source) for given in all_inputs(job))
    if existing is not None and _has_work_to_lose(state, existing):
        moved = _moved_pins(state, job, earlier)
        kept = input_pins.pin_inputs(state, input_pins.with_sources(job, moved)).job
        if moved and not any(tasks_updated(kept, existing, group.name) for group in kept.task_groups):
            return Submitted(kept, references, tuple(_warning(source, pin) for source, pin in moved.items()))
    return Submitted(input_pins.pin_inputs(state, job, is_submission=True).job, references)


def _has_work_to_lose(state: Snapshot, job: Job) -> bool:
    is_unfinished = job.type == BATCH and job.status != DEAD and not job.stop
    return is_unfinished and bool(state.allocs_by_job(job.namespace, job.id, False))


def _moved_pins(state: Snapshot, job: Job, earlier: dict[Input, Source | None]) -> dict[Source, Source]:
    """The stored pin of each unchanged reference that now means something else."""
    moved = {}
    for given in (given for given in all_inputs(job) if not given.source.is_pinned):
        for stored, written in earlier.items():
            is_in_place = stored.path == given.path and stored.source.is_pinned
            is_unchanged = is_in_place and _is_unchanged(given.source, stored.source, written)
            if is_unchanged and _has_moved(state, job, given.source, stored.source):
                moved[given.source] = stored.source
    return moved


def _is_unchanged(source: Source, pin: Source, written: Source | None) -> bool:
    """Without a record of what was `written`, a tag may be another tag, and only a bare name counts as unchanged."""
    if written is not None:
        return source == written
    return is_same_data(source, pin) and not (isinstance(source, DataRef) and source.tag)


def _has_moved(state: Snapshot, job: Job, source: Source, pin: Source) -> bool:
    """A dependency that runs again is no move: the job is meant to wait for the new result."""
    try:
        now = input_pins.pin_source(state, job, source)
    except UserError:  # as when the tag was removed
        return True
    return not isinstance(now, str) and now != pin


def _warning(source: Source, pin: Source) -> str:
    return (
        f"The input {source} no longer means {pin}, but the job has started and keeps {pin}. "
        "To start again with another version, write that version's number, or stop the job first"
    )
