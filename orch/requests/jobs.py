"""Registering, re-evaluating and stopping jobs."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace as replace_fields
from functools import lru_cache
from hashlib import sha256
from typing import Any, NamedTuple

from msgspec.structs import replace

from orch.model import evaluation as words
from orch.model.alloc import FAILED, DesiredTransition
from orch.model.codec import pack
from orch.model.command import AllocUpdateDesiredTransition, EvalUpdate, JobDeregister, JobRegister
from orch.model.command_history import HistoryUpdate
from orch.model.errors import BadRequest, Conflict, Forbidden, NotFound, UserError
from orch.model.holds import dependencies_of
from orch.model.job import SERVICE, Job, Task, TaskGroup
from orch.model.job_policies import ScalingPolicy
from orch.model.service import Identity
from orch.model.values import DEFAULT_NAMESPACE, DEFAULT_REGION
from orch.options.server import (
    CONSUL_SERVICE_AUDIENCE,
    CONSUL_SERVICE_TTL,
    CONSUL_TASK_AUDIENCE,
    CONSUL_TASK_TTL,
    JOB_LIMITS,
    VAULT_AUDIENCE,
    VAULT_TTL,
)
from orch.requests.base import Context, Decision, operation
from orch.requests.replies import evaluation_of, job_reply
from orch.requests.sources import source_of, source_warning
from orch.requests.type_errors import first_type_error
from orch.requests.vault_warning import vault_warning
from orch.requests.webhooks import check_webhooks
from orch.spec.diff import update_problem
from orch.spec.faults import Fault
from orch.spec.prepare import PreparedJob, prepare, prepare_job
from orch.spec.settings import ServerSettings
from orch.state.holds import dependency_problem, unmet
from orch.state.job_history import histories
from orch.state.snapshot import Snapshot


def server_settings(snapshot: Snapshot, context: Context) -> ServerSettings:
    """The current settings that job validation depends on."""
    options = context.settings
    limits: dict[str, Any] = {option.name: option.of(options) for option in JOB_LIMITS}
    return ServerSettings(
        region=context.settings.get("region", DEFAULT_REGION),
        namespaces={namespace.name: namespace for namespace in snapshot.namespaces()},
        node_pools={pool.name: pool for pool in snapshot.node_pools()},
        scheduler=snapshot.scheduler_config(),
        vault_clusters=None,
        vault_identity=_identity(VAULT_AUDIENCE.text(options), VAULT_TTL.of(options)),
        consul_service_identity=_identity(CONSUL_SERVICE_AUDIENCE.of(options), CONSUL_SERVICE_TTL.of(options)),
        consul_task_identity=_identity(CONSUL_TASK_AUDIENCE.of(options), CONSUL_TASK_TTL.of(options)),
        **limits,
    )


@lru_cache(maxsize=8)
def _identity(audience: str, ttl: int) -> Identity | None:
    """The default identity with which tasks or services log in to Vault or Consul, if an audience is configured."""
    names = tuple(name.strip() for name in audience.split(","))
    return Identity.model_construct(audience=names, ttl=ttl) if audience else None


class CheckedJob(NamedTuple):
    """A job's JSON with the result of `prepare`, computed in advance.

    Preparing a large job takes seconds, which must not block the leader.
    """

    document: Any
    settings: ServerSettings
    prepared: PreparedJob


class Comparison(NamedTuple):
    """The result of `stored.asks_same(job)`, computed in advance: comparing large jobs would block the leader."""

    stored: Job
    job: Job
    is_same: bool


def _asks_same(stored: Job, job: Job, known: object) -> bool:
    if isinstance(known, Comparison) and known.stored is stored and known.job is job:
        return known.is_same
    return stored.asks_same(job)


def check_ahead(document: Any, settings: ServerSettings) -> CheckedJob:
    """Validate a job before the request takes its lock."""
    return CheckedJob(document, settings, prepare(document, settings))


def check_large(document: Any, settings: ServerSettings) -> CheckedJob:
    """Like `check_ahead`, for a worker thread; also encodes the job for the log, which the codec caches."""
    checked = check_ahead(document, settings)
    pack(checked.prepared.job)
    return checked


def accept(document: Any, snapshot: Snapshot, context: Context) -> PreparedJob:
    """The job as it would be stored. `document`: its JSON, or a `CheckedJob`.

    Raises: BadRequest when the document is no job or breaks a policy; UserError with all validation errors.
    """
    settings = server_settings(snapshot, context)
    checked = document if isinstance(document, CheckedJob) else check_ahead(document, settings)
    document = checked.document
    prepared = checked.prepared if checked.settings == settings else prepare(document, settings)
    if prepared.unreadable:
        raise BadRequest(first_type_error(document) or prepared.error)
    if not prepared.is_accepted:
        raise prepared.rejection()
    check_webhooks(snapshot, prepared.job)
    return prepared


def check_registration_open(snapshot: Snapshot, arguments: Mapping[str, Any]) -> None:
    """Raises: Forbidden while `reject_job_registration` is set, unless the argument `IsManager` is true."""
    config = snapshot.scheduler_config()
    if config is not None and config.reject_job_registration and not arguments.get("IsManager"):
        raise Forbidden(
            "the scheduler configuration rejects new jobs, dispatches and scaling: see `orch operator scheduler "
            "get-config`"
        )


@operation("job.register")
def register(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Store a job and have it evaluated.

    Arguments: `Job`; and as in Nomad `EnforceIndex`, `JobModifyIndex`, `PreserveCounts`, `PreserveResources`,
    `EvalPriority`, `Submission`; `Submitter`, the caller's accessor ID; and `IdempotencyToken`: a request that is
    repeated with the same token gets the first response and changes nothing.
    """
    check_registration_open(snapshot, arguments)
    prepared = accept(arguments["Job"], snapshot, context)
    if warning := source_warning(arguments.get("Submission")):
        prepared = replace_fields(prepared, warned=(*prepared.warned, Fault(warning, "Submission")))
    if warning := vault_warning(prepared.job, snapshot):
        prepared = replace_fields(prepared, warned=(*prepared.warned, Fault(warning, "")))
    if (done := _done_before(snapshot, prepared, arguments.get("IdempotencyToken") or "")) is not None:
        return done
    return store_job(snapshot, prepared.job, context, warnings=prepared.warnings, options=arguments)


def _done_before(snapshot: Snapshot, prepared: PreparedJob, token: str) -> Decision | None:
    """The response to an earlier request with this token, until its evaluation is garbage-collected."""
    known = snapshot.eval(_eval_id(prepared.job, token)) if token else None
    if known is None:
        return None
    job = snapshot.job(known.namespace, known.job_id)
    job_index = 0 if job is None else job.job_modify_index
    return Decision(
        (),
        lambda index, _: job_reply(
            index, known, job_index=job_index, eval_index=known.create_index, warnings=prepared.warnings
        ),
    )


def _eval_id(job: Job, token: str) -> str:
    """An evaluation ID derived from the request, so that a retry finds the first attempt's evaluation."""
    digest = sha256(repr((job.namespace, job.id, token)).encode()).hexdigest()
    return f"{digest[:8]}-{digest[8:12]}-4{digest[13:16]}-8{digest[17:20]}-{digest[20:32]}"


def store_job(
    snapshot: Snapshot, job: Job, context: Context, *, warnings: str = "", options: Mapping[str, Any] | None = None
) -> Decision:
    """Write an accepted job with its evaluation; an unchanged job is only evaluated (R-106)."""
    options = options or {}
    existing = snapshot.job(job.namespace, job.id)
    if options.get("EnforceIndex"):
        enforce_index(existing, options.get("JobModifyIndex") or 0)
    if existing is not None and (problem := update_problem(existing, job)):
        raise Conflict(problem)
    job = name_policies(job, existing, context)
    hold = snapshot.job_hold(job.namespace, job.id)
    is_same = existing is not None and _asks_same(existing, job, options.get("Comparison"))
    is_unchanged = is_same and not (hold and hold.failure and not job.stop)
    if not is_unchanged and not job.stop:
        check_dependencies(snapshot, job, existing)
    priority = options.get("EvalPriority") or 0
    evaluation = None if job.is_template else evaluation_of(job, words.JOB_REGISTER, context, priority=priority)
    if evaluation is not None and (token := options.get("IdempotencyToken")):
        evaluation = replace(evaluation, id=_eval_id(job, token))
    if existing is not None and is_unchanged:
        return _evaluate_unchanged(existing, evaluation, warnings)
    command = JobRegister(
        job=job.changed(submit_time=context.now, nomad_token_id=options.get("Submitter") or ""),
        namespace=job.namespace,
        eval=evaluation,
        preserve_counts=bool(options.get("PreserveCounts")),
        preserve_resources=bool(options.get("PreserveResources")),
        submission=source_of(options.get("Submission")),
    )
    return Decision((command,), lambda index, _: job_reply(index, evaluation, job_index=index, warnings=warnings))


def check_dependencies(snapshot: Snapshot, job: Job, existing: Job | None) -> None:
    """Raises: UserError if the job's `after` can never be met, or would have to interrupt a running service."""
    if not dependencies_of(job):
        return
    if problem := dependency_problem(snapshot, job, existing):
        raise BadRequest(problem)
    if job.type == SERVICE and snapshot.live_alloc_count(job.namespace, job.id) and (names := unmet(snapshot, job)):
        raise Conflict(
            f'after: service "{job.id}" is running, so its update cannot be held; '
            f'submit the update when job "{names[0]}" has succeeded'
        )


def _evaluate_unchanged(job: Job, evaluation: words.Evaluation | None, warnings: str) -> Decision:
    commands = () if evaluation is None else (EvalUpdate(evals=(evaluation,)),)
    return Decision(
        commands,
        lambda index, _: job_reply(index, evaluation, job_index=job.modify_index, warnings=warnings),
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
        raise Conflict(f"{enforcing}: job already exists")
    if index and existing is None:
        raise Conflict(f"{enforcing}: job does not exist")
    if index and existing is not None and existing.job_modify_index != index:
        raise Conflict(f"{enforcing}: job exists with conflicting job modify index: {existing.job_modify_index}")


@operation("job.deregister")
def deregister(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Stop or purge a job; an unknown job is not an error.

    Arguments: `Namespace`, `JobID`, `Purge`, `EvalPriority`, `NoShutdownDelay`.
    """
    namespace, job_id = arguments.get("Namespace") or DEFAULT_NAMESPACE, arguments["JobID"]
    volume = {"VolumeEvalID": "", "VolumeEvalIndex": 0}
    job = snapshot.job(namespace, job_id)
    if job is None:
        kept = tuple(key for key in histories(snapshot) if key[:2] == (namespace, job_id))
        commands = (HistoryUpdate(purged=kept),) if kept and arguments.get("Purge") else ()
        return Decision(commands, lambda index, _: _without_warnings(job_reply(0, None, job_index=0)) | volume)
    evaluation = None
    if not job.is_template:
        priority = arguments.get("EvalPriority") or 0
        evaluation = evaluation_of(job, words.JOB_DEREGISTER, context, priority=priority, kind=SERVICE)
    command = JobDeregister(
        namespace=namespace,
        job_id=job_id,
        purge=bool(arguments.get("Purge")),
        eval=evaluation,
        no_shutdown_delay=bool(arguments.get("NoShutdownDelay")),
        submit_time=context.now,
        awaits_nodes=bool(arguments.get("Purge")),
    )
    return Decision(
        (command,),
        lambda index, _: (
            _without_warnings(job_reply(index, evaluation, job_index=index)) | volume | {"EvalCreateIndex": index}
        ),
    )


def _without_warnings(reply: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in reply.items() if name != "Warnings"}


@operation("job.evaluate")
def evaluate(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Re-evaluate a job. `ForceReschedule` retries its failed allocations regardless of the reschedule policy.

    Arguments: `Namespace`, `JobID`, `ForceReschedule`.
    """
    job = snapshot.job(arguments["Namespace"], arguments["JobID"])
    if job is None:
        raise NotFound("job not found")
    for is_template, kind in ((job.is_periodic, "periodic"), (job.is_parameterized, "parameterized")):
        if is_template:
            raise UserError(f"a {kind} job has no evaluations of its own: evaluate one of its children")
    evaluation = evaluation_of(job, words.JOB_REGISTER, context)
    forced = {
        alloc.id: DesiredTransition(force_reschedule=True)
        for alloc in snapshot.allocs_by_job(job.namespace, job.id, any_create_index=False)
        if arguments.get("ForceReschedule") and alloc.client_status == FAILED and not alloc.next_allocation
    }
    return Decision(
        (AllocUpdateDesiredTransition(allocs=forced, evals=(evaluation,)),),
        lambda index, _: job_reply(index, evaluation, job_index=job.modify_index),
    )


__all__ = ["accept", "enforce_index", "prepare_job", "server_settings", "store_job"]
