"""Which services of an old state get an evaluation."""

from orch.formats.state.repairs import repairs
from tests.support.cases import cases
from tests.support.given_state import deployment, state_of, version
from tests.support.state_commands import make_alloc


@cases(
    "rows, is_evaluated",
    an_empty_slot=([deployment("failed"), make_alloc("a")], True),
    no_empty_slot=([deployment("failed"), make_alloc("a"), make_alloc("b")], False),
    a_finished_rollout=([deployment("successful"), make_alloc("a")], False),
    the_rollout_of_another_version=([deployment("failed", job_version=3)], False),
)
def test_a_service_with(rows, is_evaluated):
    commands = repairs(state_of(version(0), *rows), now=1, ids=lambda: "e")
    evaluated = [evaluation.job_id for command in commands for evaluation in command.evals]
    assert evaluated == (["web"] if is_evaluated else [])
