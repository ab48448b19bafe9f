"""The jobs to re-evaluate when a node changes."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import Allocation
from orch.model.command import EvalUpdate
from orch.model.jobs import job as jobs
from orch.model.jobs.job import Job
from orch.model.nodes import node as states
from orch.model.nodes.node import Node
from orch.model.scheduling import evaluation as evals
from orch.model.scheduling.evaluation import Evaluation
from orch.model.util.glob import fits
from orch.model.values import ALL_NODE_POOLS

Ids = Callable[[], str]


def matters(before: Node | None, after: Node) -> bool:
    """Whether a registration requires re-evaluating jobs (R-752)."""
    if after.status == states.DOWN:
        return True
    if before is None:
        return changes_capacity(states.INITIALIZING, after.status)
    return changes_capacity(before.status, after.status) or _constraint_facts(before) != _constraint_facts(after)


def changes_capacity(before: str, after: str) -> bool:
    """Whether a status change adds or removes schedulable capacity (R-752)."""
    if states.DISCONNECTED in (before, after):
        return before != after
    return after == states.READY and before in (states.INITIALIZING, states.DOWN)


def _constraint_facts(node: Node) -> tuple[object, ...]:
    """The node's properties that constraints can test. Changes of free resources unblock evaluations instead."""
    return (
        node.datacenter,
        node.name,
        node.node_class,
        node.attributes,
        node.meta,
        {name: (driver.detected, driver.healthy) for name, driver in node.drivers.items()},
        node.host_volumes,
        node.node_resources.devices,
    )


def evaluate_if(matters: bool, snapshot: Snapshot, node: Node, *, now: int, ids: Ids) -> tuple[EvalUpdate, ...]:
    """The evaluations for a node change, if the change is significant and affects any job."""
    concerned = tuple(node_evals(snapshot, node, now=now, ids=ids)) if matters else ()
    return (EvalUpdate(evals=concerned),) if concerned else ()


def evaluate_system_deployments(snapshot: Snapshot, node: Node, *, now: int, ids: Ids) -> tuple[EvalUpdate, ...]:
    """The evaluations for a node that stops taking work: of the system jobs whose deployments may wait for that node.

    A system job's deployment does not wait for an ineligible node, and so may be complete now.
    """
    concerned = []
    for job in snapshot.system_jobs():
        deployment = snapshot.latest_deployment(job.namespace, job.id)
        if deployment is not None and deployment.is_undecided and _reaches(job, node):
            concerned.append(node_eval(job, now=now, ids=ids, node=node))
    return (EvalUpdate(evals=tuple(concerned)),) if concerned else ()


def node_evals(snapshot: Snapshot, node: Node, *, now: int, ids: Ids) -> Iterator[Evaluation]:
    """One evaluation for every job that this node affects (R-753).

    These are the jobs with non-terminal allocations on the node, and the system jobs that target it. `node` has
    its status after the change.
    """
    concerned: dict[tuple[str, str], Job] = {}
    for alloc in snapshot.allocs_by_node(node.id):
        job = snapshot.job_of(alloc)
        if job is not None and _is_open(alloc, job.type, node):
            concerned[job.namespace, job.id] = job
    for job in snapshot.system_jobs():
        if _reaches(job, node):
            concerned[job.namespace, job.id] = job
    for job in concerned.values():
        yield node_eval(job, now=now, ids=ids, node=node)


def _is_open(alloc: Allocation, job_type: str, node: Node) -> bool:
    if job_type == jobs.SYSBATCH:
        # An evaluation also starts the job on the nodes that have joined since, so only a lost node asks for one.
        return node.status in (states.DOWN, states.DISCONNECTED) and not alloc.is_client_terminal
    if job_type == jobs.SERVICE:
        return not (alloc.is_server_terminal and alloc.is_client_terminal)
    return job_type == jobs.BATCH and not alloc.is_client_terminal


def _reaches(job: Job, node: Node) -> bool:
    """Whether the job targets the node's pool and datacenter. `*` in a datacenter is a wildcard."""
    if job.node_pool not in (node.node_pool, ALL_NODE_POOLS):
        return False
    return any(fits(pattern, node.datacenter) for pattern in job.datacenters)


def node_eval(job: Job, *, now: int, ids: Ids, node: Node | None) -> Evaluation:
    """An evaluation of a job, triggered by one or several nodes."""
    return Evaluation(
        id=ids(),
        namespace=job.namespace,
        priority=job.priority,
        type=job.type,
        triggered_by=evals.NODE_UPDATE,
        job_id=job.id,
        node_id="" if node is None else node.id,
        node_modify_index=0 if node is None else node.modify_index,
        status=evals.PENDING,
        create_time=now,
        modify_time=now,
    )
