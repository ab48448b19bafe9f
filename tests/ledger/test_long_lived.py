"""The ledger in a container, a gang as demand, and hosts that are parked or gone."""

from __future__ import annotations

from pathlib import Path

import aiohttp
import pytest

from orch.actors.hosts.host_watcher import abandoned_agents
from orch.actors.supervisor import Host
from orch.core.ledger.demand import blocked_needs
from orch.core.ledger.layout import CPU, MEMORY, MIB, core_speed, layout_of
from orch.model.nodes.node import (
    AGENT_ATTRIBUTE,
    PARKED_ATTRIBUTE,
    Core,
    CPUTopology,
    Node,
    NodeCPU,
    NodeMemory,
    NodeResources,
    Processors,
)
from orch.server.api.metrics.nodes import node_measures
from tests.support.cluster import local_cluster, until


def limited(mhz: int) -> Node:
    """A node on 64 cores of 2500 MHz that offers only `mhz`."""
    topology = CPUTopology(cores=tuple(Core(id=n, base_speed=2500) for n in range(64)), override_total_compute=mhz)
    cpu, memory = NodeCPU(cpu_shares=mhz, total_cpu_cores=64), NodeMemory(memory_mb=4546)
    return Node(node_resources=NodeResources(cpu=cpu, memory=memory, processors=Processors(topology=topology)))


@pytest.mark.parametrize(
    ("mhz", "ray_cpu", "used_mhz", "reserved"),
    [(10_000, 4, 9_000, 3.6), (6_250, 2, 2_500, 0.5), (10_000, 64, 5_000, 32), (320_000, 64, 5_000, 1)],
    ids=["a quota", "a fractional quota", "a lower cpu_total_compute", "a higher cpu_total_compute"],
)
def test_cpu_is_reserved_in_rays_units(mhz: int, ray_cpu: int, used_mhz: int, reserved: float) -> None:
    layout = layout_of(limited(mhz), {CPU: ray_cpu}, {})
    assert layout.pools[CPU].need(used_mhz / layout.core_mhz) == reserved


def test_demand_under_a_quota_uses_the_real_core_speed() -> None:
    assert core_speed(limited(10_000)) == 2500


def test_all_memory_is_reserved_where_ray_advertises_the_whole_limit() -> None:
    pool = layout_of(limited(10_000), {MEMORY: 8192 * MIB, "object_store_memory": 2457 * MIB}, {}).pools[MEMORY]
    assert (pool.usable, pool.need(100), pool.need(4546)) == (4546, 100, 4546)


async def test_a_blocked_gang_is_one_placement_group(tmp_path: Path) -> None:
    def group(name: str, count: int, gpus: int) -> dict[str, object]:
        task = {"Name": "t", "Driver": "docker", "Config": {"image": "x"}, "Orch": {"GPUs": gpus}}
        return {"Name": name, "Count": count, "Tasks": [{**task, "Resources": {"CPU": 1000, "MemoryMB": 100}}]}

    jobs = [
        {"ID": "a", "Priority": 60, "Orch": {"Gang": True}, "TaskGroups": [group("x", 1, 1), group("y", 3, 2)]},
        {"ID": "b", "Orch": {"Nodes": 3}, "TaskGroups": [group("x", 1, 1)]},
    ]
    async with local_cluster(tmp_path, nodes=0, http=True) as cluster:
        async with aiohttp.ClientSession(raise_for_status=True) as session:
            for job in jobs:
                await session.put(f"{cluster.address}/v1/jobs", json={"Job": {**job, "Type": "batch"}})
        await until(lambda: len(blocked_needs(cluster.server.state())) >= 2)
        needs = blocked_needs(cluster.server.state()).values()
        shapes = [(need.count, [bundle["GPU"] for bundle in need.bundles], need.is_spread) for need in needs]
        assert shapes == [(1, [1, 2, 2, 2], False), (1, [1, 1, 1], True)]


async def test_a_parked_node_is_not_reported_as_unresponsive(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, nodes=0) as cluster:
        state = cluster.server.state()
        assert len(list(node_measures(state, Node(), None))) == 1
        assert list(node_measures(state, Node(attributes={PARKED_ATTRIBUTE: "true"}), None)) == []


def test_only_agents_without_a_host_and_a_live_node_are_abandoned() -> None:
    actors = ["node-joining", "node-down", "node-gone", "server-1", "scheduler-1-1", "broker-1"]
    nodes = [Node(status=status, attributes={AGENT_ATTRIBUTE: f"node-{status}"}) for status in ("down", "ready")]
    assert abandoned_agents([*actors, "node-ready"], [Host("orch_host_joining", "")], nodes) == [
        "node-down",
        "node-gone",
    ]
