"""The plan under construction in one attempt. Every change updates both the plan and the overlay, so they agree."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, final

from msgspec.structs import replace

from orch.core.scheduling.views.overlay import Overlay
from orch.model.allocs.alloc import EVICT, STOP, Allocation, AllocState
from orch.model.scheduling.deployment import Deployment, DeploymentStatusUpdate
from orch.model.scheduling.evaluation import DesiredUpdates, Evaluation, Plan, PlanAnnotations, PreemptedAlloc
from orch.model.tenants.quota import RECLAIM, RECLAIMED, YIELD, YIELDED
from orch.reconcile.changes import Stop

PREEMPTED: Final = "Preempted by alloc ID {}"
_CAUSES: Final = {RECLAIM.reason: RECLAIMED, YIELD.reason: YIELDED}


@final
class PlanDraft:
    """A mutable plan builder; `freeze` returns the plan."""

    def __init__(self, overlay: Overlay, now: int) -> None:
        self.overlay, self.now = overlay, now
        self.deployment: Deployment | None = None
        self.deployment_updates: tuple[DeploymentStatusUpdate, ...] = ()
        self.new_ids: set[str] = set()
        self._stops: dict[str, Allocation] = {}
        self._allocs: dict[str, Allocation] = {}
        self._evictions: dict[str, Allocation] = {}

    def stop(self, decision: Stop) -> None:
        """Copy a stop of the reconciler into the plan (R-161)."""
        alloc, status = decision.alloc, decision.client_status
        stopped = replace(alloc, allocated_resources=None, desired_status=STOP, desired_description=decision.because)
        if status:
            state = AllocState(value=status, time=self.now)
            stopped = replace(stopped, client_status=status, alloc_states=(*alloc.alloc_states, state))
        if decision.followup_eval_id:
            stopped = replace(stopped, followup_eval_id=decision.followup_eval_id)
        self._stops[alloc.id] = stopped
        self.overlay.remove(alloc)

    def stops(self, alloc_id: str) -> bool:
        """Whether the plan stops that allocation."""
        return alloc_id in self._stops

    def stopped_ids(self) -> frozenset[str]:
        """The IDs of all allocations that the plan stops."""
        return frozenset(self._stops)

    def after_stop(self, alloc: Allocation) -> Allocation:
        """The allocation with the plan's stop, if the plan has such a stop."""
        return self._stops.get(alloc.id, alloc)

    def note_on_stop(self, alloc: Allocation) -> None:
        """Replace the record of an allocation that the plan already stops, such as to update its reschedule tracker."""
        if alloc.id in self._stops:
            self._stops[alloc.id] = replace(alloc, allocated_resources=None, desired_status=STOP)

    def take_back_stop(self, alloc_id: str) -> None:
        """Undo the planned stop of an allocation."""
        stopped = self._stops.pop(alloc_id, None)
        if stopped is not None:
            self.overlay.restore(stopped)

    def new_allocs(self) -> tuple[Allocation, ...]:
        """All new allocations so far."""
        return tuple(alloc for alloc in self._allocs.values() if alloc.id in self.new_ids)

    def put(self, alloc: Allocation) -> None:
        """Add an update of an existing allocation to the plan.

        An update of a client-terminal allocation is skipped where the leader would reject it until the retries run out:
        on a node that is not ready, or on a node with an allocation limit, which the update would count against.
        Nothing depends on such updates.
        """
        node = self.overlay.view.node(alloc.node_id)
        if alloc.is_client_terminal and (node is None or not node.is_ready or node.node_max_allocs):
            return
        self._allocs[alloc.id] = alloc
        self.overlay.place(alloc)

    def put_finished(self, alloc: Allocation) -> None:
        """Add an update of a complete allocation, which holds no resources and does not need its node."""
        self._allocs[alloc.id] = alloc

    def put_unless_changed(self, alloc: Allocation) -> None:
        """`put`, unless the plan already stops or updates the allocation."""
        if alloc.id not in self._stops and alloc.id not in self._allocs:
            self.put(alloc)

    def put_new(self, allocs: Sequence[Allocation], rows: Sequence[int]) -> None:
        """Add new allocations of one group to the plan; `rows` holds the row of each allocation's node."""
        by_id = {alloc.id: alloc for alloc in allocs}
        self._allocs.update(by_id)
        self.new_ids.update(by_id)
        self.overlay.add_new(allocs, rows)

    def take_back(self, alloc: Allocation) -> None:
        """Remove a new allocation from the plan."""
        del self._allocs[alloc.id]
        self.new_ids.discard(alloc.id)
        self.overlay.unplace(alloc)

    def evict(self, victims: Iterable[Allocation], *, by: str) -> None:
        """Preempt allocations for a new allocation. A victim's transition may give the cause: `RECLAIM` or `YIELD`."""
        for alloc in victims:
            evicted = Allocation(
                id=alloc.id,
                namespace=alloc.namespace,
                job_id=alloc.job_id,
                job_version=alloc.job_version,
                task_group=alloc.task_group,
                node_id=alloc.node_id,
                desired_status=EVICT,
                desired_description=PREEMPTED.format(by) + _CAUSES.get(alloc.desired_transition.reason, ""),
                desired_transition=alloc.desired_transition,
                preempted_by_allocation=by,
                allocated_resources=alloc.allocated_resources,
            )
            self._evictions[alloc.id] = evicted
            self.overlay.remove(alloc)

    def take_back_evictions(self, victims: Iterable[Allocation]) -> None:
        """Undo the planned eviction of these allocations."""
        for alloc in victims:
            del self._evictions[alloc.id]
            self.overlay.restore(alloc)

    def evictions(self) -> tuple[Allocation, ...]:
        """The allocations evicted so far."""
        return tuple(self._evictions.values())

    def freeze(self, evaluation: Evaluation, token: str, index: int, updates: Mapping[str, DesiredUpdates]) -> Plan:
        """Build the immutable plan from the draft."""
        job = self.overlay.job
        preempted = tuple(
            PreemptedAlloc(id=alloc.id, job_id=alloc.job_id, task_group=alloc.task_group) for alloc in self.evictions()
        )
        return Plan(
            eval_id=evaluation.id,
            eval_token=token,
            priority=evaluation.priority,
            all_at_once=job.all_at_once,
            namespace=evaluation.namespace,
            job_id=evaluation.job_id,
            job_version=job.version,
            node_update=_by_node(self._stops),
            node_allocation=_by_node(self._allocs),
            node_preemptions=_by_node(self._evictions),
            deployment=self.deployment,
            deployment_updates=self.deployment_updates,
            annotations=PlanAnnotations(desired_tg_updates=updates, preempted_allocs=preempted),
            snapshot_index=index,
        )


def _by_node(allocs: Mapping[str, Allocation]) -> dict[str, tuple[Allocation, ...]]:
    if not allocs:
        return {}
    found: dict[str, list[Allocation]] = {}
    for alloc in allocs.values():
        found.setdefault(alloc.node_id, []).append(alloc)
    return {node_id: tuple(here) for node_id, here in found.items()}
