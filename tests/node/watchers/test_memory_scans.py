"""Which task a scan of a host without spare memory kills. The test sets the memory of each task's process."""

from types import SimpleNamespace

from msgspec.structs import replace

from orch.common.interfaces import TaskStatus
from orch.common.platform.own_cgroups import Memory
from orch.drivers.mock import MockDriver
from orch.model.encoding.codec import from_json
from orch.model.jobs.resources import MemoryShare
from orch.model.nodes.node import Node
from orch.model.util.sizes import MIB
from orch.node.watchers import memory_watch
from orch.node.watchers.memory_watch import MemoryWatch
from tests.node.mock_node import messages, mock_job, start
from tests.node.mock_node import node as node
from tests.support.cases import cases
from tests.support.sysfs_files import write

UNLIMITED = {
    "Attributes": {"driver.raw_exec.limits": "pids"},
    "NodeResources": {"Memory": {"MemoryMB": 300}},
    "ReservedResources": {"Memory": {"MemoryMB": 100}},
}
"""A node that offers 200 MiB."""


@cases(
    "facts, is_killed",
    over_the_nodes_capacity=({}, True),
    at_the_nodes_capacity=({"own": 200}, False),
    within_its_memory_max=({"memory_max": 201}, False),
    shared_pages_and_mapped_files=({"own": 10}, False),
    node_with_memory_cgroups=({"node": {"Attributes": {"driver.raw_exec.limits": "memory"}}}, False),
    container=({"drivers": ("raw_exec",)}, False),
    spare_memory=({"free": 612}, False),
    spare_swap=({"swap": 1}, False),
    full_pod_on_a_free_host=({"free": 2000, "pods": [Memory(1000 * MIB, 0)]}, True),
)
def test_a_task_with_64_mib_that_uses_201(node, monkeypatch, facts, is_killed):
    host = SimpleNamespace(total=2000 * MIB, available=facts.get("free", 611) * MIB)
    monkeypatch.setattr(memory_watch.psutil, "virtual_memory", lambda: host)
    monkeypatch.setattr(memory_watch.psutil, "swap_memory", lambda: SimpleNamespace(free=facts.get("swap", 0) * MIB))
    monkeypatch.setattr(memory_watch, "cgroup_memory", lambda: facts.get("pods", []))
    monkeypatch.setattr(memory_watch, "HOST_DRIVERS", facts.get("drivers", ("mock_driver",)))
    own = facts.get("own", 201)
    monkeypatch.setattr(memory_watch, "_used", lambda pids, is_exact: (own if is_exact else 900) * MIB)
    monkeypatch.setattr(MockDriver, "inspect", lambda *_: TaskStatus(state="running", started_at=1))
    runner = start(node, mock_job())
    tasks = runner.alloc.allocated_resources.tasks
    tasks["main"] = replace(tasks["main"], memory=MemoryShare(memory_mb=64, memory_max_mb=facts.get("memory_max", 0)))
    MemoryWatch(lambda: from_json(UNLIMITED | facts.get("node", {}), Node), lambda: [runner]).check()
    assert runner.state.tasks["main"].failed == is_killed
    assert ("the task used 201 MiB, and has 64 MiB" in messages(runner)) == is_killed


def test_a_host_with_spare_memory_is_not_read_again_until_that_memory_could_be_used_up(monkeypatch):
    now, readings = 100.0, []
    monkeypatch.setattr(memory_watch, "time", SimpleNamespace(monotonic=lambda: now))
    monkeypatch.setattr(memory_watch, "_memories", lambda: readings.append(now) or [Memory(0, (512 + 4096) * MIB)])
    watch = MemoryWatch(lambda: from_json(UNLIMITED, Node), list)
    for _ in range(4):
        watch.check()
        now += 1
    assert readings == [100, 102]


def test_the_exact_figures_choose_the_victim_and_leave_out_mapped_files_and_exited_processes(
    node, monkeypatch, tmp_path
):
    """The process 1 has mapped a large file. The process 2 has less, but of its own. The process 3 has exited."""
    for pid, (total, files) in {1: (900, 890), 2: (250, 0)}.items():
        rollup = f"0-1 ---p 0 [rollup]\nRss: 9999999 kB\nPss: {total << 10} kB\nPss_File: {files << 10} kB"
        write(tmp_path, {f"proc/{pid}/smaps_rollup": rollup})
    runners = [start(node, mock_job()) for _ in range(2)]
    pids = {runner.running("main")[1].id: tree for runner, tree in zip(runners, [(1,), (2, 2, 3)], strict=True)}
    process = SimpleNamespace(memory_info=lambda: SimpleNamespace(rss=900 * MIB))
    monkeypatch.setattr(memory_watch, "psutil", SimpleNamespace(Process=lambda _: process, Error=OSError))
    monkeypatch.setattr(memory_watch, "Path", lambda path: tmp_path / path.lstrip("/"))
    monkeypatch.setattr(memory_watch, "_memories", lambda: [Memory(0, 0)])
    monkeypatch.setattr(memory_watch, "HOST_DRIVERS", ("mock_driver",))
    monkeypatch.setattr(memory_watch.TaskProcesses, "tree", lambda task: pids[task.task_id])
    MemoryWatch(lambda: from_json(UNLIMITED, Node), lambda: runners).check()
    assert [runner.state.tasks["main"].failed for runner in runners] == [False, True]
    assert "the task used 250 MiB" in messages(runners[1])
