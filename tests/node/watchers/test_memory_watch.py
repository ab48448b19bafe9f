"""Tasks on a node that cannot limit their memory."""

import sys

import pytest

from orch.common.platform.own_cgroups import Memory, cgroup_memory
from orch.model.allocs.termination import Reason, reason_of
from orch.model.nodes.node import Node
from orch.model.util.sizes import MIB
from orch.node.processes import cgroups
from orch.node.watchers import memory_watch
from orch.node.watchers.memory_watch import Use, choose_victim, headroom, lacks_memory_limits, pause_after_scan
from tests.support.node import TestNode, job
from tests.support.sysfs_files import write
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


@pytest.mark.parametrize(("used_mb", "victim"), [(612, None), (613, 0)])
def test_a_task_far_over_its_limit_is_the_victim_also_where_rays_work_fills_the_pod(used_mb, victim):
    assert choose_victim([Use(used_mb * MIB, 100 * MIB)], 8000 * MIB) == victim


@pytest.mark.parametrize(("pod_mb", "spare_mb"), [((2000, 700), 88), ((2000, 600), -12), ((1 << 40, 1 << 40), 3688)])
def test_the_tightest_limit_sets_the_headroom(pod_mb, spare_mb):
    memories = [Memory(limit * MIB, available * MIB) for limit, available in ((16_000, 5000), pod_mb)]
    assert headroom(memories) == spare_mb * MIB


V1 = {
    "proc/self/cgroup": "4:memory:/pod",
    "sys/fs/cgroup/memory/pod/memory.limit_in_bytes": "1000",
    "sys/fs/cgroup/memory/pod/memory.usage_in_bytes": "900",
    "sys/fs/cgroup/memory/pod/memory.stat": "active_file 1\ntotal_active_file 20\ntotal_inactive_file 30",
}
V2 = {
    "proc/self/cgroup": "0::/pod/ray",
    "sys/fs/cgroup/cgroup.controllers": "memory",
    "sys/fs/cgroup/pod/ray/memory.max": "max",
    "sys/fs/cgroup/pod/ray/memory.current": "800",
    "sys/fs/cgroup/pod/memory.max": "1000",
    "sys/fs/cgroup/pod/memory.current": "900",
    "sys/fs/cgroup/pod/memory.stat": "shmem 400\nactive_file 20\ninactive_file 30",
}


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
@pytest.mark.parametrize("files", [V1, V2])
def test_cached_files_are_available_memory_of_a_pod(tmp_path, files):
    write(tmp_path, files)
    assert list(cgroup_memory(tmp_path)) == [Memory(1000, 150)]


@pytest.mark.parametrize(("spare_mb", "seconds"), [(-100, 0), (0, 0), (1024, 0.5), (1 << 20, 5)])
def test_scans_are_frequent_when_little_memory_is_spare(spare_mb, seconds):
    assert pause_after_scan(spare_mb << 20) == seconds


@pytest.mark.parametrize(("limits", "lacks"), [(None, False), ("cpu,memory", False), ("cpu,pids", True), ("", True)])
def test_only_a_node_without_a_memory_cgroup_is_watched(limits, lacks):
    attributes = {} if limits is None else {"driver.raw_exec.limits": limits}
    assert lacks_memory_limits(Node(attributes=attributes)) == lacks


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
def test_a_task_may_exceed_its_limit_until_the_host_is_full_and_the_furthest_over_is_killed(tmp_path, monkeypatch):
    monkeypatch.setattr(cgroups, "controllers", lambda *_: frozenset())
    monkeypatch.setattr(cgroups, "create", lambda *_, **__: ())
    available_mb, readings = [1000], []

    def memories():
        readings.append(available_mb[0])
        return [Memory(2000 * MIB, available_mb[0] * MIB)]

    monkeypatch.setattr(memory_watch, "_memories", memories, raising=False)
    node = TestNode(tmp_path, memory_total_mb=300)

    def holding(megabytes):
        code = f"import time; held = b'x' * ({megabytes} << 20); print('held', flush=True); time.sleep(300)"
        return node.submit(job({"script": f'{sys.executable} -S -c "{code}"; exit 1'}, type="batch"))

    try:
        node.client.fingerprint()
        node.client.watch_host(lambda: None)
        modest = holding(100)  # of 64 MiB
        wait_until(lambda: "held" in node.log(modest), "the first task's memory")
        greedy = holding(400)
        wait_until(lambda: "held" in node.log(greedy), "the second task's memory")
        readings.clear()
        wait_until(lambda: len(readings) > 2 or not node.client.runner(greedy.id).running_tasks(), "two whole checks")
        assert node.client.runner(greedy.id).running_tasks() == ("main",)
        available_mb[0] = 600
        assert reason_of(node.wait(greedy, "failed")) is Reason.OOM
        assert node.client.runner(modest.id).running_tasks() == ("main",)
    finally:
        node.close()
