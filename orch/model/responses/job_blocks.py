"""Generated from the server's model by `python -m scripts.generate`; do not edit."""

from typing import Any, TypedDict

from orch.model.responses.shape import Sent


class SpreadTarget(TypedDict, total=False):
    """The percentage of allocations to place on nodes that have this attribute value."""

    Value: Sent[str]
    Percent: Sent[int]


class Spread(TypedDict, total=False):
    """Spreads allocations over the values of a node attribute: by target percentages, or evenly without targets."""

    Attribute: Sent[str]
    Weight: Sent[int]
    SpreadTarget: list[SpreadTarget] | None


class UpdateStrategy(TypedDict, total=False):
    """The rolling update strategy. `max_parallel` 0 updates all at once, without a deployment. Times are in ns."""

    Stagger: Sent[int]
    MaxParallel: Sent[int]
    HealthCheck: Sent[str]
    MinHealthyTime: Sent[int]
    HealthyDeadline: Sent[int]
    ProgressDeadline: Sent[int]
    AutoRevert: Sent[bool]
    AutoPromote: Sent[bool]
    Canary: Sent[int]


class MigrateStrategy(TypedDict, total=False):
    """How allocations migrate off a draining node."""

    MaxParallel: Sent[int]
    HealthCheck: Sent[str]
    MinHealthyTime: Sent[int]
    HealthyDeadline: Sent[int]


class RestartPolicy(TypedDict, total=False):
    """When a task that exited restarts on its node. Mode after too many attempts: `fail` or `delay`."""

    Attempts: Sent[int]
    Interval: Sent[int]
    Delay: Sent[int]
    Mode: Sent[str]
    RenderTemplates: Sent[bool]


class DisconnectStrategy(TypedDict, total=False):
    """What happens to the allocations of a node that misses its heartbeats (R-120)."""

    LostAfter: Sent[int]
    StopOnClientAfter: int | None
    Replace: bool | None
    Reconcile: Sent[str]


class VaultConfig(TypedDict, total=False):
    """How a task obtains and receives its Vault token."""

    Role: Sent[str]
    Namespace: Sent[str]
    Cluster: Sent[str]
    Env: Sent[bool]
    DisableFile: Sent[bool]
    ChangeMode: Sent[str]
    ChangeSignal: Sent[str]
    AllowTokenExpiration: Sent[bool]


class ConsulConfig(TypedDict, total=False):
    """The Consul cluster, namespace and partition that a group or task uses."""

    Namespace: Sent[str]
    Cluster: Sent[str]
    Partition: Sent[str]


class ChangeScript(TypedDict, total=False):
    """A command that runs in the task when a rendered template changes."""

    Command: Sent[str]
    Args: list[str] | None
    Timeout: Sent[int]
    FailOnError: Sent[bool]
    RunOnFirstRender: Sent[bool]


class WaitConfig(TypedDict, total=False):
    """How long a template waits for its data to settle."""

    Min: int | None
    Max: int | None


class Template(TypedDict, total=False):
    """A file rendered from a template, and what happens when its data changes."""

    SourcePath: Sent[str]
    DestPath: Sent[str]
    EmbeddedTmpl: Sent[str]
    ChangeMode: Sent[str]
    ChangeSignal: Sent[str]
    ChangeScript: ChangeScript | None
    Splay: Sent[int]
    Once: Sent[bool]
    Perms: Sent[str]
    Uid: int | None
    Gid: int | None
    LeftDelim: Sent[str]
    RightDelim: Sent[str]
    Envvars: Sent[bool]
    VaultGrace: Sent[int]
    Wait: WaitConfig | None
    ErrMissingKey: Sent[bool]


class DispatchPayload(TypedDict, total=False):
    """Where a dispatched job's payload is written."""

    File: Sent[str]


class Lifecycle(TypedDict, total=False):
    """When a task runs relative to the main tasks: prestart, poststart or poststop. A sidecar keeps running."""

    Hook: Sent[str]
    Sidecar: Sent[bool]


class Artifact(TypedDict, total=False):
    """A file, archive or repository fetched before a task starts."""

    GetterSource: Sent[str]
    GetterOptions: dict[str, str] | None
    GetterHeaders: dict[str, str] | None
    GetterMode: Sent[str]
    GetterInsecure: Sent[bool]
    RelativeDest: Sent[str]
    Chown: Sent[bool]


class VolumeMount(TypedDict, total=False):
    """Mounts one of the group's volumes in a task."""

    Volume: Sent[str]
    Destination: Sent[str]
    ReadOnly: Sent[bool]
    PropagationMode: Sent[str]
    SELinuxLabel: Sent[str]


class CSIPluginConfig(TypedDict, total=False):
    """Marks a task as a CSI plugin."""

    ID: Sent[str]
    Type: Sent[str]
    MountDir: Sent[str]
    StagePublishBaseDir: Sent[str]
    HealthTimeout: Sent[int]


class ScheduleCron(TypedDict, total=False):
    """Start and end of a task's daily window."""

    Start: Sent[str]
    End: Sent[str]
    Timezone: Sent[str]


class Schedule(TypedDict, total=False):
    """When a task may run."""

    Cron: ScheduleCron | None


class Secret(TypedDict, total=False):
    """A secret that is fetched from a provider for the task's templates and environment."""

    Name: Sent[str]
    Provider: Sent[str]
    Path: Sent[str]
    Config: dict[str, Any] | None
    Env: dict[str, str] | None


class IdleGPU(TypedDict, total=False):
    """What happens to a task whose GPUs all stay below `below` percent for `after` ns: `fail` (or empty) or `warn`."""

    Below: Sent[int]
    After: Sent[int]
    Action: Sent[str]


class TaskOptions(TypedDict, total=False):
    """A task's `orch` block. `gpus` below 1, or `gpu_memory` such as `12GiB`, is a share of one GPU."""

    GPUs: Sent[float]
    GPUMemory: Sent[str]
    GPUModel: Sent[str]
    HostShare: list[str] | None
    RayDriver: Sent[bool]
    Outputs: list[str] | None
    Checkpoint: Sent[str]
    IdleGPU: IdleGPU | None
    Inputs: list[str] | None
    Publish: list[str] | None
    Fresh: list[str] | None


class EphemeralDisk(TypedDict, total=False):
    """The allocation's shared directory. sticky: keep its node and data; migrate: copy the data to a new node."""

    Sticky: Sent[bool]
    SizeMB: Sent[int]
    Migrate: Sent[bool]


class ReschedulePolicy(TypedDict, total=False):
    """When a failed allocation is replaced, possibly on another node. Delays are constant, exponential or fibonacci."""

    Attempts: Sent[int]
    Interval: Sent[int]
    Delay: Sent[int]
    DelayFunction: Sent[str]
    MaxDelay: Sent[int]
    Unlimited: Sent[bool]


class MountOptions(TypedDict, total=False):
    """How a CSI volume is mounted."""

    FSType: Sent[str]
    MountFlags: list[str] | None


class VolumeRequest(TypedDict, total=False):
    """A volume that a group needs on its node: type `host` or `csi`."""

    Name: Sent[str]
    Type: Sent[str]
    Source: Sent[str]
    ReadOnly: Sent[bool]
    Sticky: Sent[bool]
    AccessMode: Sent[str]
    AttachmentMode: Sent[str]
    MountOptions: MountOptions | None
    PerAlloc: Sent[bool]


class GroupOptions(TypedDict, total=False):
    """A group's `orch` block."""

    ListPassingOnly: Sent[bool]


class MultiregionStrategy(TypedDict, total=False):
    """How a deployment rolls out across regions."""

    MaxParallel: Sent[int]
    OnFailure: Sent[str]


class MultiregionRegion(TypedDict, total=False):
    """One region's overrides of the job."""

    Name: Sent[str]
    Count: Sent[int]
    Datacenters: list[str] | None
    NodePool: Sent[str]
    Meta: dict[str, str] | None


class Multiregion(TypedDict, total=False):
    """The regions that a job is deployed to, and the rollout strategy."""

    Strategy: MultiregionStrategy | None
    Regions: list[MultiregionRegion] | None


class PeriodicConfig(TypedDict, total=False):
    """The schedule of a periodic job: cron expressions in a time zone."""

    Enabled: Sent[bool]
    Spec: Sent[str]
    Specs: list[str] | None
    SpecType: Sent[str]
    ProhibitOverlap: Sent[bool]
    TimeZone: Sent[str]


class ParameterizedJobConfig(TypedDict, total=False):
    """A job that runs only when dispatched, with a payload and metadata."""

    Payload: Sent[str]
    MetaRequired: list[str] | None
    MetaOptional: list[str] | None


class JobUILink(TypedDict, total=False):
    """A link on the job's page in the web UI."""

    Label: Sent[str]
    Url: Sent[str]


class JobUI(TypedDict, total=False):
    """The description and links on the job's page in the web UI."""

    Description: Sent[str]
    Links: list[JobUILink] | None


class Endpoint(TypedDict, total=False):
    """Makes a service job an endpoint. Each allocation of the job's one group is a replica."""

    Port: Sent[int]
    Check: Sent[str]
    MinReplicas: Sent[int]
    MaxReplicas: Sent[int]
    Concurrency: Sent[int]
    IdleTimeout: Sent[int]
    StartTimeout: Sent[int]
    MaxQueue: Sent[int]
    MaxRequestSize: Sent[str]
    AllowedOrigins: list[str] | None
    Sticky: Sent[bool]
    Localhost: Sent[bool]


class ScriptRun(TypedDict, total=False):
    """A script or a command, which runs once on each node."""

    KeepOnFailure: Sent[int]


class ShellRun(TypedDict, total=False):
    """A run of `bash`, or a run that only waits for the shells that enter it."""

    Detached: Sent[bool]


class FunctionRun(TypedDict, total=False):
    """One call of a function, or a map of several calls."""

    Round: Sent[int]
    Calls: Sent[int]


class ArrayRun(TypedDict, total=False):
    """A script or a command, which runs once for each item."""

    Round: Sent[int]
    Items: Sent[int]
    Outputs: list[str] | None
    ItemDirectories: Sent[bool]


class KeptWorkerRun(TypedDict, total=False):
    """A function's worker, which starts without calls and waits for those that the caller adds."""

    Round: Sent[int]
    KeepWarm: Sent[int]


class EndpointRun(TypedDict, total=False):
    """A service, each of whose versions runs the upload of one release."""

    Release: Sent[str]


class Run(TypedDict, total=False):
    """What a job runs from its upload. The block has exactly one inner block, which names the run's kind."""

    Script: ScriptRun | None
    Shell: ShellRun | None
    Function: FunctionRun | None
    Array: ArrayRun | None
    KeptWorker: KeptWorkerRun | None
    Endpoint: EndpointRun | None
    Commit: Sent[str]
    Directory: Sent[str]
    Scratch: list[str] | None
    Release: Sent[str]
    OwnsSecrets: Sent[bool]
    WholeOutput: Sent[bool]
    FetchesUpload: Sent[bool]


class JobOptions(TypedDict, total=False):
    """A job's `orch` block. `max_parallel` 0 means no limit."""

    Gang: Sent[bool]
    GangWithin: Sent[str]
    After: list[str] | None
    MaxParallel: Sent[int]
    Regions: list[str] | None
    Nodes: Sent[int]
    MinRunDuration: Sent[int]
    StallTimeout: Sent[int]
    FailOnExitCodes: list[int] | None
    RequeueOnExitCodes: list[int] | None
    RequeueAtTimeLimit: Sent[bool]
    RestoreOwnFiles: Sent[bool]
    Notify: list[str] | None
    YieldToEndpoints: Sent[bool]
    Endpoint: Endpoint | None
    Run: Run | None
    Rerun: Sent[str]
