"""A job's state agrees with the plain model of `orch.sim.job_states`, and the model notices a wrong state."""

import pytest

from orch.core.job_state import condition
from orch.core.state.workloads import outcome
from orch.formats.state.replay import rules_at
from orch.model.jobs.state import State
from orch.sim.planted import Mutant, always, instead
from tests.guarantees.states import KINDS, StateWorld, violation_of
from tests.support.checker.actions import play

MUTANTS = (
    Mutant("a stop changes a job's end", condition, "shown_outcome", instead(outcome.job_outcome)),
    Mutant("workers decide an array's outcome", outcome, "have_all_items_ended", always(False)),
    Mutant("an outcome ignores failed allocations", outcome, "_failed", always([])),
    Mutant("a job without allocations runs", condition, "_state_in_queue", always(State.RUNNING)),
    Mutant("work that has ended is queued", condition, "_is_ending", always(False)),
    Mutant("a failure has no cause", condition, "cause_of_outcome", always("")),
)
BATCH_SEEDS = [seed for seed in range(20 * len(KINDS)) if list(KINDS.values())[seed % len(KINDS)].kind == "batch"]


@pytest.mark.parametrize("seed", range(len(KINDS)), ids=list(KINDS))
def test_each_write_leaves_the_models_state(seed):
    assert violation_of(seed) == ""


def test_garbage_collection_keeps_the_success_of_a_map_that_was_scaled_to_zero():
    world = play(StateWorld(KINDS["map"]), "tick", "finish a[1]", "crash a[0]", "tick", "scale 0", "collect")
    assert outcome.job_outcome(world.state, world.job).status == "complete"


def test_garbage_collection_keeps_the_failure_of_a_run_whose_hold_was_stopped():
    assert violation_of(695882856, "held script") == ""


def test_scaling_a_stopped_job_to_zero_does_not_make_it_succeed():
    world = play(StateWorld(KINDS["batch"]), "tick", "submit nowhere", "halt", "scale 0", "tick")
    assert outcome.job_outcome(world.state, world.job).status == "stopped"
    assert rules_at(6)[outcome.last_started_version](world.job, world.state) is world.job


def test_scaling_a_stopped_map_up_does_not_make_it_succeed():
    world = play(StateWorld(KINDS["map"]), "tick", "scale 0", "halt", "scale 2", "tick")
    assert outcome.job_outcome(world.state, world.job).status == "stopped"


def test_garbage_collection_keeps_the_success_of_a_map_that_was_also_stopped():
    world = play(StateWorld(KINDS["map"]), "tick", "finish a[1]", "crash a[0]", "tick", "scale 0", "halt", "collect")
    assert outcome.shown_outcome(world.state, world.job).status == "complete"


@pytest.mark.parametrize(
    ("seed", "kind"), [(805088328, "three-slots"), (805088420, "three-slots"), (805088510, "two-groups")]
)
def test_a_failure_counts_beside_another_allocation_of_its_plan_and_slot(seed, kind):
    assert violation_of(seed, kind) == ""


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_the_model_finds_that(mutant):
    with mutant.planted():
        assert next(filter(None, map(violation_of, BATCH_SEEDS)), "").startswith("job state: ")
