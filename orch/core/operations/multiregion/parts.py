"""A region's side of a multi-region rollout. Each goal is idempotent, and a goal with an older stamp is rejected.

A staged job is not registered until the region's turn, so until then the scheduler keeps using the previous version,
also for replacements and in-place updates.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from orch.core.operations.context import Context
from orch.core.operations.multiregion import documents
from orch.core.operations.multiregion.messages import Outcome, handles
from orch.core.operations.replies import evaluation_of
from orch.core.state.apply.multiregion import is_in_rollout, part_of
from orch.core.state.snapshot import Snapshot
from orch.core.watchers import deployment_calls
from orch.model.command import JobRegister
from orch.model.command_base import Command
from orch.model.errors import UserError
from orch.model.jobs.job import BATCH, SERVICE, SYSBATCH, Job
from orch.model.regions import multiregion as states
from orch.model.regions.multiregion import Message, Report, RolloutPart, RolloutPartUpsert
from orch.model.scheduling import deployment as deployments
from orch.model.scheduling import evaluation as evals
from orch.model.scheduling.deployment import Deployment

STEP: Final = "multiregion.step"
PEER_FAILED: Final = "Failed because the deployment in another region failed"
NOT_STARTED: Final = "Not started because the deployment in another region failed"


@handles(STEP)
def step(snapshot: Snapshot, message: Message, context: Context) -> Outcome:
    """Pursue the coordinator's goal, and report this region's state."""
    part = part_of(snapshot, message.namespace, message.job_id)
    if part is not None and part.stamp > message.stamp:
        what = "A global stop" if part.state == states.STOPPED else "A newer submission"
        return Outcome(Report(state=states.SUPERSEDED, description=f'{what} in region "{part.stamp[1]}" replaced it'))
    if part is None or part.stamp < message.stamp:
        return _first(snapshot, message, part, context)
    if part.state == states.PENDING and message.goal == states.RUN:
        return _start(snapshot, part, message.version, context)
    if part.state == states.PENDING and message.goal == states.ABORT:
        return _cancel(part, NOT_STARTED, context)
    if part.state == states.PENDING:
        return _stage(snapshot, message, part, context, is_new=False)
    deployment = deployment_of(snapshot, part)
    report = progress(snapshot, part)
    if part.state != states.RUNNING:
        return Outcome(report)
    if message.goal == states.RELEASE and part.is_held:  # the deployment watcher now marks the deployment successful
        commands: tuple[Command, ...] = (_write(replace(part, is_held=False), context),)
        if deployment is not None and deployment.status == deployments.BLOCKED:
            commands += (deployment_calls.unblock(snapshot, deployment.id, now=context.now),)
        return Outcome(report, commands)
    if message.goal == states.ABORT and deployment is not None and deployment.is_active:
        failing = deployment_calls.fail(snapshot, deployment.id, because=PEER_FAILED, now=context.now, ids=context.ids)
        return Outcome(report, (failing,))
    return Outcome(report)


def _write(part: RolloutPart, context: Context) -> RolloutPartUpsert:
    return RolloutPartUpsert(record=replace(part, modify_time=context.now))


def _cancel(part: RolloutPart, because: str, context: Context) -> Outcome:
    cancelled = replace(part, state=states.CANCELLED, description=because)
    return Outcome(Report(state=states.CANCELLED, description=because), (_write(cancelled, context),))


def _first(snapshot: Snapshot, message: Message, previous: RolloutPart | None, context: Context) -> Outcome:
    """Raise the fence to a new stamp. A deployment that an earlier rollout holds stays held."""
    job = snapshot.job(message.namespace, message.job_id)
    part = replace(
        previous or RolloutPart(namespace=message.namespace, job_id=message.job_id),
        stamp=message.stamp,
        state=states.PENDING,
        description="",
        regions=message.regions,
        was_live=job is not None and not job.stop and job.status != "dead",
        eval_id="",
    )
    if message.goal == states.STAGE:
        return _stage(snapshot, message, part, context, is_new=True)
    if message.stop is None:
        return _cancel(part, NOT_STARTED if message.goal == states.ABORT else "The staged job has expired", context)
    try:
        commands, eval_id = documents.stopping(snapshot, message, message.stop, context)
    except UserError as error:
        return Outcome(Report(state=states.FAILED, description=str(error)))
    stopped = replace(
        part,
        state=states.STOPPED,
        request=b"" if message.stop.purge else part.request,
        eval_id=eval_id,
    )
    return Outcome(Report(state=states.STOPPED), (_write(stopped, context), *commands))


def _stage(snapshot: Snapshot, message: Message, part: RolloutPart, context: Context, *, is_new: bool) -> Outcome:
    """Check and keep the job. The report has the lowest version number that the job can get here."""
    try:
        decision = documents.authorized_request(snapshot, message, context).decide(snapshot, context)
    except UserError as error:
        return Outcome(Report(state=states.FAILED, description=str(error)))
    job = snapshot.job(part.namespace, part.job_id)
    is_kept = job is not None and _registration(decision.commands) is None and not _has_failed(snapshot, job)
    report = Report(state=states.PENDING, version=0 if job is None else job.version + (not is_kept))
    return Outcome(report, (_write(replace(part, request=message.request), context),) if is_new else ())


def _registration(commands: tuple[Command, ...]) -> JobRegister | None:
    return next((command for command in commands if isinstance(command, JobRegister)), None)


def _has_failed(snapshot: Snapshot, job: Job) -> bool:
    """Whether the version's deployment failed. Submitting the same job again then retries it as a new version."""
    found = _deployment(snapshot, job.namespace, job.id, job.create_index, job.version)
    return found is not None and found.status in (deployments.FAILED, deployments.CANCELLED)


def _start(snapshot: Snapshot, part: RolloutPart, version: int, context: Context) -> Outcome:
    """Register the staged job with the version number that all regions use."""
    job = snapshot.job(part.namespace, part.job_id)
    if part.was_live and (job is None or job.stop):
        return _cancel(part, "The job was stopped in this region before its turn", context)
    try:
        # The ACLs and `reject_job_registration` were checked when the job was staged.
        decision = replace(documents.local_request(part.request, context), is_manager=True).decide(snapshot, context)
    except UserError as error:
        return _cancel(part, str(error), context)
    commands, registration = decision.commands, _registration(decision.commands)
    eval_id = decision.respond(0)["EvalID"]
    # An unchanged job gets a new version too, but not a batch job, which would run again.
    is_behind = job is not None and job.version < version and job.type not in (BATCH, SYSBATCH)
    if registration is None and job is not None and (is_behind or _has_failed(snapshot, job)):
        evaluation = evaluation_of(job, evals.JOB_REGISTER, context)
        again = job.changed(stable=False, version_tag=None, submit_time=context.now)
        registration = JobRegister(job=again, namespace=job.namespace, eval=evaluation)
        commands, eval_id = (registration,), evaluation.id
    if registration is not None:
        version = max(version, 0 if job is None else job.version + 1)
        numbered = replace(registration, job=registration.job.changed(version=version, rollout_time=part.stamp[0]))
        commands = tuple(numbered if command is registration else command for command in commands)
    elif job is not None:
        version = job.version
    started = replace(
        part,
        state=states.RUNNING,
        job_version=version,
        job_create_index=0 if job is None else job.create_index,
        eval_id=eval_id,
        is_held=True,
    )
    return Outcome(Report(state=states.RUNNING, version=version), (*commands, _write(started, context)))


def _deployment(snapshot: Snapshot, namespace: str, job_id: str, create_index: int, version: int) -> Deployment | None:
    found = [
        one
        for one in snapshot.deployments_by_job(namespace, job_id)
        if (one.job_create_index, one.job_version) == (create_index, version)
    ]
    return max(found, key=lambda one: one.create_index, default=None)


def deployment_of(snapshot: Snapshot, part: RolloutPart) -> Deployment | None:
    """The deployment that the rollout started in this region."""
    if part.state != states.RUNNING:
        return None
    found = [
        one
        for one in snapshot.deployments_by_job(part.namespace, part.job_id)
        if is_in_rollout(snapshot, part, one.job_create_index, one.job_version)
    ]
    first = min((one.job_version for one in found), default=0)  # a later deployment only follows a count
    return max((one for one in found if one.job_version == first), key=lambda one: one.create_index, default=None)


def progress(snapshot: Snapshot, part: RolloutPart) -> Report:
    """This region's state in the rollout."""
    if part.state != states.RUNNING:
        return Report(state=part.state, description=part.description)
    state, description = _running_state(snapshot, part)
    return Report(state=state, description=description, version=part.job_version)


def _running_state(snapshot: Snapshot, part: RolloutPart) -> tuple[str, str]:
    if (deployment := deployment_of(snapshot, part)) is not None:
        is_same = deployment.status == states.BLOCKED or not deployment.is_active
        return deployment.status if is_same else states.RUNNING, deployment.status_description
    job = snapshot.job(part.namespace, part.job_id)
    if job is None or job.create_index != part.job_create_index:
        return states.CANCELLED, "The job was purged"
    started = snapshot.job_version(part.namespace, part.job_id, part.job_version)
    if started is not None and not started.stable and _gets_deployment(started):
        if job.stop or not is_in_rollout(snapshot, part, job.create_index, job.version):
            return states.CANCELLED, "The job was stopped" if job.stop else "A newer version replaced the job"
        if snapshot.eval(part.eval_id) is None:
            return states.FAILED, "The deployment did not succeed, and was garbage-collected"
        return states.RUNNING, "Waiting for the scheduler"
    if any(one.status == evals.PENDING and not one.wait_until for one in snapshot.evals_by_job(job.namespace, job.id)):
        return states.RUNNING, "Waiting for the scheduler"
    return states.SUCCESSFUL, "The job is registered"


def _gets_deployment(job: Job) -> bool:
    rolling = [group for group in job.task_groups if group.count and group.update and not group.update.is_empty]
    return job.type == SERVICE and not job.stop and bool(rolling)
