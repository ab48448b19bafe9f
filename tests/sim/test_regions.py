"""Three regions under virtual time: the invariants hold, and the checkers find injected bugs."""

from __future__ import annotations

from random import Random

import pytest

from orch.sim.hunt import hunt
from orch.sim.planted import Mutant
from orch.sim.regions import jobs, outcomes
from orch.sim.regions.mutants import REGIONS_MUTANTS
from orch.sim.regions.region import NODES, START_ERROR
from orch.sim.worlds import REGIONS

BLOCKS = {
    "fits": {"Count": NODES, "Meta": None},
    "large": {"Count": NODES + 1, "Meta": None},
    "broken": {"Count": 1, "Meta": {START_ERROR: "broken"}},
}


@pytest.mark.parametrize(
    ("regions", "on_failure", "max_parallel", "expected"),
    [
        ("fits fits fits", "", 1, "successful, successful, successful"),
        ("fits large fits", "fail_all", 1, "blocked, stalled, not started"),
        ("fits large fits", "fail_all", 2, "blocked, stalled, blocked"),
        ("large broken fits", "fail_local", 1, "stalled, failed, blocked"),
        ("large broken fits", "fail_all", 1, "stalled, not started, not started"),
        ("large broken fits", "fail_all", 0, "aborted, aborted, aborted"),
        ("large broken fits", "", 2, "stalled, aborted, aborted"),
    ],
)
def test_the_expected_outcome_of_a_rollout(regions: str, on_failure: str, max_parallel: int, expected: str) -> None:
    job = jobs.service(Random(1), 1)
    job["TaskGroups"][0]["Tasks"][0]["Config"] = {}
    job["Multiregion"] = {
        "Strategy": {"OnFailure": on_failure, "MaxParallel": max_parallel},
        "Regions": [{"Name": name, **BLOCKS[word]} for name, word in zip(jobs.REGIONS, regions.split(), strict=True)],
    }
    assert ", ".join(outcomes.expected(job).values()) == expected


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
