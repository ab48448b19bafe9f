"""What the servers do after an exit code that a rule names. The reports come from the nodes' own state machine."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from orch.core.lifecycle.alloc import AllocMachine
from orch.core.lifecycle.restart import ExitResult
from orch.core.watchers import clients
from orch.model.allocs.alloc import Allocation
from orch.model.allocs.exit_rules import MAX_REQUEUES, rule_of
from orch.model.values import SECOND
from tests.support.batch_world import HOUR, BatchWorld, group

RULES = {"FailOnExitCodes": [2], "RequeueOnExitCodes": [75]}
RETRIES = {
    "RestartPolicy": {"Attempts": 3, "Mode": "fail", "Interval": HOUR},
    "ReschedulePolicy": {"Attempts": 1, "Interval": 24 * HOUR, "Delay": 5 * SECOND, "DelayFunction": "constant"},
}


def started(count: int, more: dict[str, Any] | None = None, **options: Any) -> BatchWorld:
    world = BatchWorld(2)
    world.submit("job", group(count, more=more, run_for="10h"), **RULES, **options)
    world.wait(2)
    return world


def exit_with(world: BatchWorld, alloc: Allocation, code: int) -> Allocation:
    job = world.job("job")
    machine = AllocMachine(job.task_groups[0], job.type, now=world.now, draw=lambda: 0.0, is_gang=job.is_gang)
    machine.follow_rules(job.orch)
    machine.begin(world.now)
    machine.task_started("t", world.now)
    machine.task_exited("t", ExitResult(exit_code=code), world.now)
    report = replace(alloc, client_status=machine.status[0], task_states=machine.states)
    world.write(clients.update_allocs(world.store.snapshot(), alloc.node_id, (report,), now=world.now, ids=world.ids))
    return report


@pytest.mark.parametrize("is_gang", [False, True])
def test_a_fatal_code_skips_all_attempts(is_gang: bool) -> None:
    world = started(1 + is_gang, RETRIES, Gang=is_gang)
    exit_with(world, world.live("job")[-1], 2)
    world.wait(600)
    assert (world.job("job").status, len(world.allocs("job"))) == ("dead", 1 + is_gang)


@pytest.mark.parametrize("is_gang", [False, True])
def test_requeues_back_off_and_need_no_attempt(is_gang: bool) -> None:
    world = started(1 + is_gang, Gang=is_gang)
    for number in range(6):
        exit_with(world, world.live("job")[-1], 75)
        exited = world.now
        world.wait(2**number + 3)
        assert [alloc.requeues for alloc in world.live("job")] == [number + 1] * (1 + is_gang)
        assert world.live("job")[0].create_time - exited >= (2**number - 1) * SECOND
    exit_with(world, world.live("job")[-1], 1)
    world.wait(600)
    assert world.job("job").status == "dead"


def test_a_requeue_leaves_the_reschedule_attempt_for_a_real_failure() -> None:
    world = started(1, {"ReschedulePolicy": RETRIES["ReschedulePolicy"]})
    for code, left in ((75, 1), (1, 1), (75, 1), (1, 0)):
        exit_with(world, world.live("job")[0], code)
        world.wait(30)
        assert len(world.live("job")) == left


def test_a_gang_follows_the_rule_even_if_a_peer_reports_its_crash_first() -> None:
    world = started(2, Gang=True)
    peer, member = world.live("job")
    exit_with(world, peer, 1)
    exit_with(world, member, 75)
    world.wait(10)
    assert len(world.live("job")) == 2


def test_requeues_end_at_their_limit() -> None:
    world = started(1)
    report = exit_with(world, world.live("job")[0], 75)
    assert rule_of([replace(report, requeues=MAX_REQUEUES - 1)])
    assert not rule_of([replace(report, requeues=MAX_REQUEUES)])


def machine_of(world: BatchWorld, alloc: Allocation, **known: Any) -> AllocMachine:
    job = world.job("job")
    machine = AllocMachine(job.task_groups[0], job.type, now=world.now, draw=lambda: 0.0, is_gang=job.is_gang, **known)
    machine.follow_rules(job.orch, alloc.requeues)
    return machine


def at_time_limit(world: BatchWorld, alloc: Allocation) -> AllocMachine:
    """The task has got its stop signal."""
    machine = machine_of(world, alloc, started_at=world.now - 10 * HOUR)
    machine.begin(world.now - SECOND)
    machine.task_started("t", world.now - SECOND)
    machine.tick(world.now)
    return machine


def limited(count: int, **options: Any) -> BatchWorld:
    return started(count, {"MaxRunDuration": 10 * HOUR}, RequeueAtTimeLimit=True, **options)


def tell_servers(world: BatchWorld, alloc: Allocation, machine: AllocMachine) -> None:
    report = replace(alloc, client_status=machine.status[0], task_states=machine.states)
    world.write(clients.update_allocs(world.store.snapshot(), alloc.node_id, (report,), now=world.now, ids=world.ids))


@pytest.mark.parametrize("is_gang", [False, True])
@pytest.mark.parametrize("code", [0, 2, 130])
def test_a_time_limit_requeues_without_an_attempt(is_gang: bool, code: int) -> None:
    world = limited(1 + is_gang, Gang=is_gang)
    for number in (1, 2):
        alloc = world.live("job")[-1]
        machine = at_time_limit(world, alloc)
        assert machine.status[0] == "running", "no replacement starts before the checkpoint is stored"
        machine.task_exited("t", ExitResult(exit_code=code), world.now)
        tell_servers(world, alloc, machine)
        world.wait(30)
        assert [(one.requeues, one.reschedule_tracker) for one in world.live("job")] == [(number, None)] * (1 + is_gang)


def test_a_time_limit_requeues_after_an_agent_restart_during_the_stop() -> None:
    world = limited(1)
    [alloc] = world.live("job")
    machine = machine_of(world, alloc, states=at_time_limit(world, alloc).states, started_at=world.now - 10 * HOUR)
    machine.task_exited("t", ExitResult(), world.now)
    assert rule_of([replace(alloc, task_states=machine.states)])


def test_the_time_limit_ends_a_job_after_the_last_requeue() -> None:
    world = limited(1)
    [alloc] = world.live("job")
    machine = at_time_limit(world, replace(alloc, requeues=MAX_REQUEUES))
    machine.task_exited("t", ExitResult(), world.now)
    assert machine.status == ("complete", "allocation exceeded max_run_duration")
