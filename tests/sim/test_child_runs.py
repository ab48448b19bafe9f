"""The simulator starts runs from runs, and notices a stop that misses a child."""

from dataclasses import replace

import pytest

from orch.core.state.apply import jobs
from orch.sim.worlds import CLUSTER

OPTIONS = {"faults": ("crash_server",), "nodes": 4, "request_every": 20.0, "duration": 40.0}


@pytest.mark.parametrize("omitted", ["", "_stop_children", "_check_parent_run"])
def test_a_stop_reaches_all_children(monkeypatch, omitted):
    if omitted:
        monkeypatch.setattr(jobs, omitted, lambda *_, **__: None)
    violations = (CLUSTER.violation_of(replace(CLUSTER.draw(seed), **OPTIONS)) for seed in (3, 7, 11, 15))
    violation = next(filter(None, violations), "")
    assert "a stop reaches all children" in str(violation) if omitted else not violation
