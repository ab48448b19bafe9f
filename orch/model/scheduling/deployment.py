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
TRIAL_INTERRUPTED: Final = (
    "Deployment is paused, because requests waited for a release that was not ready. The stable release serves, "
    "and the release will get a longer trial"
)
MISSED_DEADLINE: Final = "Failed due to progress deadline"
FAILED_CAPACITY: Final = f"{MISSED_DEADLINE} - resumes when there is capacity"
WAITS: Final = f"{IS_RUNNING} but waits for "
STALLED: Final = f"{WAITS}capacity past its progress deadline"
"""A region's deployment, where that of a single region would fail for lack of capacity."""

ACTIVE: Final = frozenset({RUNNING, PAUSED, BLOCKED, UNBLOCKING, INITIALIZING, PENDING})

REJECTED: Final = "rejected"
ACCEPTED: Final = "accepted"
"""The group had finished when the unhealthy allocations of another group failed the deployment."""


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
    verdict: str = ""
    """`REJECTED`, `ACCEPTED` or empty. Stored when the deployment fails, because the counts go on changing."""

    @property
    def is_finished(self) -> bool:
        """Whether the group is promoted, if it has canaries, and has all its healthy allocations."""
        is_promoted = self.desired_canaries == 0 or self.promoted
        return is_promoted and self.healthy_allocs >= max(self.desired_total, self.desired_canaries)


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

    @property
    def is_verdict(self) -> bool:
        """Whether the deployment has failed through its release or by an operator's decision.

        A deadline that passed although every placed allocation was healthy says nothing against the release.
        """
        if self.status != FAILED or self.lacks_capacity:
            return False
        groups = self.task_groups.values()
        if any(group.verdict for group in groups):
            return True
        is_sound = all(not group.unhealthy_allocs and group.healthy_allocs >= group.placed_allocs for group in groups)
        return not (is_sound and self.status_description.startswith(MISSED_DEADLINE))

    @property
    def failed_groups(self) -> tuple[str, ...]:
        """The groups that the verdict is about: the rejected or unhealthy groups, else the unfinished, else all."""
        groups = self.task_groups if self.is_verdict else {}
        bad = tuple(name for name, group in groups.items() if group.verdict == REJECTED or group.unhealthy_allocs)
        return bad or tuple(name for name, group in groups.items() if not group.is_finished) or tuple(groups)

    def has_accepted(self, name: str) -> bool:
        """Whether the group keeps the release, although the deployment has failed."""
        return name in self.task_groups and self.task_groups[name].verdict == ACCEPTED


class DeploymentStatusUpdate(Record, gc=False):
    """A new status for a deployment, as part of a plan."""

    deployment_id: str = ""
    status: str = ""
    status_description: str = ""
    updated_at: int = 0
    lacks_capacity: bool = False
    is_note: bool = False
    """Only the description changes, and only if the deployment still has this status."""
