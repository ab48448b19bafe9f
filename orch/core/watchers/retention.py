"""The terminal records that a scheduler or a job's cause still needs, which garbage collection keeps (R-745)."""

from __future__ import annotations

from typing import final

from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.endpoint_releases import endpoint_releases, is_replica_of, latest_release
from orch.core.state.workloads.job_history import awaited_allocs
from orch.core.watchers.rollout import is_healthy, is_unhealthy
from orch.core.watchers.successors import may_still_run
from orch.model.allocs.alloc import COMPLETE, FAILED, LOST, RUN, Allocation
from orch.model.allocs.gang import is_on_node
from orch.model.allocs.slots import holders
from orch.model.jobs.job import BATCH, DEAD, SERVICE, SYSBATCH, SYSTEM, Job
from orch.model.jobs.releases import JobRelease
from orch.model.nodes.node import READY
from orch.model.scheduling import deployment as deployments
from orch.model.scheduling.deployment import Deployment


@final
class Retention:
    """Answers for one snapshot. A job's slots are computed once, since many evaluations share the job."""

    def __init__(self, snapshot: Snapshot) -> None:
        self._snapshot = snapshot
        self._holders: dict[tuple[str, str], frozenset[str]] = {}
        self._witnesses: dict[tuple[str, str], frozenset[str]] = {}
        self._awaited: dict[tuple[str, str], frozenset[str]] = {}
        self._latest_releases: dict[tuple[str, str], JobRelease] = {}

    def keeps_alloc(self, alloc: Allocation, job: Job | None) -> bool:
        """Whether a decision about the allocation's slot would change without the allocation, or a log be lost."""
        if may_still_run(self._snapshot, alloc) or self._sets_deadline(alloc) or self._has_awaited_logs(alloc):
            return True
        node = self._snapshot.node(alloc.node_id)
        if is_on_node(alloc) and node is not None and node.status == READY:  # it holds capacity until its node reports
            return True
        if job is not None and self._explains_release(alloc, job):
            return True
        if job is None or job.stop or alloc.next_allocation or alloc.job_create_index != job.create_index:
            return False
        if alloc.client_status == LOST and self._has_followup(alloc):  # its node may not have stopped it yet
            return True
        if job.type == SERVICE and alloc.client_status == FAILED and alloc.desired_status == RUN:
            return True  # without the allocation, the slot would get attempts beyond its reschedule policy
        return self._is_history_needed(alloc, job) and alloc.id in self._holder_ids(job)

    def keeps_deployment(self, deployment: Deployment) -> bool:
        """Whether the deployment is the record that the latest rollout has failed, or that a system job has had one."""
        key = (deployment.namespace, deployment.job_id)
        job = self._snapshot.job(*key)
        if job is None or job.stop or (deployment.status != deployments.FAILED and job.type != SYSTEM):
            return False
        return self._snapshot.latest_deployment(*key) is deployment

    def _is_history_needed(self, alloc: Allocation, job: Job) -> bool:
        """Whether the slot's last allocation shows finished work, that a version has run, or what was admitted."""
        if job.type == BATCH:
            return alloc.job_version == job.version or (alloc.client_status == COMPLETE and job.status != DEAD)
        if job.type == SYSTEM and self._snapshot.node(alloc.node_id) is None:
            return self._is_unproven(job) and alloc.id in self._witness_ids(job)
        if job.type == SYSBATCH:  # even a deleted node may return with its ID
            return True
        group = job.group(alloc.task_group)
        if job.type == SERVICE and job.version and group is not None and (not group.update or group.update.is_empty):
            return alloc.index < group.count  # without deployments, only the slot shows what it has run
        if alloc.task_group in job.rejected_groups:
            return True
        if job.type == SERVICE and job.stable:
            return alloc.job_version == job.version
        deployment = self._snapshot.latest_deployment(job.namespace, job.id)
        return deployment is not None and (deployment.is_active or deployment.status == deployments.FAILED)

    def _explains_release(self, alloc: Allocation, job: Job) -> bool:
        """Whether the allocation is a replica that says why an endpoint's latest release has failed."""
        if job.endpoint is None or job.stop or not is_unhealthy(alloc):
            return False
        key = (job.namespace, job.id)
        if key not in self._latest_releases:
            self._latest_releases[key] = latest_release(endpoint_releases(self._snapshot, job))
        return is_replica_of(alloc, self._latest_releases[key])

    def _is_unproven(self, job: Job) -> bool:
        """Whether the job has deployments, and its current version is not stable."""
        return not job.stable and self._snapshot.latest_deployment(job.namespace, job.id) is not None

    def _sets_deadline(self, alloc: Allocation) -> bool:
        """An active deployment's deadline counts from the end of a healthy allocation (R-768)."""
        deployment = self._snapshot.deployment(alloc.deployment_id)
        if deployment is None or not deployment.is_undecided or not is_healthy(alloc):
            return False
        return deployment.is_active or self.keeps_deployment(deployment)

    def _has_awaited_logs(self, alloc: Allocation) -> bool:
        key = (alloc.namespace, alloc.job_id)
        if key not in self._awaited:
            job = self._snapshot.job(*key)
            self._awaited[key] = frozenset() if job is None else awaited_allocs(self._snapshot, job)
        return alloc.id in self._awaited[key]

    def _has_followup(self, alloc: Allocation) -> bool:
        followup = self._snapshot.eval(alloc.followup_eval_id)
        return followup is not None and not followup.is_terminal

    def _holder_ids(self, job: Job) -> frozenset[str]:
        key = (job.namespace, job.id)
        if key not in self._holders:
            slots = holders(self._snapshot.allocs_by_job(*key), job)
            self._holders[key] = frozenset(alloc.id for alloc in slots.values())
        return self._holders[key]

    def _witness_ids(self, job: Job) -> frozenset[str]:
        """Of the slots on deleted nodes, one for each version and health: repair uses releases that have had a slot."""
        key = (job.namespace, job.id)
        if key not in self._witnesses:
            witnesses = {
                (alloc.task_group, alloc.job_version, is_unhealthy(alloc)): alloc.id
                for alloc in holders(self._snapshot.allocs_by_job(*key), job).values()
                if self._snapshot.node(alloc.node_id) is None
            }
            self._witnesses[key] = frozenset(witnesses.values())
        return self._witnesses[key]
