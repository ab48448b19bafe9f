"""Plan verification on the leader: no combination of plans overcommits a node."""

from __future__ import annotations

from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from orch.core.broker.apply import plan_command
from orch.core.broker.loads import NodeLoads
from orch.core.broker.verify import verify_plan
from orch.model.nodes.fit import allocs_fit
from orch.model.nodes.node import INELIGIBLE
from orch.model.scheduling.evaluation import Plan, PlanResult
from tests.core.broker.builders import plan
from tests.support.broker_cluster import Cluster, make_alloc, make_node

NODES = ("n1", "n2", "n3")


def test_second_plan_for_the_same_capacity_is_rejected_while_the_first_is_in_flight() -> None:
    cluster = Cluster(make_node("n1"))
    view = cluster.store.snapshot()
    first = verify_plan(view, plan(make_alloc("a", "n1", cpu=600)))
    second = verify_plan(view, plan(make_alloc("b", "n1", cpu=600)), ahead=[first])
    assert first.rejected_nodes == ()
    assert second.rejected_nodes == ("n1",)
    assert second.refresh_index == view.table_index("nodes", "allocs")


def test_a_plan_can_use_the_capacity_that_it_frees() -> None:
    cluster = Cluster(make_node("n1"))
    old = make_alloc("old", "n1", cpu=900)
    commit(cluster, plan(old))
    result = verify_plan(cluster.store.snapshot(), plan(make_alloc("new", "n1", cpu=900), stops=(old,)))
    assert result.rejected_nodes == ()


def test_an_update_that_is_accepted_stops_its_predecessor_on_a_rejected_node() -> None:
    cluster = Cluster(make_node("n1"), make_node("n2"))
    old = make_alloc("old", "n1", cpu=400)
    commit(cluster, plan(old, make_alloc("rival", "n1", cpu=500)))
    successor = replace(make_alloc("new", "n2"), previous_allocation=old.id)
    result = verify_plan(cluster.store.snapshot(), plan(successor, make_alloc("more", "n1", cpu=900), stops=(old,)))
    assert (result.rejected_nodes, result.node_allocation) == (("n1",), {"n2": (successor,)})
    assert [stop.id for stop in result.node_update["n1"]] == [old.id]


def test_in_place_update_is_allowed_on_an_ineligible_node() -> None:
    cluster = Cluster(make_node("n1", scheduling_eligibility=INELIGIBLE))
    known = make_alloc("a", "n1")
    unchecked = PlanResult(node_allocation={"n1": (known,)})
    cluster.apply(plan_command(cluster.store.snapshot(), plan(known), unchecked, now=1, ids=cluster.next_id))
    assert verify_plan(cluster.store.snapshot(), plan(known)).rejected_nodes == ()
    assert verify_plan(cluster.store.snapshot(), plan(make_alloc("b", "n1"))).rejected_nodes == ("n1",)


def commit(cluster: Cluster, wanted: Plan, loads: NodeLoads | None = None) -> None:
    view = cluster.store.snapshot()
    result = verify_plan(view, wanted, loads=loads)
    events = cluster.apply(plan_command(view, wanted, result, now=1, ids=cluster.next_id))
    if loads is not None:
        loads.observe(events, cluster.store.snapshot())


# --- properties ------------------------------------------------------------------------------------------------

sizes = st.fixed_dictionaries(
    {
        "cpu": st.sampled_from([0, 100, 400, 700]),
        "memory": st.sampled_from([10, 300, 600]),
        "port": st.sampled_from([0, 0, 8080, 8081]),
        "cores": st.sampled_from([(), (), (), (1,), (1, 2)]),
    }
)
wishes = st.lists(st.tuples(st.sampled_from(NODES), sizes), min_size=1, max_size=5)
stories = st.lists(st.tuples(wishes, st.sets(st.integers(0, 15), max_size=3), st.integers(0, 2)), max_size=6)


@settings(max_examples=60, deadline=None)
@given(stories)
def test_no_node_is_overcommitted_and_cached_totals_change_no_result(
    script: list[tuple[list[tuple[str, dict[str, object]]], set[int], int]],
) -> None:
    """Independent schedulers plan on stale views, and some accepted plans wait in the log before they are applied."""
    cluster = Cluster(*(make_node(name) for name in NODES))
    loads = NodeLoads()
    under_way: list[tuple[Plan, PlanResult]] = []
    for number, (wanted, stops, delay) in enumerate(script):
        view = cluster.store.snapshot()
        known = [alloc for alloc in view.allocs() if not alloc.is_terminal]
        stopped = tuple(known[position] for position in sorted(stops) if position < len(known))

        placed = [make_alloc(f"a{number}-{at}", node, **size) for at, (node, size) in enumerate(wanted)]
        proposal = plan(*placed, stops=stopped)
        ahead = [result for _, result in under_way]
        result = verify_plan(view, proposal, ahead=ahead, loads=loads)
        assert result == verify_plan(view, proposal, ahead=ahead), "the sums changed the answer"
        under_way.append((proposal, result))
        while len(under_way) > delay:
            write(cluster, *under_way.pop(0), loads)
    for proposal, result in under_way:
        write(cluster, proposal, result, loads)
    view = cluster.store.snapshot()
    for node in view.nodes():
        live = [alloc for alloc in view.allocs_by_node(node.id) if not alloc.is_terminal]
        assert allocs_fit(node, live, check_devices=True).fits, f"{node.id} holds too much"


def write(cluster: Cluster, proposal: Plan, result: PlanResult, loads: NodeLoads) -> None:
    command = plan_command(cluster.store.snapshot(), proposal, result, now=1, ids=cluster.next_id)
    loads.observe(cluster.apply(command), cluster.store.snapshot())
    loads.validate(cluster.store.snapshot())
