"""Hosts of two releases never diverge, whatever the order of upgrades, rollbacks, finalization and faults."""

from collections import Counter
from dataclasses import replace

import pytest

from orch.sim.cluster.mutants import CLUSTER_MUTANTS
from orch.sim.hunt import hunt
from orch.sim.worlds import CLUSTER

SMALL = {"upgrades": True, "nodes": 4, "duration": 60.0, "request_every": 6.0}
UPGRADING = replace(CLUSTER, draw=lambda seed: replace(CLUSTER.draw(seed), **SMALL))
STEPS = (
    "host rolled back",
    "finalization rejected",
    "upgrade finalized",
    "write above the level rejected",
    "write at the next level",
)


@pytest.mark.extended
def test_invariants_hold_through_every_step_of_an_upgrade():
    probes = Counter()
    for seed in range(20):
        probes.update(UPGRADING.run(UPGRADING.draw(seed), None).probes)
    assert all(probes[step] for step in STEPS), probes


@pytest.mark.extended
@pytest.mark.parametrize(
    "name", ["the leader writes above the active level", "an upgrade is finalized beside older servers"]
)
def test_a_missing_check_is_found(name):
    (mutant,) = (mutant for mutant in CLUSTER_MUTANTS if mutant.name == name)
    assert hunt(UPGRADING, range(20), mutant=mutant).seed is not None
