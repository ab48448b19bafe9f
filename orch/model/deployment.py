"""A deployment: the rolling update of one job version."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from orch.model.record import Record

RUNNING: Final = "running"
PAUSED: Final = "paused"
FAILED: Final = "failed"
SUCCESSFUL: Final = "successful"
CANCELLED: Final = "cancelled"
INITIALIZING: Final = "initializing"
PENDING: Final = "pending"
BLOCKED: Final = "blocked"
UNBLOCKING: Final = "unblocking"

IS_RUNNING: Final = "Deployment is running"
"""The description of a running deployment that waits for nothing."""

ACTIVE: Final = frozenset({RUNNING, PAUSED, BLOCKED, UNBLOCKING, INITIALIZING, PENDING})


class GroupDeployment(Record):
    """Progress of one task group (Nomad: DeploymentState)."""

    auto_revert: bool = False
    auto_promote: bool = False
    progress_deadline: int = 0
    require_progress_by: int = 0
    promoted: bool = False
    placed_canaries: tuple[str, ...] = ()
    desired_canaries: int = 0
    desired_total: int = 0
    placed_allocs: int = 0
    healthy_allocs: int = 0
    unhealthy_allocs: int = 0


class Deployment(Record):
    """The rolling update of one job version, group by group."""

    id: str = ""
    namespace: str = ""
    job_id: str = ""
    job_version: int = 0
    job_modify_index: int = 0
    job_spec_modify_index: int = 0
    job_create_index: int = 0
    is_multiregion: bool = False
    task_groups: Mapping[str, GroupDeployment] = {}
    status: str = ""
    status_description: str = ""
    eval_priority: int = 0
    create_index: int = 0
    modify_index: int = 0
    create_time: int = 0
    modify_time: int = 0
    lacks_capacity: bool = False
    """The deployment has failed only because slots found no node. Its next placement makes the deployment run again."""

    @property
    def is_active(self) -> bool:
        """Whether the deployment is not terminal (R-170)."""
        return self.status in ACTIVE

    @property
    def is_undecided(self) -> bool:
        """Whether the release may still succeed or be rejected."""
        return self.status in ACTIVE or self.lacks_capacity


class DeploymentStatusUpdate(Record, gc=False):
    """A new status for a deployment, as part of a plan."""

    deployment_id: str = ""
    status: str = ""
    status_description: str = ""
    updated_at: int = 0
    lacks_capacity: bool = False
    is_note: bool = False
    """Only the description changes, and only if the deployment still has this status."""
