"""Exact outcomes for a service that an autoscaler resizes: to 0 and back, around reverts, and in one of its regions."""

from __future__ import annotations

from dataclasses import replace

import pytest

from orch.model.allocs.alloc import RUNNING, Allocation
from orch.model.jobs.releases import releases_of
from tests.guarantees.capacity import slot_of
from tests.guarantees.properties import check_state
from tests.guarantees.rollouts import APART, CANARY, SHORT, THREE, check, releases, run
from tests.support.checker.actions import play
from tests.support.checker.scopes import JOB, SCOPES, WAITS, Scope
from tests.support.checker.world import CheckedCluster

ONE = Scope(nodes=1, count=1, is_automatic=True)
GAPS = SCOPES["gaps"]


@pytest.mark.parametrize("scope", [ONE, replace(ONE, canary=1), replace(ONE, kind="system")])
def test_time_at_a_count_of_zero_does_not_use_up_the_deadline(scope: Scope) -> None:
    check(scope, "submit good, scale 0, wait, preempt 1, scale 1, tick, release, wait", "good-1", "successful")


def test_scaling_does_not_postpone_the_failure_of_an_unhealthy_release() -> None:
    check(ONE, "submit sick" + ", tick, scale 0, scale 1" * 3 + ", tick", "good", "successful")


@pytest.mark.parametrize(
    ("action", "expected", "status"), [("submit good", "good-2", "successful"), ("halt", "", "failed")]
)
def test_automatic_revert_undoes_no_later_request(action: str, expected: str, status: str) -> None:
    check(ONE, f"submit sick, busy, {action}, fail, wait", expected, status)


@pytest.mark.parametrize("start", ["submit recounted", "scale 0, revert"])
def test_automatic_revert_within_a_release_keeps_a_scaled_count(start: str) -> None:
    check(replace(ONE, cpu=900), f"{start}, scale 3, fail, wait", "good good good", "failed")


def indexes(world: CheckedCluster) -> list[int]:
    return sorted(slot_of(alloc) for alloc in world.running())


@pytest.mark.parametrize("verdict", ["wait", "pause"])
@pytest.mark.parametrize("count", [1, 2])
def test_scaling_down_after_a_bad_release_keeps_the_lowest_indexes(verdict: str, count: int) -> None:
    world = run(THREE, f"submit sick, {verdict}, scale {count}")
    assert (indexes(world), releases(world).split()) == (list(range(count)), ["good"] * count)
    check_state(world)


@pytest.mark.parametrize("sequence", ["submit good, wait", "submit good, tick, down 1, join, wait, wait"])
def test_next_release_closes_a_gap_in_the_indexes(sequence: str) -> None:
    assert indexes(run(GAPS, "tick")) == [1, 2]
    world = run(GAPS, sequence)
    assert (indexes(world), world.deployment.status) == ([0, 1], "successful")


@pytest.mark.parametrize("release", ["sick", "large"])
def test_automatic_revert_closes_a_gap_whether_or_not_the_failed_release_has_allocations(release: str) -> None:
    world = run(replace(GAPS, is_automatic=True), f"submit {release}, fail, wait")
    assert (indexes(world), releases(world), world.deployment.status) == ([0, 1], "good good", "successful")


def test_new_count_restarts_no_allocation_beside_a_gap() -> None:
    world = run(GAPS, "tick")
    before = {alloc.id for alloc in world.running()}
    assert {alloc.id for alloc in play(world, "scale 2", "wait", "scale 1", "wait").running()} < before


@pytest.mark.parametrize("node", [1, 2, 3])
def test_substitute_of_a_disconnected_allocation_stays_within_a_lower_count(node: int) -> None:
    world = run(replace(THREE, nodes=3, disconnect=WAITS), f"disconnect {node}, scale 2, tick")
    assert indexes(world) == [0, 1]
    check_state(world)


def test_release_that_fits_nowhere_keeps_the_copies_beside_a_gap() -> None:
    world = run(GAPS, "submit large, wait")
    assert (indexes(world), releases(world)) == ([1, 2], "good good")


@pytest.mark.parametrize(
    ("scope", "sequence", "expected", "status"),
    [
        (THREE, "submit sick, wait, scale 2, wait, scale 3, wait, scale 1, scale 3", "good good good", "failed"),
        (Scope(), "submit good, fail, scale 3, wait", "good good good-1", "failed"),
        (CANARY, "submit bad, wait, scale 3", "good good good", "failed"),
        (CANARY, "submit good, tick, scale 3, wait", "good good good good-1", "running"),
        (APART, f"{SHORT}, stop a[0], crash a[1], wait, wait", "good-1 good-1", "running"),
        (replace(APART, is_automatic=True), f"{SHORT}, join, tick", "good-1 good-1 good-1", "successful"),
        (APART, f"{SHORT}, submit nowhere, stop a[0], wait", "good-1 good-1", "running"),
        (replace(APART, is_automatic=True), f"{SHORT}, submit bad, wait, wait, wait", "good-1 good-1", "running"),
        (THREE, "submit fewer, wait, crash a[2], wait", "good good good", "running"),
    ],
)
def test_region_of_a_multi_region_job(scope: Scope, sequence: str, expected: str, status: str) -> None:
    check(replace(scope, is_multiregion=True), sequence, expected, status)


def test_pruned_version_sets_no_count_of_an_earlier_release_with_its_content() -> None:
    world = run(THREE, "submit large")
    world.ask("job.register", Job=THREE.job("good", 1))
    current = play(world, "submit large").job
    stable, pruned = (world.state.job_version("default", JOB, version) for version in (0, 2))
    assert releases_of(current, (stable, pruned), pruned=(2,))[-1].newest is stable


@pytest.mark.parametrize(
    "scope",
    [
        Scope(),
        Scope(cpu=900, needs=("gpu",)),
        Scope(count=1, needs=("port",)),
        Scope(count=1, needs=("host",)),
        Scope(count=1, cpu=2500, kind="system"),
    ],
)
def test_stopping_predecessor_makes_no_update_destructive(scope: Scope) -> None:
    scope = replace(scope, nodes=1, max_parallel=2, stops_slowly=True)
    world = run(scope, "submit good")
    successors = {alloc.id for alloc in world.allocs() if not alloc.is_terminal}
    world.ask("job.register", Job=scope.job("good-1", scope.count) | {"Priority": 60})
    world.settle()
    assert {alloc.id for alloc in world.allocs() if alloc.job_version == 2} == successors


def test_reservation_makes_no_update_destructive() -> None:
    world = run(Scope(nodes=1, count=1, cpu=2500), "tick")
    (alloc,) = world.allocs()
    placeholder = Allocation(id="reserved", node_id=alloc.node_id, allocated_resources=alloc.allocated_resources)
    with world.view.occupied_by([placeholder]):
        play(world, "scale 2")
    assert [(one.id, one.job_version) for one in world.allocs()] == [(alloc.id, 1)]


def test_stalled_release_that_restarts_nothing_gets_an_added_slot() -> None:
    scope = Scope(nodes=1, count=1)
    world = run(scope, "tick")
    world.ask("job.register", Job=scope.job("good", 1) | {"Priority": 60})
    world.settle()
    world.report(world.allocs()[0], RUNNING, healthy=False)
    assert [alloc.job_version for alloc in play(world, "scale 2").running()] == [2, 2]
