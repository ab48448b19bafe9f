"""A host that leaves gracefully is drained first, and gets allocations again when it returns."""

from __future__ import annotations

from pathlib import Path

import pytest

from orch.actors.messages import LeaveHost
from orch.model.codec import pack, unpack
from orch.model.values import SECOND
from tests.actors.test_cluster import sleeper
from tests.support.cluster import LocalCluster, local_cluster, until

pytestmark = pytest.mark.slow


async def leave(cluster: LocalCluster, name: str, how: LeaveHost) -> None:
    """Repeat the leave request as `orch down -host` does, until the node has no allocations."""
    agent = cluster.nodes[name]
    while unpack(await agent.handle("node.leave", pack(how)), int):
        continue
    cluster.peers.remove(f"node-{name}")
    del cluster.nodes[name]


def places(cluster: LocalCluster) -> list[str]:
    """Hosts of the running allocations."""
    state = cluster.server.state()
    names = {node.id: node.name for node in state.nodes()}
    return sorted(names[one.node_id] for one in state.allocs() if one.client_status == "running")


def eligibility(cluster: LocalCluster, name: str) -> str:
    return next(node.scheduling_eligibility for node in cluster.server.state().nodes() if node.name == name)


async def test_a_leaving_host_is_drained_and_becomes_eligible_when_it_returns(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, nodes=2) as cluster:
        job = sleeper("job")
        job["TaskGroups"][0].update(Count=2, Constraints=[{"Operand": "distinct_hosts"}])
        await cluster.server.ask("job.register", {"Job": job})
        await until(lambda: places(cluster) == ["n1", "n2"])

        await leave(cluster, "n2", LeaveHost(deadline=2 * SECOND))
        assert places(cluster) == ["n1"], "a task was left behind"
        assert eligibility(cluster, "n2") == "ineligible"

        cluster.start_node("n2")
        await until(lambda: places(cluster) == ["n1", "n2"])
        assert eligibility(cluster, "n2") == "eligible"


async def test_a_node_that_an_operator_made_ineligible_stays_so_after_it_rejoins(tmp_path: Path) -> None:
    async with local_cluster(tmp_path) as cluster:
        agent = cluster.nodes["n1"]
        node_id = agent.client.node_id
        await cluster.server.ask("node.eligibility", {"NodeID": node_id, "Eligibility": "ineligible"})
        await leave(cluster, "n1", LeaveHost())
        before = cluster.server.state().node(node_id)
        assert before is not None
        returned = cluster.start_node("n1")
        await until(lambda: (cluster.server.state().node(node_id) or before).modify_index > before.modify_index)
        assert not returned.client.has_left
        assert eligibility(cluster, "n1") == "ineligible"
