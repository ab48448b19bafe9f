"""A plan to which allocations yield is committed whole or not at all."""

from orch.core.broker.verify import verify_plan
from orch.model.tenants.quota import YIELD
from tests.core.broker.builders import plan
from tests.support.broker_cluster import make_alloc, make_job, make_node
from tests.support.cases import cases
from tests.support.given_state import state_of


@cases("second_cpu, placed, preempted", all_fit=(1000, ["n1", "n2"], ["n3"]), one_does_not_fit=(1001, [], []))
def test_replicas_and_a_victim_on_another_node(second_cpu, placed, preempted):
    state = state_of(make_job(), *map(make_node, ("n1", "n2", "n3")), make_alloc("v", "n3", job_id="run"))
    victims = {"n3": (make_alloc("v", "n3", job_id="run", desired_status="evict", desired_transition=YIELD),)}
    result = verify_plan(
        state, plan(make_alloc("a", "n1"), make_alloc("b", "n2", cpu=second_cpu), node_preemptions=victims)
    )
    assert (list(result.node_allocation), list(result.node_preemptions)) == (placed, preempted)
    assert bool(result.refresh_index) == (not placed)
