"""What the deployment watcher does at a deadline, when it unblocks a region, and to what it reverts."""

from msgspec.structs import replace

from orch.core.watchers import rollout
from orch.core.watchers.deployments import PUSH_DELAY, PUSH_STEP, DeploymentWatcher
from orch.model.allocs.alloc import AllocDeploymentStatus, TaskEvent, TaskState
from orch.model.allocs.exit_rules import HOST_FAULT, MAX_REQUEUES, REQUEUE
from orch.model.jobs.history import ScalingEvent, ScalingHistory
from orch.model.regions.multiregion import RolloutPart
from orch.model.scheduling.deployment import FAILED_CAPACITY, MISSED_DEADLINE, STALLED, WAITS, GroupDeployment
from orch.model.tenants.security import Namespace
from orch.model.values import MINUTE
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
from tests.support.state_commands import make_alloc, make_eval

NOW = 10 * MINUTE
DUE = {"desired_total": 2, "progress_deadline": MINUTE, "require_progress_by": NOW}
LATER = {**DUE, "require_progress_by": NOW + MINUTE}
BLOCKED = make_eval("blocked", status="blocked")
REVERTS = {"Update": {"AutoRevert": True}}


def slot(name, status=HEALTHY, **fields):
    return make_alloc(name, deployment_id="d", deployment_status=status, **fields)


def watched(store):
    """The watcher after one check, whose commands are applied."""
    watcher = DeploymentWatcher(ids=lambda: "new")
    watcher.restore(store.snapshot(), now=NOW)
    after(store, *watcher.tick(store.snapshot(), now=NOW))
    return watcher


def releases(*groups):
    return [version(0, group(code="old"), stable=True), version(1, *groups)]


def rolling(multiregion=False, **groups):
    return deployment(job_version=1, groups=groups or {"api": DUE}, is_multiregion=multiregion)


WAITING, REJECTED = ("failed", FAILED_CAPACITY, 1), ("failed", MISSED_DEADLINE, 1)
REVERTED = ("failed", f"{MISSED_DEADLINE} - rolling back to job version 0", 2)


@cases(
    "rows, expected",
    time_left=([*releases(), rolling(api=LATER), BLOCKED], ("running", "", 1)),
    no_progress=([*releases(), rolling()], REJECTED),
    no_progress_without_auto_revert=([*releases(group(Update={"AutoRevert": False})), rolling()], REJECTED),
    ended_before=([*releases(), replace(rolling(), status="cancelled")], ("cancelled", "", 1)),
    only_a_stopped_unproven_slot=(
        [*releases(group(**REVERTS)), rolling(), slot("a", None, desired_status="stop"), BLOCKED],
        REVERTED,
    ),
    note_is_not_due=([*releases(), rolling(api=LATER), slot("a"), slot("b")], ("running", "", 1)),
    no_progress_with_auto_revert=([*releases(group(**REVERTS)), rolling()], REVERTED),
    auto_revert_in_one_of_two_groups=([*releases(group(), group("db", **REVERTS)), rolling(api=DUE, db=DUE)], REVERTED),
    auto_revert_in_a_finished_group=([*releases(group(), group("db", **REVERTS)), rolling(api=DUE, db={})], REJECTED),
    no_capacity=([*releases(), rolling(), BLOCKED], WAITING),
    no_capacity_beside_a_group_that_starts=(
        [*releases(group(), group("db")), rolling(api=DUE, db=LATER), slot("a", None, task_group="db"), BLOCKED],
        WAITING,
    ),
    no_capacity_for_any_slot=([*releases(group(**REVERTS)), rolling(), BLOCKED], REVERTED),
    capacity_for_only_a_canary=([*releases(group(**REVERTS)), rolling(), slot("a", HEALTHY_CANARY), BLOCKED], REVERTED),
    capacity_for_one_slot=(
        [*releases(group(**REVERTS)), rolling(), slot("a"), slot("b", HEALTHY_CANARY, desired_status="stop"), BLOCKED],
        WAITING,
    ),
    no_capacity_in_a_region=([*releases(), rolling(True), BLOCKED], ("running", STALLED, 1)),
    no_progress_in_a_region=([*releases(), rolling(True)], REJECTED),
    time_left_in_a_region=([*releases(), rolling(True, api=LATER), BLOCKED], ("running", "", 1)),
    region_that_has_placed_nothing=(
        [*releases(), rolling(True, api={**DUE, "require_progress_by": 0}), BLOCKED],
        ("running", WAITS + "capacity", 1),
    ),
    region_with_one_started_group=(
        [*releases(), rolling(True, api=DUE, db={}), BLOCKED],
        ("running", STALLED, 1),
    ),
    healthy_canary_at_its_deadline=(
        [
            *releases(),
            rolling(api={**DUE, "desired_canaries": 1, "placed_canaries": ("a",), "healthy_allocs": 1}),
            slot("a", HEALTHY_CANARY),
        ],
        ("running", WAITS + "promotion", 1),
    ),
    blocked_after_its_slots_were_healthy=(
        [*releases(group(), group("db", 0)), rolling(), slot("a"), slot("b"), BLOCKED],
        ("running", WAITS + "capacity", 1),
    ),
)
def test_deadline_with(rows, expected):
    store = store_of(*rows)
    watched(store)
    found = store.snapshot().deployment("d")
    assert (found.status, found.status_description, store.snapshot().job("default", "web").version) == expected
    assert found.lacks_capacity == (expected == WAITING)


@cases(
    "groups",
    deadline={"api": LATER},
    note_for_a_group_without_allocations={"api": {"progress_deadline": NOW + MINUTE}},
)
def test_the_watcher_wakes_for_the(groups):
    assert watched(store_of(*releases(), rolling(**groups))).next_wake() == NOW + MINUTE


def test_a_deployment_that_lacks_capacity_has_no_deadline_but_replaces_failed_allocations():
    store = store_of(*releases(), replace(rolling(), status="failed", lacks_capacity=True), slot("a", UNHEALTHY))
    watcher = watched(store)
    assert NOW < watcher.next_wake() <= NOW + PUSH_DELAY + PUSH_STEP
    state = after(store, *watcher.tick(store.snapshot(), now=watcher.next_wake()))
    assert state.alloc("a").desired_transition.reschedule and state.deployment("d").lacks_capacity
    assert watcher.next_wake() is None


def submitted(number, count=2, rollout_time=1, **fields):
    regions = {"Regions": [{"Name": "eu"}, {"Name": "us"}]}
    return version(number, group(count=count), rollout_time=rollout_time, Multiregion=regions, **fields)


HELD = RolloutPart(namespace="default", job_id="web", job_version=1, is_held=True)


@cases(
    "rows, job_version, status",
    held_by_its_rollout=([submitted(1), HELD], 1, "blocked"),
    released=([submitted(1), replace(HELD, is_held=False)], 1, "successful"),
    without_a_rollout=([submitted(1)], 1, "successful"),
    overtaken_by_a_newer_rollout=([submitted(0), submitted(1, rollout_time=2), HELD], 0, "blocked"),
    scaled_during_the_rollout=([submitted(0, stable=True), submitted(1), submitted(2, 3), HELD], 2, "blocked"),
    scaled_after_its_proof=([submitted(1, stable=True), submitted(2, 3), HELD], 2, "successful"),
    reverted=([submitted(1), submitted(2, rollout_time=9), HELD], 2, "successful"),
)
def test_a_blocked_deployment_that_is(rows, job_version, status):
    store = store_of(*rows, deployment("blocked", job_version=job_version, is_multiregion=True))
    watched(store)
    assert store.snapshot().deployment("d").status == status


LOADING = {"create_time": NOW - 1, "status": None}


@cases(
    "state, allocs, deadline",
    late_placement=(DUE, [slot("a", **LOADING)], NOW - 1 + MINUTE),
    late_canary=(DUE, [slot("a", AllocDeploymentStatus(canary=True), create_time=NOW)], NOW + MINUTE),
    earliest_of_two=(DUE, [slot("a", None, create_time=NOW), slot("b", **LOADING)], NOW - 1 + MINUTE),
    early_placement=(DUE, [slot("a", None)], NOW),
    after_a_failure=({**DUE, "unhealthy_allocs": 1}, [slot("a", **LOADING)], NOW),
    on_a_disconnected_node=(DUE, [slot("a", client_status="unknown", **LOADING)], NOW),
    stopped_placement=(DUE, [slot("a", desired_status="stop", **LOADING)], NOW),
    of_another_group=(DUE, [slot("a", task_group="db", **LOADING)], NOW),
    canaries_at_count_0=({**DUE, "desired_total": 0, "desired_canaries": 1}, [], None),
)
def test_deadline_after_a_placement(state, allocs, deadline):
    assert rollout.deadlines(rolling(api=state), allocs).get("api") == deadline


def failed(requeues=0, **event):
    states = {"main": TaskState(failed=True, events=(TaskEvent(restart_reason=REQUEUE, **event),))}
    return slot("a", UNHEALTHY, task_states=states, requeues=requeues)


@cases(
    "alloc, ends",
    fault_of_the_task=(failed(), True),
    fault_of_the_host=(failed(type=HOST_FAULT), False),
    fault_of_too_many_hosts=(failed(MAX_REQUEUES, type=HOST_FAULT), True),
)
def test_a_deployment_without_a_deadline_after_a(alloc, ends):
    assert rollout.ends_deployment(alloc, GroupDeployment(), version(0), now=1) == ends


def scalings(*events):
    """Each event is a count and an index, newest first."""
    listed = tuple(ScalingEvent(count=count, create_index=index) for count, index in events)
    return ScalingHistory(namespace="default", job_id="web", scaling_events={"api": listed})


def good(number=0, count=2, *, scaling=None, **fields):
    return version(number, group(count=count, code="good", Scaling=scaling), JobModifyIndex=10, **fields)


def bad(number, count=2, code="bad"):
    return version(number, group(count=count, code=code))


STABLE = good(stable=True)


@cases(
    "rows, count",
    count_of_the_failed_job_file=([STABLE, bad(1, 9)], 2),
    count_that_scaling_has_set=([STABLE, bad(1), bad(2, 9)], 9),
    last_of_two_scalings=([STABLE, bad(1), bad(2, 9), bad(3, 1, "worse"), bad(4, 7, "worse")], 7),
    scaling_before_the_stable_version=([bad(0), bad(1, 9), good(2, stable=True), bad(3)], 2),
    scaling_above_the_stable_policy=([good(stable=True, scaling={"Min": 2, "Max": 8}), bad(1), bad(2, 9)], 2),
    scaling_below_the_stable_policy=([good(count=3, stable=True, scaling={"Min": 2, "Max": 8}), bad(1), bad(2, 1)], 3),
    scaling_at_both_limits=([good(stable=True, scaling={"Min": 9, "Max": 9}), bad(1), bad(2, 9)], 9),
    policy_without_a_maximum=([good(stable=True, scaling={"Min": 0, "Max": -1}), bad(1), bad(2, 9)], 9),
    job_file_that_changes_only_the_count=([STABLE, good(1, 9), scalings((5, 10))], 2),
    scalings_before_such_a_job_file=([STABLE, good(1, 9), scalings((None, 13), (6, 12), (5, 11))], 6),
    load_of_an_endpoint=([endpoint(0, 1, stable=True), endpoint(1, 4, "bad")], 4),
    load_above_the_stable_range=([endpoint(0, 1, replicas=(0, 3), stable=True), endpoint(1, 4, "bad")], 3),
)
def test_count_of_a_revert_with(rows, count):
    state = state_of(*rows)
    back, _ = rollout.rollback(state, deployment(job_version=state.job("default", "web").version), "Failed")
    assert (back.stable, back.task_groups[0].count) == (True, count)


@cases(
    "rows, job_version, outcome",
    new_count_since=([STABLE, bad(1), bad(2, 9)], 1, "- rolling back to job version 0"),
    pruned_version=([STABLE, bad(2)], 1, "- rolling back to job version 0"),
    new_release_since=([STABLE, bad(1), bad(2, code="fixed")], 1, "as the job has changed since"),
    only_another_range=([endpoint(0, stable=True), endpoint(1, replicas=(2, 5))], 1, "number of replicas differs"),
    only_a_scaling=([STABLE, good(1, 9), scalings((9, 11))], 1, "has same specification"),
    stable_version_with_failed_content=(
        [STABLE, version(1, group(code="bad"), group("db"), stable=True, rejected=("api",)), bad(2, code="other")],
        *(2, "- rolling back to job version 0"),
    ),
    failed_content_that_the_job_still_has=(
        [STABLE, version(1, group(code="bad"), group("db"), stable=True, rejected=("api",)), bad(2)],
        *(2, "- rolling back to job version 1"),
    ),
)
def test_outcome_of_a_revert_with(rows, job_version, outcome):
    back, description = rollout.rollback(state_of(*rows), deployment(job_version=job_version), "Failed")
    assert description.endswith(outcome)
    assert (back is not None) == outcome.startswith("- rolling")


def with_db(number, count, code, db="new", **fields):
    return version(number, group(count=count, code=code), group("db", code=db), **fields)


@cases(
    "first, expected",
    earlier_content_that_has_run=(with_db(0, 2, "good", "old", stable=True), (2, "good")),
    no_content_that_has_run=(with_db(0, 0, "good", "old", stable=True), None),
    same_content_that_has_run=(with_db(0, 2, "bad", "old", stable=True), None),
)
def test_a_revert_skips_what_became_stable_at_a_count_of_0(first, expected):
    state = state_of(first, with_db(1, 0, "bad", stable=True), with_db(2, 2, "bad"), scalings((2, 10**6)))
    back, _ = rollout.rollback(state, deployment(job_version=2), "Failed")
    assert (back and back.task_groups[0]) == (expected and with_db(0, *expected).task_groups[0])


@cases("namespace, expected", own=("team", FAILED_CAPACITY), of_a_namesake=("default", MISSED_DEADLINE))
def test_a_deadline_is_excused_by_a_blocked_evaluation_that_is(namespace, expected):
    jobs = (job.changed(namespace="team") for job in releases())
    store = store_of(*jobs, version(0), replace(rolling(), namespace="team"), replace(BLOCKED, namespace=namespace))
    watched(store)
    assert store.snapshot().deployment("d").status_description == expected


@cases("namespace, status", own=("team", "blocked"), of_a_namesake=("default", "successful"))
def test_a_blocked_deployment_waits_for_a_rollout_that_is(namespace, status):
    blocked = replace(deployment("blocked", job_version=1, is_multiregion=True), namespace="team")
    store = store_of(
        Namespace(name="team"), submitted(1, Namespace="team"), blocked, replace(HELD, namespace=namespace)
    )
    watched(store)
    assert store.snapshot().deployment("d").status == status


def test_a_revert_uses_the_versions_and_the_scalings_of_its_own_namespace():
    own = [job.changed(namespace="team") for job in (STABLE, good(1, 9))]
    scaled = replace(scalings((6, 12)), namespace="team")
    state = state_of(Namespace(name="team"), *own, scaled, bad(0), scalings((5, 12)))
    back, _ = rollout.rollback(state, replace(deployment(job_version=1), namespace="team"), "Failed")
    assert (back.namespace, back.task_groups[0].count) == ("team", 6)


SERVES = endpoint(0, replicas=(0, 3), stable=True)


@cases(
    "rows, expected",
    scaling_before_the_release=([endpoint(1, 2, replicas=(2, 5)), endpoint(2, 2, "bad", replicas=(2, 5))], (2, 5)),
    scaling_during_the_release=(
        [endpoint(1, 1, "bad", replicas=(0, 3)), endpoint(2, 2, "bad", replicas=(2, 5))],
        (2, 5),
    ),
    release_with_another_range=([endpoint(1, 2, "bad", replicas=(2, 5))], (0, 3)),
    scaling_and_such_a_release=([endpoint(1, 2, replicas=(2, 5)), endpoint(2, 1, "bad", replicas=(1, 1))], (2, 5)),
)
def test_range_of_a_revert_after(rows, expected):
    back, _ = rollout.rollback(state_of(SERVES, *rows), deployment(job_version=len(rows)), "Failed")
    assert (back.endpoint.min_replicas, back.endpoint.max_replicas) == expected
    assert back.task_groups[0].tasks == SERVES.task_groups[0].tasks
    assert back.task_groups[0].count == 2
