"""The JSON of jobs, and the stubs that lists show for their objects."""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from orch.model import responses
from orch.model.allocs.alloc import Allocation
from orch.model.allocs.termination import termination_of
from orch.model.encoding.snappy import unwrap
from orch.model.jobs.history import JobSummary
from orch.model.jobs.job import Job, TaskGroup
from orch.model.jobs.policies import ScalingPolicy
from orch.model.nodes.node import Node
from orch.model.scheduling.evaluation import Evaluation
from orch.server.api.encoding.large import Deferred
from orch.server.api.encoding.wire import full, time_or_null

ADDRESS_ATTRIBUTE = "unique.network.ip-address"
VERSION_ATTRIBUTE = "nomad.version"


def summary_json(summary: JobSummary | None) -> Any:
    """The JSON of a job summary."""
    return None if summary is None else full(summary)


def job_json(job: Job, policies: Iterable[ScalingPolicy], *, is_large: bool = False) -> dict[str, Any]:
    """A whole job. `policies` are its stored scaling policies, which have indexes. `is_large`: see `with_groups`."""
    stored = {one.id: one for one in policies}

    def show(group: TaskGroup) -> dict[str, Any]:
        shown = group.to_json()
        if group.scaling and (policy := stored.get(group.scaling.id)) is not None:
            shown["Scaling"] |= {"CreateIndex": policy.create_index, "ModifyIndex": policy.modify_index}
        return shown

    shown = with_groups(job, show, is_large=is_large)
    if job.payload:
        shown["Payload"] = b64encode(unwrap(b64decode(job.payload))).decode()
    if shown["Periodic"]:
        shown["Periodic"]["Specs"] = shown["Periodic"]["Specs"] or []
    return shown


def with_groups(job: Job, show: Callable[[TaskGroup], Any], *, is_large: bool) -> dict[str, Any]:
    """The job's JSON, with `show` for its groups.

    The groups of a large job are encoded one by one: a tree of all groups would cause long garbage collections.
    """
    if not job.task_groups:
        return job.to_json()
    groups = [Deferred(partial(show, one)).encode() if is_large else show(one) for one in job.task_groups]
    return job.changed(task_groups=()).to_json() | {"TaskGroups": groups}


def job_stub(job: Job, summary: JobSummary | None, *, with_meta: bool) -> dict[str, Any]:
    """The list stub of a job."""
    stub: dict[str, Any] = {
        "ID": job.id,
        "ParentID": job.parent_id,
        "Name": job.name,
        "Namespace": job.namespace,
        "Datacenters": list(job.datacenters),
        "NodePool": job.node_pool,
        "Multiregion": None if job.multiregion is None else job.multiregion.to_json(),
        "Type": job.type,
        "Priority": job.priority,
        "Periodic": job.is_periodic,
        "ParameterizedJob": job.is_parameterized,
        "Stop": job.stop,
        "Status": job.status,
        "StatusDescription": job.status_description,
        "JobSummary": summary_json(summary),
        "CreateIndex": job.create_index,
        "ModifyIndex": job.modify_index,
        "JobModifyIndex": job.job_modify_index,
        "SubmitTime": job.submit_time,
    }
    if job.owner:
        stub["Owner"] = job.owner
    if job.parent_runs:
        stub["ParentRuns"] = list(job.parent_runs)
    if with_meta:
        stub["Meta"] = dict(job.meta) or None
    return stub


def alloc_stub(
    alloc: Allocation, job: Job | None, *, with_resources: bool = False, with_states: bool = True
) -> dict[str, Any]:
    """The list stub of an allocation."""
    stub = {
        "ID": alloc.id,
        "EvalID": alloc.eval_id,
        "Name": alloc.name,
        "Namespace": alloc.namespace,
        "NodeID": alloc.node_id,
        "NodeName": alloc.node_name,
        "JobID": alloc.job_id,
        "JobType": job.type if job else "",
        "JobVersion": alloc.job_version,
        "TaskGroup": alloc.task_group,
        "DesiredStatus": alloc.desired_status,
        "DesiredDescription": alloc.desired_description,
        "DesiredTransition": full(alloc.desired_transition),
        "ClientStatus": alloc.client_status,
        "ClientDescription": alloc.client_description,
        "TaskStates": (full(alloc.task_states) or None) if with_states else None,
        "DeploymentStatus": full(alloc.deployment_status),
        "FollowupEvalID": alloc.followup_eval_id,
        "NextAllocation": alloc.next_allocation,
        "RescheduleTracker": full(alloc.reschedule_tracker),
        "PreemptedAllocations": list(alloc.preempted_allocations) or None,
        "PreemptedByAllocation": alloc.preempted_by_allocation,
        "CreateIndex": alloc.create_index,
        "ModifyIndex": alloc.modify_index,
        "CreateTime": alloc.create_time,
        "ModifyTime": alloc.modify_time,
    }
    if alloc.checks:
        stub["Checks"] = full(alloc.checks)
    if alloc.is_terminal:
        stub["Termination"] = full(termination_of(alloc))
    if with_resources:
        stub["AllocatedResources"] = full(alloc.allocated_resources)
    return stub


def node_stub(node: Node, *, with_resources: bool = False, with_os: bool = False) -> dict[str, Any]:
    """The list stub of a node."""
    stub = {
        "ID": node.id,
        "Address": node.attributes.get(ADDRESS_ATTRIBUTE, node.http_addr.rpartition(":")[0]),
        "Name": node.name,
        "Datacenter": node.datacenter,
        "NodeClass": node.node_class,
        "NodePool": node.node_pool,
        "Version": node.attributes.get(VERSION_ATTRIBUTE, ""),
        "Drain": node.drain_strategy is not None,
        "SchedulingEligibility": node.scheduling_eligibility,
        "Status": node.status,
        "StatusDescription": node.status_description,
        "Drivers": full(node.drivers),
        "HostVolumes": full(node.host_volumes),
        "LastDrain": full(node.last_drain),
        "CreateIndex": node.create_index,
        "ModifyIndex": node.modify_index,
    }
    if node.quarantine:
        stub["Quarantine"] = full(node.quarantine)
    if node.failing_checks:
        stub["FailingChecks"] = full(node.failing_checks)
    if with_resources:
        stub["NodeResources"] = full(node.node_resources)
        stub["ReservedResources"] = full(node.reserved_resources)
    if with_os:
        stub["Attributes"] = {"os.name": node.attributes.get("os.name", "")}
    return stub


def eval_stub(evaluation: Evaluation) -> responses.EvaluationStub:
    """The stub of a related evaluation."""
    return {
        "ID": evaluation.id,
        "Priority": evaluation.priority,
        "Type": evaluation.type,
        "TriggeredBy": evaluation.triggered_by,
        "Namespace": evaluation.namespace,
        "JobID": evaluation.job_id,
        "NodeID": evaluation.node_id,
        "DeploymentID": evaluation.deployment_id,
        "Status": evaluation.status,
        "StatusDescription": evaluation.status_description,
        "WaitUntil": time_or_null(evaluation.wait_until),
        "NextEval": evaluation.next_eval,
        "PreviousEval": evaluation.previous_eval,
        "BlockedEval": evaluation.blocked_eval,
        "CreateIndex": evaluation.create_index,
        "ModifyIndex": evaluation.modify_index,
        "CreateTime": evaluation.create_time,
        "ModifyTime": evaluation.modify_time,
    }
