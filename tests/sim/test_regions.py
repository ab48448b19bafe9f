"""Three regions under virtual time: the invariants hold, and the checkers find injected bugs."""

from __future__ import annotations

import pytest

from orch.sim.hunt import hunt
from orch.sim.planted import Mutant
from orch.sim.regions.mutants import REGIONS_MUTANTS
from orch.sim.worlds import REGIONS


def test_a_run_depends_only_on_its_seed() -> None:
    first, second = (REGIONS.run(REGIONS.draw(4), None) for _ in range(2))
    assert first == second


def test_a_job_behind_a_reservation_stays_blocked() -> None:
    """In this run, a job is evaluated forever if its scheduler is not told of the reservation ahead."""
    assert REGIONS.violation_of(REGIONS.draw(60)) is None


def test_a_newer_rollout_does_not_release_a_blocked_deployment() -> None:
    assert REGIONS.violation_of(REGIONS.draw(501846532)) is None


def test_an_automatic_revert_may_use_a_staged_jobs_version_number() -> None:
    assert REGIONS.violation_of(REGIONS.draw(519977749)) is None


@pytest.mark.parametrize("seed", [1229, 1625, 1944], ids=["runs again", "runs elsewhere", "stopped while waiting"])
def test_a_second_submission_may_cross_a_stop(seed: int) -> None:
    assert REGIONS.violation_of(REGIONS.draw(seed)) is None


@pytest.mark.slow
@pytest.mark.parametrize("seeds", [8, pytest.param(40, marks=pytest.mark.extended)])
def test_the_invariants_hold(seeds: int) -> None:
    assert hunt(REGIONS, range(seeds)).violation == ""


@pytest.mark.slow
@pytest.mark.extended
@pytest.mark.parametrize("mutant", REGIONS_MUTANTS, ids=lambda mutant: mutant.name)
def test_the_checkers_find_an_injected_bug(mutant: Mutant) -> None:
    assert hunt(REGIONS, range(500), mutant=mutant).seed is not None
