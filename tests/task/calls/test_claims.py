"""When a worker exchanges with the leader, and what it says, on a clock that the test sets."""

import errno
import json
import os
from types import SimpleNamespace

import pytest

from orch.model.runs.calls import MAX_BATCH
from orch.node.fs.disk_health import FAULTS
from orch.task.calls import claims, outcomes
from orch.task.calls.claims import Claims, batch_size
from tests.support.cases import cases


@pytest.mark.parametrize(
    ("made", "seconds", "size"),
    [(0, 0, 1), (1, 0.001, 8), (8, 0.008, 64), (64, 0.064, 500), (10, 1, 5), (1, 60, 1), (4000, 0.001, MAX_BATCH)],
)
def test_a_batch_is_half_a_second_of_work_and_grows_at_most_eightfold(made, seconds, size):
    assert batch_size(made, seconds) == size


class Leader:
    """Responds with the given grants in turn; None is a request that fails."""

    def __init__(self, monkeypatch, *grants):
        self.now = 0.0
        self.heard = []
        self.grants = list(grants)
        monkeypatch.setenv("NOMAD_ALLOC_ID", "worker")
        monkeypatch.setattr(claims, "time", SimpleNamespace(monotonic=lambda: self.now, sleep=self.heard.append))
        monkeypatch.setattr(claims, "request", self.respond)
        monkeypatch.setattr(claims, "try_request", self.respond)
        self.claims = Claims(outcomes.Outcomes)

    def respond(self, method, path, body, seconds=None):
        exchange = json.loads(body)
        reported = [outcome["Call"] for outcome in exchange.get("Outcomes", ())]
        self.heard.append("asks" if exchange.get("OnlyAsks") else (reported, exchange["Holding"], exchange["Want"]))
        grant = self.grants.pop(0) if self.grants else {}
        return None if grant is None else json.dumps(grant)

    def finish(self, call):
        self.claims.outcomes.add(call, b"", is_error=False)

    def make_calls(self, seconds=0.0, **arguments):
        made = []
        for call in self.claims.calls([], **arguments):
            made.append(call)
            self.now += seconds
            self.finish(call)
        return made


FIRST = ([], [], 1)


@pytest.mark.parametrize(
    ("grants", "seconds", "made", "heard"),
    [
        pytest.param([{"Calls": [0, 1]}], 0, [0, 1], [FIRST, ([0, 1], [], 16)], id="one report for a batch"),
        pytest.param([{"Calls": [0, 1, 2]}], 0.6, [0, 1], [FIRST, ([0, 1], [], 1)], id="a slow batch is given up"),
        pytest.param([{"ShouldWait": True}], 0, [], [FIRST, 0.1, FIRST], id="calls may come back"),
    ],
)
def test_the_exchanges_between_calls(monkeypatch, grants, seconds, made, heard):
    leader = Leader(monkeypatch, *grants)
    assert (leader.make_calls(seconds), leader.heard) == (made, heard)


def test_a_full_report_is_sent_before_the_next_call(monkeypatch):
    monkeypatch.setattr(outcomes, "REPORT_BYTES", 1)
    assert Leader(monkeypatch, {"Calls": [0, 1]}).make_calls() == [0]


@pytest.mark.parametrize(("kept", "made"), [([7], [7]), ([], [])])
def test_a_restarted_worker_continues_its_call_if_it_still_has_the_claim(monkeypatch, kept, made):
    leader = Leader(monkeypatch, {"Calls": kept})
    assert (leader.make_calls(interrupted=[7]), leader.heard[0]) == (made, ([], [7], 0))


@pytest.mark.parametrize(
    ("grant", "finished", "seconds", "is_stopping", "heard"),
    [
        ({"Calls": [0, 1]}, 0, 0.9, False, []),
        ({"Calls": [0, 1]}, 0, 1.1, False, [([], [0], 0)]),
        ({"Calls": [0, 1]}, 1, 1.1, False, [([0], [1], 0)]),
        ({"Calls": [0, 1]}, 1, 0, True, [([0], [1], 0)]),
        ({"Calls": [0]}, 0, 2.9, False, []),
        ({"Calls": [0]}, 0, 3.1, False, ["asks"]),
        ({"Calls": [0]}, 0, 3.1, True, []),
    ],
)
def test_what_a_tick_sends_once(monkeypatch, grant, finished, seconds, is_stopping, heard):
    leader = Leader(monkeypatch, grant)
    calls = leader.claims.calls([])
    for _ in range(finished):
        leader.finish(next(calls))
    next(calls)
    leader.now += seconds
    for _ in range(2):
        leader.claims.tick(is_stopping=is_stopping)
    assert leader.heard[1:] == heard


def test_a_report_that_fails_keeps_the_outcomes_and_drops_the_claims(monkeypatch):
    leader = Leader(monkeypatch, {"Calls": [0, 1, 2]}, None)
    calls = leader.claims.calls([])
    leader.finish(next(calls))
    running = next(calls)
    leader.claims.tick(is_stopping=True)
    leader.finish(running)
    assert list(calls) == []
    assert leader.heard[-1][0] == [0, 1]


@pytest.mark.parametrize(("response", "is_cancelled"), [({"Finished": [0]}, True), ({}, False), (None, False)])
def test_a_cancellation_holds_for_one_call(monkeypatch, response, is_cancelled):
    leader = Leader(monkeypatch, {"Calls": [0]}, response, {"Calls": [1]})
    calls = leader.claims.calls([])
    next(calls)
    leader.now += 4
    leader.claims.tick(is_stopping=False)
    assert leader.claims.is_cancelled == is_cancelled
    assert (next(calls), leader.claims.is_cancelled) == (1, False)


def test_no_call_starts_after_a_stop(monkeypatch):
    stops = []
    calls = Leader(monkeypatch, {"Calls": [0, 1]}).claims.calls(stops)
    next(calls)
    stops.append(15)
    assert list(calls) == []


@pytest.mark.parametrize(
    ("code", "exits"), [*((code, True) for code in (*FAULTS, errno.ENOSPC)), (errno.EACCES, False)]
)
def test_only_a_broken_or_full_disk_ends_the_worker(monkeypatch, code, exits):
    def reject(*_, **__):
        raise OSError(code, os.strerror(code))

    monkeypatch.setenv("NOMAD_ALLOC_DIR", "/")
    monkeypatch.setattr(claims, "open", reject, raising=False)
    try:
        claims.exit_on_faulty_disk()
    except SystemExit:
        assert exits
    else:
        assert not exits


def test_the_probe_of_a_healthy_disk_leaves_nothing(tmp_path, monkeypatch):
    (tmp_path / "tmp").mkdir()
    monkeypatch.setenv("NOMAD_ALLOC_DIR", str(tmp_path))
    claims.exit_on_faulty_disk()
    assert not any((tmp_path / "tmp").iterdir())


def test_each_outcome_is_reported_once_and_each_batch_has_its_own_speed(monkeypatch):
    leader = Leader(monkeypatch, {"Calls": [0]}, {"Calls": [1]}, {"HasErrors": True})
    leader.make_calls(0.125)
    assert leader.heard == [FIRST, ([0], [], 4), ([1], [], 4)]
    assert leader.claims.has_errors


def test_a_restarted_worker_does_not_hold_a_claim_that_it_has_lost(monkeypatch):
    leader = Leader(monkeypatch)
    leader.make_calls(interrupted=[7])
    assert leader.heard == [([], [7], 0), FIRST]


def test_a_failed_report_and_a_question_each_wait_for_their_interval(monkeypatch):
    leader = Leader(monkeypatch, {"Calls": [0, 1]}, None)
    leader.now = 100
    calls = leader.claims.calls([])
    leader.finish(next(calls))
    next(calls)
    leader.now += 2
    for _ in range(2):
        leader.claims.tick(is_stopping=False)
    assert leader.heard[1:] == [([0], [1], 0)]


@pytest.mark.parametrize(("at_stop", "held"), [(False, []), (True, []), (True, [0])])
def test_a_release_keeps_only_the_named_claims(monkeypatch, at_stop, held):
    leader = Leader(monkeypatch, {"Calls": [0, 1]})
    next(leader.claims.calls([]))
    if at_stop:
        leader.claims.release_at_stop(held)
    else:
        leader.claims.release()
    assert leader.heard[1:] == [([], held, 0)]


@cases(
    "step, is_repeated",
    release=(lambda claims: claims.release(), True),
    release_at_a_stop=(lambda claims: claims.release_at_stop(), False),
    report_during_a_call=(lambda claims: claims.tick(is_stopping=True), False),
)
def test_waiting_for_the_servers_in_a(monkeypatch, step, is_repeated):
    leader = Leader(monkeypatch)
    leader.finish(0)
    monkeypatch.setattr(claims, "try_request" if is_repeated else "request", None)
    step(leader.claims)
    assert leader.heard == [([0], [], 0)]


def test_a_question_has_a_short_timeout_and_its_failure_revokes_no_cancellation(monkeypatch):
    leader = Leader(monkeypatch, {"Calls": [0]}, {"Finished": [0]})
    next(leader.claims.calls([]))
    leader.now += 4
    leader.claims.tick(is_stopping=False)
    timeouts = []
    monkeypatch.setattr(claims, "try_request", lambda method, path, body, seconds: timeouts.append(seconds))
    leader.now += 4
    leader.claims.tick(is_stopping=False)
    assert (timeouts, leader.claims.is_cancelled) == ([1.0], True)


def test_a_worker_without_a_running_call_asks_no_question(monkeypatch):
    leader = Leader(monkeypatch, {})
    leader.make_calls()
    leader.now += 4
    leader.claims.tick(is_stopping=False)
    assert leader.heard == [FIRST]
