"""What the driver of a plugin makes of each response. A table of responses stands for the plugin's process."""

from types import SimpleNamespace
from unittest.mock import MagicMock

import grpc
import pytest

from orch.common.interfaces import (
    DriverNetwork,
    ExitResult,
    LogFiles,
    Mount,
    NetworkSpec,
    TaskConfig,
    TaskHandle,
    TaskStatus,
)
from orch.drivers.plugin import schema
from orch.drivers.plugin.driver import PluginDriver
from orch.drivers.plugin.load import load_plugins
from orch.drivers.plugin.process import MayPass, explain
from orch.model.errors import DriverError
from orch.model.values import SECOND
from tests.support.cases import cases

HANDLE = TaskHandle(driver="vm", id="a.main")
BRIDGED = {"network": NetworkSpec(mode="bridge", namespace="/run/netns/a")}
MOUNTED = {"mounts": (Mount(host_path="/srv", task_path="/data"),)}


class Plugin:
    """`responses` has the fields of each method's response, or its error."""

    def __init__(self, **responses):
        self.responses, self.calls = responses, []

    def introduce(self, settings):
        return "vm"

    def call(self, service, method, request, kind, timeout=None):
        self.calls.append((method, request))
        if isinstance(response := self.responses.get(method, {}), Exception):
            raise response
        return schema.make(kind, **response)

    first = call

    def stream(self, *_):
        return MagicMock()


@pytest.fixture
def driver_of(monkeypatch):
    def driver_of(capabilities=(), **responses):
        plugin = Plugin(Capabilities={"capabilities": dict(capabilities)}, **responses)
        monkeypatch.setattr(PluginDriver, "_stop_collector", lambda _, task: plugin.calls.append(("collector", task)))
        return PluginDriver(None, plugin)

    return driver_of


def start(driver, **fields):
    logs = LogFiles(folder="", name="main", disabled=True)
    return driver.start_task(TaskConfig(id=HANDLE.id, alloc_id="a", task_name="main", logs=logs, **fields))


@cases("capabilities, reason", remote=({"remote_tasks": True}, "remote tasks"), unknown=({"fs_isolation": 9}, "mode 9"))
def test_a_driver_that_needs_more_is_rejected(driver_of, capabilities, reason):
    with pytest.raises(DriverError, match=reason):
        driver_of(capabilities)


@cases("mode, is_isolated", image=(schema.IMAGE, True), none=(schema.NO_ISOLATION, False))
def test_only_a_driver_with_images_counts_as_isolated(driver_of, mode, is_isolated):
    assert driver_of({"fs_isolation": mode}).is_isolated == is_isolated


@cases(
    "health, detected, healthy",
    undetected=(schema.UNDETECTED, False, False),
    unhealthy=(schema.UNHEALTHY, True, False),
    healthy=(schema.HEALTHY, True, True),
)
def test_a_fingerprint(driver_of, health, detected, healthy):
    attributes = {"memory": {"int_val": 8, "unit": "GiB"}, "kvm": {"bool_val": False}}
    info = driver_of(Fingerprint={"health": health, "attributes": attributes}).fingerprint()
    assert (info.detected, info.healthy) == (detected, healthy)
    assert info.attributes == {"memory": "8GiB", "kvm": "false", **({"driver.vm": "1"} if detected else {})}


@cases(
    "capabilities, fields",
    the_groups_network=({"network_isolation_modes": [schema.GROUP_NETWORK]}, BRIDGED),
    mounts_into_an_image=({"fs_isolation": schema.IMAGE}, MOUNTED),
    paths_of_the_host_without_mounts=({"mount_configs": schema.NO_MOUNTS}, MOUNTED),
)
def test_a_task_starts_with(driver_of, capabilities, fields):
    assert start(driver_of(capabilities), **fields).id == HANDLE.id


def test_a_bridged_task_never_starts_on_the_hosts_network(driver_of):
    with pytest.raises(DriverError, match="cannot join a group's network"):
        start(driver_of({"network_isolation_modes": [schema.HOST_NETWORK]}), **BRIDGED)


@cases(
    "response, recoverable",
    retry=({"result": schema.RETRY}, True),
    fatal=({"result": 2}, False),
    error_that_may_pass=(MayPass("busy"), True),
    exited_plugin=(DriverError("gone", recoverable=True), True),
    other_error=(DriverError("no image"), False),
)
def test_a_failed_start_ends_the_reader_of_its_output(driver_of, response, recoverable):
    driver = driver_of(StartTask=response)
    with pytest.raises(DriverError) as caught:
        start(driver)
    assert (caught.value.recoverable, driver._plugin.calls[-1]) == (recoverable, ("collector", HANDLE.id))


@cases(
    "trailers, kind",
    marked=([(schema.STATUS_DETAILS, schema.recoverable_status("busy"))], MayPass),
    plain=(None, DriverError),
)
def test_a_plugin_marks_an_error_that_may_pass(trailers, kind):
    call = MagicMock(grpc.Call, code=lambda: grpc.StatusCode.UNKNOWN, details=lambda: "busy")
    call.trailing_metadata.return_value = trailers
    error = explain("vm", "StartTask", call)
    assert (type(error), str(error), error.recoverable) == (kind, "busy", False)


@cases(
    "is_gone, timeout, message",
    at_once=(False, 3600, "no shell"),
    at_the_deadline=(False, 0, "took longer than 0 s"),
    exited_plugin=(True, 0, "no shell"),
)
def test_the_error_of_a_command(driver_of, is_gone, timeout, message):
    driver = driver_of({"exec": True}, ExecTask=DriverError("no shell", recoverable=is_gone))
    with pytest.raises(DriverError, match=message):
        driver.exec(HANDLE, ["sh"], timeout)


def test_an_exited_task_has_its_times_and_its_result(driver_of):
    times = {"started_at": {"seconds": 1, "nanos": 2}, "completed_at": {"seconds": 3, "nanos": 4}}
    driver = driver_of(InspectTask={"task": {"state": schema.EXITED, "result": {"exit_code": 7}, **times}})
    assert driver.inspect(HANDLE) == TaskStatus(
        state="exited", started_at=SECOND + 2, finished_at=3 * SECOND + 4, exit=ExitResult(exit_code=7)
    )


@cases(
    "inspected, signals",
    running=({"task": {"state": schema.RUNNING}}, ["SIGKILL"]),
    exited=({"task": {"state": schema.EXITED}}, []),
    unknown=(DriverError("no such task"), []),
)
def test_a_task_is_killed_before_it_is_destroyed(driver_of, inspected, signals):
    driver = driver_of(InspectTask=inspected)
    driver.destroy_task(HANDLE)
    calls = driver._plugin.calls
    assert [request.signal for method, request in calls if method == "StopTask"] == signals
    assert [method for method, _ in calls[-2:]] == ["DestroyTask", "collector"]


@cases("options, args", block=({}, ["block"]), node_option=({"plugin.vm": '{"args": ["option"]}'}, ["option"]))
def test_a_plugin_gets_the_arguments_of_its(tmp_path, monkeypatch, options, args):
    started = []

    def launch(supervisors, program, output, args):
        started.append(list(args))
        return MagicMock(call=lambda *_: SimpleNamespace(type=0))

    (tmp_path / "vm").touch(0o755)
    (tmp_path / "settings.hcl").write_text('plugin "vm" {\n  args = ["block"]\n}\n')
    monkeypatch.setattr("orch.drivers.plugin.load.PluginProcess", launch)
    load_plugins(tmp_path, None, tmp_path / "output", options)
    assert started == [args]


def test_a_missing_directory_has_no_plugins(tmp_path):
    assert load_plugins(tmp_path / "missing", None, tmp_path / "output") == ((), ())


def test_a_task_has_the_address_that_its_plugin_reports(driver_of):
    own = {"addr": "192.0.2.7", "auto_advertise": True, "port_map": {"http": 80}}
    expected = DriverNetwork(ip="192.0.2.7", auto_advertise=True, port_map={"http": 80})
    assert start(driver_of(StartTask={"network_override": own})).network == expected
    assert start(driver_of()).network is None
