"""Scaling a task group, and recording scaling events (R-789)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from orch.core.operations.base import Decision, JobOperation, operation
from orch.core.operations.context import Context
from orch.core.operations.jobs import check_registration_open, enforce_index
from orch.core.operations.replies import evaluation_of, job_reply
from orch.core.state.snapshot import Snapshot
from orch.model.command import JobRegister, ScalingEventRegister
from orch.model.errors import BadRequest, NotFound
from orch.model.jobs.history import ScalingEvent
from orch.model.jobs.job import SYSBATCH, SYSTEM, Job, TaskGroup
from orch.model.jobs.releases import releases_of
from orch.model.responses.write_responses import JobRegisterResponse
from orch.model.runs.kinds import has_items, has_result
from orch.model.scheduling import evaluation as words
from orch.model.spec.intake.policy import admitted


@operation("job.scale")
class ScaleJob(JobOperation[JobRegisterResponse]):
    """Set a group's count; without `count`, only record a scaling event."""

    group: str
    count: int | None = None
    message: str = ""
    error: bool = False
    meta: Mapping[str, Any] = {}
    job_modify_index: int = 0

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[JobRegisterResponse]:
        count = self.count
        if self.error and count is not None:
            raise BadRequest("a scaling request cannot have both Count and Error")
        if count is not None and count < 0:
            raise BadRequest("Count must not be negative")
        check_registration_open(snapshot, self)
        job = snapshot.job(self.namespace, self.job_id)
        if job is None:
            raise NotFound(f'job "{self.job_id}" not found')
        group = job.group(self.group)
        if group is None:
            raise BadRequest(f'the group "{self.group}" does not exist in the job, so it cannot be scaled')
        event = ScalingEvent(
            time=context.now,
            count=count,
            previous_count=group.count,
            message=self.message,
            error=self.error,
            meta=self.meta,
        )
        if count is None:
            return _note(job, group, event)
        _check_count(snapshot, job, group, count)
        total = count + sum(other.count for other in job.task_groups if other is not group)
        if problem := context.settings.jobs.count_problem(total):
            raise BadRequest(problem)
        if self.job_modify_index:
            enforce_index(job, self.job_modify_index)
        if count > group.count:  # a job that breaks a newer policy may still shrink
            job = _with_defaults(snapshot, job)
            group = job.group(group.name) or group
        return _resize(job.changed(nomad_token_id=self.submitter), group, event, context)


def _with_defaults(snapshot: Snapshot, job: Job) -> Job:
    """The job with its namespace's current defaults.

    Raises: BadRequest if the defaults would make a new release of a release that has failed or is unfinished.
    """
    completed = admitted(job, snapshot.namespace(job.namespace))
    newest = snapshot.latest_deployment(job.namespace, job.id)
    if newest is None or completed.asks_same(job):
        return completed
    release = releases_of(job, snapshot.job_versions(job.namespace, job.id))[0]
    is_unproven = not release.is_stable and release.includes(newest.job_version, newest.job_create_index)
    if job.rejected_groups or (is_unproven and (newest.is_active or newest.is_verdict)):
        raise BadRequest(
            f'the defaults of namespace "{job.namespace}" have changed, so a higher count would start a new deployment '
            "of a release that is not stable. Revert the job, or submit it again"
        )
    return completed


def _note(job: Job, group: TaskGroup, event: ScalingEvent) -> Decision[JobRegisterResponse]:
    return Decision(
        (_event_of(job, group, event),),
        lambda index: {**job_reply(index, None, job_index=job.modify_index), "KnownLeader": True},
    )


def _resize(job: Job, group: TaskGroup, event: ScalingEvent, context: Context) -> Decision[JobRegisterResponse]:
    assert event.count is not None, "a scaling request has a count"
    groups = tuple(one.changed(count=event.count) if one is group else one for one in job.task_groups)
    evaluation = None if job.is_template else evaluation_of(job, words.JOB_SCALING, context)
    noted = replace(event, eval_id=evaluation.id if evaluation else "")
    changed = job.changed(task_groups=groups, submit_time=context.now)
    register = JobRegister(job=changed, namespace=job.namespace, eval=evaluation)
    commands = (register, _event_of(job, group, noted))
    return Decision(commands, lambda index: {**job_reply(index, evaluation, job_index=index), "KnownLeader": True})


def _event_of(job: Job, group: TaskGroup, event: ScalingEvent) -> ScalingEventRegister:
    return ScalingEventRegister(namespace=job.namespace, job_id=job.id, task_group=group.name, scaling_event=event)


def _check_count(snapshot: Snapshot, job: Job, group: TaskGroup, count: int) -> None:
    """Raises: BadRequest for a single run, a count outside the scaling policy, or a deployment that cannot follow."""
    if has_result(job) and not has_items(job):
        raise BadRequest(
            f'job "{job.id}" runs its program once, so it cannot be scaled: stop the run, or start a map or an array'
        )
    policy = group.scaling
    if policy is not None and policy.max >= 0 and count > policy.max:
        raise BadRequest(f"count {count} is above the scaling policy's max of {policy.max}")
    if policy is not None and count < policy.min:
        raise BadRequest(f"count {count} is below the scaling policy's min of {policy.min}")
    if (endpoint := job.endpoint) is not None and endpoint.nearest_count(count) != count:
        raise BadRequest(
            f"count {count} is outside the endpoint's {endpoint.min_replicas}..{endpoint.max_replicas} replicas: "
            "submit the endpoint with another range"
        )
    if job.type in (SYSTEM, SYSBATCH) and count > 1:
        raise BadRequest(f"a group of a {job.type} job can be scaled only to 0 or 1")
    if job.rollout_time or not job.is_multiregion:
        return
    newest = snapshot.latest_deployment(job.namespace, job.id)
    if newest is not None and newest.is_active and newest.job_create_index == job.create_index:
        raise BadRequest("job scaling blocked due to active deployment")
