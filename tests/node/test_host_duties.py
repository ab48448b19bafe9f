"""What a node says of its drivers and health checks, and when it releases a volume."""

from contextlib import closing

import pytest

from orch.drivers.mock import MockDriver
from orch.model.errors import SystemFailure
from orch.model.nodes.isolation import isolation_attribute
from orch.node import operations
from orch.node.csi.volumes import StorageVolumes
from orch.node.host.host_checks import HostCheck
from orch.node.node_health import NodeHealth
from tests.node.mock_node import exit_task, mock_job, outcome, start
from tests.node.mock_node import node as node
from tests.support.cases import cases
from tests.support.wait import wait_until


@cases("is_isolated, attribute", isolated=(True, "1"), unisolated=(False, "0"))
def test_a_node_declares_whether_a_driver_isolates_its_tasks(node, monkeypatch, is_isolated, attribute):
    monkeypatch.setattr(MockDriver, "is_isolated", is_isolated)
    assert node.client.fingerprint().attributes[isolation_attribute("mock_driver")] == attribute


def test_a_check_that_passes_again_leaves_the_nodes_record(node, tmp_path):
    changes, command = [], ("/bin/sh", "-c", f"test -e {tmp_path}/repaired")
    check = HostCheck(name="fabric", command=command, interval=0.01, timeout=600, failures=1)

    def failing():
        return list(health.added_to(node.client.node).failing_checks)

    with closing(NodeHealth(node.client, [check], lambda _: [], lambda: changes.append(failing()))) as health:
        health.start()
        wait_until(lambda: changes, "the failure")
        (tmp_path / "repaired").touch()
        wait_until(lambda: len(changes) > 1, "the recovery")
    assert (changes[0], changes[-1]) == (["fabric"], [])


def test_a_volume_is_released_only_after_its_allocations_end(node, monkeypatch):
    runner, released = start(node, mock_job()), []
    monkeypatch.setattr(operations, "RELEASE_TIMEOUT", 0)
    monkeypatch.setattr(StorageVolumes, "release", lambda _, *volume: released.append(volume))
    release = operations.Operations(node.client).release_volume
    with pytest.raises(SystemFailure, match="still runs"):
        release(runner.alloc.id, "team", "data")
    exit_task(runner)
    outcome(runner)
    for alloc_id in (runner.alloc.id, "collected"):
        release(alloc_id, "team", "data")
    assert released == [(runner.alloc.id, "team", "data"), ("collected", "team", "data")]
