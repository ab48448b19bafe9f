"""Ray's head is lost together with the leader, as when both are on one host. Real actors run in virtual time."""

import pytest

from tests.support.relayed_fleet import ask, disturbed_nodes, relayed, run
from tests.support.virtual_cluster import job


def running_on(cluster):
    state = cluster.leader().state()
    return [alloc.node_name for alloc in state.allocs() if alloc.client_status == "running" and not alloc.is_terminal]


@pytest.mark.parametrize("relays", [False, True])
def test_the_next_leader_replaces_a_dead_nodes_task_on_time(relays):
    with relayed(4, ttl=10, relays=relays) as cluster:
        ask(cluster, "job.register", Job=job("web"))
        run(cluster, 10.0)
        [node] = running_on(cluster)
        cluster.network.has_head = False
        cluster.kill(f"server-{cluster.leader().id}")
        run(cluster, 30.0)
        cluster.kill(node)
        run(cluster, 35.0)  # twice the TTL, and the grace period
        assert disturbed_nodes(cluster) == [node]
        [successor] = running_on(cluster)
        assert successor != node
