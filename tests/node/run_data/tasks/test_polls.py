"""When a running task is polled, and what the node knows of a task's last moments."""

import threading
import time
from types import SimpleNamespace

import pytest

from orch.common.interfaces import TaskStatus
from orch.model.errors import DriverError
from orch.model.values import SECOND
from orch.node.fs.confined import Confined
from orch.node.run_data.tasks import polls
from orch.node.run_data.tasks.declarations import DIRECTORY, Declarations
from orch.node.run_data.tasks.polls import StorePolls
from tests.node.run_data.clock import Clock, Timers
from tests.support.cases import cases


class Task:
    """Polled first after 5 s, and then every 100 s. `polled` has the seconds of each poll since the start."""

    def __init__(self, directory, clock):
        self.directory, self.clock, self.began = directory, clock, clock.now
        self.timers, self.lock, self.is_over = Timers(clock), threading.Lock(), threading.Event()
        self.status, self.error = TaskStatus(state="running"), None
        self.polled, self.problems = [], []
        files = Confined(directory, follow=False)
        Declarations(files).prepare()
        (directory / "c").mkdir()
        shared = SimpleNamespace(timers=self.timers, workers=SimpleNamespace(submit=lambda work: work()))
        context = SimpleNamespace(timer=str, cancellation=self.is_over, shared=shared, files=files, directory=directory)
        notices = SimpleNamespace(problem=lambda _, text: self.problems.append(text))
        self.polls = StorePolls(context, self, "data", notices, self.lock, self.poll)

    def running(self):
        if self.status is None:
            raise DriverError("the task is not running")
        return SimpleNamespace(inspect=lambda _: self.status), None

    def poll(self, is_over, may_have_ended):
        assert self.lock.locked() and is_over is self.is_over
        self.may_have_ended = may_have_ended
        self.polled.append(round(self.clock.now - self.began, 1))
        if self.error:
            raise self.error
        return 100

    def declare(self):
        (self.directory / DIRECTORY / "1.request").write_text("stored 1")

    def withdraw(self):
        (self.directory / DIRECTORY / "1.request").unlink()

    def open(self, name):
        return (self.directory / "c" / name).open("w")


@pytest.fixture
def task(tmp_path, monkeypatch):
    return Task(tmp_path, Clock(monkeypatch))


def test_each_poll_says_when_the_next_comes_until_the_exit(task):
    task.timers.run(110)
    task.polls.stop()
    assert (task.polled, task.timers.pending) == ([5, 105], {})


def test_a_timer_that_fires_after_the_exit_does_nothing(task):
    task.is_over.set()
    task.timers.run(5)
    assert (task.polled, task.timers.pending) == ([], {})


def test_a_request_is_polled_at_once_and_later_requests_are_noticed_within_a_tenth_of_a_second(task):
    task.timers.run(6)
    task.declare()
    task.timers.run(4)
    task.withdraw()
    task.timers.run(0.95)
    task.declare()
    task.timers.run(0.1)
    assert task.polled == [5, 10, 11]


def test_during_an_upload_a_waiting_program_gets_the_beat_and_no_poll_queues_up(task):
    task.timers.run(6)
    task.declare()
    with task.lock:
        task.timers.fire("data requests")
    assert (task.timers.pending["data"][0] - task.began, (task.directory / DIRECTORY / "beat").exists()) == (105, True)


def test_a_bug_is_reported_releases_the_program_and_does_not_end_the_polls(task):
    task.error = KeyError("bug")
    task.declare()
    with pytest.raises(KeyError):
        task.timers.run(5)
    assert task.problems == ["Cannot store the checkpoint and outputs: KeyError('bug')"]
    assert (task.directory / DIRECTORY / "1.answer").read_text() == "skipped KeyError('bug')\n"
    task.error = None
    task.timers.run(61)
    assert task.polled == [5, 65]


def test_a_task_may_have_ended_from_the_time_of_its_kill(task):
    task.timers.run(5)
    task.status = None
    task.polls.note_stop([b"c"], 30)
    task.clock.now += 29
    assert not task.may_have_ended()
    task.clock.now += 1
    assert task.may_have_ended()
    task.polls.note_stop([b"c"], 30)
    assert not task.may_have_ended()
    task.is_over.set()
    assert task.may_have_ended()


@cases("is_stopping, is_running", stopping_task=(True, True), exited_task=(False, False))
def test_there_is_no_freezer_for_a(task, monkeypatch, is_stopping, is_running):
    monkeypatch.setattr(polls, "freezer_of", lambda *_: "freezer")
    assert task.polls.freezer() == "freezer"
    if is_stopping:
        task.polls.note_stop([b"c"], 30)
    if not is_running:
        task.status = None
    assert task.polls.freezer() is None


def test_only_the_first_stop_signal_of_a_running_task_counts(task):
    task.is_over.set()
    task.polls.note_stop([b"c"], 30)
    assert task.polls.signal is None
    task.is_over.clear()
    task.polls.note_stop([b"c"], 30)
    first = task.polls.signal
    task.polls.note_stop([b"c"], 30)
    assert first is not None and task.polls.signal is first


@cases(
    "ending, expected",
    exit_of_its_own=("failed", {b"c/at-signal"}),
    kill=("killed", {b"c/at-signal", b"c/at-kill"}),
)
def test_the_files_that_count_as_open_at_an(task, ending, expected):
    task.open("closed").close()
    with task.open("at-signal"):
        task.polls.note_stop([b"c"], 30)
    with task.open("between"):
        task.timers.run(0.2)
    task.timers.run(0.5)
    with task.open("at-kill"):
        task.timers.run(0.2)
    task.timers.run(0.7)
    assert task.polls.open_at_end(ending, task.clock.now) == expected


@cases(
    "kill_seconds, is_dated, expected",
    kill_at_its_deadline=(15, False, 10),
    kill_that_the_driver_dates_earlier=(4000, True, 10),
    kill_that_the_agent_sees_at_once=(4000, False, 3600),
)
def test_a_killed_task_was_last_seen_alive_at_the_last_look_before_the(task, kill_seconds, is_dated, expected):
    task.polls.note_stop([b"c"], kill_seconds)
    for seconds in (10, 3600):
        task.clock.now = task.began + seconds
        task.timers.fire("data requests")
    if is_dated:
        task.status = TaskStatus(state="exited", finished_at=time.time_ns() - 1800 * SECOND)
    assert task.polls.last_seen_alive() == task.began + expected


def test_a_look_that_ends_after_the_kill_does_not_show_the_task_alive(task, monkeypatch):
    def scan(scanner, previous, real=polls.Scanner.scan):
        task.clock.now += 4
        return real(scanner, previous)

    task.polls.note_stop([b"c"], 15)
    monkeypatch.setattr(polls.Scanner, "scan", scan)
    for seconds in (8, 13):
        task.clock.now = task.began + seconds
        task.timers.fire("data requests")
    task.status = None
    assert task.polls.last_seen_alive() == task.began + 8


def test_slow_looks_at_a_stopping_task_use_a_fifth_of_a_core(task):
    task.polls.note_stop([b"c"], 30)
    task.clock.thread_time = iter([5, 7]).__next__
    task.timers.fire("data requests")
    assert task.timers.pending["data requests"][0] - task.clock.now == pytest.approx(10)


def test_files_that_cannot_be_listed_and_a_driver_that_fails_do_not_hinder_a_stop(task, monkeypatch):
    def fail(*_):
        raise OSError("broken")

    monkeypatch.setattr(polls.Scanner, "scan", fail)
    task.running = fail
    task.polls.note_stop([b"c"], 30)
    assert (task.polls.signal.open_files, task.polls.last_seen_alive()) == (set(), task.clock.now)


def test_the_signal_follows_a_clock_tick_after_its_recorded_time(task):
    task.polls.note_stop([b"c"], 30)
    assert task.clock.now - task.began == pytest.approx(polls.CLOCK_TICK_SECONDS)


def test_the_kill_timeout_dates_a_kill_that_the_driver_records_later(task):
    task.polls.note_stop([b"c"], 15)
    for seconds in (10, 3600):
        task.clock.now = task.began + seconds
        task.timers.fire("data requests")
    task.clock.now += 3600
    task.status = TaskStatus(state="exited", finished_at=time.time_ns())
    assert task.polls.last_seen_alive() == task.began + 10
