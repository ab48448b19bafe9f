"""Which exits of a task use up a restart attempt."""

from orch.core.lifecycle.restart import NO_RESTARTS, ExitResult
from orch.model.allocs.alloc import StartHistory, TaskEvent
from orch.model.allocs.exit_rules import FAIL, UNPUBLISHED
from orch.model.jobs.options import JobOptions
from orch.model.runs.stalls import STALLED
from orch.model.values import HOUR, SECOND
from tests.core.lifecycle.played import Played
from tests.support.cases import cases


def running(attempts=1, delay=SECOND, job_type="batch"):
    policy = {"Attempts": attempts, "Delay": delay, "Interval": HOUR, "Mode": "fail"}
    alloc = Played({"Name": "a", "RestartPolicy": policy}, job_type=job_type)
    alloc.begin()
    alloc.started("a")
    return alloc


def restart(alloc, kind, *, is_failure=True):
    return alloc.take(alloc.machine.restart(TaskEvent(type=kind), alloc.now, task="a", is_failure=is_failure))


def test_a_stall_uses_an_attempt_although_the_task_exits_with_code_0():
    alloc = running()
    assert restart(alloc, STALLED) + alloc.exited("a") + alloc.wait(1) == ["-a", "+a"]
    alloc.started("a")
    assert restart(alloc, STALLED) + alloc.exited("a") + alloc.wait(1) == ["-a"]
    assert alloc.machine.status[0] == "failed"


def test_the_exit_code_of_a_stalled_task_matches_no_rule():
    alloc = running()
    alloc.machine.follow_rules(JobOptions.model_validate({"FailOnExitCodes": [143]}))
    assert restart(alloc, STALLED) + alloc.exited("a", 143) + alloc.wait(1) == ["-a", "+a"]


@cases("is_failure, status", failed_check=(True, "failed"), requested_restart=(False, "running"))
def test_only_a_failure_needs_an_attempt_for_its_restart(is_failure, status):
    alloc = running(attempts=0)
    restart(alloc, "Restart Signaled", is_failure=is_failure)
    alloc.exited("a", 130)
    assert alloc.machine.status[0] == status


def test_files_that_cannot_be_published_fail_the_job_without_a_further_attempt():
    alloc = running(attempts=5)
    alloc.machine.task_exited("a", ExitResult(error="too large", cannot_publish=True), alloc.now)
    last = alloc.machine.states["a"].events[-1]
    assert (alloc.machine.status[0], last.restart_reason, last.display_message) == ("failed", FAIL, UNPUBLISHED)


@cases("delay, seconds", policys_delay=(3 * SECOND, 3), at_least_a_second=(1, 1))
def test_a_worker_that_is_killed_during_an_item_restarts_without_an_attempt(delay, seconds):
    alloc = running(attempts=0, delay=delay)
    assert alloc.take(alloc.machine.task_exited("a", ExitResult(signal=9, is_charged_to_item=True), alloc.now)) == []
    assert (alloc.wait(seconds - 0.5), alloc.wait(0.5)) == ([], ["+a"])


@cases(
    "job_type, before, ends",
    batch_task=("batch", lambda alloc: None, True),
    service=("service", lambda alloc: None, False),
    stopped_service=("service", Played.stop, True),
    stalled_task=("batch", lambda alloc: restart(alloc, STALLED), False),
)
def test_whether_exit_code_0_ends_a(job_type, before, ends):
    alloc = running(job_type=job_type)
    before(alloc)
    assert alloc.machine.ends_on_success("a") == ends


def test_a_later_start_has_lost_the_time_since_its_checkpoint():
    machine = running().machine
    machine.resuming("a", 5, now=100)
    machine.resuming("a", 130, now=150)
    assert machine.states["a"].history == StartHistory(first_start=100, last_start=150, resumed_from=5, lost=20)


def test_a_failed_start_without_attempts_is_left_to_the_reschedule_policy():
    alloc = Played({"Name": "a"})
    alloc.begin()
    alloc.machine.task_start_failed("a", TaskEvent(type="Driver Failure"), alloc.now, recoverable=True)
    assert (alloc.machine.status[0], alloc.machine.states["a"].events[-1].restart_reason) == ("failed", NO_RESTARTS)
