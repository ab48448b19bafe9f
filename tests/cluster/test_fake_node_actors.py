"""How many actors share a cluster's fake nodes."""

import pytest

from orch.cluster.fake_nodes import actors_for


@pytest.mark.parametrize(
    ("nodes", "cores", "actors"), [(1, 2, 1), (5000, 2, 1), (5001, 2, 2), (32_500, 16, 7), (32_500, 2, 2)]
)
def test_an_actor_for_5000_nodes_and_no_more_actors_than_cores(nodes, cores, actors):
    assert actors_for(nodes, cores=cores) == actors
