"""Dedicated hosts without Ray: the setting, what it excludes, when a host starts its node, and the doctor's sizes."""

from __future__ import annotations

import sys
from dataclasses import replace
from types import SimpleNamespace

import pytest

from orch.actors.hosts import dedicated, host_watcher
from orch.actors.hosts.survey import Report
from orch.actors.supervisor import Host
from orch.cli.main import main
from orch.cluster.agent import node_starter
from orch.cluster.agent.election import Head, Vote
from orch.cluster.agent.handover import ray_settings
from orch.cluster.agent.node_starter import NodeStarter
from orch.cluster.agent.ray_process import ray_environment
from orch.cluster.agent.status import Status
from orch.cluster.orders import errors_of
from orch.cluster.planning import _check_dedicated_options
from orch.cluster.ray_checks import check_size
from orch.config.files import Setting
from orch.config.settings.ray_settings import LOAD_PERIOD, QUIET, SILENT
from orch.config.settings.stored import StoredSettings
from orch.model.errors import DriverError, UserError
from orch.model.nodes.node import AGENT_ATTRIBUTE
from tests.support.host_settings import SERVER, settings_of
from tests.support.wait import wait_until

ON = 'temp_dir = "/nonexistent/ray"\ndedicated = true'
HEAD = Head(term=1, host="a", run="1", address="127.0.0.1:1")
LEDGER = "option.ray.ledger"


def host(name, **labels):
    return Host(f"orch_host_{name}", name, labels=tuple((f"orch/{key}", value) for key, value in labels.items()))


def test_the_setting_is_off_by_default_and_silences_only_client_hosts(tmp_path, monkeypatch):
    monkeypatch.setenv(dedicated.VARIABLE, "1")
    shared, server = settings_of(tmp_path), settings_of(tmp_path, ray=ON)
    assert not {dedicated.VARIABLE, *QUIET, *SILENT} & ray_environment(shared).keys()
    assert QUIET.items() <= ray_environment(server).items() and not SILENT.keys() & ray_environment(server).keys()
    assert {**QUIET, **SILENT}.items() <= ray_environment(replace(server, is_server=False)).items()
    assert ray_settings(server) != ray_settings(replace(server, is_dedicated=False)), "a change restarts Ray"


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ('client {\noptions { "ray.ledger" = true }\n}', "have no ledger"),
        ('client {\noptions { "ray.idle_timeout" = "5m" }\n}', "autoscaler does not work"),
        ('ray {\nlabels { "ray.io/node-group" = "gpu" }\n}', "autoscaler does not work"),
    ],
)
def test_the_agent_rejects_what_dedicated_hosts_lack(tmp_path, capfd, text, error):
    settings = settings_of(tmp_path, f"{SERVER}\n{text}", ray=ON)
    for command in (("config", "validate"), ("agent", "-config")):
        assert main((*command, *settings.config_paths)) == 1
        printed = capfd.readouterr().err
        assert error in printed and "agent.hcl:" in printed and not settings.data_dir.exists()


def test_orch_up_rejects_a_named_ledger_and_warns_of_a_stored_ledger():
    layer, warnings = {LEDGER: Setting(value="1", source="flag -option")}, []
    with pytest.raises(UserError, match="flag -option: dedicated hosts have no ledger"):
        _check_dedicated_options(layer, layer, warnings.append)
    off = {LEDGER: Setting(value="false", source=""), "option.ray.idle_timeout": Setting(value="off", source="")}
    _check_dedicated_options(off, off, warnings.append)
    _check_dedicated_options(layer, {}, warnings.append)
    (warning,) = warnings
    assert f"`orch up -unset {LEDGER}`" in warning


def test_a_task_cannot_join_the_ray_of_dedicated_hosts():
    assert dedicated.reject_ray_driver(SimpleNamespace(orch=None)) == {}
    with pytest.raises(DriverError, match="orch run -ray"):
        dedicated.reject_ray_driver(SimpleNamespace(orch=SimpleNamespace(ray_driver=True)))


@pytest.mark.parametrize("size", [10, 10_000])
def test_orch_up_surveys_only_the_server_hosts(size):
    servers = tuple(host(name, dedicated="true", server="true") for name in "abc")
    clients = tuple(host(f"w{number}", dedicated="true", server="false") for number in range(size))
    assert dedicated.managed_hosts(servers + clients) == servers
    assert dedicated.managed_hosts(servers + clients, clients[3]) == (*servers, clients[3])
    shared = (host("a", server="true"), host("w"))
    assert dedicated.managed_hosts(shared) == shared
    results = {client.label: dedicated.Result(address="", error="no disk") for client in clients}
    assert errors_of(results) == [f"hosts w0, w1, w2, w3, w4 and {size - 5} more: no disk"]


async def test_the_leader_ends_only_the_agents_of_collected_nodes(monkeypatch):
    sweeps, ended = iter([["node-a", "node-b", "fleet"], ["node-a"], ["node-a"]]), []

    def state():
        names = next(sweeps, None)
        if names is None:
            raise EOFError
        return SimpleNamespace(nodes=lambda: [SimpleNamespace(attributes={AGENT_ATTRIBUTE: name}) for name in names])

    monkeypatch.setattr(host_watcher, "SWEEP_SECONDS", 0)
    monkeypatch.setattr(host_watcher, "_end_unless_alive", ended.append)
    with pytest.raises(EOFError):
        await host_watcher.end_collected_agents(state, lambda: True, pytest.fail)
    assert ended == ["node-b"]


@pytest.mark.parametrize(("code", "is_repeated"), [(0, False), (node_starter.NO_RETRY, False), (1, True)])
def test_a_host_follows_each_order_once_and_retries_failures(tmp_path, monkeypatch, code, is_repeated):
    settings = settings_of(tmp_path, ray=ON)
    settings.ray_dir.mkdir()
    script = f"open('runs', 'a').write('x'); raise SystemExit({code})"
    monkeypatch.setattr(node_starter, "COMMAND", (sys.executable, "-S", "-c", script))
    starter = NodeStarter(settings)

    def runs_after(order, now, run="first"):
        status = Status(vote=Vote(host="a", head=HEAD), address=("a", 1), is_server=True, versions="", node_order=order)

        def has_ended():
            starter.step(SimpleNamespace(run=run, head=HEAD), [status], now)
            return starter._process is None

        wait_until(has_ended, "the child to exit")
        return len((settings.ray_dir / "runs").read_text()) if (settings.ray_dir / "runs").exists() else 0

    assert runs_after("", 0) == 0, "`orch up` has not run yet"
    assert runs_after("one", 1) == runs_after("one", 2) == 1
    assert starter.settled_order == ("" if is_repeated else "one")
    assert runs_after("one", 100) == 1 + is_repeated
    assert runs_after("two", 101) == 2 + is_repeated
    assert runs_after("two", 102, run="second") == 3 + is_repeated


def findings(hosts, stored=None, own=None, **labels):
    values = {} if stored is None else {LEDGER: Setting(value=stored, source="flag -option")}
    layer = {} if own is None else {LEDGER: Setting(value=own, source="/etc/orch/a.hcl:2")}
    return list(check_size({host("a", **labels): Report(stored=StoredSettings(values=values), layer=layer)}, hosts))


def test_the_doctor_says_when_a_cluster_has_outgrown_its_mode():
    assert findings(2000) == findings(10_000, stored="false") == findings(10_000, own="0") == []
    (ledger,) = findings(2001)
    assert "over 2000" in ledger.text and "`orch up -option ray.ledger=false`" in ledger.fix
    (own,) = findings(2001, stored="false", own="1")
    assert "remove ray.ledger from the hosts' files, such as /etc/orch/a.hcl:2" in own.fix
    for stored in (None, "false"):
        (shared,) = findings(10_001, stored=stored)
        assert "over 10000" in shared.text and "dedicated = true" in shared.fix and "ray.ledger" not in shared.fix
    (passed,) = findings(20_000, dedicated="true")
    assert not passed.fix


@pytest.mark.parametrize(
    ("hosts", "ray", "needed"),
    [
        (2000, {"head": "1"}, []),
        (2001, {"head": "1"}, [2001]),
        (10_000, {"head": "1", LOAD_PERIOD: "5000"}, []),
        (10_000, {"head": "1", LOAD_PERIOD: "4999"}, [10_000]),
        (10_000, {}, []),
    ],
)
def test_the_doctor_names_a_period_at_which_the_head_can_ask_all_hosts_for_their_load(hosts, ray, needed):
    layer = {LEDGER: Setting(value="0", source="/etc/orch/a.hcl:2")}
    fixes = [check.fix for check in check_size({host("a"): Report(layer=layer, ray=ray)}, hosts)]
    assert fixes == [f"restart Ray with RAY_{LOAD_PERIOD}={period} on the head's host" for period in needed]
