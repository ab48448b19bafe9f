"""One host that restarts, vanishes or changes its data directory."""

import asyncio
import logging
import socket
import subprocess
import sys
from dataclasses import replace
from functools import partial

import pytest

from orch.actors.hosts import host_calls
from orch.actors.supervisor import Host
from orch.actors.wiring import head_move
from orch.actors.wiring.head_move import spare_waiting_hosts
from orch.actors.wiring.waiting_hosts import WAITING_FILE, WaitingHosts
from orch.cluster.agent.last_data_dir import check_data_dir, record_data_dir
from orch.cluster.agent.lifetime import run_agent
from orch.common.telemetry import Telemetry
from orch.model.errors import NotFound, UserError
from orch.model.nodes.node import AGENT_ATTRIBUTE
from orch.model.values import MINUTE
from orch.server.leader import scheduler_liveness
from orch.server.leader.rejections import PlanRejections
from orch.server.leader.scheduler_liveness import SchedulerLiveness
from orch.server.leader.watchdog import Watchdog
from tests.support.cluster import local_cluster, until
from tests.support.host_settings import settings_of
from tests.support.ports import refusing_address


async def test_an_agent_does_not_leave_its_data_behind(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    first = settings_of(tmp_path)
    moved = replace(first, data_dir=tmp_path / "typo")
    record_data_dir(first)
    check_data_dir(moved)  # there is no data yet
    (first.data_dir / "node-a").mkdir(parents=True)
    check_data_dir(first)
    with pytest.raises(UserError, match=f"has its data in {first.data_dir}, but data_dir is now {moved.data_dir}"):
        await run_agent(moved)
    assert not moved.data_dir.exists()
    check_data_dir(replace(moved, config_paths=("/etc/second-agent",)))
    check_data_dir(replace(moved, flags=b'{"data_dir": "typo"}'))
    first.data_dir.rename(tmp_path / "renamed")
    check_data_dir(moved)


async def test_a_host_that_waits_for_the_new_head_gets_the_failover_ttl(tmp_path, monkeypatch, caplog):
    caplog.set_level(logging.INFO, "orch.hosts")
    monkeypatch.setattr(head_move, "POLL_SECONDS", 0.01)
    async with local_cluster(tmp_path, nodes=2, schedulers=0) as cluster:
        server, agent = cluster.server, WaitingHosts(tmp_path)
        waiting, other = server.state().nodes()
        server.spawn("hosts", partial(spare_waiting_hosts, server, tmp_path))
        agent.publish({waiting.attributes[AGENT_ATTRIBUTE].removeprefix("node-")})
        await until(lambda: "waits for Ray's new head" in caplog.text)
        heartbeats = server._leading.leader.heartbeats
        assert heartbeats.deadline(waiting.id) > heartbeats.deadline(other.id) + MINUTE
        agent.publish(None)
        assert not (tmp_path / WAITING_FILE).exists()


def test_a_call_to_a_vanished_host_ends_long_before_its_timeout(monkeypatch):
    """The call to the slow host completes only after the vanished host has been given up."""
    monkeypatch.setattr(host_calls, "PROBE_SECONDS", 30)
    hosts = {name: Host(f"orch_host_{name}", "127.0.0.1", run=name) for name in ("slow", "vanished")}
    with socket.create_server(("127.0.0.1", 0)) as raylet:
        ports = {"slow": raylet.getsockname()[1], "vanished": int(refusing_address().rpartition(":")[2])}
        monkeypatch.setattr("ray.nodes", lambda: [{"NodeID": name, "NodeManagerPort": ports[name]} for name in hosts])
        monkeypatch.setattr("ray.wait", lambda calls, **_: ([], calls) if "vanished" in calls else (calls, []))
        assert host_calls._wait(hosts, 3600) == {"vanished": "is unreachable: its raylet accepts no connection"}
        assert host_calls._wait(hosts, 0) == dict.fromkeys(hosts, "did not respond within 0 s")


async def test_a_scheduler_that_keeps_missing_checks_is_reported_once(monkeypatch, caplog):
    """While Ray's head moves, a new leader cannot call a scheduler that still dequeues from that leader."""
    responses = []

    async def is_responsive(*_):
        return bool(responses and responses.pop())

    monkeypatch.setattr(scheduler_liveness, "is_responsive", is_responsive)
    monkeypatch.setattr(scheduler_liveness, "LIVENESS_SECONDS", 0)
    monkeypatch.setattr(SchedulerLiveness, "_death", lambda *_: asyncio.Event().wait())
    watchdog = Watchdog(None)
    monkeypatch.setattr(watchdog, "suspect", lambda _: None)
    liveness = SchedulerLiveness(None, watchdog, lambda _: False)

    async def warnings_after_a_dequeue():
        await liveness.hold("scheduler-1", "run").wait()
        await until(lambda: not liveness._open)
        return sum(
            record.levelno == logging.WARNING and "stopped responding" in record.msg for record in caplog.records
        )

    assert [await warnings_after_a_dequeue() for _ in range(3)] == [1, 1, 1]
    responses.append(True)
    assert await warnings_after_a_dequeue() == 2


async def test_adding_a_server_to_a_young_cluster_logs_no_file_error(tmp_path, caplog):
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        await until(lambda: cluster.server.replica.core.status().last >= 3)
        added = await cluster.server._leading.membership.add("h2", is_reader=True)
        await until(lambda: cluster.servers[added].state().cluster_id)
    assert "Errno" not in caplog.text


def test_the_heartbeat_of_a_node_that_a_restore_removed_is_no_warning(caplog):
    caplog.set_level(logging.INFO, "orch.refusals")
    rejections = PlanRejections(Telemetry())
    for request in ("node.poll", "node.update"):
        rejections.note(request, NotFound("node n is not registered"))
    assert [record.levelname for record in caplog.records] == ["INFO", "WARNING"]


def test_a_server_that_gives_up_writes_the_reason_into_its_log(tmp_path):
    program = f"""
from pathlib import Path
from orch.common.clock import end_process
from orch.common.logs.output import open_log
open_log("server-1", Path({str(tmp_path)!r}))
end_process("the reason")
"""
    assert subprocess.run([sys.executable, "-c", program], capture_output=True).returncode == 1
    assert "the reason" in (tmp_path / "logs" / "server-1.log").read_text()
