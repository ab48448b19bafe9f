"""Which slots a rollout admits to the current job version, and the stable version that fills the others.

All job types ask here (R-250, R-254, R-269). Repair fills every empty slot, and takes the number of slots and their
versions from `Admission`. A job without deployments admits every slot.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence

from orch.model import alloc as alloc_status
from orch.model.alloc import Allocation
from orch.model.deployment import FAILED, PAUSED, Deployment, GroupDeployment
from orch.model.job import Job, TaskGroup
from orch.model.record import Record
from orch.model.slots import SYSTEM_RETRY_DELAY, Slot, holders
from orch.reconcile.facts import health_of, indexes_of, is_older
from orch.reconcile.rollout import is_held, is_rolling
from orch.reconcile.view import VersionKey


class Admission(Record):
    """One group's rollout, as repair and updates see it."""

    job: Job
    group: TaskGroup
    deployment: Deployment | None = None
    """The deployment of the current version, unless that deployment has succeeded."""
    is_canarying: bool = False
    stable: Job | None = None
    """The version for slots that are not admitted. None: the current version is stable, or the only candidate."""
    earlier_count: int = 0
    """How many slots the group had before the current version."""
    holders: Mapping[Slot, Allocation] = {}

    @property
    def status(self) -> str:
        """The deployment's status; empty without a deployment."""
        return self.deployment.status if self.deployment is not None else ""

    @property
    def state(self) -> GroupDeployment:
        """The group's progress in the deployment."""
        groups = self.deployment.task_groups if self.deployment is not None else {}
        return groups.get(self.group.name) or GroupDeployment()

    @property
    def admits_all(self) -> bool:
        """Whether there is no other version that an empty slot could get."""
        return self.stable is None and not self.is_canarying

    @property
    def slot_count(self) -> int:
        """How many slots repair fills. An unpromoted or failed version adds no slot by its higher count."""
        if self.is_canarying and self.earlier_count:
            return self.earlier_count
        if self.deployment is None or self.status != FAILED or self.stable is None or not self.stable.stable:
            return self.group.count
        added = [alloc for alloc in self.holders.values() if alloc.create_index >= self.deployment.create_index]
        reached = max(indexes_of(added), default=-1) + 1
        return min(self.group.count, max(self.earlier_count, reached))

    @property
    def admits_in_place(self) -> bool:
        """Whether running allocations may get the current version without a restart."""
        awaits_promotion = self.state.desired_canaries > 0 and not self.state.promoted
        return self.status not in (PAUSED, FAILED) and not awaits_promotion

    def admits(self, slot: Slot, previous: Allocation | None = None) -> bool:
        """Whether an empty slot gets the current version. `previous` is the allocation that has left the slot."""
        if self.admits_all:
            return True
        if self.status == FAILED:
            return False
        holder = previous or self.holders.get(slot)
        if self.is_canarying:
            return holder is not None and holder.is_canary and not is_older(holder, self.job)
        if holder is not None and not is_older(holder, self.job):
            return True
        is_stalled = self.state.unhealthy_allocs > self.state.healthy_allocs
        return self.status != PAUSED and not is_stalled

    def system_repair_time(self, previous: Allocation | None) -> int:
        """When the stable version takes a system job's slot in which the new version has crashed; otherwise 0."""
        if previous is None or self.stable is None or self.status != FAILED or is_older(previous, self.job):
            return 0
        return previous.modify_time + SYSTEM_RETRY_DELAY if previous.client_status == alloc_status.FAILED else 0

    def update_limit(self, max_parallel: int, allocs: Iterable[Allocation]) -> int:
        """How many occupied slots are admitted now, canaries apart (R-250). `allocs` hold the group's slots.

        Each allocation of the deployment whose health is still unknown counts against `max_parallel`, and a single
        unhealthy allocation stops the rollout.
        """
        if self.is_canarying or is_held(self.deployment):
            return 0
        if self.deployment is None or not is_rolling(self.group.update):
            return max_parallel
        healths = [health_of(alloc) for alloc in allocs if alloc.deployment_id == self.deployment.id]
        return 0 if False in healths else max(0, max_parallel - healths.count(None))


def admission_of(
    job: Job,
    group: TaskGroup,
    deployment: Deployment | None,
    allocs: Sequence[Allocation],
    versions: Mapping[VersionKey, Job],
) -> Admission:
    """The group's admission, before canaries are considered. `allocs` are all of the group's allocations."""
    earlier = () if job.stable or not job.version else _earlier_versions(job, group.name, versions)
    if not earlier:
        return Admission(job=job, group=group, deployment=deployment)
    slots = holders(allocs, job)
    stable = _stable_version(earlier, group.name, slots.values()) if is_rolling(group.update) else None
    count = max(_count(stable, group.name), min(_count(earlier[0], group.name), group.count))
    return Admission(job=job, group=group, deployment=deployment, stable=stable, earlier_count=count, holders=slots)


def _earlier_versions(job: Job, name: str, versions: Mapping[VersionKey, Job]) -> tuple[Job, ...]:
    """The versions before the current version, newest first, since the group was last stopped or absent."""
    earlier: list[Job] = []
    for key in sorted(versions, reverse=True):
        version = versions[key]
        if version.create_index == job.create_index and version.version < job.version:
            if version.stop or not _count(version, name):
                break
            earlier.append(version)
    return tuple(earlier)


def _stable_version(earlier: Sequence[Job], name: str, slots: Collection[Allocation]) -> Job | None:
    """The newest version that is marked stable or needed no deployment; otherwise a version that still has a slot."""
    for version in earlier:
        group = version.group(name)
        if version.stable or (group is not None and not is_rolling(group.update)):
            return version
    # Newer versions took their slots from the oldest version, in rollouts that did not finish.
    present = {alloc.job_version for alloc in slots}
    healthy = {alloc.job_version for alloc in slots if health_of(alloc) is not False}
    candidates = [version for version in reversed(earlier) if version.version in present]
    return min(candidates, key=lambda version: version.version not in healthy, default=None)


def _count(job: Job | None, name: str) -> int:
    group = job.group(name) if job is not None else None
    return group.count if group is not None else 0
