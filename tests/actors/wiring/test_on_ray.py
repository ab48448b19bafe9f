"""What a server and a node agent start in a Ray actor. The parts that would talk to Ray are replaced."""

import asyncio

import pytest

from orch.actors import entry, server, supervisor
from orch.actors.hosts.ray_launcher import node_settings, server_settings
from orch.actors.supervisor import Host
from orch.actors.wiring import node as wiring
from orch.common.rpc.transport import LocalPeers
from orch.common.storage.data_dir import Identity
from orch.config.settings.records import ClusterSettings, ServerSettings
from orch.model.encoding.codec import pack
from orch.model.errors import OrchError
from orch.model.nodes.device_limits import NVIDIA, DeviceLimit
from tests.support.cases import cases
from tests.support.cluster import LocalCluster, local_cluster, until

LIMITS = (DeviceLimit(NVIDIA, ("1",)),)


@pytest.fixture(autouse=True)
def _address(monkeypatch):
    monkeypatch.setattr("ray.util.get_node_ip_address", lambda: "127.0.0.1")


@pytest.mark.parametrize("is_dedicated", [False, True])
async def test_a_server_does_all_duties_and_follows_rays_drains_unless_its_host_is_dedicated(
    tmp_path, monkeypatch, is_dedicated
):
    started, duties = {}, []

    def part(name):
        async def run(*arguments):
            started[name] = arguments
            await asyncio.Event().wait()

        return run

    replaced = (
        "actors.entry.listen",
        "actors.entry.release_large_buffers",
        "actors.entry.shrink_server",
        "actors.hosts.host_watcher.watch_hosts",
        "actors.hosts.ray_drains.RayDrains.run",
        "actors.wiring.early_lookups.look_up_actors",
        "actors.wiring.head_move.spare_waiting_hosts",
        "common.rpc.server_list.publish_servers",
    )
    for path in replaced:
        monkeypatch.setattr(f"orch.{path}", part(path.rpartition(".")[2]))
    peers = LocalPeers().seen_from("server-1")
    monkeypatch.setattr(entry, "RayPeers", lambda: peers)
    monkeypatch.setattr("orch.common.platform.memory_tuning.freeze_modules", lambda: None)
    monkeypatch.setattr(server, "start_duties", lambda _, given: duties.extend(given))
    monkeypatch.setattr("orch.actors.wiring.fast_failover.tie", lambda *_: [])
    monkeypatch.setattr("orch.actors.hosts.dedicated.started_by_dedicated_agent", lambda: is_dedicated)
    cluster = pack(ClusterSettings(schedulers=3))
    opened = entry._open_server(ServerSettings(id=1, voters=(1,), data_dir=str(tmp_path), host="h1", fleet=cluster))
    try:
        await until(lambda: "look_up_actors" in started)
    finally:
        await opened.close()
    assert started["look_up_actors"] == (opened, peers, 3)
    assert [drains._host for drains in started.get("run", ())] == ["h1"] * (not is_dedicated)
    declared = [one for one in vars(server).values() if getattr(one, "__module__", "") == server.__name__]
    assert set(duties) == {one for one in declared if one.__annotations__ == {"server": "Server", "return": "None"}}


async def test_a_server_that_fails_to_start_frees_its_log_for_the_next_try(tmp_path):
    cluster = LocalCluster(tmp_path)
    with pytest.raises(OrchError, match="absent") as failure:
        cluster.start_server(1, (1,), options={"keyring_file": str(tmp_path / "absent")})
    try:
        assert cluster.start_server(1, (1,)).id == 1, failure
    finally:
        await cluster.close()


@cases(
    "options, is_dedicated, limits, follows_drains",
    the_defaults=({}, False, LIMITS, True),
    both_options_off=({"ray.follow_device_mask": "0", "ray.follow_drain": "0"}, False, (), False),
    a_dedicated_host=({}, True, LIMITS, False),
)
async def test_a_node_agent_with(tmp_path, monkeypatch, options, is_dedicated, limits, follows_drains):
    configs, ledgers, ended, open_client = [], [], [], wiring.open_client
    monkeypatch.setattr(wiring, "RayPeers", type(LocalPeers().seen_from("node")))
    monkeypatch.setattr(wiring, "limits_of_this_host", lambda: LIMITS)
    monkeypatch.setattr(wiring, "started_by_dedicated_agent", lambda: is_dedicated)
    monkeypatch.setattr(wiring, "attach_ledger", lambda agent, *_: ledgers.append(agent))
    monkeypatch.setattr(
        wiring, "open_client", lambda config, **more: configs.append(config) or open_client(config, **more)
    )
    monkeypatch.setattr(supervisor, "end_actor", ended.append)
    of_server = {"server_dir": str(tmp_path / "server-1"), "server_ports": (4646,)}
    async with local_cluster(tmp_path, schedulers=0, options=options, **of_server) as cluster:
        agent, (config,) = cluster.nodes["n1"], configs
        if agent.exit_after_drain is not None:
            agent.exit_after_drain()
        assert (config.device_limits, ended) == (limits, ["node-n1"] * follows_drains)
        assert ledgers == [agent] * (not is_dedicated)
        assert (agent.client.task_env is wiring.reject_ray_driver) == is_dedicated
        assert {name: getattr(config, name) for name in of_server} == of_server


def test_a_node_agent_knows_the_directory_and_the_ports_of_its_hosts_server():
    host = Host("orch_host_a", "127.0.0.1")
    settings = ClusterSettings(data_dir="/data", http_port=5000, server_options={"ingress.port": "5001"})
    node = node_settings(settings, (), host)
    assert node.server_dir == server_settings(settings, Identity(server_id=1), host).data_dir
    assert {5000, 5001} <= set(node.server_ports)
