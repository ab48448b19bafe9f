"""When the head's host runs `orch up`."""

import sys
from dataclasses import replace

import pytest

from orch.cluster.agent import bring_up
from orch.cluster.agent.bring_up import BringUp
from tests.support.host_settings import NEW, settings_of


@pytest.mark.parametrize("awaits_takeover", [False, True])
def test_a_repeated_orch_up_runs_only_with_a_quorum(tmp_path, monkeypatch, awaits_takeover):
    """Otherwise it would start the servers that an operator has stopped for `raft recover`."""
    settings = replace(settings_of(tmp_path), servers=3)
    settings.ray_dir.mkdir()
    up = BringUp(settings, NEW)

    def runs_after_step(hosts, now):
        up.step(set(hosts), is_complete=True, awaits_takeover=awaits_takeover, now=now)
        return up.is_running

    monkeypatch.setattr(bring_up, "COMMAND", (sys.executable, "-c", "raise SystemExit('failed')"))
    assert runs_after_step("abc", 0)
    up._process.wait()
    assert not runs_after_step("abc", 1)
    monkeypatch.setattr(bring_up, "COMMAND", (sys.executable, "-c", "import time; time.sleep(600)"))
    try:
        steps = (("a", 100), ("ab", 200), ("a", 201), ("a", 300), ("ab", 400))
        assert [runs_after_step(*step) for step in steps] == [False, True, False, False, True]
    finally:
        up.close()
