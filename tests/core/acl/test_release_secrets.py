"""Who reads the variable of a release, and rules for variables beside other blocks."""

import pytest

from orch.core.acl.principals import principal_of_claims
from orch.model.command import JobRegister
from orch.model.run_data.names import variable_path
from tests.core.acl.policies import acl
from tests.support import run_blocks
from tests.support.broker_cluster import Cluster, make_alloc, make_job, make_node


@pytest.mark.parametrize("owns_secrets", [False, True])
def test_a_task_reads_only_the_variable_that_was_written_for_its_release(owns_secrets):
    cluster, releases = Cluster(make_node("n1")), ["a" * 16, "b" * 16]
    cluster.apply(
        JobRegister(job=make_job(Orch=run_blocks.endpoint(releases[0], OwnsSecrets=owns_secrets)), namespace="default")
    )
    cluster.place(make_alloc("a", "n1", job_version=1))
    held = principal_of_claims(cluster.store.snapshot(), {"nomad_allocation_id": "a"}).acl
    allowed = [held.allows_variable("default", variable_path("web", release), "read") for release in releases]
    assert allowed == [owns_secrets, False]


def test_an_unknown_block_hides_no_rule_for_variables():
    held = acl('namespace "a" {\nother {}\nvariables {\npath "x" { capabilities = ["read"] }\n}\n}')
    assert held.allows_variable("a", "x", "read")
