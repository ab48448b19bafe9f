"""For whom the growth of a shared directory counts. The disk has lost 160 bytes, and `a` and `b` share it."""

from pathlib import Path
from types import SimpleNamespace

from orch.model.tenants.shares import Pool
from orch.node.fs.disk_space import Access, Disk, Use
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
