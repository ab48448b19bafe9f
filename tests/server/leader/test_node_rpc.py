"""What the leader returns to polling nodes."""

from __future__ import annotations

from pathlib import Path

import pytest

from orch.common.protocols.messages import LeaderOperation, NodeWork, PollNode, RegisterNode, ReportAllocs
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import Conflict
from orch.model.scheduling.bundle import NodeAllocs
from tests.support.asking import ask
from tests.support.cluster import LocalCluster, local_cluster, until
from tests.support.small_jobs import sleeper


async def poll(cluster: LocalCluster, index: int) -> NodeAllocs:
    """Poll for allocations as a node that is up to date as of `index`."""
    agent = cluster.nodes["n1"]
    request = PollNode(
        node_id=agent.client.node_id, secret_id=agent.client.secret_id, epoch=agent._epoch, index=index, wait_ms=5000
    )
    work = unpack(await cluster.server.handle("node.poll", pack(request)), NodeWork)
    assert work.allocs is not None
    return work.allocs


async def test_a_node_gets_all_its_allocations_once_and_then_only_changes(tmp_path: Path) -> None:
    async with local_cluster(tmp_path) as cluster:

        def statuses(job: str) -> list[str]:
            return [alloc.client_status for alloc in cluster.server.state().allocs_by_job("default", job)]

        await ask(cluster.server, "job.register", {"Job": sleeper("old", count=2)})
        await until(lambda: statuses("old") == ["running", "running"])
        first = await poll(cluster, 0)
        assert (first.full, len(first.allocs)) == (True, 2)

        await ask(cluster.server, "job.register", {"Job": sleeper("new")})
        await until(lambda: statuses("new") == ["running"])
        second = await poll(cluster, first.index)
        assert (second.full, {alloc.job_id for alloc in second.allocs}, len(second.jobs)) == (False, {"new"}, 1)

        await ask(cluster.server, "job.deregister", {"JobID": "old", "Purge": True})
        await until(lambda: statuses("old") in ([], ["complete", "complete"]))
        await cluster.server.handle("leader.operate", pack(LeaderOperation(what="gc")))
        await until(lambda: statuses("old") == [])
        last = await poll(cluster, second.index)
        assert set(last.removed) == {alloc.id for alloc in first.allocs}
        assert not {alloc.id for alloc in last.allocs} & set(last.removed)
        await until(lambda: len(cluster.nodes["n1"].client.allocs()) == 1)


async def test_all_requests_of_a_superseded_node_agent_are_rejected(tmp_path: Path) -> None:
    async with local_cluster(tmp_path) as cluster:
        agent = cluster.nodes["n1"]
        node_id, secret_id, older = agent.client.node_id, agent.client.secret_id, agent._epoch - 1
        for method, request in (
            ("node.register", RegisterNode(node=agent.client.node, epoch=older)),
            ("node.poll", PollNode(node_id=node_id, secret_id=secret_id, epoch=older)),
            ("node.report", ReportAllocs(node_id=node_id, secret_id=secret_id, epoch=older)),
        ):
            with pytest.raises(Conflict, match="has a newer agent"):
                await cluster.server.handle(method, pack(request))
