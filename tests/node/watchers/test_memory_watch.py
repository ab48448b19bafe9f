"""Tasks on a node that cannot limit their memory."""

import sys

import pytest

from orch.model.allocs.termination import Reason, reason_of
from orch.model.nodes.node import Node
from orch.node.processes import cgroups
from orch.node.watchers.memory_watch import Use, choose_victim, lacks_memory_limits, pause_after_scan
from tests.support.node import TestNode, job
from tests.support.wait import wait_until


@pytest.mark.parametrize(
    ("uses", "victim"),
    [
        pytest.param([], None, id="no task"),
        pytest.param([Use(90, 10), Use(10, 50)], None, id="the node is just full"),
        pytest.param([Use(91, 10), Use(10, 50)], 0, id="the node is over"),
        pytest.param([Use(70, 60), Use(40, 10)], 1, id="the furthest over, not the largest"),
        pytest.param([Use(60, 60), Use(50, 60)], None, id="all are within their limits"),
        pytest.param([Use(50, 60), Use(61, 60)], 1, id="barely over its limit"),
    ],
)
def test_the_victim_on_a_node_of_100_bytes(uses, victim):
    assert choose_victim(uses, 100) == victim


@pytest.mark.parametrize(("spare_mb", "seconds"), [(-100, 0), (0, 0), (1024, 0.5), (1 << 20, 5)])
def test_scans_are_frequent_when_little_memory_is_spare(spare_mb, seconds):
    assert pause_after_scan(spare_mb << 20) == seconds


@pytest.mark.parametrize(("limits", "lacks"), [(None, False), ("cpu,memory", False), ("cpu,pids", True), ("", True)])
def test_only_a_node_without_a_memory_cgroup_is_watched(limits, lacks):
    attributes = {} if limits is None else {"driver.raw_exec.limits": limits}
    assert lacks_memory_limits(Node(attributes=attributes)) == lacks


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
def test_a_task_may_exceed_its_limit_until_the_node_is_full_and_the_furthest_over_is_killed(tmp_path, monkeypatch):
    monkeypatch.setattr(cgroups, "controllers", lambda *_: frozenset())
    monkeypatch.setattr(cgroups, "create", lambda *_, **__: ())
    node = TestNode(tmp_path, memory_total_mb=300)

    def holding(megabytes):
        code = f"import time; held = b'x' * ({megabytes} << 20); print('held', flush=True); time.sleep(300)"
        return node.submit(job({"script": f'{sys.executable} -S -c "{code}"; exit 1'}, type="batch"))

    try:
        node.client.fingerprint()
        node.client.watch_host(lambda: None)
        modest = holding(100)  # of 64 MiB
        wait_until(lambda: "held" in node.log(modest), "the first task's memory")
        assert reason_of(node.wait(holding(400), "failed")) is Reason.OOM
        assert node.client.runner(modest.id).running_tasks() == ("main",)
    finally:
        node.close()
