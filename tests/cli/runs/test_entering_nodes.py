"""Entering runs that have several nodes, packages or a Ray."""

import shlex
import sys
import threading
from pathlib import Path

import pytest

import orch
from orch.cli.display.terminal import Output
from tests.support.marks import needs_isolation
from tests.support.packages import make_wheel
from tests.support.projects import write
from tests.support.threaded_cluster import threaded_cluster
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow

WAITING_BUILD = """
import os, shutil, time

def build_wheel(directory, *_, **__):
    while not os.path.exists("/local/.orch/go"):
        time.sleep(0.05)
    return os.path.basename(shutil.copy("kit-1.0-py3-none-any.whl", directory))
"""


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    options = {"cpu_total_compute": "20000", "network_interface": "lo", "python.downloads": "0"}
    directory = tmp_path_factory.mktemp("entering")
    with threaded_cluster(directory, nodes=2, options=options) as cluster:
        yield cluster.address, directory


@pytest.fixture
def line(world, run, tmp_path, monkeypatch):
    """Runs a command line that must succeed."""

    def line(text):
        ran = run(*shlex.split(text))
        assert ran.code == 0, ran
        return ran

    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    monkeypatch.setenv("ORCH_ADDR", world[0])
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    with (tmp_path / "nothing").open("w+") as nothing:
        monkeypatch.setattr(sys, "stdin", nothing)
        yield line
    client = orch.Client(world[0])
    for job in client.get("/v1/jobs").data:
        client.delete(f"/v1/job/{job['ID']}", purge=True)


def test_all_ranks_get_the_files_and_keep_their_own_edits(line, run):
    write(Path.cwd(), {"conf": "1"})
    job_id = line("run -detach -nodes 2 -cpus 0.1 sleep 300").out.strip()
    for rank in (0, 1):
        assert run("exec", "-rank", str(rank), job_id, "sh", "-c", "echo $NODE_RANK > conf").code == 0
    write(Path.cwd(), {"conf": "2"})
    ran = run("run", "-in", job_id, "-rank", "1", "sh", "-c", "echo $NODE_RANK $GLOO_SOCKET_IFNAME; cat conf")
    assert ran.out == "1 lo\n2" and "conf was changed in rank 0" in ran.err
    assert line(f"exec {job_id} cat conf ../replaced/rank-0/1/conf").out == "20\n"
    line(f"stop -yes {job_id}")
    kept = {f"parent/replaced/rank-{rank}/1/conf" for rank in (0, 1)}
    wait_until(lambda: set(run("outputs", "-list", job_id).out.split()[1::2]) == kept)


@needs_isolation
def test_a_command_waits_for_the_installation_and_has_the_packages(world, line, monkeypatch):
    make_wheel(Path("own"), "kit", "1.0")
    project = '[build-system]\nrequires = []\nbuild-backend = "build_kit"\nbackend-path = ["."]\n'
    write(Path("own"), {"pyproject.toml": project, "build_kit.py": WAITING_BUILD})
    job_id = line("run -detach -pip ./own sleep 300").out.strip()
    has_waited = threading.Event()

    def end_the_build(output, data, write_raw=Output.write_raw):
        write_raw(output, data)
        if b"Waiting while the run installs its packages" in data:
            has_waited.set()
            for marker in world[1].glob("**/alloc/*/main/local/.orch-preparing"):
                (marker.parent / ".orch/go").touch()

    monkeypatch.setattr(Output, "write_raw", end_the_build)
    assert line(f"exec {job_id} sh -c 'kit; python -c \"import kit\"'").out == "1.0\n" and has_waited.is_set()


@pytest.mark.extended
@pytest.mark.parametrize("program", ["sleep 300", "false"])
def test_a_command_reaches_the_runs_ray_also_in_a_hold(line, run, program):
    write(Path.cwd(), {"t.py": "import ray; ray.init('auto'); print(ray.cluster_resources()['CPU'])"})
    job_id = line(f"run -detach -ray -cpus 1 -memory 2000MiB -keep-on-failure 10m {program}").out.strip()
    if program == "false":
        assert run("wait", job_id).code == 1
    assert line(f"run -in {job_id} t.py").out == "1.0\n"
