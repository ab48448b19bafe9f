"""When a gang holds capacity between two attempts, for how long, and what the hold keeps of a quota."""

from msgspec.structs import replace

from orch.core.state.workloads.gang_holds import AFTER_EXIT, WHILE_STOPPING, all_holds, with_quota
from orch.core.state.workloads.gangs import with_loss
from orch.model.allocs.alloc import GangAttempt, TaskEvent, TaskState
from orch.model.allocs.exit_rules import FAIL, OUT_OF_TIME, REBOOTED
from orch.model.allocs.termination import Reason
from orch.model.tenants.quota import QuotaLimit, QuotaResources, QuotaSpec
from orch.model.tenants.security import Namespace
from tests.support.broker_cluster import make_alloc, make_eval, make_job, make_node
from tests.support.cases import cases
from tests.support.given_state import state_of

GANG = make_job(Type="batch", Status="pending", Orch={"Gang": True})


def member(name, reason=Reason.GANG, *, event=None, **fields):
    states = {"t": TaskState(failed=True, events=(event,))} if event else {}
    fields = {"client_status": "failed", "modify_time": 10, "task_states": states, **fields}
    return make_alloc(name, "n1", gang=GangAttempt(size=2), termination_reason=reason.value, **fields)


FAILED = member("a", Reason.EXIT_CODE)
FINAL = member("a", Reason.EXIT_CODE, event=TaskEvent(restart_reason=FAIL))
STOPPING = member("b", desired_status="stop", client_status="running", modify_time=20)
END = 10 + AFTER_EXIT


@cases(
    "job, rows, until",
    all_members_have_exited=(GANG, [FAILED, member("b", modify_time=20)], 20 + AFTER_EXIT),
    member_still_saves=(GANG, [FAILED, STOPPING], 20 + WHILE_STOPPING),
    member_still_runs=(GANG, [FAILED, member("b", client_status="running")], None),
    never_placed=(GANG, [], None),
    stopped_job=(GANG.changed(stop=True), [FAILED], None),
    dead_job=(GANG.changed(status="dead"), [FAILED], None),
    new_job_version=(GANG.changed(version=1), [FAILED, member("b", job_version=1)], None),
    purged_namesake=(GANG.changed(create_index=5), [FAILED], None),
    success=(GANG, [member("a", Reason.SUCCESS)], None),
    preemption=(GANG, [FAILED, member("b", Reason.PREEMPTED)], None),
    preemption_of_an_earlier_attempt=(GANG, [replace(FAILED, create_index=5), member("b", Reason.PREEMPTED)], END),
    time_limit=(GANG, [FAILED, member("b", Reason.TIME_LIMIT)], None),
    requeue_at_the_time_limit=(GANG, [member("b", Reason.TIME_LIMIT, event=TaskEvent(type=OUT_OF_TIME))], END),
    exit_code_that_fails_the_job=(GANG, [FINAL, member("b")], None),
    such_a_code_beside_a_lost_member=(GANG, [FINAL, member("b", client_status="lost")], END),
    such_a_code_beside_a_returned_member=(GANG, [FINAL, member("b", Reason.LOST)], END),
    such_a_code_beside_a_reboot=(GANG, [FINAL, member("b", event=TaskEvent(type=REBOOTED))], END),
    restart_within_the_hold=(GANG, [FAILED, make_eval("e", wait_until=END - 1)], END),
    restart_after_the_hold=(GANG, [FAILED, make_eval("e", wait_until=END), make_eval("f")], None),
    cancelled_restart=(GANG, [FAILED, make_eval("e", wait_until=END, status="canceled")], END),
)
def test_end_of_the_hold_with(job, rows, until):
    assert [hold.until for hold in all_holds(state_of(job, make_node("n1"), *rows))] == ([until] if until else [])


@cases("yields, evals", plain=(False, []), yielding_and_blocked=(True, [make_eval("e", status="blocked")]))
def test_a_hold_has_live_placeholders_for_the_unfinished_members(yields, evals):
    job = GANG.changed(priority=70, orch=GANG.orch.changed(yield_to_endpoints=yields))
    (hold,) = all_holds(state_of(job, make_node("n1"), FAILED, member("b", Reason.SUCCESS), *evals))
    assert [(one.id, one.node_id, one.is_terminal) for one in hold.members] == [("a", "n1", False)]
    assert (hold.amounts["cpu"], hold.priority, hold.yields, hold.is_blocked) == (100, 70, yields, bool(evals))


@cases(
    "limit, borrow, kept, borrows",
    no_quota=(None, False, None, False),
    exceeded_quota=(199, False, 100, False),
    within_a_quota_that_borrows=(200, True, 100, False),
    above_a_quota_that_borrows=(199, True, 100, True),
)
def test_a_hold_keeps_the_quota_of_the_exited_members_with(limit, borrow, kept, borrows):
    limits = (QuotaLimit(region_limit=QuotaResources(cpu=limit), borrow=borrow),)
    quota = [QuotaSpec(name="q", limits=limits), Namespace(name="default", quota="q")] if limit else []
    state = state_of(GANG, make_node("n1"), FAILED, STOPPING, *quota)
    hold = with_quota(state, all_holds(state)[0])
    assert (hold.amounts.get("cpu"), hold.borrows) == (kept, borrows)


@cases(
    "alloc, level, reason",
    never_reported=(member("a", client_status="lost"), 5, Reason.LOST),
    reported=(member("a"), 5, Reason.GANG),
    preempted=(member("a", Reason.PREEMPTED, client_status="lost"), 5, Reason.PREEMPTED),
    level_4=(member("a", client_status="lost"), 4, Reason.GANG),
)
def test_reason_of_a_stopped_member(alloc, level, reason):
    assert state_of(level=level).rule(with_loss)(alloc).termination_reason == reason
