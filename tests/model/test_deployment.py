"""What a failed deployment says about its release, and about which groups."""

from orch.model.scheduling.deployment import ACCEPTED, MISSED_DEADLINE, REJECTED
from tests.support.cases import cases
from tests.support.given_state import deployment

DONE = {"desired_total": 1, "placed_allocs": 1, "healthy_allocs": 1}
SHORT = {**DONE, "desired_total": 2}


def late(**groups):
    return deployment("failed", groups=groups, status_description=f"{MISSED_DEADLINE} - rolling back")


def failed(**groups):
    return deployment("failed", groups=groups)


@cases(
    "given, groups",
    a_running_deployment=(deployment(groups={"a": {"unhealthy_allocs": 1}}), ""),
    a_lack_of_capacity=(deployment("failed", lacks_capacity=True), ""),
    a_deadline_with_only_healthy_allocations=(late(a=SHORT), ""),
    a_deadline_with_an_undecided_allocation=(late(a=DONE, b={**SHORT, "placed_allocs": 2}), "b"),
    a_deadline_with_an_unhealthy_allocation=(late(a=SHORT, b={**SHORT, "unhealthy_allocs": 1}), "b"),
    a_stored_verdict=(late(a=SHORT, b={**DONE, "verdict": REJECTED}), "b"),
    a_canary_without_a_promotion=(failed(a=DONE, b={**DONE, "desired_canaries": 1}), "b"),
    a_promoted_canary=(failed(a=SHORT, b={**DONE, "desired_canaries": 1, "promoted": True}), "a"),
    more_canaries_than_replicas=(failed(a=DONE, b={**DONE, "desired_canaries": 2, "promoted": True}), "b"),
    an_operators_decision_on_finished_groups=(failed(a=DONE, b=DONE), "ab"),
)
def test_the_failed_groups_of(given, groups):
    assert (given.failed_groups, given.is_verdict) == (tuple(groups), bool(groups))


def test_a_release_is_undecided_while_its_deployment_is_active_or_lacks_capacity():
    given = (deployment("paused"), deployment("failed", lacks_capacity=True), deployment("failed"))
    assert [one.is_undecided for one in given] == [True, True, False]


def test_only_an_accepted_group_keeps_the_release():
    given = failed(a={"verdict": ACCEPTED}, b={"verdict": REJECTED}, c=DONE)
    assert [name for name in "abcd" if given.has_accepted(name)] == ["a"]
