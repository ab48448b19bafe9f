"""The order of an ingress's queue, and the load that the ingress reports."""

from msgspec.structs import replace

from orch.core.serving.dispatch import Backend, Dispatcher, Request
from orch.model.serving.endpoint_load import LATENCY_BOUNDS, Load
from orch.model.serving.routes import Route, Target
from tests.support.cases import cases

A, B = (Target("host", port, bytes([port]), name) for port, name in enumerate("ab"))


def dispatcher_of(*targets, max_queue=100, **limits):
    dispatcher = Dispatcher(Route("/a/b", max_queue, 1, 60, targets=targets, **limits), Backend, now=0)
    for backend in dispatcher.replicas.values():
        backend.set_ready(True)
    return dispatcher


def arrive(dispatcher, now=0):
    """Returns the request, and the allocation that got it."""
    dispatcher.begin(request := Request(now), now)
    backend = dispatcher.admit(request, now)
    if backend is None:
        dispatcher.enqueue(request, now)
    return request, backend and backend.target.alloc_id


def test_idle_replicas_take_turns():
    dispatcher, chosen = dispatcher_of(A, B), []
    for _ in range(4):
        backend = dispatcher.admit(Request(0), 0)
        backend.open -= 1
        chosen.append(backend.target)
    assert chosen == [A, B, A, B]


def test_a_new_request_does_not_overtake_a_waiting_request():
    dispatcher = dispatcher_of(A, concurrency=1, max_replicas=2)
    arrive(dispatcher)
    waiting, _ = arrive(dispatcher)
    dispatcher.replicas[A].open -= 1
    assert arrive(dispatcher)[1] is None
    assert dispatcher.grants(0) == [(waiting, dispatcher.replicas[A])]


def test_a_full_queue_sends_further_requests_to_a_full_replica():
    dispatcher = dispatcher_of(A, max_queue=2, concurrency=1, max_replicas=2)
    assert [arrive(dispatcher)[1] for _ in range(4)] == ["a", None, None, "a"]


@cases("targets, granted", a_replica_is_left=((A,), A), none_is_left=((), None))
def test_a_stop_ends_the_wait(targets, granted):
    dispatcher = dispatcher_of(A, concurrency=1, max_replicas=2)
    arrive(dispatcher)
    waiting, _ = arrive(dispatcher)
    left = dispatcher.update(replace(dispatcher.route, is_stopped=True, targets=targets))
    assert [backend.target for backend in left] == [A] * (not targets)
    assert dispatcher.grants(0) == [(waiting, dispatcher.replicas.get(granted))]


def test_a_report_has_the_present_requests_and_the_time_since_the_last_report():
    dispatcher = dispatcher_of(A, B, concurrency=1, max_replicas=3)
    assert dispatcher.take_load(0) is None
    arrive(dispatcher, 1)
    assert dispatcher.take_load(3) == Load(open=1, busy_seconds=2, busy_replicas=("a",))
    arrive(dispatcher, 4)
    waiting, _ = arrive(dispatcher, 4)
    assert dispatcher.take_load(5) == Load(open=2, waiting=1, busy_seconds=4, busy_replicas=("a", "b"))
    dispatcher.end(waiting, 6)
    assert dispatcher.take_load(7) == Load(open=2, busy_seconds=5, requests=1, busy_replicas=("a", "b"))


@cases(
    "status, has_broken_off, errors",
    success=(200, False, 0),
    the_callers_error=(499, False, 0),
    the_programs_error=(500, False, 1),
    a_broken_stream=(200, True, 1),
)
def test_a_request_is_counted_once_when_it_ends(status, has_broken_off, errors):
    dispatcher = dispatcher_of()
    dispatcher.begin(request := Request(0, status=status, latency=0.5, has_broken_off=has_broken_off), 0)
    dispatcher.end(request, 2)
    latencies = {LATENCY_BOUNDS.index(0.5): 1}
    assert dispatcher.take_load(3) == Load(0, 0, 2, 1, errors, latencies, 0.5)
    assert dispatcher.take_load(4) is None


def test_requests_that_join_a_backlog_or_leave_it_count_as_no_load():
    dispatcher = dispatcher_of()
    first, _ = arrive(dispatcher)
    dispatcher.grants(0)
    arrive(dispatcher, 5)
    dispatcher.end(first, 7)
    assert dispatcher.take_load(30).busy_seconds == 0


def woken_at_40():
    """Two requests have waited since 0 for a replica that takes one at a time, and that is ready at 40."""
    dispatcher = dispatcher_of(concurrency=1, max_replicas=2)
    for _ in range(2):
        arrive(dispatcher)
        dispatcher.grants(0)
    dispatcher.update(replace(dispatcher.route, targets=(A,)))
    dispatcher.replicas[A].set_ready(True)
    assert len(dispatcher.grants(40)) == 1
    return dispatcher


@cases("now, busy_seconds", while_the_replica_catches_up=(49, 0), afterwards=(50, 2))
def test_a_backlog_counts_as_load_ten_seconds_after_the_first_replica_is_ready(now, busy_seconds):
    dispatcher = woken_at_40()
    dispatcher.grants(now)
    assert dispatcher.take_load(now + 1).busy_seconds == busy_seconds


@cases("now, granted", a_replica_may_yet_start=(64, 0), none_has_started=(65, 1))
def test_a_backlog_waits_for_the_replica_that_its_load_may_start(now, granted):
    assert len(woken_at_40().grants(now)) == granted


def test_a_request_after_an_abandoned_backlog_is_no_backlog():
    dispatcher = dispatcher_of(concurrency=1, max_replicas=2)
    abandoned, _ = arrive(dispatcher)
    dispatcher.grants(0)
    dispatcher.end(abandoned, 1)
    dispatcher.update(replace(dispatcher.route, targets=(A,)))
    dispatcher.replicas[A].set_ready(True)
    dispatcher.grants(40)
    assert [arrive(dispatcher, 40)[1] for _ in range(2)] == ["a", None]
    assert (dispatcher.take_load(41).busy_seconds, dispatcher.grants(54), len(dispatcher.grants(55))) == (2, [], 1)
