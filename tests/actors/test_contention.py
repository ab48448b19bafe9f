"""Several schedulers on a nearly full cluster: their plans conflict, and no node is overcommitted."""

from __future__ import annotations

import asyncio
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from orch.actors import scheduler
from orch.common.rpc.transport import LocalPeers
from orch.model.allocs.alloc import Allocation
from orch.model.command import Event, NodeUpdateStatus
from orch.model.encoding.codec import unpack
from orch.model.errors import Timeout
from orch.model.nodes.node import DOWN, READY
from tests.support.asking import ask
from tests.support.cluster import LocalCluster, local_cluster, until
from tests.support.small_jobs import mock_job, ready, start_fake_nodes

NODES = 10
PER_NODE = 40
"""How many 100 MHz allocations fit on a 4000 MHz node."""


def running(cluster: LocalCluster) -> Counter[str]:
    """Running allocations by node."""
    return Counter(alloc.node_id for alloc in cluster.server.state().allocs() if alloc.client_status == "running")


async def place_all(cluster: LocalCluster, jobs: int) -> None:
    """Submit jobs that fill the cluster exactly to capacity."""
    count = NODES * PER_NODE // jobs
    await asyncio.gather(
        *(ask(cluster.server, "job.register", {"Job": mock_job(f"j{n}", "service", count)}) for n in range(jobs))
    )
    await until(lambda: running(cluster).total() == NODES * PER_NODE, timeout=60)
    assert set(running(cluster).values()) == {PER_NODE}


async def test_four_schedulers_fill_a_cluster_to_capacity(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    deliver = LocalPeers.deliver

    async def deliver_late(peers: LocalPeers, *call: Any) -> bytes:
        if "plan.submit" in call:
            await asyncio.sleep(0.05)  # so that the schedulers plan on stale views and conflict
        return await deliver(peers, *call)

    monkeypatch.setattr(LocalPeers, "deliver", deliver_late)
    monkeypatch.setattr(scheduler, "BATCH_SIZE", 2)
    async with local_cluster(tmp_path, nodes=0, schedulers=4) as cluster:
        agent = start_fake_nodes(cluster, size=NODES)
        await until(lambda: ready(cluster) == NODES)
        await place_all(cluster, jobs=50)
        told = [unpack(await one.handle("ping", b""), Any) for one in cluster.schedulers.values()]
        assert sum(one["refused_plans"] for one in told) > 0, "nobody was in anybody's way: this tests nothing"
        await agent.close()


async def test_capacity_held_by_a_lost_plan_does_not_block_other_jobs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    deliver = LocalPeers.deliver
    is_sent, is_lost = asyncio.Event(), asyncio.Event()

    async def lose_the_first(peers: LocalPeers, *call: Any) -> bytes:
        if "plan.submit" in call and not is_sent.is_set():
            is_sent.set()
            await is_lost.wait()
            raise Timeout("the plan of the first job got lost")
        return await deliver(peers, *call)

    monkeypatch.setattr(LocalPeers, "deliver", lose_the_first)
    async with local_cluster(tmp_path, nodes=0, schedulers=1) as cluster:
        agent = start_fake_nodes(cluster, size=1)
        await until(lambda: ready(cluster) == 1)
        await ask(cluster.server, "job.register", {"Job": mock_job("first", "service", PER_NODE)})
        await is_sent.wait()
        await ask(cluster.server, "job.register", {"Job": mock_job("second", "service", PER_NODE)})
        (one,) = cluster.schedulers.values()
        await until(lambda: len(one.open) == 2)
        await ask(cluster.server, "job.deregister", {"JobID": "first"})
        is_lost.set()
        await until(lambda: running(cluster).total() == PER_NODE, timeout=20)
        assert {alloc.job_id for alloc in cluster.server.state().allocs()} == {"second"}
        await agent.close()


@pytest.mark.slow
async def test_nothing_is_placed_on_a_node_whose_down_status_is_being_committed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    deliver = LocalPeers.deliver
    async with local_cluster(tmp_path, nodes=0, schedulers=1) as cluster:
        agent = start_fake_nodes(cluster, size=1)
        await until(lambda: ready(cluster) == 1)
        (node,) = cluster.server.state().nodes()
        ends: list[int] = []

        async def end_the_node_first(peers: LocalPeers, *call: Any) -> bytes:
            if "plan.submit" in call and not ends:
                ends.append(cluster.server.replica.next_index)
                cluster.server.replica.offer(NodeUpdateStatus(node_id=node.id, status=DOWN))
            return await deliver(peers, *call)

        monkeypatch.setattr(LocalPeers, "deliver", end_the_node_first)
        statuses: list[str] = []

        def applied(index: int, events: tuple[Event, ...]) -> None:
            if any(isinstance(event.payload, Allocation) and event.previous is None for event in events):
                statuses.extend(one.status for one in cluster.server.state().nodes())

        cluster.server.observe(applied)
        await ask(cluster.server, "job.register", {"Job": mock_job("web", "service", 1)})
        await until(lambda: running(cluster).total() == 1, timeout=60)
        assert ends and statuses == [READY], "it was placed before the node was back"
        await agent.close()


@pytest.mark.parametrize("purge", [False, True])
async def test_a_job_that_is_stopped_while_its_plan_is_in_flight_holds_no_capacity(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, purge: bool
) -> None:
    deliver = LocalPeers.deliver
    is_sent, is_stopped = asyncio.Event(), asyncio.Event()

    async def deliver_after_the_stop(peers: LocalPeers, *call: Any) -> bytes:
        if "plan.submit" in call:
            is_sent.set()
            await is_stopped.wait()
        return await deliver(peers, *call)

    monkeypatch.setattr(LocalPeers, "deliver", deliver_after_the_stop)
    async with local_cluster(tmp_path, nodes=0) as cluster:
        agent, server = start_fake_nodes(cluster, size=1), cluster.server
        await until(lambda: ready(cluster) == 1)
        await ask(server, "job.register", {"Job": mock_job("stopped", "service", PER_NODE)})
        await is_sent.wait()
        await ask(server, "job.deregister", {"JobID": "stopped", "Purge": purge})
        is_stopped.set()
        await ask(server, "job.register", {"Job": mock_job("next", "service", PER_NODE)})
        await until(lambda: running(cluster).total() == PER_NODE)
        assert {alloc.job_id for alloc in server.state().allocs()} == {"next"}
        await agent.close()
