"""Which workers start for the waiting calls of a pool."""

import pytest

from orch.core.watchers.calls import CallQueue
from orch.core.watchers.pool_size import resize
from orch.model.allocs.alloc import Allocation, DesiredTransition
from orch.model.runs.arrays import REPLACE
from orch.model.runs.calls import LogEntry

STATUSES = {"b": "running", "i": "running", "x": "running", "l": "complete", "r": "complete", "f": "failed"}
"""Workers that are busy, idle, told to exit, have left, are to be replaced, or have failed without a call."""


def decided(kinds, waiting, *, limit=0, max_workers=8, is_blocked=False):
    queue = CallQueue(waiting + kinds.count("b"), is_pool=True)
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
    change = resize(queue, workers, leaving, limit=limit, max_workers=max_workers, is_blocked=is_blocked)
    return list(change.refilled), list(change.unwanted), change.slots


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
def test_the_workers_follow_the_waiting_calls(kinds, waiting, options, change):
    assert decided(kinds, waiting, **options) == change
