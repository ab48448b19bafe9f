"""The settings of the tasks' parent cgroups, in a directory that stands for the hierarchy."""

from pathlib import Path
from types import SimpleNamespace

from orch.common.interfaces import TaskHandle
from orch.model.errors import DriverError
from orch.model.jobs.resources import AllocatedResources, CPUShare, TaskResources
from orch.node.processes import cgroups
from orch.node.watchers import cgroup_parents
from tests.node.mock_node import node as node
from tests.node.mock_node import periodic_work
from tests.support.cases import cases
from tests.support.sysfs_files import write


@cases(
    "process_mhz, container_mhz, weights",
    only_processes=(500, 0, (100, 100)),
    only_containers=(0, 500, (100, 100)),
    in_proportion=(3000, 1000, (150, 50)),
    processes_keep_a_minimum=(1, 9000, (10, 190)),
    containers_keep_a_minimum=(9000, 1, (190, 10)),
)
def test_weights(process_mhz, container_mhz, weights):
    assert cgroup_parents.weights(process_mhz, container_mhz) == weights


def runner(task_id, mhz, *, has_exited=False, **state):
    def running(task):
        if has_exited:
            raise DriverError("the task is not running")
        return None, TaskHandle(driver="any", id=task_id, state=state)

    held = AllocatedResources(tasks={"main": TaskResources(cpu=CPUShare(cpu_shares=mhz))})
    alloc = SimpleNamespace(allocated_resources=held)
    return SimpleNamespace(alloc=alloc, running_tasks=lambda: ["main"], running=running)


def record_writes(patch, root):
    written = {}
    patch.setattr(cgroup_parents, "ROOT", root)

    def write_control(path, text):
        written[Path(path).relative_to(root).as_posix()] = int(text)
        Path(path).write_text(text)

    patch.setattr(cgroup_parents, "write_control", write_control)
    return written


def test_parents_get_the_sum_of_their_reservations_and_weights_by_their_tasks(tmp_path, monkeypatch):
    files = {
        "orch/a.main/memory.low": "10",
        "orch/b.main/memory.low": "20",
        "orch/supervisors/memory.low": "max",
        "orch.slice/docker-c1.scope/memory.low": "5",
        "orch.slice/libpod-c2.scope/memory.low": "0",
        "orch.slice/libpod-c2.scope/container/memory.low": "7",
    }
    write(tmp_path, files)
    written = record_writes(monkeypatch, tmp_path)
    runners = [
        runner("exited.main", 9000, has_exited=True),
        runner("a.main", 1000),
        runner("b.main", 2000),
        runner("c.main", 400, container="c1"),
        runner("d.main", 600, container="c2"),
        runner("elsewhere.main", 9000, container="c3"),
    ]
    cgroup_parents.update(runners)
    assert written == {
        "orch/memory.low": 30,
        "orch/cpu.weight": 150,
        "orch.slice/libpod-c2.scope/memory.low": 7,
        "orch.slice/memory.low": 12,
        "orch.slice/cpu.weight": 50,
    }
    written.clear()
    cgroup_parents.update(runners)
    assert written == {}


def test_only_a_node_with_cgroup_v2_updates_the_parents(node, tmp_path, monkeypatch):
    write(tmp_path, {"orch/cpu.weight": "50", "orch.slice/cpu.weight": "100"})
    written = record_writes(monkeypatch, tmp_path)
    monkeypatch.setattr(cgroups, "version", lambda *_: "v1")
    monkeypatch.setattr(cgroups, "controllers", lambda *_: frozenset())
    assert "host/cgroups" not in periodic_work(node, monkeypatch)
    monkeypatch.setattr(cgroups, "version", lambda *_: "v2")
    periodic_work(node, monkeypatch)["host/cgroups"]()
    assert written == {"orch/cpu.weight": 100}


def test_a_host_without_containers_has_only_the_parent_of_processes(tmp_path, monkeypatch):
    write(tmp_path, {"orch/a.main/memory.low": "10"})
    written = {}
    monkeypatch.setattr(cgroup_parents, "ROOT", tmp_path)
    monkeypatch.setattr(cgroup_parents, "write_control", written.__setitem__)
    without_resources = runner("b.main", 0)
    without_resources.alloc.allocated_resources = None
    cgroup_parents.update([without_resources, runner("a.main", 1000)])
    assert [written[str(tmp_path / "orch" / name)] for name in ("memory.low", "cpu.weight")] == ["10", "100"]
