"""What an allocation's runner makes of the servers' updates, of a run's starts, and of the agent's end."""

import os

import pytest
from msgspec.structs import replace

from orch.drivers.mock import MockDriver
from orch.model.allocs.alloc import EVICT, STOP, AllocDeploymentStatus
from orch.model.allocs.exit_rules import MAX_REQUEUES, REQUEUE, rule_of
from orch.model.values import HOUR, MILLISECOND
from orch.node.alloc_hooks.network import NetworkHook
from orch.node.alloc_hooks.services import ServicesHook
from orch.node.allocs import setup
from orch.node.state.run_state import stored_allocs
from orch.node.task_hooks.base import TaskHook
from tests.node.mock_node import exit_task, mock_job, outcome, start
from tests.node.mock_node import node as node
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.node import TestNode
from tests.support.wait import wait_until


def update(runner, job=None, **changes):
    changes = {"job_version": (job or runner.job).version, **changes}
    runner.update(replace(runner.alloc, alloc_modify_index=runner.alloc.alloc_modify_index + 1, **changes), job)


def next_version(runner, **group):
    return mock_job(type=runner.job.type, **group).changed(id=runner.job.id, version=runner.job.version + 1)


def stored_versions(node):
    node.client._database.put()
    return [(alloc.job_version, job.version) for alloc, job, _ in stored_allocs(node.client._database)]


def test_a_newer_version_applies_in_place_and_is_stored_for_the_next_agent(node):
    runner = start(node, mock_job(type="service"))
    update(runner, next_version(runner, ShutdownDelay=HOUR))
    assert (runner.job.version, stored_versions(node)) == (1, [(1, 1)])
    update(runner, desired_status=STOP)
    assert runner.state.is_delayed


def test_a_stop_keeps_the_version_that_runs(node):
    runner = start(node, mock_job(type="service"))
    update(runner, next_version(runner, ShutdownDelay=HOUR), desired_status=STOP)
    assert (runner.job.version, runner.state.is_delayed) == (0, False)
    assert (outcome(runner), stored_versions(node)) == ("complete", [(0, 0)])


def test_the_echo_of_an_ended_allocation_changes_nothing(node, monkeypatch):
    runner, stops = start(node, mock_job()), []
    exit_task(runner)
    outcome(runner)
    wait_until(lambda: runner.alloc.is_client_terminal, "the report")
    newer = next_version(runner)
    with monkeypatch.context() as patch:
        patch.setattr(runner, "stop", lambda **how: stops.append(how))
        runner.update(replace(runner.alloc, job_version=newer.version), newer)
        runner.update(replace(runner.alloc, desired_status=STOP), None)
    assert (runner.job.version, stops) == (0, [])


@cases(
    "status, flag, expected",
    stop=(STOP, None, {"no_delay": False, "is_forced": False}),
    without_the_delay=(STOP, True, {"no_delay": True, "is_forced": False}),
    preemption=(EVICT, None, {"no_delay": False, "is_forced": True}),
)
def test_how_the_servers_stop_an_allocation(node, monkeypatch, status, flag, expected):
    runner, stops = start(node, mock_job()), []
    transition = replace(runner.alloc.desired_transition, no_shutdown_delay=flag)
    with monkeypatch.context() as patch:
        patch.setattr(runner, "stop", lambda **how: stops.append(how))
        update(runner, desired_status=status, desired_transition=transition)
    assert stops == [expected]


def test_the_flag_for_a_later_stop_stops_nothing(node):
    runner = start(node, mock_job())
    update(runner, desired_transition=replace(runner.alloc.desired_transition, no_shutdown_delay=True))
    assert not runner.state.is_stopping


def test_a_promoted_canary_changes_its_tags(node):
    service = {"Name": "web", "Provider": "nomad", "Tags": ["live"], "CanaryTags": ["canary"]}
    wanted = mock_job(type="service", Services=[service])
    runner = start(node, wanted, deployment_status=AllocDeploymentStatus(canary=True))

    def tags():
        return [tag for one in node.servers.services("default", "web") for tag in one.tags]

    wait_until(lambda: tags() == ["canary"], "the registration")
    update(runner, wanted, deployment_status=AllocDeploymentStatus())
    wait_until(lambda: tags() == ["live"], "the new tags")


@cases("requeues, is_requeued", first_attempt=(0, True), last_attempt=(MAX_REQUEUES, False))
def test_the_time_limit_requeues_by_the_jobs_rule_and_the_allocations_count(node, requeues, is_requeued):
    wanted = mock_job(orch={"RequeueAtTimeLimit": True}, MaxRunDuration=MILLISECOND)
    runner = node.client.runner(node.submit(wanted, requeues=requeues).id)
    outcome(runner)
    assert (rule_of([runner.report()]) == REQUEUE) == is_requeued


@cases(
    "options, resumed_from",
    run=(run_blocks.script(), 5000),
    job_file=({}, None),
    map_of_calls=(run_blocks.function(2, FetchesUpload=False), None),
)
def test_only_a_run_notes_the_checkpoint_that_was_restored_for_its_start(node, monkeypatch, options, resumed_from):
    class Restorer(TaskHook):
        def prestart(self):
            self.context.directory.mkdir(parents=True, exist_ok=True)
            (path := self.context.directory / "model").touch()
            os.utime(path, ns=(0, 5000))

    monkeypatch.setattr(setup, "TASK_HOOKS", (Restorer,))
    runner = start(node, mock_job({"Orch": {"Checkpoint": "model"}}).changed(orch=run_blocks.decoded(options)))
    history = runner.report().task_states["main"].history
    assert (history and history.resumed_from) == resumed_from


def test_the_teardown_continues_past_a_hook_that_fails(node, monkeypatch):
    def fail(_):
        raise ValueError("cannot deregister")

    runner, removed = start(node, mock_job()), []
    monkeypatch.setattr(ServicesHook, "postrun", fail)
    monkeypatch.setattr(NetworkHook, "postrun", lambda _: removed.append("network"))
    exit_task(runner)
    assert (outcome(runner), removed) == ("complete", ["network"])


@pytest.mark.parametrize("step", ["task_starting", "task_started"])
def test_an_error_during_the_agents_shutdown_leaves_the_task_to_the_next_agent(tmp_path, monkeypatch, step):
    node = TestNode(tmp_path, {"mock_driver": MockDriver()})
    shared = node.client._shared

    def close(*_):
        shared.closing.set()
        raise RuntimeError("cannot schedule new futures after shutdown")

    monkeypatch.setattr(ServicesHook, step, close)
    runner = node.client.runner(node.submit(mock_job()).id)
    wait_until(shared.closing.is_set, "the start")
    for pool in (shared.starters, shared.workers):
        pool.shutdown()
    node.client.shutdown()
    node.supervisors.close()
    assert not runner.state.tasks["main"].failed
