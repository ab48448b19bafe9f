"""The period of a node's repeated work."""

from types import SimpleNamespace

import pytest

from orch.node.background.repeat import IDLE_PERIOD, repeat


@pytest.mark.parametrize(
    ("period", "is_idle", "pause"), [(5, False, 5), (5, True, IDLE_PERIOD), (2 * IDLE_PERIOD, True, 2 * IDLE_PERIOD)]
)
def test_an_idle_node_repeats_only_frequent_work_less_often(monkeypatch, period, is_idle, pause):
    planned = []
    shared = SimpleNamespace(timers=SimpleNamespace(set=lambda name, when, action: planned.append(when)))
    monkeypatch.setattr("orch.node.background.repeat.time", SimpleNamespace(time_ns=lambda: 100))
    repeat(shared, "check", period, list, is_idle=lambda: is_idle)
    assert planned == [100 + pause]
