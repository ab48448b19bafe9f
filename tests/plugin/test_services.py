"""What a plugin's services respond to each call of the protocol, without a process between the two."""

import signal
import threading
from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from msgspec import msgpack

from orch.drivers.plugin import schema
from orch.drivers.plugin.schema import make
from orch.plugin import (
    Command,
    Device,
    DeviceFile,
    DeviceGroup,
    DevicePlugin,
    Exit,
    Fingerprint,
    Mount,
    PluginError,
    Quantity,
    Reservation,
    RunningTask,
    Statistic,
    Task,
    TaskDriver,
    Usage,
    calls,
    commands,
    driver_service,
)
from orch.plugin.server import services_of
from tests.support.cases import cases


@dataclass
class Config:
    ignores: bool = False


class Simulated(RunningTask):
    def __init__(self, task, state):
        self.task, self.state, self.history = task, state, []
        self.exit, self.exited, self.used = None, threading.Event(), Usage(5.0, 4096)

    def end(self, result):
        self.exit = result
        self.exited.set()

    def wait(self):
        self.exited.wait()
        if isinstance(self.exit, Exception):
            raise self.exit
        return self.exit

    def signal(self, number):
        self.history.append(signal.Signals(number).name)
        if number == signal.SIGKILL or not self.task.config.ignores:
            self.end(Exit(128 + number, number))

    def usage(self):
        return self.used

    def exec_command(self, argv, tty):
        return Command(argv, {"TTY": str(tty)}, Path("/usr"))

    def destroy(self):
        self.history.append("destroyed")


class Client:
    """Calls the services of a plugin class as a node does. `tasks` are those that the plugin has made."""

    def __init__(self, kind):
        self.calls = {name: call for service in services_of(kind).values() for name, call in service.items()}
        self.tasks, self.gone = getattr(kind, "tasks", []), threading.Event()
        self.ask("SetConfig")

    def ask(self, method, **fields):
        call = self.calls[method]
        return call.handle(make(call.request, **fields), self.gone)

    def start(self, config=None, **fields):
        task = {"id": "t", "msgpack_driver_config": msgpack.encode(config), **fields}
        return self.ask("StartTask", task=task).handle


def driver(state=None, found=None, **attributes):
    class Simulating(TaskDriver):
        name, config_type = "sim", Config

        def fingerprint(self):
            return found or super().fingerprint()

        def start(self, task):
            return self.recover(task, state or {"pid": 7})

        def recover(self, task, state):
            self.tasks.append(Simulated(task, state))
            return self.tasks[-1]

    return Client(type("Driver", (Simulating,), {"tasks": [], **attributes}))


def test_a_plugin_gets_every_field_of_a_task_at_its_start_and_at_its_recovery():
    first, second = driver(), driver()
    handle = first.start(
        {"ignores": True},
        name="web",
        alloc_id="a",
        env={"A": "job", "B": "job"},
        device_env={"B": "device"},
        user="nobody",
        alloc_dir="/a",
        stdout_path="/out",
        stderr_path="/err",
        resources={"allocated_resources": {"cpu": {"cpu_shares": 100}, "memory": {"memory_mb": 64}}},
        mounts=[{"host_path": "/host", "task_path": "/task", "readonly": True}],
        devices=[{"host_path": "/dev/host", "task_path": "/dev/task", "cgroup_permissions": "r"}],
        network_isolation_spec={"path": "/netns"},
    )
    expected = Task(
        id="t",
        name="web",
        alloc_id="a",
        config=Config(ignores=True),
        env={"A": "job", "B": "device"},
        user="nobody",
        directory=Path("/a/web"),
        shared_directory=Path("/a/alloc"),
        stdout=Path("/out"),
        stderr=Path("/err"),
        cpu_mhz=100,
        memory_mb=64,
        mounts=(Mount("/host", "/task", True),),
        device_files=(DeviceFile("/dev/host", "/dev/task", "r"),),
        network_namespace="/netns",
    )
    for client in (first, second, second):
        client.ask("RecoverTask", handle=handle)
        assert [(one.task, one.state) for one in client.tasks] == [(expected, {"pid": 7})]
    before, after = (client.ask("InspectTask", task_id="t").task for client in (first, second))
    assert before == after and (after.state, after.started_at.seconds > 0) == (schema.RUNNING, True)


@cases(
    "attributes, expected",
    plain=({}, (schema.NO_ISOLATION, schema.NO_MOUNTS, [schema.HOST_NETWORK])),
    isolated=({"is_isolated": True}, (schema.IMAGE, schema.ANY_MOUNTS, [schema.HOST_NETWORK])),
    networks=({"joins_networks": True}, (schema.NO_ISOLATION, schema.NO_MOUNTS, [0, schema.GROUP_NETWORK])),
)
def test_capabilities(attributes, expected):
    able = driver(**attributes).ask("Capabilities").capabilities
    assert (able.fs_isolation, able.mount_configs, list(able.network_isolation_modes)) == expected


@cases(
    "health, code, names",
    healthy=("healthy", schema.HEALTHY, {"driver.sim", "driver.sim.version"}),
    unhealthy=("unhealthy", schema.UNHEALTHY, {"driver.sim", "driver.sim.version"}),
    undetected=("undetected", schema.UNDETECTED, set()),
)
def test_fingerprint(health, code, names):
    found = next(driver(found=Fingerprint(health, "why", {"version": 2})).ask("Fingerprint"))
    assert (found.health, found.health_description, set(found.attributes)) == (code, "why", names)


@cases(
    "config, name, history",
    default_signal=({}, "", ["SIGINT"]),
    short_name=({}, "term", ["SIGTERM"]),
    task_that_ignores_the_signal=({"ignores": True}, "SIGHUP", ["SIGHUP", "SIGKILL"]),
)
def test_a_stop_with_a(config, name, history):
    client = driver()
    client.start(config)
    for _ in range(2):
        client.ask("StopTask", task_id="t", signal=name, timeout={"seconds": 0 if config else 120})
    assert client.tasks[0].history == history
    assert client.ask("WaitTask", task_id="t").result.signal == signal.Signals[history[-1]]


@cases(
    "end, result, error",
    exit=(Exit(137, 9, True), {"exit_code": 137, "signal": 9, "oom_killed": True}, ""),
    failed_wait=(OSError("lost"), {"exit_code": -1}, "lost"),
)
def test_an_ended_task_has_a_result_and_takes_no_signal_or_command(end, result, error):
    client = driver()
    client.start()
    client.tasks[0].end(end)
    assert client.ask("WaitTask", task_id="t") == make("Waited", result=result, err=error)
    status = client.ask("InspectTask", task_id="t").task
    assert (status.state, status.result) == (schema.EXITED, make("ExitResult", **result))
    assert status.completed_at.seconds >= status.started_at.seconds
    assert list(client.ask("TaskStats", task_id="t")) == []
    for method in ("SignalTask", "ExecTask"):
        with pytest.raises(PluginError, match="not running"):
            client.ask(method, task_id="t")
    client.ask("DestroyTask", task_id="t")
    assert client.tasks[0].history == ["destroyed"]


def test_a_running_task_is_destroyed_only_by_force_or_by_a_second_start():
    client = driver()
    client.start()
    with pytest.raises(PluginError, match="still running"):
        client.ask("DestroyTask", task_id="t")
    client.start()
    client.ask("DestroyTask", task_id="t", force=True)
    assert [task.history for task in client.tasks] == [["SIGKILL", "destroyed"]] * 2
    with pytest.raises(PluginError, match="task not found for given id"):
        client.ask("InspectTask", task_id="t")


def test_a_task_whose_state_cannot_be_stored_is_not_left_running():
    client = driver(state={"file": object()})
    with pytest.raises(PluginError, match="state must be a mapping of JSON data"):
        client.start()
    assert client.tasks[0].history == ["SIGKILL", "destroyed"]


def test_an_unknown_signal_and_an_abandoned_wait_are_errors(monkeypatch):
    monkeypatch.setattr(driver_service, "CALLER_POLL", 0)
    client = driver()
    client.start()
    with pytest.raises(PluginError, match='invalid signal "SIGNONE"'):
        client.ask("SignalTask", task_id="t", signal="SIGNONE")
    client.gone.set()
    with pytest.raises(PluginError, match="cancelled"):
        client.ask("WaitTask", task_id="t")


def test_statistics_have_the_share_of_a_core_since_the_previous_sample(monkeypatch):
    monkeypatch.setattr(driver_service, "time", SimpleNamespace(monotonic=iter((10, 14, 16)).__next__))
    monkeypatch.setattr(calls, "MIN_INTERVAL", 0)
    client = driver()
    client.start()
    task, stream, seen = client.tasks[0], client.ask("TaskStats", task_id="t"), []
    for seconds in (5, 7, 10):
        task.used = replace(task.used, cpu_seconds=seconds)
        usage = next(stream).stats.agg_resource_usage
        seen.append((usage.cpu.percent, usage.memory.rss, usage.memory.usage))
    assert seen == [(0, 4096, 4096), (50, 4096, 4096), (150, 4096, 4096)]
    client.gone.set()
    assert list(stream) == []


@cases(
    "script, fields",
    environment=("echo $TTY; pwd >&2; exit 3", {"stdout": b"False\n", "stderr": b"/usr\n", "result": {"exit_code": 3}}),
    no_input=("read line", {"result": {"exit_code": 1}}),
    killed=("kill -TERM $$", {"result": {"exit_code": 143, "signal": 15}}),
    long_output=("echo 123456; echo 789", {"stdout": b"123456\n7", "result": {}}),
)
def test_a_short_command(monkeypatch, script, fields):
    monkeypatch.setattr(commands, "MAX_COLLECTED", 8)
    client = driver()
    client.start()
    done = client.ask("ExecTask", task_id="t", command=["/bin/sh", "-c", script], timeout={"seconds": 120})
    assert done == make("Executed", **fields)


def test_a_command_is_killed_at_its_timeout():
    with pytest.raises(PluginError, match=r"longer than 0\.01 s"):
        commands.collect(Command(["sleep", "3600"]), 0.01)


def test_a_command_with_a_terminal_gets_its_size_and_the_end_of_its_input():
    client = driver()
    client.start()
    script = "/bin/cat >/dev/null; /bin/stty size </dev/tty; echo $TTY"
    requests = [
        {"setup": {"task_id": "t", "command": ["/bin/sh", "-c", script], "tty": True}},
        {"tty_size": {"height": 30, "width": 90}},
        {"stdin": {"close": True}},
    ]
    stream = iter([make("ExecInput", **one) for one in requests])
    *output, last = client.calls["ExecTaskStreaming"].handle(stream, client.gone)
    assert b"".join(one.stdout.data for one in output).endswith(b"30 90\r\nTrue\r\n")
    assert last == make("ExecOutput", exited=True, result={})


class Cards(DevicePlugin):
    name, version = "cards", "1.2"

    def fingerprint(self):
        attributes = {"ecc": False, "cores": 4, "clock": 1.5, "model": "x", "memory": Quantity(8, "GiB")}
        return [DeviceGroup("acme", "gpu", "a1", [Device("0", "too hot"), Device("1")], attributes)]

    def reserve(self, device_ids):
        mounts, files = [Mount("/host", "/task", True)], [DeviceFile("/dev/host", "/dev/task", "r")]
        return Reservation({"CARDS": ",".join(device_ids)}, mounts, files)

    def statistics(self, device_id):
        values = {"Memory": Statistic(2, 8.0, "GiB", "in use"), "Idle": Statistic(False)}
        return values if device_id == "1" else {}


def test_a_device_plugin_describes_itself_and_its_devices():
    client = Client(Cards)
    info = client.ask("PluginInfo")
    assert (info.name, info.plugin_version, info.type) == ("cards", "1.2", schema.DEVICE_TYPE)
    attributes = {
        "ecc": {"bool_val": False},
        "cores": {"int_val": 4},
        "clock": {"float_val": 1.5},
        "model": {"string_val": "x"},
        "memory": {"int_val": 8, "unit": "GiB"},
    }
    devices = [{"id": "0", "health_description": "too hot"}, {"id": "1", "healthy": True}]
    group = {"vendor": "acme", "device_type": "gpu", "device_name": "a1", "devices": devices, "attributes": attributes}
    assert next(client.ask("Fingerprint")) == make("Devices", device_group=[group])


def test_a_reservation_has_the_plugins_variables_mounts_and_files():
    assert Client(Cards).ask("Reserve", device_ids=["1", "0"]).container_res == make(
        "Reservation",
        envs={"CARDS": "1,0"},
        mounts=[{"host_path": "/host", "task_path": "/task", "readonly": True}],
        devices=[{"host_path": "/dev/host", "task_path": "/dev/task", "permissions": "r"}],
    )


def test_the_first_statistic_of_a_device_is_its_summary():
    [group] = next(Client(Cards).ask("Stats")).groups
    assert (group.vendor, group.type, group.name, list(group.instance_stats)) == ("acme", "gpu", "a1", ["1"])
    stats = group.instance_stats["1"]
    fraction = {"float_numerator_val": {"value": 2}, "float_denominator_val": {"value": 8}}
    assert stats.summary == make("Stat", **fraction, unit="GiB", desc="in use")
    assert stats.stats.attributes["Idle"] == make("Stat", bool_val={"value": False})
