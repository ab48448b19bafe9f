"""Which terminal allocations a collection removes. The disk is simulated, and has 100 MiB."""

import shutil
import time
from types import SimpleNamespace

from orch.model.util.sizes import MIB
from orch.model.values import HOUR
from orch.node.watchers.disk import gc
from orch.node.watchers.disk.gc import Collector, DiskUse
from tests.support.cases import cases


class Runner:
    """The first letter of the name is the namespace, and the digit is the age in hours."""

    def __init__(self, name):
        self.is_finished, self.is_unstored = True, name.endswith("unstored")
        self.alloc = SimpleNamespace(id=name, namespace=name[0], is_client_terminal=True)
        self.state = SimpleNamespace(finished_at=time.time_ns() - int(name[1]) * HOUR)
        self.folders = SimpleNamespace(root=name)


class Node:
    """`sizes` has the MiB of the allocations, the caches `uploads` and `inputs`, the `spool` and `other` programs."""

    def __init__(self, patch, sizes, options=None, inodes=0):
        self.sizes, self.removed, self.measured = dict(sizes), [], []
        self.runners = [Runner(name) for name in sizes if name[1].isdigit()]
        patch.setattr(gc, "repeat", lambda *_: None)
        patch.setattr(gc, "NEWEST", 1)
        patch.setattr(gc, "used_bytes", lambda name: self.measured.append(name) or self.sizes[name] * MIB)
        patch.setattr(gc, "measure_disk", lambda _: DiskUse(sum(self.sizes.values()), inodes))
        patch.setattr(gc, "has_unstored_files", lambda runner: runner.is_unstored)
        patch.setattr(gc, "Spool", lambda _: self.cache("spool"))
        config = SimpleNamespace(options=options or {}, data_dir=None)
        shared = SimpleNamespace(config=config, uploads=self.cache("uploads"), inputs=self.cache("inputs"))
        self.collector = Collector(shared, lambda: list(self.runners), self.forget, SimpleNamespace(map=map))

    def cache(self, name):
        return SimpleNamespace(free_space=lambda is_low: name in self.sizes and is_low() and self.remove(name))

    def forget(self, runner):
        self.runners.remove(runner)
        self.remove(runner.alloc.id)

    def remove(self, name):
        del self.sizes[name]
        self.removed.append(name)

    def collect(self):
        self.collector.collect()
        return self.removed


@cases(
    "sizes, options, removed",
    count_of_the_largest_namespace=(
        *({"b9": 50, "a1": 1, "a2": 1, "a3": 1, "a4": 1, "a5": 1}, {"gc_max_allocs": "4"}),
        ["a5", "a4"],
    ),
    bytes_of_the_largest_namespace=({"a9": 1, "a8": 1, "b2": 40, "b1": 40}, {"gc_max_allocs": "9"}, ["b2"]),
    caches_before_allocations=({"a1": 79, "uploads": 5, "inputs": 5}, {}, ["uploads", "inputs"]),
    newest_allocation_on_a_full_disk=({"a1": 81}, {}, ["a1"]),
    budget=({"a3": 4, "a2": 4, "a1": 4}, {"gc_max_disk_mb": "8"}, ["a3"]),
    nobody_in_place_of_an_exempt_allocation=({"a3": 1, "a2": 1, "b1": 20}, {"gc_max_disk_mb": "8"}, []),
    age=({"a3": 1, "a1": 1}, {"gc_max_age": "2h"}, ["a3"]),
    unstored_files_despite_count_and_size=({"a3 unstored": 90, "a1 unstored": 1}, {"gc_max_allocs": "1"}, []),
    unstored_files_by_age=({"a3 unstored": 1}, {"gc_max_age": "2h"}, ["a3 unstored"]),
    spool_below_95_percent=({"other": 90, "spool": 5}, {}, []),
    spool_above_95_percent=({"other": 90, "spool": 6}, {}, ["spool"]),
    spool_below_a_higher_threshold=({"other": 90, "spool": 6}, {"gc_disk_usage_threshold": "96"}, []),
    spool_after_allocations=({"other": 80, "spool": 6, "a1": 10}, {}, ["a1"]),
)
def test_a_collection_removes_for(monkeypatch, sizes, options, removed):
    assert Node(monkeypatch, sizes, options).collect() == removed


@cases(
    "inodes, options, removed",
    below_95_percent=(95, {}, ["uploads"]),
    above_95_percent=(96, {}, ["uploads", "spool"]),
    below_a_higher_threshold=(96, {"gc_inode_usage_threshold": "96"}, []),
)
def test_a_disk_whose_inodes_are(monkeypatch, inodes, options, removed):
    assert Node(monkeypatch, {"uploads": 1, "spool": 1}, options, inodes).collect() == removed


def test_an_allocation_is_measured_once_and_only_if_its_size_matters(monkeypatch):
    alone = Node(monkeypatch, {"a2": 1, "a1": 1}, {"gc_max_allocs": "9"})
    alone.collect()
    rivals = Node(monkeypatch, {"a2": 1, "b1": 1}, {"gc_max_allocs": "9"})
    monkeypatch.setattr(gc, "MEASURED_AT_ONCE", 1)
    for _ in range(2):
        rivals.collect()
    assert (alone.measured, rivals.measured) == ([], ["a2", "b1"])


@cases(
    "used, free, inodes, expected",
    blocks_reserved_for_root=(60, 20, (200, 150), DiskUse(75, 25)),
    file_system_without_figures=(0, 0, (0, 0), DiskUse(0, 0)),
)
def test_the_usage_of_a_disk_with(monkeypatch, tmp_path, used, free, inodes, expected):
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(total=100, used=used, free=free))
    monkeypatch.setattr(gc.disk, "inodes", lambda _: inodes)
    assert gc.measure_disk(tmp_path) == expected
