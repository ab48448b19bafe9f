"""The guide's examples meet the contract, and `orch.plugin` reports its users' errors."""

import re
import subprocess
import sys
import threading
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from msgspec import msgpack

import orch.plugin
from examples.plugins import test_plugins as examples
from orch.common.interfaces import NetworkSpec
from orch.drivers.plugin.config import complete
from orch.drivers.plugin.driver import PluginDriver
from orch.drivers.plugin.schema import make
from orch.model.errors import DriverError
from orch.plugin import Device, DeviceGroup, DevicePlugin, Fingerprint, PluginError, Statistic, TaskDriver
from orch.plugin.device_service import DeviceService
from orch.plugin.server import services_of
from orch.plugin.testing import _Node
from orch.plugin.values import config_spec, read_config
from tests.plugin.example_files import EXAMPLES
from tests.support.manual.examples import example
from tests.support.wait import wait_until


@pytest.fixture(scope="module")
def nice_node(tmp_path_factory):
    node = _Node(tmp_path_factory.mktemp("node"), EXAMPLES / "nice_driver.py")
    yield node
    node.process.close(stop=True)
    node.supervisors.quit_zygote()
    node.supervisors.close()


class TestDriver(examples.TestNiceDriver):
    @pytest.fixture
    def plugin_node(self, nice_node):
        """The tests share the plugin's process, whose start takes longer than most of the tests."""
        return nice_node

    def test_settings_reach_the_fingerprint_and_the_start(self, plugin_node, tmp_path):
        driver = PluginDriver(plugin_node.supervisors, plugin_node.process, {"min_niceness": 5})
        attributes = {"driver.nice": "1", "driver.nice.min_niceness": "5", "driver.nice.limits": "false"}
        assert driver.fingerprint().attributes == attributes
        with pytest.raises(DriverError, match="niceness must be at least 5") as final:
            self.running_type(driver, tmp_path, self.config("true"))
        with pytest.raises(DriverError, match="does not exist") as passing:
            self.running_type(driver, tmp_path, {"command": "nothing"})
        assert (final.value.recoverable, passing.value.recoverable) == (False, True)

    def test_a_driver_without_networks_does_not_fall_back_to_the_hosts(self, start):
        with pytest.raises(DriverError, match="nice cannot join a group's network"):
            start("true", network=NetworkSpec(mode="bridge", namespace="/run/netns/none"))

    def test_exec_sessions_take_input_report_errors_and_can_be_killed(self, start):
        running = start("exec sleep 100")
        session = running.driver.exec_session(running.handle, ["/bin/sh", "-c", "cat; echo err >&2; exit 5"], False)
        session.write(b"text")
        session.close_input()
        assert dict(session.output()) == {"stdout": b"text", "stderr": b"err\n"}
        assert session.wait() == 5
        missing = running.driver.exec_session(running.handle, ["/no/such/program"], False)
        assert list(missing.output()) == []
        with pytest.raises(DriverError, match='cannot run "/no/such/program"'):
            missing.wait()
        endless = running.driver.exec_session(running.handle, ["/bin/sh", "-c", "echo $$; exec sleep 100"], False)
        output = endless.output()
        process = Path("/proc", next(output)[1].decode().strip())
        endless.kill()
        assert list(output) == []
        wait_until(lambda: not process.exists(), "the command to end")
        for one in (session, missing, endless):
            one.close()


@pytest.mark.slow
class TestDevice(examples.TestScratchDisks):
    def test_a_false_attribute_and_a_unit_arrive(self, device):
        [group] = device.fingerprint()
        assert (group.attributes["wiped"].bool_, group.attributes["size"].unit) == (False, "MiB")
        entries = device.stats()["nvme0"]["Entries"]
        assert (entries.value, entries.unit) == (0, "files")


@dataclass
class Keys:
    text: str
    count: int = 1
    ratio: float | None = None
    names: list[str] = field(default_factory=list)
    labels: dict[str, str] = field(default_factory=dict)


def test_a_dataclass_describes_and_reads_a_config_block():
    def read(**given):
        return read_config(Keys, msgpack.encode(complete(make("Spec", **config_spec(Keys)), given)))

    assert read(text="a") == Keys("a")
    given = {"text": 5, "count": "2", "ratio": 1, "names": ["x"], "labels": [{"k": "v"}]}
    assert read(**given) == Keys("5", 2, 1.0, ["x"], {"k": "v"})
    with pytest.raises(PluginError, match='"count" in the config block is invalid'):
        read(text="a", count=1.5)


@dataclass
class Odd(DevicePlugin):
    name = "odd"
    path: Path = Path()
    fingerprint = reserve = None


@pytest.mark.parametrize(
    ("plugin", "problem"),
    [
        (Odd(), "takes a subclass of TaskDriver or DevicePlugin"),
        (Odd, "Odd.path has the type .*: use str, int"),
        (TaskDriver, "must define name, config_type, recover, start"),
    ],
)
def test_an_incomplete_plugin_is_told_what_it_lacks(plugin, problem):
    with pytest.raises(PluginError, match=problem):
        services_of(plugin)


def test_a_plugin_that_is_started_by_hand_says_where_it_belongs():
    done = subprocess.run([sys.executable, EXAMPLES / "scratch_device.py"], capture_output=True, text=True, timeout=120)
    assert done.returncode == 1 and "plugin_dir" in done.stderr


@pytest.mark.parametrize(("marker", "file"), [("NiceDriver", "nice_driver.py"), ("ScratchDisks", "scratch_device.py")])
def test_the_guide_shows_the_examples(marker, file):
    assert example("reference/plugins.md", f"class {marker}(") == (EXAMPLES / file).read_text()


def test_the_guide_names_every_public_name():
    page = (EXAMPLES.parents[1] / "docs/reference/plugins.md").read_text()
    assert set(orch.plugin.__all__) <= set(re.findall(r"`(\w+)", page))


class OneDead(DevicePlugin):
    name = "cards"
    reserve = None

    def fingerprint(self):
        return [DeviceGroup("acme", "gpu", "a1", [Device("0", "fell off the bus"), Device("1")])]

    def statistics(self, device_id):
        if device_id == "0":
            raise OSError("no such device")
        return {"GPU utilization": Statistic(97)}


def test_a_device_that_cannot_be_measured_leaves_the_statistics_of_the_others(capsys):
    stats = DeviceService(OneDead).calls()["Stats"]
    [group] = next(stats.handle(make(stats.request), threading.Event())).groups
    assert group.instance_stats["1"].summary.int_numerator_val.value == 97
    assert group.instance_stats["0"].summary.string_val.value == "no statistics: OSError: no such device"
    assert "GPU utilization" not in group.instance_stats["0"].stats.attributes
    assert "no such device" in capsys.readouterr().err


def test_an_unhealthy_driver_is_not_described_as_healthy():
    described = [Fingerprint(health).description for health in ("healthy", "unhealthy", "undetected")]
    assert described == ["Healthy", "Unhealthy", "Undetected"]
