"""Which of Ray's actors and tasks are named as the holders of a GPU."""

from __future__ import annotations

import os
import subprocess
from types import SimpleNamespace
from typing import Any

import psutil

from orch.common.rpc.ray_internals import LiveActor, LiveGroup
from orch.core.ledger.layout import Card, Layout
from orch.node.ledger.holders import holders_of
from tests.support.wait import wait_until

MASKED = Layout(1000, {}, {"GPU": ("2", "5")}, {"GPU-2": Card("GPU", "2"), "GPU-5": Card("GPU", "5")})


def test_an_actor_is_found_through_the_mask_and_through_its_placement_group() -> None:
    actors = [
        LiveActor("Plain", "01", 1, 0, (("CPU", 1), ("GPU", 0))),
        LiveActor("Grouped", "01", 2, 0, (("GPU_group_0_ab", 1), ("GPU_group_ab", 1))),
    ]
    found = holders_of(("GPU-2", "GPU-5"), MASKED, actors, ())
    assert [(one.name, one.device_id) for one in found] == [("Plain", "GPU-2"), ("Grouped", "GPU-5")]


def test_a_placement_group_is_named_for_the_cards_without_an_actor() -> None:
    def named(actors: list[LiveActor], *groups: LiveGroup) -> list[tuple[str, str, bool]]:
        found = holders_of(("GPU-2", "GPU-5"), MASKED, actors, (), groups)
        return [(one.name, one.device_id, one.is_certain) for one in found]

    actor = LiveActor("Worker", "01", 2, 0, (("GPU_group_0_ab", 1), ("GPU_group_ab", 1)))
    pair, single = LiveGroup("ab", "tune", "01", 0, {"GPU": 2}), LiveGroup("cd", "", "01", 0, {"GPU": 1})
    only_cpu = LiveGroup("ef", "data", "01", 0, {"CPU": 1})
    assert named([], pair, only_cpu) == [("tune", "GPU-2", True), ("tune", "GPU-5", True)]
    assert named([actor], pair) == [("Worker", "GPU-5", True), ("tune", "GPU-2", True)]
    assert named([], single) == [("cd", "GPU-2", False), ("cd", "GPU-5", False)]


def test_only_the_title_of_a_ray_worker_is_shown() -> None:
    with subprocess.Popen(["ray::train"], executable="cat", stdin=subprocess.PIPE) as worker:
        wait_until(psutil.Process(worker.pid).cmdline, "the worker's title")
        plugin: Any = SimpleNamespace(process_memory=lambda: {"GPU-2": {worker.pid: 1, os.getpid(): 1}})
        found = holders_of(("GPU-2",), MASKED, (), (plugin,))
    assert [(one.kind, one.name, one.pid) for one in found] == [("task", "train", worker.pid)]
