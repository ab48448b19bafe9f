"""What becomes of one running allocation under a new version (`vectors/reconcile/units/alloc_update.json`).

The reconciler asks, and the scheduler answers, as it knows the node: both are the real ones here.
"""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from orch.core.scheduling.in_place import needed_updates
from orch.core.scheduling.views.overlay import Overlay
from orch.core.scheduling.views.view import ClusterView
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import Job
from orch.model.jobs.resources import (
    AllocatedNetwork,
    AllocatedResources,
    CPUShare,
    MemoryShare,
    SharedResources,
    TaskResources,
)
from orch.model.nodes.node import (
    DOWN,
    ELIGIBLE,
    INELIGIBLE,
    READY,
    DriverInfo,
    Node,
    NodeCPU,
    NodeDisk,
    NodeMemory,
    NodeReserved,
    NodeResources,
)
from orch.model.scheduling.bundle import EvalBundle, ViewDelta
from orch.model.scheduling.evaluation import Evaluation
from orch.reconcile.candidates import update_candidates
from orch.reconcile.in_place import updated_in_place
from orch.reconcile.view import ClusterReconcileInput, versions_by_key
from tests.support.vectors import Case, check_cases, documents
from tests.vectors.reconcile.reading import changed_jobs

DIFFERS: Final[dict[str, str]] = {
    "overfull-node": "13,850 of 13,900 MHz are taken, so 100 do not fit: orch replaces what Nomad leaves there",
}
"""Cases in which orch answers otherwise on purpose, and why."""


def test_one_allocation_under_a_new_version() -> None:
    for document in documents("reconcile", "units/alloc_update*.json"):
        check_cases(document["cases"], partial(_check, document["base_job"]), DIFFERS)


def _check(base_job: dict[str, Any], case: Case) -> str | None:
    given = case["in"]
    new, old = (_job(raw, given, version) for raw, version in zip(changed_jobs(base_job, given), (1, 0), strict=True))
    alloc = _alloc("a", "j", given["alloc_cpu"], given["alloc_client_status"])
    other = _alloc("b", "other", given["other_alloc_cpu"], "running")
    nodes = () if given["node"] == "gone" else (_node(given),)
    view = ClusterView()
    view.apply(ViewDelta(index=10, full=True, nodes=nodes, allocs=(alloc, other) if nodes else ()))
    bundle = EvalBundle(eval=Evaluation(id="e", type=new.type), job=new, versions=(old,), allocs=(alloc,))
    facts = ClusterReconcileInput(
        eval=bundle.eval, job=new, job_id=new.id, namespace=new.namespace, now=0, seed="seed", allocs=(alloc,),
        versions=versions_by_key((new, old)),
    )  # fmt: skip
    decisions = needed_updates(bundle, new, Overlay(view, new), update_candidates(facts), "seed")
    response = "destructive" if decisions.destructive else "inplace" if decisions.in_place else "ignore"
    if response != case["expect"]["decision"]:
        return f"{response}, expected {case['expect']['decision']}"
    copies = updated_in_place([alloc], decisions, new, "e")
    if any(updated.eval_id != "e" or updated.allocated_resources is None for updated in copies):
        return "the copy must name its evaluation and hold resources"
    return None


def _job(raw: dict[str, Any], given: dict[str, Any], version: int) -> Job:
    """A version of the job; `max_run_duration` stands for both, the modify index may be the same."""
    job = Job.model_validate(raw | {"Namespace": "default", "Type": given["job_type"]})
    if given["max_run_duration"]:
        group = job.task_groups[0].changed(max_run_duration=given["max_run_duration"])
        job = job.changed(task_groups=(group,))
    index = 100 if given["same_job_modify_index"] else 100 + version
    return job.changed(version=version, job_modify_index=index, create_index=5)


def _alloc(alloc_id: str, job_id: str, cpu: int, status: str) -> Allocation:
    task = TaskResources(cpu=CPUShare(cpu_shares=cpu), memory=MemoryShare(memory_mb=64))
    return Allocation(
        id=alloc_id,
        namespace="default",
        name=f"{job_id}.g[0]",
        node_id="n1",
        job_id=job_id,
        job_create_index=5,
        task_group="g",
        desired_status="run",
        client_status=status,
        allocated_resources=AllocatedResources(tasks={"t": task}, shared=SharedResources(disk_mb=300)),
    )


def _node(given: dict[str, Any]) -> Node:
    has_driver = given["node"] != "nodriver"
    return Node(
        id="n1",
        datacenter="dc1",
        node_pool="default",
        status=DOWN if given["node"] == "down" else READY,
        scheduling_eligibility=INELIGIBLE if given["node"] == "ineligible" else ELIGIBLE,
        attributes={"kernel.name": "linux"} | ({"driver.exec": "1"} if has_driver else {}),
        drivers={"exec": DriverInfo(detected=has_driver, healthy=has_driver)},
        node_resources=NodeResources(
            cpu=NodeCPU(cpu_shares=given["node_cpu"], total_cpu_cores=4),
            memory=NodeMemory(memory_mb=8192),
            disk=NodeDisk(disk_mb=100_000),
            networks=(AllocatedNetwork(mode="host", device="eth0", ip="10.0.0.1"),),
        ),
        reserved_resources=NodeReserved(cpu=NodeCPU(cpu_shares=given["node_reserved_cpu"])),
    )
