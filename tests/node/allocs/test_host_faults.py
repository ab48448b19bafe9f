"""A failure on a faulty disk requeues the allocation, and the node asks for its quarantine."""

from concurrent.futures import Future

import pytest

from orch.core.lifecycle import events
from orch.model.allocs.exit_rules import HOST_FAULT, REQUEUE, rule_of
from orch.node import node_health
from orch.node.alloc_hooks.disk import DiskHook
from orch.node.allocs.alloc_runner import AllocRunner
from orch.node.node_health import DISK_CHECK, NodeHealth
from orch.node.state.alloc_state import AllocState
from tests.node.mock_node import break_disk, event_types, exit_task, messages, mock_job, outcome, periodic_work, start
from tests.node.mock_node import node as node
from tests.support.cases import cases
from tests.support.wait import wait_until


def is_requeued(runner):
    outcome(runner)
    return rule_of([runner.report()]) == REQUEUE


@cases(
    "job_type, code, is_broken, status, requeued",
    failed_batch_task=("batch", 1, True, "failed", True),
    successful_batch_task=("batch", 0, True, "complete", False),
    service_that_exits_with_code_0=("service", 0, True, "failed", True),
    job_that_belongs_to_its_node=("system", 1, True, "failed", False),
    healthy_disk=("batch", 1, False, "failed", False),
)
def test_the_exit_of_a(node, monkeypatch, job_type, code, is_broken, status, requeued):
    runner = start(node, mock_job(type=job_type))
    if is_broken:
        break_disk(monkeypatch)
    exit_task(runner, code)
    assert (outcome(runner), is_requeued(runner)) == (status, requeued)
    assert event_types(runner).count("Terminated") == 1
    assert ("Read-only file system" in messages(runner)) == requeued


def test_a_stopped_task_does_not_blame_the_disk(node, monkeypatch):
    runner = start(node, mock_job())
    break_disk(monkeypatch)
    node.stop(runner.alloc)
    assert outcome(runner) == "complete"
    assert HOST_FAULT not in event_types(runner)


@pytest.mark.parametrize("is_broken", [False, True])
@pytest.mark.parametrize("step", ["set-up", "start"])
def test_a_failure_before_the_task_runs_is_requeued_only_on_a_faulty_disk(node, monkeypatch, step, is_broken):
    def fail(hook):
        raise OSError("no such luck")

    if is_broken:
        break_disk(monkeypatch)
    if step == "set-up":
        monkeypatch.setattr(DiskHook, "prerun", fail)
    runner = node.client.runner(node.submit(mock_job({"Config": {"start_error": "no such luck"}})).id)
    assert (outcome(runner), is_requeued(runner)) == ("failed", is_broken)
    assert messages(runner).count("no such luck") == 1


@cases(
    "job_type, is_broken, requeued",
    faulty_disk=("batch", True, True),
    healthy_disk=("batch", False, False),
    job_that_belongs_to_its_node=("system", True, False),
)
def test_an_error_of_a_running_task(node, monkeypatch, job_type, is_broken, requeued):
    runner = start(node, mock_job(type=job_type))
    if is_broken:
        break_disk(monkeypatch)
    runner.state.fail_or_requeue("main", events.killing_failed_task("cannot render"))
    assert (outcome(runner), is_requeued(runner)) == ("failed", requeued)
    assert ("cannot render" in messages(runner)) != requeued


def test_the_periodic_check_gives_up_only_the_allocations_that_wait_for_their_start(node, monkeypatch):
    check = periodic_work(node, monkeypatch)["host/disk-health"]
    running = start(node, mock_job())
    node.wait(running.alloc, "running")
    monkeypatch.setattr(AllocRunner, "start_after", lambda *_: None)
    waiting = node.client.runner(node.submit(mock_job()).id)
    check()
    assert (node.client.disk.fault, waiting.state.is_terminal) == (None, False)
    break_disk(monkeypatch)
    reports = len(node.seen[running.alloc.id])
    check()
    assert is_requeued(waiting) and waiting.context.cancellation.is_set()
    assert (running.running_tasks(), running.state.is_stopping) == (("main",), False)
    wait_until(lambda: len(node.seen[running.alloc.id]) > reports, "a report that needs no write to the disk")


def test_a_node_asks_for_its_quarantine_until_its_disk_works_again(node, monkeypatch):
    changes, runtime = [], node.client
    health = NodeHealth(runtime, [], lambda cards: [], lambda: changes.append(True))

    def report():
        """Whether there was news, and the faults and failing checks that the servers got."""
        runtime.disk.check(runtime.data_dir)
        has_news, record = health.has_news(), health.added_to(runtime.node)
        health.reported(record)
        return has_news, [fault.source for fault in record.quarantine], list(record.failing_checks)

    asks, healthy = (True, ["disk"], [DISK_CHECK]), (False, [], [])
    assert (report(), changes) == (healthy, [])
    with monkeypatch.context() as patch:
        break_disk(patch)
        assert (report(), report(), len(changes)) == (asks, (False, [], [DISK_CHECK]), 1)
    assert (report(), len(changes)) == (healthy, 2)
    break_disk(monkeypatch)
    monkeypatch.setattr(node_health, "REPEAT_SECONDS", 0)
    assert report() == report() == asks


def test_a_storage_plugin_stays_on_a_node_with_a_faulty_disk(node, monkeypatch):
    monkeypatch.setattr(AllocRunner, "start_after", lambda *_: None)
    plugin = mock_job({"CSIPluginConfig": {"ID": "disks", "Type": "node"}}, type="service")
    runner = node.client.runner(node.submit(plugin).id)
    assert (runner.state.host_failed("read-only"), runner.state.is_stopping) == (False, False)


def test_a_hooks_failure_on_a_faulty_disk_is_requeued(node, monkeypatch):
    runner = start(node, mock_job())
    break_disk(monkeypatch)
    runner._runners["main"].fail(events.killing_failed_task("cannot render"))
    assert is_requeued(runner)


@pytest.mark.parametrize("is_broken", [False, True])
def test_a_task_whose_handle_cannot_be_stored_is_stopped(node, monkeypatch, is_broken):
    failed = Future()
    failed.set_exception(OSError("cannot write"))
    monkeypatch.setattr(AllocState, "store", lambda _: failed)
    if is_broken:
        break_disk(monkeypatch)
    runner = node.client.runner(node.submit(mock_job()).id)
    assert (outcome(runner), is_requeued(runner)) == ("failed", is_broken)
