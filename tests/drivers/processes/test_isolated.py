"""exec and java with a real container runtime."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from orch.common.interfaces import Driver, Mount
from orch.drivers.processes.isolated import IsolatedDriver, JavaDriver
from orch.drivers.processes.supervised import search_path
from orch.model.errors import DriverError
from orch.node.processes import cgroups
from orch.node.processes.executor import Supervisors
from tests.support.driver_contract import OwnDriverContract, Running

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(os.getuid() != 0, reason="isolated processes need root"),
    pytest.mark.skipif(not (shutil.which("runc") or shutil.which("crun")), reason="runc or crun is needed"),
]


@pytest.fixture
def bundles(run_directory: Path) -> Iterator[Path]:
    directory = run_directory / "bundles"
    yield directory
    assert [path for path in directory.glob("*") if path.name != ".state"] == []


class TestExec(OwnDriverContract):
    @pytest.fixture
    def driver(self, supervisors: Supervisors, bundles: Path) -> Driver:
        return IsolatedDriver(supervisors, bundles)

    @pytest.fixture
    def other(self, other_supervisors: Supervisors, bundles: Path) -> Driver:
        return IsolatedDriver(other_supervisors, bundles)

    def config(self, script: str) -> dict[str, Any]:
        return {"command": "/bin/sh", "args": ["-c", script]}

    def leftovers(self, running: Running) -> list[str]:
        return list(cgroups.find(running.task.id))

    def test_a_probe_bundle_left_by_a_killed_agent_is_removed(self, driver: Driver, bundles: Path) -> None:
        (bundles / ".probe-exec" / "alloc").mkdir(parents=True)
        assert driver.fingerprint().healthy
        assert not (bundles / ".probe-exec").exists()

    def test_a_task_sees_only_what_its_isolation_allows(self, start: Any) -> None:
        running = start("id -un; ls /; ps ax | wc -l; touch /usr/x; touch /local/y && echo wrote; cat /etc/shadow")
        assert running.driver.wait_task(running.handle, 30).exit_code != 0
        words = running.output().split()
        assert words[0] == "nobody"
        assert {"alloc", "local", "secrets", "usr"} <= set(words)
        assert "root" not in words and "home" not in words
        assert words[-1] == "wrote"
        assert "Read-only file system" in running.output("stderr")
        assert "Permission denied" in running.output("stderr")

    def test_a_downloaded_program_runs(self, driver: IsolatedDriver, start: Any) -> None:
        running = start("sleep 100")
        program = Path(running.task.task_dir, "local/prog")
        program.write_text("#!/bin/sh\necho ran\n")
        program.chmod(0o644)
        inside = driver.find_inside("local/prog", running.task)
        assert driver.exec(running.handle, [inside], 30).stdout == b"ran\n"
        shared = Path(running.task.alloc_dir, "data/prog")
        program.rename(shared)
        assert driver.find_inside("/alloc/data/prog", running.task) == "/alloc/data/prog"
        mounted = replace(running.task, mounts=(Mount(host_path=str(shared.parent), task_path="/srv"),))
        assert driver.find_inside("/srv/prog", mounted) == "/srv/prog"

    def test_memory_limit_kills_the_task(self, start: Any) -> None:
        running = start("x=a; while :; do x=$x$x; done")
        result = running.driver.wait_task(running.handle, 30)
        assert result.oom_killed
        assert result.exit_code == 137

    def test_leftovers_of_a_hung_runtime_are_reaped_later(
        self, driver: IsolatedDriver, start: Any, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
    ) -> None:
        running = start("sleep 100")
        silent = tmp_path / "runc"
        silent.write_text("#!/bin/sh\nexec sleep 100\n")
        silent.chmod(0o755)
        with monkeypatch.context() as patch:
            patch.setattr(driver, "_runtime", str(silent))
            patch.setattr("orch.drivers.processes.isolated.PROBE_TIMEOUT", 0.1)
            with pytest.raises(DriverError, match="is not responding") as error:
                driver.destroy_task(running.handle)
        assert error.value.recoverable
        driver.reap(lambda task: task != running.task.id)
        assert not self.leftovers(running)


@pytest.mark.skipif(shutil.which("javac") is None and shutil.which("java") is None, reason="a JVM is needed")
def test_java_runs_a_source_file_within_its_memory(supervisors: Supervisors, bundles: Path, tmp_path: Path) -> None:
    driver = JavaDriver(supervisors, bundles)
    info = driver.fingerprint()
    assert info.healthy, info.health_description
    assert info.attributes["driver.java.version"]
    with pytest.raises(DriverError, match="set jar_path or class"):
        Running(driver, tmp_path, {})
    with pytest.raises(DriverError, match=r"nothing.jar is not in the task directory"):
        Running(driver, tmp_path, {"jar_path": "nothing.jar"})
    running = Running(driver, tmp_path, {"class": "-version"})
    assert driver.wait_task(running.handle, 60).exit_code == 0  # type: ignore[union-attr]  # it ended
    driver.destroy_task(running.handle)
    java = shutil.which("java", path=search_path(running.task.env["PATH"]))  # a host may have several JVMs
    version = subprocess.run([java, "-version"], capture_output=True, text=True, check=True).stderr
    assert version.splitlines()[-1] in running.output("stderr")


def test_the_probes_of_several_nodes_in_one_process_do_not_disturb_each_other(supervisors, run_directory):
    drivers = [IsolatedDriver(supervisors, run_directory / f"node-{number}") for number in range(150)]
    with ThreadPoolExecutor(4) as threads:
        descriptions = set(threads.map(lambda driver: driver.fingerprint().health_description, drivers))
    assert descriptions == {"Healthy"}
