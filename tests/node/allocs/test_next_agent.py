"""What the next agent makes of an earlier agent's allocations, with and without a reboot between them."""

from contextlib import ExitStack

import pytest
from msgspec.structs import replace

from orch.common.platform import processes
from orch.core.lifecycle.alloc import AllocMachine
from orch.drivers.mock import MockDriver
from orch.model.allocs.alloc import TaskState
from orch.model.allocs.exit_rules import REBOOTED, REQUEUE, rule_of
from orch.model.scheduling.bundle import NodeAllocs
from orch.model.values import HOUR
from orch.node.allocs import alloc_recovery, setup
from orch.node.allocs.alloc_runner import AllocRunner
from orch.node.state.run_state import RunState
from orch.node.task_hooks.base import TaskHook
from tests.node.mock_node import event_types, exit_task, mock_job, mock_node, outcome, start
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.wait import wait_until

RESTARTS = {"RestartPolicy": {"Attempts": 5, "Interval": HOUR, "Delay": 1, "Mode": "fail"}}


class Host:
    """Runs one agent after another in a directory."""

    def __init__(self, directory, patch, stack):
        self.directory, self.patch, self.stack, self.boots = directory, patch, stack, 0
        patch.setattr(processes, "boot_id", lambda: f"boot-{self.boots}")
        self.node = stack.enter_context(mock_node(directory))
        self.node.client.recover()

    def restart(self, alloc, *, reboots):
        """The allocation's runner under the next agent, which has not heard from the servers yet."""
        self.node.client.runner(alloc.id).state.store().result()
        self.node.client.shutdown()
        self.node.supervisors.close()
        self.stack.pop_all()
        self.boots += reboots
        index = self.node.index
        self.node = self.stack.enter_context(mock_node(self.directory))
        self.node.index = index
        self.node.client.recover()
        return self.node.client.runner(alloc.id)

    def lose_processes(self):
        self.patch.setattr(MockDriver, "recover_task", lambda *_: False)
        self.patch.setattr(MockDriver, "inspect", lambda *_: None)

    def confirm(self, alloc):
        self.node.client.sync(NodeAllocs(allocs=(alloc,)))


@pytest.fixture
def host(tmp_path, monkeypatch):
    with ExitStack() as stack:
        yield Host(tmp_path, monkeypatch, stack)


def give_run_data(patch):
    """Only the recovery takes the tasks for tasks with a checkpoint, because this node has no store."""
    paths_of = alloc_recovery.paths_of
    patch.setattr(alloc_recovery, "paths_of", lambda task: paths_of(task)._replace(checkpoint=b"model"))


@cases(
    "job_type, has_run_data, reboots, is_requeued",
    batch_task_with_run_data=("batch", True, True, True),
    restart_of_the_agent_alone=("batch", True, False, False),
    batch_task_without_run_data=("batch", False, True, False),
    service=("service", True, True, False),
)
def test_a_lost_task_restarts_in_place_unless_a_reboot_may_have_damaged_its_files(
    host, monkeypatch, job_type, has_run_data, reboots, is_requeued
):
    alloc = start(host.node, mock_job(RESTARTS, type=job_type)).alloc
    if has_run_data:
        give_run_data(monkeypatch)
    host.lose_processes()
    runner = host.restart(alloc, reboots=reboots)
    assert runner.task_contexts["main"].has_rebooted == reboots
    host.confirm(alloc)
    if is_requeued:
        assert (outcome(runner), rule_of([runner.report()])) == ("failed", REQUEUE)
        assert runner.task_contexts["main"].cancellation.is_set()
    else:
        wait_until(lambda: runner.state.tasks["main"].restarts == 1 and runner.running_tasks())
        assert not runner.task_contexts["main"].has_rebooted
    assert runner.recovery.has_lost_files == is_requeued


def test_a_reboot_is_remembered_by_a_second_agent_and_waits_for_the_servers(host, monkeypatch):
    alloc = start(host.node, mock_job(RESTARTS)).alloc
    give_run_data(monkeypatch)
    host.lose_processes()
    host.restart(alloc, reboots=True).recovery.run()
    runner = host.restart(alloc, reboots=False)
    assert REBOOTED not in event_types(runner)
    host.confirm(alloc)
    assert (outcome(runner), runner.recovery.has_lost_files) == ("failed", True)


@cases("reboots, files", restart_of_the_agent=(False, ["kept"]), reboot=(True, []))
def test_a_replacement_takes_no_sticky_disk_that_a_reboot_may_have_damaged(host, monkeypatch, reboots, files):
    wanted = mock_job(EphemeralDisk={"Sticky": True})
    first = start(host.node, wanted)
    (first.folders.shared / "data/kept").touch()
    give_run_data(monkeypatch)
    host.lose_processes()
    runner = host.restart(first.alloc, reboots=reboots)
    host.confirm(first.alloc)
    outcome(runner)
    host.node.stop(first.alloc)
    second = start(host.node, wanted, previous_allocation=first.alloc.id)
    assert [path.name for path in (second.folders.shared / "data").iterdir()] == files


@cases("status", success="complete", failure="failed")
def test_a_task_whose_end_only_the_servers_remember_keeps_its_result(host, status):
    alloc = start(host.node, mock_job(RESTARTS)).alloc
    host.lose_processes()
    runner = host.restart(alloc, reboots=True)
    wait_until(lambda: event_types(runner)[-1] != "Started", "the wait for the servers")
    ended = TaskState(state="dead", failed=status == "failed", started_at=1, finished_at=2)
    host.confirm(replace(alloc, client_status=status, task_states={"main": ended}))
    assert (outcome(runner), runner.state.tasks["main"]) == (status, ended)


def test_a_reboot_leaves_the_result_of_a_finished_task(host, monkeypatch):
    first = start(host.node, mock_job())
    exit_task(first)
    outcome(first)
    give_run_data(monkeypatch)
    runner = host.restart(first.alloc, reboots=True)
    assert (outcome(runner), runner.recovery.has_lost_files) == ("complete", False)


@cases(
    "stored, last_boot, has_rebooted",
    earlier_boot_of_the_task=({"main": "earlier"}, "boot-0", True),
    present_boot_of_the_task=({"main": "boot-0"}, "earlier", False),
    earlier_boot_of_the_agent=({}, "earlier", True),
    no_record=({}, "", False),
)
def test_a_reboot_is_told_from(host, stored, last_boot, has_rebooted):
    wanted = mock_job()
    runner = AllocRunner(
        host.node.place(wanted), wanted, host.node.client._shared, RunState(boot_ids=stored), last_boot
    )
    assert runner.task_contexts["main"].has_rebooted == has_rebooted


def test_a_task_is_cancelled_before_a_reboot_ends_its_allocation(host, monkeypatch):
    alloc, seen, host_rebooted = start(host.node, mock_job(RESTARTS)).alloc, [], AllocMachine.host_rebooted
    give_run_data(monkeypatch)
    host.lose_processes()
    runner = host.restart(alloc, reboots=True)

    def observe(machine, now):
        seen.append(runner.task_contexts["main"].cancellation.is_set())
        return host_rebooted(machine, now)

    monkeypatch.setattr(AllocMachine, "host_rebooted", observe)
    host.confirm(alloc)
    assert (outcome(runner), seen) == ("failed", [True])


def test_a_reboot_requeues_a_run_that_has_only_an_upload_and_releases_what_its_hooks_hold(host, monkeypatch):
    released = []

    class Holder(TaskHook):
        def dead(self):
            released.append(self.context.name)

    monkeypatch.setattr(setup, "TASK_HOOKS", (Holder,))
    alloc = start(host.node, mock_job(RESTARTS).changed(orch=run_blocks.decoded(run_blocks.script()))).alloc
    host.lose_processes()
    runner = host.restart(alloc, reboots=True)
    host.confirm(alloc)
    wait_until(lambda: runner.is_finished or runner.state.tasks["main"].restarts)
    assert rule_of([runner.report()]) == REQUEUE
    wait_until(lambda: released == ["main"], "the hook")
