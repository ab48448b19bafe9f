"""Exact outcomes of holds, of scaling, of a lack of capacity, and of slots that differ."""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise

import pytest

from orch.model.errors import BadRequest
from orch.model.values import SECOND
from tests.guarantees.properties import check_state
from tests.guarantees.rollouts import APART, CANARY, SHORT, THREE, check, releases, run
from tests.support.checker.actions import play, started
from tests.support.checker.scopes import JOB, SCOPES, SELF_STOP, SINGLE, TICK, WAITS, Scope
from tests.support.checker.world import CheckedCluster, release_in

SHARDS = Scope(nodes=3, count=3, needs=("volume",))
FENCED = Scope(nodes=3, count=3, disconnect=SELF_STOP)
SYSTEM = Scope(kind="system", nodes=3, count=1)


@pytest.mark.parametrize("disconnect", [SINGLE, SINGLE + WAITS])
@pytest.mark.parametrize("end", ["reconnect 1", "stop a[0]"])
def test_hold_outlasts_a_failure_of_the_successors_node(disconnect: tuple, end: str) -> None:
    scope = Scope(nodes=1, count=1, disconnect=disconnect)
    world = run(scope, "join, partition 1, drain 1, submit good, down 2, reconnect 2, collect, elect, wait")
    first, successor = world.allocs()
    assert world.processes == {first.id}
    assert successor.held_for == (first.id,)
    assert world.state.node(successor.node_id).is_ready
    assert [alloc.node_name for alloc in play(world, end, "tick").running()] == ["fake-2"]


@pytest.mark.parametrize("stop", ["drain 1, submit good, tick", "halt, tick, revert"])
def test_hold_lasts_until_an_unreachable_node_has_stopped_the_task(stop: str) -> None:
    scope = Scope(nodes=1, count=1, disconnect=SINGLE + SELF_STOP)
    world = run(scope, f"join, partition 1, {stop}, collect, elect")
    assert [world.state.alloc(alloc_id).node_name for alloc_id in world.processes] == ["fake-1"]
    assert [alloc.node_name for alloc in play(world, "wait").running()] == ["fake-2"]


@pytest.mark.parametrize(
    ("scope", "sequence", "expected"),
    [
        (THREE, "submit sick, wait, scale 2", "good good"),
        (THREE, "submit sick, wait, scale 3, wait", "good good sick-1"),
        (THREE, "submit sick, wait, scale 2, wait, scale 3, wait, scale 1, scale 3", "good good good"),
        (THREE, "submit sick, wait, scale 0, collect, scale 2, wait", "good good"),
        (THREE, "submit good, fail, tick, scale 2", "good good"),
        (Scope(), "submit good, fail, scale 3, wait", "good good good-1"),
        (Scope(), "submit sick, wait, submit recounted, wait", "good good sick-1"),
        (CANARY, "submit bad, wait, scale 3", "good good good"),
        (CANARY, "submit bad, wait, scale 1", "good"),
        (SHARDS, "submit sick, wait, scale 2", "good sick-1"),
        (SYSTEM, "submit sick, wait, scale 1, wait", "good good sick-1"),
    ],
)
def test_scaling_does_not_spread_a_failed_release(scope: Scope, sequence: str, expected: str) -> None:
    check(scope, sequence, expected, "failed")


@pytest.mark.parametrize(
    ("scope", "sequence", "expected", "status"),
    [
        (CANARY, "submit good, tick, scale 3, wait", "good good good good-1", "running"),
        (CANARY, "submit good, tick, scale 3, promote, wait", "good-1 good-1 good-1", "successful"),
        (CANARY, "submit good, tick, scale 1, promote, wait", "good-1", "successful"),
        (CANARY, "submit good, tick, scale 0, wait, scale 2, tick", "good good good-1", "running"),
        (CANARY, "submit bad, wait, scale 1, submit good, tick", "good good-3", "running"),
        (Scope(), "submit good, pause, scale 3, wait", "good good good-1", "paused"),
        (THREE, "submit sick, pause, scale 1, wait", "good", "paused"),
        (Scope(), "submit good, scale 3, wait", "good-1 good-1 good-1", "successful"),
        (Scope(), "scale 3, scale 1, tick", "good", "successful"),
        (THREE, "submit sick, tick, scale 1, wait", "good", "failed"),
        (Scope(is_automatic=True), "submit sick, scale 3, wait, wait", "good good good", "successful"),
    ],
)
def test_scaling_during_a_deployment(scope: Scope, sequence: str, expected: str, status: str) -> None:
    check(scope, sequence, expected, status)


def test_scaling_keeps_the_last_releases_in_the_history() -> None:
    world = run(Scope(), "submit good, wait, submit good, wait" + ", scale 1, tick, scale 2, tick" * 5)
    history = world.state.job_versions("default", JOB)
    assert {release_in(version) for version in history} == {"good", "good-1", "good-2"}
    assert [version.version for version in history if release_in(version) == "good-2"] == [12, 11, 10, 9, 8, 7]


@pytest.mark.parametrize("scope", [THREE, SYSTEM])
def test_change_beside_an_unhealthy_release_costs_no_further_copy(scope: Scope) -> None:
    world = run(scope, "submit sick, wait")
    world.ask("job.register", Job=scope.job("sick-1", scope.count) | {"Priority": 60})
    assert releases(play(world, "wait")) == "good good sick-1"


@pytest.mark.parametrize(
    ("scope", "sequence", "expected", "status"),
    [
        (SHARDS, "down 1, down 2, down 3, reconnect 2, reconnect 3", "good good", "successful"),
        (FENCED, "down 1, finish a[1]", "good good", "successful"),
        (FENCED, "down 1, crash a[1], tick", "good good", "successful"),
        (SHARDS, "down 1, stop a[1]", "good good", "successful"),
        (SHARDS, "down 1, submit good, tick, tick", "good-1 good-1", "running"),
        (replace(SHARDS, kind="batch", array_limit=1), "down 1", "good", None),
        (replace(SHARDS, kind="batch", count=40), "down 1, down 3, reconnect 3", "good good", None),
        (replace(SHARDS, node_cpus=(2000, 4000, 4000)), "submit big, tick, tick", "big-1 big-1 good", "running"),
    ],
)
def test_slot_without_a_node_blocks_no_other_slot(scope: Scope, sequence: str, expected: str, status: str) -> None:
    check(scope, sequence, expected, status)


@pytest.mark.parametrize(
    ("scope", "sequence", "expected", "status"),
    [
        (Scope(nodes=1), "submit big, stop a[0], wait", "good good", "running"),
        (Scope(quota_cpu=3600, max_parallel=2), "submit big, stop a[0], wait", "good good", "running"),
        (Scope(kind="system", count=1, quota_cpu=3600), "submit big, stop a[0], wait", "good good", "failed"),
        (Scope(nodes=1, count=3), "wait, submit small, wait", "small-1 small-1 small-1", "successful"),
        (replace(APART, nodes=3, count=3), "down 1, submit good", "good good-1", "running"),
    ],
)
def test_repair_comes_before_updates(scope: Scope, sequence: str, expected: str, status: str) -> None:
    check(scope, sequence, expected, status)


@pytest.mark.parametrize(
    ("scope", "sequence", "expected", "status"),
    [
        (APART, "submit resized, wait, wait", "good-1 good-1", "failed"),
        (replace(APART, is_automatic=True), "submit resized, wait, wait", "good-1 good-1", "failed"),
        (APART, "submit resized, wait, wait, stop a[0], crash a[1], wait, wait", "good-1 good-1", "failed"),
        (APART, "submit resized, wait, wait, collect, elect, join, tick", "good-1 good-1 good-1", "successful"),
        (APART, "submit resized, wait, wait, scale 2, tick", "good-1 good-1", "successful"),
        (replace(APART, node_cpus=(4000, 2000, 2000)), "submit big, tick, join, down 1", "good", "running"),
        (THREE, "submit fewer, wait, crash a[2], wait", "good good good", "running"),
        (THREE, "submit fewer, fail", "good good good", "failed"),
        (THREE, "submit fewer, scale 2", "good good", "running"),
        (Scope(max_parallel=0), "submit large, submit large, stop a[0]", "good good", None),
    ],
)
def test_lack_of_capacity_is_no_verdict(scope: Scope, sequence: str, expected: str, status: str) -> None:
    check(scope, sequence, expected, status)


@pytest.mark.parametrize(
    ("scope", "sequence", "ending"),
    [
        (Scope(nodes=1), "submit big, wait", "waits for capacity"),
        (Scope(nodes=1), "submit big, wait, join", "is running"),
        (CANARY, "submit good, scale 0, wait", "count above 0"),
        (Scope(nodes=1, count=1, disconnect=SINGLE), "disconnect 1, submit good, wait", "unreachable node"),
    ],
)
def test_overdue_deployment_states_its_reason(scope: Scope, sequence: str, ending: str) -> None:
    deployment = run(scope, sequence).deployment
    assert deployment.status == "running"
    assert deployment.status_description.endswith(ending)


def test_failed_canary_that_finds_no_node_hides_no_empty_slot() -> None:
    sequence = "join, submit big, crash a[0]', drain 2, tick, finish a[1]"
    check(Scope(nodes=1, canary=1), sequence, "good good", "running")


def test_automatic_revert_undoes_a_count_that_was_the_only_change() -> None:
    check(Scope(is_automatic=True), "submit recounted, fail, wait", "good good", "successful")


def test_lower_count_revives_a_release_that_lacked_capacity() -> None:
    check(APART, "submit resized, wait, wait, scale 2, tick", "good-1 good-1", "successful")


@pytest.mark.parametrize(("disconnect", "away", "back"), [((), "lost", "lost"), (WAITS, "unknown", "running")])
def test_a_sysbatch_allocation_shows_the_loss_of_its_node(disconnect: tuple, away: str, back: str) -> None:
    world = run(Scope(kind="sysbatch", count=1, nodes=1, disconnect=disconnect), "tick")
    play(world, "disconnect 1" if disconnect else "down 1")
    assert [alloc.client_status for alloc in world.allocs()] == [away]
    play(world, "reconnect 1", "tick")
    assert [alloc.client_status for alloc in world.allocs()] == [back]


def test_other_changes_of_nodes_do_not_spread_a_sysbatch_job() -> None:
    world = run(Scope(kind="sysbatch", count=1, nodes=1), "tick, join, drain 1, finish a[0], down 1, tick")
    assert [alloc.node_name for alloc in world.allocs()] == ["fake-1"]


@pytest.mark.parametrize(
    ("scope", "sequence", "expected", "status"),
    [
        (APART, f"{SHORT}, submit sick, wait, wait, stop a[1], wait", "good-1 sick-2", "failed"),
        (APART, f"{SHORT}, submit nowhere, stop a[0], wait", "good-1 good-1", "running"),
        (replace(APART, is_automatic=True), f"{SHORT}, submit bad, wait, wait, wait, wait", "good-1 good-1", "failed"),
        (replace(APART, groups=2, cpu=900), f"{SHORT}, edit sick, wait, wait, stop a[0]", "good-1 good-1", "failed"),
        (APART, f"{SHORT}, revert, wait, wait", "good good", "successful"),
    ],
)
def test_release_that_lacked_only_capacity_is_the_next_releases_stable_version(
    scope: Scope, sequence: str, expected: str, status: str
) -> None:
    check(scope, sequence, expected, status)


def test_release_that_fits_only_some_slots_does_not_become_stable() -> None:
    world = run(Scope(node_cpus=(2000, 4000, 2000), needs=("host",)), "submit big, wait, wait")
    assert world.deployment.lacks_capacity
    play(world, "submit nowhere")
    assert not world.state.job_version("default", JOB, 1).stable


@pytest.mark.parametrize("action", ["halt", "submit good"])
def test_superseded_deployment_does_not_promise_to_resume(action: str) -> None:
    world = run(APART, SHORT)
    waiting = world.deployment.id
    found = play(world, action).state.deployment(waiting)
    assert (found.lacks_capacity, found.status_description) == (False, "Failed due to progress deadline")


@pytest.mark.parametrize("canary", [0, 50])
def test_system_job_is_scaled_during_a_deployment(canary: int) -> None:
    world = run(replace(SYSTEM, canary=canary), "submit good, scale 0, wait, wait")
    assert world.deployment.status_description.endswith("waits for a count above 0")
    play(world, "scale 1", "tick", *["promote"] * bool(canary), "wait")
    assert (releases(world), world.deployment.status) == ("good-1 good-1 good-1", "successful")


def test_scaling_a_batch_job_keeps_its_earlier_content() -> None:
    world = run(Scope(kind="batch"), "submit good" + ", scale 1, scale 2" * 4)
    assert [job.version for job in world.state.job_versions("default", JOB)] == [9, 8, 7, 6, 5, 4, 0]


@pytest.mark.parametrize("sequence", ["submit good, fail, tick, scale 2", "submit good, pause"])
def test_new_namespace_default_does_not_make_scaling_a_release(sequence: str) -> None:
    world = run(replace(THREE, count=2), sequence)
    world.ask("namespace.upsert", Namespace={"Name": "default", "Policy": {"MaxPriority": 40}}, SetsPolicy=True)
    with pytest.raises(BadRequest, match="Revert the job, or submit it again"):
        play(world, "scale 3")
    play(world, "scale 1")
    world.ask("job.revert", JobID=JOB, JobVersion=0)
    assert releases(play(world, "wait", "scale 3", "wait")) == "good good good"


@pytest.mark.parametrize("repair", ["tick", "stop a[0], tick"])
def test_promoted_canary_holds_its_slot(repair: str) -> None:
    check(CANARY, f"submit good, {repair}, promote, pause, finish a[0]", "good-1 good-1", "paused")
    world = run(
        Scope(nodes=1, canary=1, cpu=1000, node_cpus=(4000, 2600)), f"submit big, join, {repair}, promote, down 2"
    )
    assert [alloc.name for alloc in world.running()] == ["app.a[1]"]
    check_state(world)


def test_scaled_count_stays_when_a_lower_count_asks_for_canaries() -> None:
    world = run(CANARY, "submit good, scale 3")
    stable = {alloc.id for alloc in world.running() if not alloc.is_canary}
    world.ask("job.register", Job=CANARY.job("good-3", 2))
    world.settle()
    assert {alloc.id for alloc in world.running() if not alloc.is_canary} == stable


def test_lower_count_waits_for_canaries_that_only_a_constraint_needs() -> None:
    world = run(CANARY, "tick")
    stable = {alloc.id for alloc in world.running()}
    constraint = {"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": "fake-3"}
    world.ask("job.register", Job=CANARY.job("good", 1) | {"Constraints": [constraint]})
    assert {alloc.id for alloc in play(world, "join").running() if not alloc.is_canary} == stable
    assert [alloc.node_name for alloc in play(world, "tick", "promote").running()] == ["fake-3"]


def test_stalled_release_that_began_without_canaries_gets_none_beside_a_repair() -> None:
    world = run(SCOPES["three-slots"], "scale 1, busy, finish a[0], submit sick, tick, scale 2")
    world.evaluate([("default", JOB)])
    assert releases(world) == "good sick-2"
    assert world.deployment.task_groups["a"].desired_canaries == 0


@pytest.mark.parametrize(("closed", "status"), [(1, "successful"), (2, "running")])
def test_system_deployment_stops_waiting_for_a_node_that_becomes_ineligible(closed: int, status: str) -> None:
    world = run(SCOPES["system-quota"], "submit good, submit good, pause, tick")
    assert releases(world) == "good-1 good-2"
    assert play(world, f"close {closed}").deployment.status == "paused"
    assert play(world, "resume").deployment.status == status


@pytest.mark.parametrize("scope", [Scope(count=1), Scope(kind="system", nodes=1, count=1)])
def test_paused_deployment_succeeds_only_after_its_resumption(scope: Scope) -> None:
    world = run(scope, "submit good, pause, wait")
    assert (releases(world), world.deployment.status, world.job.stable) == ("good-1", "paused", False)
    assert play(world, "resume").deployment.status == "successful"


def test_plan_from_before_a_pause_does_not_end_the_pause() -> None:
    world = run(Scope(count=1), "submit good")
    world.is_lagging = True
    world.report(world.running()[0], "running", healthy=True)
    world.settle()
    assert world.late is not None
    world.ask("deployment.pause", DeploymentID=world.deployment.id, Pause=True)
    world.catch_up()
    assert world.deployment.status == "paused"


@pytest.mark.parametrize(
    "sequence",
    ["close 1, close 2", "submit large, preempt 2, down 1, collect, submit bad, pause, fail"],
)
def test_system_deployment_without_any_node_fails_at_its_deadline(sequence: str) -> None:
    world = play(CheckedCluster(SCOPES["system"]), *sequence.split(", "), "submit nowhere", "wait")
    assert world.deployment.lacks_capacity
    assert play(world, "submit good", "wait").deployment.job_version == world.job.version


@pytest.mark.parametrize("seconds", [10, 70])
def test_stagger_separates_the_batches_of_a_system_job(seconds: int) -> None:
    """The longer delay exceeds the progress deadline. Neither an evaluation nor an election shortens the delay."""
    world = run(replace(SYSTEM, stagger=seconds * SECOND), "submit good, tick, elect, collect, wait, wait, wait")
    starts = sorted(alloc.create_time for alloc in world.running())
    assert (releases(world), world.deployment.status) == ("good-1 good-1 good-1", "successful")
    assert all(seconds * SECOND <= later - earlier <= seconds * SECOND + TICK for earlier, later in pairwise(starts))


def test_ineligible_node_evaluates_no_system_job_whose_deployment_has_ended() -> None:
    world = started(SCOPES["system"])
    before = list(world.state.evals())
    assert list(play(world, "close 1").state.evals()) == before


SIX_FAILURES = ", ".join(["submit bad, wait"] * 6)


@pytest.mark.parametrize(
    ("start", "versions", "repairs_with_stable"),
    [
        ("submit bad, wait, halt", [8, 7, 6, 5, 4, 2, 0], False),
        ("submit bad", [7, 6, 5, 4, 3, 0], True),
        ("halt, submit good, wait", [8, 7, 6, 5, 4, 2], True),
    ],
)
def test_history_keeps_the_stop_that_limits_repair(start, versions, repairs_with_stable) -> None:
    world = run(Scope(count=1), f"{start}, {SIX_FAILURES}")
    history = world.state.job_versions("default", JOB)
    assert [version.version for version in history] == versions
    assert releases(world).startswith("good") == repairs_with_stable


@pytest.mark.parametrize(
    ("max_parallel", "sequence", "expected"),
    [
        (1, "submit good, drain 2, drain 1, join", "good-1"),
        (1, "submit good, join", "good good good-1"),
        (2, "submit good, join", "good good-1 good-1"),
        (2, "submit good, pause, join", "good good good-1"),
    ],
)
def test_system_job_gets_the_canary_that_a_new_node_allows(max_parallel: int, sequence: str, expected: str) -> None:
    world = run(Scope(kind="system", count=1, canary=50, max_parallel=max_parallel), sequence)
    assert releases(world) == expected
    check_state(world)
