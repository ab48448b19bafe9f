"""Finds the idle replicas whose room a waiting endpoint can use. Idle kept workers yield to any job by the same rule.

The real scheduler tries the placement as if the replicas had ended, so no replica stops for an endpoint that would
still not fit. Runs yield to endpoints in `core/scheduling/preemption/yielding.py`, which comes first.

For example, a waiting endpoint needs two GPUs on one node. Node 1 has one idle replica beside a run, and node 2 has two
idle replicas. Only the two replicas of node 2 yield.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

from msgspec.structs import replace

from orch.core.scheduling.evaluate import Evaluator, Finish
from orch.core.scheduling.preemption.needed import needed_among
from orch.core.scheduling.views.view import ClusterView
from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import EVICT, Allocation
from orch.model.jobs.job import Job
from orch.model.nodes.node import is_unreachable
from orch.model.scheduling.bundle import EvalBundle, ViewDelta
from orch.model.scheduling.evaluation import Plan
from orch.model.tenants.quota import held_on, with_more
from orch.model.values import MINUTE, SECOND

MIN_TURN: Final = 10 * SECOND
"""Time for a replica that loads quickly to get the requests that have waited, and for the reports to show them."""
MAX_TURN: Final = 2 * MINUTE
"""Bounds how long a request waits for an idle replica that was slow to load."""
QUIET: Final = MINUTE
"""An endpoint that has a ready replica takes room only from endpoints that have had no request for this long."""


def turn_length(loading_time: int) -> int:
    """How long a new replica keeps its room. Two endpoints that share a GPU then serve about as long as they load."""
    return min(max(loading_time, MIN_TURN), MAX_TURN)


def live_replicas(state: Snapshot, job: Job) -> list[Allocation]:
    """The endpoint's allocations that are meant to run, canaries included."""
    if not state.live_alloc_count(job.namespace, job.id):
        return []
    allocs = state.allocs_by_job(job.namespace, job.id, any_create_index=False)
    return [alloc for alloc in allocs if not alloc.is_terminal]


def spare_replicas(state: Snapshot, job: Job, busy: Collection[str]) -> list[Allocation]:
    """The replicas without an open request, as far as they exceed the minimum. `busy` has the IDs of the others.

    No replica may be loading. Health plays no part, since a scaling can leave a working replica marked unhealthy.
    """
    assert job.endpoint is not None, "only an endpoint has replicas"
    live = live_replicas(state, job)
    idle = [alloc for alloc in reversed(live) if alloc.id not in busy]
    stoppable = [alloc for alloc in idle if not is_unreachable(state.node(alloc.node_id))]
    above_minimum = max(len(live) - job.endpoint.min_replicas, 0)
    return stoppable[:above_minimum]


def choose_victims(bundle: EvalBundle, view: ClusterView, spare: Sequence[Allocation], *, now: int) -> list[Allocation]:
    """The allocations of `spare` that must end for one placement, earlier ones first; none if that would not help.

    The view is the same afterwards.
    """
    exiting = [alloc for alloc in view.batch_allocs() if alloc.desired_status == EVICT]

    def suffices(victims: list[Allocation]) -> bool:
        return _fits_without(bundle, view, [*exiting, *victims], now)

    if not spare or suffices([]):  # preempted runs that are still exiting may free enough
        return []
    if not suffices(list(spare)):
        return []
    return needed_among(list(spare), [], suffices)


def _fits_without(bundle: EvalBundle, view: ClusterView, allocs: Sequence[Allocation], now: int) -> bool:
    """Whether the scheduler would place a new allocation if these allocations had ended."""
    present = tuple(view.allocs[alloc.id] for alloc in allocs if alloc.id in view.allocs)
    unchanged = ViewDelta(from_index=view.index, index=view.index)
    view.apply(replace(unchanged, allocs_deleted=tuple(alloc.id for alloc in present)))
    try:
        evaluator = Evaluator(_with_quota_of(bundle, view, present), view, now=now, seed=bundle.eval.id)
        request = evaluator.begin()
        while not isinstance(request, Plan | Finish):
            request = evaluator.resume()
    finally:
        view.apply(replace(unchanged, allocs=present))
    known = {alloc.id for alloc in bundle.allocs}
    placed = request.node_allocation.values() if isinstance(request, Plan) else ()
    return any(alloc.id not in known for on_node in placed for alloc in on_node)


def _with_quota_of(bundle: EvalBundle, view: ClusterView, ended: Sequence[Allocation]) -> EvalBundle:
    """The bundle with the quota that the allocations give back."""
    if (quota := bundle.quota) is None:
        return bundle
    for alloc in ended:
        node = view.node(alloc.node_id)
        if alloc.namespace in quota.namespaces and not alloc.is_terminal and node is not None:
            quota = with_more(quota, held_on(alloc.allocated_resources, node), -1)
    return replace(bundle, quota=quota)
