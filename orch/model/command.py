"""Every command that the Raft log can carry, and the events that commands produce.

A command is proposed by the leader, replicated, and applied by `core.state.store` on every server. IDs, times and
random values are chosen before it is proposed, so all servers compute the same state. Names and fields follow Nomad's
Raft messages. `CODES` numbers the commands on disk; a number is never reused.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from orch.model.allocs.alloc import Allocation, DesiredTransition
from orch.model.allocs.blocks import AllocBlock
from orch.model.command_base import Command, Together
from orch.model.jobs.history import AutopilotConfig, JobSubmission, ScalingEvent
from orch.model.jobs.job import Job, JobVersionTag
from orch.model.jobs.job_history import HistoryKey, HistoryLoss, JobHistory
from orch.model.jobs.service import ServiceRegistration
from orch.model.jobs.webhook import DegradedJob, Webhook
from orch.model.levels import FIRST_LEVEL
from orch.model.nodes.node import DrainStrategy, Node, NodeEvent, NodePool
from orch.model.record import Record
from orch.model.regions.federation import ObjectsReplicate, RegionKeyCreate, RegionsMerge, ReplicationStop, TokensRevoke
from orch.model.regions.multiregion import (
    JobRecordsDelete,
    OfferUpsert,
    OverflowUpsert,
    RegionRolloutUpsert,
    RolloutPartUpsert,
)
from orch.model.run_data.named_data import NAME_CODES
from orch.model.run_data.segments import SEGMENT_CODES
from orch.model.run_data.stored import DATA_CODES, Owner
from orch.model.scheduling.deployment import Deployment, DeploymentStatusUpdate
from orch.model.scheduling.evaluation import Evaluation, SchedulerConfig
from orch.model.serving.endpoints import ENDPOINT_CODES
from orch.model.tenants.quota import QuotaSpec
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
from orch.model.volumes.volume import CSIClaim, CSIVolume, HostVolume

# --- nodes ---------------------------------------------------------------------------------------------------


class NodeRegister(Command):
    """Register a node, or update its registration."""

    node: Node
    create_node_pool: bool = False


class NodeDeregister(Command):
    """Deregister a node."""

    node_id: str


class NodeBatchDeregister(Command):
    """Deregister several nodes."""

    node_ids: tuple[str, ...] = msgspec.field(name="NodeIDs")


class NodeUpdateStatus(Command):
    """Set a node's status: ready, down, disconnected or initializing."""

    node_id: str
    status: str
    updated_at: int = 0
    node_event: NodeEvent | None = None


class NodeUpdateDrain(Command):
    """Start a node's drain, or cancel it if there is no strategy."""

    node_id: str
    drain_strategy: DrainStrategy | None = None
    mark_eligible: bool = False
    updated_at: int = 0
    node_event: NodeEvent | None = None
    meta: Mapping[str, str] = {}
    updated_by: str = ""


class BatchNodeUpdateDrain(Command):
    """Mark node drains as complete."""

    node_events: Mapping[str, NodeEvent] = {}
    updates: Mapping[str, Any] = {}
    updated_at: int = 0


class NodeUpdateEligibility(Command):
    """Set a node's scheduling eligibility."""

    node_id: str
    eligibility: str
    updated_at: int = 0
    node_event: NodeEvent | None = None


class UpsertNodeEvents(Command):
    """Record events that nodes reported."""

    node_events: Mapping[str, tuple[NodeEvent, ...]] = {}


class NodePoolUpsert(Command):
    """Create or update node pools."""

    node_pools: tuple[NodePool, ...]


class NodePoolDelete(Command):
    """Delete node pools."""

    names: tuple[str, ...]


# --- jobs ----------------------------------------------------------------------------------------------------


class JobRegister(Command):
    """Register a job or a new job version, with its evaluation."""

    job: Job
    namespace: str = ""
    eval: Evaluation | None = None
    preserve_counts: bool = False
    preserve_resources: bool = False
    submission: JobSubmission | None = None
    idempotency_token: str = ""
    references: tuple[str, ...] = ()
    """The source of each input before it was pinned."""


class JobDeregister(Command):
    """Stop a job, or delete it with `purge`. `awaits_nodes`: purged allocations count until they have stopped.

    The unfinished jobs below a run are stopped too, unless the command `keeps_children`.
    """

    namespace: str
    job_id: str
    purge: bool = False
    eval: Evaluation | None = None
    no_shutdown_delay: bool = False
    submit_time: int = 0
    awaits_nodes: bool = False
    keeps_children: bool = False


class JobRef(Record):
    """A job to stop or purge, within a batch."""

    namespace: str = ""
    id: str = ""
    purge: bool = False


class JobBatchDeregister(Command):
    """Stop or purge several jobs."""

    jobs: tuple[JobRef, ...] = ()
    evals: tuple[Evaluation, ...] = ()
    submit_time: int = 0


class JobStability(Command):
    """Mark a job version as stable or not."""

    namespace: str
    job_id: str
    job_version: int = 0
    stable: bool = False


class JobVersionTagUpdate(Command):
    """Tag a job version, or remove the tag if `tag` is unset."""

    namespace: str
    job_id: str
    name: str = ""
    tag: JobVersionTag | None = None
    version: int = 0


class ScalingEventRegister(Command):
    """Append to a group's scaling history."""

    namespace: str
    job_id: str
    task_group: str = ""
    scaling_event: ScalingEvent = ScalingEvent()


class ReconcileJobSummaries(Command):
    """Recompute all job summaries."""


class PeriodicLaunch(Command):
    """Record a periodic job's latest launch time (ns)."""

    namespace: str
    job_id: str
    launch: int = 0


# --- evaluations, allocations, plans ---------------------------------------------------------------------------


class EvalUpdate(Command):
    """Create or update evaluations."""

    evals: tuple[Evaluation, ...] = ()


class EvalDelete(Command):
    """Delete evaluations and allocations."""

    evals: tuple[str, ...] = ()
    allocs: tuple[str, ...] = ()
    user_initiated: bool = False


class AllocClientUpdate(Command):
    """Allocation updates from nodes, with the evaluations that they trigger."""

    alloc: tuple[Allocation, ...] = ()
    evals: tuple[Evaluation, ...] = ()


class AllocUpdateDesiredTransition(Command):
    """Set the desired transitions of allocations, such as migrate or reschedule."""

    allocs: Mapping[str, DesiredTransition] = {}
    evals: tuple[Evaluation, ...] = ()


class ApplyPlanResults(Command):
    """The accepted part of a plan.

    `allocs_updated` holds new and changed allocations; `allocs_stopped` and `allocs_preempted` hold only changed
    fields. `job` is the version of the new allocations, if it must accompany the plan. `eval` is the evaluation's final
    state, if the whole plan was accepted. `placed` is `allocs_updated` in columnar form, used only in the log.
    """

    eval_id: str = ""
    eval: Evaluation | None = None
    job: Job | None = None
    allocs_updated: tuple[Allocation, ...] = ()
    placed: tuple[AllocBlock, ...] = ()
    allocs_stopped: tuple[Allocation, ...] = ()
    allocs_preempted: tuple[Allocation, ...] = ()
    deployment: Deployment | None = None
    deployment_updates: tuple[DeploymentStatusUpdate, ...] = ()
    preemption_evals: tuple[Evaluation, ...] = ()
    ineligible_nodes: tuple[str, ...] = ()
    updated_at: int = 0


# --- deployments -----------------------------------------------------------------------------------------------


class DeploymentStatusUpdateRequest(Command):
    """Update a deployment's status, optionally with a job version to revert to and an evaluation."""

    deployment_update: DeploymentStatusUpdate
    eval: Evaluation | None = None
    job: Job | None = None


class DeploymentPromote(Command):
    """Promote the canaries of some or all groups."""

    deployment_id: str
    groups: tuple[str, ...] = ()
    all: bool = False
    eval: Evaluation | None = None
    promoted_at: int = 0


class DeploymentAllocHealth(Command):
    """Mark allocations of a deployment as healthy or unhealthy."""

    deployment_id: str
    healthy_allocation_ids: tuple[str, ...] = msgspec.field(default=(), name="HealthyAllocationIDs")
    unhealthy_allocation_ids: tuple[str, ...] = msgspec.field(default=(), name="UnhealthyAllocationIDs")
    timestamp: int = 0
    deployment_update: DeploymentStatusUpdate | None = None
    eval: Evaluation | None = None
    job: Job | None = None


class DeploymentDelete(Command):
    """Delete deployments."""

    deployments: tuple[str, ...] = ()


# --- cluster-wide state -----------------------------------------------------------------------------------------


class SchedulerConfigUpdate(Command):
    """Set the scheduler configuration. With `cas`, only if the stored modify index equals that of `config`."""

    config: SchedulerConfig
    cas: bool = msgspec.field(default=False, name="CAS")


class AutopilotConfigUpdate(Command):
    """Update the autopilot configuration; with `cas`, only if its modify index equals that of `config`."""

    config: AutopilotConfig
    cas: bool = msgspec.field(default=False, name="CAS")


class NamespaceUpsert(Command):
    """Create or update namespaces. A new namespace inherits nothing from a deleted namesake."""

    namespaces: tuple[Namespace, ...] = ()
    purges: bool = True
    """False only in old log entries (`formats/state/replay.py`)."""


class NamespaceDelete(Command):
    """Delete namespaces with their finished jobs."""

    namespaces: tuple[str, ...] = ()
    purges: bool = True
    """False only in old log entries (`formats/state/replay.py`)."""


class ServiceRegistrationUpsert(Command):
    """Create or update service registrations from nodes."""

    services: tuple[ServiceRegistration, ...] = ()


class ServiceRegistrationDeleteByID(Command):
    """Deregister one service instance."""

    id: str
    namespace: str = ""


class ServiceRegistrationDeleteByNodeID(Command):
    """Deregister all service instances of a node."""

    node_id: str


class ClusterMetadata(Command):
    """Set the cluster's identity, unless it has one. `accounting_start` (ns) starts usage accounting.

    `level` raises the cluster's feature level; a lower level changes nothing.
    """

    cluster_id: str
    create_time: int = 0
    accounting_start: int = 0
    level: int = FIRST_LEVEL


# --- ACLs ---------------------------------------------------------------------------------------------------


class ACLPolicyUpsert(Command):
    """Create or update ACL policies."""

    policies: tuple[ACLPolicy, ...] = ()


class ACLPolicyDelete(Command):
    """Delete ACL policies."""

    names: tuple[str, ...] = ()


class ACLTokenUpsert(Command):
    """Create or update ACL tokens."""

    tokens: tuple[ACLToken, ...] = ()


class ACLTokenDelete(Command):
    """Delete ACL tokens."""

    accessor_ids: tuple[str, ...] = msgspec.field(default=(), name="AccessorIDs")


class ACLTokenBootstrap(Command):
    """Create the first management token. To bootstrap again, `reset_index` must be the last bootstrap's index."""

    token: ACLToken
    reset_index: int = 0


class ACLRolesUpsert(Command):
    """Create or update ACL roles."""

    acl_roles: tuple[ACLRole, ...] = ()
    allow_missing_policies: bool = False


class ACLRolesDelete(Command):
    """Delete ACL roles."""

    acl_role_ids: tuple[str, ...] = msgspec.field(default=(), name="ACLRoleIDs")


class ACLAuthMethodsUpsert(Command):
    """Create or update auth methods."""

    auth_methods: tuple[ACLAuthMethod, ...] = ()


class ACLAuthMethodsDelete(Command):
    """Delete auth methods and their binding rules."""

    names: tuple[str, ...] = ()


class ACLBindingRulesUpsert(Command):
    """Create or update binding rules."""

    acl_binding_rules: tuple[ACLBindingRule, ...] = ()
    allow_missing_auth_methods: bool = False


class ACLBindingRulesDelete(Command):
    """Delete binding rules."""

    acl_binding_rule_ids: tuple[str, ...] = msgspec.field(default=(), name="ACLBindingRuleIDs")


class OneTimeTokenUpsert(Command):
    """Create a one-time token."""

    token: OneTimeToken


class OneTimeTokenDelete(Command):
    """Delete used one-time tokens, by the accessors of their ACL tokens."""

    accessor_ids: tuple[str, ...] = msgspec.field(default=(), name="AccessorIDs")


class OneTimeTokenExpire(Command):
    """Delete the one-time tokens that expired before `timestamp`."""

    timestamp: int = 0


# --- variables, and the root keys that encrypt them ---------------------------------------------------------


class VarApplyState(Command):
    """Set, delete, lock or unlock a variable.

    Op: set, cas, delete, delete-cas, lock-acquire, lock-only (which keeps the items), lock-release.
    """

    op: str
    var: StoredVariable


class RootKeyUpsert(Command):
    """Store a root key. A new active key replaces the current active key."""

    root_key: RootKey


class RootKeyDelete(Command):
    """Delete a root key."""

    key_id: str


# --- quotas -------------------------------------------------------------------------------------------------


class QuotaSpecUpsert(Command):
    """Create or update quotas. `region` is the region of this log, whose limits take effect."""

    quotas: tuple[QuotaSpec, ...]
    region: str


class QuotaSpecDelete(Command):
    """Delete quotas that no namespace uses."""

    names: tuple[str, ...]


class PurgedAllocsRelease(Command):
    """Nodes have stopped these allocations of purged jobs. `time` is the leader's."""

    alloc_ids: tuple[str, ...]
    time: int


QUOTA_CODES: Final[Mapping[int, type[Command]]] = {210: QuotaSpecUpsert, 211: QuotaSpecDelete, 212: PurgedAllocsRelease}


# --- dynamic host volumes -----------------------------------------------------------------------------------


class HostVolumeRegister(Command):
    """Create or update a dynamic host volume."""

    volume: HostVolume


class HostVolumeDelete(Command):
    """Delete a dynamic host volume."""

    namespace: str
    volume_id: str


class HostVolumeClaimDelete(Command):
    """Delete a task group's claim on a sticky volume."""

    claim_id: str


# --- CSI volumes --------------------------------------------------------------------------------------------


class CSIVolumeRegister(Command):
    """Register or update CSI volumes."""

    volumes: tuple[CSIVolume, ...] = ()


class CSIVolumeDeregister(Command):
    """Deregister CSI volumes; with `force`, even volumes that have claims."""

    volume_ids: tuple[str, ...] = msgspec.field(default=(), name="VolumeIDs")
    namespace: str = ""
    force: bool = False


class CSIVolumeClaim(Command):
    """Claim a volume for an allocation, or record one step of releasing the claim."""

    volume_id: str
    namespace: str = ""
    claim: CSIClaim = CSIClaim()
    modify_time: int = 0


class CSIVolumeClaimBatch(Command):
    """Apply several volume claims in one command."""

    claims: tuple[CSIVolumeClaim, ...] = ()


class CSIPluginDelete(Command):
    """Delete a CSI plugin that no node runs."""

    id: str


# --- job history and notifications --------------------------------------------------------------------------


class HistoryUpdate(Command):
    """Change the index of job history. The first such command, even if empty, says that the servers keep history.

    `added` has only what is new for each job. `archived` names the pieces that the archive has received. `kept`
    names the pieces that a node has copied, and `OUTPUT_PREFIX` for the outputs. A piece that waits for the archive is
    `evicted` only if a node has a copy, or if its job is in `lost`. Only logs of release 0.3.0 have `kept`.

    No run resumes from `evicted_checkpoints`. The leader then rewrites the generations, and names the jobs again in
    `dropped_checkpoints`. `reasons` say why outputs or checkpoints are evicted. The results of the jobs in `expiring`
    stay until the given times, which their webhooks are told at `time`.
    """

    added: tuple[JobHistory, ...] = ()
    archived: tuple[tuple[HistoryKey, tuple[str, ...]], ...] = ()
    evicted_outputs: tuple[HistoryKey, ...] = ()
    evicted: tuple[HistoryKey, ...] = ()
    purged: tuple[HistoryKey, ...] = ()
    deleted: tuple[HistoryKey, ...] = ()
    kept: tuple[tuple[HistoryKey, str, tuple[str, ...]], ...] = ()
    lost: tuple[tuple[HistoryKey, HistoryLoss], ...] = ()
    evicted_checkpoints: tuple[HistoryKey, ...] = ()
    dropped_checkpoints: tuple[HistoryKey, ...] = ()
    reasons: tuple[tuple[HistoryKey, HistoryLoss], ...] = ()
    expiring: tuple[tuple[HistoryKey, int], ...] = ()
    time: int = 0


class ResultKeep(Command):
    """Exempt a job's history from all limits, or end that."""

    key: HistoryKey
    is_kept: bool
    time: int


class WebhookUpsert(Command):
    """Create a webhook, or change its address, secret and format."""

    webhook: Webhook


class WebhookDelete(Command):
    """Delete a webhook with its backlog."""

    namespace: str
    name: str


class NotificationsSettle(Command):
    """Remove notifications from a webhook's backlog, by ID. `error` is empty if the last attempt succeeded."""

    namespace: str
    name: str
    delivered: tuple[str, ...] = ()
    dropped: tuple[str, ...] = ()
    error: str = ""


class DegradedJobsUpdate(Command):
    """Notify of the jobs that have become degraded, and note those that have recovered."""

    time: int
    degraded: tuple[DegradedJob, ...] = ()
    recovered: tuple[tuple[str, str], ...] = ()


HISTORY_CODES: Final[Mapping[int, type[Command]]] = {
    230: HistoryUpdate,
    231: WebhookUpsert,
    232: WebhookDelete,
    233: NotificationsSettle,
    234: DegradedJobsUpdate,
    239: ResultKeep,
}


# --- restoring a snapshot, on all servers at the same log entry ---------------------------------------------


class RestorePartUpload(Command):
    """One chunk of the snapshot file. Chunk 0 discards what remains of earlier uploads."""

    upload_id: str = msgspec.field(name="UploadID")
    number: int
    data: bytes


class StateRestore(Command):
    """Restore the snapshot that was uploaded in `parts` chunks. With 0, discard the upload and restore nothing."""

    upload_id: str = msgspec.field(name="UploadID")
    parts: int = 0
    rewound: tuple[Owner, ...] = ()
    """The jobs that do not keep their newer run data, because that data is lost."""


# --- codes and events ---------------------------------------------------------------------------------------


CODES: Final[Mapping[int, type[Command]]] = {
    0: NodeRegister,
    1: NodeDeregister,
    2: NodeUpdateStatus,
    3: NodeUpdateDrain,
    4: JobRegister,
    5: JobDeregister,
    6: EvalUpdate,
    7: EvalDelete,
    9: AllocClientUpdate,
    10: ReconcileJobSummaries,
    13: ApplyPlanResults,
    14: DeploymentStatusUpdateRequest,
    15: DeploymentPromote,
    16: DeploymentAllocHealth,
    17: DeploymentDelete,
    18: JobStability,
    19: ACLPolicyUpsert,
    20: ACLPolicyDelete,
    21: ACLTokenUpsert,
    22: ACLTokenDelete,
    23: ACLTokenBootstrap,
    24: AutopilotConfigUpdate,
    25: UpsertNodeEvents,
    26: JobBatchDeregister,
    27: AllocUpdateDesiredTransition,
    28: NodeUpdateEligibility,
    29: BatchNodeUpdateDrain,
    30: SchedulerConfigUpdate,
    31: NodeBatchDeregister,
    32: ClusterMetadata,
    35: CSIVolumeRegister,
    36: CSIVolumeDeregister,
    37: CSIVolumeClaim,
    38: ScalingEventRegister,
    39: CSIVolumeClaimBatch,
    40: CSIPluginDelete,
    44: OneTimeTokenUpsert,
    45: OneTimeTokenDelete,
    46: OneTimeTokenExpire,
    47: ServiceRegistrationUpsert,
    48: ServiceRegistrationDeleteByID,
    49: ServiceRegistrationDeleteByNodeID,
    50: VarApplyState,
    52: RootKeyDelete,
    53: ACLRolesUpsert,
    54: ACLRolesDelete,
    55: ACLAuthMethodsUpsert,
    56: ACLAuthMethodsDelete,
    57: ACLBindingRulesUpsert,
    58: ACLBindingRulesDelete,
    59: NodePoolUpsert,
    60: NodePoolDelete,
    61: JobVersionTagUpdate,
    62: RootKeyUpsert,
    64: NamespaceUpsert,
    65: NamespaceDelete,
    75: HostVolumeRegister,
    76: HostVolumeDelete,
    77: HostVolumeClaimDelete,
    200: PeriodicLaunch,
    201: RestorePartUpload,
    202: StateRestore,
    203: Together,
    **QUOTA_CODES,
    248: RegionRolloutUpsert,
    249: RolloutPartUpsert,
    250: OverflowUpsert,
    251: OfferUpsert,
    252: JobRecordsDelete,
    240: RegionKeyCreate,
    241: RegionsMerge,
    242: ObjectsReplicate,
    243: ReplicationStop,
    244: TokensRevoke,
    **DATA_CODES,
    **SEGMENT_CODES,
    **HISTORY_CODES,
    **ENDPOINT_CODES,
    **NAME_CODES,
}


class Event(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A change made by a command, for the event stream, watchers, the broker and blocking queries.

    `payload` is the changed record, or the last state of a deleted record. `previous` is the record before the change
    (None if it is new). `internal` events are not published to the event stream.
    """

    index: int
    topic: str
    type: str
    key: str
    namespace: str = ""
    filter_keys: tuple[str, ...] = ()
    payload: Any = None
    previous: Any = None
    deleted: bool = False
    internal: bool = False
