"""Evaluations, plans and plan results."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from orch.model.allocs.alloc import Allocation, AllocMetric
from orch.model.record import Record
from orch.model.scheduling.deployment import Deployment, DeploymentStatusUpdate
from orch.model.scheduling.waiting import Waiting

BLOCKED: Final = "blocked"
PENDING: Final = "pending"
COMPLETE: Final = "complete"
FAILED: Final = "failed"
CANCELED: Final = "canceled"
TERMINAL: Final = frozenset({COMPLETE, FAILED, CANCELED})

# Triggers.
JOB_REGISTER: Final = "job-register"
JOB_DEREGISTER: Final = "job-deregister"
PERIODIC_JOB: Final = "periodic-job"
NODE_DRAIN: Final = "node-drain"
NODE_UPDATE: Final = "node-update"
ALLOC_STOP: Final = "alloc-stop"
ROLLING_UPDATE: Final = "rolling-update"
DEPLOYMENT_WATCHER: Final = "deployment-watcher"
FAILED_FOLLOW_UP: Final = "failed-follow-up"
MAX_PLAN_ATTEMPTS: Final = "max-plan-attempts"
ALLOC_FAILURE: Final = "alloc-failure"
QUEUED_ALLOCS: Final = "queued-allocs"
PREEMPTION: Final = "preemption"
JOB_SCALING: Final = "job-scaling"
MAX_DISCONNECT_TIMEOUT: Final = "max-disconnect-timeout"
RECONNECT: Final = "reconnect"
ALLOC_RESCHEDULE: Final = "alloc-reschedule"


class DesiredUpdates(Record, gc=False):
    """Counts of the changes that the reconciler chose for one group (R-204)."""

    ignore: int = 0
    place: int = 0
    migrate: int = 0
    stop: int = 0
    in_place_update: int = 0
    destructive_update: int = 0
    canary: int = 0
    preemptions: int = 0
    disconnect: int = 0
    reconnect: int = 0
    reschedule_now: int = 0
    reschedule_later: int = 0


class PreemptedAlloc(Record, gc=False):
    """An allocation that a plan would preempt, as `job plan` shows it."""

    id: str = ""
    job_id: str = ""
    task_group: str = ""


class PlanAnnotations(Record):
    """A summary of a plan's changes, for `job plan`."""

    desired_tg_updates: Mapping[str, DesiredUpdates] = {}
    preempted_allocs: tuple[PreemptedAlloc, ...] = ()


class Evaluation(Record):
    """A request for a scheduler to reconcile one job."""

    id: str = ""
    namespace: str = ""
    priority: int = 0
    type: str = ""
    triggered_by: str = ""
    job_id: str = ""
    job_modify_index: int = 0
    node_id: str = ""
    node_modify_index: int = 0
    deployment_id: str = ""
    status: str = ""
    status_description: str = ""
    wait: int = 0
    wait_until: int = 0
    next_eval: str = ""
    previous_eval: str = ""
    blocked_eval: str = ""
    related_evals: tuple[Mapping[str, str], ...] = ()
    failed_tg_allocs: Mapping[str, AllocMetric] = msgspec.field(default={}, name="FailedTGAllocs")
    plan_annotations: PlanAnnotations | None = None
    class_eligibility: Mapping[str, bool] = {}
    quota_limit_reached: str = ""
    missing_non_node_resources: tuple[str, ...] = ()
    escaped_computed_class: bool = False
    annotate_plan: bool = False
    queued_allocations: Mapping[str, int] | None = None
    leader_acl: str = ""
    snapshot_index: int = 0
    create_index: int = 0
    modify_index: int = 0
    create_time: int = 0
    modify_time: int = 0
    waiting: Waiting | None = None
    wanted_workers: int = 0
    """The slots of a map or an array that the leader wants filled from now on; 0 in any other evaluation."""

    @property
    def is_terminal(self) -> bool:
        """Whether the evaluation is complete, failed or canceled (R-150)."""
        return self.status in TERMINAL


class Plan(Record):
    """The changes that a scheduler proposes for one evaluation. The maps are keyed by node ID."""

    eval_id: str = ""
    eval_token: str = ""
    priority: int = 0
    all_at_once: bool = False
    namespace: str = ""
    job_id: str = ""
    job_version: int = 0
    node_update: Mapping[str, tuple[Allocation, ...]] = {}
    node_allocation: Mapping[str, tuple[Allocation, ...]] = {}
    node_preemptions: Mapping[str, tuple[Allocation, ...]] = {}
    deployment: Deployment | None = None
    deployment_updates: tuple[DeploymentStatusUpdate, ...] = ()
    annotations: PlanAnnotations | None = None
    snapshot_index: int = 0

    @property
    def is_noop(self) -> bool:
        """Whether committing the plan would change nothing (R-163)."""
        return not (self.node_update or self.node_allocation or self.deployment or self.deployment_updates)

    @property
    def only_adds(self) -> bool:
        """Whether the plan only places and stops, and updates no existing allocation."""
        return not self.node_preemptions and all(
            not alloc.create_index for allocs in self.node_allocation.values() for alloc in allocs
        )


class PlanResult(Record):
    """The accepted part of a plan. If `refresh_index` is above 0, the scheduler waits for that index and retries."""

    node_update: Mapping[str, tuple[Allocation, ...]] = {}
    node_allocation: Mapping[str, tuple[Allocation, ...]] = {}
    node_preemptions: Mapping[str, tuple[Allocation, ...]] = {}
    deployment: Deployment | None = None
    deployment_updates: tuple[DeploymentStatusUpdate, ...] = ()
    ineligible_nodes: tuple[str, ...] = ()
    rejected_nodes: tuple[str, ...] = ()
    refresh_index: int = 0
    alloc_index: int = 0

    @property
    def is_noop(self) -> bool:
        """Whether committing the result would change nothing (R-163)."""
        return not (
            self.node_update
            or self.node_allocation
            or self.deployment
            or self.deployment_updates
            or self.ineligible_nodes
        )


class PreemptionConfig(Record, gc=False):
    """Which schedulers may preempt allocations of lower priority."""

    system_scheduler_enabled: bool = False
    sysbatch_scheduler_enabled: bool = msgspec.field(default=False, name="SysBatchSchedulerEnabled")
    batch_scheduler_enabled: bool = False
    service_scheduler_enabled: bool = False


ALGORITHMS: Final = ("binpack", "spread")
"""The scheduler algorithms: bin packing or spread."""


class SchedulerConfig(Record):
    """Scheduler settings that an operator can change at run time."""

    scheduler_algorithm: str = ""
    preemption_config: PreemptionConfig = PreemptionConfig()
    memory_oversubscription_enabled: bool = False
    reject_job_registration: bool = False
    pause_eval_broker: bool = False
    node_limit_for_feasibility_checks: int = 0
    create_index: int = 0
    modify_index: int = 0
