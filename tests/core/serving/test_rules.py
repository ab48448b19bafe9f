"""The rules of the relay and the ingress, case by case."""

import pytest

from orch.core.serving.dispatch import Backend, Dispatcher, Request
from orch.core.serving.health import Health
from orch.core.serving.seats import Seats
from orch.core.serving.yielding import turn_length
from orch.model.serving.routes import Route, Target
from orch.model.values import SECOND


@pytest.mark.parametrize(
    ("has_check", "events", "now", "is_ready"),
    [
        (False, {}, 0, False),
        (False, {0: "pass"}, 24, True),
        (False, {0: "pass"}, 25, False),
        (False, {0: "pass", 20: "bytes"}, 40, True),
        (False, {0: "pass", 90: "bytes"}, 91, True),
        (False, {0: "bytes"}, 1, False),
        (False, {0: "pass", 1: "reset", 2: "bytes"}, 3, False),
        (True, {0: "pass", 20: "bytes"}, 40, False),
        (True, {0: "pass", 5: "fail", 6: "fail"}, 7, True),
        (True, {0: "pass", 5: "fail", 6: "fail", 7: "fail"}, 7, False),
        (True, {5: "fail", 6: "fail", 7: "fail", 8: "pass"}, 8, True),
    ],
)
def test_readiness(has_check, events, now, is_ready):
    health = Health(has_check=has_check)
    for time, event in events.items():
        if event == "bytes":
            health.responded(time)
        elif event == "reset":
            health.reset()
        else:
            health.checked(time, health.next_probe(), has_passed=event == "pass")
    assert health.is_ready(now) == is_ready


@pytest.mark.parametrize(
    ("has_check", "events", "may_be_busy"),
    [
        (False, ["pass", "silence"], True),
        (False, ["silence"], False),
        (True, ["pass", "silence"], False),
        (False, ["pass", "silence", "fail"], False),
        (False, ["pass", "silence", "reset"], False),
    ],
)
def test_which_silent_program_may_only_be_busy(has_check, events, may_be_busy):
    health = Health(has_check=has_check)
    for event in events:
        if event == "reset":
            health.reset()
        else:
            health.checked(0, health.next_probe(), has_passed=event == "pass", is_silent=event == "silence")
    assert health.may_be_busy == may_be_busy


@pytest.mark.parametrize(
    ("held", "granted"),
    [({}, 50), ({"/other/x": 50}, 25), ({"/team/x": 50, "/team/y": 20}, 5), ({"/team/x": 50, "/team/y": 25}, 0)],
)
def test_an_endpoints_share_of_a_hundred_seats(held, granted):
    seats = Seats(100)
    for path, count in held.items():
        assert seats.take(path, count)
    assert sum(seats.take("/team/chat", 1) for _ in range(100)) == granted


def dispatcher_of(replicas, **limits):
    """A replica is a number of open requests, "starting" or "sick"."""
    targets = tuple(Target("host", port, bytes([port])) for port in range(len(replicas)))
    dispatcher = Dispatcher(Route("/a/b", 100, 1, 60, targets=targets, **limits), Backend, now=0)
    for backend, replica in zip(dispatcher.replicas.values(), replicas, strict=True):
        backend.set_ready(replica != "starting")
        backend.set_ready(isinstance(replica, int))
        backend.open = replica if backend.is_ready else 0
    return dispatcher


@pytest.mark.parametrize(
    ("replicas", "most", "age", "chosen"),
    [
        ([1, 0], 2, 0, 1),
        (["sick", 1], 2, 0, 1),
        (["starting"], 1, 99, None),
        ([2], 1, 0, 0),
        ([2], 2, 14, None),
        ([2], 2, 15, 0),
        ([2, "starting"], 2, 99, None),
        ([2, "sick"], 2, 0, 0),
    ],
)
def test_the_choice_of_a_replica_at_a_concurrency_of_two(replicas, most, age, chosen):
    backend = dispatcher_of(replicas, concurrency=2, max_replicas=most).admit(Request(0), age)
    assert (backend and backend.target.port) == chosen


def test_a_backlog_counts_only_if_the_first_replica_does_not_catch_up():
    dispatcher, loads = dispatcher_of(["starting"]), []
    for request in (Request(0), Request(0)):
        dispatcher.begin(request, 0)
        dispatcher.enqueue(request, 0)
        dispatcher.grants(0)
    next(iter(dispatcher.replicas.values())).set_ready(True)
    for now in (40, 50, 51):
        dispatcher.grants(now)
        loads.append(dispatcher.take_load(now).busy_seconds)
    assert loads == [0, 0, 2]


@pytest.mark.parametrize(("loading", "turn"), [(1, 10), (40, 40), (900, 120)])
def test_a_turn_is_as_long_as_the_loading(loading, turn):
    assert turn_length(loading * SECOND) == turn * SECOND
