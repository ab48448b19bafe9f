"""The outcome of an array whose number of workers has changed."""

from orch.core.state.workloads.outcome import job_outcome, shown_outcome, standing_allocs
from orch.core.state.workloads.workers import worker_limit
from orch.model.allocs.alloc import DesiredTransition
from orch.model.allocs.termination import Reason
from orch.model.scheduling.bundle import WorkerLimit
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.given_state import group, state_of, version
from tests.support.state_commands import make_alloc


def array(number, count, status="dead", **fields):
    return version(
        number, group(count=count), **{"kind": "batch", "Orch": run_blocks.array(9), **fields}, Status=status
    )


def worker(slot, reason, **fields):
    status = "complete" if reason is Reason.SUCCESS else "failed"
    return make_alloc(
        f"w{slot}", name=f"web.api[{slot}]", client_status=status, termination_reason=reason.value, **fields
    )


DONE = worker(0, Reason.SUCCESS, create_index=9)


@cases(
    "rows, level, status",
    unfinished_array=([array(0, 1, "running"), DONE, array(1, 0)], 5, "stopped"),
    failed_array=([array(0, 1), worker(0, Reason.EXIT_CODE), array(1, 0)], 5, "stopped"),
    complete_array=([array(0, 1), DONE, array(1, 0), array(2, 0)], 5, "complete"),
    complete_array_that_ran_again=([array(0, 1), DONE, array(1, 1, "running"), array(2, 0)], 5, "stopped"),
    pruned_history=([array(9, 0)], 5, "stopped"),
    workers_that_still_stop=([array(0, 1, "running"), array(1, 0, "running")], 5, "unfinished"),
    job_without_items=([array(0, 0, Orch=None)], 5, "complete"),
    level_4=([array(9, 0)], 4, "complete"),
)
def test_outcome_at_count_0_of(rows, level, status):
    state = state_of(*rows, level=level)
    assert job_outcome(state, state.job("default", "web")).status == status


MAP = run_blocks.function(9)
KILLED = worker(1, Reason.SIGNAL)
LAST = worker(0, Reason.OOM, desired_transition=DesiredTransition(completes_job=True))
LACKING = worker(0, Reason.SUCCESS, desired_transition=DesiredTransition(completes_job=True, job_failure="no output"))


@cases(
    "rows, level, status",
    map_with_an_empty_slot=([array(0, 2, Orch=MAP), DONE], 7, "complete"),
    the_same_at_level_6=([array(0, 2, Orch=MAP), DONE], 6, "unknown"),
    array_with_an_empty_slot_at_level_6=([array(0, 2), DONE], 6, "complete"),
    killed_workers_after_the_last_item=([array(0, 2), LAST, KILLED], 7, "complete"),
    successful_items_without_an_output=([array(0, 2), LACKING], 7, "failed"),
    killed_worker_before_the_last_item=([array(0, 2), DONE, KILLED], 7, "failed"),
    run_whose_workers_still_exit=([array(0, 2, "running"), LAST], 7, "unfinished"),
)
def test_outcome_of(rows, level, status):
    state = state_of(*rows, level=level)
    assert job_outcome(state, state.job("default", "web")).status == status


@cases(
    "rows, status",
    failed_array=([array(0, 2), LACKING, array(1, 0)], "failed"),
    the_same_after_a_stop=([array(0, 2), LACKING, array(1, 0), array(2, 0, Stop=True)], "failed"),
    array_whose_workers_still_ran=([array(0, 2, "running"), LACKING, array(1, 0)], "stopped"),
    failed_array_that_ran_again=([array(0, 2), LACKING, array(1, 1, "running"), array(2, 0)], "stopped"),
)
def test_the_shown_outcome_at_count_0_of(rows, status):
    state = state_of(*rows, level=7)
    assert shown_outcome(state, state.job("default", "web")).status == status


@cases(
    "rows, limit",
    new_array=([array(0, 9)], None),
    array_with_a_finished_worker=([array(0, 9), DONE], WorkerLimit()),
    map_with_a_finished_worker=([array(0, 9, Orch=MAP), DONE], None),
)
def test_at_level_6_the_limit_of(rows, limit):
    state = state_of(*rows, level=6)
    assert state.rule(worker_limit)(state, state.job("default", "web")) == limit


EVICTED = {"desired_status": "evict", "alloc_modify_index": 8}


@cases(
    "job, other, level, counts",
    preempted_beyond_the_count=(array(0, 1), worker(1, Reason.PREEMPTED, **EVICTED), 5, False),
    lost_beyond_the_count=(array(0, 1), worker(1, Reason.LOST, **EVICTED), 5, False),
    preempted_within_the_count=(array(0, 2), worker(1, Reason.PREEMPTED, **EVICTED), 5, True),
    failed=(array(0, 1), worker(1, Reason.EXIT_CODE, **EVICTED), 5, True),
    not_stopped_by_the_servers=(array(0, 1), worker(1, Reason.LOST), 5, True),
    without_a_later_worker=(array(0, 1), worker(1, Reason.LOST, desired_status="stop", alloc_modify_index=9), 5, True),
    job_without_items=(array(0, 1, Orch=None), worker(1, Reason.LOST, **EVICTED), 5, True),
    level_4=(array(0, 1), worker(1, Reason.LOST, **EVICTED), 4, True),
)
def test_the_outcome_depends_on_a_worker_that_is(job, other, level, counts):
    assert standing_allocs(state_of(job, DONE, other, level=level), job) == [other] * counts + [DONE]
