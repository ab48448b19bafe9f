"""The types of the API's responses.

Servers leave out fields that are empty, and send some that clients do not know. `shaped` corrects both, so a caller
of the client can rely on each field. Types are plain dicts at run time:

    job: objects.Job = client.job("web")
    job["Status"]

Lists and maps may be null where Go has nil. Durations and times that are numbers are in nanoseconds; times that are
strings are in RFC 3339. The OpenAPI document (`openapi.py`) is made from these types.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from orch.client.objects.access import ACLAuthMethod as ACLAuthMethod
    from orch.client.objects.access import ACLAuthMethodListStub as ACLAuthMethodListStub
    from orch.client.objects.access import ACLBindingRule as ACLBindingRule
    from orch.client.objects.access import ACLBindingRuleListStub as ACLBindingRuleListStub
    from orch.client.objects.access import ACLPolicy as ACLPolicy
    from orch.client.objects.access import ACLPolicyListStub as ACLPolicyListStub
    from orch.client.objects.access import ACLRole as ACLRole
    from orch.client.objects.access import ACLToken as ACLToken
    from orch.client.objects.access import ACLTokenListStub as ACLTokenListStub
    from orch.client.objects.access import HardeningCheck as HardeningCheck
    from orch.client.objects.access import OIDCAuthURL as OIDCAuthURL
    from orch.client.objects.access import OneTimeToken as OneTimeToken
    from orch.client.objects.access import OneTimeTokenExchangeResponse as OneTimeTokenExchangeResponse
    from orch.client.objects.access import OneTimeTokenResponse as OneTimeTokenResponse
    from orch.client.objects.allocations import AllocatedCpuResources as AllocatedCpuResources
    from orch.client.objects.allocations import AllocatedMemoryResources as AllocatedMemoryResources
    from orch.client.objects.allocations import AllocatedResources as AllocatedResources
    from orch.client.objects.allocations import AllocatedSharedResources as AllocatedSharedResources
    from orch.client.objects.allocations import AllocatedTaskResources as AllocatedTaskResources
    from orch.client.objects.allocations import Allocation as Allocation
    from orch.client.objects.allocations import AllocationListStub as AllocationListStub
    from orch.client.objects.allocations import AllocationMetric as AllocationMetric
    from orch.client.objects.allocations import AllocCheckStatus as AllocCheckStatus
    from orch.client.objects.allocations import AllocDeploymentStatus as AllocDeploymentStatus
    from orch.client.objects.allocations import AllocFileInfo as AllocFileInfo
    from orch.client.objects.allocations import AllocNetworkStatus as AllocNetworkStatus
    from orch.client.objects.allocations import AllocResourceUsage as AllocResourceUsage
    from orch.client.objects.allocations import AllocStopResponse as AllocStopResponse
    from orch.client.objects.allocations import CpuStats as CpuStats
    from orch.client.objects.allocations import DesiredTransition as DesiredTransition
    from orch.client.objects.allocations import MemoryStats as MemoryStats
    from orch.client.objects.allocations import NodeScoreMeta as NodeScoreMeta
    from orch.client.objects.allocations import PortMapping as PortMapping
    from orch.client.objects.allocations import RescheduleEvent as RescheduleEvent
    from orch.client.objects.allocations import RescheduleTracker as RescheduleTracker
    from orch.client.objects.allocations import ResourceUsage as ResourceUsage
    from orch.client.objects.allocations import TaskEvent as TaskEvent
    from orch.client.objects.allocations import TaskResourceUsage as TaskResourceUsage
    from orch.client.objects.allocations import TaskState as TaskState
    from orch.client.objects.cluster import AgentHealth as AgentHealth
    from orch.client.objects.cluster import AgentHealthResponse as AgentHealthResponse
    from orch.client.objects.cluster import AgentMember as AgentMember
    from orch.client.objects.cluster import AgentSelf as AgentSelf
    from orch.client.objects.cluster import AutopilotConfiguration as AutopilotConfiguration
    from orch.client.objects.cluster import ClientIntroduction as ClientIntroduction
    from orch.client.objects.cluster import Event as Event
    from orch.client.objects.cluster import Events as Events
    from orch.client.objects.cluster import FuzzyMatch as FuzzyMatch
    from orch.client.objects.cluster import FuzzySearchResponse as FuzzySearchResponse
    from orch.client.objects.cluster import GaugeValue as GaugeValue
    from orch.client.objects.cluster import KeyringRotateResponse as KeyringRotateResponse
    from orch.client.objects.cluster import LeadershipTransferResponse as LeadershipTransferResponse
    from orch.client.objects.cluster import MetricsSummary as MetricsSummary
    from orch.client.objects.cluster import Namespace as Namespace
    from orch.client.objects.cluster import NamespaceCapabilities as NamespaceCapabilities
    from orch.client.objects.cluster import OperatorHealthReply as OperatorHealthReply
    from orch.client.objects.cluster import PointValue as PointValue
    from orch.client.objects.cluster import PreemptionConfig as PreemptionConfig
    from orch.client.objects.cluster import PublicKeys as PublicKeys
    from orch.client.objects.cluster import RaftConfiguration as RaftConfiguration
    from orch.client.objects.cluster import RaftServer as RaftServer
    from orch.client.objects.cluster import RootKeyMeta as RootKeyMeta
    from orch.client.objects.cluster import SampledValue as SampledValue
    from orch.client.objects.cluster import SchedulerConfiguration as SchedulerConfiguration
    from orch.client.objects.cluster import SchedulerConfigurationResponse as SchedulerConfigurationResponse
    from orch.client.objects.cluster import SchedulerSetConfigurationResponse as SchedulerSetConfigurationResponse
    from orch.client.objects.cluster import SearchResponse as SearchResponse
    from orch.client.objects.cluster import ServerHealth as ServerHealth
    from orch.client.objects.cluster import ServerMembers as ServerMembers
    from orch.client.objects.cluster import ServiceRegistration as ServiceRegistration
    from orch.client.objects.cluster import ServiceRegistrationListStub as ServiceRegistrationListStub
    from orch.client.objects.cluster import ServiceRegistrationStub as ServiceRegistrationStub
    from orch.client.objects.cluster import Variable as Variable
    from orch.client.objects.cluster import VariableLock as VariableLock
    from orch.client.objects.cluster import VariableMetadata as VariableMetadata
    from orch.client.objects.evaluations import Deployment as Deployment
    from orch.client.objects.evaluations import DeploymentState as DeploymentState
    from orch.client.objects.evaluations import DeploymentUpdateResponse as DeploymentUpdateResponse
    from orch.client.objects.evaluations import DesiredUpdates as DesiredUpdates
    from orch.client.objects.evaluations import EvalCountResponse as EvalCountResponse
    from orch.client.objects.evaluations import EvalDeleteResponse as EvalDeleteResponse
    from orch.client.objects.evaluations import Evaluation as Evaluation
    from orch.client.objects.evaluations import EvaluationStub as EvaluationStub
    from orch.client.objects.evaluations import JobPlanResponse as JobPlanResponse
    from orch.client.objects.evaluations import PlanAnnotations as PlanAnnotations
    from orch.client.objects.jobs import Action as Action
    from orch.client.objects.jobs import FieldDiff as FieldDiff
    from orch.client.objects.jobs import Job as Job
    from orch.client.objects.jobs import JobChildrenSummary as JobChildrenSummary
    from orch.client.objects.jobs import JobDeregisterResponse as JobDeregisterResponse
    from orch.client.objects.jobs import JobDiff as JobDiff
    from orch.client.objects.jobs import JobDispatchResponse as JobDispatchResponse
    from orch.client.objects.jobs import JobListStub as JobListStub
    from orch.client.objects.jobs import JobRegisterResponse as JobRegisterResponse
    from orch.client.objects.jobs import JobScaleStatusResponse as JobScaleStatusResponse
    from orch.client.objects.jobs import JobSource as JobSource
    from orch.client.objects.jobs import JobStabilityResponse as JobStabilityResponse
    from orch.client.objects.jobs import JobSummary as JobSummary
    from orch.client.objects.jobs import JobValidateResponse as JobValidateResponse
    from orch.client.objects.jobs import JobVersionsResponse as JobVersionsResponse
    from orch.client.objects.jobs import JobVersionTag as JobVersionTag
    from orch.client.objects.jobs import LogConfig as LogConfig
    from orch.client.objects.jobs import NetworkResource as NetworkResource
    from orch.client.objects.jobs import ObjectDiff as ObjectDiff
    from orch.client.objects.jobs import Port as Port
    from orch.client.objects.jobs import ScalingEvent as ScalingEvent
    from orch.client.objects.jobs import ScalingPolicy as ScalingPolicy
    from orch.client.objects.jobs import ScalingPolicyListStub as ScalingPolicyListStub
    from orch.client.objects.jobs import Task as Task
    from orch.client.objects.jobs import TaskDiff as TaskDiff
    from orch.client.objects.jobs import TaskGroup as TaskGroup
    from orch.client.objects.jobs import TaskGroupDiff as TaskGroupDiff
    from orch.client.objects.jobs import TaskGroupScaleStatus as TaskGroupScaleStatus
    from orch.client.objects.jobs import TaskGroupSummary as TaskGroupSummary
    from orch.client.objects.jobs import WorkloadIdentity as WorkloadIdentity
    from orch.client.objects.nodes import DrainStrategy as DrainStrategy
    from orch.client.objects.nodes import DriverInfo as DriverInfo
    from orch.client.objects.nodes import HostCPUStats as HostCPUStats
    from orch.client.objects.nodes import HostDiskStats as HostDiskStats
    from orch.client.objects.nodes import HostMemoryStats as HostMemoryStats
    from orch.client.objects.nodes import HostStats as HostStats
    from orch.client.objects.nodes import HostVolume as HostVolume
    from orch.client.objects.nodes import HostVolumeCreateResponse as HostVolumeCreateResponse
    from orch.client.objects.nodes import HostVolumeInfo as HostVolumeInfo
    from orch.client.objects.nodes import HostVolumeRegisterResponse as HostVolumeRegisterResponse
    from orch.client.objects.nodes import HostVolumeStub as HostVolumeStub
    from orch.client.objects.nodes import Node as Node
    from orch.client.objects.nodes import NodeCpuResources as NodeCpuResources
    from orch.client.objects.nodes import NodeDiskResources as NodeDiskResources
    from orch.client.objects.nodes import NodeDrainUpdateResponse as NodeDrainUpdateResponse
    from orch.client.objects.nodes import NodeEligibilityUpdateResponse as NodeEligibilityUpdateResponse
    from orch.client.objects.nodes import NodeEvent as NodeEvent
    from orch.client.objects.nodes import NodeListStub as NodeListStub
    from orch.client.objects.nodes import NodeMemoryResources as NodeMemoryResources
    from orch.client.objects.nodes import NodeMetaResponse as NodeMetaResponse
    from orch.client.objects.nodes import NodePool as NodePool
    from orch.client.objects.nodes import NodePurgeResponse as NodePurgeResponse
    from orch.client.objects.nodes import NodeResources as NodeResources
    from orch.client.objects.nodes import TaskGroupHostVolumeClaim as TaskGroupHostVolumeClaim
    from orch.client.objects.queue import QueuedJob as QueuedJob
    from orch.client.objects.quotas import QuotaSpec as QuotaSpec
    from orch.client.objects.quotas import QuotaUsage as QuotaUsage
    from orch.client.objects.quotas import UsageReport as UsageReport
    from orch.client.objects.storage import CSIPlugin as CSIPlugin
    from orch.client.objects.storage import CSIPluginListStub as CSIPluginListStub
    from orch.client.objects.storage import CSISnapshot as CSISnapshot
    from orch.client.objects.storage import CSISnapshotCreateResponse as CSISnapshotCreateResponse
    from orch.client.objects.storage import CSISnapshotListResponse as CSISnapshotListResponse
    from orch.client.objects.storage import CSIVolume as CSIVolume
    from orch.client.objects.storage import CSIVolumeCreateResponse as CSIVolumeCreateResponse
    from orch.client.objects.storage import CSIVolumeExternalStub as CSIVolumeExternalStub
    from orch.client.objects.storage import CSIVolumeListExternalResponse as CSIVolumeListExternalResponse
    from orch.client.objects.storage import CSIVolumeListStub as CSIVolumeListStub

MODULES = ("jobs", "allocations", "evaluations", "nodes", "cluster", "access", "storage", "queue", "quotas")


def __getattr__(name: str) -> Any:
    """Import types on first use, because a command needs few of them."""
    for module in () if name.startswith("_") else MODULES:
        found = getattr(import_module(f"{__name__}.{module}"), name, None)
        if found is not None:
            globals()[name] = found
            return found
    raise AttributeError(f"there is no type {name} in {__name__}")
