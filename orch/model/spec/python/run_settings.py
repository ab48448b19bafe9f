"""The settings of a run, each with its type, its meaning, its flag and the kinds of run that take it.

These declarations are the keywords of `orch.function`, `orch.run_script` and `orch.run_command`, the flags of
`orch run`, `orch shell` and `orch serve`, and the tables of the Python reference. A setting's class says which kinds of
run know the setting, and `About.not_for` names the kinds that reject it all the same.

The CLI reads the annotations when it starts, so they are not postponed, and types that are slow to import are quoted.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import timedelta
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING, Annotated, Any, Literal, NamedTuple, TypedDict

if TYPE_CHECKING:
    from orch.model.spec.python.builders import Device
    from orch.sdk.connection import Connection as Cluster  # users pass a `Cluster`, whose module imports this module
    from orch.sdk.jobs.handle import JobHandle

Duration = str | timedelta
Paths = Sequence[str | Path]
Block = Mapping[str, Any]
Blocks = Block | Sequence[Block]
Syntax = Literal["text", "integer", "number", "switch", "texts", "pairs", "exit codes"]
"""How a flag's value is read. The last three are repeatable."""
RunKind = Literal["script", "array", "shell", "endpoint", "kept worker"]
"""What a program is started as. `script` is a single run of a script or a command. A kept worker has `keep_warm`."""
_ONE_NODE = "each item runs on one node; start a run for each gang"


class About(NamedTuple):
    """The declaration of a setting: what it means, its flag, and which kinds of run take it."""

    help: str
    flag: str = ""
    """The flag's name and placeholder, such as `"memory size"`; empty for a setting without a flag."""
    syntax: Syntax = "text"
    not_for: tuple[RunKind, ...] = ()
    """The kinds of run on which the setting would have no effect, or a wrong effect."""
    array_advice: str = ""
    """Ends the error of an array that rejects the setting: the reason, or what to do instead."""
    help_for: Mapping[RunKind, str] = MappingProxyType({})
    """The help for a kind of run in which the setting has another meaning or default."""


class OwnSettings(TypedDict, total=False):
    """Code, data and environment."""

    name: Annotated[
        str | None,
        About(
            "Name of the run, which starts its job's ID. Default: the program's.",
            "name name",
            help_for={"endpoint": "Name of the endpoint, which is its job's ID and a part of its URL. Required."},
        ),
    ]
    pip: Annotated[
        Sequence[str],
        About("Requirement to install before the run starts.", "pip requirement", "texts"),
    ]
    requirements: Annotated[
        str | Path | Paths, About("Requirements file or environment.yml to install.", "requirements file", "texts")
    ]
    project: Annotated[
        str | Path | None,
        About("Directory of a uv, Poetry or setup.py project to install.", "project directory"),
    ]
    extras: Annotated[Sequence[str], About("Extra of the project to install.", "extra name", "texts")]
    groups: Annotated[Sequence[str], About("Dependency group of the project to install.", "group name", "texts")]
    python: Annotated[
        str | None, About("Python version, such as 3.12. Default: the project's, or the node's.", "python version")
    ]
    image: Annotated[str, About("Container image to run in. Default: the node's Python.", "image image")]
    working_dir: Annotated[
        str | Path | None,
        About("Directory to upload and to run in. Default: the current one, and none for a function."),
    ]
    include: Annotated[Paths, About("Path or glob to upload even if git ignores it.", "include path", "texts")]
    exclude: Annotated[Paths, About("Path or glob to omit from the upload.", "exclude path", "texts")]
    secrets: Annotated[
        Sequence[str] | Mapping[str, str],
        About("Variable of this shell that the run gets, and that the job does not show.", "secret name", "texts"),
    ]
    volumes: Annotated[
        Sequence[str], About("Host volume or CSI volume to mount; add :ro for read-only.", "volume name:/path", "texts")
    ]
    outputs: Annotated[
        Paths,
        About(
            "File or directory to download when the run ends.",
            "output path",
            "texts",
            not_for=("endpoint", "kept worker"),
        ),
    ]
    inputs: Annotated[
        Sequence[str],
        About("Named data to read in a directory, such as corpus:data or model@3:weights.", "input name:dir", "texts"),
    ]
    publish: Annotated[
        Sequence[str],
        About(
            "Directory that becomes the name's next version if the run succeeds. With name:dir:fresh, an attempt "
            "without a checkpoint gets no uploaded or earlier files there.",
            "publish name:dir",
            "texts",
            not_for=("shell", "endpoint", "kept worker"),
        ),
    ]
    checkpoint: Annotated[
        str | Path | None,
        About(
            "Directory that the next attempt finds. Default: $ORCH_CHECKPOINT_DIR.",
            "checkpoint directory",
            not_for=("endpoint", "kept worker"),
        ),
    ]
    resume: Annotated[
        "str | JobHandle | None",
        About(
            "Earlier run whose checkpoint this run starts from.",
            "resume job",
            not_for=("endpoint", "array", "kept worker"),
            array_advice="`orch job retry` or retry_failed() continues an array",
        ),
    ]
    generation: Annotated[
        str | None,
        About(
            "With resume: the generation to start from, as `orch job generations` lists it.",
            "generation id",
            not_for=("endpoint", "kept worker"),
        ),
    ]
    retries: Annotated[
        int,
        About(
            "Number of times to restart a script, a call or an item that fails.",
            "retries n",
            "integer",
            not_for=("shell",),
            help_for={
                "endpoint": "Number of times to restart a replica's program in place, before a new replica takes over."
            },
        ),
    ]
    time_limit: Annotated[
        Duration | None,
        About(
            "Stop the script or worker after this duration, such as 2h or 3d.",
            "time-limit duration",
            not_for=("endpoint",),
            help_for={"shell": "End the shell after this duration. Default: 4h, or the namespace's, if shorter."},
        ),
    ]
    disk: Annotated[
        int | str | None,
        About("The run's share of a node's disk when it runs low, such as 50GiB. Default: 300MiB.", "disk size"),
    ]
    nodes: Annotated[
        int | None,
        About(
            "Run as a gang on this many nodes. Resources are for each node.",
            "nodes n",
            "integer",
            not_for=("endpoint", "array", "kept worker"),
            array_advice=_ONE_NODE,
        ),
    ]
    gpu_model: Annotated[str | None, About("Words of the GPUs' model or vendor, such as H100.", "gpu-model model")]
    tpus: Annotated[int | None, About("TPU chips.", "tpus n", "integer")]
    fpgas: Annotated[int | None, About("FPGAs.", "fpgas n", "integer")]
    ray: Annotated[
        bool,
        About(
            "Start a private Ray cluster on the job's nodes, which ray.init() joins.",
            "ray",
            "switch",
            not_for=("endpoint", "array", "kept worker"),
            array_advice="the items would share a Ray cluster; start a run for each program",
        ),
    ]
    ports: Annotated[
        Sequence[int | str],
        About(
            "Port to forward to this machine: a number, or a label for $NOMAD_PORT_label.",
            "port port",
            "texts",
            not_for=("endpoint", "array"),
            array_advice="a port leads to one program; start that program as a run of its own",
        ),
    ]
    network: Annotated[
        str,
        About(
            "host, or bridge for a network of the run's own, in which any port is free.",
            "network mode",
            help_for={"endpoint": "bridge, the default, for a closed network of each replica's own, or host."},
        ),
    ]
    cluster: Annotated[
        "Cluster | None", About("Cluster to run on. Default: that of `orch.connect` or the environment.")
    ]


class JobSettings(TypedDict, total=False):
    """Passed to `orch.Job`."""

    namespace: Annotated[str | None, About("Namespace of the run's job. Default: the connection's.")]
    priority: Annotated[int | None, About("Priority of the run's job, from 1 to 100.", "priority n", "integer")]
    node_pool: Annotated[str | None, About("Node pool to run in.", "node-pool name")]
    datacenters: Annotated[Sequence[str], About("Datacenters to run in. Default: all.")]
    regions: Annotated[
        Sequence[str] | None,
        About("Regions that may run the job, in order of preference.", not_for=("endpoint", "kept worker")),
    ]
    after: Annotated[
        "JobHandle | Sequence[str | JobHandle] | None", About("Job that must succeed first.", "after job", "texts")
    ]
    notify: Annotated[
        Sequence[str] | None, About("Webhook to notify, such as team or team:failed.", "notify name", "texts")
    ]
    meta: Annotated[Mapping[str, str | float], About("Metadata of the run's job.", "meta key=value", "pairs")]
    gang_within: Annotated[
        str | None,
        About(
            "Node attribute that all nodes of a gang must share, such as meta.rack.",
            "gang-within attribute",
            not_for=("endpoint", "array", "kept worker"),
            array_advice=_ONE_NODE,
        ),
    ]
    restore_own_files: Annotated[
        bool | None,
        About(
            "Give each node of a gang only the checkpoint files that its rank wrote.",
            "restore-own-files",
            "switch",
            not_for=("shell", "endpoint", "array", "kept worker"),
            array_advice=_ONE_NODE,
        ),
    ]
    stall_timeout: Annotated[
        Duration | None,
        About(
            "Save the stacks and use a retry when all ranks have been quiet for this long, such as 10m.",
            "stall-timeout duration",
            not_for=("shell", "endpoint", "kept worker"),
        ),
    ]
    min_run_duration: Annotated[
        Duration | None,
        About(
            "Time for which the run is not preempted, such as 20m.", "min-run-duration duration", not_for=("endpoint",)
        ),
    ]
    # A shell takes no rule for exit codes, because the shell's exit code is not that of its task.
    fail_on_exit_codes: Annotated[
        Sequence[int] | None,
        About(
            "Exit code that fails the run without a retry.",
            "fail-on-exit-code code",
            "exit codes",
            not_for=("shell", "endpoint"),
        ),
    ]
    requeue_on_exit_codes: Annotated[
        Sequence[int] | None,
        About(
            "Exit code that queues the run again without using a retry.",
            "requeue-on-exit-code code",
            "exit codes",
            not_for=("shell", "endpoint", "array"),
            array_advice="use retries to run a failed item again",
        ),
    ]
    requeue_at_time_limit: Annotated[
        bool | None,
        About(
            "Queue the run again at its time limit, without using a retry.",
            "requeue-at-time-limit",
            "switch",
            not_for=("shell", "endpoint", "array"),
            array_advice="use timeout with retries to continue a long item from its checkpoint",
        ),
    ]
    yield_to_endpoints: Annotated[
        bool | None,
        About(
            "Let an endpoint that lacks room preempt the run, which resumes later.",
            "yield-to-endpoints",
            "switch",
            not_for=("shell", "endpoint"),
        ),
    ]


class TaskSettings(TypedDict, total=False):
    """Passed to `orch.Task`, for each worker or node."""

    cpus: Annotated[float | None, About("CPUs: whole cores, or a fraction.", "cpus n", "number")]
    cpu: Annotated[
        int | None, About("CPU share in MHz. Default without `cpus` and `cores`: 500, or the GPUs' share of the host.")
    ]
    cores: Annotated[int | None, About("Whole cores to reserve.")]
    gpus: Annotated[float | None, About("GPUs: whole GPUs, or a share of one such as 0.5.", "gpus n", "number")]
    gpu_memory: Annotated[str | None, About("Share of one GPU by its memory, such as 12GiB.")]
    idle_gpu: Annotated[Block | None, About('Fail the run if its GPUs stay idle: `{"below": 5, "after": "1h"}`.')]
    memory: Annotated[
        int | str | None,
        About("Memory, such as 8GiB. Default: 1GiB, 4GiB with -ray, or the GPUs' share of the host.", "memory size"),
    ]
    memory_max: Annotated[int | str | None, About("Memory limit, if the cluster allows oversubscription.")]
    devices: Annotated["Sequence[Device]", About("Devices to reserve.")]
    env: Annotated[
        Mapping[str, str | float] | None,
        About("Environment variable for the run.", "env name=value", "pairs"),
    ]
    kill_signal: Annotated[
        str | None, About("Signal that asks the run to stop. Default: SIGINT, or an image's.", "kill-signal signal")
    ]
    kill_timeout: Annotated[
        Duration | None, About("Time from that signal until the run is killed. Default: 5s.", "kill-timeout duration")
    ]
    # The job reference describes the task's other fields.
    action: Blocks | None
    affinity: Blocks | None
    artifact: Blocks | None
    constraint: Blocks | None
    consul: Block | None
    csi_plugin: Block | None
    dispatch_payload: Block | None
    kind: str | None
    leader: bool | None
    lifecycle: Block | None
    logs: Block | None
    orch: Block
    resources: Block | None
    restart: Block | None
    scaling: Blocks | None
    schedule: Block | None
    secret: Blocks | None
    service: Blocks | None
    shutdown_delay: Duration | None
    template: Blocks | None
    user: str | None
    vault: Block | None
    volume_mount: Blocks | None


class RunSettings(OwnSettings, JobSettings, TaskSettings, total=False):
    """The settings of every run."""


class ArraySettings(TypedDict, total=False):
    """The settings that make a script or a command an array."""

    array: Annotated[
        str | range | None,
        About("Run once for each index in $ORCH_ARRAY_INDEX, such as 0-99, 1,3,7 or 0-99:10.", "array range"),
    ]
    each: Annotated[
        str | Path | bytes | Iterable[str | Path] | None,
        About("Run once for each line of a file, which the item finds in $ORCH_ARRAY_LINE.", "each file"),
    ]
    max_parallel: Annotated[
        int | None,
        About(
            "Most items of an array that run at once. Resources are for each. Default: 100.",
            "max-parallel n",
            "integer",
        ),
    ]
    timeout: Annotated[
        float | Duration | None, About("Longest time for one attempt of an item, such as 10m.", "timeout duration")
    ]
    item_directories: Annotated[
        bool, About("Download each item's outputs to its own directory, item-INDEX.", "item-directories", "switch")
    ]
    reuse: Annotated[
        bool | None, About("Let an item find the files that earlier items have left on its worker.", "reuse", "switch")
    ]


class ProgramSettings(RunSettings, ArraySettings, total=False):
    """All settings of a script or a command."""

    root: Annotated[
        str | Path | None,
        About("Directory above the current one to upload, such as `..`. The program starts where you are.", "root dir"),
    ]


class CallSettings(RunSettings, total=False):
    """The settings of a function that leave its parameters as they are."""

    globals: Annotated[
        str | Mapping[str, str] | None,
        About("Whose values calls see in your modules' globals: `caller`, `node`, or a side for each name."),
    ]
    reuse: Annotated[bool | None, About("Keep a worker's process between calls, as `setup` does.")]
    keep_warm: Annotated[
        float | Duration | None,
        About("Let `submit` use one worker, which stays for this long after its last call; a number is in seconds."),
    ]
    timeout: Annotated[
        float | Duration | None, About("Longest time for one attempt of a call; a number is in seconds.")
    ]


class FunctionSettings(CallSettings, total=False):
    """All settings of a function."""

    setup: Annotated[
        Callable[[], Any] | None,
        About("Called once by each worker. A value other than None is each call's first argument."),
    ]


def described(settings: type) -> dict[str, About]:
    """The settings of a class above that have a description, by name."""
    hints = settings.__annotations__.items()
    return {name: hint.__metadata__[0] for name, hint in hints if hasattr(hint, "__metadata__")}


def rejected_by(kind: RunKind) -> dict[str, About]:
    """The settings of `RunSettings` that this kind of run does not take, by name."""
    return {name: about for name, about in described(RunSettings).items() if kind in about.not_for}
