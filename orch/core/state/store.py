"""The state store's only writer: applies a command and returns its events."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final, final

from msgspec.structs import replace

from orch.core.state import notifications
from orch.core.state.apply import access as apply_access
from orch.core.state.apply import (
    allocs,
    cluster,
    deployments,
    evals,
    holds,
    jobs,
    nodes,
    plans,
    publications,
    quotas,
    run_data,
    security,
)
from orch.core.state.apply import csi as apply_csi
from orch.core.state.apply import federation as apply_federation
from orch.core.state.apply import multiregion as apply_multiregion
from orch.core.state.apply import named_data as apply_named
from orch.core.state.apply import segments as apply_segments
from orch.core.state.events import Events, events_of
from orch.core.state.invariants import check_state
from orch.core.state.results import result_of
from orch.core.state.rows.changes import IN_VIEWS, ChangeLog, mark_of, view_delta, view_parts
from orch.core.state.rows.holding import Hold
from orch.core.state.rows.tables import Tables
from orch.core.state.snapshot import Snapshot
from orch.core.state.snapshots import restoring
from orch.core.state.tenants.accounting import account
from orch.core.state.tenants.quota_starts import release_starts
from orch.core.state.workloads import endpoints, job_history
from orch.core.state.workloads.purged_allocs import release_purged
from orch.formats.state.replay import rules_at
from orch.model import command as commands
from orch.model.command import Event
from orch.model.command_base import Command, Together
from orch.model.encoding.codec import parts_of
from orch.model.errors import UserError
from orch.model.levels import FORMAT_VERSION
from orch.model.nodes.node import NodePool
from orch.model.regions import federation, multiregion
from orch.model.run_data import named_data, segments, stored
from orch.model.scheduling.bundle import ViewDelta
from orch.model.serving.endpoints import EndpointTokenCreate, EndpointTokenDelete
from orch.model.tenants.security import Namespace

HANDLERS: Final[Mapping[type[Command], Callable[..., None]]] = {
    commands.NodeRegister: nodes.register_node,
    commands.NodeDeregister: nodes.deregister_node,
    commands.NodeBatchDeregister: nodes.deregister_nodes,
    commands.NodeUpdateStatus: nodes.update_status,
    commands.NodeUpdateDrain: nodes.update_drain,
    commands.BatchNodeUpdateDrain: nodes.complete_drains,
    commands.NodeUpdateEligibility: nodes.update_eligibility,
    commands.UpsertNodeEvents: nodes.record_events,
    commands.NodePoolUpsert: nodes.upsert_pools,
    commands.NodePoolDelete: nodes.delete_pools,
    commands.JobRegister: jobs.register_job,
    commands.JobDeregister: jobs.deregister_job,
    commands.JobBatchDeregister: jobs.deregister_jobs,
    commands.JobStability: jobs.mark_stability,
    commands.JobVersionTagUpdate: jobs.tag_version,
    commands.ScalingEventRegister: jobs.record_scaling,
    commands.ReconcileJobSummaries: jobs.recount_summaries,
    commands.PeriodicLaunch: jobs.record_launch,
    commands.EvalUpdate: evals.update_evals,
    commands.EvalDelete: evals.delete_evals,
    commands.AllocClientUpdate: allocs.update_from_client,
    commands.AllocUpdateDesiredTransition: allocs.update_transitions,
    commands.ApplyPlanResults: plans.apply_plan,
    commands.DeploymentStatusUpdateRequest: deployments.update_status,
    commands.DeploymentPromote: deployments.promote,
    commands.DeploymentAllocHealth: deployments.set_health,
    commands.DeploymentDelete: deployments.delete_deployments,
    commands.SchedulerConfigUpdate: cluster.update_config,
    commands.ClusterMetadata: cluster.record_cluster,
    commands.NamespaceUpsert: cluster.upsert_namespaces,
    commands.NamespaceDelete: cluster.delete_namespaces,
    commands.ServiceRegistrationUpsert: cluster.upsert_services,
    commands.ServiceRegistrationDeleteByID: cluster.delete_service,
    commands.ServiceRegistrationDeleteByNodeID: cluster.delete_node_services,
    commands.HostVolumeRegister: cluster.register_volume,
    commands.HostVolumeDelete: cluster.delete_volume,
    commands.VarApplyState: security.apply_variable,
    commands.ACLPolicyUpsert: security.upsert_policies,
    commands.ACLPolicyDelete: security.delete_policies,
    commands.ACLTokenUpsert: security.upsert_tokens,
    commands.ACLTokenDelete: security.delete_tokens,
    commands.ACLTokenBootstrap: apply_access.bootstrap,
    commands.ACLRolesUpsert: apply_access.upsert_roles,
    commands.ACLRolesDelete: apply_access.delete_roles,
    commands.ACLAuthMethodsUpsert: apply_access.upsert_auth_methods,
    commands.ACLAuthMethodsDelete: apply_access.delete_auth_methods,
    commands.ACLBindingRulesUpsert: apply_access.upsert_binding_rules,
    commands.ACLBindingRulesDelete: apply_access.delete_binding_rules,
    commands.OneTimeTokenUpsert: apply_access.upsert_one_time_token,
    commands.OneTimeTokenDelete: apply_access.delete_one_time_tokens,
    commands.OneTimeTokenExpire: apply_access.expire_one_time_tokens,
    commands.RootKeyUpsert: apply_access.upsert_root_key,
    commands.RootKeyDelete: apply_access.delete_root_key,
    commands.AutopilotConfigUpdate: apply_access.update_autopilot,
    commands.HostVolumeClaimDelete: apply_access.delete_volume_claim,
    commands.CSIVolumeRegister: apply_csi.register_volumes,
    commands.CSIVolumeDeregister: apply_csi.deregister_volumes,
    commands.CSIVolumeClaim: apply_csi.claim_volume,
    commands.CSIVolumeClaimBatch: apply_csi.claim_volumes,
    commands.CSIPluginDelete: apply_csi.delete_plugin,
    commands.QuotaSpecUpsert: quotas.upsert_quotas,
    commands.QuotaSpecDelete: quotas.delete_quotas,
    commands.PurgedAllocsRelease: release_purged,
    multiregion.RegionRolloutUpsert: apply_multiregion.upsert_rollout,
    multiregion.RolloutPartUpsert: apply_multiregion.upsert_part,
    multiregion.OverflowUpsert: apply_multiregion.upsert_overflow,
    multiregion.OfferUpsert: apply_multiregion.upsert_offer,
    multiregion.JobRecordsDelete: apply_multiregion.delete_records,
    federation.RegionKeyCreate: apply_federation.create_key,
    federation.RegionsMerge: apply_federation.merge_regions,
    federation.ObjectsReplicate: apply_federation.replicate,
    federation.TokensRevoke: apply_federation.revoke_tokens,
    federation.ReplicationStop: apply_federation.stop_replication,
    commands.HistoryUpdate: job_history.update_history,
    commands.ResultKeep: job_history.keep_result,
    EndpointTokenCreate: endpoints.create_token,
    EndpointTokenDelete: endpoints.delete_token,
    commands.WebhookUpsert: notifications.upsert_webhook,
    commands.WebhookDelete: notifications.delete_webhook,
    commands.NotificationsSettle: notifications.settle_notifications,
    commands.DegradedJobsUpdate: notifications.update_degraded,
    stored.ChunksReserve: run_data.reserve_chunks,
    stored.DataCommit: run_data.commit_records,
    stored.DataSweep: run_data.sweep,
    segments.SegmentCreate: apply_segments.create_segment,
    segments.SegmentsMark: apply_segments.mark_segments,
    named_data.DataVersionCreate: apply_named.create_version,
    named_data.DataNoteUpdate: apply_named.update_note,
    named_data.DataVersionsDelete: apply_named.delete_versions,
    named_data.DataTagUpdate: apply_named.update_tag,
    named_data.DataShareUpdate: apply_named.update_share,
    commands.RestorePartUpload: restoring.keep_part,
    commands.StateRestore: restoring.end_upload,
}
"""The function that applies each type of command."""


@dataclass(frozen=True, slots=True)
class Held:
    """The state pinned at one index: each table's last write index and rows."""

    index: int
    marks: dict[str, int]
    tables: dict[str, Hold[Any, Any]]
    offset: int
    restored: int


@final
class StateStore:
    """The cluster's state. A new store has the namespace `default` and the node pools `all` and `default`.

    `level` is the feature level until a command gives the cluster its identity.
    """

    def __init__(self, level: int = FORMAT_VERSION) -> None:
        self._tables = Tables()
        self._tables.unnamed_level = level
        self._view = Snapshot(self._tables, 0)
        self._changes = ChangeLog(since=0)
        self.offset = 0
        """How far the state's index is ahead of the log's, after restoring a snapshot with higher indexes."""
        self.restored = 0
        """Index of the latest snapshot restore. Anything read before that index is stale."""
        _write_defaults(into=self._tables)
        self._select_rules()

    @property
    def index(self) -> int:
        """Index of the last command, including rejected commands: the log index plus `offset`."""
        return self._view.index

    def apply(self, index: int, command: Command) -> tuple[Event, ...]:
        """Apply the command at `index`, deterministically. Returns an event for each changed row, in order.

        Raises: UserError if the command is rejected; nothing then changed except what `error.events` lists. Any other
        exception is a bug; it also changes nothing, on every server alike, so the log can continue. A retry of a
        recently applied request changes nothing.
        """
        return tuple(self.write(index, command))

    def write(self, index: int, command: Command) -> Iterable[Event]:
        """`apply` for a caller that may not need the events."""
        assert index > self._view.index, f"index {index} was already applied: the state is at {self._view.index}"
        if isinstance(command, commands.StateRestore) and command.parts:
            self._become(self.after_restore(index, command))
            return ()
        self._view.expire()
        self._view = Snapshot(self._tables, index)
        marks = self._tables.begin(index)
        events: Iterable[Event] = ()
        try:
            if command.receipt is None:
                events = self._execute(command, index)
            elif self._view.receipt(command.receipt.request_id) is None:
                events = self._execute(command, index)
                record = replace(command.receipt, index=index, result=result_of(command, self._view))
                self._tables.receipts.put(record, quiet=True)
            self._tables.expire_receipt(index)
        except UserError as error:
            self._tables.undo(marks, everything=isinstance(command, Together))
            error.events = events_of(type(command), index, self._tables.journal.changes)
            raise
        except Exception:
            self._tables.undo(marks, everything=True)
            raise
        finally:
            self._select_rules()
            self._changes.record(index, self._tables.journal.changes)
        return events

    def _execute(self, command: Command, index: int) -> Events:
        changes = self._tables.journal.changes
        parts = []
        for part in parts_of(command):
            before = len(changes)
            self._select_rules(part)
            HANDLERS[type(part)](part, self._view, into=self._tables)
            apply_named.follow_jobs(part, self._view, before, into=self._tables)
            holds.settle(self._view, before, into=self._tables)
            release_starts(self._view, into=self._tables)
            account(part, into=self._tables)
            job_history.follow_purges(part, into=self._tables)
            publications.follow_jobs(self._view, before, into=self._tables)
            run_data.follow_jobs(part, self._view, before, into=self._tables)
            notifications.notify(self._view, before, into=self._tables)
            parts.append((type(part), changes[before:]))
        return Events(index, parts)

    def _select_rules(self, command: Command | None = None) -> None:
        self._tables.old_rules = rules_at(self._view.level, command)

    def after_restore(self, index: int, command: commands.StateRestore) -> StateStore:
        """The store that replaces this store when the uploaded snapshot is restored at `index`. Changes nothing.

        This takes seconds for a large state, and may run on another thread while this store is read. Raises: UserError
        if the upload is incomplete.
        """
        restored = restoring.read_state(command, self._view, index)
        store = StateStore.__new__(StateStore)
        store._tables = restored.tables
        store._view = Snapshot(store._tables, restored.index)
        store._changes = store._begin_changes()
        store.offset = self.offset + restored.index - index
        store.restored = restored.index
        return store

    def _become(self, other: StateStore) -> None:
        self._view.expire()
        self._tables, self._view, self._changes = other._tables, other._view, other._changes
        self.offset, self.restored = other.offset, other.restored

    def snapshot(self) -> Snapshot:
        """A read-only view of the current state; valid until the next `apply`."""
        return self._view

    def lasting(self) -> Snapshot:
        """A view that stays valid: each query reads the state at the moment of the call."""
        return Snapshot(self._tables, self.index)

    def view_delta(self, from_index: int) -> ViewDelta:
        """The changes for a scheduler whose view is at `from_index` (0 for an empty view)."""
        return view_delta(self._view, self._changes, from_index)

    def covers(self, index: int) -> bool:
        """Whether the change log still holds all changes after `index`."""
        return 0 < index <= self.index and self._changes.covers(index)

    def view_parts(self) -> Iterator[ViewDelta]:
        """The parts of a new scheduler view at the current index, readable while commands are applied."""
        held = {name: self._tables.all[name].hold().pieces(size) for name, size in IN_VIEWS.items()}
        return view_parts(self.lasting(), held, self._changes.checksum)

    def hold(self) -> Held:
        """Capture the state without copying it, so that it can be saved while commands are applied."""
        tables = self._tables.all
        return Held(
            self.index,
            {name: table.modified for name, table in tables.items()},
            {name: table.hold() for name, table in tables.items()},
            self.offset,
            self.restored,
        )

    def copy(self) -> StateStore:
        """An independent copy, for reading while this store is written."""
        index, marks, tables = self.export()
        written = {name: rows for name, rows in tables.items() if rows or marks[name]}
        return StateStore.restore(
            index, marks, written, offset=self.offset, restored=self.restored, level=self._view.level
        )

    def export(self) -> tuple[int, dict[str, int], dict[str, list[Any]]]:
        """The index, the index of each table's last write, and the rows of each table as they are now."""
        tables = self._tables.all
        return (
            self.index,
            {name: table.modified for name, table in tables.items()},
            {name: list(table.rows.values()) for name, table in tables.items()},
        )

    @classmethod
    def restore(
        cls,
        index: int,
        marks: Mapping[str, int],
        tables: Mapping[str, Iterable[Any]],
        *,
        offset: int = 0,
        restored: int = 0,
        level: int = FORMAT_VERSION,
    ) -> StateStore:
        """Rebuild a store from the result of `export`."""
        store = cls.__new__(cls)
        store._tables = Tables()
        store._tables.unnamed_level = level
        store._tables.journal.index = index
        store._view = Snapshot(store._tables, index)
        store.offset, store.restored = offset, restored
        for name, rows in tables.items():
            store._tables.all[name].fill(rows, marks.get(name, 0))
        for name, mark in marks.items():
            store._tables.all[name].modified = mark
        store._select_rules()
        store._changes = store._begin_changes()
        return store

    def _begin_changes(self) -> ChangeLog:
        """An empty change log for a restored state."""
        marks = sum(map(mark_of, self._view.nodes())) + sum(map(mark_of, self._view.allocs()))
        return ChangeLog(since=self._view.index, marks=marks)

    def validate(self) -> None:
        """Check every invariant of the state; a broken one is a bug."""
        check_state(self._tables, self._view)


def _write_defaults(*, into: Tables) -> None:
    into.namespaces.put(Namespace(name="default", description="Default shared namespace"))
    into.node_pools.put(NodePool(name="all", description="Node pool with all nodes in the cluster."))
    into.node_pools.put(NodePool(name="default", description="Default node pool."))
