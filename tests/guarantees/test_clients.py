"""What a client that waits for a job sees after a change of the count."""

from __future__ import annotations

import pytest

from orch.core.job_state.state import job_state
from tests.support.checker.actions import play, started
from tests.support.checker.scopes import Scope
from tests.support.checker.world import CheckedCluster


def followed_deployment(world: CheckedCluster) -> str:
    requested = [evaluation for evaluation in world.state.evals() if evaluation.triggered_by.startswith("job-")]
    return max(requested, key=lambda evaluation: evaluation.create_index).deployment_id


def has_reached(world: CheckedCluster, goal: str) -> bool:
    return job_state(world.state, world.job, world.now).goals[goal].reach == "reached"


@pytest.mark.parametrize(
    ("scope", "sequence", "is_followed"),
    [
        (Scope(), "scale 3", True),
        (Scope(), "submit good, submit recounted", True),
        (Scope(), "submit bad, wait, scale 3", False),
        (Scope(), "submit good, scale 0", False),
        (Scope(), "submit good, pause, scale 3", False),
        (Scope(canary=1), "submit good, tick, scale 1", False),
        (Scope(kind="system", count=1), "submit bad, wait, scale 1", False),
    ],
)
def test_scaling_names_only_its_own_deployment(scope: Scope, sequence: str, is_followed: bool) -> None:
    world = play(started(scope), *sequence.split(", "))
    assert followed_deployment(world) == (world.deployment.id if is_followed else "")


def test_no_client_waits_for_a_deployment_at_a_count_of_zero() -> None:
    world = play(started(Scope()), "submit good")
    world.ask("job.register", Job=world.scope.job("good-1", 0))
    world.settle()
    assert followed_deployment(world) == ""
    assert has_reached(world, "healthy")


def test_service_that_was_scaled_down_after_a_bad_release_is_running() -> None:
    world = play(started(Scope(count=3, cpu=900)), "submit sick", "wait", "scale 2", "submit good")
    assert not has_reached(world, "running")
    play(world, "wait")
    assert [alloc.name for alloc in world.running()] == ["app.a[0]", "app.a[1]"]
    assert has_reached(world, "running")


def test_no_client_waits_for_a_group_that_is_left_out() -> None:
    world = play(started(Scope(groups=2, cpu=900)), "submit bad", "wait", "edit good", "wait")
    assert has_reached(world, "running")
