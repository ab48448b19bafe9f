"""A paused deployment is settled once an evaluation has seen its health, even if that evaluation was collected."""

from __future__ import annotations

from collections.abc import Sequence

from orch.model.allocs.alloc import RUNNING
from orch.model.command import Event
from orch.model.values import SECOND
from orch.sim.cluster.checkers import ClusterCheckers, unsettled
from tests.support.checker.scopes import SCOPES
from tests.support.checker.world import World


class Observed(World):
    """A world whose writes the cluster simulator's checkers see."""

    def __init__(self) -> None:
        self.checkers = ClusterCheckers()
        super().__init__(SCOPES["rolling"])

    def _check_write(self, events: Sequence[Event]) -> None:
        self.checkers.on_applied(1, self.store.index, tuple(events), self.state, now=self.now)

    def problem(self) -> str:
        return unsettled(self.state, now=self.now, collected=self.checkers.collected)


def test_a_collected_evaluation_has_still_seen_the_health_of_a_paused_deployment() -> None:
    world = Observed()
    world.tick()
    world.ask("job.register", Job=world.scope.job("small", world.scope.count))
    world.settle()
    world.ask("deployment.pause", DeploymentID=world.deployment.id, Pause=True)
    world.settle()
    world.collect()
    for alloc in world.state.allocs_by_deployment(world.deployment.id):
        world.report(alloc, RUNNING, healthy=True)
    assert world.problem().startswith("no evaluation has seen the health of the paused deployment")
    world.now += 2 * SECOND
    world.settle()
    assert world.problem() == ""
    world.collect()
    assert world.problem() == ""
