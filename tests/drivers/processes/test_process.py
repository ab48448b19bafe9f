"""raw_exec on this host."""

from __future__ import annotations

import os
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from orch.common.interfaces import Driver, TaskHandle
from orch.drivers.processes import supervised
from orch.drivers.processes.process import RawExecDriver
from orch.model.errors import DriverError
from orch.node.processes import cgroups
from orch.node.processes.executor import Supervisors
from orch.node.supervisor.kill import start_time
from tests.support.driver_contract import TIMEOUT, OwnDriverContract, Running
from tests.support.wait import wait_until


class TestRawExec(OwnDriverContract):
    @pytest.fixture
    def driver(self, supervisors: Supervisors) -> Driver:
        return RawExecDriver(supervisors)

    @pytest.fixture
    def other(self, other_supervisors: Supervisors) -> Driver:
        return RawExecDriver(other_supervisors)

    def config(self, script: str) -> dict[str, Any]:
        return {"command": "/bin/sh", "args": ["-c", script]}

    stop_file = "local/stop"

    def leftovers(self, running: Running) -> list[str]:
        return [group for group in running.handle.state["cgroups"] if Path(group).exists()]

    @pytest.mark.skipif(os.getuid() != 0, reason="only root can become another user")
    def test_a_task_runs_as_its_user(self, start: Any, tmp_path: Path) -> None:
        for directory in (tmp_path, *tmp_path.parents[:2]):
            directory.chmod(0o755)
        running = start("id -un; id -G", user="nobody")
        assert running.driver.wait_task(running.handle, 20).exit_code == 0
        assert running.output().split()[0] == "nobody"

    def test_no_process_outlives_a_task_that_keeps_forking_new_sessions(self, start: Any) -> None:
        # The script exits by itself after a few minutes, in case this test is killed.
        breeder = """breed() { [ $1 = 0 ] || setsid sh -c ". local/b; sleep 0.01; breed $(($1 - 1))" & }"""
        running = start(
            f"cat > local/b <<'E'\n{breeder}; trap '' INT TERM HUP\nE\n"
            ". local/b; for i in 1 2 3 4 5 6 7 8; do breed 5000; done; echo up; "
            "left=5000; while [ $((left -= 1)) != 0 ]; do sleep 0.01; done"
        )
        running.says("up")
        mark = running.task.alloc_id.encode()

        def family() -> list[Path]:
            return [path for path in Path("/proc").glob("[0-9]*/cwd") if mark in _link(path)]

        wait_until(lambda: len(family()) > 8, "children")
        running.driver.stop_task(running.handle, "SIGTERM", 0.1)
        result = running.driver.wait_task(running.handle, 30)
        assert (result.exit_code, result.signal) == (137, 9)
        assert family() == []

    def test_an_exec_session_with_a_background_process_can_be_killed(self, start: Any) -> None:
        running = start("sleep 100")
        script = "setsid sleep 100 & echo up"
        session = running.driver.exec_session(running.handle, ["/bin/sh", "-c", script], False)
        output = session.output()
        assert next(output) == ("stdout", b"up\n")
        with ThreadPoolExecutor(1) as reader:
            rest = reader.submit(list, output)
            session.kill()
            assert rest.result(TIMEOUT) == []
        session.close()

    @pytest.mark.skipif(os.getuid() != 0, reason="only root can make control groups")
    def test_a_task_joins_its_override_cgroup_and_destroy_keeps_the_cgroup(
        self, driver: Driver, tmp_path: Path
    ) -> None:
        name = f"orch-test-{os.getpid()}"
        is_v2 = cgroups.version() == "v2"
        group = cgroups.ROOT / ("" if is_v2 else "freezer") / name
        group.mkdir()
        try:
            request = {"cgroup_v2_override": name} if is_v2 else {"cgroup_v1_override": [{"freezer": name}]}
            running = Running(driver, tmp_path, {"command": "/bin/sleep", "args": ["600"], **request})
            pid = driver.inspect(running.handle).attributes["pid"]
            wait_until(lambda: pid in (group / "cgroup.procs").read_text().split(), "the task in its group")
            driver.destroy_task(running.handle)
            assert (group / "cgroup.procs").read_text() == ""
        finally:
            group.rmdir()

    @pytest.mark.skipif(os.getuid() != 0, reason="cgroups need root")
    def test_a_fork_failure_at_the_pids_limit_is_recoverable(self, driver: Driver, tmp_path: Path) -> None:
        with pytest.raises(DriverError, match="resource temporarily unavailable") as caught:
            Running(driver, tmp_path, self.config("true"), max_processes=1)  # the supervisor uses up the limit
        assert caught.value.recoverable
        with pytest.raises(DriverError, match="no such file") as caught:
            Running(driver, tmp_path, {"command": "/bin/sh", "work_dir": "/no/such/folder"})
        assert not caught.value.recoverable

    def test_the_error_names_an_unknown_user(self, driver: Driver, tmp_path: Path) -> None:
        with pytest.raises(DriverError, match='"no-such-user" does not exist'):
            Running(driver, tmp_path, self.config("true"), user="no-such-user")


def _link(path: Path) -> bytes:
    try:
        return os.fsencode(path.readlink())
    except OSError:  # the process has just exited
        return b""


def test_a_task_counts_as_running_until_its_exit_code_is_recorded(supervisors: Supervisors, tmp_path: Path) -> None:
    driver = RawExecDriver(supervisors)
    running = Running(driver, tmp_path, {"command": "/bin/sleep", "args": ["600"]})
    pid, supervisor = running.handle.state["pid"], running.handle.state["supervisor"]
    zygote = supervisors.ensure_zygote()
    supervisors.quit_zygote()  # the zygote would continue a stopped supervisor
    wait_until(lambda: start_time(zygote) == 0, "the zygote to exit", TIMEOUT)
    os.kill(supervisor, signal.SIGSTOP)
    try:
        os.kill(pid, signal.SIGKILL)
        wait_until(lambda: start_time(pid) == 0, "the task to exit", TIMEOUT)
        assert driver.inspect(running.handle).state == "running"
    finally:
        os.kill(supervisor, signal.SIGCONT)
    assert driver.wait_task(running.handle, TIMEOUT) == driver.inspect(running.handle).exit
    driver.destroy_task(running.handle)


@pytest.mark.parametrize("is_reaped", [False, True])
def test_a_supervised_task_is_exiting_once_its_process_is_reaped(monkeypatch, is_reaped):
    monkeypatch.setattr(supervised, "read_state", lambda _: {"pid": 7, "supervisor": 6})
    monkeypatch.setattr(supervised, "is_alive", lambda _: False)
    monkeypatch.setattr(supervised, "is_supervised", lambda _: True)
    monkeypatch.setattr(supervised, "psutil", Mock(pid_exists=lambda pid: pid != 7 or not is_reaped))
    status = RawExecDriver(Mock()).inspect(TaskHandle(driver="raw_exec", id="a.main"))
    assert (status.state, status.is_exiting) == ("running", is_reaped)


def test_the_cgroup_that_has_paused_a_task_goes_with_the_task(monkeypatch):
    removed = []
    monkeypatch.setattr(cgroups, "remove", removed.extend)
    RawExecDriver(Mock()).destroy_task(TaskHandle(driver="raw_exec", id="a.main", state={"cgroups": ["own"]}))
    assert {"own", cgroups.freezer_group("a.main")} <= set(removed)
