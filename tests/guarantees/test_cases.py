"""Exact outcomes of cases in which Nomad loses work or uptime."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from orch.core.broker.verify import verify_plan
from orch.core.scheduling import one_thread
from orch.core.state.workloads.outcome import job_outcome
from orch.core.watchers import nodes
from orch.model.allocs.alloc import COMPLETE
from orch.model.scheduling.evaluation import Plan, PlanResult
from orch.model.values import SECOND
from tests.guarantees.properties import check_state, health
from tests.support.checker.actions import play, started
from tests.support.checker.scopes import JOB, SCOPES, SINGLE, WAITS, Scope
from tests.support.checker.world import CheckedCluster

SYSTEM = Scope(kind="system", nodes=3, count=1)
ROLE = [{"LTarget": "${meta.role}", "Operand": "!=", "RTarget": "edge"}]


def run(scope: Scope, sequence: str) -> CheckedCluster:
    return play(started(scope), *sequence.split(", "))


def versions(world: CheckedCluster) -> list[int]:
    return sorted(alloc.job_version for alloc in world.running())


def submit(
    world: CheckedCluster, release: str = "good", *, group: dict[str, Any] | None = None, **fields: Any
) -> CheckedCluster:
    job = world.scope.job(release, world.scope.count) | fields
    job["TaskGroups"][0].update(group or {})
    world.ask("job.register", Job=job)
    world.settle()
    return world


def change_node(world: CheckedCluster, **fields: Any) -> None:
    node = replace(world.state.node(world.node_ids[0]), **fields)
    world.write(nodes.register(world.state, node, now=world.now, ids=world.ids))
    world.settle()


@pytest.mark.parametrize(
    ("scope", "sequence", "expected"),
    [
        (SYSTEM, "submit bad, tick, elect, tick, collect, elect, tick", [0, 0, 0]),
        (SCOPES["system"], "submit good, pause, tick, join, wait", [0, 0, 1]),
        (SCOPES["system"], "submit good, pause, tick, join, resume, wait", [1, 1, 1]),
        (SYSTEM, "submit large, wait", [0, 0, 0]),
        (SYSTEM, "submit nowhere, wait", [0, 0, 0]),
        (SYSTEM, "close 1, submit good, wait", [0, 1, 1]),
        (SYSTEM, "close 1, submit good, wait, collect, open 1", [1, 1, 1]),
        (SYSTEM, "submit bad, fail, tick, tick", [0, 0, 0]),
        (SYSTEM, "submit bad, tick, elect", [0, 0]),
        (SYSTEM, "crash a[0], tick", [0, 0]),
        (SCOPES["system-canary"], "crash b[0], submit bad", [0, 1, 1, 1]),
        (SYSTEM, "crash a[0], collect", [0, 0]),
        (SYSTEM, "crash a[0], tick, tick", [0, 0, 0]),
        (SCOPES["system"], "close 1, close 2, submit good, wait, open 1, open 2, wait", [1, 1]),
        (SYSTEM, "stop a[0]", [0, 0, 0]),
        (SCOPES["system-canary"], "down 2, close 1, disconnect 1, submit bad, wait, reconnect 2, wait", [0, 1]),
        (Scope(kind="system", count=1, canary=50, is_automatic=True), "submit bad, wait", [2, 2]),
        (Scope(kind="system", count=1, canary=50, is_automatic=True), "submit good, wait", [1, 1]),
        (SCOPES["canary-waiting"], "collect, crash a[0], crash a[1], tick", [0, 0, 1]),
        (SCOPES["canary-waiting"], "finish a[0]'", [0, 0, 1]),
        (Scope(nodes=1, count=3, cpu=900, canary=1), "submit good, tick, down 1, join, tick", [0, 0, 0, 1]),
        (Scope(nodes=1, count=3, cpu=900, canary=1), "submit good, down 1, join, tick, promote, wait", [1, 1, 1]),
        (Scope(canary=1), "submit large, preempt 1, down 2, release", [0, 0]),
        (Scope(canary=1), "submit bad, revert, drain 1, tick", [2, 2]),
        (Scope(), "submit large, down 1", [0, 0]),
        (SCOPES["rolling-paused"], "submit large, drain 1, submit good, revert, preempt 2, open 1, down 1", []),
        (Scope(), "finish a[0]", [0, 0]),
        (Scope(nodes=1, count=1, disconnect=WAITS), "disconnect 1, tick, join", [0]),
        (Scope(disconnect=WAITS), "join, scale 3, disconnect 3, submit resized", [2]),
        (Scope(kind="batch"), "preempt 1, submit nowhere, drain 2, scale 1", [0]),
    ],
)
def test_versions_that_run(scope: Scope, sequence: str, expected: list[int]) -> None:
    world = run(scope, sequence)
    assert versions(world) == expected
    check_state(world)


@pytest.mark.parametrize("disconnect", [SINGLE, SINGLE + WAITS])
@pytest.mark.parametrize("kind", ["service", "batch"])
@pytest.mark.parametrize("meanwhile", ["tick", "submit good", "drain 1", "collect, elect"])
def test_single_copy_waits_for_its_node_or_an_operator(disconnect: tuple, kind: str, meanwhile: str) -> None:
    world = run(Scope(kind=kind, nodes=1, count=1, disconnect=disconnect), f"join, disconnect 1, {meanwhile}, wait")
    assert [alloc.client_status for alloc in world.allocs()] == ["unknown"]
    assert health(world) == "degraded"
    assert [alloc.node_name for alloc in play(world.copy(), "stop a[0]").running()] == ["fake-2"]
    is_ended_by_drain = kind == "batch" and meanwhile == "drain 1"
    assert len(play(world, "reconnect 1", "wait").processes) == (0 if is_ended_by_drain else 1)


def test_single_copy_that_was_stopping_holds_its_successor_back() -> None:
    world = run(Scope(nodes=1, count=1, disconnect=SINGLE), "join, partition 1, submit good, wait, collect")
    assert (versions(world), health(world)) == ([], "degraded")
    while stuck := [alloc for alloc in world.allocs() if alloc.node_name == "fake-1" and not alloc.is_client_terminal]:
        play(world, "stop a[0]")
        assert world.state.alloc(stuck[0].id).client_status == "lost"
    assert len(world.running()) == 1


def test_no_evaluation_shortens_stop_on_client_after() -> None:
    scope = Scope(nodes=1, count=1, disconnect=(("StopOnClientAfter", 40 * SECOND),))
    world = submit(run(scope, "join, down 1, tick, collect"))
    assert versions(world) == []
    assert versions(play(world, "tick")) == [0]


def test_failed_change_of_a_constraint_is_not_applied_in_place() -> None:
    world = submit(started(Scope()), Constraints=ROLE)
    play(world, "fail", "crash a[0]", "wait")
    assert versions(submit(world, Constraints=ROLE)) == [0, 1]


def test_collection_grants_no_reschedule_attempt() -> None:
    once = {"ReschedulePolicy": {"Attempts": 0, "Unlimited": False}}
    world = play(submit(started(Scope()), group=once), "tick", "crash a[0]", "wait", "collect")
    assert versions(submit(world, group=once)) == [1]
    world.ask("job.evaluate", JobID=JOB, ForceReschedule=True)
    assert versions(play(world, "tick")) == [1, 1]


def test_version_before_a_stop_does_not_return() -> None:
    world = started(Scope())
    world.ask("job.deregister", JobID=JOB)
    assert versions(play(world, "tick", "submit large", "wait")) == []


def test_rejected_successor_leaves_the_old_allocation_running() -> None:
    world = run(Scope(nodes=1, count=1), "join, down 2")
    (old,) = world.allocs()
    successor = replace(old, id="successor", node_id=world.node_ids[1], previous_allocation=old.id, create_index=0)
    neighbour = replace(old, id="neighbour", create_index=0)
    for others in ({}, {old.node_id: (neighbour,)}):
        plan = Plan(node_update={old.node_id: (old,)}, node_allocation={successor.node_id: (successor,), **others})
        assert verify_plan(world.state, plan).is_noop


def test_system_job_follows_metadata_but_not_attributes() -> None:
    linux = {"LTarget": "${attr.kernel.name}", "Operand": "=", "RTarget": "linux"}
    world = play(submit(started(SYSTEM), Constraints=[*ROLE, linux]), "tick")
    attributes = world.state.node(world.node_ids[0]).attributes
    change_node(world, attributes={})
    assert len(world.running()) == 3
    change_node(world, attributes=attributes, meta={"role": "edge"})
    assert len(world.running()) == 2
    change_node(world, meta={})
    assert len(world.running()) == 3


@pytest.mark.parametrize("release", ["good", "good-1"])
@pytest.mark.parametrize(
    ("fields", "status", "expected"),
    [
        ({"Constraints": ROLE}, "successful", [1, 1]),
        ({"Datacenters": ["dc1"]}, "successful", [1]),
        ({"Datacenters": ["typo"]}, "failed", [0, 0, 0]),
    ],
)
def test_system_job_leaves_nodes_only_if_it_keeps_some(
    release: str, fields: dict, status: str, expected: list[int]
) -> None:
    world = started(SYSTEM)
    change_node(world, meta={"role": "edge"})
    play(submit(world, release, **fields), "wait")
    assert (world.deployment.status, versions(world)) == (status, expected)


@pytest.mark.parametrize("limit", [0, 2])
@pytest.mark.parametrize("steps", ["scale 3", "busy, scale 3, collect", "down 1, scale 3, collect, elect"])
def test_scaled_batch_job_completes_without_repeating_work(limit: int, steps: str) -> None:
    world = run(Scope(kind="batch", array_limit=limit), f"finish a[0], {steps}, finish a[1], finish a[2]")
    assert job_outcome(world.state, world.job).status == "complete"


@pytest.mark.parametrize("steps", ["submit good", "finish a[1], scale 3"])
def test_changed_or_finished_batch_job_runs_again(steps: str) -> None:
    world = run(Scope(kind="batch"), f"finish a[0], {steps}")
    assert "app.a[0]" in [alloc.name for alloc in world.running()]


def test_limited_batch_job_keeps_running_when_its_update_does_not_fit() -> None:
    assert versions(run(SCOPES["batch-limited"], "submit large, wait")) == [0, 0]


def test_unchanged_sysbatch_work_is_not_repeated_after_collection() -> None:
    world = submit(run(Scope(kind="sysbatch", count=1), "finish a[0]"), Priority=60)
    assert len(submit(play(world, "collect"), Priority=60).running()) == 1


def test_unchanged_sysbatch_work_is_not_repeated_on_a_collected_node() -> None:
    world = run(Scope(kind="sysbatch", count=1), "finish a[0], scale 1, down 1, collect, collect")
    assert world.state.node(world.node_ids[0]) is None
    assert [alloc.node_name for alloc in play(world, "reconnect 1", "scale 1").running()] == ["fake-2"]


@pytest.mark.parametrize("loss", ["down 1", "drain 1", "disconnect 1"])
def test_a_canary_that_is_lost_with_all_old_allocations_returns_within_the_count(loss: str) -> None:
    scope = Scope(nodes=1, count=1, canary=1, disconnect=WAITS if loss.startswith("disconnect") else ())
    world = run(scope, f"tick, submit good, tick, join, {loss}, tick, tick, promote, tick")
    assert {alloc.name for alloc in world.state.allocs()} == {f"{JOB}.a[0]"}


def test_crashing_system_job_is_retried_with_backoff() -> None:
    world = started(Scope(kind="system", count=1))
    delays = []
    for _ in range(5):
        play(world, "crash a[0]", "crash a[0]")
        (retry,) = [evaluation for evaluation in world.state.evals() if evaluation.status == "pending"]
        delays.append((retry.wait_until - world.now) // SECOND)
        assert versions(play(world, "wait", "wait", "wait")) == [0, 0]
    assert delays == [30, 60, 120, 240, 240]


def test_failed_version_keeps_the_slots_that_it_added_and_gains_none() -> None:
    world = play(
        submit(started(Scope(nodes=1, count=1)), "good-1", group={"Count": 3}), "tick", "fail", "join", "join", "wait"
    )
    assert (world.deployment.status, len(world.running()), health(world)) == ("failed", 2, "degraded")
    assert len(play(world, "down 1", "collect", "crash a[1]", "wait").running()) == 2
    check_state(world)
    world.ask("job.scale", JobID=JOB, Group="a", Count=3)
    assert len(play(world, "wait").running()) == 3


@pytest.mark.parametrize("canary", [0, 1])
@pytest.mark.parametrize("release", ["reconnect 1", "stop a[0]"])
def test_deployment_waits_for_an_unknown_single_copy(canary: int, release: str) -> None:
    scope = Scope(nodes=1, count=1, canary=canary, is_automatic=True, disconnect=SINGLE)
    world = run(scope, "join, disconnect 1, submit good, wait")
    assert (world.deployment.job_version, world.deployment.status, versions(world)) == (1, "running", [])
    play(world, release, "wait")
    assert (world.deployment.status, versions(world)) == ("successful", [1])


def test_version_is_not_stable_while_a_slot_is_unknown() -> None:
    world = run(Scope(cpu=3000, disconnect=SINGLE), "disconnect 1, submit good, tick")
    assert (world.deployment.status, world.job.stable) == ("running", False)
    assert play(world.copy(), "wait").deployment.status == "failed"
    assert play(world, "reconnect 1", "wait").deployment.status == "successful"


def test_job_that_was_never_stable_reaches_its_count_after_a_failed_deployment() -> None:
    world = run(SCOPES["first-version"], "submit resized, revert, tick, fail, join, wait")
    assert (world.deployment.status, len(world.running())) == ("failed", 3)


def test_a_late_plan_does_not_lose_work_that_a_returned_node_has_finished(monkeypatch: pytest.MonkeyPatch) -> None:
    world = started(Scope(kind="batch"))
    alloc = world.running()[0]
    before = {other.id for other in world.allocs()}

    def return_first(_: object, plan: Plan) -> PlanResult:
        world.connect(alloc.node_id)
        world.end(alloc, COMPLETE)
        results.append(verify_plan(world.state, plan))
        raise InterruptedError

    results: list[PlanResult] = []
    world.unreachable.add(alloc.node_id)
    world.miss_heartbeats()
    with monkeypatch.context() as patch, pytest.raises(InterruptedError):
        patch.setattr(one_thread, "verify_plan", return_first)
        world.settle()
    assert results[0].refresh_index and not (results[0].node_update or results[0].node_allocation)
    world.elect()
    world.settle()
    assert {other.id for other in world.allocs()} == before


def test_a_node_that_returns_before_any_evaluation_becomes_ready_without_a_report() -> None:
    world = started(SCOPES["disconnect"])
    node_id = world.running()[0].node_id
    world.write(nodes.miss_heartbeats(world.state, [node_id], now=world.now, ids=world.ids))
    statuses = [world.state.node(node_id).status]
    for wait in (0, 0, nodes.REPORT_WAIT):
        world.now += wait
        world.write(nodes.update_status(world.state, node_id, "ready", now=world.now, ids=world.ids))
        world.settle()
        statuses.append(world.state.node(node_id).status)
    assert statuses == ["disconnected", "initializing", "initializing", "ready"]
