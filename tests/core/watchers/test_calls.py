"""Under any order of exchanges and losses, a call has one claim at a time and one outcome, and the log replays."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.core.watchers.calls import CallQueue, standing
from orch.model.allocs.alloc import Allocation, DesiredTransition, TaskEvent, TaskState
from orch.model.allocs.exit_rules import HOST_FAULT, OUT_OF_TIME, REBOOTED
from orch.model.allocs.termination import Reason
from orch.model.runs.calls import MAX_BATCH, Exchange, Outcome, PrintedOutput

WORKERS = "abc"
STEPS = st.tuples(
    st.sampled_from(WORKERS),
    st.sampled_from(["report", "report", "fail", "keep one", "restart", "gone", "failed", "round"]),
    st.integers(0, 6),
)


class Run:
    def __init__(self, total):
        self.queue, self.log, self.standings, self.held = CallQueue(total), [], {}, {}

    def standing(self, worker):
        return self.standings.get(worker, "live")

    def exchange(self, worker, finished=(), holding=(), want=0, is_error=False):
        outcomes = tuple(Outcome(call=call, is_error=is_error) for call in finished)
        request = Exchange(worker=worker, outcomes=outcomes, holding=tuple(holding), want=want)
        if entry := self.queue.decide(request, len(WORKERS), self.standing):
            self.queue.apply(entry)
            self.log.append(entry)
        grant = self.queue.grant(worker, self.standing)
        self.held[worker] = grant.calls
        return grant


@given(st.integers(0, 30), st.lists(STEPS, max_size=40))
def test_every_call_finishes_once(total, steps):
    run = Run(total)
    for worker, action, want in steps:
        held = run.held.get(worker, ())
        if action in ("gone", "failed"):
            run.standings[worker] = action
        elif action == "round":
            run.queue.begin(run.queue.round + 1)
            run.held.clear()
        elif action in ("report", "fail"):  # also by a worker that counts as gone
            run.exchange(worker, held[:-1] or held, want=want, is_error=action == "fail")
        else:
            run.exchange(worker, holding=held[:1] if action == "keep one" else (), want=want)
        claims = [call for one in WORKERS for call in run.queue.grant(one, run.standing).calls]
        assert len(claims) == len(set(claims))
        assert all(map(run.queue.is_open, claims))

    elected = CallQueue(total)
    for entry in run.log:
        elected.apply(entry)
    elected.begin(run.queue.round)
    assert vars(elected) == vars(run.queue)

    run.standings = dict.fromkeys(WORKERS, "gone")
    while run.exchange("last", run.held.get("last", ()), want=5).calls:
        pass
    final = [
        one.call for entry in run.log for one in entry.outcomes if not one.is_error or entry.round == elected.round
    ]
    assert sorted(final) == list(range(total))


def test_the_call_of_a_failed_worker_comes_last_and_that_of_a_lost_worker_first():
    run = Run(4)
    assert [run.exchange(worker, want=1).calls for worker in "ab"] == [(0,), (1,)]
    run.standings = {"a": "failed", "b": "gone"}
    assert [run.exchange("c", run.held.get("c", ()), want=1).calls for _ in range(5)] == [(1,), (2,), (3,), (0,), ()]


def test_the_last_batches_of_short_calls_stay_large():
    run = Run(200)
    sizes = []
    while calls := run.exchange("a", run.held.get("a", ()), want=200).calls:
        sizes.append(len(calls))
    assert sizes == [50] * 4


def test_an_idle_worker_stays_while_another_may_give_up_claims():
    run = Run(12)
    assert run.exchange("a", want=8).calls == (0, 1, 2)
    while (grant := run.exchange("b", run.held.get("b", ()), want=100)).calls:
        pass
    assert grant.should_wait
    run.exchange("a", [1, 2], holding=[0])
    assert not run.exchange("b", want=1).should_wait
    run.standings["a"] = "stopping"
    assert run.exchange("b", want=1).should_wait
    run.standings["a"] = "gone"  # while the entry of the exchange was written
    assert run.queue.grant("b", run.standing).should_wait


def failed_with(event):
    state = TaskState(failed=True, events=(TaskEvent(type=event),))
    return Allocation(client_status="failed", task_states={"main": state})


@pytest.mark.parametrize(
    ("alloc", "expected"),
    [
        (Allocation(client_status="running", desired_status="run"), "live"),
        (Allocation(client_status="running", desired_status="stop"), "stopping"),
        (Allocation(desired_transition=DesiredTransition(reason=Reason.PREEMPTED.value)), "stopping"),
        (None, "gone"),
        *((Allocation(client_status=status), "gone") for status in ("unknown", "lost", "complete")),
        *((failed_with(event), "gone") for event in (REBOOTED, OUT_OF_TIME, HOST_FAULT)),
        (failed_with("Terminated"), "failed"),
    ],
)
def test_a_workers_standing(alloc, expected):
    assert standing(alloc) == expected


@pytest.mark.parametrize(
    ("total", "want", "state", "size"),
    [
        (10_000, 100, "live", 100),
        (400, 100, "live", 51),
        (30, 100, "live", 25),
        (100_000, 10_000, "live", MAX_BATCH),
        (10, -1, "live", 0),
        *((10, 1, state, 0) for state in ("stopping", "gone", "failed")),
    ],
)
def test_the_size_of_a_batch_for_one_of_four_workers(total, want, state, size):
    entry = CallQueue(total).decide(Exchange(worker="a", want=want), 4, lambda _: state)
    assert (len(entry.holding) if entry else 0) == size


def test_a_worker_gets_its_own_claims_first_and_then_those_that_were_given_up():
    run = Run(100)
    assert [run.exchange(worker, want=2).calls for worker in "abc"] == [(0, 1), (2, 3), (4, 5)]
    run.exchange("b", holding=[2])
    run.standings = {"a": "gone", "b": "stopping"}
    assert run.queue.claimed(run.standing) == 3
    assert run.exchange("c", [4], want=5).calls == (5, 3, 0, 1, 6)
    assert set(run.queue.claimants) == {"b", "c"}


def test_the_first_outcome_counts_and_a_later_round_opens_only_failed_calls():
    run = Run(3)
    run.exchange("a", [0])
    assert not run.exchange("b", [0, 3, -1], is_error=True).has_errors and len(run.log) == 1
    assert run.exchange("a", [1], is_error=True).has_errors
    twice = Exchange(worker="a", outcomes=(Outcome(call=2, head=b"first"), Outcome(call=2)))
    assert [outcome.head for outcome in run.queue.decide(twice, 1, run.standing).outcomes] == [b"first"]
    run.queue.begin(0)
    assert (run.queue.succeeded, run.queue.failed) == (1, 1)
    run.queue.begin(1)
    assert (run.queue.succeeded, run.queue.failed, run.exchange("a", want=12).calls) == (1, 0, (1, 2))


def test_the_outcome_of_a_gangs_attempt_is_recorded_and_leaves_the_call_open():
    queue = CallQueue(1)
    entry = queue.decide(Exchange(worker="a", outcomes=(Outcome(is_error=True, attempt=1),)), 1, lambda _: "live")
    queue.apply(entry)
    assert (len(entry.outcomes), queue.is_open(0), queue.failed) == (1, True, 0)


def test_a_new_round_forgets_the_claims_and_the_returned_calls():
    run = Run(60)
    assert run.exchange("a", want=4).calls == (0, 1, 2, 3)
    run.exchange("a", finished=[0], holding=[1], is_error=True)
    assert (run.queue.open_calls, list(run.queue.claimants)) == (59, ["a"])
    run.queue.begin(1)
    assert (run.queue.open_calls, list(run.queue.claimants)) == (60, [])
    assert run.exchange("b", want=5).calls == (0, 1, 2, 3, 4)


def test_a_job_that_is_scaled_to_no_workers_still_hands_out_calls():
    assert CallQueue(9).decide(Exchange(worker="a", want=2), 0, lambda _: "live").holding == (0, 1)


def test_an_entry_has_its_round_and_its_output_and_claims_each_unfinished_call_once():
    queue = CallQueue(100)
    queue.begin(2)
    queue.apply(queue.decide(Exchange(worker="a", want=2), 1, lambda _: "live"))
    request = Exchange(worker="a", holding=(0, 1), outcomes=(Outcome(call=0),), want=1, output=PrintedOutput())
    entry = queue.decide(request, 1, lambda _: "live")
    assert (entry.round, entry.holding, entry.output) == (2, (1, 2), request.output)
