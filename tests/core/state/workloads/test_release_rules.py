"""What the state stores about a service's releases: verdicts, rejected groups, proof, and the versions that stay."""

import pytest
from msgspec.structs import replace

from orch.core.state.workloads.rejections import rejected_groups
from orch.model.allocs.alloc import AllocDeploymentStatus
from orch.model.command import (
    AllocClientUpdate,
    ApplyPlanResults,
    DeploymentPromote,
    DeploymentStatusUpdateRequest,
    JobRegister,
    JobStability,
)
from orch.model.errors import UserError
from orch.model.jobs.history import JobSubmission
from orch.model.scheduling.deployment import (
    ACCEPTED,
    FAILED_CAPACITY,
    IS_RUNNING,
    MISSED_DEADLINE,
    REJECTED,
    STALLED,
    DeploymentStatusUpdate,
)
from tests.support.cases import cases
from tests.support.given_state import (
    HEALTHY,
    HEALTHY_CANARY,
    UNHEALTHY,
    after,
    deployment,
    endpoint,
    group,
    state_of,
    store_of,
    version,
)
from tests.support.state_commands import make_alloc, make_node

DONE = {"desired_total": 2, "placed_allocs": 2, "healthy_allocs": 2}
SICK = {"desired_total": 2, "placed_allocs": 2, "unhealthy_allocs": 1}
HALF = {"desired_total": 2, "placed_allocs": 2, "healthy_allocs": 1}
MULTIREGION = {"Multiregion": {"Regions": [{"Name": "eu"}, {"Name": "us"}]}}


def update_status(status, **fields):
    return DeploymentStatusUpdateRequest(
        deployment_update=DeploymentStatusUpdate(deployment_id="d", status=status, **fields)
    )


def waiting(**fields):
    """A deployment that has failed only for lack of capacity."""
    return deployment("failed", lacks_capacity=True, status_description=FAILED_CAPACITY, **fields)


@cases(
    "groups, settings, verdicts",
    finished_group_beside_an_unhealthy_group=([SICK, DONE], {}, [REJECTED, ACCEPTED]),
    unfinished_group=([SICK, HALF], {}, [REJECTED, ""]),
    group_that_was_scaled_to_0=([SICK, {**DONE, "desired_total": 0}], {}, [REJECTED, ""]),
    no_unhealthy_group_to_blame=([HALF, DONE], {}, [REJECTED, ""]),
    operator_fails_finished_groups=([DONE, DONE], {}, [REJECTED, REJECTED]),
    unpromoted_canaries=([{**DONE, "desired_canaries": 1}, DONE], {}, [REJECTED, ""]),
    multiregion_rollout=([SICK, DONE], {"is_multiregion": True}, [REJECTED, ""]),
    deadline_with_only_healthy_allocations=([DONE, {"desired_total": 2}], {"because": MISSED_DEADLINE}, ["", ""]),
    deadline_with_an_unproven_allocation=([DONE, HALF], {"because": MISSED_DEADLINE}, ["", REJECTED]),
    deadline_after_a_repaired_failure=(
        [DONE, {**DONE, "unhealthy_allocs": 1}],
        *({"because": MISSED_DEADLINE}, [ACCEPTED, REJECTED]),
    ),
    lack_of_capacity=([HALF, DONE], {"lacks_capacity": True}, ["", ""]),
    level_4=([SICK, DONE], {"level": 4}, ["", ""]),
)
def test_verdicts_of_a_failure_with(groups, settings, verdicts):
    running = deployment(groups=dict(zip("ab", groups, strict=True)), is_multiregion="is_multiregion" in settings)
    failure = update_status(
        "failed", status_description=settings.get("because", ""), lacks_capacity="lacks_capacity" in settings
    )
    failed = after(store_of(version(0), running, level=settings.get("level", 5)), failure).deployment("d")
    assert [state.verdict for state in failed.task_groups.values()] == verdicts
    assert [failed.has_accepted(name) for name in "abc"] == [verdict == ACCEPTED for verdict in (*verdicts, "")]
    assert failed.is_undecided == failed.lacks_capacity == ("lacks_capacity" in settings)


def test_a_stored_verdict_outlasts_later_health():
    groups = {"a": {**DONE, "verdict": REJECTED}, "b": DONE}
    assert deployment("failed", groups=groups, status_description=MISSED_DEADLINE).failed_groups == ("a",)


@cases("rows, expected", same_status=([deployment()], ["note"]), paused=([deployment("paused")], [""]), gone=([], []))
def test_a_note_changes_only_the_description_of(rows, expected):
    state = after(store_of(*rows), update_status("running", status_description="note", is_note=True, updated_at=5))
    assert [one.status_description for one in state.deployments()] == expected
    assert [(one.status, one.modify_time) for one in state.deployments()] == [(one.status, 0) for one in rows]


def test_a_placement_resumes_a_deployment_that_lacks_capacity():
    store = store_of(version(0), make_node(), waiting(groups={"api": {"progress_deadline": 7}}))
    placed = make_alloc("a", deployment_id="d", modify_time=50)
    resumed = after(store, ApplyPlanResults(job=version(0), allocs_updated=(placed,), updated_at=50)).deployment("d")
    assert (resumed.status, resumed.status_description, resumed.lacks_capacity) == ("running", IS_RUNNING, False)
    assert resumed.task_groups["api"].require_progress_by == 57


@cases(
    "job_version, planned, level, deadline",
    new_count=(1, 20, 5, 20),
    new_count_never_shortens=(1, 5, 5, 10),
    same_count=(0, 20, 5, 10),
    level_4=(1, 20, 4, 10),
)
def test_deadline_of_a_plan_with(job_version, planned, level, deadline):
    stored = waiting(groups={"api": {"require_progress_by": 10, "verdict": ACCEPTED}})
    plan = deployment(job_version=job_version, modify_index=1, groups={"api": {"require_progress_by": planned}})
    merged = after(store_of(version(0), stored, level=level), ApplyPlanResults(deployment=plan)).deployment("d")
    assert (merged.task_groups["api"].require_progress_by, merged.task_groups["api"].verdict) == (deadline, ACCEPTED)
    assert merged.lacks_capacity


@cases(
    "reported_for, level, is_counted",
    own_deployment=("d", 5, True),
    earlier=("old", 5, False),
    level_4=("old", 4, True),
)
def test_health_that_is_reported_for(reported_for, level, is_counted):
    store = store_of(version(0), make_node(), deployment(), make_alloc("a", deployment_id="d"), level=level)
    report = make_alloc("a", client_status="running", deployment_id=reported_for, deployment_status=HEALTHY)
    assert (
        after(store, AllocClientUpdate(alloc=(report,))).deployment("d").task_groups["api"].healthy_allocs == is_counted
    )


STOPPED = make_alloc("c", desired_status="stop")


@cases(
    "rows, placed, level, is_promoted",
    service=([version(0)], (), 6, False),
    purged_job=([], (), 6, False),
    endpoint=([endpoint()], (), 6, True),
    endpoint_with_a_loading_canary=([endpoint(), make_alloc("b"), STOPPED], ("b", "c"), 6, False),
    endpoint_with_stopped_and_collected_canaries=([endpoint(), STOPPED], ("b", "c"), 6, True),
    endpoint_at_level_5=([endpoint()], (), 5, True),
    stopped_canary_at_level_5=([endpoint(), STOPPED], ("c",), 5, False),
)
def test_promotion_without_a_healthy_canary_of(rows, placed, level, is_promoted):
    trial = deployment(groups={"api": {"desired_canaries": 1, "placed_canaries": placed}})
    store, promotion = store_of(*rows, trial, level=level), DeploymentPromote(deployment_id="d", all=True)
    if is_promoted:
        assert after(store, promotion).deployment("d").task_groups["api"].promoted
    else:
        with pytest.raises(UserError, match="healthy"):
            after(store, promotion)


def slot(name, status=HEALTHY, **fields):
    return make_alloc(name, **{"deployment_id": "d", "deployment_status": status, **fields})


@cases(
    "given, allocs, is_stable",
    healthy_slots=(waiting(), [slot("a"), slot("b")], True),
    stalled_region=(deployment(status_description=STALLED), [slot("a")], True),
    ended_slot=(waiting(), [slot("a"), slot("b", UNHEALTHY, client_status="failed")], True),
    group_outside_the_deployment=(waiting(), [slot("a"), slot("b", None, task_group="db")], True),
    no_slots=(waiting(), [], False),
    empty_group=(waiting(groups={"api": {}, "db": {}}), [slot("a")], False),
    slot_of_an_earlier_release=(waiting(), [slot("a"), slot("b", deployment_id="old")], False),
    slot_without_health=(waiting(), [slot("a"), slot("b", None)], False),
    slot_that_is_still_checked=(waiting(), [slot("a", AllocDeploymentStatus())], False),
    only_a_canary=(waiting(), [slot("a", HEALTHY_CANARY)], False),
    running_deployment=(deployment(), [slot("a")], False),
    deployment_of_a_purged_namesake=(waiting(job_create_index=3), [slot("a")], False),
)
def test_a_replaced_release_becomes_stable_with(given, allocs, is_stable):
    state = after(store_of(version(0), given, *allocs), JobRegister(job=version(0, group(code="b"))))
    assert [job.stable for job in state.job_versions("default", "web")] == [False, is_stable]


@cases(
    "given, job, expected",
    new_release=(waiting(), version(0, group(code="b")), (False, MISSED_DEADLINE)),
    new_count=(waiting(), version(0, group(count=3)), (True, FAILED_CAPACITY)),
    stalled_region=(deployment(status_description=STALLED), version(0, group(code="b")), (False, STALLED)),
)
def test_the_wait_for_capacity_after_a(given, job, expected):
    ended = after(store_of(version(0), given), JobRegister(job=job)).deployment("d")
    assert (ended.lacks_capacity, ended.status_description) == expected


def two_groups(number, api, db, count=2, **fields):
    return version(number, group(code=api, count=count), group("db", code=db), **fields)


GOOD, BAD = two_groups(0, "good", "a", stable=True), two_groups(1, "bad", "a")
FAILED = deployment("failed", job_version=1, groups={"api": SICK, "db": DONE})
CARRIED = two_groups(2, "bad", "b", rejected=("api",))


@cases(
    "rows, job, level, rejected",
    change_of_another_group=([GOOD, BAD, FAILED], two_groups(0, "bad", "b"), 5, ("api",)),
    change_of_the_failed_group=([GOOD, BAD, FAILED], two_groups(0, "fixed", "a"), 5, ()),
    new_count=([GOOD, BAD, FAILED], two_groups(0, "bad", "a", count=3), 5, ()),
    earlier_rejection=([GOOD, BAD, CARRIED], two_groups(0, "bad", "c"), 5, ("api",)),
    failure_of_an_earlier_release=([GOOD, BAD, FAILED, two_groups(2, "new", "a")], two_groups(0, "new", "b"), 5, ()),
    nothing_stable=([GOOD.changed(stable=False), BAD, FAILED], two_groups(0, "bad", "b"), 5, ()),
    stable_with_the_same_content=([two_groups(0, "bad", "z", stable=True), BAD, FAILED], CARRIED, 5, ()),
    lack_of_capacity=([GOOD, BAD, replace(FAILED, lacks_capacity=True)], two_groups(0, "bad", "b"), 5, ()),
    multiregion_job=(
        [two_groups(0, "good", "a", stable=True, **MULTIREGION), two_groups(1, "bad", "a", **MULTIREGION), FAILED],
        *(two_groups(0, "bad", "b", **MULTIREGION), 5, ()),
    ),
    level_4=([GOOD, BAD, FAILED], two_groups(0, "bad", "b"), 4, ()),
)
def test_rejected_groups_after(rows, job, level, rejected):
    store = store_of(*rows, level=level)
    state = store.snapshot()
    assert state.rule(rejected_groups)(job, state.job("default", "web"), state) == rejected
    assert tuple(after(store, JobRegister(job=job)).job("default", "web").rejected_groups) == rejected


def history(text, **fields):
    """A version for each word, oldest first: the content, the count, and `!` if the version is stable."""
    words = text.split()
    return [
        version(number, group(code=word[0], count=int(word[1])), stable="!" in word, **fields)
        for number, word in enumerate(words)
    ]


SIX_COUNTS = "z1 z2 z3 z4 z5 z6"
AFTER_A_STOP = [job.changed(stop=job.version == 1) for job in history("a1! a1 b1 c1 d1 e1 f1 g1 h1")]


@cases(
    "jobs, rows, level, older",
    oldest_release_goes=(history("a1 b1 c1 d1 e1 f1 g1"), [], 6, []),
    stable_release_stays=(history("a1! b1 c1 d1 e1 f1 g1 h1"), [], 6, [0]),
    only_the_newest_stable_release_stays=(history("a1! b1! c1 d1 e1 f1 g1 h1"), [], 6, [1]),
    counts_of_one_release=(history(f"z7 z8 {SIX_COUNTS}"), [], 6, []),
    scaling_keeps_the_end_of_each_release=(history(f"a1 a2 b1 b2 {SIX_COUNTS}!"), [], 6, [3, 1]),
    scaling_keeps_only_six_releases=(history(f"a1 b1 c1 d1 e1 f1 {SIX_COUNTS}!"), [], 6, [5, 4, 3, 2, 1]),
    unproven_count_keeps_both_ends=(history(f"a1! z7 z8 {SIX_COUNTS}"), [], 6, [1, 0]),
    unproven_count_of_an_earlier_release=(history("a1! b1 b2 c1 d1 e1 f1 g1 h1"), [], 6, [2, 1, 0]),
    stable_mark_and_last_count=(history("a1! a2 a3 b1 c1 d1 e1 f1 g1"), [], 6, [2, 0]),
    stable_mark_in_the_middle=(history("a1 a2! a3 b1 c1 d1 e1 f1 g1"), [], 6, [2, 1]),
    version_of_the_deployment=(history(f"a1! z7 z8 z9 {SIX_COUNTS}"), [deployment(job_version=2)], 6, [2, 1, 0]),
    deployment_of_an_earlier_release=(history(f"a1 a2! z7 {SIX_COUNTS}"), [deployment(job_version=0)], 6, [2, 1]),
    deployment_of_a_stable_release=(history(f"a1 z7 z8 {SIX_COUNTS}!"), [deployment(job_version=2)], 6, [0]),
    deployment_of_the_only_release=(history(f"z7 z8 {SIX_COUNTS}"), [deployment(job_version=1)], 6, []),
    first_version_of_a_rollout=(
        history(f"z7 z8 z9 {SIX_COUNTS}", rollout_time=1, **MULTIREGION),
        *([deployment(job_version=1)], 6, [1, 0]),
    ),
    earlier_batch_jobs=(history(f"a1 b1 c1 d1 e1 f1 f2 {SIX_COUNTS}", kind="batch"), [], 6, [6, 4, 3, 2, 1]),
    stop_that_limits_repair=(AFTER_A_STOP, [], 6, [1, 0]),
    stop_at_level_5=(AFTER_A_STOP, [], 5, [0]),
    level_4=(history(f"a1 {SIX_COUNTS}"), [], 4, []),
    stable_version_at_level_4=(history(f"a1! {SIX_COUNTS}"), [], 4, [0]),
)
def test_versions_that_stay_besides_the_last_six(jobs, rows, level, older):
    state = after(store_of(*jobs[:-1], *rows, level=level), JobRegister(job=jobs[-1]))
    numbers = [job.version for job in state.job_versions("default", "web")]
    assert numbers[:5] == [job.version for job in reversed(jobs[-5:])]
    assert [number for number in numbers if number < len(jobs) - 6] == older


def test_two_releases_of_equal_content_never_become_one_release():
    jobs = history("a1! b1 a1 c1 d1 e1 f1")
    state = after(store_of(*jobs[:-1]), JobRegister(job=jobs[-1]))
    assert state.job_version("default", "web", 1) is not None


def test_an_endpoint_without_replicas_is_running_until_it_is_stopped():
    store = store_of()
    assert after(store, JobRegister(job=endpoint(count=0))).job("default", "web").status == "running"
    assert after(store, JobRegister(job=endpoint(count=0, Stop=True))).job("default", "web").status == "dead"
    assert [job.id for job in state_of(endpoint(), version(0, job_id="b", Orch={"After": ["a"]})).endpoints()] == [
        "web"
    ]


def test_pruning_deletes_the_job_files_and_keeps_the_versions_that_still_run():
    store = store_of(make_node(), make_alloc("a", job_version=1))
    for job in history("a1 b1 c1 d1 e1 f1 g1 h1"):
        state = after(store, JobRegister(job=job, submission=JobSubmission(source="file")))
    assert [number for number in range(8) if state.job_submission("default", "web", number)] == [2, 3, 4, 5, 6, 7]
    assert [job.version for job in state.kept_versions("default", "web")] == [1]


def test_a_rejected_group_keeps_the_first_version_of_its_failed_content():
    jobs = [two_groups(number, "bad", str(number), rejected=("api",)) for number in range(2, 10)]
    state = after(store_of(GOOD, BAD, *jobs[:-1]), JobRegister(job=jobs[-1]))
    assert [job.version for job in state.job_versions("default", "web")][-2:] == [1, 0]


def test_the_mark_stable_changes_neither_the_rejected_groups_nor_a_wait_for_capacity():
    store = store_of(BAD, CARRIED, waiting(job_version=2))
    state = after(store, JobStability(namespace="default", job_id="web", job_version=2, stable=True))
    assert state.job("default", "web").rejected_groups == ("api",) and state.deployment("d").lacks_capacity


@cases("rows", ended=[deployment("successful")], deleted=[])
def test_a_status_update_is_rejected_for_a_deployment_that_is(rows):
    with pytest.raises(UserError):
        after(store_of(version(0), *rows), update_status("failed"))
