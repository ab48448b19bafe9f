"""How the types of the API differ from the server's model.

The typed methods and `-json` give a response of a listed type each of its fields, as Nomad's templates expect.
Any other model type is a block: it has its own name and all its fields, and is passed on as the server sent it.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from orch.core.scheduling.explanation import explain
from orch.model.allocs import alloc, termination
from orch.model.jobs import constraint, history, job, policies, resources, service, task
from orch.model.nodes import node
from orch.model.scheduling import deployment, evaluation
from orch.model.spec.diffs import tree
from orch.model.tenants import quota, security
from orch.model.volumes import volume
from orch.server.api.routes import queue


class View(NamedTuple):
    """A type of the API. Lists of fields are separated by white space."""

    model: type
    fields: str = ""
    """The fields of a `subset`. Any other type has all fields of its model."""
    subset: str = ""
    """The description of a type that has only the fields that the view names."""
    optional: str = ""
    """The fields that get no zero value when the server omits them."""
    sent: str = ""
    """The fields that are `Sent`; `*` stands for every string, number and boolean."""
    types: Mapping[str, str] = {}
    """The annotations of fields that the model lacks, or that a handler converts."""


_ALLOCS: Final = "list[AllocationListStub] | None"
_FAULTS: Final = {"Quarantine": "NotRequired[list[NodeFault]]", "FailingChecks": "NotRequired[dict[str, str]]"}
_PLUGIN_COUNTS: Final = dict.fromkeys(
    ("ControllersHealthy", "ControllersExpected", "NodesHealthy", "NodesExpected"), "int"
)
_TIMES: Final = {"CreateTime": "str", "ModifyTime": "str"}
_TOKEN_TIMES: Final = {"CreateTime": "str", "ExpirationTime": "str | None"}

VIEWS: Final[Mapping[str, View]] = {
    "LogConfig": View(service.LogConfig, sent="*", types={"Enabled": "bool | None"}),
    "ScalingPolicy": View(policies.ScalingPolicy, sent="Min Max Enabled", types={"Namespace": "str"}),
    "WorkloadIdentity": View(service.Identity),
    "Action": View(task.Action),
    "Task": View(
        job.Task,
        sent="KillTimeout",
        types={"CSIPluginConfig": "NotRequired[CSIPluginConfig | None]", "Orch": "NotRequired[TaskOptions]"},
    ),
    "Port": View(resources.Port),
    "NetworkResource": View(resources.NetworkResource, sent="MBits"),
    "TaskGroup": View(job.TaskGroup, optional="Orch", sent="* Tasks"),
    "JobVersionTag": View(job.JobVersionTag),
    "Job": View(
        job.Job,
        optional="RejectedGroups RolloutTime Owner OwnerAccessor ParentRuns",
        sent="* TaskGroups Update",
        types={
            "Reschedule": "ReschedulePolicy | None",
            "Migrate": "MigrateStrategy | None",
            "Dispatched": "bool",
            "Orch": "NotRequired[JobOptions]",
        },
    ),
    "FieldDiff": View(tree.FieldDiff),
    "ObjectDiff": View(tree.ObjectDiff),
    "TaskDiff": View(tree.TaskDiff),
    "TaskGroupDiff": View(tree.TaskGroupDiff),
    "JobDiff": View(tree.JobDiff),
    "TaskGroupSummary": View(history.GroupSummary),
    "JobChildrenSummary": View(history.ChildrenSummary),
    "JobSummary": View(history.JobSummary, sent="Children"),
    "JobListStub": View(
        job.Job,
        """ID ParentID Name Namespace Datacenters Type Priority Periodic ParameterizedJob Stop Status
        StatusDescription JobSummary CreateIndex ModifyIndex JobModifyIndex SubmitTime""",
        optional="NodePool Multiregion Meta Owner ParentRuns Outcome OverflowRegion",
        subset="The list stub of a job.",
        types={
            "Periodic": "bool",
            "ParameterizedJob": "bool",
            "JobSummary": "JobSummary | None",
            "Outcome": "str",
            "OverflowRegion": "str",
        },
    ),
    "JobSource": View(history.JobSubmission),
    "ScalingEvent": View(history.ScalingEvent),
    "ScalingPolicyListStub": View(
        policies.ScalingPolicy,
        "ID Enabled Type Target CreateIndex ModifyIndex",
        subset="The list stub of a scaling policy.",
    ),
    "AllocatedCpuResources": View(resources.CPUShare, optional="ReservedCores"),
    "AllocatedMemoryResources": View(resources.MemoryShare),
    "AllocatedTaskResources": View(resources.TaskResources),
    "PortMapping": View(resources.PortMapping, optional="IgnoreCollision"),
    "AllocatedSharedResources": View(resources.SharedResources),
    "AllocatedResources": View(resources.AllocatedResources, optional="TaskLifecycles"),
    "NodeScoreMeta": View(alloc.NodeScore),
    "AllocationMetric": View(alloc.AllocMetric, types={"ResourcesExhausted": "dict[str, Resources] | None"}),
    "DesiredTransition": View(alloc.DesiredTransition),
    "TaskEvent": View(alloc.TaskEvent, types={"DiskSize": "int"}),
    "TaskState": View(alloc.TaskState, optional="Paused"),
    "AllocDeploymentStatus": View(alloc.AllocDeploymentStatus),
    "RescheduleEvent": View(alloc.RescheduleEvent, optional="Delay"),
    "RescheduleTracker": View(alloc.RescheduleTracker),
    "AllocNetworkStatus": View(alloc.NetworkStatus),
    "Allocation": View(
        alloc.Allocation,
        optional="AllocStates AwaitsQuota Requeues Gang Checks HeldFor Termination",
        types={
            "Job": "Job | None",
            "Resources": "Resources | None",
            "TaskResources": "dict[str, Resources] | None",
            "Services": "dict[str, str] | None",
            "Termination": "Termination",
        },
    ),
    "AllocationListStub": View(
        alloc.Allocation,
        """ID EvalID Name Namespace NodeID NodeName JobID JobType JobVersion TaskGroup DesiredStatus
        DesiredDescription ClientStatus ClientDescription TaskStates DeploymentStatus FollowupEvalID
        NextAllocation RescheduleTracker PreemptedAllocations PreemptedByAllocation CreateIndex ModifyIndex
        CreateTime ModifyTime""",
        optional="DesiredTransition Checks AllocatedResources Termination",
        subset="The list stub of an allocation.",
        types={"JobType": "str", "JobVersion": "int", "Termination": "Termination"},
    ),
    "DeploymentState": View(deployment.GroupDeployment, optional="AutoPromote", sent="RequireProgressBy"),
    "Deployment": View(deployment.Deployment, optional="EvalPriority LacksCapacity"),
    "EvaluationStub": View(
        evaluation.Evaluation,
        """ID Priority Type TriggeredBy Namespace JobID NodeID DeploymentID Status StatusDescription WaitUntil
        NextEval PreviousEval BlockedEval CreateIndex ModifyIndex CreateTime ModifyTime""",
        subset="A related evaluation.",
    ),
    "DesiredUpdates": View(evaluation.DesiredUpdates),
    "PlanAnnotations": View(evaluation.PlanAnnotations, types={"PreemptedAllocs": _ALLOCS}),
    "Evaluation": View(
        evaluation.Evaluation, optional="LeaderACL", types={"RelatedEvals": "list[EvaluationStub] | None"}
    ),
    "DriverInfo": View(node.DriverInfo, sent="UpdateTime"),
    "NodeListStub": View(
        node.Node,
        """Address ID Attributes Datacenter Name NodeClass NodePool Version Drain SchedulingEligibility Status
        StatusDescription Drivers LastDrain Quarantine FailingChecks CreateIndex ModifyIndex""",
        optional="HostVolumes NodeResources ReservedResources",
        subset="The list stub of a node.",
        types={"Address": "str", "Version": "str", "Drain": "bool", **_FAULTS},
    ),
    "NodeCpuResources": View(node.NodeCPU),
    "NodeMemoryResources": View(node.NodeMemory),
    "NodeDiskResources": View(node.NodeDisk),
    "NodeResources": View(node.NodeResources, optional="NodeNetworks Processors"),
    "DrainStrategy": View(node.DrainStrategy, sent="ForceDeadline StartedAt"),
    "NodeEvent": View(node.NodeEvent, sent="Timestamp"),
    "HostVolumeInfo": View(volume.ClientHostVolume, optional="Name"),
    "Node": View(
        node.Node,
        optional="SecretID Links ComputedClass LastMissedHeartbeatIndex LastAllocUpdateIndex IdentitySigningKeyID",
        sent="NodeResources ReservedResources",
        types={
            "Resources": "Resources | None",
            "Reserved": "Resources | None",
            "RaftTransport": "dict[str, str] | None",
            "Drain": "bool",
            "GCVolumesOnNodeGC": "bool",
            **_FAULTS,
        },
    ),
    "NodePool": View(node.NodePool),
    "HostVolume": View(volume.HostVolume, types={"Allocations": _ALLOCS, "Constraints": "list[Constraint] | None"}),
    "HostVolumeStub": View(
        volume.HostVolume,
        """Namespace ID Name PluginID NodePool NodeID CapacityBytes State CreateIndex CreateTime ModifyIndex
        ModifyTime""",
        subset="The list stub of a host volume.",
    ),
    "TaskGroupHostVolumeClaim": View(volume.HostVolumeClaim),
    "CSIVolumeListStub": View(
        volume.CSIVolume,
        """ID Namespace Name ExternalID Topologies AccessMode AttachmentMode CurrentReaders CurrentWriters
        Schedulable PluginID Provider ControllerRequired ControllersHealthy ControllersExpected NodesHealthy
        NodesExpected ResourceExhausted CreateIndex ModifyIndex CreateTime ModifyTime""",
        subset="The list stub of a CSI volume.",
        types={"CurrentReaders": "int", "CurrentWriters": "int", **_PLUGIN_COUNTS},
    ),
    "CSIVolume": View(
        volume.CSIVolume,
        types={
            "Allocations": _ALLOCS,
            "ProviderVersion": "str",
            "ReadAllocs": "dict[str, None] | None",
            "WriteAllocs": "dict[str, None] | None",
            **_PLUGIN_COUNTS,
        },
    ),
    "CSIPlugin": View(volume.CSIPlugin, types={"Allocations": _ALLOCS, **_PLUGIN_COUNTS}),
    "ServiceRegistration": View(service.ServiceRegistration, optional="Health"),
    "NamespaceCapabilities": View(security.NamespaceCapabilities),
    "Namespace": View(security.Namespace, optional="Hash Policy", types={"FairShareWeight": "NotRequired[float]"}),
    "PreemptionConfig": View(evaluation.PreemptionConfig),
    "SchedulerConfiguration": View(evaluation.SchedulerConfig),
    "RootKeyMeta": View(
        security.RootKey,
        "KeyID Algorithm State PublishTime CreateTime CreateIndex ModifyIndex",
        subset="A root key's metadata, without the key material.",
    ),
    "AutopilotConfiguration": View(
        history.AutopilotConfig, types={"LastContactThreshold": "str", "ServerStabilizationTime": "str"}
    ),
    "VariableLock": View(security.VariableLock, types={"TTL": "str", "LockDelay": "str"}),
    "VariableMetadata": View(
        security.StoredVariable,
        "Namespace Path CreateIndex ModifyIndex CreateTime ModifyTime Lock",
        subset="A variable's metadata, without its items.",
    ),
    "Variable": View(
        security.StoredVariable,
        "Namespace Path CreateIndex ModifyIndex CreateTime ModifyTime Items Lock",
        subset="A variable with its items.",
        sent="Items",
        types={"Items": "dict[str, str]"},
    ),
    "ACLTokenListStub": View(
        security.ACLToken,
        "AccessorID Name Type Policies Roles Global Hash CreateTime ExpirationTime CreateIndex ModifyIndex",
        subset="A token without its secret.",
        sent="Hash",
        types=_TOKEN_TIMES,
    ),
    "ACLToken": View(security.ACLToken, sent="Hash", types={**_TOKEN_TIMES, "ExpirationTTL": "str"}),
    "OneTimeToken": View(security.OneTimeToken, types={"ExpiresAt": "str"}),
    "ACLPolicyListStub": View(
        security.ACLPolicy,
        "Name Description JobACL Hash CreateIndex ModifyIndex",
        subset="A policy without its rules.",
        sent="Hash",
    ),
    "ACLPolicy": View(security.ACLPolicy, optional="DeletedNamespaces", sent="Hash"),
    "ACLRole": View(security.ACLRole, sent="Hash"),
    "ACLAuthMethodListStub": View(
        security.ACLAuthMethod,
        "Name Type Default Hash CreateIndex ModifyIndex",
        subset="The public fields of an auth method.",
        sent="Hash",
    ),
    "ACLAuthMethod": View(security.ACLAuthMethod, sent="Hash", types={**_TIMES, "MaxTokenTTL": "str"}),
    "ACLBindingRuleListStub": View(
        security.ACLBindingRule,
        "ID Description AuthMethod Hash CreateIndex ModifyIndex",
        subset="The list stub of a binding rule.",
        sent="Hash",
    ),
    "ACLBindingRule": View(security.ACLBindingRule, sent="Hash", types=_TIMES),
    "QueuedJob": View(queue.QueueEntry),
    "QuotaDevice": View(
        quota.QuotaDevice,
        "Name Count ExactCount",
        subset="A number of devices. `Count` is `ExactCount` rounded up: Nomad's clients read a whole number.",
        types={"Count": "int", "ExactCount": "float"},
    ),
    "QuotaResources": View(quota.QuotaResources, optional="DiskMB"),
    "QuotaLimit": View(quota.QuotaLimit),
    "QuotaSpec": View(
        quota.QuotaSpec, "Name Description Limits Hash CreateIndex ModifyIndex", subset="A quota specification."
    ),
}
ALIASES: Final[Mapping[type, str]] = {resources.AllocatedNetwork: "NetworkResource"}
"""Model types that appear as the type of another model."""

MORE: Final = (termination.Termination, explain.Explanation, constraint.Constraint)
"""Model types that only annotations of this file or of `orch/model/responses/*_responses.py` name."""

MODULES: Final[Mapping[str, str]] = {
    "jobs": "Job JobListStub JobDiff JobSource ScalingEvent ScalingPolicyListStub",
    "allocations": "Allocation AllocationListStub",
    "evaluations": "Evaluation Deployment QueuedJob",
    "nodes": "Node NodeListStub NodePool",
    "storage": "HostVolume HostVolumeStub TaskGroupHostVolumeClaim CSIVolume CSIVolumeListStub CSIPlugin",
    "cluster": "",
}
"""The modules of the listed types. A type is in the first module whose types need it; the last has the rest."""
BLOCK_MODULES: Final[Mapping[str, str]] = {
    "service_blocks": "Service",
    "job_blocks": "Job",
    "health_blocks": "Health",
    "storage_blocks": "StoredGeneration RunDataHealth HistoryHealth CollectedJob",
    "endpoint_blocks": "EndpointStatus EndpointTokenInfo EndpointTokenResponse IngressInfo",
    "node_blocks": "Node NodeListStub NodePool",
    "other_blocks": "",
}
"""The same for the other types. Listed types name these lazily, so that a client does not import them."""
