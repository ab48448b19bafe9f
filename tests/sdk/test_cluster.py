"""The Python API against a real cluster."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from pathlib import Path

import pytest

import orch
from tests.support.cli import address as address  # the same small cluster

TASK = {
    "Name": "main",
    "Driver": "raw_exec",
    "Config": {"command": "/bin/sh", "args": ["-c", "echo one; echo two"]},
    "Resources": {"CPU": 20, "MemoryMB": 16},
}


def test_importing_orch_loads_only_its_import_hooks() -> None:
    code = (
        "import sys\nimport orch\nprint([name for name in sys.modules if name.startswith('orch.')], orch.Job.__name__)"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    hooks = ["orch.common", "orch.common.imported_files", "orch.formats", "orch.formats.module_names"]
    assert done.stdout.strip() == f"{hooks} Job"


def test_an_invalid_job_file_lists_its_problems(tmp_path: Path) -> None:
    path = tmp_path / "job.hcl"
    path.write_text('job "x" {\n  prioritee = 1\n}\n')
    with pytest.raises(orch.JobFileError) as caught:
        orch.Cluster(orch.Client("http://127.0.0.1:9")).submit(path)
    assert caught.value.problems[0].line == 2


def test_a_job_written_in_python_is_validated_before_it_is_sent() -> None:
    job = orch.Job("x", orch.Group("g", orch.Task("t", orch.raw_exec("/bin/true"), cpu=-5)))
    with pytest.raises(orch.JobFileError, match=r"x: TaskGroups\[0\].Tasks\[0\].Resources.CPU: cpu must be at least 1"):
        orch.Cluster(orch.Client("http://127.0.0.1:9")).submit(job)


def test_a_dict_without_id_is_rejected() -> None:
    with pytest.raises(orch.OrchError, match="the job has no ID"):
        orch.Cluster(orch.Client("http://127.0.0.1:9")).submit({"TaskGroups": []})


IDLE_KEY = {"Driver": "docker", "Config": {"image": "a", "container_exists_attempts": 3}}


def test_a_driver_config_typo_is_rejected_without_a_cluster() -> None:
    job = {"ID": "x", "TaskGroups": [{"Name": "g", "Tasks": [{**TASK, "Config": {"comand": "/bin/true"}}]}]}
    with pytest.raises(orch.OrchError, match='no setting "comand"'):
        orch.Cluster(orch.Client("http://127.0.0.1:9")).submit(job)


def test_a_driver_key_without_an_effect_warns_at_the_line_that_submits() -> None:
    job = {"ID": "x", "TaskGroups": [{"Name": "g", "Tasks": [TASK | IDLE_KEY]}]}
    with pytest.warns(UserWarning, match="x: .*container_exists_attempts") as caught, pytest.raises(orch.OrchError):
        orch.Cluster(orch.Client("http://127.0.0.1:9")).submit(job)
    assert caught[0].filename == __file__


@pytest.mark.slow
async def test_a_driver_key_without_an_effect_is_reported_once(address: str, caplog: pytest.LogCaptureFixture) -> None:
    task = {**TASK, **IDLE_KEY, "Resources": {"MemoryMB": 32, "MemoryMaxMB": 64}}
    job = {"ID": "typo", "TaskGroups": [{"Name": "g", "Count": 0, "Tasks": [task]}]}
    with pytest.warns(UserWarning, match="typo: "):
        await asyncio.to_thread(orch.Cluster(orch.Client(address)).submit, job)
    assert "container_exists_attempts" not in caplog.text
    assert "memory_max" in caplog.text


@pytest.mark.slow
async def test_a_job_is_submitted_awaited_and_read(address: str) -> None:
    cluster = orch.connect(address)
    program = orch.raw_exec("/bin/sh", "-c", "echo one; echo two")
    group = orch.Group("g", orch.Task("main", program, cpu=20, memory=16))
    job = await orch.submit_async(orch.Job("sdk", group, type="batch"))
    await job.wait_async("complete", timeout=120)
    assert list(job.logs("main", follow=True)) == ["one", "two"]
    assert [line async for line in job.logs_async()] == ["one", "two"]
    assert "sdk.g[0]" in repr(job)
    assert "<table>" in job._repr_html_()
    job.stop(purge=True)
    assert "sdk" not in [one.id for one in cluster.jobs()]


@pytest.mark.slow
def test_waiting_for_a_failed_job_raises_with_the_reason(address: str) -> None:
    task = {**TASK, "Config": {"command": "/bin/false"}, "RestartPolicy": {"Attempts": 0, "Mode": "fail"}}
    group = {"Name": "g", "Tasks": [task], "ReschedulePolicy": {"Attempts": 0, "Unlimited": False}}
    job = orch.connect(address).submit({"ID": "sdk-bad", "Type": "batch", "TaskGroups": [group]})
    with pytest.raises(orch.OrchError, match="exited with code 1"):
        job.wait("complete", timeout=120)


@pytest.mark.slow
@pytest.mark.parametrize("own", [None, "default"])
@pytest.mark.parametrize("form", ["builder", "file", "dict"])
def test_a_job_without_a_namespace_gets_the_connections(address: str, tmp_path: Path, form: str, own: str) -> None:
    client = orch.Client(address, namespace="team")
    client.put("/v1/namespace", {"Name": "team"})
    task = orch.Task("t", orch.raw_exec("/bin/true"), cpu=20, memory=16)
    job = orch.Job(f"where-{form}-{own}", task, type="batch", datacenters=["nowhere"], namespace=own)
    text = job.to_hcl()  # which leaves out a value that is the default
    (tmp_path / "job.hcl").write_text(text.replace("{\n", f'{{\nnamespace = "{own}"\n', 1) if own else text)
    handle = orch.Cluster(client).submit({"builder": job, "file": tmp_path / "job.hcl", "dict": job.to_json()}[form])
    listed = client.get("/v1/jobs", prefix=handle.id, namespace="*").data
    assert [one["Namespace"] for one in listed] == [handle.namespace] == [own or "team"]
    handle.stop(purge=True)


def test_a_python_script_is_not_mistaken_for_a_job_file() -> None:
    with pytest.raises(orch.OrchError, match=r"orch run train\.py"):
        orch.submit("train.py")


def test_a_dict_with_an_unknown_key_is_rejected() -> None:
    with pytest.raises(orch.JobFileError, match=r"TaskGroups\[0\]\.Cuont"):
        orch.Cluster(orch.Client("http://127.0.0.1:9")).submit({"ID": "a", "TaskGroups": [{"Cuont": 3}]})
