"""Applies evaluation commands."""

from __future__ import annotations

from collections.abc import Iterable
from hashlib import blake2b

from msgspec.structs import replace

from orch.core.state.rows.tables import Tables
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.jobs import drop_kept_versions
from orch.core.state.workloads.status import count_queued, refresh_job
from orch.model.command import EvalDelete, EvalUpdate
from orch.model.errors import Conflict
from orch.model.jobs.job import Job
from orch.model.scheduling import evaluation as states
from orch.model.scheduling.evaluation import Evaluation


def derived_evaluation(job: Job, triggered_by: str, view: Snapshot, now: int) -> Evaluation:
    """An evaluation that the state store makes itself. Every server derives the same ID from the entry and the job."""
    digest = blake2b(repr((view.index, job.namespace, job.id)).encode(), digest_size=16).hexdigest()
    return Evaluation(
        id="-".join((digest[:8], digest[8:12], digest[12:16], digest[16:20], digest[20:])),
        namespace=job.namespace,
        priority=job.priority,
        type=job.type,
        triggered_by=triggered_by,
        job_id=job.id,
        job_modify_index=job.job_modify_index,
        status=states.PENDING,
        create_time=max(now, job.submit_time),
        modify_time=max(now, job.submit_time),
    )


def write_eval(evaluation: Evaluation, view: Snapshot, *, into: Tables) -> None:
    """Store an evaluation. If it completed with no failed placement, cancel the job's blocked evaluations (R-155)."""
    existing = view.eval(evaluation.id)
    if evaluation.queued_allocations:
        summary = view.job_summary(evaluation.namespace, evaluation.job_id)
        count_queued(evaluation.queued_allocations, summary, view.index, into=into)
    if evaluation.status == states.COMPLETE and not evaluation.failed_tg_allocs:
        for other in view.blocked_evals_by_job(evaluation.namespace, evaluation.job_id):
            if other.id != evaluation.id:
                cancel_eval(other, f'evaluation "{evaluation.id}" successful', view, into=into)
    created = view.index if existing is None else existing.create_index
    into.evals.put(replace(evaluation, create_index=created, modify_index=view.index))


def cancel_eval(evaluation: Evaluation, because: str, view: Snapshot, *, into: Tables) -> None:
    """Cancel an evaluation that is no longer needed."""
    into.evals.put(replace(evaluation, status=states.CANCELED, status_description=because, modify_index=view.index))


def write_evals(evaluations: Iterable[Evaluation], view: Snapshot, *, into: Tables) -> None:
    """Store evaluations and update their jobs' status."""
    jobs: dict[tuple[str, str], None] = {}
    for evaluation in evaluations:
        write_eval(evaluation, view, into=into)
        jobs[evaluation.namespace, evaluation.job_id] = None
    for key in jobs:
        refresh_job(key, view, into=into)


def update_evals(command: EvalUpdate, view: Snapshot, *, into: Tables) -> None:
    """Store new or changed evaluations."""
    write_evals(command.evals, view, into=into)


def delete_evals(command: EvalDelete, view: Snapshot, *, into: Tables) -> None:
    """Delete evaluations and allocations. Users may do this only while the eval broker is paused."""
    config = view.scheduler_config()
    if command.user_initiated and (config is None or not config.pause_eval_broker):
        raise Conflict("pause the eval broker first: `orch operator scheduler set-config -pause-eval-broker=true`")
    jobs: dict[tuple[str, str], None] = {}
    for eval_id in command.evals:
        evaluation = view.eval(eval_id)
        if evaluation is not None:
            jobs[evaluation.namespace, evaluation.job_id] = None
            into.evals.delete(eval_id)
    owners: dict[tuple[str, str], None] = {}
    for alloc_id in command.allocs:
        alloc = view.alloc(alloc_id)
        if alloc is not None:
            owners[alloc.namespace, alloc.job_id] = None
            into.allocs.delete(alloc_id)
    for key in owners:
        drop_kept_versions(*key, view, into=into)
    for key in jobs:
        refresh_job(key, view, evals_deleted=True, into=into)
