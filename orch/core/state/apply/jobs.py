"""Applies job commands."""

from __future__ import annotations

from msgspec.structs import replace

from orch.core.state.apply.evals import derived_evaluation, write_evals
from orch.core.state.rows.tables import Tables
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.child_runs import unfinished_below
from orch.core.state.workloads.jobs import preserve, remove_job, set_stable, with_scaling, write_job
from orch.core.state.workloads.purged_allocs import hold_purged
from orch.core.state.workloads.releases import check_release
from orch.core.state.workloads.status import summarize
from orch.core.state.workloads.transitions import write_transition
from orch.model.allocs.alloc import DesiredTransition
from orch.model.command import (
    JobBatchDeregister,
    JobDeregister,
    JobRegister,
    JobStability,
    JobVersionTagUpdate,
    PeriodicLaunch,
    ReconcileJobSummaries,
    ScalingEventRegister,
)
from orch.model.errors import Conflict, NotFound, UserError
from orch.model.jobs.history import LaunchRecord, ScalingHistory
from orch.model.jobs.job import SERVICE, Job
from orch.model.scheduling.evaluation import JOB_DEREGISTER
from orch.model.values import SECOND

MAX_SCALING_EVENTS = 20
"""How many scaling events of a group are kept, newest first."""


def register_job(command: JobRegister, view: Snapshot, *, into: Tables) -> None:
    """Store a new job or version with its evaluation.

    A dispatch that repeats an idempotency token for the same parent changes nothing (R-780); the caller finds the
    earlier child by its token. A child job must be submitted with an empty status.
    """
    job = command.job
    if view.dispatched_job(job.namespace, job.parent_id, command.idempotency_token) is not None:
        return
    view.rule(check_release)(view, job)
    existing = view.job(job.namespace, job.id)
    if existing is None and job.parent_run and not job.parent_id:
        _check_parent_run(job, view)
    if existing is not None and job.stop and not existing.stop:
        _stop_children(existing, job.submit_time, view, into=into)
    if existing is not None and (command.preserve_counts or command.preserve_resources):
        job = preserve(job, existing, counts=command.preserve_counts, resources=command.preserve_resources)
    write_job(job, view, submission=command.submission, into=into)
    if not _note_launch(job, view, into=into):
        return
    if command.eval is not None:
        write_evals((replace(command.eval, job_modify_index=view.index),), view, into=into)


def _check_parent_run(job: Job, view: Snapshot) -> None:
    """A child that was in flight during its parent's stop must not escape that stop. Raises: Conflict."""
    parent = view.job(job.namespace, job.parent_run)
    if parent is None or parent.stop:
        raise Conflict(f'run "{job.parent_run}" was stopped, so it can no longer start jobs')


def _stop_children(run: Job, now: int, view: Snapshot, *, into: Tables) -> None:
    """Stop all unfinished jobs below the run, in the entry that stops the run. No leader change can come between."""
    for child in unfinished_below(view, run):
        _stop_job(JobDeregister(namespace=child.namespace, job_id=child.id, submit_time=now), view, into=into)
        if not child.is_template:
            evaluation = derived_evaluation(child, JOB_DEREGISTER, view, now)
            write_evals((replace(evaluation, type=SERVICE, job_modify_index=view.index),), view, into=into)


def _note_launch(job: Job, view: Snapshot, *, into: Tables) -> bool:
    """Record periodic launches. Returns False if a child's parent no longer exists.

    A periodic job's first record is its submission time, so that launches missed since then are detected.
    """
    if job.is_periodic and view.periodic_launch(job.namespace, job.id) is None:
        _write_launch(job.namespace, job.id, job.submit_time, view, into=into)
    if not job.parent_id:
        return True
    parent = view.job(job.namespace, job.parent_id)
    if parent is None:
        return False
    if parent.is_periodic and not parent.is_parameterized:
        seconds = job.id.rpartition("/periodic-")[2]
        if seconds.isdigit():
            _write_launch(parent.namespace, parent.id, int(seconds) * SECOND, view, into=into)
    return True


def _write_launch(namespace: str, job_id: str, launch: int, view: Snapshot, *, into: Tables) -> None:
    existing = view.periodic_launch(namespace, job_id)
    into.periodic_launch.put(
        LaunchRecord(
            id=job_id,
            namespace=namespace,
            launch=launch,
            create_index=view.index if existing is None else existing.create_index,
            modify_index=view.index,
        )
    )


def record_launch(command: PeriodicLaunch, view: Snapshot, *, into: Tables) -> None:
    """Record a periodic job's latest launch time."""
    _write_launch(command.namespace, command.job_id, command.launch, view, into=into)


def deregister_job(command: JobDeregister, view: Snapshot, *, into: Tables) -> None:
    """Stop or purge a job.

    The evaluation is stored even if the job does not exist (R-107), so that leftover allocations are stopped.
    """
    job = view.job(command.namespace, command.job_id)
    if job is not None and not command.keeps_children:
        _stop_children(job, command.submit_time, view, into=into)
    rejection: UserError | None = None
    try:
        _stop_job(command, view, into=into)
    except UserError as error:
        rejection = error
    if command.eval is not None:
        write_evals((replace(command.eval, job_modify_index=view.index),), view, into=into)
        into.keep()
    if rejection is not None:
        raise rejection


def _stop_job(command: JobDeregister, view: Snapshot, *, into: Tables) -> None:
    namespace, job_id = command.namespace, command.job_id
    job = view.job(namespace, job_id)
    if command.no_shutdown_delay:
        for alloc in view.allocs_by_job(namespace, job_id, any_create_index=False):
            write_transition(alloc, DesiredTransition(no_shutdown_delay=True), view, into=into)
    if command.purge:
        if command.awaits_nodes and job is not None:
            hold_purged(view.allocs_by_job(namespace, job_id), view, into=into)
        remove_job(namespace, job_id, view, into=into)
        return
    if job is None:
        raise NotFound(f'job "{job_id}" not found in namespace "{namespace}"')
    stopped = with_scaling(job, enabled=()).changed(stop=True, submit_time=command.submit_time or job.submit_time)
    write_job(stopped, view, into=into)


def deregister_jobs(command: JobBatchDeregister, view: Snapshot, *, into: Tables) -> None:
    """Stop or purge several jobs atomically."""
    for ref in command.jobs:
        one = JobDeregister(namespace=ref.namespace, job_id=ref.id, purge=ref.purge, submit_time=command.submit_time)
        _stop_job(one, view, into=into)
    if command.evals:
        marked = tuple(replace(found, job_modify_index=view.index) for found in command.evals)
        write_evals(marked, view, into=into)


def mark_stability(command: JobStability, view: Snapshot, *, into: Tables) -> None:
    """Mark a job version as stable or unstable."""
    set_stable(command.namespace, command.job_id, command.job_version, command.stable, view, into=into)


def tag_version(command: JobVersionTagUpdate, view: Snapshot, *, into: Tables) -> None:
    """Tag or untag a job version. A tag names at most one version."""
    key = (command.namespace, command.job_id)
    versions = view.job_versions(*key)
    with_tag = next((v for v in versions if v.version_tag is not None and v.version_tag.name == command.name), None)
    if command.tag is None:
        if with_tag is None:
            raise NotFound(f'no version of job "{command.job_id}" has the tag "{command.name}"')
        version = with_tag.version
    else:
        version = command.version
        if with_tag is not None and with_tag.version != version:
            raise Conflict(
                f'another version of job "{command.job_id}" has the tag "{command.name}": unset the tag first'
            )
        if not any(found.version == version for found in versions):
            raise NotFound(f'job "{command.job_id}" version {version} not found')
    tagged = tuple(
        found.changed(version_tag=command.tag, modify_index=view.index) if found.version == version else found
        for found in versions
    )
    into.job_version.put(tagged)
    if tagged[0].version == version:
        into.jobs.put(tagged[0], quiet=True)


def record_scaling(command: ScalingEventRegister, view: Snapshot, *, into: Tables) -> None:
    """Append to a group's scaling history."""
    existing = view.scaling_events(command.namespace, command.job_id)
    groups = {} if existing is None else dict(existing.scaling_events)
    event = replace(command.scaling_event, create_index=view.index)
    groups[command.task_group] = (event, *groups.get(command.task_group, ()))[:MAX_SCALING_EVENTS]
    into.scaling_event.put(
        ScalingHistory(
            namespace=command.namespace,
            job_id=command.job_id,
            scaling_events=groups,
            modify_index=view.index,
        )
    )


def recount_summaries(command: ReconcileJobSummaries, view: Snapshot, *, into: Tables) -> None:
    """Recompute every job's summary."""
    for job in view.jobs():
        into.job_summary.put(summarize(job, view))
    into.job_summary.touch()
