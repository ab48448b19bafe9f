"""What a server and a node agent start in a Ray actor. The parts that would talk to Ray are replaced."""

from collections import Counter

import pytest

from orch.actors import entry, supervisor
from orch.actors.hosts.ray_launcher import node_settings, server_settings
from orch.actors.supervisor import Host
from orch.actors.wiring import duties, ray_duties
from orch.actors.wiring import node as wiring
from orch.common.rpc.transport import LocalPeers
from orch.common.storage.data_dir import Identity
from orch.config.settings.records import ClusterSettings, ServerSettings
from orch.model.encoding.codec import pack
from orch.model.errors import OrchError
from orch.model.nodes.device_limits import NVIDIA, DeviceLimit
from orch.server.server import Server
from tests.support.cases import cases
from tests.support.cluster import LocalCluster, local_cluster

LIMITS = (DeviceLimit(NVIDIA, ("1",)),)


@pytest.fixture(autouse=True)
def _address(monkeypatch):
    monkeypatch.setattr("ray.util.get_node_ip_address", lambda: "127.0.0.1")


@pytest.mark.parametrize("is_dedicated", [False, True])
async def test_a_server_does_all_duties_and_follows_rays_drains_unless_its_host_is_dedicated(
    tmp_path, monkeypatch, is_dedicated
):
    spawned, peers = [], LocalPeers().seen_from("server-1")
    monkeypatch.setattr(Server, "spawn", lambda _, fault, loop: spawned.append(loop))
    monkeypatch.setattr(entry, "RayPeers", lambda: peers)
    monkeypatch.setattr("orch.common.platform.memory_tuning.freeze_modules", lambda: None)
    monkeypatch.setattr(ray_duties, "started_by_dedicated_agent", lambda: is_dedicated)
    cluster = pack(ClusterSettings(schedulers=3))
    opened = entry._open_server(ServerSettings(id=1, voters=(1,), data_dir=str(tmp_path), host="h1", fleet=cluster))
    await opened.close()
    loops = {getattr(loop, "func", loop).__qualname__: loop for loop in spawned}
    assert {"Server.find_place", "HistoryKeeper.run", "listen"} <= loops.keys() and len(loops) == len(spawned)
    assert loops["look_up_actors"].args == (opened, peers, 3)
    drains = loops.get("RayDrains.run")
    assert (drains and drains.__self__._host) == (None if is_dedicated else "h1")


def test_the_table_lists_each_duty_once():
    functions = [function for module in (duties, ray_duties) for function in vars(module).values()]
    declared = [found for found in functions if getattr(found, "__annotations__", {}).get("return") == "list[Loop]"]
    assert Counter(duty.connect for duty in duties.DUTIES) == Counter(declared)


async def test_a_server_without_chosen_duties_runs_only_the_essential_duty(tmp_path, monkeypatch):
    spawned = []
    monkeypatch.setattr(Server, "spawn", lambda _, fault, loop: spawned.append((fault, loop)))
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        duties = [one for one in spawned if one != ("server", cluster.server._make_first_key)]  # a new leader's errand
        assert duties == [("autopilot", cluster.server.find_place)]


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
    monkeypatch.setattr(wiring, "own_node_group", lambda: "workers")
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
        assert agent.client.node.attributes["unique.ray.node_group"] == "workers"
        assert ledgers == [agent] * (not is_dedicated)
        assert (agent.client.task_env is wiring.reject_ray_driver) == is_dedicated
        assert {name: getattr(config, name) for name in of_server} == of_server


def test_a_node_agent_knows_the_directory_and_the_ports_of_its_hosts_server():
    host = Host("orch_host_a", "127.0.0.1")
    settings = ClusterSettings(data_dir="/data", http_port=5000, server_options={"ingress.port": "5001"})
    node = node_settings(settings, (), host)
    assert node.server_dir == server_settings(settings, Identity(server_id=1), host).data_dir
    assert {5000, 5001} <= set(node.server_ports)
