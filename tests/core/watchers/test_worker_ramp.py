"""Which workers the leader asks for."""

import pytest

from orch.core.watchers.calls import CallQueue, standing
from orch.core.watchers.worker_ramp import Load, WorkerRamp, load_of, resize
from orch.model.allocs.alloc import Allocation, DesiredTransition
from orch.model.runs.arrays import REPLACE
from orch.model.runs.calls import LogEntry
from tests.support.cases import cases

FOUR_WORKERS = Load(finished=0, open=1000, unclaimed=996, busy=4, live=4, filled=4, limit=4, max_workers=100)
BLOCKED = {"is_blocked": True, "limit": 100}
ENDED_GROWTH = {"limit": 0, "may_grow": False}


def slots_of(ramp, load, now):
    return resize(load, ramp.worthwhile(load, now)).slots or None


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
    failed_set_up=(0.3, 2, ENDED_GROWTH, None),
    failed_set_up_while_blocked=(0.3, 2, {**BLOCKED, **ENDED_GROWTH}, 4),
    failed_worker_beside_working_ones=(0.3, 1, {"limit": 0, "finished": 4}, 8),
)
def test_the_slots_for(start, now, changes, slots):
    assert slots_of(WorkerRamp(start, 0, 0), FOUR_WORKERS._replace(**changes), now) == slots


def test_long_calls_after_short_ones_get_their_workers():
    ramp, load = WorkerRamp(0.3, 0, 0), FOUR_WORKERS._replace(finished=100_000)
    assert [slots_of(ramp, load, now) for now in (1, 2, 3)] == [None, None, 100]


def test_a_retry_that_opens_calls_again_is_no_sign_of_long_calls():
    ramp = WorkerRamp(0.3, 500, 0)
    assert [slots_of(ramp, FOUR_WORKERS, now) for now in (60, 61, 62)] == [None, None, 100]


STATUSES = {"b": "running", "i": "running", "x": "running", "l": "complete", "r": "complete", "f": "failed"}
"""Workers that are busy, idle, told to exit, have left, are to be replaced, or have failed without a call."""


def load_for(kinds, waiting, *, is_pool=True, limit=0, is_blocked=False):
    queue = CallQueue(waiting + kinds.count("b"), is_pool=is_pool)
    workers = [
        Allocation(
            id=f"{kind}{slot}",
            name=f"pool[{slot}]",
            desired_status="run",
            client_status=STATUSES[kind],
            desired_transition=REPLACE if kind == "r" else DesiredTransition(),
        )
        for slot, kind in enumerate(kinds)
    ]
    for call, worker in enumerate(worker for worker in workers if worker.id.startswith("b")):
        queue.apply(LogEntry(worker=worker.id, holding=(call,)))
    leaving = {worker.id for worker in workers if worker.id.startswith("x")}
    standings = {worker.id: standing(worker) for worker in workers}
    return load_of(queue, workers, leaving, standings.get, limit=limit, max_workers=8, is_blocked=is_blocked)


@pytest.mark.parametrize(
    ("kinds", "waiting", "options", "change"),
    [
        pytest.param("", 1, {"limit": 1}, ([], [], 0), id="the first worker is on its way"),
        pytest.param("", 3, {"limit": 1}, ([], [], 3), id="each waiting call gets a worker"),
        pytest.param("b", 100, {}, ([], [], 8), id="up to the maximum"),
        pytest.param("b", 100, {"limit": 8}, ([], [], 0), id="which is requested once"),
        pytest.param("bi", 1, {}, ([], [], 0), id="an idle worker takes the call"),
        pytest.param("bx", 1, {}, ([], [], 3), id="a leaving worker does not"),
        pytest.param("bbl", 4, {}, (["l2"], [], 6), id="a vacant slot comes first"),
        pytest.param("bll", 1, {}, (["l1"], [], 0), id="only as many as calls wait"),
        pytest.param("brl", 1, {}, ([], [], 0), id="a replacement is on its way"),
        pytest.param("bf", 5, {}, ([], [], 0), id="a set-up fails"),
        pytest.param("b", 2, {"limit": 8, "is_blocked": True}, ([], [], 3), id="fewer slots wait in the queue"),
        pytest.param("ir", 0, {"is_blocked": True}, ([], ["r1"], 0), id="no replacement waits without a call"),
        pytest.param("r", 0, {"is_blocked": True}, ([], [], 0), id="unless it is the only worker"),
    ],
)
def test_a_pools_workers_follow_its_waiting_calls(kinds, waiting, options, change):
    decided = resize(load_for(kinds, waiting, **options), 8)
    assert (list(decided.refilled), list(decided.unwanted), decided.slots) == change


@cases("kinds, limit, slots", a_new_slot=("bl", 2, 3), after_a_failure_without_results=("bf", 0, 0))
def test_a_map_refills_no_slot(kinds, limit, slots):
    decided = resize(load_for(kinds, 1, is_pool=False, limit=limit), 8)
    assert (list(decided.refilled), decided.slots) == ([], slots)
