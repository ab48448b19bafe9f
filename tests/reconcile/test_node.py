"""Example cases for system and sysbatch jobs."""

from __future__ import annotations

from typing import Any, Final

from orch.model.alloc import Allocation, AllocState, TaskState
from orch.model.job import SYSBATCH, SYSTEM, Job, TaskGroup
from orch.model.job_policies import UpdateStrategy
from orch.model.node import DISCONNECTED, DOWN, READY, Node
from orch.model.values import SECOND
from orch.reconcile import reconcile_nodes
from orch.reconcile.view import NodeReconcileInput, ids_from, versions_by_key
from tests.reconcile.invariants import outcomes

NOW: Final = 1_767_225_600 * SECOND


def _view(allocs: list[Allocation], *, kind: str = SYSTEM, version: int = 0, **more: Any) -> NodeReconcileInput:
    """The job `logs` with one group on the ready nodes n1 to n3."""
    group = TaskGroup(name="agent", count=1, update=more.pop("update", None))
    jobs = [
        Job(id="logs", name="logs", type=kind, version=number, job_modify_index=number, task_groups=(group,))
        for number in range(version + 1)
    ]
    fields = {"ready": tuple(Node(id=f"n{number}", status=READY) for number in (1, 2, 3))} | more
    return NodeReconcileInput(
        job=jobs[-1], now=NOW, ids=ids_from("seed"), allocs=tuple(allocs), versions=versions_by_key(jobs), **fields
    )


def _alloc(node: int, status: str = "running", **more: Any) -> Allocation:
    fields = {"id": f"a{node}", "name": "logs.agent[0]", "task_group": "agent", "desired_status": "run"} | more
    return Allocation(node_id=f"n{node}", job_id="logs", client_status=status, **fields)


def test_every_ready_node_gets_one_allocation() -> None:
    result = reconcile_nodes(_view([_alloc(2)]))
    assert [(place.node_id, place.name) for place in result.places] == [
        ("n1", "logs.agent[0]"),
        ("n3", "logs.agent[0]"),
    ]
    assert result.ignores.ids == {"a2"}


def test_an_allocation_is_unknown_on_a_disconnected_node_and_lost_on_a_down_node() -> None:
    tainted = {"n1": Node(id="n1", status=DISCONNECTED), "n2": Node(id="n2", status=DOWN)}
    result = reconcile_nodes(_view([_alloc(1), _alloc(2), _alloc(3)], tainted=tainted))
    assert [(alloc.id, alloc.client_status) for alloc in result.disconnect_updates] == [("a1", "unknown")]
    assert outcomes(result)["lost"].ids == {"a2"}
    assert result.places == ()


def test_an_allocation_resumes_when_its_node_reconnects() -> None:
    away = (AllocState(value="unknown", time=NOW - SECOND),)
    result = reconcile_nodes(_view([_alloc(1, alloc_states=away), _alloc(2), _alloc(3)]))
    assert [alloc.alloc_states[-1].value for alloc in result.reconnect_updates] == ["running"]


def test_completed_sysbatch_allocations_run_again_only_for_a_new_version() -> None:
    done = [_alloc(node, "complete", task_states={"main": TaskState(state="dead")}) for node in (1, 2, 3)]
    same = reconcile_nodes(_view(done, kind=SYSBATCH))
    assert (same.places, same.destructive_updates) == ((), ())
    newer = reconcile_nodes(_view(done, kind=SYSBATCH, version=1))
    assert {update.stop.id for update in newer.destructive_updates} == {"a1", "a2", "a3"}


def test_a_new_version_with_an_update_block_starts_a_deployment() -> None:
    view = _view([_alloc(1), _alloc(2), _alloc(3)], version=1, update=UpdateStrategy(max_parallel=1, canary=50))
    result = reconcile_nodes(view)
    assert result.current_deployment is not None
    assert result.current_deployment.task_groups.keys() == {"agent"}
    assert all(update.is_canary for update in result.destructive_updates) and len(result.destructive_updates) == 3


def test_reasons_name_the_rule_and_the_outcome() -> None:
    result = reconcile_nodes(_view([_alloc(1), _alloc(9)]), explain=True)
    assert [(reason.alloc_id, reason.rule, reason.decisions) for reason in result.reasons] == [
        ("a1", "it needs no change", ("left alone",)),
        ("a9", "the job may not run on its node any more", ("stop",)),
    ]
