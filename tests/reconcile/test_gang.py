"""When a gang of three runs again, and on which nodes."""

import pytest
from msgspec.structs import replace

from orch.core.lifecycle.events import host_fault
from orch.model.allocs.alloc import DesiredTransition, GangAttempt, TaskEvent, TaskState
from orch.model.allocs.gang import UNRECOVERABLE
from orch.model.allocs.termination import Reason
from orch.model.jobs.job import Task, TaskGroup
from orch.model.jobs.policies import RestartPolicy
from orch.model.nodes.node import Node
from orch.model.values import HOUR, MINUTE
from orch.reconcile import descriptions
from orch.reconcile.gang import NODE_FAULTS, reconcile_gang
from orch.reconcile.reschedule import CLOCK_SLACK
from tests.reconcile.service_views import AT_ONCE, NOW, make_alloc, make_view, needing, stopped_in, with_job_fields

FAILED_AT = NOW - MINUTE
TWICE = RestartPolicy(attempts=2, interval=HOUR, delay=7, mode="fail")


def reconciled(first=None, others="complete", *, ages=(), policy=TWICE, **view):
    """By default the first member has failed. Earlier restarts have these `ages` at that failure."""
    attempt = GangAttempt(number=3, size=3, restarts=tuple(FAILED_AT - age for age in ages))
    members = [replace(make_alloc(0, "failed"), **first or {}), make_alloc(1, others), make_alloc(2, others)]
    tasks = (Task(name="sidecar"), Task(name="main", restart_policy=policy))
    made = make_view([replace(member, gang=attempt) for member in members], tasks=tasks, **view)
    return reconcile_gang(made, made.job)


@pytest.mark.parametrize(
    ("ages", "mode", "delay", "counted"),
    [
        ((), "fail", 7, 1),
        ((HOUR + 1, HOUR, 5), "fail", 7, 2),
        ((HOUR - 1, 5), "fail", None, 0),
        ((HOUR - 9, 5), "delay", 9, 0),
    ],
)
def test_restarts_count_within_their_interval(ages, mode, delay, counted):
    following = reconciled(ages=ages, policy=TWICE.changed(mode=mode)).next
    assert (following and following.due - FAILED_AT) == delay
    if following:
        assert (following.attempt.number, len(following.attempt.restarts), following.requeues) == (4, counted, 0)
        assert len(following.returning) == 3


def test_a_reschedule_moves_only_the_failed_member():
    following = reconciled(policy=TWICE.changed(attempts=0, mode="delay"), reschedule_policy=AT_ONCE).next
    assert (len(following.tracker.events), following.returning) == (1, {"web.api[1]", "web.api[2]"})


@pytest.mark.parametrize("reason", ["", UNRECOVERABLE, "Restart within policy"])
def test_an_unrecoverable_error_gets_no_restart(reason):
    main = TaskState(state="dead", failed=True, events=(TaskEvent(restart_reason=reason),))
    following = reconciled({"task_states": {"sidecar": TaskState(state="dead"), "main": main}}).next
    assert (following is None) == (reason == UNRECOVERABLE)


def test_a_failure_outside_the_tasks_follows_the_policy_of_the_group():
    assert reconciled({"task_states": {}}, restart_policy=TWICE).next
    assert not reconciled({"task_states": {}}).next


def test_a_gang_without_restarts_left_runs_again_after_a_loss_a_request_or_an_update():
    assert reconciled(others="lost", ages=(2, 1)).next
    assert reconciled(others="running", ages=(2, 1), tainted={"n1": None}).next
    assert not reconciled(
        {"desired_transition": DesiredTransition(force_reschedule=True)}, ages=(2, 1)
    ).next.attempt.restarts
    updated = reconciled(ages=(2, 1), version=1).next
    assert (updated.attempt.number, updated.requeues, updated.returning) == (1, 0, frozenset())


@pytest.mark.parametrize("more", [-1, 0, 1])
def test_an_attempt_that_is_not_due_gets_an_evaluation(more):
    changes = reconciled(policy=TWICE.changed(delay=MINUTE + CLOCK_SLACK + more)).changes
    waits = [evaluation.wait_until - NOW for evaluation in changes.followup_evals["api"]]
    assert (len(changes.places), waits) == ((0, [CLOCK_SLACK + 1]) if more > 0 else (3, []))


@pytest.mark.parametrize(
    ("first", "tainted", "what"),
    [
        ({"client_status": "failed", "desired_transition": DesiredTransition(migrate=True)}, {"n0": None}, "failed"),
        ({"client_status": "lost"}, {}, "lost its node"),
        ({}, {"n0": None}, "lost its node"),
        ({"desired_status": "stop"}, {}, "was stopped"),
        ({"desired_transition": DesiredTransition(migrate=True)}, {}, "was stopped"),
        (
            {"desired_transition": DesiredTransition(migrate=True)},
            {"n0": Node(status="ready")},
            "is on a draining node",
        ),
    ],
)
def test_the_others_stop_with_the_cause_before_anything_is_placed(first, tainted, what):
    changes = reconciled({"client_status": "running", **first}, "running", tainted=tainted).changes
    assert (stopped_in(changes)["a1"], changes.places) == (f"gang member web.api[0] {what}", ())


def updated(status="running", unfit="", **job):
    """Version 1 needs no restart of a gang with a member in each of three groups."""
    members = [
        replace(make_alloc(at), task_group=name, gang=GangAttempt(number=1, size=3)) for at, name in enumerate("abc")
    ]
    members[0] = replace(members[0], client_status=status)
    view = with_job_fields(make_view(members, version=1), task_groups=groups(a=1, b=1, c=1))
    view = replace(view, updates=needing(in_place=[alloc for alloc in members if alloc.task_group != unfit]))
    return reconcile_gang(view, view.job.changed(**job)).changes


def groups(**counts):
    return tuple(TaskGroup(name=name, count=count) for name, count in counts.items())


def test_a_gang_is_updated_in_place_only_whole_and_in_the_same_shape():
    assert [group.in_place_updates.ids for group in updated().groups.values()] == [{"a0"}, {"a1"}, {"a2"}]
    assert [len(group.ignores) for group in updated(version=0).groups.values()] == [1, 1, 1]
    resized = [updated(task_groups=groups(a=1, b=count, c=1)) for count in (0, 2)]
    for changes in (updated("complete"), updated(unfit="b"), *resized):
        assert stopped_in(changes)["a2"] == descriptions.UPDATING and not changes.in_place_updates


def test_a_member_that_the_servers_have_stopped_uses_no_restart():
    following = reconciled({"desired_status": "stop"}, ages=(2, 1)).next
    assert (len(following.attempt.restarts), following.due, following.requeues) == (2, 0, 0)


def test_a_gang_of_one_member_restarts():
    member = make_alloc(0, "failed", gang=GangAttempt(number=1, size=1))
    view = make_view([member], count=1, restart_policy=TWICE)
    assert reconcile_gang(view, view.job).next.attempt.number == 2


def test_a_member_does_not_return_to_a_full_disk():
    state = TaskState(state="dead", failed=True, events=(host_fault("full", is_requeued=True),))
    assert reconciled({"task_states": {"main": state}}).next.returning == {"web.api[1]", "web.api[2]"}


@pytest.mark.parametrize("reason", sorted(NODE_FAULTS - {Reason.QUARANTINED}))
def test_a_member_does_not_return_to_a_node_that_may_be_at_fault(reason):
    assert reconciled({"termination_reason": reason.value}).next.returning == {"web.api[1]", "web.api[2]"}


def test_a_quarantine_uses_no_restart_unless_the_time_limit_has_ended_the_attempt():
    quarantined = {"desired_transition": DesiredTransition(cause="a GPU has failed")}
    assert not reconciled(ages=(2, 1)).next
    following = reconciled(quarantined, ages=(2, 1)).next
    assert (len(following.attempt.restarts), following.returning) == (2, {"web.api[1]", "web.api[2]"})
    assert not reconciled({**quarantined, "termination_reason": Reason.TIME_LIMIT.value}, others="lost").next


def test_a_member_on_a_deleted_node_is_marked_as_lost_and_the_others_are_stopped():
    stops = reconciled(others="running", tainted={"n1": None}).changes.stops
    assert [(stop.alloc.id, stop.client_status) for stop in stops] == [("a1", "lost"), ("a2", "")]
