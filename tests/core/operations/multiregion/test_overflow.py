"""Overflow jobs through the CLI and the SDK, with real tasks."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

import orch
from orch.actors.wiring.duties import keep_archive, keep_history, start_duties
from orch.model.errors import OrchError
from orch.sdk.client.run_data import open_remote
from orch.sdk.client.sync_client import Client
from orch.sdk.cluster import Cluster
from orch.sdk.jobs.handle import JobHandle, register
from orch.sdk.launch.regions import in_region, whereabouts
from orch.sdk.launch.retries import patiently
from orch.sdk.launch.settings.resuming import find_start
from tests.core.operations.multiregion.federation import Federation, Ran, found
from tests.support import run_blocks
from tests.support.loop_bytes import LoopBytes
from tests.support.store_world import MIB, files_of, noise, send
from tests.support.wait import TIMEOUT, wait_until

pytestmark = pytest.mark.slow

Run = Callable[..., Ran]


def job(federation: Federation, job_id: str, script: str = "exec sleep 600", **more: Any) -> dict[str, Any]:
    """A job that needs more than half of a region's only node."""
    node = federation.eu.get("/v1/nodes", resources=True).data[0]
    resources = {"CPU": 1, "MemoryMB": node["NodeResources"]["Memory"]["MemoryMB"] * 6 // 10}
    config = {"command": "/bin/sh", "args": ["-c", script]}
    task = {"Name": "t", "Driver": "raw_exec", "Config": config, "Resources": resources}
    groups = [{"Name": "g", "Tasks": [task]}]
    return {"ID": job_id, "Type": "batch", "TaskGroups": groups, "Orch": {"Regions": ["eu", "us"]}, **more}


def fill(federation: Federation, client: Client) -> JobHandle:
    return register(client, job(federation, "filler", Orch=None))[0].wait("running", TIMEOUT)


def regions_with(federation: Federation, job_id: str) -> list[str]:
    return [name for name in ("eu", "us") if found(getattr(federation, name), f"/v1/job/{job_id}", region=name)]


@pytest.fixture(autouse=True)
def empty_regions(federation: Federation, run: Run) -> Iterator[None]:
    yield
    federation.heal()
    for client in (federation.eu, federation.us):
        for one in client.get("/v1/jobs").data:
            client.delete(f"/v1/job/{one['ID']}")
    for client in (federation.eu, federation.us):
        wait_until(
            lambda client=client: all(
                one["ClientStatus"] not in ("pending", "running") for one in client.get("/v1/allocations").data
            ),
            "the tasks to stop",
        )


def test_commands_follow_the_job(federation: Federation, run: Run, tmp_path: Path) -> None:
    path = tmp_path / "job.json"
    path.write_text(json.dumps({"Job": job(federation, "near", "echo in $NOMAD_REGION")}))
    ran = run("job", "run", "-json", "-logs", path)
    assert ran.code == 0 and "in eu" in ran.out, ran

    fill(federation, federation.eu)
    path.write_text(json.dumps({"Job": job(federation, "near", "echo now in $NOMAD_REGION; exit 0")}))
    ran = run("job", "run", "-json", "-logs", path)
    assert ran.code == 0 and 'Placed in region "us"' in ran.out and "now in us" in ran.out, ran
    assert "now in us" in run("job", "logs", "near").out, "the finished job in eu does not hide the newer job"
    assert run("job", "run", "-json", "-wait", path).code == 0
    assert len(federation.us.get("/v1/job/near/allocations").data) == 1, "an unchanged job does not run again"

    path.write_text(json.dumps({"Job": job(federation, "far")}))
    assert run("job", "run", "-json", "-detach", path).code == 0
    wait_until(lambda: found(federation.eu, "/v1/job/far"), "the home region to forward reads")
    assert regions_with(federation, "far") == ["us"]
    assert "far" in run("job", "status").out
    assert "= us" in run("job", "status", "far").out
    with pytest.raises(OrchError, match="an overflow job has the ID"):
        register(federation.eu, job(federation, "far", Orch=None))
    assert run("job", "stop", "-purge", "far").code == 0
    wait_until(lambda: not regions_with(federation, "far") and "far" not in run("job", "status").out, "the purge")


def test_a_job_waits_for_the_first_region_with_capacity(federation: Federation, run: Run) -> None:
    fill(federation, federation.eu)
    filler = fill(federation, federation.us)
    dropped, _ = register(federation.eu, job(federation, "dropped"))
    handle, _ = register(federation.eu, job(federation, "patient", "echo done in $NOMAD_REGION"))
    reason = "No region has capacity (eu: exhausted: memory; us: exhausted: memory)"
    wait_until(lambda: reason in run("job", "status", "patient").out, "the reason")
    assert (handle.status(), handle.allocations(), regions_with(federation, "patient")) == ("pending", [], [])
    assert Cluster(federation.eu).job("patient").status() == "pending"
    assert "No region has capacity" in run("job", "logs", "patient").err
    dropped.stop()
    with pytest.raises(OrchError, match="stopped before a region accepted it"):
        dropped.wait("complete", TIMEOUT)

    filler.stop()
    handle.wait("complete", TIMEOUT)
    assert list(handle.logs()) == ["done in us"]
    assert (regions_with(federation, "patient"), regions_with(federation, "dropped")) == (["us"], [])


def test_a_job_in_an_unreachable_region_goes_nowhere_else(federation: Federation, run: Run) -> None:
    filler = fill(federation, federation.eu)
    register(federation.eu, job(federation, "held"))[0].wait("running", TIMEOUT)
    federation.cut()
    filler.stop()
    handle, _ = register(federation.eu, job(federation, "held", Meta={"update": "1"}))
    register(federation.eu, job(federation, "skips", "true", Orch={"Regions": ["us", "eu"]}))[0].wait(
        "complete", TIMEOUT
    )
    assert 'Offered to region "us"' in run("job", "status", "held").out
    federation.heal()
    handle.wait("running", TIMEOUT)
    assert handle.describe()["Meta"] == {"update": "1"}
    assert (regions_with(federation, "held"), regions_with(federation, "skips")) == (["us"], ["eu"])


def test_a_burst_runs_each_job_once(federation: Federation) -> None:
    documents = [job(federation, f"burst-{number}", "true") for number in range(4)]
    with ThreadPoolExecutor() as pool:
        handles = list(pool.map(lambda one: register(federation.eu, one)[0].wait("complete", TIMEOUT), documents))
    assert [(len(regions_with(federation, one.id)), len(one.allocations())) for one in handles] == [(1, 1)] * 4


def test_the_input_of_a_function_follows_the_job(federation: Federation) -> None:
    @orch.function(regions=["us"], cpu=1, memory=100, cluster=Cluster(federation.eu))
    def where(number: int) -> tuple[str, int]:
        import os

        return os.environ["NOMAD_REGION"], number + 1

    assert where.submit(1).result(TIMEOUT) == ("us", 2)


def test_a_run_resumes_in_the_region_to_which_its_predecessor_overflowed(federation: Federation) -> None:
    def step() -> tuple[str, int]:
        import os
        from pathlib import Path

        directory = Path(os.environ["ORCH_CHECKPOINT_DIR"])
        number = len(list(directory.glob("step-*")))
        (directory / f"step-{number}").write_text("done")
        return os.environ["NOMAD_REGION"], number

    settings: dict[str, Any] = {"cpu": 1, "memory": 100, "cluster": Cluster(federation.eu)}
    first = orch.function(regions=["us"], **settings)(step).submit()
    assert first.result(TIMEOUT) == ("us", 0)
    first.wait("complete", TIMEOUT)
    second = orch.function(resume=first.id, **settings)(step).submit()
    assert second.result(TIMEOUT) == ("us", 1)
    second.wait("complete", TIMEOUT)
    assert orch.function(resume=second, **settings)(step).submit().result(TIMEOUT) == ("us", 2)


def test_an_upload_reaches_the_other_region_between_threads(federation: Federation, monkeypatch: Any) -> None:
    blob = noise(3 * MIB, 1)
    name = f"part-{hashlib.sha256(blob).hexdigest()}"
    files = {"data": noise(3 * MIB, 2)}
    federation.eu.put(f"/v1/blob/{name}", blob, job="large")
    with open_remote(federation.eu, ("default", "large"), patiently) as remote:
        remote.commit(send(remote, files)[0])
    monkeypatch.setattr(federation.world["eu"].server.regions.links, "route", str)  # a proxy would copy on the loop
    counter = LoopBytes(federation.loop, monkeypatch)
    register(federation.eu, job(federation, "large", Orch={"Regions": ["us"], **run_blocks.script()}))
    wait_until(lambda: "us" in regions_with(federation, "large"))
    assert 0 < counter.on_loop.total() < MIB, counter.on_loop
    assert b"".join(federation.us.read(f"/v1/blob/{name}", job="large")) == blob
    with open_remote(federation.us, ("default", "large"), patiently) as remote:
        assert files_of(remote, [remote.describe().input]) == files


def test_a_handle_follows_a_job_that_names_its_region(federation: Federation) -> None:
    source = job(federation, "named", "echo $NOMAD_REGION", Orch=None, Region="us")
    handle = Cluster(Client(federation.eu.address, token=federation.eu.token)).submit(source)
    assert list(handle.wait("complete", TIMEOUT).logs()) == ["us"]


def test_a_resumed_command_has_its_inputs_and_outputs_in_the_other_region(
    federation: Federation, run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "words").write_text("x")
    Cluster(federation.us).data.put("only-us", tmp_path / "words")
    script = "echo x >> $ORCH_CHECKPOINT_DIR/n; mkdir -p out; cp $ORCH_CHECKPOINT_DIR/n out/; exit 3"

    def save() -> None:
        import os

        Path(os.environ["ORCH_CHECKPOINT_DIR"], "n").write_text("first\n")

    first = orch.function(regions=["us"], cpu=1, memory=100, cluster=Cluster(federation.eu))(save).submit()
    first.wait("complete", TIMEOUT)
    flags = ["-resume", first.id, "-cpus", "0.1", "-memory", "200MiB", "-output", "out"]
    ran = run("run", *flags, "--", "sh", "-c", script)
    assert ran.code == 3, ran.err
    assert (tmp_path / "out/n").read_text() == "first\nx\n"
    assert "put `-region us -resume " in ran.err
    ran = run("run", *flags, "-input", "only-us:in", "--", "cp", "-r", "in", "out")
    assert ran.code == 0, ran.err


@pytest.fixture
def history_in_us(federation: Federation) -> Iterator[None]:
    federation.loop.call_soon_threadsafe(start_duties, federation.world["us"].server, [keep_history, keep_archive])
    yield
    federation.restart("us")
    federation.heal()


@pytest.mark.usefixtures("history_in_us")
def test_a_resume_names_the_region_of_a_collected_run(federation: Federation, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("orch.core.operations.multiregion.driver.FINISHED_POLL", 10**8)

    def save() -> None:
        import os

        Path(os.environ["ORCH_CHECKPOINT_DIR"], "n").write_text("first")

    def is_forgotten() -> bool:
        federation.us.put("/v1/system/gc", None)
        return whereabouts(federation.eu, first.id, "default") is None

    first = orch.function(regions=["us"], cpu=1, memory=100, cluster=Cluster(federation.eu))(save).submit()
    first.wait("complete", TIMEOUT)
    wait_until(is_forgotten)
    assert find_start(in_region(federation.eu, "us"), ("default", first.id), ())[1].checkpoint
    with pytest.raises(OrchError, match="add -region us"):
        find_start(federation.eu, ("default", first.id), ())
