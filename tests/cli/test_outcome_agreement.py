"""A job ends in every possible way, and the API, the CLI, the SDK, dependencies, metrics and the UI agree."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final, NamedTuple

import pytest
from msgspec.structs import replace

from orch.cli.commands.job import logs
from orch.core.lifecycle import events
from orch.core.lifecycle.restart import ExitResult
from orch.model.allocs.alloc import Allocation, TaskEvent
from orch.model.allocs.termination import Reason, reason_of
from orch.model.command import EvalDelete
from orch.model.errors import OrchError
from orch.model.nodes.node import NodeFault, RayUsage
from orch.model.values import MILLISECOND, SECOND
from orch.node.allocs.alloc_runner import AllocRunner
from orch.node.watchers.giving_way import kill
from orch.sdk import runs
from orch.sdk.client.base import error_of
from orch.sdk.client.sync_client import Client
from orch.sdk.jobs.handle import JobHandle
from tests.support.cli import Run
from tests.support.threaded_cluster import ThreadedCluster, threaded_cluster
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow

SLEEP: Final = "exec sleep 300"
ONCE: Final = f"test -e MARK || {{ touch MARK; {SLEEP}; }}"
"""The first allocation runs until it is stopped, and its replacement succeeds."""


class Scene(NamedTuple):
    """A job whose first allocation runs."""

    client: Client
    runner: AllocRunner
    cluster: ThreadedCluster

    def put(self, path: str, body: Any = None, **params: Any) -> None:
        alloc = self.runner.alloc
        self.client.put(path.format(node=alloc.node_id, alloc=alloc.id), body, **params)


def task(script: str, name: str = "main", **more: Any) -> dict[str, Any]:
    config = {"command": "/bin/sh", "args": ["-c", script]}
    return {"Name": name, "Driver": "raw_exec", "Config": config, "Resources": {"CPU": 20, "MemoryMB": 16}, **more}


def batch(*tasks: dict[str, Any], group: dict[str, Any] | None = None, **more: Any) -> dict[str, Any]:
    policies = {"RestartPolicy": {"Attempts": 0}, "ReschedulePolicy": {"Attempts": 0, "Unlimited": False}}
    if more.get("Type") == "sysbatch":
        del policies["ReschedulePolicy"]
    return {"Type": "batch", "TaskGroups": [{"Name": "g", "Tasks": list(tasks), **policies, **(group or {})}], **more}


def drain(scene: Scene) -> None:
    scene.put("/v1/node/{node}/drain", {"DrainSpec": {"Deadline": -1}})


def preempt(scene: Scene) -> None:
    """An urgent job takes most of the node's memory."""
    scene.put("/v1/operator/scheduler/configuration", {"PreemptionConfig": {"BatchSchedulerEnabled": True}})
    scene.put(
        "/v1/jobs",
        {
            "Job": {
                "ID": "urgent",
                **batch(task("true", Resources=scene.runner.context.group.tasks[0].resources.to_json()), Priority=90),
            }
        },
    )


def displace(scene: Scene) -> None:
    """The node reports that Ray's own work has taken the allocation's resources."""
    agent = scene.cluster.parts.nodes["n1"]
    node = agent.client.node
    reserved = replace(node.reserved_resources, ray=RayUsage(declined_allocs=(scene.runner.alloc.id,)))
    asyncio.run_coroutine_threadsafe(
        agent._send_node(replace(node, reserved_resources=reserved)), scene.cluster.loop
    ).result()


def quarantine(scene: Scene) -> None:
    """What a failing health check reports. The node is then released, for the replacement."""
    health = scene.cluster.parts.nodes["n1"].health
    assert health is not None
    health._add([NodeFault(source="health check disk", message="read-only", evicts=True, exempt=True, time=1)])
    wait_until(lambda: scene.runner.alloc.is_server_terminal, "the allocation to be stopped")
    scene.put("/v1/node/{node}/eligibility", {"Eligibility": "eligible"})


def purge(scene: Scene) -> None:
    """A live agent registers again at once, and keeps its tasks if that happens before a scheduler sees the purge."""
    registering, loop = scene.cluster.parts.nodes["n1"]._registering, scene.cluster.loop
    asyncio.run_coroutine_threadsafe(registering.acquire(), loop).result()
    try:
        scene.put("/v1/node/{node}/purge")
        wait_until(lambda: any(one.is_server_terminal for one in _allocs(scene.cluster, "lost")), "the loss")
    finally:
        loop.call_soon_threadsafe(registering.release)


def supersede(scene: Scene) -> None:
    scene.put("/v1/jobs", {"Job": {"ID": "supersede", **batch(task("true"))}})


def out_of_memory(scene: Scene) -> None:
    """What a driver reports; a real OOM kill needs cgroups."""
    result = ExitResult(exit_code=137, signal=9, oom_killed=True)
    scene.runner.state.step(lambda machine, now: machine.task_exited("main", result, now))


def stall(scene: Scene) -> None:
    scene.runner.state.restart("main", TaskEvent(type="Stalled", display_message="it was quiet"), is_failure=True)


def idle(scene: Scene) -> None:
    scene.runner.state.fail("main", TaskEvent(type="Idle GPU", fails_task=True, display_message="GPU 0 was idle"))


PORT: Final = {"Networks": [{"ReservedPorts": [{"Label": "p", "Value": 29871}]}]}
CHECK: Final = {"Type": "tcp", "Interval": SECOND, "Timeout": SECOND, "CheckRestart": {"Limit": 1, "Grace": 1}}
CHECKED: Final = {**PORT, "Services": [{"Name": "s", "Provider": "nomad", "PortLabel": "p", "Checks": [CHECK]}]}
SIDECAR: Final = task(SLEEP, "side", Lifecycle={"Hook": "prestart", "Sidecar": True})
LARGE: Final = task(ONCE, Resources={"CPU": 20, "MemoryMB": "MOST"})
NOWHERE: Final = [{"LTarget": "${node.class}", "RTarget": "none", "Operand": "="}]
GANG: Final = {"group": {"Count": 2}, "Orch": {"Gang": True}}


class Row(NamedTuple):
    job: dict[str, Any]
    reason: Reason
    code: int
    says: str = ""
    act: Callable[[Scene], object] | None = None
    status: str = "failed"
    first: Reason | None = None
    """The reason of an allocation that the job's outcome does not name."""

    @property
    def exit_code(self) -> int:
        """Of `orch run`. `code` is that of the outcome and of `job run -wait`."""
        is_programs = self.reason in (Reason.SUCCESS, Reason.EXIT_CODE, Reason.SIGNAL, Reason.OOM, Reason.TIME_LIMIT)
        return self.code if is_programs else 125


CAUSES: Final = {"signal": "killed by signal 9", "oom": "out of memory at its limit of", "limit": "time limit"}
"""What a wait says where an outcome has the text of Nomad's event."""
ROWS: Final = {
    "success": Row(batch(task("true")), Reason.SUCCESS, 0, status="complete"),
    "sidecar": Row(batch(task("true"), SIDECAR), Reason.SUCCESS, 0, status="complete"),
    "leader": Row(batch(task("true", Leader=True), task(SLEEP, "other")), Reason.SUCCESS, 0, status="complete"),
    "exit": Row(batch(task("exit 3"), task(SLEEP, "other")), Reason.EXIT_CODE, 3, "3"),
    "signal": Row(batch(task("kill -9 $$")), Reason.SIGNAL, 137, "Signal: 9"),
    "oom": Row(batch(task(SLEEP)), Reason.OOM, 137, "OOM Killed", out_of_memory),
    "start": Row(batch(task("", Config={"command": "/no/such"})), Reason.START_FAILURE, 1, "/no/such"),
    "check": Row(batch(task(SLEEP), group=CHECKED), Reason.FAILED_CHECK, 1, "unhealthy"),
    "device": Row(
        batch(task(SLEEP)),
        Reason.DEVICE_FAILURE,
        1,
        "fell off",
        lambda s: s.runner.state.fail("main", events.device_failure("GPU 0 fell off the bus")),
    ),
    "hook": Row(
        batch(task(SLEEP)),
        Reason.TASK_FAILURE,
        1,
        "no template",
        lambda s: s.runner.state.fail("main", events.killing_failed_task("no template")),
    ),
    "limit": Row(
        batch(task(SLEEP), group={"MaxRunDuration": 300 * MILLISECOND}), Reason.TIME_LIMIT, 124, "max_run_duration"
    ),
    "stalled": Row(batch(task(SLEEP)), Reason.STALLED, 1, "was quiet", stall),
    "idle": Row(batch(task(SLEEP)), Reason.IDLE_GPU, 1, "was idle", idle),
    "disk": Row(
        batch(task(SLEEP)), Reason.DISK_PRESSURE, 1, "low", lambda s: kill(s.runner, events.disk_pressure("low"))
    ),
    "pids": Row(
        batch(task(SLEEP)), Reason.PID_PRESSURE, 1, "few", lambda s: kill(s.runner, events.pid_pressure("few"))
    ),
    "gang": Row(batch(task(f"test $RANK = 1 && exit 4; {SLEEP}"), **GANG), Reason.EXIT_CODE, 4, "4", first=Reason.GANG),
    "drain": Row(batch(task(SLEEP)), Reason.DRAINED, 1, "drained", drain),
    "drain-exit-0": Row(
        batch(task("trap 'exit 0' INT TERM; touch MARK; sleep 300 & wait")), Reason.DRAINED, 1, "drained", drain
    ),
    "preempt": Row(
        batch(LARGE),
        Reason.SUCCESS,
        0,
        "",
        preempt,
        "complete",
        Reason.PREEMPTED,
    ),
    "displace": Row(batch(task(ONCE)), Reason.SUCCESS, 0, "", displace, "complete", Reason.DISPLACED),
    "quarantine": Row(batch(task(ONCE)), Reason.SUCCESS, 0, "", quarantine, "complete", Reason.QUARANTINED),
    "supersede": Row(batch(task(SLEEP)), Reason.SUCCESS, 0, "", supersede, "complete", Reason.SUPERSEDED),
    "interrupt": Row(
        batch(task("true", "quick"), task(SLEEP)), Reason.INTERRUPTED, 1, "node", lambda s: s.runner.stop()
    ),
    "alloc-stop": Row(
        batch(task(SLEEP)),
        Reason.STOPPED,
        1,
        "stopped",
        lambda s: s.put("/v1/allocation/{alloc}/stop", reschedule=True),
    ),
    "job-stop": Row(
        batch(task(SLEEP)), Reason.STOPPED, 1, "stopped", lambda s: s.client.delete("/v1/job/job-stop"), "stopped"
    ),
    "dependency": Row(batch(task("true"), Orch={"After": ["broken"]}), Reason.DEPENDENCY, 1, "broken"),
    "unplaced": Row(batch(task("true"), Type="sysbatch", Constraints=NOWHERE), Reason.UNPLACED, 2, "never placed"),
    "collected": Row(batch(task("true")), Reason.UNKNOWN, 1, "on record", status="unknown"),
    "lost": Row(batch(task(ONCE)), Reason.SUCCESS, 0, "", purge, "complete", Reason.LOST),
}
"""`lost` is last, because it removes the node."""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ThreadedCluster]:
    with threaded_cluster(tmp_path_factory.mktemp("outcomes"), network_interface="lo") as found:
        Client(found.address).put("/v1/jobs", {"Job": {"ID": "broken", **batch(task("false"))}})
        yield found


def _allocs(cluster: ThreadedCluster, name: str) -> tuple[Allocation, ...]:
    return cluster.read(lambda state: state.allocs_by_job("default", name))


def _act(cluster: ThreadedCluster, name: str, act: Callable[[Scene], object], mark: Path) -> None:
    def running() -> list[AllocRunner]:
        allocs = _allocs(cluster, name)
        ids = {one.id for one in allocs if one.client_status == "running"}
        runners = cluster.parts.nodes["n1"].client.runners()
        return [one for one in runners if one.alloc.id in ids and has_only_main_left(one)]

    def has_only_main_left(runner: AllocRunner) -> bool:
        return {task: one.state for task, one in runner.state.tasks.items() if one.state != "dead"} == {
            "main": "running"
        }

    runners = wait_until(running, "the task to run")
    wait_until(lambda: "MARK" not in json.dumps(ROWS[name].job) or mark.exists(), "the script to start")
    act(Scene(Client(cluster.address), runners[0], cluster))


def _collect(cluster: ThreadedCluster, name: str) -> None:
    """Delete the job's allocations, as the garbage collector does."""
    command = EvalDelete(allocs=tuple(one.id for one in _allocs(cluster, name)))
    asyncio.run_coroutine_threadsafe(cluster.parts.server.replica.propose(command), cluster.loop).result()


def _assert_surfaces(name: str, client: Client, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    row, handle = ROWS[name], JobHandle(client, name)
    outcome = client.get(f"/v1/outcome/job/{name}").data
    assert (outcome["Status"], outcome["Reason"], outcome["ExitCode"]) == (row.status, row.reason, row.code)
    assert row.says in outcome["Message"]
    assert [one["Outcome"] for one in client.get("/v1/jobs").data if one["ID"] == name] == [row.status]

    screen = run("job", "status", name).out
    assert f"= dead ({row.status})\n" in screen and (not row.code or outcome["Message"] in screen), screen
    listed = run("job", "status").out.splitlines()
    assert any(line.split()[0] == name and f"dead ({row.status})" in line for line in listed)
    monkeypatch.setattr(runs, "start_command", lambda *_, **__: handle)  # flags cannot express every row's job
    followed = run("run", "--", "true")
    assert (followed.code, CAUSES.get(name, row.says) in followed.err) == (row.exit_code, True), followed

    assert handle.outcome() == outcome
    if row.code:
        with pytest.raises(OrchError, match=f"will not be complete.*{CAUSES.get(name, row.says)}"):
            handle.wait("complete", 30)
    else:
        handle.wait("complete", 30)

    shown = client.get("/v1/ui/job", job=name).data
    word = {"complete": "succeeded"}.get(row.status, row.status)
    assert (shown["Status"], shown["Outcome"]) == (word, outcome | {"Failures": outcome["Failures"] or None})
    series = [one["Labels"] for one in client.get("/v1/metrics").data["Gauges"] if one["Name"].endswith("job.outcome")]
    assert [(one["outcome"], one["reason"]) for one in series if one["job"] == name] == [(row.status, row.reason)]
    client.put("/v1/jobs", {"Job": {"ID": f"after-{name}", **batch(task("true"), Orch={"After": [name]})}})
    assert (client.get(f"/v1/outcome/job/after-{name}").data["Reason"] == "dependency") == bool(row.code)


def test_every_reason_has_a_row() -> None:
    assert {reason for row in ROWS.values() for reason in (row.reason, row.first) if reason} == set(Reason)


@pytest.mark.parametrize("name", ROWS)
def test_all_surfaces_agree(
    name: str, cluster: ThreadedCluster, run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    row, client = ROWS[name], Client(cluster.address)
    monkeypatch.setenv("ORCH_ADDR", cluster.address)
    memory = cluster.parts.nodes["n1"].client.node.node_resources.memory.memory_mb
    (tmp_path / "job.json").write_text(
        json.dumps({"Job": {"ID": name, **row.job}})
        .replace('"MOST"', str(memory * 3 // 5))
        .replace("MARK", str(tmp_path / "mark"))
    )
    with ThreadPoolExecutor(1) as pool:
        acted = pool.submit(_act, cluster, name, row.act, tmp_path / "mark") if row.act else None
        waited = run("job", "run", "-wait", str(tmp_path / "job.json"))
        assert acted is None or acted.result() is None
    is_collected = row.reason is Reason.UNKNOWN  # which happens only after the wait
    assert (waited.code, CAUSES.get(name, row.says) in waited.err) == (
        (0, False) if is_collected else (row.code, True)
    ), waited
    wait_until(lambda: all(one.is_client_terminal for one in _allocs(cluster, name)), "the tasks to exit")
    if is_collected:
        _collect(cluster, name)
    _assert_surfaces(name, client, run, monkeypatch)

    if row.first:
        listed = client.get(f"/v1/job/{name}/allocations").data
        listed.sort(key=lambda one: (one["CreateIndex"], one["Name"]))
        assert [one["Termination"]["Reason"] for one in listed] == [row.first, row.reason]
    for alloc in _allocs(cluster, name):  # a record of an earlier release gets the same reason, if it has the facts
        unmarked = replace(
            alloc, termination_reason="", desired_transition=replace(alloc.desired_transition, reason=None)
        )
        assert alloc.termination_reason in (reason_of(unmarked), Reason.GANG, Reason.LOST, Reason.SUPERSEDED)
    if row.act is drain:
        node_id = _allocs(cluster, name)[0].node_id
        client.put(f"/v1/node/{node_id}/drain", {"DrainSpec": None, "MarkEligible": True})


@pytest.mark.parametrize("status", [429, 502])
def test_a_wait_continues_after_a_temporary_error(
    status: int, address: str, run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ORCH_ADDR", address)
    monkeypatch.setattr(logs, "BUSY_SECONDS", 0)
    real, seen = Client.request, set()

    def request(client: Client, method: str, path: str, *more: Any) -> Any:
        if path.startswith(("/v1/outcome/", "/v1/state/")) and (client, path) not in seen:
            seen.add((client, path))
            raise error_of(status, b"not now")
        return real(client, method, path, *more)

    monkeypatch.setattr(Client, "request", request)
    (tmp_path / "job.json").write_text(json.dumps({"Job": {"ID": f"busy{status}", **batch(task("exit 3"))}}))
    waited = run("run", "-wait", str(tmp_path / "job.json"))
    assert (waited.code, "not now" in waited.err) == (3, True), waited
    with pytest.raises(OrchError, match="exited with code 3"):
        JobHandle(Client(address), f"busy{status}").wait("complete", 30)
    assert len(seen) == 3
