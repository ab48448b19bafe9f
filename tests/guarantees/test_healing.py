"""Every state of a rollout against every way to lose a good allocation."""

from __future__ import annotations

import pytest

from tests.support.checker.actions import play, started
from tests.support.checker.scopes import Scope
from tests.support.checker.world import CheckedCluster

ROLLOUTS = {
    "steady": ((), "successful"),
    "canary waits": (("submit good", "tick"), "running"),
    "canary failed": (("submit bad", "wait"), "failed"),
    "paused": (("submit bad", "tick", "pause"), "paused"),
    "failed": (("submit bad", "wait"), "failed"),
    "higher count failed": (("scale 3", "wait"), "running"),  # the nodes that join resume the deployment
}
LOSSES = ("crash a[1]", "stop a[1]", "drain 1", "down 1", "disconnect 1", "preempt 1")


def good_copies(world: CheckedCluster) -> set[str]:
    return {alloc.id for alloc in world.running() if world.release_of(alloc) == "good"}


@pytest.mark.parametrize("loss", LOSSES)
@pytest.mark.parametrize("rollout", ROLLOUTS)
def test_good_copies_return(rollout: str, loss: str) -> None:
    steps, status = ROLLOUTS[rollout]
    has_canary = rollout.startswith("canary")
    disconnect = (("LostAfter", 10**15),) if loss.startswith("disconnect") else ()
    scope = Scope(nodes=1, canary=int(has_canary), cpu=1300 if has_canary else 1800, disconnect=disconnect)
    world = play(started(scope), *steps, "join", "join")
    assert world.deployment.status == status
    before = good_copies(world)
    after = good_copies(play(world, loss, "wait"))
    assert before - after
    assert len(after) == len(before) == {"paused": 1, "higher count failed": 3}.get(rollout, 2)
