"""Which slots a rollout admits to the current job version; the stable version fills the others.

All job types ask here (R-250, R-254, R-269). Repair fills every empty slot, and takes the number of slots and their
versions from `Admission`. A job without deployments admits every slot.

For example, a release has taken slot 0 of three, and its deployment is paused. If a node with slots 0 and 1 is lost,
slot 0 gets the release again, and slot 1 gets the stable version. Had the deployment failed, both slots would get the
stable version.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import asdict

from orch.model.allocs import alloc as alloc_status
from orch.model.allocs.alloc import Allocation
from orch.model.allocs.index import index_in
from orch.model.allocs.slots import SYSTEM_RETRY_DELAY, Slot
from orch.model.scheduling.deployment import FAILED, PAUSED
from orch.reconcile.facts import health_of, indexes_of
from orch.reconcile.history import GroupHistory
from orch.reconcile.rollout import is_held, is_rolling


class Admission(GroupHistory):
    """Says how many slots a group has, and which of them get the current version.

    The answers need the group's history, and the decision whether the release starts with canaries. `admission_of`
    joins the two, once in a pass. A step that runs before that decision gets only the history, and so cannot ask.
    """

    is_canarying: bool = False
    """The release has canaries that are not promoted yet, or gets its canaries in this pass."""

    @property
    def admits_all(self) -> bool:
        """Whether there is no other version that an empty slot could get."""
        return self.stable is None and not self.is_canarying

    @property
    def slot_count(self) -> int:
        """How many slots repair keeps filled.

        A release's count is part of the release, and is as unproven as its tasks. The earlier count therefore stays
        while canaries await promotion, and while a release with a lower count finds no node. A failed release keeps the
        slots that it has already added, and adds no more. A sleeping endpoint has no slot beside its canary.

        For example, the stable version has a count of 2, and a release has a count of 4. The result is 2 until the
        promotion, and 4 afterwards. If the deployment fails after it has filled slot 2 but not slot 3, the result is 3.
        """
        # Repair's own stable allocations make a failed release want canaries, and must not change the count.
        has_failed_without_canaries = self.status == FAILED and not self.state.desired_canaries
        is_on_trial = self.is_canarying and not has_failed_without_canaries
        if (is_on_trial or self.is_unplaced) and self.earlier_count:
            return self.earlier_count
        if self.is_canarying and self.follows_sleep:  # until a request has the endpoint scaled
            return 0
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

    @property
    def shrinks_untried(self) -> bool:
        """Whether the release lowers the count without canaries, and has not had a slot yet."""
        if self.stable is None or self.earlier_count <= self.group.count or self.is_canarying:
            return False
        return not self.state.placed_allocs and not any(map(self.is_current, self.holders.values()))

    def is_added(self, name: str) -> bool:
        """Whether only the current release's higher count asks for the slot of this name."""
        return self.earlier_count <= index_in(name, self.job.id, self.group.name) < self.group.count

    def may_fall_back(self, slot: Slot) -> bool:
        """Whether the scheduler may fill an empty slot with the stable version, if the current release finds no node.

        The stable version may fit where the release does not, and is better than an empty slot. Two kinds of slot wait
        for capacity instead. A slot that only the release's higher count adds was never the stable version's. A slot
        that a healthy release has taken must not return to older code. Without rolling updates no health is judged, so
        every slot that the release has taken waits.

        For example, a rolling release raises the count from 2 to 4. Its allocation in slot 0 was unhealthy, and its
        allocation in slot 1 was healthy. Slot 0 may fall back. Slot 1 waits, and so do the added slots 2 and 3.
        """
        if self.is_added(slot[0]):
            return False
        holder = self.holders.get(slot)
        if not is_rolling(self.group.update):
            index = index_in(slot[0], self.job.id, self.group.name)
            is_of_earlier_count = index >= self.group.count  # its holder may have been collected
            return is_of_earlier_count if holder is None else not self.is_current(holder)
        if holder is None or not self.is_current(holder) or holder.is_canary:
            return True
        return health_of(holder) is False or not self.state.healthy_allocs

    def admits(self, slot: Slot, previous: Allocation | None = None) -> bool:
        """Whether an empty slot gets the current version. `previous` is the allocation that has left the slot."""
        holder = previous or self.holders.get(slot)
        if not self.is_canarying:
            return self.admits_without_canaries(holder)
        was_canary = holder is not None and holder.is_canary and self.is_current(holder)
        return was_canary and self.status != FAILED

    def admits_without_canaries(self, holder: Allocation | None) -> bool:
        """Whether the slot that `holder` has left gets the current version, if no promotion is awaited."""
        if self.stable is None:
            return True
        if self.status == FAILED:
            return False
        if holder is not None and self.is_current(holder):
            return True
        running = (alloc for alloc in self.holders.values() if not alloc.is_terminal)
        is_held_back = self.is_stalled(running) and self.restarts_stable  # a stall holds back no update in place
        return self.status != PAUSED and not is_held_back

    def system_repair_time(self, previous: Allocation | None) -> int:
        """When the stable version takes a system job's slot in which the new version has crashed; otherwise 0."""
        if previous is None or self.stable is None or self.status != FAILED or not self.is_current(previous):
            return 0
        return previous.modify_time + SYSTEM_RETRY_DELAY if previous.client_status == alloc_status.FAILED else 0

    def update_limit(self, max_parallel: int, allocs: Sequence[Allocation]) -> int:
        """How many occupied slots are admitted now, if no promotion is awaited (R-250). `allocs` hold the slots.

        Each allocation of the deployment whose health is still unknown counts against `max_parallel`, and a single
        unhealthy allocation stops the rollout.
        """
        if is_held(self.deployment):
            return 0
        if self.deployment is None or not is_rolling(self.group.update):
            return max_parallel
        healths = self.healths(allocs)
        return 0 if False in healths or self.is_stalled(allocs) else max(0, max_parallel - healths.count(None))


def admission_of(history: GroupHistory, *, is_canarying: bool) -> Admission:
    """The group's admission for this pass."""
    return Admission(**asdict(history), is_canarying=is_canarying)
