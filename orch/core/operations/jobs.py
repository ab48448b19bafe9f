"""Registering, re-evaluating and stopping jobs."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace as replace_fields
from hashlib import sha256
from typing import Any, Final

from msgspec.structs import replace

from orch.core.acl.members import member_name
from orch.core.operations.base import Decision, JobOperation, operation
from orch.core.operations.context import CheckedJob, Context
from orch.core.operations.parent_runs import CallingTask, calling_run, family_of
from orch.core.operations.pinning import pin_submission
from orch.core.operations.preconditions import JOB
from orch.core.operations.replies import evaluation_of, job_reply
from orch.core.operations.sources import source_warning
from orch.core.operations.type_errors import first_type_error
from orch.core.operations.vault_warning import vault_warning
from orch.core.operations.webhooks import check_webhooks
from orch.core.scheduling.explanation.parent_holds import held_by_parents
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.holds import dependency_problem, unmet
from orch.core.state.workloads.job_history import histories
from orch.core.state.workloads.rejections import rejected_groups
from orch.model.allocs.alloc import FAILED, DesiredTransition
from orch.model.command import (
    AllocUpdateDesiredTransition,
    EvalUpdate,
    HistoryUpdate,
    JobDeregister,
    JobRegister,
    ResultKeep,
)
from orch.model.command_base import Command
from orch.model.encoding.codec import pack
from orch.model.errors import BadRequest, Conflict, Forbidden, JobModified, NotFound, UserError
from orch.model.jobs.history import JobSubmission
from orch.model.jobs.holds import dependencies_of
from orch.model.jobs.job import RUNNING, SERVICE, Job, Task, TaskGroup
from orch.model.jobs.policies import ScalingPolicy
from orch.model.levels import CHILDREN_LEVEL
from orch.model.responses.write_responses import JobDeregisterResponse, JobRegisterResponse
from orch.model.scheduling import evaluation as words
from orch.model.spec.diffs.diff import update_problem
from orch.model.spec.faults import Fault
from orch.model.spec.intake.endpoints import with_replicas
from orch.model.spec.intake.policy import check_eval_priority
from orch.model.spec.intake.prepare import PreparedJob, add_warnings
from orch.model.spec.intake.run_as import as_submitter
from orch.model.spec.intake.settings import ServerSettings
from orch.model.spec.intake.similar import prepare_shared
from orch.model.tenants.security import policy_of

REJECTED: Final = (
    'Group "{}" is not updated, because it is unchanged since its deployment failed. '
    "To try again, change the group or the job's `meta`"
)


def check_ahead(document: Any, settings: ServerSettings) -> CheckedJob:
    """Validate a job before the request takes its lock."""
    return CheckedJob(document, settings, prepare_shared(document, settings))


def check_large(document: Any, settings: ServerSettings) -> CheckedJob:
    """Like `check_ahead`, for a worker thread; also encodes the job for the log, which the codec caches."""
    checked = check_ahead(document, settings)
    pack(checked.prepared.job)
    return checked


def accept(document: Any, snapshot: Snapshot, context: Context) -> PreparedJob:
    """The job of a JSON document, as it would be stored.

    Raises: BadRequest when the document is no job or breaks a policy; UserError with all validation errors.
    """
    settings = context.job_settings(snapshot)
    prepared = context.prepared(document, settings) or prepare_shared(document, settings)
    if prepared.unreadable:
        raise BadRequest(first_type_error(document) or prepared.error)
    if not prepared.is_accepted:
        raise prepared.rejection()
    check_webhooks(snapshot, prepared.job)
    return prepared


def owner_of(snapshot: Snapshot, namespace: str, submitter: str) -> str:
    """The value of `Job.owner` for a job that this accessor ID submits."""
    return member_name(snapshot.acl_token(submitter), namespace)


def with_user(snapshot: Snapshot, job: Job, submitter: str, *, is_manager: bool) -> Job:
    """The job with the user that its namespace gives the token with this accessor ID. Raises: Forbidden."""
    policy = policy_of(snapshot.namespace(job.namespace))
    return as_submitter(job, policy, snapshot.acl_token(submitter), is_manager=is_manager)


def check_registration_open(snapshot: Snapshot, request: JobOperation[Any]) -> None:
    """Raises: Forbidden while `reject_job_registration` is set, unless the caller has a management token."""
    config = snapshot.scheduler_config()
    if config is not None and config.reject_job_registration and not request.is_manager:
        raise Forbidden(
            "the scheduler configuration rejects new jobs, dispatches and scaling: see `orch operator scheduler "
            "get-config`"
        )


@operation("job.register")
class RegisterJob(JobOperation[JobRegisterResponse]):
    """Store a job and have it evaluated. `job` is its JSON, not yet validated, and the options are Nomad's.

    A request that is repeated with the same `idempotency_token` gets the first response and changes nothing.
    """

    job: Any = None
    enforce_index: bool = False
    job_modify_index: int = 0
    preserve_counts: bool = False
    preserve_resources: bool = False
    eval_priority: int = 0
    submission: JobSubmission | None = None
    idempotency_token: str = ""
    caller: CallingTask | None = None

    def guarded_object(self) -> tuple[str, str] | None:
        return super().guarded_object() or ((JOB, self.job_id) if self.enforce_index else None)

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[JobRegisterResponse]:
        check_registration_open(snapshot, self)
        prepared = accept(self.job, snapshot, context)
        if warning := source_warning(self.submission):
            prepared = replace_fields(prepared, warned=(*prepared.warned, Fault(warning, "Submission")))
        if warning := vault_warning(prepared.job, snapshot):
            prepared = replace_fields(prepared, warned=(*prepared.warned, Fault(warning, "")))
        if (done := _done_before(snapshot, prepared, self.idempotency_token)) is not None:
            return done
        return store_job(snapshot, prepared.job, context, warnings=prepared.warnings, options=self)


def _done_before(snapshot: Snapshot, prepared: PreparedJob, token: str) -> Decision[JobRegisterResponse] | None:
    """The response to an earlier request with this token, until its evaluation is garbage-collected."""
    known = snapshot.eval(_eval_id(prepared.job, token)) if token else None
    if known is None:
        return None
    job = snapshot.job(known.namespace, known.job_id)
    job_index = 0 if job is None else job.job_modify_index
    return Decision(
        (),
        lambda index: job_reply(
            index, known, job_index=job_index, eval_index=known.create_index, warnings=prepared.warnings
        ),
    )


def _eval_id(job: Job, token: str) -> str:
    """An evaluation ID derived from the request, so that a retry finds the first attempt's evaluation."""
    digest = sha256(repr((job.namespace, job.id, token)).encode()).hexdigest()
    return f"{digest[:8]}-{digest[8:12]}-4{digest[13:16]}-8{digest[17:20]}-{digest[20:32]}"


def store_job(
    snapshot: Snapshot, job: Job, context: Context, *, warnings: str, options: RegisterJob
) -> Decision[JobRegisterResponse]:
    """Write an accepted job with its evaluation; an unchanged job is only evaluated (R-106)."""
    job = with_user(snapshot, job, options.submitter, is_manager=options.is_manager)
    existing = snapshot.job(job.namespace, job.id)
    family = family_of(snapshot, job, options.submitter, options.caller)
    if options.enforce_index:
        enforce_index(existing, options.job_modify_index)
    if existing is not None and (problem := update_problem(existing, job)):
        raise Conflict(problem)
    pinned = pin_submission(snapshot, job)
    warnings = add_warnings(warnings, pinned.warnings)
    job = name_policies(pinned.job, existing, context)
    job = with_replicas(job, existing)
    hold = snapshot.job_hold(job.namespace, job.id)
    is_same = existing is not None and context.asks_same(existing, job)
    is_unchanged = is_same and not (hold and hold.failure and not job.stop)
    if not is_unchanged and not job.stop:
        check_dependencies(snapshot, job, existing)
    priority = options.eval_priority
    check_eval_priority(priority, snapshot.namespace(job.namespace))
    evaluation = None if job.is_template else evaluation_of(job, words.JOB_REGISTER, context, priority=priority)
    if evaluation is not None and options.idempotency_token:
        evaluation = replace(evaluation, id=_eval_id(job, options.idempotency_token))
    if existing is not None:
        warnings = add_warnings(warnings, [REJECTED.format(name) for name in rejected_groups(job, existing, snapshot)])
    if existing is not None and is_unchanged:
        return _evaluate_unchanged(existing, evaluation, warnings)
    if job.is_multiregion:
        job = job.changed(rollout_time=context.now)
    owner = owner_of(snapshot, job.namespace, options.submitter)
    job = job.changed(submit_time=context.now, nomad_token_id=options.submitter, owner=owner, **family._asdict())
    if existing is None and job.parent_runs:
        blocked = held_by_parents(snapshot, job.changed(create_index=snapshot.index + 1))
        warnings = add_warnings(warnings, [blocked] if blocked else [])
    command = JobRegister(
        job=job,
        namespace=job.namespace,
        eval=evaluation,
        preserve_counts=options.preserve_counts and job.endpoint is None,  # `with_replicas` has kept the count
        preserve_resources=options.preserve_resources,
        submission=None if source_warning(options.submission) else options.submission,
        references=pinned.references,
    )
    return Decision((command,), lambda index: job_reply(index, evaluation, job_index=index, warnings=warnings))


def check_dependencies(snapshot: Snapshot, job: Job, existing: Job | None) -> None:
    """Raises: UserError if the job's `after` can never be met, or would have to interrupt a running service."""
    if not dependencies_of(job):
        return
    if problem := dependency_problem(snapshot, job, existing):
        raise BadRequest(problem)
    may_wake = existing is not None and existing.endpoint is not None and existing.status == RUNNING
    is_running = may_wake or snapshot.live_alloc_count(job.namespace, job.id)
    if job.type == SERVICE and is_running and (names := unmet(snapshot, job)):
        raise Conflict(
            f'after: service "{job.id}" is running, so its update cannot be held; '
            f'submit the update when job "{names[0]}" has succeeded'
        )


def _evaluate_unchanged(job: Job, evaluation: words.Evaluation | None, warnings: str) -> Decision[JobRegisterResponse]:
    commands = () if evaluation is None else (EvalUpdate(evals=(evaluation,)),)
    return Decision(
        commands,
        lambda index: job_reply(index, evaluation, job_index=job.modify_index, warnings=warnings),
    )


def name_policies(job: Job, existing: Job | None, context: Context) -> Job:
    """The job with an ID for each scaling policy: the ID of the previous policy for the same target, or a new ID.

    The indexes that a read adds to a policy are ignored, so a job that is written back is unchanged.
    """
    if not any(group.scaling or any(task.scaling_policies for task in group.tasks) for group in job.task_groups):
        return job

    def named(policy: ScalingPolicy, old: ScalingPolicy | None) -> ScalingPolicy:
        indexes = {"create_index": old.create_index, "modify_index": old.modify_index} if old else {}
        return policy.changed(id=old.id if old and old.id else context.ids(), **indexes)

    groups = []
    for group in job.task_groups:
        before = existing.group(group.name) if existing else None
        if group.scaling is not None:
            group = group.changed(scaling=named(group.scaling, before.scaling if before else None))
        if any(task.scaling_policies for task in group.tasks):
            group = group.changed(tasks=tuple(_with_named_policies(task, before, named) for task in group.tasks))
        groups.append(group)
    return job.changed(task_groups=tuple(groups))


def _with_named_policies(
    task: Task, before: TaskGroup | None, named: Callable[[ScalingPolicy, ScalingPolicy | None], ScalingPolicy]
) -> Task:
    if not task.scaling_policies:
        return task
    old = before.task(task.name) if before else None
    known = {policy.type: policy for policy in old.scaling_policies} if old else {}
    return task.changed(scaling_policies=tuple(named(one, known.get(one.type)) for one in task.scaling_policies))


def enforce_index(existing: Job | None, index: int) -> None:
    """Reject a write that was made for another version of the job. Raises: Conflict."""
    enforcing = f"Enforcing job modify index {index}"
    if index == 0 and existing is not None:
        raise JobModified(f"{enforcing}: job already exists")
    if index and existing is None:
        raise JobModified(f"{enforcing}: job does not exist")
    if index and existing is not None and existing.job_modify_index != index:
        raise JobModified(f"{enforcing}: job exists with conflicting job modify index: {existing.job_modify_index}")


@operation("job.deregister")
class DeregisterJob(JobOperation[JobDeregisterResponse]):
    """Stop or purge a job; an unknown job is not an error."""

    purge: bool = False
    eval_priority: int = 0
    no_shutdown_delay: bool = False
    keeps_children: bool = False
    caller: CallingTask | None = None

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[JobDeregisterResponse]:
        job = snapshot.job(self.namespace, self.job_id)
        calling_run(snapshot, self.caller, job)
        if job is None:
            commands = _purges_of_history(snapshot, self.namespace, self.job_id, context.now) if self.purge else ()
            return Decision(commands, lambda index: _stopped(0, ""))
        evaluation = None
        if not job.is_template:
            evaluation = evaluation_of(job, words.JOB_DEREGISTER, context, priority=self.eval_priority, kind=SERVICE)
        command = JobDeregister(
            namespace=self.namespace,
            job_id=self.job_id,
            purge=self.purge,
            eval=evaluation,
            no_shutdown_delay=self.no_shutdown_delay,
            submit_time=context.now,
            awaits_nodes=self.purge,
            keeps_children=self.keeps_children and snapshot.level >= CHILDREN_LEVEL,
        )
        return Decision((command,), lambda index: _stopped(index, evaluation.id if evaluation else ""))


def _purges_of_history(snapshot: Snapshot, namespace: str, job_id: str, now: int) -> tuple[Command, ...]:
    """A `HistoryUpdate` spares kept jobs, so a user's purge first ends the keeping."""
    rows = [row for key, row in histories(snapshot).items() if key[:2] == (namespace, job_id)]
    releases = (ResultKeep(key=row.key, is_kept=False, time=now) for row in rows if row.is_kept)
    return (*releases, HistoryUpdate(purged=tuple(row.key for row in rows))) if rows else ()


def _stopped(index: int, eval_id: str) -> JobDeregisterResponse:
    return {
        "EvalID": eval_id,
        "EvalCreateIndex": index,
        "JobModifyIndex": index,
        "Index": index,
        "LastContact": 0,
        "KnownLeader": False,
        "NextToken": "",
        "VolumeEvalID": "",
        "VolumeEvalIndex": 0,
    }


@operation("job.evaluate")
class EvaluateJob(JobOperation[JobRegisterResponse]):
    """Re-evaluate a job. `force_reschedule` retries its failed allocations regardless of the reschedule policy."""

    force_reschedule: bool = False

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[JobRegisterResponse]:
        job = snapshot.job(self.namespace, self.job_id)
        if job is None:
            raise NotFound("job not found")
        for is_template, kind in ((job.is_periodic, "periodic"), (job.is_parameterized, "parameterized")):
            if is_template:
                raise UserError(f"a {kind} job has no evaluations of its own: evaluate one of its children")
        evaluation = evaluation_of(job, words.JOB_REGISTER, context)
        forced = {
            alloc.id: DesiredTransition(force_reschedule=True)
            for alloc in snapshot.allocs_by_job(job.namespace, job.id, any_create_index=False)
            if self.force_reschedule and alloc.client_status == FAILED and not alloc.next_allocation
        }
        return Decision(
            (AllocUpdateDesiredTransition(allocs=forced, evals=(evaluation,)),),
            lambda index: job_reply(index, evaluation, job_index=job.modify_index),
        )
