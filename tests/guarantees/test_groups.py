"""A verdict belongs to a group's content, so an edit of another group neither repeats nor lifts the verdict."""

from __future__ import annotations

from dataclasses import replace

import pytest

from orch.core.operations.base import execute
from orch.core.operations.context import Context
from orch.core.operations.dry_run import prepare_run
from tests.guarantees.properties import check_state, health
from tests.guarantees.rollouts import run
from tests.support.checker.actions import play
from tests.support.checker.scopes import JOB, Scope
from tests.support.checker.world import CheckedCluster, release_in

TWO = Scope(groups=2, cpu=900)
SYSTEM = replace(TWO, kind="system", count=1)
FAILED = "submit sick, wait, edit good, wait"


def releases(world: CheckedCluster) -> str:
    groups = [sorted(world.release_of(one) for one in world.running() if one.task_group == name) for name in "ab"]
    return " | ".join(map(" ".join, groups))


@pytest.mark.parametrize(
    ("scope", "sequence", "expected", "status"),
    [
        (TWO, FAILED, "good sick-1 | good-2", "successful"),
        (TWO, f"{FAILED}, collect, elect, stop a[0], stop b[0], wait", "good good | good-2", "successful"),
        (TWO, f"{FAILED}, scale 1, wait, scale 3, wait", "good good good | good-2", "successful"),
        (TWO, f"{FAILED}, submit good, wait", "good-3 good-3 | good-2", "successful"),
        (TWO, f"{FAILED}, stop a[0], submit bad, wait, wait", "good good | good-2", "failed"),
        (TWO, f"{FAILED}, edit sick, wait, stop a[0], stop b[0], wait", "good good | good-2", "failed"),
        (TWO, FAILED + ", edit good, wait" * 7 + ", collect, stop a[0]", "good good | good-9", "successful"),
        (TWO, "submit bad, wait, edit good, wait", "good good | good-2", "successful"),
        (TWO, "submit fewer, fail, edit good, wait", "good good | good-2", "successful"),
        (TWO, "submit good, fail, edit good, wait", "good good-1 | good-2", "successful"),
        (TWO, "edit sick, wait, submit good, wait, stop b[0]", "good-2 good-2 | good", "successful"),
        (TWO, "submit sick, edit good, wait, submit good, wait", "good-3 good-3 | good-2", "successful"),
        (replace(TWO, canary=1), f"{FAILED}, promote, wait", "good good | good-2", "successful"),
        (SYSTEM, FAILED, "good sick-1 | good-2 good-2", "successful"),
        (SYSTEM, f"{FAILED}, collect, join, wait", "good good sick-1 | good-2 good-2 good-2", "successful"),
    ],
)
def test_edit_of_another_group(scope: Scope, sequence: str, expected: str, status: str) -> None:
    world = run(scope, sequence)
    assert (releases(world), world.deployment.status) == (expected, status)
    check_state(world)


@pytest.mark.parametrize(
    ("scope", "sequence", "expected"),
    [
        (TWO, "both sick, wait, collect, stop a[0], stop b[0], scale 3", "good-1 good-1 good-1 | good"),
        (replace(SYSTEM, nodes=1), "both sick, wait, join", "good-1 good-1 | good sick-1"),
        (TWO, "both sick, tick, fail, tick, stop a[0]", "good good-1 | sick-1"),
        (replace(TWO, canary=1), "both sick, wait, stop a[0]", "good good | good"),
    ],
)
def test_only_a_finished_group_outlasts_the_failure_of_another(scope: Scope, sequence: str, expected: str) -> None:
    world = run(scope, sequence)
    assert (releases(world), world.deployment.status) == (expected, "failed")
    check_state(world)


@pytest.mark.parametrize("failure", ["fail, tick", "tick, scale 0, fail, scale 2"])
def test_neither_late_health_nor_a_count_lifts_a_verdict(failure: str) -> None:
    world = run(replace(TWO, max_parallel=2 if failure.startswith("fail") else 1), f"submit good, {failure}")
    play(world, "edit good", "wait", "scale 0", "scale 3")
    assert releases(world).startswith("good good good |")
    check_state(world)


def test_submission_and_plan_know_the_group_that_is_left_out() -> None:
    world = run(TWO, "submit bad, wait")
    context = Context(now=world.now, ids=world.ids)
    decision = execute("job.register", world.state, {"Job": TWO.job("bad-1", 2, "good-2")}, context)
    assert 'Group "a" is not updated' in decision.respond(1)["Warnings"]
    assert prepare_run(world.state, decision.commands[0].job, context).job.rejected_groups == ("a",)


def test_change_of_the_jobs_meta_tries_the_group_again() -> None:
    world = run(TWO, "submit good, fail, edit good, wait")
    world.ask("job.register", Job=TWO.job("good-1", 2, "good-2") | {"Meta": {"attempt": "2"}})
    assert releases(play(world, "wait")) == "good-1 good-1 | good-2"
    assert not world.job.rejected_groups


def test_slot_that_a_failed_group_did_not_add_stays_visible() -> None:
    world = run(TWO, "tick")
    world.ask("job.register", Job=TWO.job("large-1", 3))
    play(world, "tick", "fail", "edit good", "wait")
    assert (releases(world), health(world)) == ("good good | good-2", "degraded")


@pytest.mark.parametrize(("release", "second", "expected"), [("bad-1", "sick", "bad-1"), ("sick", "good-2", "good")])
def test_automatic_revert_does_not_bring_failed_content_back(release: str, second: str, expected: str) -> None:
    world = run(TWO, "submit bad, wait, edit good, wait")
    job = TWO.job(release, 2, second)
    job["TaskGroups"][second == "sick"]["Update"]["AutoRevert"] = True
    world.ask("job.register", Job=job)
    play(world, "wait", "wait")
    assert release_in(world.state.job("default", JOB)) == expected
    assert releases(world).startswith("good good |")


def test_client_can_neither_set_nor_clear_the_verdict() -> None:
    world = run(TWO, "submit bad, wait, edit good, wait")
    for names in ([], ["b"]):
        world.ask("job.register", Job=TWO.job("bad-1", 2, f"good-{len(names)}") | {"RejectedGroups": names})
        assert world.job.rejected_groups == ("a",)
