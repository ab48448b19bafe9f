"""An exception in a task that waits for an event is logged and counted, and the task still acts on the event."""

from __future__ import annotations

import asyncio
import threading
from typing import Any, Final

import aiohttp
import pytest

from orch.actors.node import NodeAgent
from orch.common.rpc.tunnels import TunnelListeners
from orch.common.workers import faults
from orch.node import node_health
from orch.node.operations import Operations
from orch.node.rpc.cache_reports import CacheReports
from orch.node.rpc.spool_keeper import SpoolKeeper
from orch.server.leader import scheduler_liveness
from orch.server.leader.broker_link import BrokerLink
from orch.server.leader.scheduler_liveness import SchedulerLiveness
from tests.metrics.probe import Probe, above
from tests.support.cluster import until
from tests.support.fault_places import calls_after_fault, covers, inject, is_logged
from tests.support.ports import free_port
from tests.support.secured import job_of, shell_task

pytestmark = pytest.mark.slow

PAUSES: Final = (
    "server.leader.broker_link.PROBE_SECONDS", "server.leader.broker_link.HEARTBEAT_SECONDS",
    "server.leader.scheduler_liveness.LIVENESS_SECONDS", "actors.node.LEAVE_SECONDS",
    "node.rpc.api_proxy.RETRY_SECONDS", "node.rpc.cache_reports.REPORT_SECONDS", "node.metering.usage_history.PERIOD",
    "node.rpc.spool_keeper.ROUND_SECONDS",
)  # fmt: skip


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in PAUSES:
        monkeypatch.setattr(f"orch.{name}", 0.1)


async def test_the_broker_returns_to_its_actor_despite_faults(
    probe: Probe, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    link = probe.cluster.server._leading.leader.link
    inject(monkeypatch, BrokerLink, "_is_usable", 1)
    inject(monkeypatch, BrokerLink, "_linger_end", 1)  # in the wait between two calls, so the leader takes over
    await probe.sees({"orch.leader.faults": 2}, duty="broker")
    await until(lambda: link.active)
    assert is_logged(caplog)


@pytest.mark.parametrize(("owner", "name"), [(SchedulerLiveness, "_lives"), (scheduler_liveness, "is_responsive")])
async def test_a_fault_in_a_liveness_check_is_not_the_death_of_a_scheduler(
    probe: Probe, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, owner: Any, name: str
) -> None:
    monkeypatch.setattr(scheduler_liveness, "MISSED", 1000)  # the short timeout may pass on a busy machine
    checks = calls_after_fault(monkeypatch, owner, name)
    probe.cluster.start_scheduler("scheduler")
    await probe.sees({"orch.leader.faults": 1}, duty="liveness")
    await until(lambda: checks)
    assert is_logged(caplog) and "redelivering" not in caplog.text


async def test_an_idle_host_is_parked_despite_faults(
    probe: Probe, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    await probe.node("n1")
    before, exited = faults()["agent"], threading.Event()
    inject(monkeypatch, SpoolKeeper, "may_park", 1)
    inject(monkeypatch, NodeAgent, "leave", 1)
    await until(lambda: exited.is_set() or probe.cluster.nodes["n1"].park(exited.set))
    del probe.cluster.nodes["n1"]  # it has closed itself
    assert faults()["agent"] == before + 2 and is_logged(caplog)


async def test_a_change_of_the_node_record_is_sent_despite_a_fault(
    probe: Probe, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    await probe.node("n1")
    before = faults()["agent"]
    sent = calls_after_fault(monkeypatch, NodeAgent, "_send_node")
    probe.cluster.nodes["n1"].record_changed()
    await probe.sees({"orch.node.faults": before + 1}, loop="agent")
    await until(lambda: sent)
    assert is_logged(caplog)


async def test_a_fault_in_reading_a_checks_output_does_not_quarantine_the_host(
    probe: Probe, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    before = faults()["health"]
    reads = calls_after_fault(monkeypatch, node_health, "_last_bytes")
    check = {"command": "seq 100000", "interval": "100ms", "failures": "1"}  # more output than a pipe holds
    node_id = await probe.node("n1", options={f"health_check.disk.{key}": value for key, value in check.items()})
    await probe.sees({"orch.node.faults": before + 1}, loop="health")
    await until(lambda: reads)
    assert not probe.cluster.server.state().node(node_id).quarantine
    assert is_logged(caplog) and "code=-13" not in caplog.text


async def test_the_api_port_and_periodic_reports_survive_faults(
    probe: Probe, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    before, port = faults(), free_port()
    reports = calls_after_fault(monkeypatch, CacheReports, "report")
    rounds = calls_after_fault(monkeypatch, SpoolKeeper, "_round")
    samples = calls_after_fault(monkeypatch, Operations, "take_sample")
    inject(monkeypatch, TunnelListeners, "open", 1)
    accepts = calls_after_fault(monkeypatch, asyncio.get_running_loop(), "sock_accept")
    await probe.node("n1")
    probe.cluster.nodes["n1"].answer_api("127.0.0.1", port)
    await probe.sees({"orch.node.faults": before["agent"] + 4}, loop="agent")
    await probe.sees({"orch.node.faults": before["worker"] + 1}, loop="worker")
    await until(lambda: reports and rounds and samples and accepts)
    async with aiohttp.request("GET", f"http://127.0.0.1:{port}/v1/nodes") as response:
        assert [one["Name"] for one in await response.json()] == ["n1"]
    assert is_logged(caplog)


@covers("database")
async def test_failed_writes_of_the_node_database_are_counted_and_logged_once(
    probe: Probe, caplog: pytest.LogCaptureFixture
) -> None:
    probe.cluster.start_scheduler("scheduler")
    await probe.node("n1")
    await probe.run(job_of("work", shell_task("exec sleep 300")))
    await probe.alloc("work")
    before, database = faults()["database"], probe.cluster.nodes["n1"].client._database
    with database._lock:
        database._connection.execute("PRAGMA query_only = ON")
    await probe.call("DELETE", "/v1/job/work")
    await probe.alloc("work", "complete")
    await probe.sees({"orch.node.faults": above(before + 1)}, loop="database")
    assert [one.name for one in caplog.records if "readonly database" in one.getMessage()] == ["orch.storage"]
