"""The leader starts no node agent on a host that Ray drains."""

from types import SimpleNamespace

from orch.actors import supervisor
from orch.actors.hosts import ray_launcher
from orch.actors.hosts.host_watcher import HostWatcher
from orch.actors.supervisor import Host
from orch.common.rpc import ray_internals


def test_only_a_lasting_host_gets_an_agent(monkeypatch):
    hosts = tuple(Host(f"orch_host_{name}", name, f"id-{name}") for name in ("draining", "lasting"))
    report, settings = SimpleNamespace(runs_node=True, remembered="data"), SimpleNamespace(data_dir="data")
    started = []
    monkeypatch.setattr(supervisor, "has_actor", lambda _: False)
    monkeypatch.setattr(ray_internals, "draining_nodes", lambda: {"id-draining": 0})
    monkeypatch.setattr(ray_launcher, "settings_on", lambda *_, **__: (report, settings))
    monkeypatch.setattr(ray_launcher, "start_node", lambda *given: started.append(given[-1].label))
    watcher = HostWatcher(dict, tuple)
    for host in hosts:
        watcher._visit(host, hosts, ())
    assert started == ["lasting"]
