"""The driver contract on the portable backend. `test_posix.py` runs this file in a process with that backend."""

from __future__ import annotations

import contextlib
import os
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psutil
import pytest

from orch.common import platform
from orch.common.interfaces import Driver
from orch.common.platform import processes, sockets
from orch.drivers.containers.driver import ContainerDriver
from orch.drivers.processes.java import HostJavaDriver
from orch.drivers.processes.process import RawExecDriver
from orch.model.errors import DriverError
from orch.model.nodes.fit import core_speeds
from orch.node.fs.confined import Confined
from orch.node.processes.executor import Supervisors
from orch.node.processes.run_directory import read_state
from tests.support.docker import IMAGE, docker_daemon
from tests.support.driver_contract import TIMEOUT, DriverContract, OwnDriverContract, Running, Start
from tests.support.node import TestNode, job
from tests.support.supervisors import other_supervisors, run_directory, supervisors
from tests.support.wait import wait_until

__all__ = ["other_supervisors", "run_directory", "supervisors"]

assert not platform.LINUX

NEW_SESSION = "import os, sys; os.setsid(); os.execv('/bin/sh', ['sh', '-c', sys.argv[1]])"


def in_new_session(script: str) -> str:
    """A command that runs the script in a session of its own. macOS has no program `setsid`."""
    return shlex.join([sys.executable, "-I", "-c", NEW_SESSION, script])


def members(running: Running) -> list[psutil.Process]:
    """The live processes that work in the task's directory."""
    found = []
    for process in psutil.process_iter():
        with contextlib.suppress(psutil.Error):
            if process.cwd() == running.task.task_dir:
                found.append(process)
    return found


class TestRawExec(OwnDriverContract):
    stop_file = "local/stop"
    test_the_pids_limit_protects_other_tasks_from_a_forking_task = None  # a limit on processes needs a cgroup

    @pytest.fixture
    def driver(self, supervisors: Supervisors) -> Driver:
        return RawExecDriver(supervisors)

    @pytest.fixture
    def other(self, other_supervisors: Supervisors) -> Driver:
        return RawExecDriver(other_supervisors)

    def config(self, script: str) -> dict[str, Any]:
        return {"command": "/bin/sh", "args": ["-c", script]}

    def leftovers(self, running: Running) -> list[str]:
        return [str(process) for process in members(running)]

    def test_orphans_are_killed_without_a_cgroup_or_a_subreaper(self, start: Start) -> None:
        running = start("(sleep 600 & echo $!); echo up; sleep 600")
        running.says("up")
        orphan = psutil.Process(int(running.output().split()[0]))
        assert running.handle.state["cgroups"] == []
        assert orphan.ppid() != running.handle.state["supervisor"]
        running.driver.signal(running.handle, "SIGKILL")
        assert running.driver.wait_task(running.handle, TIMEOUT) is not None
        assert members(running) == []

    def test_stop_kills_the_sessions_that_the_task_started(self, start: Start) -> None:
        inner = in_new_session("echo up; sleep 600")
        running = start(in_new_session(f"(sleep 600 &); {inner} & wait") + " & wait")
        running.says("up")
        running.driver.stop_task(running.handle, "SIGTERM", TIMEOUT)
        result = running.driver.wait_task(running.handle, TIMEOUT)
        assert result is not None
        assert result.signal == signal.SIGTERM
        assert members(running) == []

    def test_stop_leaves_other_tasks_alone(self, start: Start) -> None:
        first, second = (start(in_new_session("echo up; sleep 600") + " & wait") for _ in range(2))
        for running in (first, second):
            running.says("up")
        before = members(second)
        first.driver.stop_task(first.handle, "SIGKILL", 0)
        assert first.driver.wait_task(first.handle, TIMEOUT) is not None
        assert {process.pid for process in before} <= {process.pid for process in members(second)}

    def test_a_task_is_killed_when_its_supervisor_dies(self, start: Start, supervisors: Supervisors) -> None:
        running = start("(sleep 600 &); sleep 600 & echo up; wait")
        running.says("up")
        os.kill(read_state(supervisors.run_folder(running.task.id))["supervisor"], signal.SIGKILL)
        result = running.driver.wait_task(running.handle, TIMEOUT)
        assert result is not None
        assert "exit code is lost" in result.error
        wait_until(lambda: not members(running), "the task's processes to exit", TIMEOUT)

    def test_keys_that_need_linux_are_rejected(self, driver: Driver, tmp_path: Path) -> None:
        with pytest.raises(DriverError, match="oom_score_adj needs a Linux node"):
            Running(driver, tmp_path, {**self.config("true"), "oom_score_adj": 100})


class TestDocker(DriverContract):
    @pytest.fixture(scope="class")
    @staticmethod
    def daemon() -> Iterator[str]:
        with docker_daemon() as address:
            yield address

    @pytest.fixture
    def driver(self, supervisors: Supervisors, daemon: str) -> Driver:
        return ContainerDriver(supervisors, daemon)

    @pytest.fixture
    def other(self, other_supervisors: Supervisors, daemon: str) -> Driver:
        return ContainerDriver(other_supervisors, daemon)

    def config(self, script: str) -> dict[str, Any]:
        return {"image": IMAGE, "command": "/bin/sh", "args": ["-c", script]}


class RunningWithJdk(Running):
    def environment(self, directories):
        """A host may also have a JVM that is too old for the classes of its `javac`."""
        return {"PATH": str(Path(shutil.which("javac")).resolve().parent)}


@pytest.mark.skipif(shutil.which("javac") is None, reason="a JDK is needed")
def test_java_runs_a_class_on_the_host(supervisors: Supervisors, tmp_path: Path) -> None:
    body = "System.out.println(a[0] + (Runtime.getRuntime().maxMemory() <= 64 << 20)); System.exit(3);"
    (tmp_path / "Main.java").write_text(f"class Main {{ public static void main(String[] a) {{ {body} }} }}")
    subprocess.run(["javac", "Main.java"], cwd=tmp_path, check=True)
    driver = HostJavaDriver(supervisors)
    assert driver.fingerprint().attributes["driver.java.version"]
    for config, problem in (
        ({}, "set jar_path or class"),
        ({"jar_path": "nothing.jar"}, "nothing.jar is not in the task directory"),
        ({"class": "Main", "cap_drop": ["all"]}, "cap_drop needs a Linux node"),
    ):
        with pytest.raises(DriverError, match=problem):
            Running(driver, tmp_path, config)
    running = RunningWithJdk(driver, tmp_path, {"class": "Main", "class_path": str(tmp_path), "args": ["fits: "]})
    result = driver.wait_task(running.handle, 2 * TIMEOUT)
    driver.destroy_task(running.handle)
    assert result is not None
    assert (result.exit_code, running.output()) == (3, "fits: true\n")


@pytest.mark.parametrize("raw_exec", ["0", "1"])
def test_a_node_advertises_only_what_it_has(tmp_path: Path, raw_exec: str) -> None:
    options = {"driver.raw_exec.enable": raw_exec, "docker.endpoint": f"unix://{tmp_path}/none"}
    with contextlib.closing(TestNode(tmp_path, options=options)) as host:
        node = host.client.fingerprint()
    assert set(node.drivers) == ({"docker", "raw_exec", "java", "python"} if raw_exec == "1" else {"docker"})
    assert [network.mode for network in node.node_resources.networks] == ["host"]
    assert not [name for name in node.attributes if "cgroup" in name or "cni" in name or "bridge" in name]
    assert core_speeds(node) == {}
    assert node.node_resources.cpu.cpu_shares > 0


def test_python_runs_the_agents_interpreter(tmp_path: Path) -> None:
    task = {"Driver": "python", "Config": {"args": ["-c", "import sys; print(sys.prefix)"]}}
    with contextlib.closing(TestNode(tmp_path, options={"docker.endpoint": f"unix://{tmp_path}/none"})) as host:
        alloc = host.submit(job(task, type="batch"))
        host.wait(alloc, "complete", 2 * TIMEOUT)
        assert host.log(alloc) == f"{sys.prefix}\n"


def test_a_socket_path_may_be_longer_than_the_kernel_allows(tmp_path: Path) -> None:
    directory = tmp_path / ("d" * 120)
    (directory / "secrets").mkdir(parents=True)
    with Confined(directory).listen("secrets/s") as listener, sockets.connect(f"{directory}/secrets/s") as client:
        client.sendall(b"x")
        with listener.accept()[0] as server:
            assert server.recv(1) == b"x"
    assert [path.name for path in directory.rglob("*")] == ["secrets", "s"]


def test_a_file_that_is_replaced_after_the_lookup_is_not_opened(tmp_path: Path) -> None:
    for name in ("file", "other", "outside"):
        (tmp_path / name).write_text(name)
    (tmp_path / "link").symlink_to("outside")
    before = (tmp_path / "outside").stat().st_mode
    with Confined(tmp_path).open("file") as found:
        (tmp_path / "other").rename(tmp_path / "file")
        with pytest.raises(OSError, match="replaced"):
            found.handle.reopen(os.O_RDONLY)
        (tmp_path / "link").rename(tmp_path / "file")
        with pytest.raises(OSError, match="symbolic links"):
            found.handle.reopen(os.O_RDONLY)
        with contextlib.suppress(OSError):
            found.handle.chmod(0o777)
    assert (tmp_path / "outside").stat().st_mode == before


def test_a_process_has_a_start_time_until_it_exits() -> None:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child:
        assert processes.start_time(child.pid) == processes.start_time(child.pid) != 0
        child.kill()
        wait_until(lambda: processes.start_time(child.pid) == 0, "the zombie to count as exited", TIMEOUT)
