"""The ends that are no fault of a task: a reboot, a faulty disk, the time limit, and an end that a node has lost."""

from orch.core.lifecycle import events
from orch.model.allocs.alloc import TaskState
from orch.model.allocs.exit_rules import HOST_FAULT, MAX_REQUEUES, OUT_OF_TIME, REBOOTED, REQUEUE
from orch.model.jobs.options import JobOptions
from orch.model.values import SECOND
from tests.core.lifecycle.played import Played
from tests.support.cases import cases

A, B = {"Name": "a"}, {"Name": "b"}
POSTSTOP = {"Name": "after", "Lifecycle": {"Hook": "poststop"}}
FAILURE = events.setup_failure("cannot write")
REQUEUES = JobOptions.model_validate({"RequeueAtTimeLimit": True})


def running(*tasks, **group):
    alloc = Played(*tasks, job_type="batch", **group)
    for start in alloc.begin():
        alloc.started(start[1:])
    return alloc


def requeued(alloc):
    """The tasks for which the servers would requeue the allocation."""
    failed = {name: state for name, state in alloc.machine.states.items() if state.failed}
    return [name for name, state in failed.items() if REQUEUE in (event.restart_reason for event in state.events)]


def test_a_reboot_requeues_the_unfinished_tasks_and_starts_nothing():
    alloc = running(A, B, POSTSTOP)
    alloc.exited("a")
    assert alloc.take(alloc.machine.host_rebooted(alloc.now)) == []
    assert (alloc.machine.is_finished, alloc.machine.status[0]) == (True, "failed")
    assert requeued(alloc) == ["b", "after"]
    assert (alloc.types("b")[-1], REBOOTED in alloc.types("a")) == (REBOOTED, False)


def test_a_reboot_does_not_requeue_an_allocation_that_was_being_stopped():
    alloc = running(A)
    alloc.stop()
    alloc.machine.host_rebooted(alloc.now)
    assert (alloc.types("a")[-1], alloc.machine.status[0], requeued(alloc)) == (REBOOTED, "complete", [])


def test_a_time_limit_that_passed_while_the_host_was_off_does_not_hide_the_reboot():
    alloc = running(A, MaxRunDuration=SECOND)
    alloc.machine.host_rebooted(alloc.now + 5 * SECOND)
    assert (alloc.machine.status[0], requeued(alloc), alloc.machine.deadline) == ("failed", ["a"], None)


def test_a_task_that_fails_on_a_faulty_disk_requeues_the_allocation_and_stops_the_other_tasks():
    alloc = running({**A, "RestartPolicy": {"Attempts": 5}}, B, POSTSTOP)
    assert alloc.take(alloc.machine.host_failed("read-only", ("a", FAILURE), alloc.now)) == ["-b"]
    assert alloc.types("a")[-2:] == [FAILURE.type, HOST_FAULT]
    assert "read-only" in alloc.machine.states["a"].events[-1].display_message
    assert not {FAILURE.type, HOST_FAULT} & set(alloc.types("b"))
    assert (alloc.machine.states["a"].state, requeued(alloc)) == ("dead", ["a"])
    assert alloc.exited("b") == ["+after"]


@cases("ended, types", failed_set_up=(("", FAILURE), [FAILURE.type, HOST_FAULT]), waiting=(None, [HOST_FAULT]))
def test_a_faulty_disk_requeues_an_allocation_that_never_ran_without_its_poststop_task(ended, types):
    alloc = Played(A, B, POSTSTOP)
    assert alloc.take(alloc.machine.host_failed("read-only", ended, alloc.now)) == []
    assert alloc.types("a")[: len(types)] == alloc.types("b")[: len(types)] == types
    assert (alloc.machine.is_finished, requeued(alloc)) == (True, ["a", "b", "after"])


def test_a_faulty_disk_leaves_the_result_of_a_finished_task():
    alloc = running(A, B)
    alloc.exited("a")
    finished = alloc.machine.states["a"]
    assert alloc.take(alloc.machine.host_failed("read-only", ("", FAILURE), alloc.now)) == ["-b"]
    assert (alloc.machine.states["a"], requeued(alloc)) == (finished, ["b"])


@cases("ended", task=("a", events.killed()), no_task=None)
def test_a_faulty_disk_does_not_requeue_an_allocation_that_was_being_stopped(ended):
    alloc = running(A)
    alloc.stop()
    alloc.machine.host_failed("read-only", ended, alloc.now)
    assert (HOST_FAULT in alloc.types("a"), alloc.machine.states["a"].failed) == (ended is not None, False)


@cases(
    "end, is_stopping",
    nothing=(lambda alloc: None, False),
    one_success=(lambda alloc: alloc.exited("a"), False),
    all_succeed=(lambda alloc: (alloc.exited("a"), alloc.exited("b")), True),
    failure=(lambda alloc: alloc.exited("a", 1), True),
    stop=(Played.stop, True),
)
def test_the_outcome_is_decided_after(end, is_stopping):
    alloc = running(A, B)
    end(alloc)
    assert alloc.machine.is_stopping == is_stopping


@cases(
    "options, requeues, status, tasks",
    requested=(REQUEUES, 0, "failed", ["a", "b"]),
    last_requeue=(REQUEUES, MAX_REQUEUES - 1, "failed", ["a", "b"]),
    too_many_requeues=(REQUEUES, MAX_REQUEUES, "complete", []),
    not_requested=(JobOptions(), 0, "complete", []),
    no_options=(None, 0, "complete", []),
)
def test_the_time_limit_requeues_only_when_all_tasks_have_ended(options, requeues, status, tasks):
    alloc = running(A, B, MaxRunDuration=SECOND)
    alloc.machine.follow_rules(options, requeues)
    assert alloc.wait(1) == ["-a", "-b"]
    alloc.exited("a")
    assert alloc.machine.status[0] == "running"
    alloc.exited("b")
    alloc.wait(1)
    assert (alloc.machine.status[0], requeued(alloc)) == (status, tasks)
    assert alloc.types("a").count(OUT_OF_TIME) == bool(tasks)


@cases("exits, tasks", during_the_stop=("a", ["a", "b"]), after_the_end=("ab", []))
def test_the_next_agent_completes_a_requeue_at_the_time_limit(exits, tasks):
    first = running(A, B, MaxRunDuration=SECOND)
    first.wait(1)
    for task in exits:
        first.exited(task)
    alloc = Played(A, B, job_type="batch", states=first.machine.states)
    alloc.machine.follow_rules(REQUEUES)
    alloc.begin()
    if exits == "a":
        alloc.exited("b")
    assert requeued(alloc) == tasks


def test_an_end_that_only_the_servers_remember_is_restored_and_the_task_does_not_run_again():
    ended = TaskState(state="dead", started_at=1, finished_at=2)
    alloc = Played(A, B, {"Name": "c"}, job_type="batch", states={"c": TaskState(state="dead", finished_at=7)})
    reported = {"a": ended, "b": TaskState(state="running"), "c": ended}
    assert alloc.machine.forgotten_ends(reported) == {"a": ended}
    assert alloc.take(alloc.machine.restore_ends(reported, alloc.now)) == []
    assert alloc.begin() == ["+b"]
    assert (alloc.machine.states["a"], alloc.machine.states["c"].finished_at) == (ended, 7)
    assert alloc.machine.forgotten_ends({"b": ended}) == {}


def test_a_restored_end_at_the_time_limit_stays_as_reported():
    first = running(A, MaxRunDuration=SECOND)
    first.wait(1)
    alloc = Played(A, job_type="batch", states=first.machine.states)
    alloc.machine.follow_rules(REQUEUES)
    first.exited("a")
    alloc.machine.restore_ends(first.machine.states, alloc.now)
    assert (alloc.machine.is_finished, alloc.machine.states) == (True, first.machine.states)


def test_a_replica_without_requests_ends_its_groups_shutdown_delay():
    alloc = running(A, ShutdownDelay=60 * SECOND, Services=[{"Name": "web"}])
    assert not alloc.machine.is_delayed
    assert (alloc.stop(), alloc.machine.is_delayed) == ([], True)
    assert (alloc.take(alloc.machine.end_delay(alloc.now)), alloc.machine.is_delayed) == (["-a"], False)


def test_the_next_agent_requeues_no_task_that_ends_within_its_time_limit():
    alloc = Played(A, job_type="batch", states=running(A).machine.states)
    alloc.machine.follow_rules(REQUEUES)
    alloc.begin()
    alloc.exited("a")
    assert alloc.machine.status[0] == "complete"


def test_a_job_that_requeues_at_its_time_limit_keeps_the_reason_of_a_failed_set_up():
    alloc = Played(A, job_type="batch")
    alloc.machine.follow_rules(REQUEUES)
    alloc.machine.setup_failed("no network", alloc.now)
    assert alloc.machine.status == ("failed", "cannot set up the allocation: no network")
