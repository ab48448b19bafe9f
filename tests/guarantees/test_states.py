"""A job's state agrees with the plain model of `orch.sim.job_states`, and the model notices a wrong state."""

import pytest

from orch.core.job_state import condition
from orch.core.state.workloads import outcome
from orch.model.jobs.state import State
from orch.sim.planted import Mutant, always, instead
from tests.guarantees.states import KINDS, violation_of

MUTANTS = (
    Mutant("a stop changes a job's end", condition, "shown_outcome", instead(outcome.job_outcome)),
    Mutant("workers decide an array's outcome", outcome, "have_all_items_ended", always(False)),
    Mutant("an outcome ignores failed allocations", outcome, "_failed", always([])),
    Mutant("a job without allocations runs", condition, "_state_in_queue", always(State.RUNNING)),
    Mutant("a failure has no cause", condition, "cause_of_outcome", always("")),
)
BATCH_SEEDS = [seed for seed in range(20 * len(KINDS)) if list(KINDS.values())[seed % len(KINDS)].kind == "batch"]


@pytest.mark.parametrize("seed", range(len(KINDS)), ids=list(KINDS))
def test_each_write_leaves_the_models_state(seed):
    assert violation_of(seed) == ""


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_the_model_finds_that(mutant):
    with mutant.planted():
        assert next(filter(None, map(violation_of, BATCH_SEEDS)), "").startswith("job state: ")
