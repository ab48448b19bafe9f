"""When the job of a kept worker takes a call, and how long its idle worker stays."""

import math
from types import SimpleNamespace

import pytest

from orch.core.watchers import kept_calls
from orch.core.watchers.calls import CallQueue
from orch.core.watchers.kept_calls import FIRST_CALL_SECONDS, KeptCalls, seconds_to_retirement
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import Job, TaskGroup
from orch.model.nodes.node import DrainStrategy, Node
from orch.model.runs.calls import MAX_POOL_CALLS, LogEntry, Outcome, Submission
from orch.model.values import SECOND

CALL = LogEntry(submission=Submission(key="first"))
DONE = LogEntry(outcomes=(Outcome(call=0),))
CLOSE = LogEntry(closes=True)


def replayed(*entries, total=0):
    """The entries come at 10 s, 20 s and so on. The worker is kept for 60 s."""
    queue = CallQueue(total)
    kept = KeptCalls(queue, 60.0, now=0.0)
    for number, entry in enumerate(entries, 1):
        queue.apply(entry)
        kept.apply(f"entry {number}", entry, now=10.0 * number)
    return kept


def job(status="running", *, stop=False):
    return SimpleNamespace(status=status, stop=stop)


@pytest.mark.parametrize(
    ("kept", "its_job", "waiting_worker", "claim"),
    [
        pytest.param(replayed(), job("pending"), "", ("", ()), id="before the worker has started"),
        pytest.param(replayed(CALL, DONE), job(), "w", ("w", (1,)), id="a waiting worker gets the call at once"),
        pytest.param(replayed(CALL), job(), "w", ("", ()), id="an earlier call goes first"),
        pytest.param(replayed(), job("dead"), "", ("", ()), id="a failed start is the first call's error"),
        pytest.param(replayed(CALL, DONE), job("dead"), "", None, id="the job has ended"),
        pytest.param(replayed(), job(stop=True), "w", None, id="the job is stopped"),
        pytest.param(replayed(CALL, DONE, CLOSE, LogEntry()), job(), "w", None, id="the log is closed"),
        pytest.param(replayed(total=MAX_POOL_CALLS), job(), "", None, id="the log is full"),
    ],
)
def test_whether_a_job_takes_a_call(kept, its_job, waiting_worker, claim):
    submission = Submission(key="new")
    entry = kept.decide_submission(submission, its_job, waiting_worker)
    assert (entry and (entry.worker, entry.holding)) == claim
    assert entry is None or entry.submission == submission


@pytest.mark.parametrize(
    ("entries", "now", "is_wanted", "seconds"),
    [
        ((CALL, DONE), 30, False, 50),
        ((CALL, DONE), 81, False, 0),
        ((CALL, DONE), 20, True, 0),
        ((CALL, DONE, LogEntry(worker="w")), 30, False, 50),
        ((), 1, True, FIRST_CALL_SECONDS - 1),
    ],
)
def test_how_long_an_idle_worker_stays(entries, now, is_wanted, seconds):
    assert replayed(*entries).seconds_left("w", now, is_wanted=is_wanted) == seconds


@pytest.mark.parametrize(
    ("limit", "drain", "status", "seconds"),
    [
        (None, None, "running", math.inf),
        (100 * SECOND, None, "running", 30),
        (30 * SECOND, None, "running", 0),
        (None, DrainStrategy(), "running", 0),
        (30 * SECOND, DrainStrategy(), "lost", math.inf),
    ],
)
def test_a_worker_retires_at_half_of_its_time_limit_or_at_a_drain(limit, drain, status, seconds):
    its_job = Job(id="kept", task_groups=(TaskGroup(name="main", max_run_duration=limit),))
    state = SimpleNamespace(node=lambda _: Node(drain_strategy=drain), job_of=lambda _: its_job)
    worker = Allocation(task_group="main", desired_status="run", client_status=status, create_time=10 * SECOND)
    assert seconds_to_retirement(state, [worker], now=30 * SECOND) == seconds


def test_an_idle_worker_stays_only_until_it_retires_but_waits_for_its_first_call():
    assert replayed(CALL, DONE).seconds_left("w", 30, is_wanted=False, retires_in=5) == 5
    assert replayed().seconds_left("w", 0, is_wanted=False, retires_in=0) == FIRST_CALL_SECONDS


@pytest.mark.parametrize(("entries", "is_idle"), [((CALL,), False), ((CALL, DONE), True), ((CALL, DONE, CLOSE), False)])
def test_a_worker_is_idle_only_between_calls(entries, is_idle):
    assert replayed(*entries).is_idle == is_idle


def test_each_worker_has_its_own_idle_time():
    claim = LogEntry(worker="busy", holding=(1,))
    kept = replayed(CALL, LogEntry(submission=Submission(key="second")), claim, DONE)
    assert kept.seconds_left("idle", 45, is_wanted=False) == 55
    kept.apply("entry 5", LogEntry(worker="busy", outcomes=(Outcome(call=1),)), now=90)
    assert [kept.seconds_left(worker, 95, is_wanted=False) for worker in ("idle", "busy")] == [5, 55]


def test_a_submission_needs_its_arguments_until_all_its_calls_have_outcomes():
    batch = LogEntry(submission=Submission(key="second", count=3))
    entries = [CALL, batch, LogEntry(outcomes=tuple(Outcome(call=call) for call in (0, 1, 3)))]
    kept = replayed(*entries)
    first, second = kept.submissions
    assert [(one.entry, one.calls) for one in kept.submissions] == [("entry 1", range(1)), ("entry 2", range(1, 4))]
    assert kept.by_key == {"first": first, "second": second}
    assert kept.finished(range(-1, 5)) == [first]
    assert replayed(*entries, LogEntry(outcomes=(Outcome(call=2),))).finished([3, 2]) == [second]


def test_only_open_calls_without_a_claim_are_withdrawn():
    kept = replayed(LogEntry(submission=Submission(count=4)), DONE, LogEntry(worker="w", holding=(1,)))
    assert [outcome.call for outcome in kept.decide_withdrawal([3, 0, 1, 2, 2, 9]).outcomes] == [2, 3]
    assert kept.decide_withdrawal([0, 1]) is None


def submitted(*keys):
    return [LogEntry(submission=Submission(key=key)) for key in keys]


def finished(*calls):
    return LogEntry(outcomes=tuple(Outcome(call=call, is_error=call == 1) for call in calls))


def test_a_summary_gives_the_state_that_its_entries_gave():
    claims = [
        LogEntry(worker="a", holding=(2, 3)),
        LogEntry(worker="b", holding=(4,)),
        LogEntry(worker="a", holding=(2,)),
    ]
    kept = replayed(*submitted(*"abcdef"), finished(0, 1), *claims, CLOSE)
    again = replayed(kept.summary((), lambda _: True))
    assert vars(again.queue) == vars(kept.queue)
    assert (again.by_key, again.submissions, again.is_closed) == (kept.by_key, kept.submissions, True)


def test_a_summary_keeps_the_submissions_with_arguments_and_the_newest_keys(monkeypatch):
    monkeypatch.setattr(kept_calls, "REMEMBERED_KEYS", 1)
    kept = replayed(*submitted("open", "undeleted", "old", "new"), finished(1, 2, 3))
    summary = kept.summary((), lambda accepted: accepted.key == "undeleted").summary
    remembered = [(accepted.key, accepted.entry) for accepted in summary.submissions]
    assert remembered == [("open", "entry 1"), ("undeleted", "entry 2"), ("new", "")]


@pytest.mark.parametrize(
    ("entries", "is_due"),
    [
        pytest.param([*submitted("a"), finished(0)], False, id="a short log"),
        pytest.param([*submitted("a", "b"), finished(0), finished(1)], True, id="many entries"),
        pytest.param([LogEntry(submission=Submission(count=5)), finished(*range(5))], True, id="many outcomes"),
        pytest.param(submitted(*"abcd"), False, id="many unfinished submissions"),
        pytest.param([*submitted(*"abcd"), finished(0)], True, id="fewer of those"),
    ],
)
def test_when_a_summary_is_due(monkeypatch, entries, is_due):
    for name, value in {"SUMMARY_ENTRIES": 4, "SUMMARY_CALLS": 5, "MAX_SUMMARIZED": 3}.items():
        monkeypatch.setattr(kept_calls, name, value)
    kept = replayed(*entries)
    assert kept.is_summary_due == is_due
    assert not replayed(*entries, kept.summary((), lambda _: False)).is_summary_due
