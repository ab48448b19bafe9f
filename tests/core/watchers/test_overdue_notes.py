"""What an overdue deployment says that it waits for, and when a lack of capacity excuses the deployment."""

from types import SimpleNamespace

from orch.core.watchers import overdue
from orch.model.scheduling.deployment import IS_RUNNING, WAITS, Deployment, GroupDeployment
from tests.support.cases import cases
from tests.support.state_commands import make_alloc, make_job


def state(*, is_blocked=False, allocs=(), is_ready=False, **job):
    return SimpleNamespace(
        job=lambda *_: make_job(**job),
        blocked_evals_by_job=lambda *_: ["blocked"] * is_blocked,
        allocs_by_job=lambda *_: allocs,
        node=lambda _: SimpleNamespace(is_ready=is_ready),
    )


def deployment(description=IS_RUNNING, status="running", **group):
    groups = {"api": GroupDeployment(**group)}
    fields = {"status": status, "status_description": description, "task_groups": groups, "create_time": 100}
    return Deployment(id="d", namespace="default", job_id="web", **fields)


UNKNOWN, LOST = make_alloc("a", client_status="unknown"), make_alloc("b", client_status="lost")
CANARIES = {"desired_canaries": 2, "healthy_allocs": 2}


@cases(
    "snapshot, given, is_overdue, description",
    count_0=(state(count=0, is_blocked=True), deployment(), True, WAITS + "a count above 0"),
    healthy_canaries=(state(is_blocked=True), deployment(**CANARIES), True, WAITS + "promotion"),
    promotion_that_the_scheduler_has_named=(state(), deployment("needs promotion", **CANARIES), True, None),
    missing_canary=(state(is_blocked=True), deployment(desired_canaries=2, healthy_allocs=1), True, WAITS + "capacity"),
    unreachable_node=(state(allocs=[UNKNOWN]), deployment(), True, WAITS + "an unreachable node"),
    other_reason=(state(), deployment(WAITS + "capacity"), True, WAITS + "allocations to be replaced"),
    same_reason=(state(is_blocked=True), deployment(WAITS + "capacity"), True, None),
    progress_after_a_note=(state(), deployment(WAITS + "capacity"), False, IS_RUNNING),
    progress_without_a_note=(state(), deployment("other"), False, None),
)
def test_note_for(snapshot, given, is_overdue, description):
    command = overdue.note(snapshot, given, is_overdue=is_overdue)
    assert (command and command.deployment_update.status_description) == description
    assert command is None or command.deployment_update.is_note


@cases(
    "given, time",
    nothing_placed=(deployment(progress_deadline=7), 107),
    deadline_of_the_last_progress=(deployment(progress_deadline=7, require_progress_by=300), 300),
    no_deadline=(deployment(), None),
    paused_deployment=(deployment(status="paused", progress_deadline=7), None),
)
def test_time_of_the_note_with(given, time):
    assert overdue.note_time(given) == time


@cases(
    "snapshot, given, allocs, is_excused",
    blocked_evaluation=(state(is_blocked=True), deployment(), [], True),
    unhealthy_allocation=(state(is_blocked=True), deployment(unhealthy_allocs=1), [], False),
    allocation_without_health=(state(is_blocked=True), deployment(), [make_alloc("a")], False),
    such_an_allocation_in_another_group=(
        state(is_blocked=True),
        deployment(),
        [make_alloc("a", task_group="db")],
        True,
    ),
    service_that_is_not_blocked=(state(), deployment(), [], False),
    lost_node_of_a_system_job=(state(kind="system"), deployment(), [LOST], True),
    empty_slot_on_a_ready_node=(state(kind="system", is_ready=True), deployment(), [LOST], False),
    unreachable_node_of_a_system_job=(state(kind="system", allocs=[UNKNOWN]), deployment(), [LOST], False),
)
def test_lack_of_capacity_with(snapshot, given, allocs, is_excused):
    assert overdue.lacks_only_capacity(snapshot, given, allocs, {"api"}) == is_excused


@cases("successor, is_excused", same_slot=({}, True), other_group=({"task_group": "db"}, False))
def test_an_ended_allocation_on_a_ready_node_is_no_obstacle_beside_an_allocation_of_the(successor, is_excused):
    allocs = [LOST, make_alloc("c", **successor)]
    assert overdue.lacks_only_capacity(state(kind="system", is_ready=True), deployment(), allocs, ()) == is_excused
