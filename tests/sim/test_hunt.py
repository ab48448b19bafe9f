"""A failing run is shrunk until it is small enough for a regression test."""

from __future__ import annotations

from orch.sim.hunt import hunt, shrink
from orch.sim.mutants import MUTANTS
from orch.sim.options import Options
from orch.sim.worlds import RAFT


def test_a_failing_run_shrinks_to_simpler_reproducible_options() -> None:
    mutant = next(mutant for mutant in MUTANTS if mutant.name == "replies before persisting (R11)")
    seed = hunt(RAFT, range(50), mutant=mutant).seed
    assert seed is not None
    options = RAFT.draw(seed)
    with mutant.planted():
        found = RAFT.violation_of(options)
        assert found is not None
        simplest = shrink(RAFT, options, found.rule, limit_s=2)
        again = RAFT.violation_of(eval(repr(simplest), {"Options": Options}))
    assert again is not None
    assert again.rule == found.rule
    assert len(simplest.faults) < len(options.faults)
    assert RAFT.violation_of(simplest) is None
