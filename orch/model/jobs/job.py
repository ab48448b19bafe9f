"""The job tree, as users write it and as the API shows it: jobs and groups.

`task.py` and `policies.py` have the inner blocks, and `fields.py` explains how a field is declared.
"""

from typing import Final

from orch.model.document import Items, StrMap
from orch.model.jobs.constraint import Affinity, Constraint, Spread
from orch.model.jobs.fields import Base64, Duration, JobBlock, UInt, about
from orch.model.jobs.options import Endpoint, GroupOptions
from orch.model.jobs.options import JobOptions as JobOptions
from orch.model.jobs.options import TaskOptions as TaskOptions
from orch.model.jobs.policies import (
    DisconnectStrategy,
    EphemeralDisk,
    MigrateStrategy,
    ReschedulePolicy,
    RestartPolicy,
    ScalingPolicy,
    UpdateStrategy,
)
from orch.model.jobs.resources import NetworkResource
from orch.model.jobs.run import Run
from orch.model.jobs.service import Service
from orch.model.jobs.setting import Setting
from orch.model.jobs.task import ConsulConfig
from orch.model.jobs.task import Task as Task
from orch.model.volumes.volume import VolumeRequest

SERVICE: Final = "service"
BATCH: Final = "batch"
SYSTEM: Final = "system"
SYSBATCH: Final = "sysbatch"
CORE: Final = "_core"

PENDING: Final = "pending"
RUNNING: Final = "running"
DEAD: Final = "dead"


class TaskGroup(JobBlock):
    """Tasks that are placed together on one node, as `count` allocations."""

    INPUT_ORDER = """
        name count constraints affinities tasks spreads volumes restart_policy disconnect reschedule_policy
        ephemeral_disk update migrate networks meta services shutdown_delay max_run_duration
        stop_after_client_disconnect max_client_disconnect
    """

    name: str = about(is_nullable=True, is_label=True)
    count: int = about("Number of allocations.", is_nullable=True)
    update: UpdateStrategy | None = about("Rolling update strategy.")
    migrate: MigrateStrategy | None = about("Strategy for moving allocations off draining nodes.")
    constraints: Items[Constraint] = about("Conditions that a node must meet.", hcl="constraint")
    scaling: ScalingPolicy | None = about("Limits on the count, and the policy for an autoscaler.")
    restart_policy: RestartPolicy | None = about("Default policy for restarting a task on its node.", hcl="restart")
    disconnect: DisconnectStrategy | None = about("Behaviour when the node misses its heartbeats.")
    tasks: Items[Task] = about("Tasks of each allocation.", hcl="task")
    ephemeral_disk: EphemeralDisk | None = about(
        "Size and lifetime of the allocation directory.", default={}, replaces_tasks=True
    )
    meta: StrMap[str] = about("Metadata, passed to tasks as NOMAD_META_ variables.", form="either")
    reschedule_policy: ReschedulePolicy | None = about("Policy for replacing a failed allocation.", hcl="reschedule")
    affinities: Items[Affinity] = about("Preferences for or against nodes.", hcl="affinity")
    spreads: Items[Spread] = about("Node attributes to spread allocations across.", hcl="spread")
    networks: Items[NetworkResource] = about("Network mode and ports.", hcl="network")
    consul: ConsulConfig | None = about("Consul cluster and partition of the group.")
    services: Items[Service] = about("Services to register for discovery.", hcl="service")
    volumes: StrMap[VolumeRequest] = about(
        "Host and CSI volumes that the tasks may mount.", hcl="volume", replaces_tasks=True
    )
    shutdown_delay: Duration | None = about("Delay between deregistering the group's services and stopping its tasks.")
    stop_after_client_disconnect: Duration | None = about(
        unsupported="Use `disconnect { stop_on_client_after = ... }`."
    )
    max_client_disconnect: Duration | None = about(unsupported="Use `disconnect { lost_after = ... }`.")
    prevent_reschedule_on_lost: bool = about(is_nullable=True, unsupported="Use `disconnect { replace = false }`.")
    max_run_duration: Duration | None = about("Time limit of each allocation of a batch job.")
    orch: GroupOptions | None = about("Settings that only orch has.")

    def task(self, name: str) -> Task | None:
        """The task of that name."""
        return next((task for task in self.tasks if task.name == name), None)


class PeriodicConfig(JobBlock):
    """The schedule of a periodic job: cron expressions in a time zone."""

    enabled: bool = about("Whether launches happen.", default=True)
    spec: str = about("Deprecated: use `crons`.", hcl="cron", default="")
    specs: Items[str] = about('Cron expressions, such as "0 3 * * *" or "@daily".', hcl="crons", default=[])
    spec_type: str = about(hcl="", default="cron")
    prohibit_overlap: bool = about("Skip a launch while an earlier one still runs.", default=False)
    time_zone: str = about('Time zone, such as "Europe/Berlin". Default: UTC.', is_nullable=True)


class ParameterizedJobConfig(JobBlock):
    """A job that runs only when dispatched, with a payload and metadata."""

    payload: str = about("Whether a dispatch carries a payload.", choices=("optional", "required", "forbidden"))
    meta_required: Items[str] = about("Metadata keys that a dispatch must set.")
    meta_optional: Items[str] = about("Metadata keys that a dispatch may set.")


class MultiregionStrategy(JobBlock):
    """How a deployment rolls out across regions."""

    max_parallel: int = about("Number of regions that deploy at a time; 0 is all.", default=0)
    on_failure: str = about(
        "Which regions fail with a failed region: `fail_all`, `fail_local`, or by default the later regions.",
        default="",
    )


class MultiregionRegion(JobBlock):
    """One region's overrides of the job."""

    name: str = about(hcl="", is_label=True)
    count: int = about("In this region, the count of every group that has `count = 0`.", default=1)
    datacenters: Items[str] = about("Replaces the job's `datacenters` in this region.", default=[])
    node_pool: str = about("Replaces the job's `node_pool` in this region.")
    meta: StrMap[str] = about("Is merged over the job's `meta` in this region.", default={})


class Multiregion(JobBlock):
    """The regions that a job is deployed to, and the rollout strategy."""

    strategy: MultiregionStrategy | None = about(
        "How many regions deploy at a time, and what a failure does.", default={}
    )
    regions: Items[MultiregionRegion] = about("The regions, in the order of the rollout.", hcl="region", default=[])


class JobUILink(JobBlock):
    """A link on the job's page in the web UI."""

    label: str = about("Text of the link.")
    url: str = about(json="Url")

    class Input:
        url: str = about("Target of the link.")


class JobUI(JobBlock):
    """The description and links on the job's page in the web UI."""

    description: str = about("Description of the job.")
    links: Items[JobUILink] = about(
        "Links that belong to the job, such as its dashboard.", hcl="link", drops_empty=True
    )


class JobVersionTag(JobBlock):
    """A name for one version of a job. A tagged version is not garbage-collected."""

    name: str = about(hcl="")
    description: str = about(hcl="")
    tagged_time: int = about(hcl="")


class Job(JobBlock):
    """A job specification. (namespace, id) is its identity; `version` grows with each change."""

    INPUT_ORDER = """
        region namespace id name type priority all_at_once datacenters node_pool constraints affinities task_groups
        update multiregion spreads periodic parameterized_job reschedule migrate meta ui orch
    """
    OMIT_EMPTY = frozenset({"RejectedGroups", "RolloutTime", "Owner", "OwnerAccessor", "ParentRuns"})

    stop: bool = about(hcl="", default=False)
    region: str = about("Region that runs the job.", default="global")
    namespace: str = about(
        "Namespace of the job; job IDs are unique within a namespace.",
        default="default",
        setting=Setting("Namespace of the run's job. Default: the connection's.", in_project="never"),
    )
    id: str = about("Identifier used by commands and the API. Default: the block's label.", default="")
    parent_id: str = about(hcl="", default="")
    name: str = about("Display name. Default: the ID.", is_nullable=True)
    type: str = about(
        "Scheduler type: long-running or run-to-completion, by count or on every node.",
        default="service",
        choices=(SERVICE, BATCH, SYSTEM, SYSBATCH),
    )
    priority: int = about(
        "1 to 100; higher priorities are scheduled first and may preempt lower ones.",
        is_nullable=True,
        setting=Setting(flag="priority n", section="Resources", in_project="free"),
    )
    all_at_once: bool = about("Commit a plan only if all of its allocations fit.", default=False)
    datacenters: Items[str] = about(
        "Datacenters that may run the job; `*` is a wildcard.",
        setting=Setting("Datacenters to run in. Default: all.", in_project="free"),
    )
    node_pool: str = about(
        "Node pool that may run the job.",
        default="",
        setting=Setting(flag="node-pool name", section="Resources", in_project="free"),
    )
    constraints: Items[Constraint] = about("Conditions that a node must meet.", hcl="constraint")
    affinities: Items[Affinity] = about("Preferences for or against nodes.", hcl="affinity")
    spreads: Items[Spread] = about("Node attributes to spread allocations across.", hcl="spread")
    task_groups: Items[TaskGroup] = about("Sets of tasks that are placed together on one node.", hcl="group")
    update: UpdateStrategy = about("Default rolling update strategy of the groups.")
    multiregion: Multiregion | None = about("Runs the job in several regions.")
    periodic: PeriodicConfig | None = about("Launches the job on a cron schedule.")
    parameterized_job: ParameterizedJobConfig | None = about(
        "Makes the job a template that `job dispatch` launches with input.", hcl="parameterized"
    )
    dispatched: bool = about(hcl="")
    dispatch_idempotency_token: str = about(hcl="", is_nullable=True)
    payload: Base64 | None = about(hcl="")
    meta: StrMap[str] = about(
        "Metadata, passed to tasks as NOMAD_META_ variables.",
        form="either",
        setting=Setting(flag="meta key=value", in_project="free"),
    )
    consul_namespace: str = about(hcl="", default="")
    vault_namespace: str = about(hcl="", default="")
    nomad_token_id: str = about(hcl="", default="", is_bookkeeping=True)
    status: str = about(hcl="", default="", is_bookkeeping=True)
    status_description: str = about(hcl="", default="", is_bookkeeping=True)
    stable: bool = about(hcl="", default=False, is_bookkeeping=True)
    version: UInt = about(hcl="", default=0, is_bookkeeping=True)
    submit_time: int = about(hcl="", is_nullable=True, is_bookkeeping=True)
    create_index: UInt = about(hcl="", default=0, is_bookkeeping=True)
    modify_index: UInt = about(hcl="", default=0, is_bookkeeping=True)
    job_modify_index: UInt = about(hcl="", default=0, is_bookkeeping=True)
    ui: JobUI | None = about("Description and links, returned by the API for user interfaces.")
    version_tag: JobVersionTag | None = about(hcl="", is_bookkeeping=True)
    orch: JobOptions | None = about("Settings that only orch has.")
    rejected_groups: Items[str] = about(hcl="", is_bookkeeping=True, is_derived=True)
    """The groups whose content has failed in an earlier version's deployment. `stable` does not cover these groups."""
    rollout_time: int = about(hcl="", is_bookkeeping=True, is_derived=True)
    """When this version of a multi-region job was submitted. Scaling keeps the time, and so the release."""
    owner: str = about(hcl="", is_bookkeeping=True, is_derived=True)
    """The team member who submitted or dispatched the job, as `TEAM/MEMBER`. The name outlasts the member's token."""
    owner_accessor: str = about(hcl="", is_bookkeeping=True, is_derived=True)
    """The accessor ID of the token that has started this run's tasks. The run starts other jobs with its rights."""
    parent_runs: Items[str] = about(hcl="", is_bookkeeping=True, is_derived=True)
    """The IDs of the runs above this job, outermost first. The last of these runs has submitted the job."""

    class Input:
        reschedule: ReschedulePolicy | None = about("Default policy for replacing failed allocations.")
        migrate: MigrateStrategy | None = about("Default strategy for moving allocations off draining nodes.")

    def is_stable_for(self, group: str) -> bool:
        """Whether the group's content in this version has proved itself."""
        return self.stable and group not in self.rejected_groups

    @property
    def is_wholly_stable(self) -> bool:
        """Whether no group needs an earlier version for its repair."""
        return self.stable and not self.rejected_groups

    @property
    def endpoint(self) -> Endpoint | None:
        """The `endpoint` block, if the job is an endpoint."""
        return None if self.orch is None else self.orch.endpoint

    @property
    def run(self) -> Run | None:
        """The `run` block, if the job is a run."""
        return None if self.orch is None else self.orch.run

    @property
    def parent_run(self) -> str:
        """The ID of the run that has submitted the job; empty if no run has."""
        return self.parent_runs[-1] if self.parent_runs else ""

    @property
    def is_gang(self) -> bool:
        """Whether all allocations are placed, restarted and stopped together."""
        return self.orch is not None and self.orch.gang

    def group(self, name: str) -> TaskGroup | None:
        """The task group of that name."""
        for group in self.task_groups:
            if group.name == name:
                return group
        return None

    def asks_same(self, other: Job) -> bool:
        """Whether both jobs are equal, apart from server-managed fields (R-106: then there is no new version)."""
        noted = (name for name, one in self.ABOUT.items() if one.is_bookkeeping)
        return self == other.changed(**{name: getattr(self, name) for name in noted})

    @property
    def is_periodic(self) -> bool:
        """Whether the job only launches child jobs on a schedule."""
        return self.periodic is not None

    @property
    def is_storage_plugin(self) -> bool:
        """Whether the job runs a CSI plugin, which must outlive the other allocations on its nodes."""
        return any(task.csi_plugin_config is not None for group in self.task_groups for task in group.tasks)

    @property
    def is_parameterized(self) -> bool:
        """Whether the job only serves as a template for dispatch."""
        return self.parameterized_job is not None and not self.dispatched

    @property
    def is_template(self) -> bool:
        """Whether the job only launches children, and has no allocations of its own."""
        return self.is_periodic or self.is_parameterized

    @property
    def is_multiregion(self) -> bool:
        """Whether the job runs in several regions."""
        return self.multiregion is not None and len(self.multiregion.regions) > 0


def is_stopped(job: Job | None) -> bool:
    """Whether the job is stopped; a missing job counts as stopped."""
    return job is None or job.stop
