"""A host that leaves gracefully is drained first, and gets allocations again when it returns."""

from __future__ import annotations

from pathlib import Path

import pytest

from orch.common.protocols.messages import LeaveHost
from orch.model.encoding.codec import pack, unpack
from orch.model.values import SECOND
from tests.support.asking import ask
from tests.support.cluster import LocalCluster, local_cluster, until
from tests.support.small_jobs import sleeper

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
        await ask(cluster.server, "job.register", {"Job": job})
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
        await ask(cluster.server, "node.eligibility", {"NodeID": node_id, "Eligibility": "ineligible"})
        await leave(cluster, "n1", LeaveHost())
        before = cluster.server.state().node(node_id)
        assert before is not None
        returned = cluster.start_node("n1")
        await until(lambda: (cluster.server.state().node(node_id) or before).modify_index > before.modify_index)
        assert not returned.client.has_left
        assert eligibility(cluster, "n1") == "ineligible"


CANCEL, DRAIN = ("node.drain", {"MarkEligible": False}), ("node.drain", {"DrainSpec": {}})


@pytest.mark.parametrize(
    ("by_operator", "expected"),
    [
        ((), "eligible"),
        ((CANCEL,), "ineligible"),
        ((CANCEL, DRAIN), "ineligible"),
        (
            (
                ("job.deregister", {"JobID": "job"}),
                ("node.eligibility", {"Eligibility": "eligible"}),
                ("node.eligibility", {"Eligibility": "ineligible"}),
            ),
            "ineligible",
        ),
    ],
)
async def test_a_host_returns_from_an_interrupted_drain(tmp_path, monkeypatch, by_operator, expected):
    monkeypatch.setattr("orch.actors.node.LEAVE_SECONDS", 0)
    async with local_cluster(tmp_path) as cluster:
        agent, server = cluster.nodes["n1"], cluster.server
        node_id = agent.client.node_id
        await ask(server, "job.register", {"Job": {**sleeper("job"), "Type": "batch"}})
        await until(lambda: places(cluster) == ["n1"])
        assert await agent.leave(LeaveHost(deadline=3600 * SECOND)) == 1
        await agent._register()
        assert server.state().node(node_id).drain_strategy, "a new fingerprint is no return"
        for name, arguments in by_operator:
            if name == "node.eligibility":
                await until(lambda: not server.state().node(node_id).drain_strategy)
            await ask(server, name, {"NodeID": node_id, **arguments} if name.startswith("node.") else arguments)
        await agent.close()
        await until(cluster.start_node("n1")._registered.is_set)
        assert eligibility(cluster, "n1") == expected
