"""A rollout in which a region lacks capacity, or is scaled."""

from orch.core.operations import Context
from orch.core.operations.multiregion import parts, strategy
from orch.core.operations.multiregion.status import describe, rollout_status
from orch.model.regions.multiregion import (
    FAIL_ALL,
    FAIL_LOCAL,
    RUN,
    STAGE,
    Leg,
    Message,
    RegionRollout,
    Report,
    RolloutPart,
)
from orch.model.scheduling.deployment import FAILED_CAPACITY, STALLED
from tests.support.cases import cases
from tests.support.given_state import deployment, group, state_of, version
from tests.support.state_commands import make_eval

LEGS = {
    "stalled": {"goal": RUN, "state": "running", "description": STALLED},
    "running": {"goal": RUN, "state": "running"},
    "healthy": {"goal": RUN, "state": "blocked"},
    "starting": {"goal": RUN, "description": STALLED},
    "waiting": {"goal": STAGE, "reached": STAGE},
}


def rollout(words, status="running", **fields):
    legs = tuple(Leg(region=f"r{number}", **LEGS[word]) for number, word in enumerate(words.split()))
    return RegionRollout(namespace="default", job_id="web", status=status, legs=legs, **fields)


@cases(
    "given, region",
    all_running_regions_are_stalled=(rollout("healthy stalled stalled waiting"), "r1"),
    another_region_makes_progress=(rollout("stalled running"), ""),
    region_that_has_not_started=(rollout("starting"), ""),
    no_region_runs=(rollout("healthy waiting"), ""),
    rollout_has_ended=(rollout("stalled", "superseded"), ""),
)
def test_stalled_region_when(given, region):
    assert strategy.stalled_region(given) == region


@cases(
    "words, on_failure, goal",
    stalled_with_fail_local=("stalled waiting", FAIL_LOCAL, RUN),
    stalled_with_fail_all=("stalled waiting", FAIL_ALL, STAGE),
    running_with_fail_local=("running waiting", FAIL_LOCAL, STAGE),
    healthy=("healthy waiting", FAIL_ALL, RUN),
)
def test_goal_of_the_region_behind_a_region_that_is(words, on_failure, goal):
    assert strategy.advance(rollout(words, max_parallel=1, on_failure=on_failure)).legs[1].goal == goal


@cases(
    "stalled, description, expected",
    still_stalled=("us", STALLED, ("failed", f'Region "us": {FAILED_CAPACITY}', True)),
    resumed_since=("us", "", ("running", "", False)),
    not_only_capacity=("", STALLED, ("running", "", False)),
)
def test_status_with_a_region_that_is(stalled, description, expected):
    own = Report(details={"Rollout": {"Status": "running", "StatusDescription": "", "Stalled": stalled}})
    status = rollout_status((1, "eu"), ("eu", "us"), {"eu": own, "us": Report(description=description)})
    assert (status["Status"], status["StatusDescription"], status["LacksCapacity"]) == expected


def submitted(number, count=2, rollout_time=1, **fields):
    regions = {"Regions": [{"Name": "eu"}, {"Name": "us"}]}
    return version(number, group(count=count), rollout_time=rollout_time, Multiregion=regions, **fields)


def of_version(number, **fields):
    return deployment(id=f"d{number}", job_version=number, create_index=number, **fields)


@cases(
    "rows, found",
    own_version=([submitted(1), of_version(1)], "d1"),
    count_of_the_own_version=([submitted(1), submitted(2, 3), of_version(2)], "d2"),
    later_deployment_of_a_count=([submitted(1), submitted(2, 3), of_version(1), of_version(2)], "d1"),
    later_submission=([submitted(1), submitted(2, rollout_time=2), of_version(2)], None),
    earlier_version=([submitted(0, 3), submitted(1), of_version(0)], None),
    purged_namesake=([submitted(1), of_version(1, job_create_index=9)], None),
    own_version_that_was_pruned=([submitted(2), of_version(1), of_version(2)], "d1"),
    count_of_a_pruned_version=([submitted(2), of_version(2)], None),
)
def test_deployment_of_the_rollout_with(rows, found):
    part = RolloutPart(namespace="default", job_id="web", state="running", job_version=1)
    own = parts.deployment_of(state_of(*rows), part)
    assert (own and own.id) == found


def rolling(number, count=2, rollout_time=1, **fields):
    regions = {"Regions": [{"Name": "eu"}, {"Name": "us"}]}
    api = group(count=count, Update={"MaxParallel": 1})
    return version(number, api, rollout_time=rollout_time, Multiregion=regions, **fields)


@cases(
    "newer, state, description",
    no_newer_version=([], "running", "Waiting for the scheduler"),
    new_count=([rolling(2, 3)], "running", "Waiting for the scheduler"),
    new_submission=([rolling(2, rollout_time=2)], "cancelled", "A newer version replaced the job"),
    stop=([rolling(2, Stop=True)], "cancelled", "The job was stopped"),
)
def test_a_region_before_its_deployment_with(newer, state, description):
    part = RolloutPart(namespace="default", job_id="web", state="running", job_version=1, eval_id="e")
    report = parts.progress(state_of(rolling(1), *newer, make_eval("e")), part)
    assert (report.state, report.description) == (state, description)


def test_the_coordinator_reports_the_stalled_region(monkeypatch):
    given = rollout("healthy stalled")
    monkeypatch.setattr("orch.core.operations.multiregion.status.rollout_of", lambda *_: given)
    message = Message(namespace="default", job_id="web", stamp=given.stamp)
    assert describe(state_of(), message, Context(now=0, ids=str))[0].details["Rollout"]["Stalled"] == "r1"
