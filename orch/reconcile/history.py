"""What a group's earlier releases mean for its rollout: the stable version, the earlier count, and who has each slot.

The history follows from the reconciler's input alone, so every step may read it. For example, version 3 was stable
with a count of 4, version 4 failed, and version 5 only scales version 4 to a count of 2. Versions 4 and 5 are then the
current release, the stable version is 3, and the earlier count is 2, because scaling applies at once.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence

from orch.model.allocs.alloc import Allocation
from orch.model.allocs.slots import Slot, holders
from orch.model.jobs.job import SERVICE, Job, TaskGroup
from orch.model.jobs.releases import JobRelease, count_of, earlier_versions, group_releases, repair_candidates
from orch.model.record import Record
from orch.model.scheduling.deployment import FAILED, PAUSED, Deployment, GroupDeployment
from orch.reconcile.facts import health_of, is_older
from orch.reconcile.rollout import is_rolling
from orch.reconcile.updates import tasks_updated
from orch.reconcile.view import VersionKey


class GroupHistory(Record):
    """The facts about one group's rollout that are known before any step has decided anything."""

    job: Job
    group: TaskGroup
    deployment: Deployment | None = None
    """The deployment of the current version, unless that deployment has succeeded. See also `is_left_out`."""
    is_left_out: bool = False
    """The group's content has failed in an earlier version. `deployment` is not stored, and stands for that failure."""
    stable: Job | None = None
    """The version for slots that are not admitted. None: the current version is stable, or the only candidate."""
    earlier_count: int = 0
    """How many slots the group has apart from the current release: the last count that was stable or set by scaling."""
    is_scaled: bool = False
    """`earlier_count` was set by scaling, after the stable release."""
    is_unplaced: bool = False
    """The release has found no node, so its lower count waits."""
    holders: Mapping[Slot, Allocation] = {}
    """The newest allocation of each slot, terminal or not, unless its successor has moved to another slot."""
    own_versions: frozenset[int] = frozenset()
    """The versions of the current release."""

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
    def restarts_stable(self) -> bool:
        """Whether the release changes the stable version's tasks."""
        return self.stable is not None and tasks_updated(self.job, self.stable, self.group.name)

    @property
    def follows_sleep(self) -> bool:
        """Whether the release replaces a sleeping endpoint's stable version, and can prove itself as a canary.

        The slots then stay free for the stable version. Without a running allocation to protect, the release must not
        come to need a user's promotion, or room for several canaries.
        """
        update = self.group.update
        if self.job.endpoint is None or update is None or update.canary != 1 or not update.auto_promote:
            return False
        return count_of(self.stable, self.group.name) == 0 and self.restarts_stable

    def is_current(self, alloc: Allocation) -> bool:
        """Whether the allocation runs the current release, at any count."""
        is_own = alloc.job_version in self.own_versions and alloc.job_create_index == self.job.create_index
        return is_own or not is_older(alloc, self.job)

    def is_distrusted(self, alloc: Allocation) -> bool:
        """Whether the allocation runs a failed or paused release, for which there is a stable version."""
        return self.status in (FAILED, PAUSED) and self.stable is not None and self.is_current(alloc)

    def is_stalled(self, allocs: Iterable[Allocation]) -> bool:
        """Whether the release was unhealthy more often than healthy, and has not recovered in `allocs` since.

        Repair, canaries and updates all ask here, so that a slot that is repaired with the stable version is not
        challenged by the release at once.
        """
        if self.state.unhealthy_allocs <= self.state.healthy_allocs:
            return False
        return not self.state.healthy_allocs or not all(self.healths(allocs))

    def healths(self, allocs: Iterable[Allocation]) -> list[bool | None]:
        """Of the deployment's allocations; None where the health is not known yet."""
        return [health_of(alloc) for alloc in allocs if self.deployment and alloc.deployment_id == self.deployment.id]


def history_of(
    job: Job,
    group: TaskGroup,
    deployment: Deployment | None,
    allocs: Sequence[Allocation],
    versions: Mapping[VersionKey, Job],
    releases: Sequence[JobRelease] = (),
    *,
    is_unplaced: bool = False,
) -> GroupHistory:
    """Read the group's history from the job's releases. `allocs` are all of the group's allocations."""
    if job.is_stable_for(group.name) or not job.version:
        return GroupHistory(job=job, group=group, deployment=deployment)
    releases = releases or [JobRelease(versions=(one,)) for one in (job, *earlier_versions(job, versions.values()))]
    releases = group_releases(releases, group.name)
    current = releases[0]
    own_versions = frozenset(version.version for version in current.versions)
    earlier = repair_candidates(releases, group.name)
    if not earlier or (deployment is not None and deployment.has_accepted(group.name)):
        return GroupHistory(job=job, group=group, deployment=deployment, own_versions=own_versions)

    slots = holders(allocs, job)
    if job.type == SERVICE and deployment is not None and deployment.is_active:
        slots = slots | _taken_by_promotion(slots, allocs, deployment.task_groups.get(group.name), own_versions)
    # An allocation whose successor has another index has given up its slot, and garbage collection may delete it.
    slots = {slot: alloc for slot, alloc in slots.items() if not (alloc.is_terminal and alloc.next_allocation)}
    if is_rolling(group.update):
        stable = _stable_version(earlier, group.name, slots.values())
    else:
        stable = _replaced_version(earlier, group, slots.values()) if job.type == SERVICE else None

    scaled = _last_scaled((current, *earlier), group.name, stable)
    count = count_of(scaled or stable, group.name)
    if count > group.count and any(alloc.job_version in own_versions for alloc in slots.values()):
        count = group.count  # a release that has a slot keeps its lower count, even if it needs canaries later
    inherited_count = min(count_of(earlier[0].newest, group.name), group.count)
    is_left_out = group.name in job.rejected_groups
    return GroupHistory(
        job=job,
        group=group,
        deployment=_inherited_failure(current, group.name) if is_left_out else deployment,
        is_left_out=is_left_out,
        stable=stable,
        earlier_count=max(count, inherited_count),
        is_scaled=scaled is not None,
        is_unplaced=is_unplaced,
        holders=slots,
        own_versions=own_versions,
    )


def _taken_by_promotion(
    slots: Mapping[Slot, Allocation], allocs: Sequence[Allocation], state: GroupDeployment | None, own: Collection[int]
) -> dict[Slot, Allocation]:
    """Corrections to `slots`, so that a healthy, promoted canary holds its slot instead of a newer stable allocation.

    `holders` gives each slot to its newest allocation. But repair may place the stable version in a slot while that
    slot's canary awaits promotion. Without the correction, the release would seem not to have taken the slot. The slot
    could then return to the stable version during a pause, or for lack of capacity. `own` has the release's versions.

    For example, slot 0 gets a canary at log index 10. The slot's old allocation fails, and repair places a stable
    allocation at index 20. The promotion modifies the canary at index 30, so the result gives slot 0 to the canary.
    A stable allocation from index 40 would keep the slot, because that allocation is newer than the promotion.
    """
    if state is None or not state.promoted:
        return {}
    canary_ids = frozenset(state.placed_canaries)
    promoted = (alloc for alloc in allocs if alloc.id in canary_ids and health_of(alloc) and not alloc.is_canary)
    return {
        (alloc.name, ""): alloc
        for alloc in promoted
        if (newest := slots[alloc.name, ""]).job_version not in own
        and newest.create_index < alloc.modify_index
        and not alloc.next_allocation
    }


def _inherited_failure(release: JobRelease, name: str) -> Deployment:
    """A failed deployment that began with the release, and that has no canaries left to wait for."""
    began = release.versions[-1].job_modify_index
    return Deployment(status=FAILED, create_index=began, task_groups={name: GroupDeployment(promoted=True)})


def _last_scaled(releases: Sequence[JobRelease], name: str, stable: Job | None) -> Job | None:
    """The newest version after `stable` whose count was set by scaling."""
    later = (release for release in releases if stable is None or release.newest.version > stable.version)
    return next((release.newest for release in later if release.is_scaled(name)), None)


def _stable_version(earlier: Sequence[JobRelease], name: str, slots: Collection[Allocation]) -> Job | None:
    """Of the newest release that is stable or needed no deployment; otherwise of a release that still has a slot."""
    for release in earlier:
        group = release.newest.group(name)
        if release.is_stable or (group is not None and not is_rolling(group.update)):
            return release.newest
    healthy = [alloc for alloc in slots if health_of(alloc) is not False]
    # Newer releases took their slots from the oldest release, in rollouts that did not finish.
    return _first_in_use(reversed(earlier), healthy) or _first_in_use(reversed(earlier), slots)


def _replaced_version(earlier: Sequence[JobRelease], group: TaskGroup, slots: Collection[Allocation]) -> Job | None:
    """Without deployments no release is judged, so the newest earlier release that still has a slot stands in."""
    return _first_in_use(earlier, [alloc for alloc in slots if alloc.index < group.count])


def _first_in_use(releases: Iterable[JobRelease], allocs: Iterable[Allocation]) -> Job | None:
    used = {(alloc.job_version, alloc.job_create_index) for alloc in allocs}
    return next((release.newest for release in releases if any(release.includes(*key) for key in used)), None)
