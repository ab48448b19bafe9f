"""What a sample of a task counts as activity, and when a stalled task is ended. The test sets the time."""

import time

import pytest

from orch.core.lifecycle import events
from orch.model.allocs.alloc import TaskEvent
from orch.model.jobs.job import Task
from orch.model.run_data.names import PREPARING
from orch.model.runs import stalls
from orch.model.values import HOUR, MINUTE
from orch.node.watchers import quiet_watch
from orch.node.watchers.quiet_watch import QuietWatch, end_stalled
from tests.node.mock_node import event_types, exit_task, messages, mock_job, outcome, periodic_work, start
from tests.node.mock_node import node as node
from tests.support.cases import cases
from tests.support.wait import wait_until

RESTARTS = {"RestartPolicy": {"Attempts": 1, "Interval": HOUR, "Delay": 1, "Mode": "fail"}}


class Watched:
    def __init__(self, node, *tasks, timeout=10 * HOUR, **group):
        self.runner = start(node, mock_job(*tasks, orch={"StallTimeout": timeout}, **group))
        self.context = self.runner.task_contexts["main"]
        self.now = HOUR
        self.watch = QuietWatch(lambda: [self.runner], lambda: self.now)
        self.after(0, 0)

    def after(self, *pauses, task="main"):
        """Take a sample after each pause, and return the task's quiet times. All are in minutes."""
        times = []
        for minutes in pauses:
            self.now += minutes * MINUTE
            self.watch.check()
            times.append(stalls.quiet_time(self.runner.state.tasks[task]) // MINUTE)
        return times

    def log(self, name="main.stdout.0"):
        with (self.runner.folders.logs / name).open("a") as file:
            file.write("x")


@pytest.fixture
def saving(node):
    """A task with a checkpoint. Only the watch knows of the checkpoint, because this node has no store."""
    task = Watched(node)
    with pytest.MonkeyPatch.context() as patch:
        options = Task.model_validate({"Orch": {"Checkpoint": "model"}}).orch
        patch.setattr(task.context, "task", task.context.task.changed(orch=options))
        yield task


def test_each_change_between_quiet_and_active_gives_one_event(node):
    task = Watched(node)
    assert task.after(29, 1, 60) == [0, 30, 30]
    task.log()
    assert task.after(1, 0, 29, 1) == [0, 0, 0, 30]
    assert event_types(task.runner)[-4:] == ["Started", "Quiet", "Active", "Quiet"]
    assert messages(task.runner).endswith("has not written to its log, checkpoint or outputs for 30m0s")


@cases(
    "name, quiet",
    stdout=("main.stdout.0", 0),
    stderr=("main.stderr.0", 0),
    rotated_file=("main.stdout.1", 0),
    another_task=("main2.stdout.0", 30),
)
def test_the_growth_of_a_log(node, name, quiet):
    task = Watched(node)
    task.log(name)
    task.after(0, 0)
    task.log(name)
    assert task.after(30) == [quiet]


def test_a_step_of_a_transfer_is_activity(node):
    task = Watched(node)
    task.context.transfer_steps += 1
    assert task.after(30, 0, 30) == [0, 0, 30]


@cases(
    "begin",
    packages_are_installed=lambda task: (task.context.directory / "local" / PREPARING).touch(),
    last_files_are_stored=lambda task: task.context.cancellation.set(),
    store_is_down=lambda task: task.runner.state.note("main", events.store_failure("down")),
)
def test_a_task_is_never_quiet_while(node, begin):
    task = Watched(node)
    begin(task)
    assert task.after(60, 0, 60) == [0, 0, 0]


@cases("disabled, quiet", no_log=(True, 0), empty_log=(False, 30))
def test_a_task_without_a_log_is_never_quiet(node, disabled, quiet):
    assert Watched(node, {"LogConfig": {"Disabled": disabled}}).after(60) == [quiet]


def test_a_save_is_activity(saving):
    assert saving.after(30) == [30]
    (saving.context.directory / "model").write_text("weights")
    assert saving.after(1, 29, 1) == [0, 0, 30]


def test_files_that_are_slow_to_list_are_listed_rarely_but_before_each_report(saving, monkeypatch):
    listings = []

    def files_mark(context, real=quiet_watch.files_mark):
        listings.append(saving.now)
        return real(context)

    monkeypatch.setattr(quiet_watch, "files_mark", files_mark)
    monkeypatch.setattr(time, "thread_time_ns", lambda: len(listings) * MINUTE)
    assert (saving.after(1, 1, 1), len(listings)) == ([0, 0, 0], 1)
    (saving.context.directory / "model").write_text("weights")
    assert (saving.after(27), len(listings)) == ([0], 2)
    assert (saving.after(30, 99), len(listings)) == ([30, 30], 3)
    assert (saving.after(1), len(listings)) == ([30], 4)


def test_the_time_starts_again_at_the_first_listing_after_other_activity(node):
    task = Watched(node)
    task.log()
    assert task.after(0, 30, 29, 1) == [0, 0, 0, 30]


@cases(
    "timeout, pauses, times",
    start_gets_two_timeouts=(10, (19, 1, 10), [0, 10, 30]),
    long_timeout_comes_after_the_report=(60, (30, 89, 1), [30, 30, 60]),
)
def test_thresholds(node, timeout, pauses, times):
    assert Watched(node, timeout=timeout * MINUTE).after(*pauses) == times


def test_after_the_start_one_timeout_is_enough(node):
    task = Watched(node, timeout=10 * MINUTE)
    task.log()
    assert task.after(20, 0, 9, 1) == [0, 0, 0, 10]


def test_a_restarted_task_gets_two_timeouts_again(node):
    task = Watched(node, RESTARTS, timeout=10 * MINUTE)
    assert task.after(20) == [10]
    exit_task(task.runner, 1)
    wait_until(lambda: task.runner.state.tasks["main"].restarts and task.runner.running_tasks())
    assert task.after(0, 0, 19, 1) == [0, 0, 0, 10]


def test_only_running_main_tasks_of_batch_jobs_are_watched(node):
    sidecar = {"Name": "sidecar", "Lifecycle": {"Hook": "prestart", "Sidecar": True}}
    task, service = Watched(node, {}, sidecar, {"Name": "done"}), Watched(node, type="service")
    exit_task(task.runner, task="done")
    wait_until(lambda: task.runner.state.is_dead("done"))
    assert task.after(0, 30) + service.after(30) == [0, 30, 0]
    assert "Quiet" not in event_types(task.runner, "sidecar") + event_types(task.runner, "done")


def test_a_task_that_is_being_restarted_gets_no_event(node):
    task = Watched(node, {"ShutdownDelay": HOUR})
    task.runner.state.restart("main", events.restart_signaled("test"))
    assert task.after(30) == [0]


def test_a_stall_fails_all_main_tasks_and_puts_the_stacks_into_the_log(node):
    task = Watched(node, {}, {"Name": "second"}, timeout=10 * MINUTE)
    task.after(20)
    assert end_stalled(task.runner, "no rank has written", "train (train.py:7)")
    assert outcome(task.runner) == "failed"
    assert all("no rank has written" in messages(task.runner, name) for name in task.runner.tasks)
    assert stalls.STALLED in event_types(task.runner)
    assert "train (train.py:7)" in node.log(task.runner.alloc, stream="stderr")
    assert not end_stalled(task.runner, "repeated", "")


def test_a_full_disk_does_not_keep_a_stalled_task_running(node, monkeypatch):
    def fail(*_):
        raise OSError("No space left on device")

    task = Watched(node, timeout=10 * MINUTE)
    task.after(20)
    monkeypatch.setattr(quiet_watch.Notices, "print", fail)
    assert end_stalled(task.runner, "stalled", "stacks")
    assert outcome(task.runner) == "failed"


@cases(
    "change",
    one_task_is_active_again=lambda task: (task.log("second.stdout.0"), task.after(0)),
    only_an_earlier_agent_saw_the_stall=lambda task: setattr(task.context, "quiet_for", 0),
    task_has_started_again=lambda task: task.runner.state.note("main", TaskEvent(type="Started")),
)
def test_a_late_order_ends_no_task(node, change):
    task = Watched(node, {}, {"Name": "second"}, timeout=10 * MINUTE)
    assert task.after(20) == [10]
    change(task)
    assert not end_stalled(task.runner, "stalled", "stacks")
    assert stalls.STALLED not in event_types(task.runner)
    assert node.log(task.runner.alloc, stream="stderr") == ""


def test_a_task_that_is_only_reported_as_quiet_is_not_ended(node):
    task = Watched(node, timeout=60 * MINUTE)
    assert task.after(30) == [30]
    assert not end_stalled(task.runner, "stalled", "")


def test_a_node_samples_its_tasks_and_ends_no_task_without_a_timeout(node, monkeypatch):
    sample = periodic_work(node, monkeypatch)["host/quiet-tasks"]
    runner = start(node, mock_job(orch={"Gang": True}))
    monkeypatch.setattr(stalls, "REPORT_AFTER", 1)
    wait_until(lambda: sample() or "Quiet" in event_types(runner))
    assert not end_stalled(runner, "stalled", "")


def test_a_finished_task_does_not_shield_a_stalled_task(node):
    task = Watched(node, {}, {"Name": "done"}, timeout=10 * MINUTE)
    exit_task(task.runner, task="done")
    wait_until(lambda: task.runner.state.is_dead("done"))
    task.after(20)
    assert end_stalled(task.runner, "stalled", "")
    assert (outcome(task.runner), node.log(task.runner.alloc, stream="stderr")) == ("failed", "")
