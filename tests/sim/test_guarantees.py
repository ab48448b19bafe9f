"""The cluster simulator's checks of guarantees 6 and 7 find planted bugs."""

from __future__ import annotations

from dataclasses import replace

import pytest

from orch.sim.checkers import Violation
from orch.sim.cluster.mutants import CLUSTER_MUTANTS
from orch.sim.worlds import CLUSTER

CALM = {
    "faults": ("crash_scheduler",), "nodes": 8, "request_every": 1.0, "loss": 0.0, "latency": 0.0005,
    "heartbeat_ttl": 10, "duration": 30.0, "fault_every": 30.0, "upgrades": False, "relays": False,
}  # fmt: skip
MUTANTS = {mutant.name: mutant for mutant in CLUSTER_MUTANTS}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "first_seed", "message"),
    [
        ("garbage collection deletes the history of slots", 1, "guarantee 6: after garbage collection"),
        ("polls outlast stop_on_client_after", 2, "guarantee 7: .* is connected, and stops"),
        pytest.param("heartbeats expire before the next poll", 5, "7: .* is marked as", marks=pytest.mark.extended),
        pytest.param("a new leader gives nodes no time", 0, "6: after a change of leader", marks=pytest.mark.extended),
    ],
)
def test_planted_bug_violates_its_guarantee(name: str, first_seed: int, message: str) -> None:
    with MUTANTS[name].planted(), pytest.raises(Violation, match=message):
        for seed in range(first_seed, first_seed + 20):
            CLUSTER.run(replace(CLUSTER.draw(seed), **CALM), None)


def test_a_follower_that_confirms_unsent_heartbeats_violates_guarantee_7() -> None:
    idle = {**CALM, "relays": True, "nodes": 4, "request_every": 60.0, "duration": 90.0, "fault_every": 600.0}
    mutant = MUTANTS["followers confirm heartbeats that the leader lacks"]
    with mutant.planted(), pytest.raises(Violation, match=r"guarantee 7: .* is connected, and is marked as"):
        CLUSTER.run(replace(CLUSTER.draw(0), **idle), None)
