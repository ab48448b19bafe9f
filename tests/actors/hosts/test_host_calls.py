"""What a call on another host checks there, and what a survey finds. The call runs in this process instead of Ray."""

import importlib
import os
import sys
from types import SimpleNamespace

import pytest
import ray

from orch.actors.hosts import host_calls, survey
from orch.actors.supervisor import Host
from orch.common.ledger import groups
from orch.model.errors import DriverError
from orch.model.nodes.device_limits import NVIDIA, DeviceLimit
from orch.model.nodes.node import DeviceGroup, DeviceInstance
from tests.support.cases import cases

HOST = Host("node:1", "1", "id-1")


@pytest.fixture
def guarded(monkeypatch):
    function = host_calls._remote_call()._function
    remote = SimpleNamespace(options=lambda **_: SimpleNamespace(remote=function))
    monkeypatch.setattr(host_calls, "_remote_call", lambda: remote)
    monkeypatch.setattr(host_calls, "_pinned", lambda _: {})
    monkeypatch.setattr(ray, "wait", lambda pending, **_: (pending, []))
    monkeypatch.setattr(ray, "get", lambda result: result)
    return function


def test_a_replaced_installation_is_noticed_before_the_call_is_unpickled(guarded, monkeypatch):
    monkeypatch.setattr(importlib.import_module("orch.common.installation"), "exit_if_replaced", sys.exit)
    with pytest.raises(SystemExit):
        guarded(b"no pickle", False)


def test_only_a_survey_runs_on_a_host_without_orch(guarded, monkeypatch):
    for name in ("orch.common.installation", "orch.actors.hosts.survey"):
        monkeypatch.setitem(sys.modules, name, None)
    found = survey.survey([HOST])
    assert "host 1 has orch from an earlier release" in found.invalid[HOST]
    with pytest.raises(ImportError):
        host_calls.try_on_hosts([(HOST, abs, (-1,))])


def fail():
    raise DriverError("the driver has crashed")


def card():
    return [DeviceGroup(vendor="nvidia", type="gpu", instances=(DeviceInstance(id="GPU-1", locality={"Index": 0}),))]


@cases(
    "resources, fingerprint, limits, cores, expected",
    a_worker=({"CPU": 2}, list, (), {0, 1}, {}),
    the_head=({"CPU": 2, groups.HEAD: 1}, list, (), {0, 1}, {"head": "1"}),
    a_card_that_ray_lacks=({"CPU": 2}, card, (), {0, 1}, {"withheld": "--num-gpus=0"}),
    a_card_that_the_node_lacks_too=({"CPU": 2}, card, (DeviceLimit(NVIDIA, ()),), {0, 1}, {}),
    a_failing_driver=({"CPU": 2}, fail, (), {0, 1}, {}),
    fewer_cores=({"CPU": 1}, list, (), {0}, {"withheld": "a CPU affinity mask"}),
)
def test_the_survey_of(monkeypatch, resources, fingerprint, limits, cores, expected):
    monkeypatch.setattr(ray, "is_initialized", lambda: True)
    monkeypatch.setattr(survey.ray_internals, "system_config", dict)
    monkeypatch.setattr(groups, "HostGroups", lambda: SimpleNamespace(node_id="own"))
    monkeypatch.setattr(groups, "node_record", {"own": {"Resources": resources}}.__getitem__)
    monkeypatch.setattr("orch.devices.nvidia.NvidiaDevice", lambda: SimpleNamespace(fingerprint=fingerprint))
    monkeypatch.setattr("orch.actors.hosts.device_limits.limits_of_this_host", lambda: limits)
    monkeypatch.setattr("orch.devices.fingerprint.allowed_cores", lambda _: {0, 1})
    monkeypatch.setattr(survey, "sys", SimpleNamespace(platform="linux"))
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: cores, raising=False)
    settings = survey._ray_settings()
    assert {name: settings[name] for name in ("head", "withheld") if name in settings} == expected
