"""Where the time of a run has gone."""

from msgspec.structs import replace

from orch.model.allocs.alloc import Allocation, GangAttempt, StartHistory, TaskState
from orch.model.runs.summary import Times
from orch.server.api.runs.times import times_of


def member(placed, started, ended=0, *, resumed_from=0, status=""):
    history = None if resumed_from is None or not started else StartHistory(resumed_from=resumed_from)
    task = TaskState(started_at=started, finished_at=0 if status == "lost" else ended, history=history)
    return Allocation(
        create_index=placed,
        create_time=placed,
        modify_time=ended,
        gang=GangAttempt(),
        client_status=status or ("failed" if ended else "running"),
        task_states={"main": task},
    )


def times(*allocs, end=None):
    found = times_of(allocs, 100, end, 1000)
    return found.queued, found.restoring, found.running, found.lost


def test_a_run_is_queued_until_its_placement_and_restoring_until_its_last_rank_starts():
    assert times() == (900, 0, 0, 0)
    assert times(end=150) == (50, 0, 0, 0)
    assert times(member(200, 210), member(200, 0)) == (100, 800, 0, 0)
    assert times(member(200, 210), member(200, 250)) == (100, 50, 750, 0)
    assert times(member(200, 210, 300), end=100) == (100, 10, 90, 0)


def test_the_work_after_the_checkpoint_that_the_next_attempt_resumes_from_is_lost():
    first = (member(200, 210, 500), member(200, 210, 530, status="lost"))
    assert times(*first) == (570, 10, 320, 0)
    assert times(*first, member(540, 560, resumed_from=400)) == (110, 30, 630, 130)
    assert times(*first, member(540, 560)) == (110, 30, 440, 320)
    assert times(*first, member(540, 560, resumed_from=None)) == (110, 30, 760, 0)


def test_a_resume_from_an_older_generation_loses_the_attempts_in_between():
    attempts = (member(100, 100, 300), member(300, 300, 500, resumed_from=290), member(500, 500, resumed_from=200))
    assert times(*attempts) == (0, 0, 600, 300)


def test_restarts_in_place_count_as_attempts():
    history = StartHistory(first_start=120, last_start=120).restarted(180, 200).restarted(180, 230)
    task = TaskState(started_at=231, restarts=2, history=history)
    alloc = Allocation(create_index=1, create_time=110, client_status="running", task_states={"main": task})
    assert times_of([alloc], 100, None, 1000) == Times(queued=10, restoring=10, running=830, lost=50, attempts=3)


def test_wrong_clocks_give_no_negative_time():
    found = times(member(90, 50, 5000), member(400, 300, resumed_from=9000))
    assert min(found) >= 0 and sum(found) == 900


def test_an_attempt_ends_with_its_last_task_or_else_with_the_allocations_last_change():
    assert times(replace(member(200, 210, 300), modify_time=900), end=100) == (100, 10, 90, 0)
    assert times(replace(member(200, 0, 300), task_states={}), end=100) == (100, 100, 0, 0)


def test_an_attempt_runs_until_its_node_reports_the_stop():
    assert times(replace(member(200, 210), desired_status="stop", modify_time=300)) == (100, 10, 790, 0)


def test_the_restarts_of_a_gangs_members_are_no_attempts():
    restarted = TaskState(started_at=210, restarts=1)
    alloc = replace(member(200, 210), task_states={"main": restarted})
    assert times_of([alloc], 100, None, 1000) == Times(queued=100, restoring=10, running=790, lost=0, attempts=1)
