"""When a node removes a finished allocation, and what remains of that allocation."""

from contextlib import ExitStack

import pytest
from msgspec.structs import replace

from orch.core.lifecycle import events
from orch.model.jobs.job import Job, Task
from orch.model.scheduling.bundle import NodeAllocs
from orch.model.values import HOUR
from orch.node.allocs.alloc_runner import AllocRunner
from orch.node.csi.volumes import StorageVolumes
from orch.node.networking.network import Networks
from orch.node.rpc.tails import log_tails, spooled_tasks
from orch.node.watchers.disk import gc
from tests.node.mock_node import exit_task, mock_job, mock_node, outcome, start
from tests.node.mock_node import node as node
from tests.support.cases import cases
from tests.support.wait import wait_until

PRINTS = {"Config": {"run_for": "1h", "stdout_string": "last words"}}


def finish(node, wanted):
    """The runner of an allocation whose end the servers know."""
    runner = start(node, wanted)
    exit_task(runner)
    outcome(runner)
    wait_until(lambda: runner.alloc.is_client_terminal, "the report")
    return runner


@cases("job_type, is_kept", batch=("batch", True), sysbatch=("sysbatch", True), service=("service", False))
def test_logs_outlast_a_collection_for_the_history_of(node, job_type, is_kept):
    runtime, runner = node.client, finish(node, mock_job(PRINTS, type=job_type))
    alloc_id = runner.alloc.id
    tails = log_tails(runtime, {"alloc_ids": [alloc_id, "unknown"], "limit": 5})
    assert (list(tails), len(tails[alloc_id]), spooled_tasks(runtime, alloc_id)) == ([alloc_id], 1, ())
    runtime.collect(alloc_id)
    assert (runner.folders.root.exists(), list(runtime.runners())) == (False, [])
    assert log_tails(runtime, {"alloc_ids": [alloc_id], "limit": 5}) == (tails if is_kept else {})


def test_a_collected_allocation_stays_known_until_its_end_is_reported(node):
    runner = start(node, mock_job(PRINTS, type="service"))
    node.is_cut_off = True
    exit_task(runner)
    outcome(runner)
    node.client.collect()
    assert (runner.folders.root.exists(), list(node.client.runners())) == (False, [runner])
    assert log_tails(node.client, {"alloc_ids": [runner.alloc.id], "limit": 5}) == {}, "removed logs are not empty logs"


def test_a_deleted_allocation_holds_its_resources_until_its_task_has_exited(node):
    lingers = {"Config": {"run_for": "1h", "kill_after": "1h"}, "KillTimeout": HOUR}
    running, finished = start(node, mock_job(lingers)), finish(node, mock_job())
    node.client.sync(NodeAllocs(removed=(running.alloc.id, finished.alloc.id)))
    assert node.client.deleted_but_running() == {running.alloc.id}
    wait_until(lambda: running.state.is_stopping and list(node.client.runners()) == [running])
    assert (running.folders.root.exists(), node.client.deleted_but_running()) == (True, {running.alloc.id})
    exit_task(running)
    wait_until(lambda: not node.client.runners(), "the removal")
    assert (running.folders.root.exists(), node.client.deleted_but_running()) == (False, set())
    assert not node.client._table.is_unfinished(running.alloc.id)


@cases("flag, is_stopped", failed=(None, False), stopped_at_once_by_an_operator=(True, True))
def test_the_servers_record_of_a_failure_hurries_a_stop_only_on_request(node, flag, is_stopped):
    runner = start(node, mock_job())
    transition = replace(runner.alloc.desired_transition, no_shutdown_delay=flag)
    failed = replace(runner.alloc, client_status="failed", desired_transition=transition, alloc_modify_index=9)
    runner.update(failed, None)
    assert runner.state.is_stopping == is_stopped


@cases(
    "options, left",
    no_age_limit=({}, ["stored", "unstored"]),
    young=({"gc_max_age": "1h"}, ["stored", "unstored"]),
    old=({"gc_max_age": "1ns"}, []),
    too_many=({"gc_max_allocs": "1", "gc_disk_usage_threshold": "1"}, ["unstored"]),
)
def test_only_the_age_limit_takes_files_that_could_not_be_stored(tmp_path, monkeypatch, options, left):
    monkeypatch.setattr(gc, "PERIOD", HOUR)
    monkeypatch.setattr(gc, "measure_disk", lambda _: gc.DiskUse(50, 0))
    with ExitStack() as stack:
        node = stack.enter_context(mock_node(tmp_path, options=options))
        runners = {name: finish(node, mock_job()) for name in ("stored", "unstored")}
        context = runners["unstored"].task_contexts["main"]
        saving = context.task.changed(orch=Task.model_validate({"Orch": {"Checkpoint": "model"}}).orch)
        stack.enter_context(pytest.MonkeyPatch.context()).setattr(context, "task", saving)
        runners["unstored"].state.note("main", events.store_failure("the store is full"))
        running = start(node, mock_job())
        node.client._collector.collect()
        assert [name for name, runner in runners.items() if runner.folders.root.exists()] == left
        assert running.folders.root.exists()


def test_a_preempted_allocations_sticky_disk_does_not_go_to_the_allocation_that_takes_its_place(node):
    preempted = start(node, mock_job(EphemeralDisk={"Sticky": True}))
    (preempted.folders.shared / "data/private").touch()
    node.stop(preempted.alloc)
    other = start(node, mock_job(EphemeralDisk={"Sticky": True}), preempted_allocations=(preempted.alloc.id,))
    assert (other.context.predecessor, list((other.folders.shared / "data").iterdir())) == (None, [])


def test_a_job_stays_stored_until_its_last_allocation_in_its_namespace_is_removed(node):
    def stored_after_removing(alloc):
        node.client.sync(NodeAllocs(removed=(alloc.id,)))
        wait_until(lambda: not node.client._table.removing, "the removal")
        node.client._database.put()
        return sorted(job.namespace for job in node.client._database.read("job", Job).values())

    wanted = mock_job()
    first, second = node.submit(wanted), node.submit(wanted)
    node.run(replace(node.place(wanted), namespace="other"), wanted.changed(namespace="other"))
    assert stored_after_removing(first) == ["default", "other"]
    assert stored_after_removing(second) == ["other"]


def test_a_late_collection_of_a_replaced_runner_deletes_nothing(node):
    runner = finish(node, mock_job())
    replaced = AllocRunner(runner.alloc, runner.job, node.client._shared)
    node.client._table.destroy(replaced)
    assert (runner.folders.root.exists(), list(node.client.runners())) == (True, [runner])


def test_the_stop_of_a_deleted_allocation_skips_the_delay_and_is_not_reported(node):
    lingers = {"Config": {"run_for": "1h", "kill_after": "1h"}, "KillTimeout": HOUR}
    runner = start(node, mock_job(lingers, type="service", ShutdownDelay=HOUR))
    node.client.sync(NodeAllocs(removed=(runner.alloc.id,)))
    wait_until(lambda: runner.state.is_stopping, "the stop")
    found = runner.state.is_delayed, node.client._report(runner.alloc.id)
    exit_task(runner)
    assert found == (False, None)


def test_the_search_for_leftovers_spares_known_tasks_and_the_networks_and_volumes_of_live_allocations(
    node, monkeypatch
):
    spared = {}
    monkeypatch.setattr(node.client, "_remove_orphans", lambda is_kept: spared.update(tasks=is_kept))
    monkeypatch.setattr(Networks, "remove_leftovers", lambda _, is_kept: spared.update(networks=is_kept))
    monkeypatch.setattr(StorageVolumes, "remove_leftovers", lambda _, is_kept: spared.update(volumes=is_kept))
    allocs = (start(node, mock_job()).alloc, finish(node, mock_job()).alloc)
    node.client.sync(NodeAllocs(allocs=allocs, full=True))
    wait_until(lambda: len(spared) == 3, "the searches")
    ids = [*(alloc.id for alloc in allocs), "unknown"]
    assert [spared["tasks"](f"{one}.main.output") for one in ids] == [True, True, False]
    assert list(map(spared["networks"], ids)) == list(map(spared["volumes"], ids)) == [True, False, False]
