"""Read access to the state at one index."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final, NoReturn, cast

from msgspec.structs import replace

from orch.core.state.rows.tables import Rules, Tables
from orch.core.state.workloads.job_changes import ChangedJobs
from orch.core.state.workloads.progress import JobProgress
from orch.model.allocs.alloc import Allocation
from orch.model.command_base import IdempotencyRecord
from orch.model.jobs.history import AutopilotConfig, JobSubmission, JobSummary, LaunchRecord, ScalingHistory
from orch.model.jobs.holds import JobDependency, JobHold
from orch.model.jobs.job import Job
from orch.model.jobs.job_history import JobHistory
from orch.model.jobs.policies import ScalingPolicy
from orch.model.jobs.service import ServiceRegistration
from orch.model.levels import TLS_LEVEL
from orch.model.nodes.node import Node, NodePool
from orch.model.run_data.named_data import DataName, DataVersion
from orch.model.run_data.segments import Segment
from orch.model.run_data.stored import Chunk, DataRecord, Owner
from orch.model.scheduling.deployment import Deployment
from orch.model.scheduling.evaluation import Evaluation, SchedulerConfig
from orch.model.serving.endpoints import EndpointToken
from orch.model.tenants.quota import Amounts, PurgedAlloc, QuotaSpec
from orch.model.tenants.security import (
    ACLAuthMethod,
    ACLBindingRule,
    ACLPolicy,
    ACLRole,
    ACLToken,
    Namespace,
    OneTimeToken,
    RootKey,
    StoredVariable,
)
from orch.model.tenants.usage import DailyUsage, NamespaceUsage
from orch.model.values import HOUR
from orch.model.volumes.volume import CSIPlugin, CSIVolume, HostVolume, HostVolumeClaim


class _Outdated:
    """Replaces the tables of a stale snapshot."""

    def __getattr__(self, name: str) -> NoReturn:
        raise AssertionError(
            "this snapshot is outdated because the state has changed: call store.snapshot() again, "
            "or keep a store.copy() to keep reading while commands are applied"
        )


OUTDATED: Final[Any] = _Outdated()


class Snapshot:
    """A read view of the state at `index`, valid until the next command is applied.

    A missing object is None. Collections are in insertion order unless a method documents another order.
    """

    __slots__ = ("_tables", "index")

    def __init__(self, tables: Tables, index: int) -> None:
        self._tables = tables
        self.index = index

    def expire(self) -> None:
        """Invalidate the snapshot. The store calls this before it writes."""
        self._tables = OUTDATED

    # --- indexes, for blocking queries ---

    def table_index(self, *tables: str) -> int:
        """Log index of the last write to any of the tables, by Nomad's names; without names, to any at all."""
        every = self._tables.all
        return max(every[name].modified for name in tables or every)

    def job_allocs_index(self, namespace: str, job_id: str) -> int:
        """Log index of the last write to any allocation of the job."""
        return self._tables.allocs_by_job.modified((namespace, job_id))

    def node_allocs_index(self, node_id: str) -> int:
        """Log index of the last write to any allocation of the node."""
        return self._tables.allocs_by_node.modified(node_id)

    def service_index(self, namespace: str, name: str) -> int:
        """Log index of the last write to any instance of the service."""
        return self._tables.services_by_name.modified((namespace, name))

    def job_evals_index(self, namespace: str, job_id: str) -> int:
        """Log index of the last write to any evaluation of the job."""
        return self._tables.evals_by_job.modified((namespace, job_id))

    def job_deployments_index(self, namespace: str, job_id: str) -> int:
        """Log index of the last write to any deployment of the job."""
        return self._tables.deployments_by_job.modified((namespace, job_id))

    # --- nodes ---

    def node(self, node_id: str) -> Node | None:
        return self._tables.nodes.rows.get(node_id)

    def nodes(self) -> Iterator[Node]:
        return iter(self._tables.nodes.rows.values())

    def node_count(self) -> int:
        return len(self._tables.nodes.rows)

    def nodes_by_pool(self, name: str) -> tuple[Node, ...]:
        """The nodes of one pool, sorted by ID; the pool `all` contains every node."""
        found = tuple(self.nodes()) if name == "all" else self._tables.nodes_by_pool.find(name)
        return tuple(sorted(found, key=lambda node: node.id))

    def node_pool(self, name: str) -> NodePool | None:
        return self._tables.node_pools.rows.get(name)

    def node_pools(self) -> Iterator[NodePool]:
        return iter(self._tables.node_pools.rows.values())

    # --- jobs ---

    def job(self, namespace: str, job_id: str) -> Job | None:
        return self._tables.jobs.rows.get((namespace, job_id))

    def jobs(self, namespace: str | None = None) -> Iterator[Job]:
        """All jobs, or those of one namespace."""
        rows = self._tables.jobs.rows.values()
        return iter(rows) if namespace is None else (job for job in rows if job.namespace == namespace)

    def changed_jobs(self) -> tuple[ChangedJobs, ...]:
        """For each namespace, the jobs that have changed since they were acknowledged. Only on the store's thread."""
        return self._tables.job_changes.read()

    def system_jobs(self) -> tuple[Job, ...]:
        """The system jobs that are not stopped."""
        return self._tables.system_jobs.find(True)

    def described_jobs(self) -> tuple[Job, ...]:
        """The jobs with a status description, which says why a job waits or why it will never start."""
        return self._tables.described_jobs.find(True)

    def endpoints(self) -> tuple[Job, ...]:
        """The jobs that are endpoints, even if stopped."""
        return self._tables.endpoints.find(True)

    def endpoint_tokens(self, namespace: str, job_id: str) -> tuple[EndpointToken, ...]:
        """The tokens that may call an endpoint."""
        return self._tables.tokens_by_endpoint.find((namespace, job_id))

    def jobs_by_parent(self, namespace: str, job_id: str) -> tuple[Job, ...]:
        """The children of a periodic or parameterized job."""
        return self._tables.jobs_by_parent.find((namespace, job_id))

    def jobs_below(self, namespace: str, job_id: str) -> tuple[Job, ...]:
        """The jobs that have this ID among their parent runs, in no fixed order."""
        return tuple(self._tables.jobs_below.find((namespace, job_id)))

    def owned_runs(self, namespace: str) -> tuple[Job, ...]:
        """The unfinished runs that may act for their owners."""
        return self._tables.owned_runs.find(namespace)

    def dispatched_job(self, namespace: str, job_id: str, token: str) -> Job | None:
        """The child of a parameterized job that was dispatched with this idempotency token."""
        return next(iter(self._tables.jobs_by_token.find((namespace, job_id, token))), None) if token else None

    def job_version(self, namespace: str, job_id: str, version: int) -> Job | None:
        """That job version, if it is retained."""
        return next((job for job in self.job_versions(namespace, job_id) if job.version == version), None)

    def job_versions(self, namespace: str, job_id: str) -> tuple[Job, ...]:
        """All retained versions, newest first."""
        return self._tables.job_version.rows.get((namespace, job_id), ())

    def job_of(self, alloc: Allocation) -> Job | None:
        """The job version that an allocation was placed with, even if it was pruned from the job's history."""
        key = (alloc.namespace, alloc.job_id)
        job = self._tables.jobs.rows.get(key)
        if job is not None and job.version == alloc.job_version:
            return job
        return self.job_version(*key, alloc.job_version) or self._tables.kept_version.rows.get(
            (*key, alloc.job_version)
        )

    def kept_versions(self, namespace: str, job_id: str) -> tuple[Job, ...]:
        """Versions that are retained only because allocations refer to them."""
        return self._tables.kept_by_job.find((namespace, job_id))

    def job_hold(self, namespace: str, job_id: str) -> JobHold | None:
        return self._tables.job_holds.rows.get((namespace, job_id))

    def dependants(self, namespace: str, job_id: str) -> tuple[JobDependency, ...]:
        """A record for each job that waits for this job."""
        return self._tables.dependants.find((namespace, job_id))

    def slot_queue(self, namespace: str, parent_id: str) -> tuple[JobHold, ...]:
        """The dispatched jobs that wait only for the parent's `max_parallel`."""
        return self._tables.slot_queue.find((namespace, parent_id))

    def slot_queue_length(self, namespace: str, parent_id: str) -> int:
        return self._tables.slot_queue.count((namespace, parent_id))

    def admitted_count(self, namespace: str, parent_id: str) -> int:
        """The number of dispatched jobs that are neither held nor dead."""
        key = (namespace, parent_id)
        return self._tables.live_children.count(key) - self._tables.held_children.count(key)

    def job_summary(self, namespace: str, job_id: str) -> JobSummary | None:
        return self._tables.job_summary.rows.get((namespace, job_id))

    def job_submission(self, namespace: str, job_id: str, version: int) -> JobSubmission | None:
        stored = self._tables.job_submission.rows.get((namespace, job_id, version))
        return None if stored is None else stored.submission

    def periodic_launch(self, namespace: str, job_id: str) -> LaunchRecord | None:
        return self._tables.periodic_launch.rows.get((namespace, job_id))

    def scaling_events(self, namespace: str, job_id: str) -> ScalingHistory | None:
        return self._tables.scaling_event.rows.get((namespace, job_id))

    def scaling_policies(self) -> Iterator[ScalingPolicy]:
        return iter(self._tables.scaling_policy.rows.values())

    def scaling_policies_by_job(self, namespace: str, job_id: str) -> tuple[ScalingPolicy, ...]:
        return self._tables.policies_by_job.find((namespace, job_id))

    # --- evaluations, allocations, deployments ---

    def eval(self, eval_id: str) -> Evaluation | None:
        return self._tables.evals.rows.get(eval_id)

    def evals(self) -> Iterator[Evaluation]:
        return iter(self._tables.evals.rows.values())

    def evals_by_job(self, namespace: str, job_id: str) -> tuple[Evaluation, ...]:
        return self._tables.evals_by_job.find((namespace, job_id))

    def blocked_evals_by_job(self, namespace: str, job_id: str) -> tuple[Evaluation, ...]:
        """The job's blocked evaluations."""
        return self._tables.blocked_evals_by_job.find((namespace, job_id))

    def blocked_jobs(self) -> Iterator[tuple[str, str]]:
        """The namespace and ID of each job that has a blocked evaluation."""
        return self._tables.blocked_evals_by_job.values()

    def reserving_jobs(self) -> Iterator[tuple[str, str]]:
        """The blocked jobs for which a scheduler proposed a reservation, or chose workers that give way."""
        return self._tables.reserving_evals_by_job.values()

    def eval_count(self, namespace: str, job_id: str) -> int:
        """How many evaluations the job has."""
        return self._tables.evals_by_job.count((namespace, job_id))

    def live_eval_count(self, namespace: str, job_id: str) -> int:
        """The number of the job's non-terminal evaluations."""
        return self._tables.live_evals_by_job.count((namespace, job_id))

    def live_alloc_count(self, namespace: str, job_id: str) -> int:
        """The number of the job's non-terminal allocations."""
        return self._tables.live_allocs_by_job.count((namespace, job_id))

    def waiting_alloc_count(self, followup_eval_id: str) -> int:
        """The number of non-terminal allocations that have this follow-up evaluation."""
        return self._tables.live_by_followup.count(followup_eval_id)

    def alloc(self, alloc_id: str) -> Allocation | None:
        return self._tables.allocs.rows.get(alloc_id)

    def allocs(self) -> Iterator[Allocation]:
        return iter(self._tables.allocs.rows.values())

    def allocs_by_job(self, namespace: str, job_id: str, any_create_index: bool = True) -> tuple[Allocation, ...]:
        """The job's allocations; without `any_create_index`, only those with the job's current create index (R-806)."""
        found = self._tables.allocs_by_job.find((namespace, job_id))
        if any_create_index or not found:
            return found
        job = self.job(namespace, job_id)
        if job is None:
            return found
        return tuple(alloc for alloc in found if alloc.job_create_index == job.create_index)

    def job_progress(self, namespace: str, job_id: str) -> JobProgress:
        """The job's open allocations and settled slots. Only for the store's own snapshot, on its thread."""
        return self._tables.job_progress.of((namespace, job_id))

    def allocs_by_node(self, node_id: str) -> tuple[Allocation, ...]:
        return self._tables.allocs_by_node.find(node_id)

    def present_allocs(self, node_id: str) -> list[Allocation]:
        """The node's allocations that are not client-terminal. Only on the store's thread."""
        return self._tables.node_allocs.present(node_id)

    def changed_allocs(self, node_id: str, since: int) -> list[Allocation]:
        """The node's allocations that were modified after an index. Only on the store's thread."""
        return self._tables.node_allocs.changed(node_id, since)

    def has_stopping_allocs(self, namespace: str, job_id: str, name: str) -> bool:
        key = (namespace, job_id, name)
        return bool(self._tables.stopping_by_name.count(key) or self._tables.purged_by_name.count(key))

    def stopping_allocs(self, namespace: str, job_id: str, name: str) -> tuple[Allocation, ...]:
        """The allocations of this name that the servers have stopped or purged, and whose end no node has reported."""
        key = (namespace, job_id, name)
        return (*self._tables.stopping_by_name.find(key), *(row.alloc for row in self._tables.purged_by_name.find(key)))

    def allocs_by_eval(self, eval_id: str) -> tuple[Allocation, ...]:
        """Allocations that were placed or last updated by the evaluation, oldest first."""
        return _oldest_first(self._tables.allocs_by_eval.find(eval_id))

    def allocs_by_deployment(self, deployment_id: str) -> tuple[Allocation, ...]:
        """Allocations that are part of the deployment, oldest first."""
        return _oldest_first(self._tables.allocs_by_deployment.find(deployment_id))

    def deployment(self, deployment_id: str) -> Deployment | None:
        return self._tables.deployment.rows.get(deployment_id)

    def deployments(self) -> Iterator[Deployment]:
        return iter(self._tables.deployment.rows.values())

    def deployments_by_job(self, namespace: str, job_id: str) -> tuple[Deployment, ...]:
        return self._tables.deployments_by_job.find((namespace, job_id))

    def latest_deployment(self, namespace: str, job_id: str) -> Deployment | None:
        """The job's newest deployment by create index."""
        found = self.deployments_by_job(namespace, job_id)
        return max(found, key=lambda deployment: deployment.create_index, default=None)

    # --- services ---

    def services(self, namespace: str | None = None) -> Iterator[ServiceRegistration]:
        """All running service instances, or those of one namespace."""
        rows = self._tables.service_registrations.rows.values()
        return iter(rows) if namespace is None else (row for row in rows if row.namespace == namespace)

    def service(self, namespace: str, service_id: str) -> ServiceRegistration | None:
        return self._tables.service_registrations.rows.get((namespace, service_id))

    def services_by_name(self, namespace: str, name: str) -> tuple[ServiceRegistration, ...]:
        return self._tables.services_by_name.find((namespace, name))

    def services_by_alloc(self, alloc_id: str) -> tuple[ServiceRegistration, ...]:
        return self._tables.services_by_alloc.find(alloc_id)

    def services_by_node(self, node_id: str) -> tuple[ServiceRegistration, ...]:
        return self._tables.services_by_node.find(node_id)

    # --- volumes ---

    def host_volume(self, namespace: str, volume_id: str) -> HostVolume | None:
        return self._tables.host_volumes.rows.get((namespace, volume_id))

    def host_volumes(self) -> Iterator[HostVolume]:
        return iter(self._tables.host_volumes.rows.values())

    def host_volumes_by_node(self, node_id: str) -> tuple[HostVolume, ...]:
        return self._tables.host_volumes_by_node.find(node_id)

    def host_volume_claims(self, namespace: str, job_id: str) -> tuple[HostVolumeClaim, ...]:
        """The job's claims on sticky volumes."""
        return self._tables.claims_by_job.find((namespace, job_id))

    def csi_volume(self, namespace: str, volume_id: str) -> CSIVolume | None:
        """A CSI volume with the health of its plugin."""
        volume = self._tables.csi_volumes.rows.get((namespace, volume_id))
        return None if volume is None else self._with_health(volume)

    def csi_volumes(self) -> Iterator[CSIVolume]:
        """All CSI volumes with the health of their plugins."""
        return map(self._with_health, self._tables.csi_volumes.rows.values())

    def _with_health(self, volume: CSIVolume) -> CSIVolume:
        plugin = self.csi_plugin(volume.plugin_id) or CSIPlugin()
        is_reachable = plugin.nodes_healthy > 0 and (plugin.controllers_healthy > 0 or not plugin.controller_required)
        return replace(
            volume,
            schedulable=is_reachable,
            nodes_healthy=plugin.nodes_healthy,
            controller_required=plugin.controller_required,
            controllers_healthy=plugin.controllers_healthy,
        )

    def csi_plugin(self, plugin_id: str) -> CSIPlugin | None:
        return self._tables.csi_plugins.rows.get(plugin_id)

    def csi_plugins(self) -> Iterator[CSIPlugin]:
        return iter(self._tables.csi_plugins.rows.values())

    # --- run data and job histories ---

    def data_records(self, owner: Owner) -> tuple[DataRecord, ...]:
        """The run data of one job."""
        return self._tables.records_by_owner.find(owner)

    def data_names(self, namespace: str) -> tuple[DataName, ...]:
        """The names that have versions."""
        return self._tables.names_by_namespace.find(namespace)

    def versions_published_by(self, namespace: str, job_id: str) -> tuple[DataVersion, ...]:
        """The versions of named data that any job with this ID has published."""
        return self._tables.versions_by_job.find((namespace, job_id))

    def versions_made_from(self, namespace: str, source: str) -> list[DataVersion]:
        """The namespace's versions of named data that have this pinned source among their inputs."""
        return self._tables.versions_by_input.find((namespace, source))

    def unfinished_chunks(self, space: str) -> tuple[Chunk, ...]:
        return self._tables.unfinished_chunks.find(space)

    def unfinished_bytes(self, space: str) -> int:
        return self._tables.unfinished_bytes.total(space) + self._tables.unfinished_member_bytes.total(space)

    def data_segments(self, space: str) -> tuple[Segment, ...]:
        return self._tables.segments_by_space.find(space)

    def restored_segments(self, space: str) -> tuple[Segment, ...]:
        return self._tables.restored_segments.find(space)

    def job_histories(self, namespace: str, job_id: str) -> tuple[JobHistory, ...]:
        return self._tables.history_by_job.find((namespace, job_id))

    def kept_histories(self, namespace: str) -> tuple[JobHistory, ...]:
        return self._tables.kept_histories.find(namespace)

    def lost_histories(self) -> tuple[JobHistory, ...]:
        """The histories that record a loss."""
        return self._tables.lost_histories.find(True)

    def unarchived_histories(self) -> tuple[JobHistory, ...]:
        """The histories with a piece that awaits the archive."""
        return self._tables.unarchived_histories.find(True)

    def results_until(self, time: int) -> Iterator[JobHistory]:
        """The histories with a result, on the servers or in the archive, whose last update is not after `time`."""
        index = self._tables.results_by_hour
        rows = (row for end in index.values() if end - HOUR <= time for row in index.find(end))
        return (row for row in rows if row.updated_at <= time)

    def output_bytes(self, namespace: str) -> int:
        return self._tables.output_bytes.total(namespace)

    def has_generation(self, owner: Owner, slot: str) -> bool:
        return bool(self._tables.records_by_slot.find((owner, slot)))

    # --- ACL objects ---

    def acl_policy(self, name: str) -> ACLPolicy | None:
        return self._tables.acl_policy.rows.get(name)

    def acl_policies(self) -> Iterator[ACLPolicy]:
        return iter(self._tables.acl_policy.rows.values())

    def acl_token(self, accessor_id: str) -> ACLToken | None:
        return self._tables.acl_token.rows.get(accessor_id)

    def acl_token_by_secret(self, secret_id: str) -> ACLToken | None:
        return next(iter(self._tables.tokens_by_secret.find(secret_id)), None)

    def acl_tokens(self) -> Iterator[ACLToken]:
        return iter(self._tables.acl_token.rows.values())

    def acl_bootstrap_index(self) -> int:
        """The index at which the first token was created; 0 before bootstrap."""
        done = self._tables.acl_token_bootstrap.rows.get("done")
        return 0 if done is None else done.create_index

    def acl_role(self, role_id: str) -> ACLRole | None:
        return self._tables.acl_roles.rows.get(role_id)

    def acl_role_by_name(self, name: str) -> ACLRole | None:
        return next(iter(self._tables.roles_by_name.find(name)), None)

    def acl_roles(self) -> Iterator[ACLRole]:
        return iter(self._tables.acl_roles.rows.values())

    def acl_auth_method(self, name: str) -> ACLAuthMethod | None:
        return self._tables.acl_auth_methods.rows.get(name)

    def acl_auth_methods(self) -> Iterator[ACLAuthMethod]:
        return iter(self._tables.acl_auth_methods.rows.values())

    def acl_binding_rule(self, rule_id: str) -> ACLBindingRule | None:
        return self._tables.acl_binding_rules.rows.get(rule_id)

    def acl_binding_rules(self) -> Iterator[ACLBindingRule]:
        return iter(self._tables.acl_binding_rules.rows.values())

    def acl_binding_rules_by_method(self, name: str) -> tuple[ACLBindingRule, ...]:
        return self._tables.rules_by_method.find(name)

    def one_time_tokens(self) -> Iterator[OneTimeToken]:
        return iter(self._tables.one_time_token.rows.values())

    # --- cluster-wide records ---

    def scheduler_config(self) -> SchedulerConfig | None:
        """None until a configuration is stored."""
        return self._tables.scheduler_config.rows.get("config")

    @property
    def cluster_id(self) -> str:
        """The cluster's ID; empty until it is created."""
        found = self._tables.cluster_meta.rows.get("cluster")
        return "" if found is None else found.cluster_id

    @property
    def level(self) -> int:
        """The active feature level."""
        identity = self._tables.cluster_meta.rows.get("cluster")
        return self._tables.unnamed_level if identity is None else identity.level

    def had_tls_at(self, index: int) -> bool:
        """Whether the cluster had reached `TLS_LEVEL` before this index."""
        identity = self._tables.cluster_meta.rows.get("cluster")
        return identity is not None and identity.level >= TLS_LEVEL and index > identity.tls_index

    @property
    def old_rules(self) -> Rules:
        """What `rule` replaces."""
        return self._tables.old_rules

    def rule[F: Callable[..., Any]](self, function: F) -> F:
        """The function, or its old form while the log of an old feature level is replayed."""
        return cast("F", self._tables.old_rules.get(function, function))

    def namespace(self, name: str) -> Namespace | None:
        return self._tables.namespaces.rows.get(name)

    def namespaces(self) -> Iterator[Namespace]:
        return iter(self._tables.namespaces.rows.values())

    def namespaces_by_quota(self, quota: str) -> tuple[Namespace, ...]:
        return self._tables.namespaces_by_quota.find(quota)

    def quota(self, name: str) -> QuotaSpec | None:
        return self._tables.quota_specs.rows.get(name)

    def quotas(self) -> Iterator[QuotaSpec]:
        return iter(self._tables.quota_specs.rows.values())

    def reserved(self, namespace: str) -> Amounts:
        """What the namespace's allocations hold together, including those that are stopping."""
        return self._tables.reservations.of(namespace)

    def stopping(self, namespace: str, job_id: str | None = None) -> Amounts:
        """What the stopping allocations of a namespace, or of one of its jobs, still hold."""
        return self._tables.reservations.stopping(namespace, job_id)

    def purged_allocs(self) -> Mapping[str, Mapping[str, PurgedAlloc]]:
        """The allocations of purged jobs that their nodes have not released, by node and ID."""
        return self._tables.reservations.purged

    def namespace_usage(self, namespace: str) -> NamespaceUsage | None:
        """The stored account; `quotas.usage_now` extends it to the present."""
        return self._tables.namespace_usage.rows.get(namespace)

    def daily_usage(self, namespace: str) -> tuple[DailyUsage, ...]:
        """The stored daily totals; `quotas.usage_by_day` adds the days since the account's last update."""
        return self._tables.days_by_namespace.find(namespace)

    def variable(self, namespace: str, path: str) -> StoredVariable | None:
        return self._tables.variables.rows.get((namespace, path))

    def variables(self, namespace: str | None = None) -> Iterator[StoredVariable]:
        """All variables, or those of one namespace."""
        rows = self._tables.variables.rows.values()
        return iter(rows) if namespace is None else (row for row in rows if row.namespace == namespace)

    def root_key(self, key_id: str) -> RootKey | None:
        return self._tables.root_keys.rows.get(key_id)

    def root_keys(self) -> Iterator[RootKey]:
        return iter(self._tables.root_keys.rows.values())

    def autopilot_config(self) -> AutopilotConfig | None:
        """None until a configuration is stored."""
        return self._tables.autopilot_config.rows.get("config")

    def receipt(self, request_id: str) -> IdempotencyRecord | None:
        """The idempotency record of a recent request."""
        return next(iter(self._tables.receipts_by_request.find(request_id)), None)

    # --- whole tables ---

    def table_names(self) -> tuple[str, ...]:
        """Nomad's names of all tables."""
        return tuple(self._tables.all)

    def rows(self, table: str) -> Mapping[Any, Any]:
        """A whole table by its Nomad name, for exports and tests."""
        return self._tables.all[table].rows


def _oldest_first(allocs: tuple[Allocation, ...]) -> tuple[Allocation, ...]:
    return tuple(sorted(allocs, key=lambda alloc: (alloc.create_index, alloc.id)))
