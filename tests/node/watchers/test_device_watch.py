"""Tasks whose devices become unhealthy."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from orch.common.interfaces import DeviceReservation
from orch.common.interfaces.drivers import Described
from orch.model.allocs.alloc import Allocation
from orch.model.errors import DriverError
from orch.model.jobs.resources import AllocatedDevice, AllocatedResources, TaskResources
from orch.model.nodes.node import DeviceGroup, DeviceInstance
from orch.node.describe import probe_devices
from orch.node.watchers.device_watch import DeviceWatch
from orch.node.watchers.gpu_idle import IdleWatch
from tests.support.cases import cases
from tests.support.node import TestNode, job


class Gpus:
    """A device plugin whose GPUs a test can make unhealthy. `health` maps a GPU id to its error."""

    name = "acme"

    def __init__(self) -> None:
        self.health = {"g1": "", "g2": ""}
        self.is_silent = False

    def fingerprint(self) -> tuple[DeviceGroup, ...]:
        if self.is_silent:
            raise DriverError("the plugin is gone")
        found = tuple(
            DeviceInstance(id=name, healthy=not problem, health_description=problem)
            for name, problem in self.health.items()
        )
        return (DeviceGroup(vendor="acme", type="gpu", name="a1", instances=found),)

    def provides(self, vendor: str, type: str) -> bool:
        return (vendor, type) == ("acme", "gpu")

    def reserve(self, device_ids: Sequence[str]) -> DeviceReservation:
        return DeviceReservation(env={"GPU": ",".join(device_ids)})

    def stats(self) -> Mapping[str, Mapping[str, Any]]:
        return {}


def holding(node: TestNode, device: str) -> Allocation:
    """A running task that holds a GPU."""
    service = job({"script": "echo $GPU; exec sleep 1000"})
    alloc = node.place(service)
    held = AllocatedDevice(vendor="acme", type="gpu", name="a1", device_ids=(device,))
    resources = replace(
        alloc.allocated_resources or AllocatedResources(), tasks={"main": TaskResources(devices=(held,))}
    )
    alloc = node.run(replace(alloc, allocated_resources=resources), service)
    node.wait(alloc, "running")
    return alloc


def test_a_task_fails_after_two_consecutive_failed_device_health_checks(tmp_path: Path) -> None:
    node = TestNode(tmp_path)
    gpus = Gpus()
    object.__setattr__(node.client._shared, "devices", (gpus,))
    watch = DeviceWatch(lambda: [node.client.runner(alloc.id) for alloc in node.client.allocs()])

    def poll() -> None:
        watch.look(*probe_devices(node.client._shared))

    try:
        first, second = holding(node, "g1"), holding(node, "g2")
        gpus.health["g1"] = "3 uncorrected memory errors"
        poll()
        gpus.health["g1"] = ""  # the error was transient
        poll()
        gpus.is_silent = True  # a plugin that does not respond is no evidence of device failure
        poll()
        poll()
        gpus.is_silent = False
        gpus.health["g1"] = "3 uncorrected memory errors"
        poll()
        assert node.client.runner(first.id).running_tasks() == ("main",)
        poll()
        failed = node.wait(first, "failed")
        messages = [event.display_message for event in failed.task_states["main"].events]
        assert "device acme/gpu/a1 g1: 3 uncorrected memory errors" in messages
        assert node.client.runner(second.id).running_tasks() == ("main",)
        del gpus.health["g2"]
        poll()
        poll()
        failed = node.wait(second, "failed")
        assert "it is gone" in "".join(event.display_message for event in failed.task_states["main"].events)
    finally:
        node.close()


class Cards(Gpus):
    """Devices of another kind, whose IDs are those of the GPUs."""

    def __init__(self, vendor: str, type: str, problem: str = "", percent: int = 0) -> None:
        self.name, self.kind, self.percent = f"{vendor}-{type}", (vendor, type), percent
        self.health, self.is_silent = {"g1": problem}, False

    def fingerprint(self) -> tuple[DeviceGroup, ...]:
        return tuple(replace(group, vendor=self.kind[0], type=self.kind[1]) for group in super().fingerprint())

    def provides(self, vendor: str, type: str) -> bool:
        return (vendor, type) == self.kind

    def stats(self) -> Mapping[str, Mapping[str, Any]]:
        return {"g1": {"GPU utilization": self.percent}}


def has_device_failure(node: TestNode, alloc: Allocation, plugins: Sequence[Gpus]) -> bool:
    """After two health checks of a new node agent with these plugins."""
    runner = node.client.runner(alloc.id)
    for shared in (node.client._shared, runner.context.shared):
        object.__setattr__(shared, "devices", tuple(plugins))
    watch = DeviceWatch(lambda: [runner])
    for _ in range(2):
        watch.look(*probe_devices(node.client._shared))
    return any("device acme/gpu" in event.display_message for event in runner.state.tasks["main"].events)


@pytest.fixture
def node(tmp_path: Path) -> Iterator[TestNode]:
    made = TestNode(tmp_path)
    object.__setattr__(made.client._shared, "devices", (Gpus(),))
    yield made
    made.close()


def test_a_failed_device_of_another_type_with_the_same_id_fails_no_task(node: TestNode) -> None:
    alloc = holding(node, "g1")
    assert not has_device_failure(node, alloc, [Gpus(), Cards("acme", "fpga", "overheated")])
    assert has_device_failure(node, alloc, [Cards("acme", "gpu", "overheated"), Cards("acme", "fpga")])


def test_a_plugin_that_has_not_responded_since_the_agents_start_fails_no_task(node: TestNode) -> None:
    alloc = holding(node, "g1")
    unknown = Cards("", "")  # an external plugin learns its kinds of devices from its first fingerprint
    unknown.is_silent = True
    assert not has_device_failure(node, alloc, [unknown])
    assert not has_device_failure(node, alloc, [])  # the plugin was skipped at load
    empty = Gpus()
    empty.health = {}
    assert has_device_failure(node, alloc, [empty])


@pytest.mark.parametrize("other", [("other", "gpu"), ("acme", "gpu")], ids=["another vendor", "a replaced plugin"])
def test_a_gpus_utilization_comes_from_the_plugin_that_provides_the_gpu(other: tuple[str, str]) -> None:
    watch = IdleWatch([Cards("acme", "gpu", percent=97), Cards(*other)], list)
    assert watch._measure({("acme", "gpu"), other})["acme", "gpu", "g1"] == 97


def test_a_device_is_gone_if_its_plugin_no_longer_provides_a_kind_that_it_has_listed(node):
    runner = node.client.runner(holding(node, "g1").id)
    object.__setattr__(runner.context.shared, "devices", ())
    watch = DeviceWatch(lambda: [runner])
    for groups in (Gpus().fingerprint(), (), ()):
        watch.look(groups, ())
    assert any("g1: it is gone" in event.display_message for event in runner.state.tasks["main"].events)


@cases(
    "sample, percent",
    described_percentage=(Described(value=3.0), [3]),
    fraction=(Described(value=3.0, total=4.0), []),
    text=("idle", []),
)
def test_the_utilization_of_a(sample, percent):
    watch = IdleWatch([Cards("acme", "gpu", percent=sample)], list)
    assert list(watch._measure({("acme", "gpu"), ("without a plugin", "gpu")}).values()) == percent
