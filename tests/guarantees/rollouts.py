"""Scopes and checks for scenarios with several releases of a job."""

from __future__ import annotations

from tests.guarantees.properties import check_state
from tests.support.checker.actions import play, started
from tests.support.checker.scopes import Scope
from tests.support.checker.world import CheckedCluster

THREE = Scope(count=3, cpu=900)
CANARY = Scope(canary=1, cpu=900)
APART = Scope(needs=("host",))


def run(scope: Scope, sequence: str) -> CheckedCluster:
    return play(started(scope), *sequence.split(", "))


def releases(world: CheckedCluster) -> str:
    return " ".join(sorted(world.release_of(alloc) for alloc in world.running() if alloc.task_group == "a"))


def check(scope: Scope, sequence: str, expected: str, status: str | None) -> None:
    world = run(scope, sequence)
    assert (releases(world), world.deployment and world.deployment.status) == (expected, status)
    check_state(world)


SHORT = "submit resized, wait, wait"
"""With distinct hosts, two slots run the release and are healthy, and the third slot finds no node."""
