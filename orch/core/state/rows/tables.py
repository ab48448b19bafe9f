"""Tables of frozen records with secondary indexes, and the journal of what one command changed."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from itertools import repeat
from operator import attrgetter
from types import MappingProxyType
from typing import Any, Final, NamedTuple, TypeVar, final

from orch.core.state.rows.holding import Hold, KeyLog
from orch.core.state.rows.indexes import Follower, Index, MultiIndex, Rows, ValueCounter, ValueSum
from orch.core.state.tenants.reservations import NodeScales, PurgedAllocs, Reservations
from orch.core.state.workloads.job_changes import JobChanges
from orch.core.state.workloads.node_allocs import NodeAllocsIndex
from orch.core.state.workloads.progress import ProgressIndex
from orch.model.allocs.alloc import Allocation
from orch.model.command_base import IdempotencyRecord
from orch.model.jobs.history import (
    AutopilotConfig,
    ClusterIdentity,
    JobSummary,
    LaunchRecord,
    RestorePart,
    ScalingHistory,
    StoredSubmission,
)
from orch.model.jobs.holds import JobDependency, JobHold, dependencies_of
from orch.model.jobs.job import DEAD, SYSTEM, Job
from orch.model.jobs.job_history import HISTORY, HistoryKey, JobHistory
from orch.model.jobs.policies import ScalingPolicy
from orch.model.jobs.service import ServiceRegistration
from orch.model.jobs.webhook import DEGRADED_JOBS, NOTIFICATIONS, WEBHOOKS, DegradedJob, Notification, Webhook
from orch.model.levels import FORMAT_VERSION
from orch.model.nodes.node import Node, NodePool
from orch.model.regions.federation import FederationState, Region, RevokedToken
from orch.model.regions.multiregion import Offer, Overflow, RegionRollout, RolloutPart
from orch.model.run_data import named_data, segments, stored
from orch.model.scheduling.deployment import Deployment
from orch.model.scheduling.evaluation import BLOCKED, Evaluation, SchedulerConfig
from orch.model.serving.endpoints import TOKENS, EndpointToken
from orch.model.tenants.quota import PurgedAlloc, QuotaSpec
from orch.model.tenants.security import (
    ACLAuthMethod,
    ACLBindingRule,
    ACLBootstrap,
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

K = TypeVar("K", bound=Hashable)
R = TypeVar("R")
V = TypeVar("V", bound=Hashable)

JobKey = tuple[str, str]
"""Namespace and id of a job."""
IDEMPOTENCY_SLOTS: Final = 1 << 15
"""How many further log entries an idempotency record is kept for.

The records form a ring by index, so every server evicts the same records without a clock.
"""


class Change(NamedTuple):
    """One row that a command wrote. `before` is None for a new row, and `after` is None for a deleted row."""

    table: Table[Any, Any]
    key: Any
    before: Any
    after: Any


def _changes(table: Table[Any, Any], *columns: Iterable[Any]) -> Iterable[Change]:
    """Changes from their keys, old rows and new rows. This skips the slow constructor of a named tuple."""
    return map(tuple.__new__, repeat(Change), zip(repeat(table), *columns))


class Journal:
    """The index of the command being applied, and the rows that it changed so far."""

    __slots__ = ("changes", "index", "kept")

    def __init__(self) -> None:
        self.index = 0
        self.changes: list[Change] = []
        self.kept = 0


@final
class Table(Rows[K, R]):
    """Records by primary key, with secondary indexes. Every write is recorded in the journal."""

    __slots__ = ("_followers", "_journal", "_keys", "key_of")

    def __init__(self, name: str, key_of: Callable[[R], K], journal: Journal) -> None:
        super().__init__(name)
        self.key_of: Final = key_of
        self._followers: list[Follower] = []
        self._journal = journal
        self._keys = KeyLog(self.rows)

    def by(self, of: Callable[[R], V | None]) -> Index[V, K, R]:
        """Add a secondary index to the table."""
        index = Index(self, of)
        self._followers.append(index)
        return index

    def by_each(self, of: Callable[[R], Sequence[V]]) -> MultiIndex[V, K, R]:
        """Add a secondary index in which a record has several values."""
        index = MultiIndex(self, of)
        self._followers.append(index)
        return index

    def tally(self, of: Callable[[R], V], counts_in: Callable[[R], bool]) -> ValueCounter[V, K, R]:
        """A new counter over this table."""
        counter = ValueCounter(self, of, counts_in)
        self._followers.append(counter)
        return counter

    def notify(self, follower: Follower) -> None:
        """Keep a custom index in step with this table."""
        self._followers.append(follower)

    def hold(self) -> Hold[K, R]:
        """Pin the current rows, so that they can be read while the table is being written."""
        return self._keys.hold()

    def check(self) -> None:
        """Assert that the indexes match the rows."""
        self._keys.check()
        for follower in self._followers:
            follower.check()

    def put(self, record: R, *, quiet: bool = False) -> None:
        """Insert or replace a record. With `quiet`, blocking queries on the table are not woken."""
        journal = self._journal
        key = self.key_of(record)
        before = self.rows.get(key)
        self._keys.before(key, before)
        self.rows[key] = record
        if not quiet:
            self.modified = journal.index
        journal.changes.append(tuple.__new__(Change, (self, key, before, record)))
        for follower in self._followers:
            follower.follow(key, before, record, journal.index)

    def put_new(self, records: Sequence[R]) -> None:
        """Insert records whose keys are all new; faster than separate `put` calls."""
        journal = self._journal
        keys = list(map(self.key_of, records))
        self._keys.before_new(keys)
        self.rows.update(zip(keys, records, strict=True))
        self.modified = journal.index
        journal.changes.extend(_changes(self, keys, repeat(None), records))
        for follower in self._followers:
            follower.add(keys, records, journal.index)

    def put_changed(self, records: Sequence[R]) -> None:
        """Replace existing records, each key at most once; faster than separate `put` calls."""
        journal, rows = self._journal, self.rows
        keys = list(map(self.key_of, records))
        earlier = [rows[key] for key in keys]
        for key, before in zip(keys, earlier, strict=True):
            self._keys.before(key, before)
        rows.update(zip(keys, records, strict=True))
        self.modified = journal.index
        journal.changes.extend(_changes(self, keys, earlier, records))
        for follower in self._followers if keys else ():
            follower.exchange(keys, earlier, records, journal.index)

    def delete(self, key: K) -> None:
        """Remove a record if it exists."""
        before = self.rows.get(key)
        if before is None:
            return
        self._remove(key, before)
        journal = self._journal
        self.modified = journal.index
        journal.changes.append(Change(self, key, before, None))
        for follower in self._followers:
            follower.follow(key, before, None, journal.index)

    def _remove(self, key: K, before: R) -> None:
        self._keys.before(key, before)
        del self.rows[key]
        self._keys.after_gone(key)

    def touch(self) -> None:
        """Bump the table's index without changing a row, which wakes blocking queries."""
        self.modified = self._journal.index

    def fill(self, records: Iterable[R], modified: int) -> None:
        """Fill this empty table with the rows of a snapshot's table."""
        self.rows.update((self.key_of(record), record) for record in records)
        self._keys.fill()
        self.modified = modified
        for follower in self._followers:
            follower.fill(modified)

    def restore(self, key: K, record: R | None) -> None:
        """Restore a row's previous value without journaling, to roll back a command."""
        current = self.rows.get(key)
        if record is not None:
            self._keys.before(key, current)
            self.rows[key] = record
        elif current is not None:
            self._remove(key, current)
        for follower in self._followers:
            follower.follow(key, current, record, self._journal.index)


Rules = Mapping[Callable[..., Any], Callable[..., Any]]
"""Functions of the state machine, each with the function that takes its place (`Snapshot.rule`)."""


class Tables:
    """All tables of one cluster. Only the functions in `apply/` write to them, through their `into` parameter."""

    unnamed_level: int = FORMAT_VERSION
    """The feature level until the cluster has its identity."""
    old_rules: Rules = MappingProxyType({})

    def __init__(self) -> None:
        journal = self.journal = Journal()
        self.nodes: Table[str, Node] = Table("nodes", attrgetter("id"), journal)
        self.node_pools: Table[str, NodePool] = Table("node_pools", attrgetter("name"), journal)
        self.jobs: Table[JobKey, Job] = Table("jobs", attrgetter("namespace", "id"), journal)
        self.job_summary: Table[JobKey, JobSummary] = Table("job_summary", attrgetter("namespace", "job_id"), journal)
        self.job_version: Table[JobKey, tuple[Job, ...]] = Table(
            "job_version", lambda r: (r[0].namespace, r[0].id), journal
        )
        self.kept_version: Table[tuple[str, str, int], Job] = Table(
            "kept_version", lambda r: (r.namespace, r.id, r.version), journal
        )
        self.job_submission: Table[tuple[str, str, int], StoredSubmission] = Table(
            "job_submission", lambda r: (r.namespace, r.job_id, r.version), journal
        )
        self.job_holds: Table[JobKey, JobHold] = Table("job_holds", attrgetter("namespace", "job_id"), journal)
        self.job_dependencies: Table[tuple[str, str, str], JobDependency] = Table(
            "job_dependencies", attrgetter("namespace", "after", "job_id"), journal
        )
        self.deployment: Table[str, Deployment] = Table("deployment", attrgetter("id"), journal)
        self.periodic_launch: Table[JobKey, LaunchRecord] = Table(
            "periodic_launch", attrgetter("namespace", "id"), journal
        )
        self.evals: Table[str, Evaluation] = Table("evals", attrgetter("id"), journal)
        self.allocs: Table[str, Allocation] = Table("allocs", attrgetter("id"), journal)
        self.scaling_policy: Table[tuple[str, ...], ScalingPolicy] = Table("scaling_policy", scaling_target, journal)
        self.scaling_event: Table[JobKey, ScalingHistory] = Table(
            "scaling_event", attrgetter("namespace", "job_id"), journal
        )
        self.csi_volumes: Table[JobKey, CSIVolume] = Table("csi_volumes", attrgetter("namespace", "id"), journal)
        self.csi_plugins: Table[str, CSIPlugin] = Table("csi_plugins", attrgetter("id"), journal)
        self.host_volumes: Table[JobKey, HostVolume] = Table("host_volumes", attrgetter("namespace", "id"), journal)
        self.task_volume: Table[str, HostVolumeClaim] = Table("task_volume", attrgetter("id"), journal)
        self.namespaces: Table[str, Namespace] = Table("namespaces", attrgetter("name"), journal)
        self.scheduler_config: Table[str, SchedulerConfig] = Table("scheduler_config", lambda _: "config", journal)
        self.cluster_meta: Table[str, ClusterIdentity] = Table("cluster_meta", lambda _: "cluster", journal)
        self.service_registrations: Table[JobKey, ServiceRegistration] = Table(
            "service_registrations", attrgetter("namespace", "id"), journal
        )
        self.variables: Table[JobKey, StoredVariable] = Table("variables", lambda r: (r.namespace, r.path), journal)
        self.acl_policy: Table[str, ACLPolicy] = Table("acl_policy", attrgetter("name"), journal)
        self.acl_token: Table[str, ACLToken] = Table("acl_token", lambda r: r.accessor_id, journal)
        self.acl_token_bootstrap: Table[str, ACLBootstrap] = Table("acl_token_bootstrap", lambda _: "done", journal)
        self.acl_roles: Table[str, ACLRole] = Table("acl_roles", attrgetter("id"), journal)
        self.acl_auth_methods: Table[str, ACLAuthMethod] = Table("acl_auth_methods", attrgetter("name"), journal)
        self.acl_binding_rules: Table[str, ACLBindingRule] = Table("acl_binding_rules", attrgetter("id"), journal)
        self.one_time_token: Table[str, OneTimeToken] = Table("one_time_token", attrgetter("accessor_id"), journal)
        self.root_keys: Table[str, RootKey] = Table("root_keys", attrgetter("key_id"), journal)
        self.autopilot_config: Table[str, AutopilotConfig] = Table("autopilot-config", lambda _: "config", journal)
        self.quota_specs: Table[str, QuotaSpec] = Table("quota_specs", attrgetter("name"), journal)
        self.namespace_usage: Table[str, NamespaceUsage] = Table("namespace_usage", attrgetter("namespace"), journal)
        self.daily_usage: Table[tuple[str, int], DailyUsage] = Table(
            "daily_usage", attrgetter("namespace", "day"), journal
        )
        self.regions: Table[str, Region] = Table("regions", attrgetter("name"), journal)
        self.federation: Table[str, FederationState] = Table("federation", lambda _: "state", journal)
        self.revoked_tokens: Table[tuple[str, int], RevokedToken] = Table("revoked_tokens", attrgetter("key"), journal)
        self.restore_parts: Table[tuple[str, int], RestorePart] = Table(
            "restore_parts", attrgetter("upload_id", "number"), journal
        )
        self.purged_allocs: Table[str, PurgedAlloc] = Table("purged_allocs", attrgetter("alloc.id"), journal)
        self._add_multiregion_tables(journal)
        self._add_history_tables(journal)
        self._add_run_data_tables(journal)
        self.receipts: Table[int, IdempotencyRecord] = Table("receipts", lambda r: r.index % IDEMPOTENCY_SLOTS, journal)
        self.all: dict[str, Table[Any, Any]] = {
            table.name: table for table in vars(self).values() if isinstance(table, Table)
        }
        self._add_indexes()
        self._add_hold_indexes()

    def _add_multiregion_tables(self, journal: Journal) -> None:
        of_job = attrgetter("namespace", "job_id")
        self.region_rollouts: Table[JobKey, RegionRollout] = Table("region_rollouts", of_job, journal)
        self.rollout_parts: Table[JobKey, RolloutPart] = Table("rollout_parts", of_job, journal)
        self.overflows: Table[JobKey, Overflow] = Table("overflows", of_job, journal)
        self.overflow_offers: Table[tuple[str, str, str], Offer] = Table(
            "overflow_offers", lambda r: (r.namespace, r.job_id, r.stamp[1]), journal
        )

    def _add_history_tables(self, journal: Journal) -> None:
        of_job = attrgetter("namespace", "job_id")
        self.job_history: Table[HistoryKey, JobHistory] = Table(HISTORY, attrgetter("key"), journal)
        self.history_by_job = self.job_history.by(of_job)
        self.kept_histories = self.job_history.by(lambda row: row.namespace if row.is_kept else None)
        self.lost_histories = self.job_history.by(lambda row: row.loss is not None)
        self.unarchived_histories = self.job_history.by(attrgetter("awaits_archive"))
        self.results_by_hour = self.job_history.by(_end_of_result_hour)
        self.output_bytes = ValueSum(self.job_history, attrgetter("namespace"), attrgetter("output_bytes"))
        self.job_history.notify(self.output_bytes)
        self.endpoint_tokens: Table[tuple[str, str, str], EndpointToken] = Table(
            TOKENS, attrgetter("namespace", "job_id", "name"), journal
        )
        self.tokens_by_endpoint = self.endpoint_tokens.by(attrgetter("namespace", "job_id"))
        self.webhooks: Table[JobKey, Webhook] = Table(WEBHOOKS, attrgetter("namespace", "name"), journal)
        self.notifications: Table[str, Notification] = Table(NOTIFICATIONS, attrgetter("id"), journal)
        self.backlogs = self.notifications.by(attrgetter("namespace", "webhook"))
        self.degraded_jobs: Table[JobKey, DegradedJob] = Table(DEGRADED_JOBS, of_job, journal)

    def _add_name_tables(self, journal: Journal) -> None:
        of_job = attrgetter("namespace", "job_id")
        self.data_names: Table[tuple[str, str], named_data.DataName] = Table(
            named_data.NAMES, attrgetter("namespace", "name"), journal
        )
        self.data_versions: Table[tuple[str, str, int], named_data.DataVersion] = Table(
            named_data.VERSIONS, attrgetter("namespace", "name", "number"), journal
        )
        self.data_publications: Table[JobKey, named_data.Publication] = Table(named_data.PUBLICATIONS, of_job, journal)
        self.data_reading_jobs: Table[JobKey, named_data.ReadingJob] = Table(named_data.READING_JOBS, of_job, journal)
        self.data_input_waits: Table[tuple[str, str, str], named_data.InputWait] = Table(
            named_data.INPUT_WAITS, attrgetter("namespace", "producer", "job_id"), journal
        )
        self.names_by_namespace = self.data_names.by(lambda name: name.namespace if name.numbers else None)
        self.versions_by_job = self.data_versions.by(lambda version: of_job(version) if version.job_id else None)
        self.versions_by_input = self.data_versions.by_each(lambda row: _in_namespace(row.namespace, row.inputs))
        self.jobs_by_dependency = self.jobs.by_each(lambda job: _in_namespace(job.namespace, dependencies_of(job)))
        self.history_by_dependency = self.job_history.by_each(_dependency_keys)
        self.publications_by_dependency = self.data_publications.by_each(_dependency_keys)
        self.waits_by_job = self.data_input_waits.by(of_job)
        self.waits_by_producer = self.data_input_waits.by(attrgetter("namespace", "producer"))

    def _add_run_data_tables(self, journal: Journal) -> None:
        self._add_name_tables(journal)
        key = attrgetter("key")
        self.data_records: Table[stored.RecordKey, stored.DataRecord] = Table(stored.RECORDS, key, journal)
        self.records_by_owner = self.data_records.by(attrgetter("owner"))
        self.live_records = self.data_records.by(lambda record: None if record.is_history else record.namespace)
        self.records_by_slot = self.data_records.by(lambda r: (r.owner, r.part.slot) if r.part else None)
        self.data_chunks: Table[stored.ChunkKey, stored.Chunk] = Table(stored.CHUNKS, key, journal)
        self.unfinished_chunks = self.data_chunks.by(lambda chunk: chunk.space if chunk.is_unfinished else None)
        self.unfinished_bytes = ValueSum(
            self.data_chunks, lambda chunk: chunk.space if chunk.is_unfinished else None, attrgetter("size")
        )
        self.data_chunks.notify(self.unfinished_bytes)
        self.data_usage: Table[str, stored.DataUsage] = Table(stored.USAGE, attrgetter("namespace"), journal)
        self.data_garbage: Table[str, str] = Table(stored.GARBAGE, str, journal)
        self.data_clock: Table[str, int] = Table(stored.CLOCK, lambda _: stored.CLOCK, journal)
        space = attrgetter("space")
        self.data_layouts: Table[str, segments.Layout] = Table(segments.LAYOUTS, space, journal)
        self.data_segments: Table[int, segments.Segment] = Table(segments.SEGMENTS, attrgetter("id"), journal)
        self.segments_by_space = self.data_segments.by(space)
        self.restored_segments = self.data_segments.by(lambda one: one.space if one.condition == "restored" else None)
        self.unfinished_member_bytes = ValueSum(self.data_segments, space, attrgetter("unfinished_bytes"))
        self.data_segments.notify(self.unfinished_member_bytes)

    def may_have_twins(self, space: str) -> bool:
        """Then nothing is deleted in the space, because an unused chunk may hold the object of its used twin."""
        return bool(self.restored_segments.count(space))

    def _add_indexes(self) -> None:
        of_job, is_live = attrgetter("namespace", "job_id"), lambda r: not r.is_terminal
        self.nodes_by_pool = self.nodes.by(attrgetter("node_pool"))
        self.jobs_by_parent = self.jobs.by(lambda r: (r.namespace, r.parent_id) if r.parent_id else None)
        self.jobs_below = self.jobs.by_each(lambda r: _in_namespace(r.namespace, r.parent_runs))
        self.owned_runs = self.jobs.by(
            lambda r: r.namespace if r.owner_accessor and r.status != DEAD and not r.stop else None
        )
        self.system_jobs = self.jobs.by(lambda r: r.type == SYSTEM and not r.stop)
        self.described_jobs = self.jobs.by(lambda r: bool(r.status_description))
        self.endpoints = self.jobs.by(lambda r: True if r.orch is not None and r.orch.endpoint is not None else None)
        self.jobs_by_token = self.jobs.by(
            lambda r: (
                (r.namespace, r.parent_id, token) if (token := r.dispatch_idempotency_token) and r.parent_id else None
            )
        )
        self.kept_by_job = self.kept_version.by(attrgetter("namespace", "id"))
        self.evals_by_job = self.evals.by(of_job)
        self.live_evals_by_job = self.evals.tally(of_job, is_live)
        self.blocked_evals_by_job = self.evals.by(lambda r: (r.namespace, r.job_id) if r.status == BLOCKED else None)
        self.reserving_evals_by_job = self.evals.by(
            lambda r: (r.namespace, r.job_id) if r.status == BLOCKED and r.waiting and r.waiting.reserves else None
        )
        self.allocs_by_job = self.allocs.by(of_job)
        self.job_progress = ProgressIndex(self.allocs_by_job, self.jobs.rows.get)
        self.allocs.notify(self.job_progress)
        self.live_allocs_by_job = self.allocs.tally(of_job, is_live)
        self.live_by_followup = self.allocs.tally(
            attrgetter("followup_eval_id"), lambda r: bool(r.followup_eval_id) and not r.is_terminal
        )
        self.allocs_by_node = self.allocs.by(attrgetter("node_id"))
        self.node_allocs = NodeAllocsIndex(self.allocs_by_node)
        self.allocs.notify(self.node_allocs)
        self.stopping_by_name = self.allocs.by(
            lambda r: (r.namespace, r.job_id, r.name) if r.is_server_terminal and not r.is_client_terminal else None
        )
        self.purged_by_name = self.purged_allocs.by(attrgetter("alloc.namespace", "alloc.job_id", "alloc.name"))
        self.allocs_by_eval = self.allocs.by(attrgetter("eval_id"))
        self.allocs_by_deployment = self.allocs.by(attrgetter("deployment_id"))
        self.deployments_by_job = self.deployment.by(of_job)
        self.policies_by_job = self.scaling_policy.by(lambda r: scaling_target(r)[:2])
        self.services_by_name = self.service_registrations.by(attrgetter("namespace", "service_name"))
        self.services_by_alloc = self.service_registrations.by(attrgetter("alloc_id"))
        self.services_by_node = self.service_registrations.by(attrgetter("node_id"))
        self.host_volumes_by_node = self.host_volumes.by(attrgetter("node_id"))
        self.claims_by_job = self.task_volume.by(of_job)
        self.roles_by_name = self.acl_roles.by(attrgetter("name"))
        self.rules_by_method = self.acl_binding_rules.by(attrgetter("auth_method"))
        self.receipts_by_request = self.receipts.by(attrgetter("request_id"))
        self.namespaces_by_quota = self.namespaces.by(attrgetter("quota"))
        self.days_by_namespace = self.daily_usage.by(attrgetter("namespace"))
        self.reservations = Reservations(self.allocs, self.nodes, self.allocs_by_node)
        self.allocs.notify(self.reservations)
        self.nodes.notify(NodeScales(self.reservations))
        self.purged_allocs.notify(PurgedAllocs(self.purged_allocs, self.reservations))
        self.tokens_by_secret = self.acl_token.by(attrgetter("secret_id"))
        self._follow_jobs()

    def _add_hold_indexes(self) -> None:
        of_parent = attrgetter("namespace", "parent_id")
        self.dependants = self.job_dependencies.by(attrgetter("namespace", "after"))
        self.live_children = self.jobs.tally(of_parent, lambda r: r.dispatched and r.status != DEAD)
        self.held_children = self.job_holds.by(attrgetter("parent"))
        self.slot_queue = self.job_holds.by(lambda r: None if r.waiting_for else r.parent)

    def _follow_jobs(self) -> None:
        """These tables decide a finished job's outcome and health, and its place in the lists."""
        self.job_changes = JobChanges()
        self.jobs.notify(self.job_changes.follower(self.jobs, attrgetter("namespace", "id")))
        for table in (self.allocs, self.evals, self.job_summary, self.job_holds, self.deployment, self.job_history):
            table.notify(self.job_changes.follower(table, attrgetter("namespace", "job_id")))

    def begin(self, index: int) -> list[int]:
        """Open the journal for the command at `index`; returns the marks that `undo` needs."""
        self.journal.index = index
        self.journal.changes = []
        self.journal.kept = 0
        self.reservations.take_changed()  # from a rollback
        return [table.modified for table in self.all.values()]

    def expire_receipt(self, index: int) -> None:
        """Free this index's slot of the ring, even if its command has no record. Otherwise the ring only fills up."""
        slot = index % IDEMPOTENCY_SLOTS
        record = self.receipts.rows.get(slot)
        if record is not None and record.index < index:
            self.receipts.restore(slot, None)

    def keep(self) -> None:
        """Keep the writes so far, even if the command is rejected later."""
        self.journal.kept = len(self.journal.changes)

    def undo(self, marks: list[int], *, everything: bool = False) -> None:
        """Roll back the current command's writes since the last `keep`, or `everything`."""
        changes = self.journal.changes
        if everything:
            self.journal.kept = 0
        while len(changes) > self.journal.kept:
            change = changes.pop()
            change.table.restore(change.key, change.before)
        kept = {change.table.name for change in changes}
        for table, mark in zip(self.all.values(), marks, strict=True):
            if table.name not in kept:
                table.modified = mark


def scaling_target(policy: ScalingPolicy) -> tuple[str, ...]:
    """What a scaling policy scales: namespace, job, group, task."""
    return tuple(policy.target.get(part, "") for part in ("Namespace", "Job", "Group", "Task"))


def _in_namespace(namespace: str, names: Sequence[str]) -> Sequence[tuple[str, str]]:
    return [(namespace, name) for name in names] if names else ()


def _end_of_result_hour(row: JobHistory) -> int | None:
    """The end of the hour of the last update, for a job whose result is on the servers or in the archive."""
    has_result = not row.is_purged and (row.has_result or row.is_archived)
    return (row.updated_at // HOUR + 1) * HOUR if has_result else None


def _dependency_keys(row: JobHistory | named_data.Publication) -> Sequence[JobKey]:
    return _in_namespace(row.namespace, row.after)
