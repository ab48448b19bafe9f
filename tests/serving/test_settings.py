"""The settings that `orch serve` shares with `orch run`, the limits of a job file, and the status commands."""

import http.client
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from urllib.parse import urlsplit

import pytest
from uv import find_uv_bin

import orch
from orch.model.spec.load import load
from orch.model.values import SECOND
from tests.support.cli import run as run
from tests.support.marks import needs_isolation
from tests.support.projects import git, package, release, write
from tests.support.secured import job_of, shell_task
from tests.support.serving import PROGRAM, endpoint_job, facts, ingresses, request, status_of
from tests.support.threaded_cluster import threaded_cluster
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow
LIMITED = """
job "limited" {
  orch {
    endpoint {
      check            = "/health"
      max_queue        = 1
      max_request_size = "1KiB"
    }
  }
  group "main" {
    network { mode = "host" }
    task "main" {
      driver = "raw_exec"
      env { LOADED = "%s" }
      config {
        command = "%s"
        args    = ["-S", "%s"]
      }
    }
  }
}
"""


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    node = {"cpu_total_compute": "20000", "network_interface": "lo", "python.downloads": "0"}
    with threaded_cluster(tmp_path_factory.mktemp("settings"), options=node) as made, ingresses(made):
        yield made


@pytest.fixture
def cluster(world):
    made = orch.Cluster(orch.Client(world.address))
    yield made
    for job in made.jobs():
        job.stop(purge=True)


@pytest.fixture
def cli(world, cluster, run, tmp_path, monkeypatch):
    monkeypatch.setenv("ORCH_ADDR", world.address)
    monkeypatch.chdir(tmp_path)

    def output(*words, **options):
        done = run(*words, **options)
        assert done.code == 0, done.err
        return done.out.strip()

    return output


def test_a_job_file_bounds_the_queue_and_the_bodies(cluster, tmp_path):
    job = load(LIMITED % (tmp_path / "loaded", sys.executable, PROGRAM))
    endpoint = orch.EndpointHandle(cluster.submit(job.to_json()))
    url = endpoint.url
    with ThreadPoolExecutor(1) as pool:
        first = pool.submit(status_of, url)
        wait_until(lambda: endpoint.status()["Waiting"] == 1, interval=0.1)
        with request(url) as second:
            assert second.status == 503 and int(second.headers["Retry-After"]) > 0
        (tmp_path / "loaded").touch()
        assert first.result() == 200
    for size, status in ((1025, 413), (1024, 200)):
        with closing(http.client.HTTPConnection(urlsplit(url).netloc, timeout=90)) as connection:
            connection.request("GET", urlsplit(url).path, bytes(size))
            assert connection.getresponse().status == status


def test_the_status_commands_name_a_sleeping_endpoint(cluster, cli, monkeypatch):
    endpoint = orch.EndpointHandle(cluster.submit(endpoint_job("idle", MinReplicas=0)))
    assert "sleeping" not in cli("status") + cli("job", "status", "idle")
    wait_until(lambda: "running (sleeping)" in cli("job", "status"), interval=0.2)
    shown = " ".join(cli("job", "status", "idle").split())
    assert "Status = running (sleeping)" in shown and f"URL = {endpoint.url}" in shown
    assert "sleeping" not in cli("status", program="nomad") + cli("status", "idle", program="nomad")
    assert "jobs: 1 sleeping" in cli("status") and "Needs attention" not in cli("status")
    endpoint.job.stop()
    assert "sleeping" not in cli("status") + cli("job", "status", "idle")


def test_the_flags_of_runs_reach_the_job(cluster, cli):
    cluster.client.put("/v1/node/pool/empty", {"Name": "empty"})
    cluster.client.put("/v1/webhook/team", {"URL": cluster.client.address})
    cluster.client.put("/v1/volume/host/create", {"Volume": {"Name": "data", "PluginID": "mkdir"}})
    wait_until(lambda: cluster.client.get("/v1/volumes", type="host").data[0]["State"] == "ready")
    cluster.submit(job_of("train", shell_task("true"), Type="batch", NodePool="empty"))
    of_job = "-node-pool empty -priority 70 -meta a=own -notify team -after train -network host -disk 1GiB"
    resources = "-cpus 3 -memory 77MiB -gpus 2 -gpu-model H100 -tpus 4 -fpgas 3 -rdma"
    of_task = "-image own:1 -volume data:/own -kill-signal SIGUSR1 -kill-timeout 17s"
    cli("serve", "-name", "shared", "-detach", *f"{of_job} {resources} {of_task}".split(), "--", "true")
    job = cluster.job("shared").describe()
    (group,) = job["TaskGroups"]
    (task,) = group["Tasks"]
    assert (job["NodePool"], job["Priority"], job["Meta"]["a"]) == ("empty", 70, "own")
    assert (job["Orch"]["Notify"], job["Orch"]["After"], group["EphemeralDisk"]["SizeMB"]) == (
        ["team"],
        ["train"],
        1024,
    )
    assert (task["Resources"]["Cores"], task["Resources"]["MemoryMB"], task["Orch"]["GPUModel"]) == (3, 77, "H100")
    devices = {one["Name"]: one["Count"] for one in task["Resources"]["Devices"]}
    assert devices == {"gpu": 2, "tpu": 4, "fpga": 3, "rdma": 1}
    assert (task["Config"]["image"], task["VolumeMounts"][0]["Destination"]) == ("own:1", "/own")
    assert (task["KillSignal"], task["KillTimeout"]) == ("SIGUSR1", 17 * SECOND)


@needs_isolation
def test_a_replica_gets_its_packages_and_the_chosen_files(cli, run, tmp_path):
    for name in ("single", "listed", "fast", "lint"):
        release(tmp_path / "wheels", name, "1.0")
    write(tmp_path, {"needs": "listed", ".gitignore": "ignored", "ignored": "sent", "private": "kept"})
    write(tmp_path, {"links": "UV_FIND_LINKS=wheels\n"})
    shutil.copy(PROGRAM, tmp_path / "app.py")
    git(tmp_path, "init")

    def served_files(flags, modules):
        script = f"python -c 'import {modules}' && ls > files && exec python app.py"
        words = f"-network host -memory 300MiB -env UV_OFFLINE=1 {flags}".split()
        url = cli("serve", *words, "--", "sh", "-c", script)
        return {"ignored", "private"} & set(facts(f"{url}/read?files")["file"].split())

    plain = "-name plain -pip single -requirements needs -env UV_NO_INDEX=1 -env-file links"
    assert served_files(plain, "single, listed") == {"private"}
    package(tmp_path, "own", "import fast, lint")
    with (tmp_path / "pyproject.toml").open("a") as file:
        file.write('[project.optional-dependencies]\ncpu = ["fast"]\n[dependency-groups]\ncheck = ["lint"]\n')
        file.write('[tool.uv]\nno-index = true\nfind-links = ["wheels"]\n')
    subprocess.run([find_uv_bin(), "lock", "-q", "--python", sys.executable], check=True)
    project = "-name project -project . -extra cpu -group check -include ignored -exclude private"
    assert served_files(project, "own") == {"ignored"}
    rejected = run("serve", "-name", "newer", "-network", "host", "-detach", "-python", "3.39", "app.py")
    assert rejected.code == 1 and "Python 3.39" in rejected.err
