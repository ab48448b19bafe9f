"""The requests for an endpoint's tokens, its count and its trials."""

import pytest

from orch.core.operations import Context
from orch.core.operations.endpoints import (
    CreateEndpointToken,
    InterruptTrial,
    RevokeEndpointToken,
    YieldReplicas,
)
from orch.core.operations.scaling import ScaleJob
from orch.model.allocs.alloc import DesiredTransition
from orch.model.errors import BadRequest, Conflict, NotFound
from orch.model.scheduling.deployment import TRIAL_INTERRUPTED
from orch.model.serving.endpoints import EndpointToken
from orch.model.tenants.security import ACLToken
from tests.support.cases import cases
from tests.support.given_state import after, deployment, endpoint, store_of, version
from tests.support.state_commands import make_alloc

LAPTOP = EndpointToken("default", "web", "laptop", "a" * 64)
CI = EndpointToken("default", "web", "ci", "b" * 64)
MEMBER = ACLToken(accessor_id="m", name="default/member", policies=("team-default",))


def decide(operation, store):
    return operation.decide(store.snapshot(), Context(now=5, ids=lambda: "new")).commands


def execute(operation, store):
    return after(store, *decide(operation, store))


def create(name="phone", digest="c" * 64, job_id="web", **fields):
    return CreateEndpointToken(job_id=job_id, name=name, digest=digest, **fields)


def test_a_token_records_its_owner_and_a_repeated_request_writes_nothing():
    store = store_of(endpoint(), MEMBER)
    state = execute(create(submitter="m"), store)
    assert state.endpoint_tokens("default", "web") == (
        EndpointToken("default", "web", "phone", "c" * 64, "default/member", 5),
    )
    assert decide(create(), store) == ()


def test_a_revocation_deletes_only_the_named_token():
    state = execute(RevokeEndpointToken(job_id="web", name="laptop"), store_of(endpoint(), LAPTOP, CI))
    assert state.endpoint_tokens("default", "web") == (CI,)


def scale(count):
    return ScaleJob(job_id="web", group="api", count=count)


@cases(
    "operation, error, message",
    unknown_job=(create(job_id="other"), NotFound, "has no endpoint"),
    plain_service=(create(job_id="plain"), NotFound, "has no endpoint"),
    name_with_a_slash=(create("a/b"), BadRequest, "a token's name"),
    long_name=(create("a" * 129), BadRequest, "a token's name"),
    secret_instead_of_a_digest=(create(digest="c" * 65), BadRequest, "SHA-256"),
    name_in_use=(create("ci"), Conflict, 'has a token "ci"'),
    secret_in_use=(create(digest=CI.digest), Conflict, 'token "ci" has the same secret'),
    too_many_tokens=(create(), BadRequest, "which is the limit"),
    revocation_of_an_unknown_token=(RevokeEndpointToken(job_id="web", name="x"), NotFound, "has no token"),
    revocation_in_a_plain_service=(RevokeEndpointToken(job_id="plain", name="x"), NotFound, "has no endpoint"),
    count_above_the_range=(scale(6), BadRequest, r"outside the endpoint's 1\.\.5"),
    count_below_the_range=(scale(0), BadRequest, "outside the endpoint's"),
)
def test_request_is_rejected_for(monkeypatch, operation, error, message):
    monkeypatch.setattr("orch.core.operations.endpoints.MAX_TOKENS", 2)
    with pytest.raises(error, match=message):
        decide(operation, store_of(endpoint(replicas=(1, 5)), version(0, job_id="plain"), LAPTOP, CI))


def test_yielding_lowers_the_count_and_marks_the_chosen_replicas():
    store = store_of(endpoint(count=2), make_alloc("a"), make_alloc("b"))
    state = execute(YieldReplicas(job_id="web", group="api", count=1, alloc_ids=("b",)), store)
    assert state.job("default", "web").task_groups[0].count == 1
    assert [state.alloc(name).desired_transition.migrate for name in "ab"] == [None, True]


INTERRUPT = InterruptTrial(deployment_id="d", alloc_ids=("a",))


def test_an_interruption_pauses_the_deployment_and_stops_the_loading_replica_at_once():
    state = execute(INTERRUPT, store_of(endpoint(), deployment(), make_alloc("a")))
    assert (state.deployment("d").status, state.deployment("d").status_description) == ("paused", TRIAL_INTERRUPTED)
    assert state.alloc("a").desired_transition == DesiredTransition(migrate=True, no_shutdown_delay=True)
    assert state.eval("new").deployment_id == "d"


@cases(
    "rows",
    deleted=[],
    failed=[deployment("failed")],
    just_proved=[deployment(groups={"api": {"healthy_allocs": 1}, "db": {}})],
)
def test_an_interruption_writes_nothing_for_a_trial_that_is(rows):
    assert decide(INTERRUPT, store_of(endpoint(), *rows)) == ()
