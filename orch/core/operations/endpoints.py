"""The tokens of endpoints, and the replicas that yield to other endpoints or to the stable release."""

from __future__ import annotations

import re
from typing import Final

from orch.core.operations.base import Decision, JobOperation, Operation, Subject, operation, write
from orch.core.operations.context import Context
from orch.core.operations.jobs import owner_of
from orch.core.operations.scaling import ScaleJob
from orch.core.state.snapshot import Snapshot
from orch.core.state.tenants.revocations import commands_to_store, record_of
from orch.core.watchers.rollout import push
from orch.model.allocs.alloc import DesiredTransition
from orch.model.command import AllocUpdateDesiredTransition, DeploymentStatusUpdateRequest
from orch.model.errors import BadRequest, Conflict, NotFound
from orch.model.jobs.job import Job
from orch.model.lang.quoting import quoted
from orch.model.responses.write_responses import JobRegisterResponse, WriteResponse
from orch.model.scheduling.deployment import PAUSED, RUNNING, TRIAL_INTERRUPTED, DeploymentStatusUpdate
from orch.model.serving.endpoints import EndpointToken, EndpointTokenCreate, EndpointTokenDelete
from orch.task.pasting import shell_command

MAX_TOKENS: Final = 10_000
"""Of one endpoint."""
_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9@._-]{0,127}")
_DIGEST: Final = re.compile(r"[0-9a-f]{64}")


def find_endpoint(snapshot: Snapshot, namespace: str, name: str) -> Job:
    """The job of an endpoint, even if stopped. Raises: NotFound."""
    job = snapshot.job(namespace, name)
    if job is None or job.endpoint is None:
        raise NotFound(f"namespace {quoted(namespace)} has no endpoint {quoted(name)}: see `orch endpoint list`")
    return job


@operation("endpoint.token.create")
class CreateEndpointToken(JobOperation[WriteResponse]):
    """Let the secret with this SHA-256 digest call the endpoint."""

    name: str
    digest: str

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        find_endpoint(snapshot, self.namespace, self.job_id)
        if not _NAME.fullmatch(self.name):
            raise BadRequest("a token's name starts with a letter or digit, and has up to 128 of those and of @ . _ -")
        if not _DIGEST.fullmatch(self.digest):
            raise BadRequest("Digest must be the SHA-256 of the token's secret, as 64 lowercase hexadecimal digits")
        tokens = snapshot.endpoint_tokens(self.namespace, self.job_id)
        for token in tokens:
            if (token.name, token.digest) == (self.name, self.digest):
                return write()
            if token.name == self.name:
                raise Conflict(f'the endpoint has a token "{self.name}": revoke that token, or choose another name')
            if token.digest == self.digest:
                raise Conflict(f'token "{token.name}" has the same secret, so revoking either would change nothing')
        if len(tokens) >= MAX_TOKENS:
            raise BadRequest(f"the endpoint has {MAX_TOKENS} tokens, which is the limit: revoke some")
        owner = owner_of(snapshot, self.namespace, self.submitter)
        token = EndpointToken(self.namespace, self.job_id, self.name, self.digest, owner, context.now)
        return write(EndpointTokenCreate(token=token))


@operation("endpoint.token.revoke")
class RevokeEndpointToken(JobOperation[WriteResponse]):
    """Delete a token, and record that for restores. The ingresses also end the token's open requests."""

    name: str

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        find_endpoint(snapshot, self.namespace, self.job_id)
        tokens = snapshot.endpoint_tokens(self.namespace, self.job_id)
        if not (records := [record_of(token) for token in tokens if token.name == self.name]):
            raise NotFound(
                f"the endpoint has no token {quoted(self.name)}: "
                f"see `{shell_command('orch endpoint status', self.job_id)}`"
            )
        deletion = EndpointTokenDelete(namespace=self.namespace, job_id=self.job_id, name=self.name)
        return write(deletion, *commands_to_store(snapshot, records, now=context.now))


@operation("endpoint.yield")
class YieldReplicas(ScaleJob):
    """Lower the count, and stop these replicas. A scale-down stops the allocations that are marked to migrate first."""

    alloc_ids: tuple[str, ...] = ()

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[JobRegisterResponse]:
        scaling = super().decide(snapshot, context)
        marks = AllocUpdateDesiredTransition(allocs=dict.fromkeys(self.alloc_ids, DesiredTransition(migrate=True)))
        return Decision((marks, *scaling.commands), scaling.respond)


@operation("endpoint.interrupt")
class InterruptTrial(Operation[WriteResponse]):
    """Pause a release's deployment and stop its loading replicas, so that repair brings the stable release back."""

    deployment_id: str
    alloc_ids: tuple[str, ...] = ()

    def subject(self) -> Subject:
        return Subject(self.deployment_id)

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        deployment = snapshot.deployment(self.deployment_id)
        if deployment is None or deployment.status != RUNNING:
            return write()
        if any(group.healthy_allocs for group in deployment.task_groups.values()):  # the trial has just succeeded
            return write()
        pause = DeploymentStatusUpdate(
            deployment_id=deployment.id, status=PAUSED, status_description=TRIAL_INTERRUPTED, updated_at=context.now
        )
        stops = dict.fromkeys(self.alloc_ids, DesiredTransition(migrate=True, no_shutdown_delay=True))
        evaluation = push(snapshot, deployment, now=context.now, ids=context.ids)
        return write(
            DeploymentStatusUpdateRequest(deployment_update=pause),
            AllocUpdateDesiredTransition(allocs=stops, evals=(evaluation,)),
        )
