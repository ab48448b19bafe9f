"""An exception in a duty or loop that no job waits for is logged and counted, and its work is still done."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Any, Final

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from orch.actors import supervisor
from orch.actors.hosts import autoscaler
from orch.actors.hosts.host_watcher import watch_hosts
from orch.actors.wiring.duties import log_decisions, start_duties
from orch.common.ledger.groups import HostGroups
from orch.common.telemetry import FAULTS
from orch.common.workers import faults
from orch.config.settings.records import ClusterSettings
from orch.core.operations.multiregion.driver import Driver
from orch.core.state.workloads.job_history import histories
from orch.model.errors import Timeout
from orch.model.nodes.node import Node
from orch.node.consul import queries, upkeep
from orch.node.ledger.keeper import Keeper
from orch.node.node_health import CheckProgram
from orch.node.processes import executor
from orch.server.decision_log import DecisionLog
from orch.server.history.keeper import HistoryKeeper
from orch.server.history.notifier import Notifier
from orch.server.history.uploads import Uploader
from orch.server.leader.lost_hosts import LostHosts
from orch.server.leader.stall_watch import StallWatch
from orch.server.leader.watchdog import Watchdog
from orch.server.regions.duties import Duties
from orch.server.regions.gossip import Peer
from orch.server.run_data.upkeep import Upkeep
from orch.server.serving.endpoint_watch import EndpointWatch
from orch.server.serving.ingress_keeper import IngressKeeper
from tests.metrics.probe import Probe, above
from tests.support.cluster import until
from tests.support.consul import consul
from tests.support.fault_places import calls_after_fault, covers, inject, is_logged
from tests.support.mesh_attributes import attributes
from tests.support.regions import local_regions
from tests.support.secured import job_of, shell_task

pytestmark = pytest.mark.slow

PAUSES: Final = (
    "common.telemetry.RESTART_SECONDS", "server.regions.multiregion.RESTART_SECONDS",
    "server.run_data.store.ROUND_SECONDS",
    "server.history.keeper.ROUND_SECONDS", "server.history.keeper.RUNNING_SECONDS",
    "server.history.uploads.ROUND_SECONDS", "server.history.notifier.POLL_SECONDS",
    "actors.hosts.ray_launcher.HOST_POLL_SECONDS",
    "actors.hosts.autoscaler.PERIOD", "node.ledger.keeper.TICK", "node.consul.upkeep.PERIOD",
    "node.consul.upkeep.QUIET_PERIOD", "node.processes.executor.RECONNECT_SECONDS",
)  # fmt: skip


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in PAUSES:
        monkeypatch.setattr(f"orch.{name}", 0.05)


def without_ray(*arguments: Any) -> Any:
    raise Timeout("this test has no Ray")


@covers("blobs", "history", "archive", "notifications", "stalls", "endpoints")
async def test_history_and_notifications_survive_faults(
    probe: Probe, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    places = [
        (Upkeep, "round"), (HistoryKeeper, "_round"), (Uploader, "_round"), (StallWatch, "_check"),
        (Notifier, "_start_senders"), (Notifier, "_check_health"), (Notifier, "_attempt"),
        (EndpointWatch, "_check"), (IngressKeeper, "_is_needed"),
    ]  # fmt: skip
    later = [calls_after_fault(monkeypatch, *place) for place in places]
    received = []

    async def receive(request: web.Request) -> web.Response:
        received.append(await request.text())
        return web.Response()

    receiver = web.Application()
    receiver.router.add_post("/", receive)
    start_duties(probe.cluster.server)
    probe.cluster.start_scheduler("scheduler")
    await probe.node("n1")
    async with TestServer(receiver) as hook:
        await probe.call("PUT", "/v1/webhook/team", {"URL": str(hook.make_url("/"))})
        await probe.run(job_of("work", shell_task("false"), Type="batch", Orch={"Notify": ["team"]}))
        await until(lambda: received and all(later) and histories(probe.cluster.server.state()))
    counts = {"blobs": 1, "history": 1, "archive": 1, "notifications": 3, "stalls": 1, "endpoints": 2}
    for duty, count in counts.items():
        await probe.sees({"orch.leader.faults": count}, duty=duty)
    assert is_logged(caplog)


@covers("server")
async def test_the_log_of_elections_survives_a_fault(
    probe: Probe, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    later = calls_after_fault(monkeypatch, DecisionLog, "follow_elections")
    start_duties(probe.cluster.server, [log_decisions])
    await until(lambda: later)
    await probe.sees({"orch.leader.faults": 1}, duty="server")
    assert is_logged(caplog)


@covers("liveness")
async def test_liveness_probes_survive_faults(
    probe: Probe, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    leader = probe.cluster.server._leading.leader
    checks = calls_after_fault(monkeypatch, Watchdog, "_hangs")
    inject(monkeypatch, LostHosts, "_shorten_deadlines", 1)
    inject(monkeypatch, leader._liveness, "_take_back", 1)
    leader.hangs.suspect("node-gone")
    leader.lost_hosts.suspect("gone")
    leader._liveness.hold("scheduler-gone", "run")
    await probe.sees({"orch.leader.faults": 3}, duty="liveness")
    leader.hangs.suspect("node-gone")
    await until(lambda: checks)
    assert is_logged(caplog)


@covers("hosts")
async def test_the_host_watcher_and_the_autoscalers_demand_survive_faults(
    probe: Probe, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    server = probe.cluster.server
    listed = calls_after_fault(monkeypatch, supervisor, "hosts", without_ray)
    refreshed = calls_after_fault(monkeypatch, autoscaler._RayCluster, "refresh", without_ray)
    watching = partial(
        watch_hosts, ClusterSettings(), server.names, lambda: True, "", server.state, server.replica.telemetry
    )
    server.spawn("hosts", watching)
    await until(lambda: len(listed) > 1 and len(refreshed) > 1)
    await probe.sees({"orch.leader.faults": 2}, duty="hosts")  # Ray's outage is no fault
    assert is_logged(caplog)


@covers("multiregion", "federation")
async def test_a_rollout_over_two_regions_survives_faults(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    for owner, name in ((Duties, "_reconcile"), (Peer, "run"), (Driver, "_conversation"), (Driver, "finished")):
        inject(monkeypatch, owner, name, 1)
    update = {"HealthCheck": "task_states", "MinHealthyTime": 1, "MaxParallel": 1}
    regions = {"Strategy": {"MaxParallel": 1}, "Regions": [{"Name": "eu"}, {"Name": "us"}]}
    job = job_of("web", shell_task("exec sleep 300"), group={"Update": update}, Multiregion=regions)
    async with local_regions(tmp_path) as world:
        clusters = [await world.start(name, nodes=1) for name in ("eu", "us")]
        await world.join("us", "eu")
        assert (await world.http("eu", "PUT", "/v1/jobs", {"Job": job})).status == 200

        def statuses() -> list[str]:
            found = (one.server.state().latest_deployment("default", "web") for one in clusters)
            return [one.status for one in found if one]

        await until(lambda: statuses() == ["successful"] * 2)
        shown = [(await world.http(name, "GET", "/v1/metrics")).json()["Counters"] for name in ("eu", "us")]
    counted = [one for counters in shown for one in counters if one["Name"] == FAULTS]
    for duty in ("multiregion", "federation"):
        assert sum(one["Sum"] for one in counted if one["Labels"]["duty"] == duty) == 2, duty
    assert is_logged(caplog)


@covers("supervisors")
async def test_a_tasks_exit_is_reported_despite_faults(
    probe: Probe, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    probe.cluster.start_scheduler("scheduler")
    await probe.node("n1")
    before = faults()["supervisors"]
    inject(monkeypatch, executor, "exit_result", 1)
    inject(monkeypatch, executor._Watcher, "_reconnect", 1)
    for name in ("first", "second"):
        await probe.run(job_of(name, shell_task("exit 3"), Type="batch"))
        await probe.alloc(name, "failed")
        assert (await probe.call("GET", f"/v1/outcome/job/{name}"))["ExitCode"] == 3
    await probe.sees({"orch.node.faults": before + 2}, loop="supervisors")
    assert is_logged(caplog)


@covers("health")
async def test_a_health_check_runs_again_after_a_fault(
    probe: Probe, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    before = faults()["health"]
    inject(monkeypatch, CheckProgram, "run", 1)
    check = {"command": "false", "interval": "100ms", "failures": "1"}
    node_id = await probe.node("n1", options={f"health_check.disk.{key}": value for key, value in check.items()})
    await until(lambda: "disk" in probe.cluster.server.state().node(node_id).failing_checks)
    await probe.sees({"orch.node.faults": before + 1}, loop="health")
    assert is_logged(caplog)


@covers("ledger")
async def test_both_threads_of_the_ledger_survive_faults(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    before = faults()["ledger"]
    synced = calls_after_fault(monkeypatch, Keeper, "_sync", without_ray)
    decided = calls_after_fault(monkeypatch, Keeper, "_decide")
    keeper = Keeper(HostGroups.__new__(HostGroups), lambda: Node(id="n"), ask=None, on_change=list, on_idle=list)
    keeper.start()
    try:
        await until(lambda: len(synced) > 1 and decided)
    finally:
        keeper.close()
    assert faults()["ledger"] == before + 2 and is_logged(caplog)  # Ray's outage is no fault


@covers("consul")
async def test_services_and_templates_of_consul_survive_faults(
    probe: Probe, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    before = faults()["consul"]
    monkeypatch.setattr(upkeep, "attributes", attributes)  # the installed Consul may be older than jobs require
    inject(monkeypatch, upkeep.Upkeep, "_put_right", 1)
    inject(monkeypatch, queries._Watch, "_read", 1)
    template = {"EmbeddedTmpl": '{{ keyOrDefault "colour" "red" }}', "DestPath": "local/colour"}
    task = shell_task("exec sleep 300", Templates=[template], Services=[{"Name": "web", "Provider": "consul"}])
    probe.cluster.start_scheduler("scheduler")
    with consul() as agent:
        await probe.node("n1", options=agent.options)
        await probe.run(job_of("web", task))
        await probe.alloc("web")
        await until(lambda: agent.service("web"))
        await probe.sees({"orch.node.faults": above(before + 1)}, loop="consul")
        await probe.cluster.nodes.pop("n1").close(stop_tasks=True)
    assert is_logged(caplog)
