"""For whom the growth of a shared directory counts. The disk has lost 160 bytes, and `a` and `b` share it."""

import os
from pathlib import Path
from types import SimpleNamespace

from orch.model.errors import DriverError
from orch.model.tenants.shares import Pool
from orch.node.fs.disk_space import Access, Disk, Use
from orch.node.processes.task_processes import TaskProcesses
from orch.node.watchers import giving_way
from orch.node.watchers.disk import volume_growth
from orch.node.watchers.disk.volume_growth import VolumeGrowth
from tests.support.cases import cases
from tests.support.state_commands import make_alloc, make_job


class Runner:
    def __init__(self, name, *, is_read_only=False):
        task = {"Name": "main", "Driver": "exec", "VolumeMounts": [{"Volume": "v", "ReadOnly": is_read_only}]}
        volumes = {"v": {"Name": "v", "Type": "host", "Source": "data"}}
        (group,) = make_job(TaskGroups=[{"Name": "api", "Tasks": [task], "Volumes": volumes}]).task_groups
        self.alloc, self.context = make_alloc(name), SimpleNamespace(group=group, volumes={})

    def running_tasks(self):
        return []


class Directory:
    """A volume or a cache of 1000 bytes, whose size and observed writes the test sets."""

    def __init__(self, patch, path: Path, kind):
        self.size, self.written, self.is_cache = 1000, {}, kind == "cache"
        self.runners = [Runner("a", is_read_only=kind == "read-only"), Runner("b")]
        self.path = path.resolve()
        patch.setattr(volume_growth, "measure", lambda *_: Use(self.size, is_partial=kind == "huge"))
        patch.setattr(giving_way, "processes", lambda _: [])
        volumes = {} if self.is_cache else {"data": SimpleNamespace(id="1", name="data", path=str(path))}
        shared = SimpleNamespace(node=lambda: SimpleNamespace(host_volumes=volumes))
        self.growth = VolumeGrowth(shared, Disk(path, Pool.DISK), self.cache_growth)
        self.growth._poll = lambda accesses: {access: Use(self.written.get(access.alloc_id, 0)) for access in accesses}
        self.growth.follow(self.runners)

    def cache_growth(self):
        return {Access(self.path, name): Use(self.written.get(name, 0)) for name in "ab" if self.is_cache}

    def grow(self, added, written):
        self.size += added
        self.written = written
        self.growth.follow(self.runners)
        return [
            (grown.volume, grown.added, {runner.alloc.id: amount for runner, amount in grown.writers.items()})
            for grown in self.growth.growing(160, unexplained=80)
        ]


@cases(
    "kind, added, written, growing",
    whole_volume_counts_for_its_writer=("volume", 100, {"a": 97, "b": 3}, [("data", 100, {"a": 1100})]),
    whole_volume_counts_for_each_writer=("volume", 100, {"a": 50, "b": 50}, [("data", 100, {"a": 1100, "b": 1100})]),
    volume_of_another_program=("volume", 100, {}, []),
    minor_part_of_the_loss=("volume", 10, {"a": 10}, []),
    more_than_a_minor_part=("volume", 11, {"a": 11}, [("data", 11, {"a": 1011})]),
    reader_is_not_observed=("read-only", 100, {"a": 100}, []),
    cache_counts_only_its_growth=("cache", 100, {"a": 70, "b": 30}, [("", 100, {"a": 70, "b": 30})]),
    huge_volume_grows_by_its_writes=("huge", 0, {"a": 50}, [("data", 50, {"a": 1050})]),
    huge_volume_grows_by_at_most_the_unexplained_loss=("huge", 0, {"a": 500}, [("data", 80, {"a": 1080})]),
)
def test_growth(monkeypatch, tmp_path, kind, added, written, growing):
    directory = Directory(monkeypatch, tmp_path, kind)
    assert directory.grow(added, written) == growing
    assert directory.grow(100, written) == [], "earlier writes do not explain later growth"


@cases(
    "kind, size, is_larger",
    larger_volume=("volume", 999, True),
    equal_volume=("volume", 1000, False),
    volume_that_cannot_be_measured=("huge", 5000, True),
    larger_growth_of_a_cache=("cache", 69, True),
    equal_growth_of_a_cache=("cache", 70, False),
)
def test_overrun_is_shielded_by_a(monkeypatch, tmp_path, kind, size, is_larger):
    directory = Directory(monkeypatch, tmp_path, kind)
    directory.written = {"a": 70}
    assert directory.growth.has_larger(size) == is_larger


@cases(
    "mount, request_, volume, is_observed",
    dynamic_volume=({}, {}, {}, True),
    interpolated_label=({"Volume": "${meta.volume}"}, {}, {}, True),
    volume_for_each_allocation=({}, {"PerAlloc": True}, {"name": "data[0]"}, True),
    read_only_request=({}, {"ReadOnly": True}, {}, False),
    csi_volume_of_the_same_name=({}, {"Type": "csi"}, {}, False),
    static_volume=({}, {}, {"id": ""}, False),
    volume_on_another_disk=({}, {}, {"is_near": False}, False),
    volume_that_hangs=({}, {}, {"responds": False}, False),
)
def test_which_writes_are_observed(monkeypatch, tmp_path, mount, request_, volume, is_observed):
    (tmp_path / "link").symlink_to(tmp_path)
    facts = {"id": "1", "name": "data", "path": str(tmp_path / "link"), "is_near": True, "responds": True}
    volume, runner, polled = SimpleNamespace(**facts | volume), Runner("a"), []
    task = {"Name": "main", "Driver": "exec", "VolumeMounts": [{"Volume": "v", **mount}]}
    volumes = {"v": {"Name": "v", "Type": "host", "Source": "data", **request_}}
    (runner.context.group,) = make_job(TaskGroups=[{"Name": "api", "Tasks": [task], "Volumes": volumes}]).task_groups
    runner.context.volumes = {"v": "mounted"} if request_.get("Type") == "csi" else {}
    monkeypatch.setattr(giving_way, "processes", lambda _: ["7"])
    monkeypatch.setattr(volume_growth, "is_same_disk", lambda *_: volume.is_near)
    monkeypatch.setattr(volume_growth, "responds", lambda _: volume.responds)
    shared = SimpleNamespace(node=lambda: SimpleNamespace(host_volumes={volume.name: volume}))
    growth = VolumeGrowth(shared, Disk(tmp_path, Pool.DISK), lambda: {Access(tmp_path, "finished"): Use()})
    growth._poll = lambda accesses: polled.append(accesses) or {}
    growth.follow([runner])
    assert polled == [{Access(tmp_path.resolve(), "a"): [7]} if is_observed else {}]


def test_a_driver_is_asked_for_the_processes_once_for_each_start_of_a_task(monkeypatch, tmp_path):
    def running(task):
        if task == "exited":
            raise DriverError("the task is not running")
        return SimpleNamespace(inspect=lambda _: SimpleNamespace(attributes={"pid": next(pids)})), SimpleNamespace(
            id=task
        )

    directory, pids, polled = Directory(monkeypatch, tmp_path, "volume"), iter([7, 8]), []
    monkeypatch.setattr(TaskProcesses, "tree", lambda task: (task.main,))
    directory.growth._poll = lambda accesses: polled.extend(accesses.values()) or {}
    runner = directory.runners[0]
    runner.running, runner.running_tasks = running, lambda: ["exited", "main"]
    for started_at in (1, 1, 2):
        runner.state = SimpleNamespace(tasks={"main": SimpleNamespace(started_at=started_at)})
        directory.growth.follow([runner])
    assert polled == [[7], [7], [8]]


def test_a_volume_that_nobody_mounts_shields_an_overrun_too(monkeypatch, tmp_path):
    directory = Directory(monkeypatch, tmp_path, "volume")
    directory.growth.follow([])
    assert [directory.growth.has_larger(size) for size in (999, 1000)] == [True, False]


def test_a_huge_volume_is_scanned_only_once(monkeypatch, tmp_path):
    directory = Directory(monkeypatch, tmp_path, "huge")
    monkeypatch.setattr(volume_growth, "measure", None)
    assert directory.grow(0, {"a": 50}) + directory.grow(0, {"a": 70}) == [
        ("data", 50, {"a": 1050}),
        ("data", 20, {"a": 1070}),
    ]


def test_a_file_that_a_process_of_the_allocation_appends_to_is_observed(monkeypatch, tmp_path):
    runner = Runner("a")
    monkeypatch.setattr(giving_way, "processes", lambda _: [str(os.getpid())])
    volumes = {"data": SimpleNamespace(id="1", name="data", path=str(tmp_path))}
    shared = SimpleNamespace(node=lambda: SimpleNamespace(host_volumes=volumes))
    growth = VolumeGrowth(shared, Disk(tmp_path, Pool.DISK), dict)
    with (tmp_path / "file").open("ab", buffering=0) as file:
        growth.follow([runner])
        file.write(os.urandom(1 << 16))
        os.fsync(file.fileno())
        growth.follow([runner])
    assert [list(grown.writers) for grown in growth.growing(0, unexplained=0)] == [[runner]]
