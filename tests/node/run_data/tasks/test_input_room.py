"""When an input fits on a node's disk, and what makes way for the input."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from orch.model.util.sizes import MIB
from orch.node.fs.disk_space import Space
from orch.node.run_data.tasks import input_room
from orch.node.run_data.tasks.input_room import InputRoom
from tests.support.cases import cases


class Disk:
    """1,000 MiB with a margin of 100 MiB. Unused uploads and unused inputs take 50 MiB each."""

    def __init__(self, monkeypatch, free):
        self.free, self.emptied = free, []
        monkeypatch.setattr(input_room, "free_bytes", lambda *_: Space(1000 * MIB, self.free * MIB, 100 * MIB))
        self.config = SimpleNamespace(data_dir=None)
        self.uploads = SimpleNamespace(free_space=lambda is_low: self._empty("uploads", is_low))
        self.inputs = SimpleNamespace(free_space=lambda is_low: self._empty("inputs", is_low))

    def _empty(self, cache, is_low):
        if is_low() and cache not in self.emptied:
            self.emptied.append(cache)
            self.free += 50


@cases(
    "free, total, written, emptied, error",
    exact_fit=(300, 200, 0, [], ""),
    small_input_on_a_low_disk=(20, 10, 0, [], ""),
    continued_fetch=(250, 200, 50, [], ""),
    finished_fetch=(-10, 200, 200, [], ""),
    fit_without_the_uploads=(299, 200, 0, ["uploads"], ""),
    fit_without_both_caches=(200, 200, 0, ["uploads", "inputs"], ""),
    input_that_does_not_fit=(199, 200, 0, ["uploads", "inputs"], "need 200 MiB more .* can spare 199 MiB"),
    input_that_could_never_fit=(90, 901, 0, [], "need 901 MiB more .* can spare 0 MiB"),
)
def test_room_for_a(monkeypatch, free, total, written, emptied, error):
    disk = Disk(monkeypatch, free)
    with pytest.raises(OSError, match=error) if error else nullcontext():
        InputRoom(disk, None, total * MIB, written * MIB)
    assert disk.emptied == emptied


def test_a_fetch_notices_within_16_mib_that_other_tasks_have_filled_the_disk(monkeypatch):
    disk = Disk(monkeypatch, 300)
    room = InputRoom(disk, None, 200 * MIB)
    disk.free = 0
    room.advance(15 * MIB)
    with pytest.raises(OSError, match="need 184 MiB more"):
        room.advance(MIB)
