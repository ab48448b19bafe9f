"""A job's state, its cause, and the goals of a wait, from stored records."""

from orch.core.job_state.state import job_state
from orch.core.job_state.submissions import Submission
from orch.model.allocs.alloc import AllocDeploymentStatus, AllocMetric, TaskEvent, TaskState
from orch.model.jobs.resources import AllocatedResources, MemoryShare, TaskResources
from orch.model.jobs.state import MEANINGS, State
from orch.model.scheduling.deployment import Deployment, GroupDeployment
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.job_views import NOW, state_of, view_of
from tests.support.state_commands import make_alloc, make_eval, make_job

EXIT_3 = TaskState(
    state="dead", failed=True, events=(TaskEvent(type="Terminated", exit_code=3, display_message="Exit Code: 3"),)
)


def version(number=0, *, count=1, check=None, status="running", **fields):
    """A service, or with a `check` an endpoint."""
    if check:
        fields["Orch"] = {"Endpoint": {"Check": check}}
    indexes = {"Version": number, "CreateIndex": 5, "JobModifyIndex": 10 * (number + 1)}
    return make_job(count=count, Status=status, **{**indexes, **fields})


def alloc(index=0, status="running", **fields):
    identity = {"name": f"web.api[{index}]", "job_create_index": 5, "create_index": 100 + index}
    return make_alloc(f"alloc{index}", client_status=status, **{**identity, **fields})


def deployment(number, status="failed", *, auto_revert=False, **fields):
    identity = {"id": f"d{number}", "namespace": "default", "job_id": "web", "job_create_index": 5}
    groups = {"api": GroupDeployment(auto_revert=auto_revert)}
    described = {"status": status, "status_description": f"it is {status}", "task_groups": groups}
    return Deployment(job_version=number, create_index=10 * number + 11, **{**identity, **described, **fields})


def reach(state, goal):
    return state.goals[goal].reach


@cases(
    "fields, shown, hidden",
    an_exception=({"exit_code": 1}, "KeyError: 1", "exited with code 1"),
    a_signal=({"exit_code": 137, "signal": 9}, "was killed by signal 9", None),
    no_memory=({"exit_code": 137, "details": {"oom_killed": "true"}}, "ran out of memory at its limit of 64 MiB", None),
)
def test_a_cause_is_in_the_users_words(fields, shown, hidden):
    task = TaskState(
        state="dead", failed=True, exception="KeyError: 1", events=(TaskEvent(type="Terminated", **fields),)
    )
    given = AllocatedResources(tasks={"t": TaskResources(memory=MemoryShare(memory_mb=64))})
    job = version(kind="batch", status="dead")
    view = view_of(job, allocs=[alloc(status="failed", task_states={"t": task}, allocated_resources=given)])
    assert job_state(view, job, NOW, with_exception=True).cause == shown
    assert job_state(view, job, NOW).cause == (hidden or shown)


@cases(
    "ended, evaluation, expected",
    after_a_success=(alloc(status="complete"), {}, "running"),
    after_a_failure=(alloc(status="failed", task_states={"main": EXIT_3}), {}, "degraded"),
    with_a_needless_retry_planned=(alloc(status="complete"), {"wait_until": NOW}, "running"),
    with_a_retry_planned=(alloc(status="failed", task_states={"main": EXIT_3}), {"wait_until": NOW}, "queued"),
    with_a_retry_blocked=(alloc(status="failed", task_states={"main": EXIT_3}), {"status": "blocked"}, "queued"),
    after_a_preemption=(alloc(status="complete", termination_reason="preempted"), {}, "queued"),
    as_a_new_version=(alloc(status="complete", job_version=7), {}, "queued"),
)
def test_batch_work_that_has_ended_is_queued_only_if_more_is_due(ended, evaluation, expected):
    job = version(kind="batch", status="pending")
    assert state_of(job, allocs=[ended], evals=[make_eval("next", **evaluation)]).state == expected


def test_work_that_ends_does_not_wait_for_the_reason_that_it_once_had():
    evals = [make_eval("old", status="complete", failed_tg_allocs={"api": AllocMetric()}), make_eval("next")]
    assert not state_of(
        version(kind="batch", status="pending"), allocs=[alloc(status="complete")], evals=evals
    ).is_waiting


def test_every_state_has_a_meaning():
    assert list(MEANINGS) == list(State)


@cases(
    "kind, fields, counts",
    a_replica_of_a_service=("service", {}, True),
    a_replica_of_a_rollout=("service", {"deployment_status": AllocDeploymentStatus(canary=False)}, True),
    a_canary=("service", {"deployment_status": AllocDeploymentStatus(canary=True)}, False),
    a_stopped_replica=("service", {"desired_status": "stop"}, False),
    a_lost_replica=("service", {"status": "lost"}, False),
    a_complete_replica=("service", {"status": "complete"}, False),
    a_batch_job=("batch", {}, False),
)
def test_an_index_beyond_the_count_counts_only_while_it_holds_a_slot(kind, fields, counts):
    assert bool(state_of(version(kind=kind), allocs=[alloc(3, **fields)]).slots) == counts


@cases("rejected, expected", an_awaited_group=(None, "pending"), a_rejected_group=(["db"], "reached"))
def test_a_group_that_the_version_leaves_out_is_not_awaited(rejected, expected):
    groups = [{"Name": name, "Count": 1} for name in ("api", "db")]
    assert reach(state_of(version(TaskGroups=groups, RejectedGroups=rejected), allocs=[alloc()]), "running") == expected


def test_a_service_without_replicas_is_healthy_although_its_deployment_waits():
    assert reach(state_of(version(count=0), deployments=[deployment(0, "running")]), "healthy") == "reached"


@cases(
    "latest, expected",
    this_version_has_no_deployment=(deployment(0, "running"), "reached"),
    a_purged_job_had_the_deployment=(deployment(1, "running", job_create_index=4), "reached"),
    its_deployment_runs=(deployment(1, "running"), "pending"),
    its_deployment_has_succeeded=(deployment(1, "successful"), "reached"),
    its_deployment_has_failed=(deployment(1), "impossible"),
)
def test_a_running_replica_is_healthy_as_its_own_deployment_says(latest, expected):
    state = state_of(version(1), allocs=[alloc(job_version=1)], deployments=[latest])
    assert (reach(state, "running"), reach(state, "healthy")) == ("reached", expected)


@cases(
    "ended, state, cause, exit_code",
    a_success=(alloc(status="complete"), "succeeded", "", 0),
    a_failure=(alloc(status="failed", task_states={"main": EXIT_3}), "failed", "exited with code 3", 3),
    a_time_limit=(alloc(status="complete", termination_reason="time limit"), "failed", "reached its time limit", 124),
)
def test_a_stop_changes_nothing_about_a_run_that_had_ended(ended, state, cause, exit_code):
    run = version(kind="batch", status="dead")
    for status in ("pending", "dead"):  # the stop's evaluation makes the job pending for a moment
        for versions in ([run], [run, version(1, kind="batch", status=status, Stop=True)]):
            found = state_of(*versions, allocs=[ended])
            assert (found.state, found.cause, found.exit_code, found.is_finished) == (state, cause, exit_code, True)
            assert reach(found, "complete") == ("impossible" if exit_code else "reached")


def test_a_stopped_run_is_finished_only_when_its_tasks_have_ended():
    versions = version(kind="batch"), version(1, kind="batch", status="dead", Stop=True)
    stopping = state_of(*versions, allocs=[alloc(desired_status="stop")])
    assert (stopping.state, stopping.is_finished, stopping.goals["complete"].why) == (
        "stopped",
        False,
        "it was stopped",
    )
    assert state_of(*versions, allocs=[alloc(status="complete", desired_status="stop")]).is_finished


def test_a_run_that_awaits_its_retry_is_queued_and_not_failed():
    failed = alloc(status="failed", task_states={"main": EXIT_3}, followup_eval_id="later")
    found = state_of(version(kind="batch", status="pending"), allocs=[failed], evals=[make_eval("later", wait_until=9)])
    assert (found.state, found.cause, found.exit_code) == ("queued", "exited with code 3", None)
    assert (reach(found, "complete"), found.fault.alloc_id, found.fault.task) == ("pending", "alloc0", "main")


def test_a_map_runs_as_soon_as_one_worker_runs():
    sweep = version(kind="batch", count=100, Orch={"Run": {"Function": {"Calls": 1000}}})
    assert reach(state_of(sweep), "running") == "pending"
    assert reach(state_of(sweep, allocs=[alloc()]), "running") == "reached"


def test_a_template_reaches_no_goal():
    found = state_of(version(kind="batch", count=0, ParameterizedJob={}))
    assert (found.state, {goal.reach for goal in found.goals.values()}) == ("parameterized", {"impossible"})


REVERT = deployment(1, auto_revert=True)


@cases(
    "submitted, present, failed, is_reverted",
    a_count_is_reverted=(version(1, count=2), version(2), REVERT, True),
    a_check_is_reverted=(version(1, check="/new"), version(2, check="/"), REVERT, True),
    a_scaling_of_the_release_fails=(version(0, check="/new"), version(2, check="/"), REVERT, True),
    a_later_release_goes_back_to_the_submission=(version(0, Stable=True), version(3, count=2), REVERT, False),
    an_earlier_release_was_reverted=(version(3), version(4, count=2), REVERT, False),
    a_purged_job_was_reverted=(
        version(1),
        version(2, count=2),
        deployment(1, auto_revert=True, job_create_index=4),
        False,
    ),
    a_user_scales_a_failed_release=(version(1, count=2), version(2), deployment(1), False),
    the_service_was_submitted_again=(version(1, count=2), version(3, count=2), REVERT, False),
    the_endpoint_was_submitted_again_and_sleeps=(
        version(1, check="/new"),
        version(4, check="/new", count=0),
        REVERT,
        False,
    ),
)
def test_whether_a_submission_is_reverted(submitted, present, failed, is_reverted):
    goals = state_of(submitted, present, submitted=submitted, deployments=[failed]).goals
    assert (goals["healthy"].is_replaced, goals["running"].is_replaced) == (is_reverted, False)


def test_other_work_replaces_a_submission_for_every_goal():
    first, second = version(), version(1, Meta={"lr": "2"})
    goals = state_of(first, second, submitted=first, deployments=[deployment(0, "cancelled")]).goals
    assert {(goal.reach, goal.why) for goal in goals.values()} == {
        ("impossible", "version 1 replaced it (it is cancelled)")
    }


@cases("present, is_replaced", a_scaling=(version(9, count=4), False), other_work=(version(9, Meta={"a": "b"}), True))
def test_a_wait_outlasts_the_pruning_of_its_version(present, is_replaced):
    first = version()
    submission = Submission(first.job_modify_index, state_of(first, submitted=first).submitted_work)
    assert job_state(view_of(present), present, NOW, submission).goals["running"].is_replaced == is_replaced


@cases(
    "earlier, latest, state, healthy",
    the_release_has_failed=(version(0, check="/"), [deployment(0)], "failed", "impossible"),
    the_release_has_succeeded=(version(0, check="/"), [deployment(0, "successful")], "sleeping", "reached"),
    a_stable_release_has_failed_to_wake=(version(0, check="/", Stable=True), [deployment(0)], "sleeping", "reached"),
    another_release_has_failed=(version(0, check="/old"), [deployment(0)], "sleeping", "reached"),
    the_release_has_no_deployment=(version(0, check="/"), [], "sleeping", "reached"),
)
def test_an_endpoint_that_sleeps_after_its_only_release_has_failed_is_failed(earlier, latest, state, healthy):
    found = state_of(earlier, version(1, check="/", count=0), deployments=latest)
    assert (found.state, reach(found, "healthy")) == (state, healthy)


def release(number, name, **fields):
    return version(number, Orch={"Endpoint": {"MinReplicas": 1}, **run_blocks.endpoint(name)}, **fields)


@cases(
    "deployments, cause",
    with_its_deployment=([deployment(1)], "it is failed"),
    after_garbage_collection=([], "it was reverted before it became ready"),
)
def test_a_revert_does_not_hide_a_failed_release(deployments, cause):
    versions = release(0, "good", Stable=True), release(1, "bad"), release(2, "good")
    found = state_of(*versions, allocs=[alloc(job_version=2)], deployments=deployments)
    assert (found.release.version, found.release.verdict, found.release.serving_version) == (1, "failed", 2)
    assert (found.state, found.cause) == ("running", f"the release of version 1 has failed: {cause}")


def test_the_stable_release_serves_while_the_latest_waits():
    versions = release(0, "good", Stable=True), release(1, "good", count=2), release(2, "new")
    found = state_of(*versions, deployments=[deployment(2, "running")]).release
    assert (found.version, found.verdict, found.serving_version) == (2, "pending", 0)


def test_a_rollback_from_a_ready_release_is_no_failure():
    versions = release(0, "first", Stable=True), release(1, "second", Stable=True), release(2, "first", Stable=True)
    found = state_of(*versions, allocs=[alloc(job_version=2)])
    assert (found.release.version, found.release.verdict, found.cause) == (2, "ready", "")
