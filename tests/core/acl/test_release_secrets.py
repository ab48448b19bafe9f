"""Who reads the variable of a release, and rules for variables beside other blocks."""

import pytest

from orch.core.acl.acl import ACL
from orch.core.acl.policy import read_policy
from orch.core.acl.principals import principal_of_claims
from orch.model.run_data.names import variable_path
from tests.support import run_blocks
from tests.support.given_state import state_of
from tests.support.state_commands import make_alloc, make_job


@pytest.mark.parametrize("owns_secrets", [False, True])
def test_a_task_reads_only_the_variable_that_was_written_for_its_release(owns_secrets):
    releases = ["a" * 16, "b" * 16]
    job = make_job(Orch=run_blocks.endpoint(releases[0], OwnsSecrets=owns_secrets))
    held = principal_of_claims(state_of(job, make_alloc("a")), {"nomad_allocation_id": "a"}).acl
    allowed = [held.allows_variable("default", variable_path("web", release), "read") for release in releases]
    assert allowed == [owns_secrets, False]


def test_an_unknown_block_hides_no_rule_for_variables():
    stored = 'namespace "a" {\nother {}\nvariables {\npath "x" { capabilities = ["read"] }\n}\n}'
    held = ACL([read_policy(stored, is_strict=False)])
    assert held.allows_variable("a", "x", "read")
