"""Which `inputs`, `publish` and `fresh` entries a job may have."""

from orch.model.spec.intake.prepare import prepare
from orch.model.spec.intake.settings import ANY_CLUSTER
from orch.model.spec.validate.named_data import MAX_ENTRIES
from tests.support.cases import cases
from tests.support.history import batch

MANY = [f"a:local/{number}" for number in range(MAX_ENTRIES + 1)]


@cases(
    "options, message",
    paths_with_a_common_prefix=({"Inputs": ["a:local/a", "b:local/ab"]}, ""),
    input_around_an_earlier_input=({"Inputs": ["a:local/a/b", "b:local/a"]}, "overlaps"),
    input_around_an_output=({"Inputs": ["a:local/a"], "Outputs": ["local/a/out"]}, "overlaps"),
    input_in_the_checkpoint=({"Inputs": ["a:local/c/a"], "Checkpoint": "local/c"}, "overlaps"),
    local_itself=({"Inputs": ["a:local"]}, "is not a path below local/"),
    path_through_a_parent=({"Inputs": ["a:local/a/../b"]}, "is not a path below local/"),
    path_with_a_reference=({"Inputs": ["a:local/${NOMAD_JOB_ID}"]}, "is not a path below local/"),
    most_inputs=({"Inputs": MANY[:-1]}, ""),
    too_many_inputs=({"Inputs": MANY}, f"the limit is {MAX_ENTRIES}"),
)
def test_check_of(options, message):
    error = prepare(batch("j", "true", task={"Orch": options}), ANY_CLUSTER).error
    assert message in error if message else not error


def test_fresh_is_accepted_with_a_warning():
    prepared = prepare(batch("j", "true", task={"Orch": {"Publish": ["a:local/a"], "Fresh": ["local/a"]}}), ANY_CLUSTER)
    assert not prepared.error and "fresh is obsolete" in prepared.warnings
