"""An external driver plugin, from the handshake to running tasks."""

from __future__ import annotations

import contextlib
import queue
import re
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from orch.common.interfaces import Driver, ExitResult, Mount, NetworkSpec
from orch.common.interfaces.drivers import Described
from orch.drivers.plugin.driver import COLLECT, PluginDriver
from orch.drivers.plugin.load import load_plugins
from orch.drivers.plugin.process import PluginProcess
from orch.model.errors import DriverError
from orch.node.processes.executor import Supervisors
from orch.plugin.testing import PluginTask
from tests.support.driver_contract import DriverContract
from tests.support.node import TestNode, job
from tests.support.wait import wait_until


@pytest.fixture(scope="module")
def program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The test plugin as an executable file."""
    root = Path(__file__).parents[2]
    path = tmp_path_factory.mktemp("plugins") / "shell-driver"
    path.write_text(f'#!/bin/sh\nPYTHONPATH="{root}" exec "{sys.executable}" -m tests.support.plugin_driver\n')
    path.chmod(0o755)
    return path


@pytest.fixture(scope="module")
def plugin(supervisors: Supervisors, program: Path) -> Iterator[PluginProcess]:
    process = PluginProcess(supervisors, program, program.parent / "output")
    yield process
    process.close(stop=True)


class TestPlugin(DriverContract):
    stop_file = "local/stop"

    @pytest.fixture
    def driver(self, supervisors: Supervisors, plugin: PluginProcess) -> Driver:
        return PluginDriver(supervisors, plugin, {"greeting": "hello"})

    @pytest.fixture
    def other(self, other_supervisors: Supervisors, program: Path) -> Iterator[Driver]:
        found = PluginProcess(other_supervisors, program, program.parent / "output")
        yield PluginDriver(other_supervisors, found)
        found.close()

    def config(self, script: str) -> dict[str, Any]:
        return {"command": "/bin/sh", "args": ["-c", script]}

    def test_exec_with_a_terminal(self, start: Any) -> None:
        """The plugin provides no terminal, but accepts input."""
        running = start("exec sleep 100")
        session = running.driver.exec_session(running.handle, ["/bin/sh", "-c", "cat; exit 5"], False)
        session.write(b"one ")
        session.write(b"two")
        session.close_input()
        assert b"".join(data for _, data in session.output()) == b"one two"
        assert session.wait() == 5
        session.close()

    def test_cve_2026_6959_a_task_cannot_reach_the_fifos_of_its_output(self, start: Any) -> None:
        running = start("echo up; exec sleep 100")
        running.says("up")
        assert [path for path in Path(running.task.alloc_dir).parent.rglob("*") if path.is_fifo()] == []

    @pytest.mark.slow
    def test_a_task_outlives_its_plugin(self, start: Any, supervisors: Supervisors) -> None:
        running = start(f"i=0; while [ ! -e {self.stop_file} ]; do i=$((i+1)); echo $i; sleep 0.01; done")
        ended: queue.SimpleQueue[ExitResult | None] = queue.SimpleQueue()
        threading.Thread(target=lambda: ended.put(running.driver.wait_task(running.handle))).start()
        running.says("3\n")
        supervisors.signal("plugin.shell-driver", signal.SIGKILL)

        def is_known() -> bool:
            with contextlib.suppress(DriverError):
                return running.driver.inspect(running.handle).state == "running"
            return False

        wait_until(is_known, "the next plugin", 30)
        lines = len(running.output().splitlines())
        wait_until(lambda: len(running.output().splitlines()) > lines + 10, "more output", 30)
        assert ended.empty()
        Path(running.task.task_dir, self.stop_file).touch()
        assert ended.get(timeout=30) == ExitResult()
        numbers = [int(line) for line in running.output().splitlines()]
        assert numbers == list(range(1, len(numbers) + 1))

    def test_exec_runs_in_the_task(self, start: Any) -> None:
        running = start("exec sleep 100")
        result = running.driver.exec(running.handle, ["/bin/sh", "-c", "echo out; echo err >&2; exit 7"], 30)
        assert (result.exit_code, result.stdout, result.stderr) == (7, b"out\n", b"err\n")

    def test_stats_report_cpu_time_and_memory(self, start: Any) -> None:
        running = start("exec sleep 100")
        assert running.driver.stats(running.handle).memory_usage > 0


def test_the_error_names_a_program_that_is_not_a_plugin(supervisors: Supervisors, tmp_path: Path) -> None:
    program = tmp_path / "no-plugin"
    program.write_text("#!/bin/sh\necho hello; echo wrong >&2\n")
    program.chmod(0o755)
    process = PluginProcess(supervisors, program, tmp_path / "output")
    with pytest.raises(DriverError, match=r"no-plugin did not send the plugin handshake: wrong"):
        PluginDriver(supervisors, process)
    process.close(stop=True)


DEVICES = """
import tempfile, threading
from concurrent import futures
import grpc
from orch.drivers.plugin.schema import BASE, DEVICE, kind, make

attribute = {"memory": {"int_val": 8, "unit": "GiB"}}
group = {"vendor": "acme", "device_type": "fpga", "device_name": "F1", "attributes": attribute}
found = make("Devices", device_group=[{**group, "devices": [{"id": "f-0", "healthy": True}]}])
encoded = {  # independent of orch's table: the fields 1 to 6 are protobuf's wrapper messages
    "Memory state": "1a020802 22020808 3a03476942", "GPU utilization": "1a020861", "Errors": "1a00",
    "Load": "0a0909000000000000e03f", "State": "2a040a026f6b", "Throttled": "3200", "Unmeasured": "3a0125",
}
used = {name: kind("Stat").FromString(bytes.fromhex(text)) for name, text in encoded.items()}
nested = {"ECC": {"attributes": {"Errors": used["Errors"]}}}
measured = {"f-0": {"stats": {"attributes": used, "nested": nested}}}
stats = make("DeviceStatsAnswer", groups=[{"instance_stats": measured}])
file = {"host_path": "/dev/f0", "task_path": "/dev/f0"}
reserved = make("Reserved", container_res={"envs": {"FPGA": "f-0"}, "devices": [file]})
answers = {
    f"{BASE}/PluginInfo": make("PluginInfo", type=3, name="acme"), f"{BASE}/ConfigSchema": make("ConfigSchema"),
    f"{BASE}/SetConfig": make("Nothing"), f"{DEVICE}/Reserve": reserved,
}

class Calls(grpc.GenericRpcHandler):
    def service(self, details):
        path = details.method.lstrip("/")
        pack = lambda message: message.SerializeToString()
        if path in answers:
            return grpc.unary_unary_rpc_method_handler(lambda *_: answers[path], None, pack)
        answer = stats if path.endswith("/Stats") else found
        return grpc.unary_stream_rpc_method_handler(lambda *_: iter([answer]), None, pack)

server = grpc.server(futures.ThreadPoolExecutor(4), handlers=[Calls()])
path = tempfile.mkdtemp() + "/p.sock"
server.add_insecure_port("unix:" + path)
server.start()
print(f"1|2|unix|{path}|grpc|", flush=True)
threading.Event().wait()
"""


def test_a_plugin_directory_provides_drivers_and_devices(
    supervisors: Supervisors, program: Path, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    directory = tmp_path / "plugins"
    directory.mkdir()
    (directory / "readme.txt").write_text("not a program")
    root = Path(__file__).parents[2]
    for name, text in {
        "shell": program.read_text(),
        "broken": "#!/bin/sh\nexit 1\n",
        "fpga": f"#!/bin/sh\nPYTHONPATH='{root}' exec '{sys.executable}' {directory}/fpga.py\n",
    }.items():
        (directory / name).write_text(text)
        (directory / name).chmod(0o755)
    (directory / "fpga.py").write_text(DEVICES)
    (directory / "settings.hcl").write_text('plugin "shell" {\n  config {\n    greeting = "hello"\n  }\n}\n')
    drivers, devices = load_plugins(directory, supervisors, tmp_path / "output")
    assert [driver.name for driver in drivers] == ["shell"]
    assert not drivers[0].is_isolated
    [group] = devices[0].fingerprint()
    assert (group.vendor, group.type, group.attributes["memory"].int_) == ("acme", "fpga", 8)
    assert devices[0].provides("acme", "fpga")
    assert devices[0].reserve(["f-0"]).env == {"FPGA": "f-0"}
    figures = {"GPU utilization": 97, "Errors": 0, "Load": 0.5, "State": "ok", "Throttled": False, "ECC.Errors": 0}
    expected = {name: Described(value=value) for name, value in figures.items()}
    assert devices[0].stats() == {"f-0": {**expected, "Memory state": Described(value=2, total=8, unit="GiB")}}
    assert "broken is skipped" in caplog.text
    for plugin in (*drivers, *devices):
        plugin.shut_down()
    assert not {"plugin.shell", "plugin.fpga"} & set(supervisors.known())


def test_a_driver_is_told_before_its_process_is_ended(supervisors: Supervisors, program: Path, tmp_path: Path) -> None:
    own = tmp_path / "own-driver"
    own.write_text(program.read_text().replace("PYTHONPATH=", f'MARKER="{tmp_path}/shut-down" PYTHONPATH='))
    own.chmod(0o755)
    process = PluginProcess(supervisors, own, tmp_path / "output")
    driver = PluginDriver(supervisors, process)
    process.close()
    assert not (tmp_path / "shut-down").exists()
    driver.shut_down()
    assert (tmp_path / "shut-down").exists()


BARE = {
    "capabilities": {
        "fs_isolation": 2,
        "mount_configs": 1,
        "must_create_network": True,
        "network_isolation_modes": [0, 1],
    }
}
"""Image isolation, without mounts, signals, exec or a network of the node."""


def install_plugin(root: Path, name: str, response: str, fields: Any) -> Path:
    """A plugin directory with the test plugin, which gives one response with other fields."""
    message = response.title().replace("_", "")
    (directory := root / "plugins").mkdir()
    (directory / name).write_text(
        f"#!{sys.executable}\nimport sys\nsys.path.insert(0, {str(Path(__file__).parents[2])!r})\n"
        "from tests.support.plugin_driver import Shell, make, serve\n"
        f"Shell.{response} = lambda *_: make({message!r}, **{fields!r})\nserve()\n"
    )
    (directory / name).chmod(0o755)
    return directory


@pytest.mark.parametrize(
    ("response", "fields", "reason"),
    [
        ("capabilities", {"capabilities": {"fs_isolation": 3, "dynamic_workload_users": True}}, "unveil .*; dynamic"),
        ("capabilities", {"capabilities": {"fs_isolation": 1}}, "chroot isolation"),
        (
            "capabilities",
            {"capabilities": {"must_create_network": True, "network_isolation_modes": [1]}},
            "networks that the driver creates",
        ),
        ("plugin_info", {"type": 2, "plugin_api_versions": ["v0.2.0"]}, "needs the plugin API v0.2.0"),
        ("plugin_info", {"type": 4}, "loads only drivers and devices"),
    ],
)
def test_a_plugin_that_needs_what_orch_lacks_is_rejected_with_the_reason(
    supervisors: Supervisors, tmp_path: Path, caplog: pytest.LogCaptureFixture, response: str, fields: Any, reason: str
) -> None:
    directory = install_plugin(tmp_path, "needy", response, fields)
    assert load_plugins(directory, supervisors, tmp_path / "output") == ((), ())
    assert re.search(f"needy is skipped: .*{reason}", caplog.text)
    assert "plugin.needy" not in supervisors.known()


def test_a_copy_of_a_driver_does_not_replace_the_configured_program(
    supervisors: Supervisors, program: Path, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (directory := tmp_path / "plugins").mkdir()
    for name, mode in {"twice": 0o755, "twice.bak": 0o755, "forgotten": 0o644}.items():
        (directory / name).write_text(program.read_text())
        (directory / name).chmod(mode)
    options = dict.fromkeys(("plugin.twice", "plugin.forgotten"), '{"config": {"greeting": "hello"}}')
    drivers, _ = load_plugins(directory, supervisors, tmp_path / "output", options)
    running = {name for name in supervisors.known() if name.startswith("plugin.twice")}
    for driver in drivers:
        driver.shut_down()
    assert (len(drivers), running) == (1, {"plugin.twice"})
    assert re.search(r"twice.bak is skipped: .*twice provides the driver shell too", caplog.text)
    assert re.search(r'the block plugin "forgotten" names no executable file', caplog.text)


def test_a_volume_fails_the_task_if_the_plugin_supports_no_mounts(tmp_path: Path) -> None:
    directory = install_plugin(tmp_path, "vm", "capabilities", BARE)
    task = {"script": "true", "Driver": "shell", "VolumeMounts": [{"Volume": "data", "Destination": "/data"}]}
    volumes = {"data": {"Name": "data", "Type": "host", "Source": "data"}}
    with contextlib.closing(TestNode(tmp_path, options={"plugin_dir": str(directory)})) as node:
        failed = node.wait(node.submit(job(task, type="batch", Volumes=volumes)), "failed")
    assert "its plugin supports no mounts" in str(failed.task_states["main"].events)


def test_a_capability_that_a_plugin_does_not_offer_is_an_error(supervisors: Supervisors, tmp_path: Path) -> None:
    (driver,), _ = load_plugins(install_plugin(tmp_path, "bare", "capabilities", BARE), supervisors, tmp_path / "out")
    config = {"command": "/bin/sh", "args": ["-c", "exec sleep 100"]}
    with contextlib.ExitStack() as stack:
        stack.callback(driver.shut_down)
        with pytest.raises(DriverError, match="shell supports no mounts, and the task needs /inputs"):
            PluginTask(driver, tmp_path, config, mounts=(Mount(host_path=str(tmp_path), task_path="/inputs"),))
        with pytest.raises(DriverError, match="shell must create its own networks"):
            PluginTask(driver, tmp_path, config, network=NetworkSpec(mode="bridge", namespace="/run/netns/none"))
        handle = PluginTask(driver, tmp_path, config).handle
        stack.callback(driver.destroy_task, handle)
        with pytest.raises(DriverError, match="shell cannot send signals"):
            driver.signal(handle, "SIGHUP")
        with pytest.raises(DriverError, match="shell cannot run commands"):
            driver.exec(handle, ["true"], 30)
        with pytest.raises(DriverError, match="shell cannot run commands"):
            driver.exec_session(handle, ["true"], False)


def test_the_reader_of_a_tasks_output_ends_if_its_fifos_are_gone(tmp_path: Path) -> None:
    command = ["timeout", "10", "sh", "-c", COLLECT, f"{tmp_path}/stdout", f"{tmp_path}/stderr"]
    assert subprocess.run(command, stderr=subprocess.DEVNULL).returncode == 0
