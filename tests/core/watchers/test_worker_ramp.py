"""How many slots the leader asks for."""

from orch.core.watchers.worker_ramp import Load, WorkerRamp
from tests.support.cases import cases

FOUR_WORKERS = Load(finished=0, open=1000, unclaimed=996, busy=4, live=4, filled=4, limit=4, max_workers=100)
BLOCKED = {"is_blocked": True, "limit": 100}


@cases(
    "start, now, changes, slots",
    short_calls_that_end_soon=(0.3, 1, {"finished": 400, "open": 600}, None),
    short_calls_for_one_more_worker=(0.3, 1, {"finished": 400}, 5),
    the_same_with_a_slow_start=(3, 1, {"finished": 400}, None),
    very_many_short_calls=(0.3, 1, {"finished": 400, "open": 60_000}, 8),
    many_calls_while_blocked=(0.3, 1, {"finished": 4, "limit": 16, "is_blocked": True}, 32),
    first_calls_that_may_be_short=(0.3, 1, {}, None),
    long_calls=(0.3, 2, {}, 100),
    long_calls_after_a_slow_start=(60, 5, {}, 100),
    few_long_calls=(0.3, 2, {"unclaimed": 3}, 7),
    long_calls_for_starting_workers=(0.3, 2, {"unclaimed": 3, "busy": 1}, None),
    long_calls_after_a_workers_failure=(0.3, 2, {"unclaimed": 3, "busy": 3, "live": 3}, 7),
    workers_that_have_yet_to_claim=(0.3, 9, {"busy": 0}, None),
    no_call_left_to_claim=(0.3, 2, {"unclaimed": 0}, None),
    no_call_left_for_the_waiting_slots=(0.3, 1, {**BLOCKED, "unclaimed": 0}, 4),
    few_calls_left_for_the_waiting_slots=(0.3, 1, {**BLOCKED, "unclaimed": 5}, 9),
    calls_for_all_waiting_slots=(0.3, 1, BLOCKED, None),
    failed_set_up=(0.3, 2, {"limit": 0}, None),
    failed_set_up_while_blocked=(0.3, 2, {**BLOCKED, "limit": 0}, 4),
    failed_worker_beside_working_ones=(0.3, 1, {"limit": 0, "finished": 4, "has_results": True}, 8),
)
def test_the_slots_for(start, now, changes, slots):
    assert WorkerRamp(start, 0, 0).slots(FOUR_WORKERS._replace(**changes), now) == slots


def test_long_calls_after_short_ones_get_their_workers():
    ramp, load = WorkerRamp(0.3, 0, 0), FOUR_WORKERS._replace(finished=100_000)
    assert [ramp.slots(load, now) for now in (1, 2, 3)] == [None, None, 100]


def test_a_retry_that_opens_calls_again_is_no_sign_of_long_calls():
    ramp = WorkerRamp(0.3, 500, 0)
    assert [ramp.slots(FOUR_WORKERS, now) for now in (60, 61, 62)] == [None, None, 100]
