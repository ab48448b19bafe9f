"""The Ray of `orch dev` runs few daemons, and still serves Ray drivers."""

from __future__ import annotations

import os
import sys
import zipfile
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from orch import cluster
from orch.cluster.dev_ray.forked_workers import FORK_SERVER, ForkServer
from orch.common.rpc.ray_releases import can_fork_workers, is_untested
from orch.config.settings.records import ClusterSettings
from orch.model.errors import OrchError
from orch.sdk.client.sync_client import Client
from tests.support.ports import free_port
from tests.support.wait import wait_until

DRIVER = """
import os, time, ray
ray.init(runtime_env={"env_vars": {"GREETING": "hello"}})
greet = ray.remote(num_cpus=0)(lambda: print(os.environ["GREETING"], "from a worker"))
while True:
    ray.get(greet.remote())
    time.sleep(0.5)
"""
OMITTED = ("dashboard.py", "DashboardAgent", "dashboard/agent.py", "monitor.py")
if sys.platform == "linux":
    OMITTED += ("RuntimeEnvAgent",)  # until the driver needs the agent
if is_untested():
    OMITTED = ()


def output(client: Client) -> bytes:
    with suppress(OrchError):  # the task has not started yet
        for alloc in client.get("/v1/job/driver/allocations").data:
            return b"".join(client.read(f"/v1/client/fs/logs/{alloc['ID']}", task="t", type="stdout", plain=True))
    return b""


def commands(processes: list[psutil.Process]) -> list[str]:
    """The first words of each process that is alive."""
    found = []
    for process in processes:
        with suppress(psutil.Error):
            if process.is_running() and process.status() != psutil.STATUS_ZOMBIE:
                found.append(" ".join(process.cmdline()[:3]))
    return found


@pytest.mark.slow
def test_a_ray_driver_gets_its_environment_and_its_workers_output() -> None:
    before = set(psutil.Process().children(recursive=True))
    with cluster.dev(ClusterSettings(http_port=free_port()), temporary=True) as running:
        started = [one for one in psutil.Process().children(recursive=True) if one not in before]
        assert not [command for command in commands(started) if any(name in command for name in OMITTED)]
        client = Client(running.address)
        config = {"command": sys.executable, "args": ["-u", "-c", DRIVER]}
        task = {"Name": "t", "Driver": "raw_exec", "Config": config, "Orch": {"RayDriver": True}}
        task["Resources"] = {"CPU": 100, "MemoryMB": 1024}
        client.put("/v1/jobs", {"Job": {"ID": "driver", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}})
        wait_until(lambda: b"hello from a worker" in output(client), "the worker's output", timeout=180)
    wait_until(lambda: not commands(started), "Ray's processes to exit")


def archive(directory: Path, name: str, files: dict[str, str]) -> str:
    """The URI of a new zip file. Ray uploads a plain directory only for a whole job."""
    with zipfile.ZipFile(directory / name, "w") as file:
        for path, text in files.items():
            file.writestr(path, text)
    return (directory / name).as_uri()


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
@pytest.mark.skipif(not can_fork_workers(), reason="this Ray gets no forked workers")
def test_workers_with_a_runtime_environment_are_no_forks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def describe() -> dict[str, object]:
        seen = {"parent": os.getppid(), "has_orch": "orch.actors.preload" in sys.modules}
        with suppress(KeyError, OSError, ImportError):
            seen["variable"] = os.environ["GREETING"]
            seen["file"] = Path("greeting.txt").read_text()
            seen["module"] = __import__("greetings").TEXT
        return seen

    class Describer:
        def describe(self) -> dict[str, object]:
            return describe()

    runtime_env = {
        "env_vars": {"GREETING": "hello"},
        "working_dir": archive(tmp_path, "work.zip", {"work/greeting.txt": "hi"}),
        "py_modules": [archive(tmp_path, "modules.zip", {"modules/greetings.py": "TEXT = 'hey'"})],
    }
    monkeypatch.setattr(ForkServer, "stop_forking", lambda _: None)  # after that call, no worker at all is a fork
    with cluster.dev(ClusterSettings(http_port=free_port()), temporary=True):
        import ray

        (server,) = [one for one in psutil.Process().children() if str(FORK_SERVER) in one.cmdline()]
        actors = {one["Pid"] for one in ray._private.state.actors().values() if one["State"] == "ALIVE"}
        assert actors and {psutil.Process(pid).ppid() for pid in actors} == {server.pid}

        task = ray.remote(num_cpus=0, runtime_env=runtime_env)(describe)
        actor = ray.remote(num_cpus=0, runtime_env=runtime_env)(Describer).remote()
        for seen in ray.get([task.remote(), actor.describe.remote()], timeout=180):
            assert seen.pop("parent") != server.pid
            assert seen == {"has_orch": False, "variable": "hello", "file": "hi", "module": "hey"}

        plain = ray.remote(num_cpus=0)(Describer).remote()
        assert ray.get(plain.describe.remote(), timeout=180) == {"parent": server.pid, "has_orch": True}
