"""What a node frees and kills on a low disk. The disk is simulated: it has 1000 MiB, and a margin of 100 MiB."""

import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from orch.core.lifecycle import disk_pressure
from orch.core.lifecycle.disk_pressure import Change, MountedInput, Pressure
from orch.model.jobs.policies import EphemeralDisk
from orch.model.tenants.shares import Pool
from orch.model.util.sizes import MIB
from orch.node.fs.alloc_dir import AllocDir
from orch.node.fs.disk_space import Access, Space, Use
from orch.node.watchers import giving_way
from orch.node.watchers.disk import disk_watch, leftovers
from orch.node.watchers.disk.volume_growth import Growth, VolumeGrowth
from tests.support.cases import cases
from tests.support.thread_calls import calls_of

OVER = {"a": (61, 10), "b": (500, 500)}
MODEST = {"a": (40, 10), "b": (31, 10)}
WITHIN = {"a": (400, 800), "b": (90, 100)}


@cases(
    "allocs, measured, volume, choice",
    large_overrun=(OVER, {}, 0, ("a", 10)),
    overrun_of_half_the_margin=({"a": (60, 10)}, {}, 0, None),
    furthest_over_and_not_the_largest=({"a": (500, 440), "b": (80, 10)}, {}, 0, ("b", 10)),
    half_of_the_loss=(OVER, {"recently": Change(80, 40)}, 0, ("a", 10)),
    another_program=(OVER, {"recently": Change(80, 39)}, 0, None),
    whole_margin_beside_another_program=(OVER, {"recently": Change(900, 100)}, 0, ("a", 10)),
    own_and_shared_growth_add_up=(OVER, {"recently": Change(80, 20), "shared_growth": 20}, 0, ("a", 10)),
    large_shared_growth=(OVER, {"recently": Change(900, 0), "shared_growth": 51}, 0, ("a", 10)),
    small_shared_growth=(OVER, {"recently": Change(900, 0), "shared_growth": 50}, 0, None),
    modest_overruns_that_add_up=(MODEST | {"c": (0, 300)}, {}, 30, ("a", 10)),
    modest_overruns_beside_a_larger_volume=(MODEST, {}, 31, None),
    modest_overruns_beside_unmeasured_files=(MODEST, {"has_unmeasured": True}, 0, None),
    large_overrun_beside_both=(OVER, {"has_unmeasured": True}, 999, ("a", 10)),
    requests_at_half_the_margin=(WITHIN, {"free": 50}, 0, None),
    requests_below_half_the_margin=(WITHIN, {"free": 49}, 0, ("a", 349)),
    requests_on_a_disk_that_another_program_filled=(WITHIN, {"free": 49, "since_low": Change(500, 9)}, 0, None),
    requests_beside_a_growing_volume=(WITHIN, {"has_growing_volume": True}, 0, ("a", 390)),
)
def test_victim(allocs, measured, volume, choice):
    pressure = Pressure(free=90, margin=100, recently=Change(80, 80), since_low=Change(80, 80))._replace(**measured)
    use, requests = ({name: pair[at] for name, pair in allocs.items()} for at in (0, 1))
    assert disk_pressure.choose_victim(pressure, use, requests, lambda size: volume > size) == choice


@cases(
    "inputs, unused, free, choice",
    beyond_its_readers_request=([(61, "a")], {"a": 10}, 49, 0),
    half_a_margin_beyond=([(60, "a")], {"a": 10}, 49, None),
    requests_of_two_readers_add_up=([(300, "ab")], {"a": 150, "b": 150}, 49, None),
    one_request_covers_only_one_input=([(200, "a"), (100, "a")], {"a": 200}, 49, 0),
    small_inputs_add_up=([(30, "a"), (31, "b")], {"a": 0, "b": 0}, 49, 1),
    furthest_over_and_not_the_largest=([(500, "a"), (90, "b")], {"a": 440, "b": 0}, 49, 1),
    overrun_is_not_the_inputs=([(50, "a")], {"a": -20}, 49, None),
    victim_over_its_request=([(500, "a")], {"a": 0, "v": -1}, 49, None),
    victim_over_with_its_own_input=([(500, "a"), (21, "v")], {"a": 0}, 49, None),
    victim_within_with_its_own_input=([(500, "a"), (20, "v")], {"a": 0}, 49, 0),
    disk_all_but_full=([(500, "a")], {"a": 0}, 5, None),
)
def test_input_that_gives_way(inputs, unused, free, choice):
    pressure = Pressure(free=free, margin=100, recently=Change(80, 80), since_low=Change(80, 80))
    mounted = [MountedInput(size, frozenset(readers)) for size, readers in inputs]
    chosen = disk_pressure.choose_input(pressure, "v", mounted, {"v": 20} | unused)
    assert chosen == (None if choice is None else mounted[choice])


@cases(
    "written, writers", nobody=({}, []), log_line=({"a": 310, "b": 10}, ["a"]), both=({"a": 309, "b": 11}, ["a", "b"])
)
def test_writers_of_a_shared_directory(written, writers):
    assert disk_pressure.main_writers(written, 320) == writers


@cases(
    "pool, share, volumes, words",
    overrun=(Pool.DISK, 2 * MIB, [], ["furthest over", "(3 MiB used, 2 MiB requested)", "Request more"]),
    cut_request=(Pool.DISK, MIB, [], ["could honour only 1 MiB", "Write less"]),
    volume=(Pool.DISK, 2 * MIB, [("data", MIB)], ['1 MiB in the volume "data"', "Delete files there"]),
    inodes=(Pool.INODES, 2 * MIB, [], [f"{3 * MIB} files, and the request covers {2 * MIB}"]),
)
def test_message(pool, share, volumes, words):
    message = disk_pressure.eviction_message(pool, 3 * MIB, 2 * MIB, share, volumes)
    assert [word for word in words if word in message] == words


class Runner:
    """An allocation with scratch files, and with files that only its removal frees."""

    def __init__(self, name, scratch=0, kept=0, request=10, *, is_finished=False, is_reported=True, **marks):
        self.scratch, self.kept, self.marks, self.notes = scratch, kept, marks, []
        self.is_finished, self.is_active = is_finished, not is_finished
        self.alloc = SimpleNamespace(id=name, is_client_terminal=is_finished and is_reported)
        disk = EphemeralDisk(size_mb=request, sticky=marks.get("is_sticky", False))
        self.context = SimpleNamespace(
            group=SimpleNamespace(ephemeral_disk=disk, tasks=(), volumes={}), fills_disk=False
        )
        self.state = SimpleNamespace(finished_at=0, note=lambda task, event: self.notes.append(event))
        self.folders, self.tasks = AllocDir(Path(name)), ()

    def running_tasks(self):
        return ["main"] * self.is_active


class Node:
    def __init__(self, patch, directory, runners, cache=0, options=None):
        self.runners = {runner.alloc.id: runner for runner in runners}
        self.cache, self.foreign, self.effects = cache, 0, []
        for module in (disk_watch, leftovers):
            patch.setattr(module, "is_same_disk", lambda *_: True)
            patch.setattr(module, "measure", lambda name, _: Use(self.size(self.runners[name]) * MIB))
            patch.setattr(module, "clear_scratch", self.clear)
            patch.setattr(module, "has_unstored_files", lambda runner: runner.marks.get("is_unstored"))
        patch.setattr(disk_watch, "repeat", lambda *_, **__: None)
        patch.setattr(disk_watch, "free_bytes", lambda *_: Space(1000 * MIB, self.free * MIB, 100 * MIB))
        patch.setattr(disk_watch, "free_inodes", lambda _: Space(1000, 1000, 100))
        patch.setattr(giving_way, "active_tasks", Runner.running_tasks)
        patch.setattr(giving_way, "processes", lambda _: [])
        patch.setattr(giving_way, "kill", self.kill)
        shared = SimpleNamespace(
            config=SimpleNamespace(data_dir=directory, options=options or {}),
            drivers={},
            uploads=self,
            inputs=self,
            node=lambda: SimpleNamespace(host_volumes={}),
        )
        self.watch = disk_watch.DiskWatch(shared, lambda: list(self.runners.values()), self.remove)
        self.watch.look()

    @staticmethod
    def size(runner):
        return runner.scratch + runner.kept

    @property
    def free(self):
        inputs = sum(use.bytes for use, _ in self.measure_mounted()) // MIB
        return 1000 - self.cache - self.foreign - inputs - sum(map(self.size, self.runners.values()))

    def measure_mounted(self):
        sizes = {name: runner.marks.get("input") for name, runner in self.runners.items()}
        return [(Use(size * MIB), frozenset({name})) for name, size in sizes.items() if size]

    def free_space(self, is_low):
        if self.cache and is_low():
            self.cache = 0
            self.effects.append("cache")

    def clear(self, runner):
        runner.scratch = 0
        self.effects.append(f"clear {runner.alloc.id}")

    def remove(self, runner):
        del self.runners[runner.alloc.id]
        self.effects.append(f"remove {runner.alloc.id}")

    def kill(self, runner, event):
        assert runner.context.fills_disk and "running out of" in event.display_message
        runner.notes.append(event)
        self.effects.append(f"kill {runner.alloc.id}")

    def fill(self, name, free):
        """Let an allocation, or else another program, write until so much is free. Returns the effects of a check."""
        if name in self.runners:
            self.runners[name].scratch += self.free - free
        else:
            self.foreign += self.free - free
        self.effects.clear()
        self.watch.check()
        return ", ".join(self.effects)


DONE = {"is_finished": True}


@cases(
    "cache, others, free, effects",
    disk_at_its_margin=(50, [], 100, ""),
    cache_is_enough=(50, [("old", 50, 0, DONE)], 99, "cache"),
    largest_scratch_is_enough=(1, [("small", 20, 0, DONE), ("large", 50, 0, DONE)], 80, "cache, clear large"),
    whole_allocation_after_all_scratch=(0, [("a", 8, 50, DONE), ("b", 8, 0, DONE)], 60, "clear a, clear b, remove a"),
    negligible_allocation_stays=(0, [("old", 3, 3, DONE)], 60, "kill w"),
    sticky_disk_stays=(0, [("old", 0, 50, DONE | {"is_sticky": True})], 60, "clear old, kill w"),
    unstored_files_stay=(0, [("old", 0, 50, DONE | {"is_unstored": True})], 60, "clear old, kill w"),
    unreported_allocation_stays=(0, [("old", 0, 50, DONE | {"is_reported": False})], 60, "clear old, kill w"),
    running_allocation_keeps_its_files=(1, [("other", 300, 0, {"request": 300})], 60, "cache, kill w"),
)
def test_order_of_relief(monkeypatch, tmp_path, cache, others, free, effects):
    runners = [Runner(*fields, **marks) for *fields, marks in others]
    assert Node(monkeypatch, tmp_path, [Runner("w"), *runners], cache).fill("w", free) == effects


@cases(
    "writer_request, reader_request, effects",
    writer_within_its_request=(500, 10, "kill reader"),
    writer_at_its_request=(360, 10, "kill reader"),
    writer_over_its_request=(10, 10, "kill w"),
    reader_that_requested_its_input=(500, 600, "kill w"),
)
def test_reader_gives_way_only_to_a_request(monkeypatch, tmp_path, writer_request, reader_request, effects):
    runners = [Runner("w", request=writer_request), Runner("reader", request=reader_request, input=600)]
    assert Node(monkeypatch, tmp_path, runners).fill("w", 40) == effects


def test_reader_stays_until_a_request_is_cut_and_the_writer_then_waits_for_its_exit(monkeypatch, tmp_path):
    node = Node(monkeypatch, tmp_path, [Runner("w", request=500), Runner("reader", input=600)])
    assert [node.fill("w", free) for free in (60, 40, 20, 5)] == ["", "kill reader", "", "kill w"]


def test_nothing_is_killed_for_another_program_or_against_the_option(monkeypatch, tmp_path):
    assert Node(monkeypatch, tmp_path, [Runner("w", 300)]).fill("another program", 10) == ""
    assert Node(monkeypatch, tmp_path, [Runner("w")], options={"stop_under_pressure": "0"}).fill("w", 10) == ""


def test_low_disk_is_judged_again_after_each_step_from_its_highest_point(monkeypatch, tmp_path):
    node = Node(monkeypatch, tmp_path, [Runner("w", 300)])
    assert [node.fill("another program", free) for free in (60, 90)] == ["", ""]
    assert [node.fill("w", free) for free in (84, 83)] == ["", "kill w"]


@cases("free, effects", last_victim_may_suffice=(51, ""), half_of_the_margin_is_gone=(50, "kill second"))
def test_second_eviction(monkeypatch, tmp_path, free, effects):
    node = Node(monkeypatch, tmp_path, [Runner("w"), Runner("second", 200)])
    assert node.fill("w", 90) == "kill w"
    node.runners["w"].is_active, node.runners["w"].kept, node.runners["w"].scratch = False, 710, 0
    assert node.fill("second", free) == ", ".join(filter(None, ["clear w", effects]))


@pytest.mark.parametrize("is_unstored", [False, True])
@pytest.mark.parametrize("kept", [0, 905])
def test_victim_loses_its_scratch_after_its_exit_and_the_rest_if_needed(monkeypatch, tmp_path, kept, is_unstored):
    victim = Runner("w", is_unstored=is_unstored)
    node = Node(monkeypatch, tmp_path, [victim])
    victim.kept = kept
    assert [node.fill("w", 90), node.fill("w", 90)] == ["kill w", ""]
    victim.is_active = False
    assert node.fill("w", 90) == "clear w"
    victim.is_finished = True
    assert node.fill("w", node.free) == ""
    victim.alloc.is_client_terminal = True
    assert node.fill("w", node.free) == ("remove w" if kept and not is_unstored else "")
    assert node.fill("w", node.free) == ""


def test_allocation_is_warned_once_for_each_overrun(monkeypatch, tmp_path):
    runner = Runner("w")
    node, warnings = Node(monkeypatch, tmp_path, [runner]), []
    for runner.scratch in (10, 11, 12, 10, 11):
        node.watch.look()
        warnings.append(len(runner.notes))
    assert warnings == [0, 1, 1, 1, 2]


def test_watch_is_idle_only_when_nothing_runs_and_no_victim_has_files(monkeypatch, tmp_path):
    victim = Runner("w")
    node = Node(monkeypatch, tmp_path, [victim])
    assert not node.watch._is_idle() and node.fill("w", 90) == "kill w"
    victim.is_active, victim.is_finished, victim.alloc.is_client_terminal = False, True, True
    assert not node.watch._is_idle() and node.fill("w", 90) == "clear w"
    assert node.watch._is_idle()


@cases(
    "volume, size, effects",
    volume_beyond_the_request=("data", 900, "kill w"),
    volume_that_cuts_the_request=("data", 300, "kill w"),
    cache_beyond_the_request=("", 900, "kill w"),
    cache_within_the_request=("", 300, ""),
)
def test_growth_of_a_shared_directory_counts_for_its_writer(monkeypatch, tmp_path, volume, size, effects):
    writer = Runner("w", request=300)
    node = Node(monkeypatch, tmp_path, [writer, Runner("idle", 5)])
    growth = Growth(volume, size * MIB, size * MIB, {writer: size * MIB})
    monkeypatch.setattr(VolumeGrowth, "growing", lambda *_: [growth])
    assert node.fill("the shared directory", 50 - 5 * bool(volume)) == effects
    assert any(f'{size} MiB in the volume "data"' in event.display_message for event in writer.notes) == bool(volume)


def test_eviction_retires_only_the_caches_that_the_victim_has_filled(monkeypatch, tmp_path):
    node, abandoned = Node(monkeypatch, tmp_path, [Runner("w"), Runner("other")]), []
    growth = {("filled", "w"): 51, ("used", "w"): 50, ("foreign", "other"): 51}
    files = SimpleNamespace(
        root=tmp_path / "caches",
        shared=lambda: {Access(tmp_path / name, alloc): Use(size * MIB) for (name, alloc), size in growth.items()},
        free_space=lambda is_low: node.effects.append("driver"),
        abandon=abandoned.append,
    )
    monkeypatch.setattr(VolumeGrowth, "follow", lambda *_: None)
    node.watch._shared.drivers["python"] = SimpleNamespace(files=files)
    assert (node.fill("w", 90), abandoned) == ("driver, kill w", [tmp_path / "filled"])


@cases("is_partial, effects", all_measured=(False, "kill a"), unmeasured_allocation=(True, ""))
def test_modest_overruns_are_evicted_only_if_all_files_were_measured(monkeypatch, tmp_path, is_partial, effects):
    node = Node(monkeypatch, tmp_path, [Runner("a"), Runner("b", 40), Runner("deep")])
    assert node.fill("another program", 110) == ""
    node.watch.look()

    def measure(name, _):
        return Use(node.size(node.runners[name]) * MIB, is_partial=is_partial and name == "deep")

    monkeypatch.setattr(disk_watch, "measure", measure)
    assert node.fill("a", 60) == effects


def test_unused_inputs_make_way_like_the_uploads(monkeypatch, tmp_path):
    node = Node(monkeypatch, tmp_path, [Runner("w")], cache=50)
    node.watch._shared.uploads = SimpleNamespace(free_space=lambda _: None)
    assert node.fill("w", 60) == "cache"


def test_files_that_a_routine_scan_has_left_out_are_no_growth(monkeypatch, tmp_path):
    node = Node(monkeypatch, tmp_path, [Runner("w", 300)])
    with monkeypatch.context() as patch:
        patch.setattr(disk_watch, "measure", lambda *_: Use(MIB, is_partial=True))
        node.watch.look()
    assert node.fill("another program", 40) == ""


def nearly_low(patch, directory, runners, cache=0):
    """A node whose last scan has found 110 MiB free."""
    node = Node(patch, directory, runners, cache)
    node.fill("another program", 110)
    node.watch.look()
    return node


def test_a_write_during_the_scan_of_a_low_disk_is_not_taken_for_another_programs(monkeypatch, tmp_path):
    def measure(*_):
        writer.scratch = 40
        return Use(40 * MIB)

    writer = Runner("w")
    node = nearly_low(monkeypatch, tmp_path, [writer])
    with monkeypatch.context() as patch:
        patch.setattr(disk_watch, "measure", measure)
        assert node.fill("another program", 90) == ""
    assert node.fill("w", 25) == "kill w"


def test_a_freed_cache_does_not_hide_what_another_program_has_taken(monkeypatch, tmp_path):
    node = nearly_low(monkeypatch, tmp_path, [Runner("w", 300)], cache=30)
    node.runners["w"].scratch += 20
    assert node.fill("another program", 40) == "cache"


def test_the_deletions_of_one_allocation_do_not_hide_the_growth_of_another(monkeypatch, tmp_path):
    node = Node(monkeypatch, tmp_path, [Runner("w"), Runner("tidy", 300, request=300)])
    node.runners["w"].scratch, node.runners["tidy"].scratch = 150, 0
    assert node.fill("another program", 60) == "kill w"


def test_a_request_is_not_cut_on_a_disk_that_another_program_has_made_low(monkeypatch, tmp_path):
    node = Node(monkeypatch, tmp_path, [Runner("w", 300, request=500)])
    assert (node.fill("another program", 60), node.fill("w", 40)) == ("", "")


@cases("is_recent, effects", since_the_last_scan=(True, "clear old, kill old"), earlier=(False, "clear old"))
def test_the_files_of_an_allocation_explain_a_loss_if_it_has_finished(monkeypatch, tmp_path, is_recent, effects):
    old = Runner("old", is_finished=True, is_unstored=True)
    node = Node(monkeypatch, tmp_path, [Runner("w", 100), old])
    old.kept, old.state.finished_at = 840, 2 * time.time_ns() * is_recent
    assert node.fill("another program", 60) == effects


def test_the_writer_of_a_volume_does_not_wait_for_the_files_of_the_last_victim(monkeypatch, tmp_path):
    second = Runner("second")
    node = Node(monkeypatch, tmp_path, [Runner("w"), second])
    assert node.fill("w", 90) == "kill w"
    node.runners["w"].is_active, node.runners["w"].kept, node.runners["w"].scratch = False, 910, 0
    monkeypatch.setattr(VolumeGrowth, "growing", lambda *_: [Growth("data", 80 * MIB, 30 * MIB, {second: 80 * MIB})])
    assert node.fill("the volume", 60) == "clear w, kill second"


def test_volumes_must_explain_a_part_of_a_margin_and_only_what_no_allocation_has_written(monkeypatch, tmp_path):
    node = Node(monkeypatch, tmp_path, [Runner("w")])
    asked = calls_of(monkeypatch, VolumeGrowth, "growing")
    node.runners["w"].scratch = 30
    for free in (90, 70):
        node.fill("another program", free)
    assert [call[1:] for call in asked] == [(100 * MIB, 880 * MIB), (20 * MIB, 20 * MIB)]


def test_the_writers_of_volumes_are_observed_from_a_loss_on_a_nearly_low_disk_until_it_has_room(monkeypatch, tmp_path):
    node, observed = Node(monkeypatch, tmp_path, [Runner("w"), Runner("old", is_finished=True)]), []
    followed = calls_of(monkeypatch, VolumeGrowth, "follow")
    for free in (200, 199, 199, 200):
        node.fill("another program", free)
        observed.append(len(followed))
    node.watch.look()
    node.fill("another program", 199)
    assert (observed, [runners for _, runners in followed]) == ([0, 1, 2, 2], [[node.runners["w"]]] * 2)


def test_a_request_covers_the_same_part_of_the_inodes_as_of_the_bytes(monkeypatch, tmp_path):
    writer = Runner("w", request=20)
    node = Node(monkeypatch, tmp_path, [writer])
    monkeypatch.setattr(disk_watch, "free_inodes", lambda _: Space(5000, 90, 100))
    monkeypatch.setattr(disk_watch, "measure", lambda *_: Use(inodes=910))
    assert node.fill("w", node.free) == "kill w"
    assert "910 files, and the request covers 100" in writer.notes[0].display_message


@cases(
    "root, responds, effects",
    in_the_data_directory=("data/caches", False, "driver, kill w"),
    on_a_mount_that_responds=("caches", True, "driver, kill w"),
    on_a_mount_that_hangs=("caches", False, "kill w"),
)
def test_the_caches_of_a_driver(monkeypatch, tmp_path, root, responds, effects):
    (tmp_path / "data").mkdir()
    node = Node(monkeypatch, tmp_path / "data", [Runner("w")])
    files = SimpleNamespace(root=tmp_path / root, shared=dict, free_space=lambda _: node.effects.append("driver"))
    node.watch._shared.drivers["python"] = SimpleNamespace(files=files)
    monkeypatch.setattr(disk_watch, "responds", lambda _: responds)
    assert node.fill("w", 90) == effects


def test_a_victim_that_the_servers_have_collected_is_no_longer_awaited(monkeypatch, tmp_path):
    node = Node(monkeypatch, tmp_path, [Runner("w")])
    node.fill("w", 90)
    victim = node.runners.pop("w")
    victim.is_active, victim.is_finished = False, True
    assert (node.fill("another program", node.free), node.watch._is_idle()) == ("clear w", True)


def test_an_allocation_that_cannot_be_measured_goes_first_however_small_it_seems(monkeypatch, tmp_path):
    def measure(name, _):
        return Use(is_partial=True) if name == "deep" else Use(3 * MIB)

    node = Node(monkeypatch, tmp_path, [Runner("deep", 50, **DONE), Runner("small", 3, **DONE)])
    monkeypatch.setattr(leftovers, "measure", measure)
    assert node.fill("another program", 60) == "clear deep"


def test_finished_allocations_on_another_disk_stay(monkeypatch, tmp_path):
    node = Node(monkeypatch, tmp_path, [Runner("old", 50, 50, **DONE)])
    monkeypatch.setattr(leftovers, "is_same_disk", lambda *_: False)
    assert node.fill("another program", 60) == ""


def test_small_allocations_go_until_the_rest_is_negligible_and_are_measured_once(monkeypatch, tmp_path):
    node = Node(monkeypatch, tmp_path, [Runner(name, size, **DONE) for name, size in (("a", 2), ("b", 3), ("c", 4))])
    scans = calls_of(monkeypatch, leftovers, "measure")
    assert [node.fill("another program", free) for free in (60, 40)] == ["clear c", ""]
    assert [name for name, _ in scans] == ["a", "b", "c", "c"]


@cases("used, frees", nearly_low_disk_that_recovers_a_little=(850, (140, 149)), disk_that_stays_low=(950, (50, 50)))
def test_one_observer_follows_the_volumes_of_a(monkeypatch, tmp_path, used, frees):
    node = Node(monkeypatch, tmp_path, [Runner("w", used, request=used)])
    followed = calls_of(monkeypatch, VolumeGrowth, "follow")
    for free in frees:
        node.fill("another program", free)
    first, second = (observer for observer, _ in followed)
    assert first is second


@cases("volume, writer", cache_of_the_next_victim=("", "second"), volume_of_another_allocation=("data", "other"))
def test_the_files_of_the_last_victim_are_awaited_despite_a_growing(monkeypatch, tmp_path, volume, writer):
    node = Node(monkeypatch, tmp_path, [Runner("w"), Runner("second", 200), Runner("other")])
    assert node.fill("w", 90) == "kill w"
    node.runners["w"].is_active, node.runners["w"].kept, node.runners["w"].scratch = False, 710, 0
    growth = Growth(volume, 30 * MIB, 30 * MIB, {node.runners[writer]: 30 * MIB})
    monkeypatch.setattr(VolumeGrowth, "growing", lambda *_: [growth])
    assert node.fill("the shared directory", 60) == "clear w"


def test_an_allocation_that_still_stores_its_files_is_the_victim_but_is_not_removed(monkeypatch, tmp_path):
    storing = Runner("storing")
    node = Node(monkeypatch, tmp_path, [Runner("w", 100), storing])
    storing.is_active, storing.kept, storing.alloc.is_client_terminal = False, 840, True
    assert [node.fill("another program", 60) for _ in range(2)] == ["kill storing", "clear storing"]
