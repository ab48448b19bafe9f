"""An allocation: one instance of a task group, bound to one node."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final, Protocol

import msgspec

from orch.model.allocs.index import index_in
from orch.model.jobs.resources import AllocatedResources
from orch.model.record import Record
from orch.model.runs.usage import Usage
from orch.model.values import Json

# Desired status, set by the servers.
RUN: Final = "run"
STOP: Final = "stop"
EVICT: Final = "evict"

# Client status, reported by the node.
PENDING: Final = "pending"
RUNNING: Final = "running"
COMPLETE: Final = "complete"
FAILED: Final = "failed"
LOST: Final = "lost"
UNKNOWN: Final = "unknown"

CLIENT_TERMINAL: Final = frozenset({COMPLETE, FAILED, LOST})

TASK_PENDING: Final = "pending"
TASK_RUNNING: Final = "running"
TASK_DEAD: Final = "dead"

_SERVER_TERMINAL: Final = frozenset({STOP, EVICT})
NETWORK_FAILURE: Final = "Network Failure"
"""The type of the task event for an allocation that a change of its host has made unreachable."""


class TaskEvent(Record):
    """A task event, with Nomad's event types."""

    type: str = ""
    time: int = 0
    message: str = ""
    display_message: str = ""
    details: Mapping[str, str] = {}
    fails_task: bool = False
    restart_reason: str = ""
    setup_error: str = ""
    driver_error: str = ""
    exit_code: int = 0
    signal: int = 0
    kill_timeout: int = 0
    kill_error: str = ""
    kill_reason: str = ""
    start_delay: int = 0
    download_error: str = ""
    validation_error: str = ""
    disk_limit: int = 0
    failed_sibling: str = ""
    vault_error: str = ""
    task_signal_reason: str = ""
    task_signal: str = ""
    driver_message: str = ""
    generic_source: str = ""


class StartHistory(Record):
    """The starts of a run's task in one allocation, each taken when the task's files were ready.

    `resumed_from` is the time of the newest checkpoint file at the first start, or 0 without such a file. `lost` is the
    time in ns that later starts had to repeat.
    """

    first_start: int = 0
    last_start: int = 0
    resumed_from: int = 0
    lost: int = 0

    def restarted(self, checkpoint_time: int, now: int) -> StartHistory:
        """The history with one more start, which resumes from a checkpoint of that time."""
        lost = max(now - max(checkpoint_time, self.last_start), 0)
        return msgspec.structs.replace(self, last_start=now, lost=self.lost + lost)


class TaskState(Record):
    """State of one task: pending, running or dead, with its newest events."""

    state: str = ""
    failed: bool = False
    restarts: int = 0
    last_restart: int = 0
    started_at: int = 0
    finished_at: int = 0
    paused: str = ""
    events: tuple[TaskEvent, ...] = ()
    task_handle: Json | None = None
    peak: Usage | None = None
    """Of a batch task with an upload: the highest usage that the node has measured, over all restarts."""
    history: StartHistory | None = None
    exception: str = ""
    """The exception or the exit message that ended a run's Python at the last exit. Only readers of logs may see it."""
    held_since: int = 0
    """When the program's last exit turned into a hold (`model/runs/holding.py`). The time stays after the hold."""


class CheckState(Record):
    """A health check as its node last reported it. A node reports when a status changes, not at every run."""

    service: str = ""
    check: str = ""
    task: str = ""
    status: str = ""
    """`pending`, `success` or `failure`."""
    output: str = ""
    """Only of a failing check."""


class AllocState(Record, gc=False):
    """An entry in the allocation's state history. `field` 0, the default, means the client status."""

    field: int | str = 0
    value: str = ""
    time: int = 0


class DesiredTransition(Record, gc=False):
    """Transitions requested for the allocation's next evaluation; None means unset (R-132).

    `reason` is the `termination.Reason` to record when the allocation is stopped for `migrate`, and `cause` is its
    message. `dismissed` marks a worker that the leader has told to exit while other workers still had calls.
    `completes_job` marks the worker at whose exchange all items of the job had ended, and `job_failure` says
    why that job has failed. `job_exit_code` is the highest exit code of an array's failed items.

    `hold` asks a member of a gang to end its program and be held, because another member has failed into a hold.
    `time_limit` and `hold_time` are the durations to which an extension has raised the job's own.
    """

    migrate: bool | None = None
    reschedule: bool | None = None
    force_reschedule: bool | None = None
    no_shutdown_delay: bool | None = None
    migrate_disable_placement: bool | None = None
    reason: str | None = None
    cause: str | None = None
    dismissed: bool | None = None
    completes_job: bool | None = None
    job_failure: str | None = None
    job_exit_code: int | None = None
    hold: bool | None = None
    time_limit: int | None = None
    hold_time: int | None = None


class AllocDeploymentStatus(Record, gc=False):
    """An allocation's health within its deployment; `healthy` is None until the health is known."""

    healthy: bool | None = None
    timestamp: int = 0
    canary: bool = False
    modify_index: int = 0


class RescheduleEvent(Record, gc=False):
    """One reschedule attempt that led to this allocation."""

    reschedule_time: int = 0
    prev_alloc_id: str = ""
    prev_node_id: str = ""
    delay: int = 0


class RescheduleTracker(Record):
    """Reschedule attempts, oldest first. `last_reschedule` is `ok`, `no placement` or empty."""

    events: tuple[RescheduleEvent, ...] | None = ()
    last_reschedule: str = ""


class NetworkStatus(Record):
    """The interface, addresses and DNS settings of an allocation's network."""

    interface_name: str = ""
    address: str = ""
    address_ipv6: str = msgspec.field(default="", name="AddressIPv6")
    dns: Json | None = None


class NodeScore(Record, gc=False):
    """One node's placement scores; `norm_score` is the mean by which nodes are ranked."""

    node_id: str = ""
    scores: Mapping[str, float] = {}
    norm_score: float = 0.0


class AllocMetric(Record, gc=False):
    """Placement metrics: why the allocation got its node, or why placement failed."""

    nodes_evaluated: int = 0
    nodes_filtered: int = 0
    nodes_in_pool: int = 0
    node_pool: str = ""
    nodes_available: Mapping[str, int] = {}
    class_filtered: Mapping[str, int] = {}
    constraint_filtered: Mapping[str, int] = {}
    nodes_exhausted: int = 0
    class_exhausted: Mapping[str, int] = {}
    dimension_exhausted: Mapping[str, int] = {}
    quota_exhausted: tuple[str, ...] = ()
    resources_exhausted: Mapping[str, Json] = {}
    scores: Mapping[str, float] = {}
    allocation_time: int = 0
    coalesced_failures: int = 0
    score_meta_data: tuple[NodeScore, ...] = ()

    def unpacked(self) -> AllocMetric:
        """This record; a stored allocation may have a `PackedMetric` in its place."""
        return self


if TYPE_CHECKING:

    class StoredMetric(Protocol):
        """An `AllocMetric`, or its compact form from `packed_metric.py`."""

        def unpacked(self) -> AllocMetric:
            """The metrics as a record."""

else:
    StoredMetric = AllocMetric  # what decoders build


class GangAttempt(Record, gc=False):
    """What the members of one attempt of a gang share. `number` counts from 1 for each run of the job.

    `restarts` are the times of the restarts that count against the restart policy.
    """

    number: int = 0
    size: int = 0
    master_addr: str = ""
    master_port: int = 0
    restarts: tuple[int, ...] = ()


class Allocation(Record, gc=False):
    """One instance of a task group on one node. (namespace, job_id, job_version) identifies its job."""

    id: str = ""
    namespace: str = ""
    eval_id: str = ""
    name: str = ""
    node_id: str = ""
    node_name: str = ""
    job_id: str = ""
    job_version: int = 0
    job_create_index: int = 0
    task_group: str = ""
    allocated_resources: AllocatedResources | None = None
    metrics: StoredMetric | None = None
    desired_status: str = ""
    desired_description: str = ""
    desired_transition: DesiredTransition = DesiredTransition()
    client_status: str = ""
    client_description: str = ""
    task_states: Mapping[str, TaskState] = {}
    alloc_states: tuple[AllocState, ...] = ()
    previous_allocation: str = ""
    next_allocation: str = ""
    deployment_id: str = ""
    deployment_status: AllocDeploymentStatus | None = None
    reschedule_tracker: RescheduleTracker | None = None
    network_status: NetworkStatus | None = None
    followup_eval_id: str = msgspec.field(default="", name="FollowupEvalID")
    preempted_allocations: tuple[str, ...] = ()
    preempted_by_allocation: str = ""
    create_index: int = 0
    modify_index: int = 0
    alloc_modify_index: int = 0
    create_time: int = 0
    modify_time: int = 0
    awaits_quota: bool = False
    """Its node must not start the allocation yet: the job's stopping allocations still hold the quota that it needs."""
    requeues: int = 0
    """How many of its predecessors exited with a code in `requeue_on_exit_codes`."""
    gang: GangAttempt | None = None
    checks: tuple[CheckState, ...] = ()
    termination_reason: str = ""
    """Empty until the state store has recorded it: read it with `termination.reason_of`."""
    held_for: tuple[str, ...] = ()
    """The slot's earlier allocations that allow no second copy. No node gets this allocation until they have ended."""

    @property
    def index(self) -> int:
        """The index of the allocation's slot, such as 3 for `web.api[3]`."""
        return index_in(self.name, self.job_id, self.task_group)

    @property
    def failing_checks(self) -> tuple[CheckState, ...]:
        """The checks that failed when the node last reported."""
        return tuple(check for check in self.checks if check.status == "failure")

    @property
    def held_since(self) -> int:
        """When the allocation's hold began, even if the hold has ended; 0 without a hold."""
        return max((state.held_since for state in self.task_states.values()), default=0)

    def extended_limit(self, own: int | None) -> int:
        """The time limit, given the `max_run_duration` of the allocation's group; 0 for no limit."""
        return max(own, self.desired_transition.time_limit or 0) if own else 0

    @property
    def is_server_terminal(self) -> bool:
        """Whether the desired status is stop or evict."""
        return self.desired_status in _SERVER_TERMINAL

    @property
    def is_client_terminal(self) -> bool:
        """Whether the client status is terminal; `unknown` is not (R-130)."""
        return self.client_status in CLIENT_TERMINAL

    @property
    def is_terminal(self) -> bool:
        """Whether the desired status or the client status is terminal (R-130)."""
        return self.desired_status in _SERVER_TERMINAL or self.client_status in CLIENT_TERMINAL

    @property
    def is_canary(self) -> bool:
        """Whether the allocation is an unpromoted canary."""
        return self.deployment_status is not None and self.deployment_status.canary


def alloc_name(job_id: str, group: str, index: int) -> str:
    """The name of the allocation with this index: `web.api[3]` (R-123)."""
    return f"{job_id}.{group}[{index}]"
