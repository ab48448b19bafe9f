"""The safety rules of system jobs: what happens on each kind of node, and when a deployment starts or ends."""

from __future__ import annotations

from typing import Any, Final

import pytest
from msgspec.structs import replace

from orch.model.alloc import Allocation, AllocState, DesiredTransition, TaskState
from orch.model.deployment import Deployment, GroupDeployment
from orch.model.job import SYSBATCH
from orch.model.job_policies import DisconnectStrategy, UpdateStrategy
from orch.model.node import DISCONNECTED, DOWN, READY, Node
from orch.model.values import HOUR, MINUTE
from orch.reconcile import reconcile_nodes
from orch.reconcile.changes import ReconcileResult
from orch.reconcile.view import NodeReconcileInput
from tests.reconcile.invariants import outcomes
from tests.reconcile.test_node import NOW, _alloc, _view

ROLLING: Final = UpdateStrategy(max_parallel=1)
CANARY: Final = UpdateStrategy(max_parallel=1, canary=50)
FINISHED: Final = {"task_states": {"main": TaskState(state="dead")}}


def _away(time: int) -> dict[str, Any]:
    return {"alloc_states": (AllocState(value="unknown", time=NOW - time),)}


def _on(status: str | None) -> dict[str, Any]:
    return {"tainted": {"n1": None if status is None else Node(id="n1", status=status)}}


def _changed(view: NodeReconcileInput, **fields: Any) -> NodeReconcileInput:
    versions = {key: job.changed(**fields) for key, job in view.versions.items()}
    return replace(view, job=view.job.changed(**fields), versions=versions)


@pytest.mark.parametrize(
    ("alloc", "cluster", "outcome"),
    [
        (_alloc(1), {}, "ignores"),
        (_alloc(1, "pending"), {"version": 1}, "updates"),
        (_alloc(1, name="logs.gone[0]"), {}, "stops"),
        (_alloc(1, desired_transition=DesiredTransition(migrate=True)), _on(READY), "migrates"),
        (_alloc(1), _on(READY) | {"version": 1}, "ignores"),
        (_alloc(1), _on(DOWN), "lost"),
        (_alloc(1), _on(None), "lost"),
        (_alloc(1), _on(DISCONNECTED), "disconnecting"),
        (_alloc(1, "pending"), _on(DISCONNECTED), "ignores"),
        (_alloc(1, "unknown", **_away(MINUTE)), _on(DOWN), "ignores"),
        (_alloc(1, "unknown", **_away(HOUR)), _on(DISCONNECTED), "lost"),
        (_alloc(1, **_away(HOUR)), {}, "reconnecting"),
        (_alloc(1, **_away(MINUTE)), _on(DOWN), "lost"),
        (_alloc(1, **FINISHED), _on(DOWN), "lost"),
        (_alloc(1, **FINISHED), _on(DOWN) | {"kind": SYSBATCH}, "ignores"),
        (_alloc(1), _on(DOWN) | {"kind": SYSBATCH}, "lost"),
        (_alloc(1), {"ready": (), "not_ready": frozenset({"n1"})}, "ignores"),
        (_alloc(1), {"ready": (), "not_ready": frozenset({"n1"}), "version": 1}, "ignores"),
        (_alloc(1), {"ready": ()}, "stops"),
    ],
)
def test_each_allocation_gets_exactly_one_outcome(alloc: Allocation, cluster: dict[str, Any], outcome: str) -> None:
    view = _view([alloc], **cluster)
    group = view.job.task_groups[0].changed(disconnect=DisconnectStrategy(lost_after=HOUR))
    result = reconcile_nodes(_changed(view, task_groups=(group,)))
    assert [name for name, allocs in outcomes(result).items() if allocs] == [outcome]


def test_nothing_is_placed_on_a_tainted_node_and_a_failure_is_replaced_in_place() -> None:
    result = reconcile_nodes(_view([_alloc(2, "failed"), _alloc(3)], **_on(READY)))
    assert [(one.node_id, one.previous and one.previous.id) for one in result.places] == [("n2", "a2")]
    counts = result.desired_updates["agent"]
    assert (counts.place, counts.ignore, counts.stop) == (1, 1, 0)


def _deployment(status: str = "running", version: int = 1, **groups: GroupDeployment) -> Deployment:
    return Deployment(id="d", job_version=version, status=status, task_groups=groups)


def _rollout(deployment: Deployment | None, update: UpdateStrategy | None = CANARY, **more: Any) -> ReconcileResult:
    allocs = more.pop("allocs", [_alloc(node) for node in (1, 2, 3)])
    return reconcile_nodes(_view(allocs, version=1, update=update, deployment=deployment, **more))


def _summary(result: ReconcileResult) -> tuple[str, list[str], list[str]]:
    """The current deployment (`d`, `new` or none), its groups, and the status updates."""
    current = result.current_deployment
    name = "" if current is None else "d" if current.id == "d" else "new"
    return name, list(current.task_groups) if current else [], [one.status for one in result.deployment_updates]


def test_one_version_has_one_deployment() -> None:
    assert _summary(_rollout(None)) == ("new", ["agent"], ["running"])
    assert _summary(_rollout(None, None)) == ("", [], [])
    assert _summary(_rollout(_deployment(version=0))) == ("new", ["agent"], ["cancelled", "running"])
    assert _summary(_rollout(_deployment("successful", version=0))) == ("new", ["agent"], ["running"])
    assert _summary(_rollout(_deployment("successful"))) == ("", [], [])
    assert _summary(_rollout(_deployment())) == ("d", ["agent"], [])
    assert _summary(_rollout(_deployment("paused"))) == ("d", [], [])
    known = _deployment(agent=GroupDeployment(healthy_allocs=2))
    assert _rollout(known).current_deployment == known


def test_a_stopped_job_cancels_its_deployment_and_stops_everything() -> None:
    result = reconcile_nodes(_changed(_view([_alloc(1)], deployment=_deployment(version=0)), stop=True))
    assert (outcomes(result)["stops"].ids, result.places, set(_summary(result)[2])) == ({"a1"}, (), {"cancelled"})


def test_replacing_allocations_of_the_running_version_starts_no_deployment() -> None:
    current = [_alloc(node, job_version=1) for node in (1, 2)]
    assert _rollout(None, allocs=[*current, _alloc(3, "failed", job_version=1)]).deployment_updates == ()
    assert _rollout(None, allocs=current).current_deployment is None
    assert _rollout(None, allocs=[]).current_deployment is not None


def test_updates_are_canaries_until_the_promotion() -> None:
    def canaries(result: ReconcileResult) -> set[bool]:
        return {update.is_canary for update in result.destructive_updates}

    assert canaries(_rollout(_deployment(agent=GroupDeployment()))) == {True}
    assert canaries(_rollout(_deployment(agent=GroupDeployment(promoted=True)))) == {False}
    assert canaries(_rollout(None, ROLLING)) == canaries(_rollout(None, CANARY.changed(max_parallel=0))) == {False}
