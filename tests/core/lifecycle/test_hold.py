"""A failed task is held: which failures are, how the hold ends, and what the task's state keeps."""

from msgspec.structs import replace

from orch.core.lifecycle import events
from orch.core.lifecycle.hold import MAX_HOLDER_STARTS
from orch.model.allocs.alloc import Allocation, DesiredTransition, GangAttempt
from orch.model.allocs.exit_rules import MAX_REQUEUES, rule_of
from orch.model.allocs.termination import Reason, termination_of
from orch.model.jobs.job import Job
from orch.model.values import HOUR, SECOND
from tests.core.lifecycle.played import Played
from tests.support.cases import cases

HOLD = 60
RULES = {"FailOnExitCodes": [4], "RequeueOnExitCodes": [5]}
JOB = Job.trusted({"Orch": {**RULES, "Run": {"Script": {"KeepOnFailure": HOLD * SECOND}}}})
ONE_RETRY = {"Attempts": 1, "Mode": "fail", "Interval": HOUR, "Delay": SECOND}


def running(task=None, record=None, **group):
    record = record or Allocation()
    alloc = Played({"Name": "a", **(task or {})}, job_type="batch", is_gang=record.gang is not None, **group)
    alloc.machine.follow_record(record, JOB)
    alloc.begin()
    alloc.started("a")
    return alloc


def held(**group):
    alloc = running(**group)
    assert alloc.exited("a", 3) == ["+a"]
    alloc.started("a")
    return alloc


def tell(alloc, **transition):
    alloc.machine.follow_record(Allocation(desired_transition=DesiredTransition(**transition)), JOB)
    return alloc.wait(0)


def reported(alloc):
    return Allocation(client_status=alloc.machine.status[0], task_states=alloc.machine.states)


def assert_ends_with_its_failure(alloc):
    alloc.exited("a", 130)
    how = termination_of(reported(alloc))
    assert alloc.machine.is_finished and alloc.machine.status[0] == "failed"
    assert (how.reason, how.exit_code, rule_of([reported(alloc)])) == (Reason.EXIT_CODE, 3, "")


def test_a_failure_is_held_for_its_time():
    alloc = held()
    assert alloc.machine.status[0] == "running" and alloc.machine.running_tasks() == ("a",)
    assert alloc.wait(HOLD - 1) == [] and alloc.wait(1) == ["-a"]
    assert_ends_with_its_failure(alloc)


def test_a_hold_is_reported_once_it_can_be_entered():
    alloc = running()
    alloc.exited("a", 3)
    assert (alloc.machine.status[0], alloc.machine.reported_states["a"].held_since) == ("running", 0)
    alloc.started("a")
    assert alloc.machine.reported_states["a"].held_since == alloc.now


def test_a_stop_ends_the_hold():
    alloc = held()
    assert alloc.stop() == ["-a"]
    assert_ends_with_its_failure(alloc)


def test_the_time_limit_ends_the_hold_but_does_not_become_its_cause():
    alloc = held(MaxRunDuration=10 * SECOND)
    assert alloc.wait(10) == ["-a"]
    assert_ends_with_its_failure(alloc)


def test_a_reboot_ends_the_hold_without_a_requeue():
    alloc = held()
    alloc.machine.host_rebooted(alloc.now)
    assert termination_of(reported(alloc)).exit_code == 3 and rule_of([reported(alloc)]) == ""


def test_later_events_do_not_displace_the_cause():
    alloc = held()
    for _ in range(3 * events.MAX_EVENTS):
        alloc.machine.note("a", events.reconnected(), alloc.now)
    assert len(alloc.types("a")) <= 2 * events.MAX_EVENTS
    alloc.stop()
    assert_ends_with_its_failure(alloc)


def test_only_the_last_attempt_is_held():
    alloc = running({"RestartPolicy": ONE_RETRY})
    assert alloc.exited("a", 3) == [] and alloc.wait(1) == ["+a"] and not alloc.machine.is_held
    alloc.started("a")
    assert alloc.exited("a", 3) == ["+a"] and alloc.machine.is_held


@cases(
    "code, record, is_held",
    success=(0, Allocation(), False),
    requeue=(5, Allocation(), False),
    last_requeue=(5, Allocation(requeues=MAX_REQUEUES, gang=GangAttempt(restarts=(999 * SECOND,))), True),
    final_code=(4, Allocation(), True),
    gang_with_a_retry_left=(3, Allocation(gang=GangAttempt()), False),
    gang_with_an_old_restart=(3, Allocation(gang=GangAttempt(restarts=(-2 * HOUR,))), False),
    gang_without_a_retry_left=(3, Allocation(gang=GangAttempt(restarts=(999 * SECOND,))), True),
    gang_with_a_final_code=(4, Allocation(gang=GangAttempt()), True),
)
def test_an_exit_is_held_if_nothing_would_try_again(code, record, is_held):
    alloc = running({"RestartPolicy": ONE_RETRY}, record)
    alloc.exited("a", code)
    assert (alloc.machine.is_held, alloc.machine.is_finished) == (is_held, not is_held)


def test_a_stopped_task_and_a_failed_start_are_not_held():
    stopped = running()
    stopped.stop()
    stopped.exited("a", 3)
    unstarted = Played({"Name": "a"}, job_type="batch")
    unstarted.machine.follow_record(Allocation(), JOB)
    unstarted.begin()
    unstarted.machine.task_start_failed("a", events.driver_failure("no image"), unstarted.now, recoverable=False)
    assert stopped.machine.is_finished and unstarted.machine.is_finished


def test_a_waiting_program_that_dies_starts_again_but_not_forever():
    alloc = held()
    for _ in range(MAX_HOLDER_STARTS - 1):
        assert alloc.exited("a", 137) == ["+a"]
        alloc.started("a")
    assert_ends_with_its_failure(alloc)


def test_a_restart_leaves_a_hold_alone():
    alloc, event = held(), events.restart_signaled("by hand")
    assert alloc.machine.restart(event, alloc.now) == alloc.machine.restart_everything(event, alloc.now) == []
    assert alloc.wait(HOLD) == ["-a"]


def test_the_next_agent_continues_the_hold():
    states = held().machine.states
    alloc = Played({"Name": "a"}, job_type="batch", states=states)
    alloc.machine.follow_record(Allocation(), JOB)
    assert alloc.begin() == [] and alloc.machine.status[0] == "running" and alloc.wait(HOLD) == ["-a"]
    assert_ends_with_its_failure(alloc)


def test_a_member_joins_the_hold_of_its_gang():
    alloc = running(record=Allocation(gang=GangAttempt()))
    assert tell(alloc, hold=True) == ["-a"] and tell(alloc, hold=True) == []
    assert alloc.exited("a", 130) == ["+a"] and alloc.started("a") == []
    assert alloc.machine.status[0] == "running" and alloc.wait(HOLD) == ["-a"]
    alloc.exited("a", 130)
    record = replace(reported(alloc), desired_transition=DesiredTransition(hold=True))
    assert termination_of(record).reason is Reason.GANG


def test_an_extension_moves_the_time_limit_and_the_end_of_a_hold():
    limited = running(MaxRunDuration=10 * SECOND)
    assert tell(limited, time_limit=30 * SECOND) == limited.wait(29) == [] and limited.wait(1) == ["-a"]
    alloc = held()
    assert tell(alloc, hold_time=2 * HOLD * SECOND) == alloc.wait(2 * HOLD - 1) == [] and alloc.wait(1) == ["-a"]
