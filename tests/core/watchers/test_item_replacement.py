"""Whether the end of a worker leaves items that need a replacement."""

from orch.core.watchers.calls import CallQueue, standing
from orch.core.watchers.item_replacement import has_waiting_items
from orch.model.allocs.alloc import Allocation
from orch.model.allocs.termination import OUT_OF_TIME
from orch.model.runs.calls import Exchange, LogEntry, Outcome
from tests.support.cases import cases

LIVE = {"client_status": "running"}
KILLED = {"client_status": "failed"}
TIMED_OUT = {"client_status": "complete", "client_description": OUT_OF_TIME}


def played(total, history):
    """Each worker has claimed its calls in turn, and has finished all but the last."""
    queue, workers = CallQueue(total), []
    for number, (calls, fields) in enumerate(history):
        workers.append(Allocation(id=f"w{number}", desired_status="run", **fields))
        for position, call in enumerate(calls):
            outcomes = tuple(Outcome(call=finished) for finished in calls[:position][-1:])
            queue.apply(LogEntry(worker=f"w{number}", holding=(call,), outcomes=outcomes))
    return queue, workers


@cases(
    "total, history, is_needed",
    killed_idle_worker=(1, [([0], LIVE), ([], KILLED)], False),
    worker_killed_at_its_start=(2, [([0], LIVE), ([], KILLED)], True),
    first_kill_of_an_item=(1, [([0], KILLED)], True),
    second_kill_of_an_item=(1, [([0], KILLED), ([0], KILLED)], False),
    second_kill_beside_a_waiting_item=(2, [([0], KILLED), ([0], KILLED)], True),
    item_that_had_a_part_of_the_limit=(2, [([0, 1], TIMED_OUT)], True),
    item_that_had_the_whole_limit=(1, [([0], TIMED_OUT)], False),
    the_same_beside_a_waiting_item=(2, [([0], TIMED_OUT)], True),
    the_same_beside_a_running_item=(2, [([1], LIVE), ([0], TIMED_OUT)], False),
    the_same_after_a_further_attempt=(2, [([0], TIMED_OUT), ([1, 0], TIMED_OUT)], False),
)
def test_a_replacement_after(total, history, is_needed):
    queue, workers = played(total, history)
    assert has_waiting_items(queue, workers[-1], workers) == is_needed


def test_the_item_that_has_met_the_time_limit_is_handed_out_last():
    queue, workers = played(2, [([0], TIMED_OUT), ([], LIVE)])
    standings = {worker.id: standing(worker) for worker in workers}
    assert queue.decide(Exchange(worker="w1", want=1), 1, standings.__getitem__).holding == (1,)
