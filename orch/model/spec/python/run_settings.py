"""The settings of a run, each with its type, its meaning, its flag and the kinds of run that take it.

These declarations are the keywords of `orch.function`, `orch.run_script` and `orch.run_command`, the flags of
`orch run`, `orch shell` and `orch serve`, and the tables of the Python reference. A setting's class says which kinds of
run know the setting, and `Setting.not_for` names the kinds that reject it all the same.

A setting that only fills a field of the job is declared with that field, and `field_settings.py` is generated from it.

The CLI reads the annotations when it starts, so they are not postponed, and types that are slow to import are quoted.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, TypedDict

from orch.model.jobs.setting import ONE_NODE, RunKind, Setting
from orch.model.spec.python.field_settings import JobFields, TaskFields

if TYPE_CHECKING:
    from orch.model.spec.python.builders import Device
    from orch.sdk.connection import Connection as Cluster  # users pass a `Cluster`, whose module imports this module
    from orch.sdk.jobs.handle import JobHandle

Duration = str | timedelta
Paths = Sequence[str | Path]


class OwnSettings(TypedDict, total=False):
    """Code, data and environment."""

    name: Annotated[
        str | None,
        Setting(
            "Name of the run, which starts its job's ID. Default: the program's.",
            "name name",
            help_for={"endpoint": "Name of the endpoint, which is its job's ID and a part of its URL. Required."},
            in_project="free",
        ),
    ]
    profile: Annotated[
        str | None,
        Setting(
            "Profile of [tool.orch] in pyproject.toml; none takes nothing from that file.",
            "profile name",
            in_project="never",
        ),
    ]
    pip: Annotated[
        Sequence[str],
        Setting(
            "Requirement to install before the run starts.",
            "pip requirement",
            "texts",
            section="Packages and variables",
            in_project="packages",
        ),
    ]
    requirements: Annotated[
        str | Path | Paths,
        Setting(
            "Requirements file or environment.yml to install.",
            "requirements file",
            "texts",
            section="Packages and variables",
            in_project="packages",
        ),
    ]
    project: Annotated[
        str | Path | None,
        Setting(
            "Directory of a uv, Poetry or setup.py project to install.",
            "project directory",
            section="Packages and variables",
            in_project="trusted",
        ),
    ]
    extras: Annotated[
        Sequence[str],
        Setting(
            "Extra of the project to install.",
            "extra name",
            "texts",
            section="Packages and variables",
            in_project="free",
        ),
    ]
    groups: Annotated[
        Sequence[str],
        Setting(
            "Dependency group of the project to install.",
            "group name",
            "texts",
            section="Packages and variables",
            in_project="free",
        ),
    ]
    python: Annotated[
        str | None,
        Setting(
            "Python version, such as 3.12. Default: the project's, or the node's.",
            "python version",
            section="Packages and variables",
            in_project="free",
        ),
    ]
    image: Annotated[
        str,
        Setting(
            "Container image to run in. Default: the node's Python.",
            "image image",
            section="Packages and variables",
            in_project="free",
        ),
    ]
    working_dir: Annotated[
        str | Path | None,
        Setting(
            "Directory to upload and to run in. Default: the current one, and none for a function.", in_project="upload"
        ),
    ]
    include: Annotated[
        Paths,
        Setting(
            "Path or glob to upload even if git ignores it, or a credential file to upload.",
            "include path",
            "texts",
            section="Files and data",
            in_project="upload",
        ),
    ]
    exclude: Annotated[
        Paths,
        Setting(
            "Path or glob to omit from the upload; without a slash, at any depth.",
            "exclude path",
            "texts",
            section="Files and data",
            in_project="free",
        ),
    ]
    env_file: Annotated[
        str | Path | Paths,
        Setting(
            "Dotenv file, such as .env, whose variables the run gets as secrets.",
            "env-file file",
            "texts",
            section="Packages and variables",
            in_project="env files",
        ),
    ]
    secrets: Annotated[
        Sequence[str] | Mapping[str, str],
        Setting(
            "Variable of this shell, of an env file or else of the team, which the job does not show.",
            "secret name",
            "texts",
            section="Packages and variables",
            in_project="trusted",
        ),
    ]
    volumes: Annotated[
        Sequence[str],
        Setting(
            "Host volume or CSI volume to mount; add :ro for read-only.",
            "volume name:/path",
            "texts",
            section="Files and data",
            in_project="trusted",
        ),
    ]
    outputs: Annotated[
        Paths,
        Setting(
            "File or directory to download when the run ends. Default: all that it writes is kept.",
            "output path",
            "texts",
            section="Files and data",
            not_for=("endpoint", "kept worker"),
            in_project="download",
        ),
    ]
    scratch: Annotated[
        Paths,
        Setting(
            "File or directory that the run writes but does not keep; '~/NAME' is in its home.",
            "scratch path",
            "texts",
            section="Files and data",
            not_for=("endpoint",),
            in_project="free",
        ),
    ]
    inputs: Annotated[
        Sequence[str],
        Setting(
            "Named data to read in a directory, such as corpus:data or model@3:weights.",
            "input name:dir",
            "texts",
            section="Files and data",
            in_project="trusted",
        ),
    ]
    publish: Annotated[
        Sequence[str],
        Setting(
            "Directory that becomes the name's next version if the run succeeds.",
            "publish name:dir",
            "texts",
            section="Files and data",
            not_for=("shell", "endpoint", "kept worker"),
            in_project="trusted",
        ),
    ]
    checkpoint: Annotated[
        str | Path | None,
        Setting(
            "Directory that the next attempt finds. Default: $ORCH_CHECKPOINT_DIR.",
            "checkpoint directory",
            section="Checkpoints, failures and stops",
            not_for=("endpoint", "kept worker"),
            in_project="free",
        ),
    ]
    resume: Annotated[
        "str | JobHandle | None",
        Setting(
            "Earlier run whose checkpoint this run starts from.",
            "resume job",
            section="Checkpoints, failures and stops",
            not_for=("endpoint", "array", "kept worker"),
            array_advice="`orch job retry` or retry_failed() continues an array",
            in_project="never",
        ),
    ]
    generation: Annotated[
        str | None,
        Setting(
            "With resume: the generation to start from, as `orch job generations` lists it.",
            "generation id",
            section="Checkpoints, failures and stops",
            not_for=("endpoint", "kept worker"),
            in_project="never",
        ),
    ]
    retries: Annotated[
        int,
        Setting(
            "Number of times to restart a script, a call or an item that fails.",
            "retries n",
            "integer",
            section="Checkpoints, failures and stops",
            not_for=("shell",),
            help_for={
                "endpoint": "Number of times to restart a replica's program in place, before a new replica takes over."
            },
            in_project="free",
        ),
    ]
    time_limit: Annotated[
        Duration | None,
        Setting(
            "Stop the script or worker after this duration, such as 2h or 3d.",
            "time-limit duration",
            section="Resources",
            not_for=("endpoint",),
            help_for={"shell": "End the shell after this duration. Default: 4h, or the namespace's, if shorter."},
            in_project="free",
        ),
    ]
    disk: Annotated[
        int | str | None,
        Setting(
            "The run's share of a node's disk when it runs low, such as 50GiB. Default: 300MiB.",
            "disk size",
            section="Resources",
            in_project="free",
        ),
    ]
    nodes: Annotated[
        int | None,
        Setting(
            "Run as a gang on this many nodes. Resources are for each node.",
            "nodes n",
            "integer",
            section="Several nodes",
            not_for=("endpoint", "array", "kept worker"),
            array_advice=ONE_NODE,
            in_project="free",
        ),
    ]
    gpu_model: Annotated[
        str | None,
        Setting(
            "Words of the GPUs' model or vendor, such as H100; A100,H100 takes either.",
            "gpu-model model",
            section="Resources",
            in_project="free",
        ),
    ]
    constraints: Annotated[
        Sequence[str],
        Setting(
            "Hosts to choose or avoid, such as host=gpu-1,gpu-2 or host!=gpu-3 or meta.rack=r1.",
            "constraint rule",
            "texts",
            section="Resources",
            in_project="free",
        ),
    ]
    tpus: Annotated[int | None, Setting("TPU chips.", "tpus n", "integer", section="Resources", in_project="free")]
    fpgas: Annotated[int | None, Setting("FPGAs.", "fpgas n", "integer", section="Resources", in_project="free")]
    ray: Annotated[
        bool,
        Setting(
            "Start a private Ray cluster on the job's nodes, which ray.init() joins.",
            "ray",
            "switch",
            section="Several nodes",
            not_for=("endpoint", "array", "kept worker"),
            array_advice="the items would share a Ray cluster; start a run for each program",
            in_project="free",
        ),
    ]
    ports: Annotated[
        Sequence[int | str],
        Setting(
            "Port to forward to this machine: a number, or a label for $NOMAD_PORT_label.",
            "port port",
            "texts",
            not_for=("endpoint", "array"),
            array_advice="a port leads to one program; start that program as a run of its own",
            in_project="trusted",
        ),
    ]
    network: Annotated[
        str,
        Setting(
            "host, or bridge for a network of the run's own: any port is free, and only declared ports are open.",
            "network mode",
            help_for={"endpoint": "bridge, the default, for a closed network of each replica's own, or host."},
            in_project="trusted",
        ),
    ]
    cluster: Annotated[
        "Cluster | None",
        Setting("Cluster to run on. Default: that of `orch.connect` or the environment.", in_project="never"),
    ]


class TaskSettings(TaskFields, total=False):
    """Passed to `orch.Task`, for each worker or node."""

    cpus: Annotated[
        float | None,
        Setting("CPUs: whole cores, or a fraction.", "cpus n", "number", section="Resources", in_project="free"),
    ]
    cpu: Annotated[
        int | None,
        Setting(
            "CPU share in MHz. Default without `cpus` and `cores`: 500, or the GPUs' share of the host.",
            in_project="free",
        ),
    ]
    cores: Annotated[int | None, Setting("Whole cores to reserve.", in_project="free")]
    memory: Annotated[
        int | str | None,
        Setting(
            "Memory, such as 8GiB. Default: 1GiB, 4GiB with -ray, or the GPUs' share of the host.",
            "memory size",
            section="Resources",
            in_project="free",
        ),
    ]
    memory_max: Annotated[
        int | str | None, Setting("Memory limit, if the cluster allows oversubscription.", in_project="free")
    ]
    devices: Annotated["Sequence[Device]", Setting("Devices to reserve.", in_project="never")]


class RunSettings(OwnSettings, JobFields, TaskSettings, total=False):
    """The settings of every run."""


class ArraySettings(TypedDict, total=False):
    """The settings that make a script or a command an array."""

    array: Annotated[
        str | range | None,
        Setting(
            "Run once for each index in $ORCH_ARRAY_INDEX, such as 0-99, 1,3,7 or 0-99:10.",
            "array range",
            section="Arrays",
            in_project="free",
        ),
    ]
    each: Annotated[
        str | Path | bytes | Iterable[str | Path] | None,
        Setting(
            "Run once for each line of a file, or record of a .csv or .tsv file, which is in $ORCH_ARRAY_LINE.",
            "each file",
            section="Arrays",
            in_project="upload",
        ),
    ]
    max_parallel: Annotated[
        int | None,
        Setting(
            "Most items of an array that run at once. Resources are for each. Default: 100.",
            "max-parallel n",
            "integer",
            section="Arrays",
            in_project="free",
        ),
    ]
    timeout: Annotated[
        float | Duration | None,
        Setting(
            "Longest time for one attempt of an item, such as 10m.",
            "timeout duration",
            section="Arrays",
            in_project="free",
        ),
    ]
    item_directories: Annotated[
        bool,
        Setting(
            "Download each item's outputs to its own directory, item-INDEX.",
            "item-directories",
            "switch",
            section="Arrays",
            in_project="free",
        ),
    ]
    reuse: Annotated[
        bool | None,
        Setting(
            "Let an item find the files that earlier items have left on its worker.",
            "reuse",
            "switch",
            section="Arrays",
            in_project="free",
        ),
    ]


class ProgramSettings(RunSettings, ArraySettings, total=False):
    """All settings of a script or a command."""

    root: Annotated[
        str | Path | None,
        Setting(
            "Directory above the current one to upload, such as `..`. The program starts where you are.",
            "root dir",
            section="Files and data",
            in_project="upload",
        ),
    ]
    keep_on_failure: Annotated[
        Duration | None,
        Setting(
            "Hold the run for this long after its last attempt has failed, such as 30m, so that you can enter it.",
            "keep-on-failure duration",
            section="Checkpoints, failures and stops",
            not_for=("shell", "endpoint", "array", "kept worker"),
            array_advice="a worker continues after a failed item; start that item as a run of its own",
            in_project="free",
        ),
    ]
    cron: Annotated[
        str | None,
        Setting(
            "Launch the run on this schedule, such as '0 2 * * *'. Needs a name; the same name replaces the schedule.",
            "cron expression",
            in_project="never",
        ),
    ]
    time_zone: Annotated[
        str | None,
        Setting("Time zone of cron, such as Europe/Berlin. Default: UTC.", "time-zone zone", in_project="never"),
    ]
    slurm_ignore: Annotated[
        Sequence[str],
        Setting(
            "Directive or command that a Slurm script runs without, such as exclusive or module; all: read no #SBATCH.",
            "slurm-ignore name",
            "texts",
            in_project="never",
        ),
    ]


class CallSettings(RunSettings, total=False):
    """The settings of a function that leave its parameters as they are."""

    globals: Annotated[
        str | Mapping[str, str] | None,
        Setting(
            "Whose values calls see in your modules' globals: `caller`, `node`, or a side for each name.",
            in_project="trusted",
        ),
    ]
    reuse: Annotated[bool | None, Setting("Keep a worker's process between calls, as `setup` does.", in_project="free")]
    keep_warm: Annotated[
        float | Duration | None,
        Setting(
            "Let `submit` use one worker, which stays for this long after its last call; a number is in seconds.",
            in_project="free",
        ),
    ]
    timeout: Annotated[
        float | Duration | None,
        Setting("Longest time for one attempt of a call; a number is in seconds.", in_project="free"),
    ]


class FunctionSettings(CallSettings, total=False):
    """All settings of a function."""

    setup: Annotated[
        Callable[[], Any] | None,
        Setting(
            "Called once by each worker. A value other than None is each call's first argument.", in_project="never"
        ),
    ]


def described(settings: type) -> dict[str, Setting]:
    """The settings of a class above that have a description, by name."""
    hints = settings.__annotations__.items()
    return {name: hint.__metadata__[0] for name, hint in hints if hasattr(hint, "__metadata__")}


def rejected_by(kind: RunKind) -> dict[str, Setting]:
    """The settings of `ProgramSettings` that this kind of run does not take, by name."""
    return {name: about for name, about in described(ProgramSettings).items() if kind in about.not_for}
