"""Jobs in Python: what a job file says, with completion and checks in an editor. `orch` has all of these names too.

    import orch

    web = orch.Job(
        "web",
        orch.Group(
            "front",
            orch.Task("server", orch.docker("nginx:1.27", ports=["http"]), cpu=500, memory=256),
            count=3,
            ports=[orch.Port("http", to=80)],
            services=[orch.Service("web", port="http", checks=[orch.HTTPCheck("/")])],
        ),
    )
    print(web.to_hcl())
    orch.submit(web)

Every block also takes all its other settings by their names in a job file, inner blocks as dictionaries:
`Task(..., kill_timeout="30s", restart={"attempts": 3})`. A dictionary gives its block's label as `name`, or as `label`
for a port and `value` for a spread's target. Durations are strings such as `"1h30m"` or `timedelta`s. CPU is in MHz,
memory and disk in MiB.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import TYPE_CHECKING, Any, ClassVar, Final, Unpack, final

from orch.model.spec.faults import Faults
from orch.model.spec.python.builder_keywords import GroupKeywords, JobKeywords, TaskKeywords
from orch.model.spec.read_json import read_block
from orch.model.spec.schema import SCHEMA, BlockType, Field
from orch.model.util.sizes import MHZ_PER_CPU, parse_mib

if TYPE_CHECKING:  # building a job imports neither the job model nor HCL, which take longer than a small run
    from orch.model.jobs import job as model
    from orch.model.spec.intake.settings import ServerSettings

Duration = str | timedelta


class Block(dict[str, Any]):
    """A built block, in the API's JSON form."""

    kind: ClassVar[str] = ""
    """The block's type name in the schema; empty if the block is accepted in place of any type."""


def names_of(given: Any) -> Any:
    """A list of names from one or more names or submitted jobs."""
    if given is None:
        return None
    return [getattr(one, "id", one) for one in (given if isinstance(given, list | tuple) else [given])]


def _dependencies(given: Any) -> Any:
    """The IDs of the jobs in `after`. Raises: TypeError for a kept worker's call, whose failure fails no job."""
    for one in given if isinstance(given, list | tuple) else [given]:
        if getattr(one, "position", None) is not None:
            raise TypeError(
                f"after takes jobs, and call {one.position} with keep_warm shares job {one.id!r} with other calls: "
                "wait for the call's result() first, or submit that call with keep_warm=None"
            )
    return names_of(given)


@final
class Job:
    """A job: groups of tasks under one name, as it was written, without any defaults.

    A task outside a group becomes a group of its own.
    type: `service` runs until stopped, `batch` until done; `system` and `sysbatch` are the same on every node.
    cron: run at these times only, such as `"0 3 * * *"` or `"@daily"`; time_zone is `UTC` unless given.
    after: jobs that must succeed first, as IDs or as the handles that `submit` returns.

    Each field of the job's `orch` block is a keyword too, such as `nodes=4`; the job file reference describes them.
    """

    def __init__(
        self,
        name: str,
        *groups: Group | Task,
        type: str = "service",
        datacenters: Sequence[str] = ("*",),
        cron: str | Sequence[str] | None = None,
        time_zone: str | None = None,
        **more: Unpack[JobKeywords],
    ) -> None:
        values: dict[str, Any] = {**more}
        values["after"] = _dependencies(values.get("after"))
        values["regions"] = names_of(values.get("regions"))
        values["notify"] = names_of(values.get("notify"))
        if cron is not None:
            crons = [cron] if isinstance(cron, str) else list(cron)
            values["periodic"] = {"crons": crons, "time_zone": time_zone, **(values.get("periodic") or {})}
        group = [Group(one["Name"], one) if isinstance(one, Task) else one for one in groups]
        values = {"id": name, "type": type, "datacenters": datacenters, "group": group, **values}
        self._block = _block("Job", _with_orch_block("Job", values))

    def to_json(self) -> dict[str, Any]:
        """The job as the HTTP API accepts it: `{"Job": ...}`."""
        return {"Job": json.loads(json.dumps(self._block))}

    def to_hcl(self) -> str:
        """The job as an HCL job file."""
        from orch.model.spec.files.to_hcl import to_hcl

        return to_hcl(self._block)

    def checked(self, settings: ServerSettings | None = None) -> model.Job:
        """Validate the job and return it with defaults applied. Raises: JobFileError, which lists every error."""
        from orch.model.spec.intake.settings import ANY_CLUSTER
        from orch.model.spec.load import valid_job

        return valid_job(self.to_json()["Job"], self._block["ID"], settings or ANY_CLUSTER)

    def __repr__(self) -> str:
        return self.to_hcl()


class Group(Block):
    """Tasks that run together on one node, `count` times.

    network_mode: `host` (the default), `bridge`, `none` or `cni/NAME`.
    """

    kind = "TaskGroup"

    def __init__(
        self,
        name: str,
        *tasks: Task,
        count: int = 1,
        ports: Sequence[Port] = (),
        network_mode: str | None = None,
        services: Sequence[Service] = (),
        **more: Unpack[GroupKeywords],
    ) -> None:
        if ports or network_mode:
            more["network"] = {"mode": network_mode, "port": ports}
        values = {"count": count, "task": tasks, "service": services, **more}
        super().__init__(_block("TaskGroup", _with_orch_block("TaskGroup", values), name))


class Task(Block):
    """One program; `run` is how, such as `docker("redis:7")`.

    cpus: whole CPUs, reserved as `cores`; a fraction is a share of 2,000 MHz for each CPU. cpu: a share in MHz.
    gpus: whole GPUs, or a share of one if below 1. gpu_memory: a share of one GPU, such as `"12GiB"`.
    memory: MiB, or a size such as `"4GiB"`. The task may use up to memory_max if the cluster allows oversubscription.
    idle_gpu: fail the task if its GPUs stay idle, such as `{"below": 5, "after": "1h"}`.
    """

    kind = "Task"

    def __init__(
        self,
        name: str,
        run: Driver,
        *,
        cpu: int | None = None,
        cores: int | None = None,
        cpus: float | None = None,
        memory: int | str | None = None,
        memory_max: int | str | None = None,
        devices: Sequence[Device] = (),
        **more: Unpack[TaskKeywords],
    ) -> None:
        if not isinstance(run, Driver):
            raise TypeError(f'a task needs a driver, such as orch.docker("redis:7"), not {shown(run)}')
        if cpus is not None:
            if cpu is not None or cores is not None:
                raise TypeError("give a task only one of cpus, cpu (MHz) and cores")
            cpu, cores = _cpu_or_cores(cpus)
        sizes = {"memory": to_mib("memory", memory), "memory_max": to_mib("memory_max", memory_max)}
        asked = {"cpu": cpu, "cores": cores, **sizes, "device": devices or None}
        if any(value is not None for value in asked.values()):
            more["resources"] = {**asked, **(more.get("resources") or {})}
        values = {**run, **more}
        values["gpus"] = values.get("gpus") or None  # a program's `gpus=0` must give the job of a program without GPUs
        values["gpu_memory"] = values.get("gpu_memory") or None
        super().__init__(_block("Task", _with_orch_block("Task", values), name))


def _cpu_or_cores(cpus: float) -> tuple[int | None, int | None]:
    if isinstance(cpus, bool) or not isinstance(cpus, int | float) or not 0 < cpus < 2**16:
        raise TypeError(f"cpus is a positive number such as 2 or 0.5, not {shown(cpus)}")
    return (None, int(cpus)) if cpus == int(cpus) else (max(round(cpus * MHZ_PER_CPU), 1), None)


def to_mib(name: str, size: int | str | None) -> int | None:
    try:
        return parse_mib(size) if isinstance(size, str) else size
    except ValueError as error:
        raise TypeError(f"{name}: {error}") from None


class Port(Block):
    """A host port, assigned dynamically unless `static` is set. `to` is the port inside the container."""

    kind = "Port"

    def __init__(self, label: str, *, to: int = 0, static: int = 0, **more: Any) -> None:
        super().__init__(_block("Port", {"to": to, "static": static, **more}, label))


class Service(Block):
    """An entry in the service catalog. port: the label of a port."""

    kind = "Service"

    def __init__(
        self,
        name: str,
        *,
        port: str,
        checks: Sequence[Check] = (),
        tags: Sequence[str] = (),
        provider: str = "nomad",
        **more: Any,
    ) -> None:
        values = {"name": name, "port": port, "check": checks, "tags": tags, "provider": provider}
        super().__init__(_block("Service", {**values, **more}))


class Check(Block):
    """A health check of a service. type: `http`, `tcp`, `grpc` or `script`."""

    kind = "ServiceCheck"

    def __init__(self, type: str, *, interval: Duration = "10s", timeout: Duration = "2s", **more: Any) -> None:
        super().__init__(_block("ServiceCheck", {"type": type, "interval": interval, "timeout": timeout, **more}))


class HTTPCheck(Check):
    """An HTTP health check. The service is healthy while a request for this path succeeds."""

    def __init__(self, path: str = "/", *, interval: Duration = "10s", timeout: Duration = "2s", **more: Any) -> None:
        super().__init__("http", interval=interval, timeout=timeout, path=path, **more)


class TCPCheck(Check):
    """A TCP health check. The service is healthy while its port accepts connections."""

    def __init__(self, *, interval: Duration = "10s", timeout: Duration = "2s", **more: Any) -> None:
        super().__init__("tcp", interval=interval, timeout=timeout, **more)


class Template(Block):
    """A file rendered from a template before the task starts."""

    kind = "Template"

    def __init__(
        self, data: str, destination: str, *, env: bool = False, change_mode: str = "restart", **more: Any
    ) -> None:
        values = {"data": data, "destination": destination, "env": env, "change_mode": change_mode}
        super().__init__(_block("Template", {**values, **more}))


class Artifact(Block):
    """A file, archive or repository to download before the task starts. checksum: such as `"sha256:ab12..."`."""

    kind = "Artifact"

    def __init__(self, source: str, destination: str = "local/", *, checksum: str | None = None, **more: Any) -> None:
        if source.startswith(("./", "../", "/")):
            raise TypeError(f"nodes download an artifact, so {source!r} must be a URL; `orch run` uploads local files")
        if checksum is not None:
            more["options"] = {**more.get("options", {}), "checksum": checksum}
        super().__init__(_block("Artifact", {"source": source, "destination": destination, **more}))


class Device(Block):
    """Devices to reserve for the task: `vendor/type/model`, `type`, or `vendor/type`."""

    kind = "RequestedDevice"

    def __init__(self, name: str = "nvidia/gpu", count: int = 1, **more: Any) -> None:
        super().__init__(_block("RequestedDevice", {"count": count, **more}, name))


class Constraint(Block):
    """A requirement that a node must meet: `Constraint("${attr.kernel.name}", "=", "linux")`."""

    kind = "Constraint"

    def __init__(self, attribute: str, operator: str = "=", value: str = "") -> None:
        super().__init__(_block("Constraint", {"attribute": attribute, "operator": operator, "value": value}))


# --- drivers ----------------------------------------------------------------------------------------------------


class Driver(Block):
    """Any task driver, by name, with its `config`."""

    def __init__(self, name: str, **config: Any) -> None:
        super().__init__(driver=name, config=config)


def docker(image: str, *, command: str | None = None, args: Sequence[str] = (), **config: Any) -> Driver:
    """A container from an image, such as `"redis:7"`. `ports` lists the labels of the ports to publish."""
    return Driver("docker", image=image, **_program(command, args), **config)


def exec(command: str, *args: str, **config: Any) -> Driver:
    """An isolated process."""
    return Driver("exec", **_program(command, args), **config)


def raw_exec(command: str, *args: str, **config: Any) -> Driver:
    """A process without isolation, on nodes that enable raw_exec."""
    return Driver("raw_exec", **_program(command, args), **config)


def _program(command: str | None, args: Sequence[str]) -> dict[str, str | list[str]]:
    return {**({"command": command} if command else {}), **({"args": list(args)} if args else {})}


# --- schema-driven construction ---------------------------------------------------------------------------------


def orch_keywords(kind: str) -> Mapping[str, Field]:
    """The fields of a block's `orch` block, which its builder takes as keywords."""
    field = SCHEMA[kind].by_hcl.get("orch")
    return {} if field is None else SCHEMA[field.item].by_hcl


def _with_orch_block(kind: str, values: Mapping[str, Any]) -> dict[str, Any]:
    """The values, with the keywords that are fields of the `orch` block moved into that block."""
    keywords = orch_keywords(kind)
    others = {name: value for name, value in values.items() if name not in keywords}
    options = {name: value for name, value in values.items() if name in keywords and value is not None}
    if options:
        others["orch"] = options | dict(others.get("orch") or {})
    return others


_WORDS: Final = {
    "TaskGroup": "a group",
    "ServiceCheck": "a check",
    "RequestedDevice": "a device",
    "Resources": "a task",
    "OrchJob": "a job",
    "OrchTask": "a task",
    "OrchIdleGPU": "idle_gpu",
}
_ARGUMENTS: Final = {
    kind: (*(builder.__init__.__kwdefaults__ or ()), *orch_keywords(kind))
    for kind, builder in (("Job", Job), ("TaskGroup", Group), ("Task", Task), ("Service", Service))
}
"""The constructors' optional arguments, which are suggested besides the job file's attribute and block names."""


def _block(kind: str, values: Mapping[str, object], label: str | None = None) -> Block:
    """A block from settings under their job file names. None counts as absent."""
    table = SCHEMA[kind]
    block = Block()
    if label is not None and table.label is not None:
        block[table.label.json] = label
    for name, value in values.items():
        field = table.by_hcl.get(name)
        if field is None:
            from orch.model.lang.hcl.suggest import did_you_mean

            raise TypeError(
                f'{_named(kind)} has no setting "{name}".'
                f"{did_you_mean(name, (*_ARGUMENTS.get(kind, ()), *table.by_hcl))}"
            )
        if value is None or value == ():
            continue
        block[field.json] = _value(field, value)
        if not field.is_block:
            _check_type(table, field, block[field.json])
    if kind == "NetworkResource":
        ports = block.pop("DynamicPorts", [])
        block["ReservedPorts"] = [one for one in ports if one.get("Value")]
        block["DynamicPorts"] = [one for one in ports if not one.get("Value")]
    return block


def _named(kind: str) -> str:
    return _WORDS.get(kind, f"a {kind.lower()}")


def _check_type(table: BlockType, field: Field, value: Any) -> None:
    """Raise TypeError if the value has the wrong type for the field, so the traceback shows the line that passed it."""
    found = Faults()
    read_block(table, {field.json: value}, into=found)
    if faults := found.freeze():
        raise TypeError(f"{field.hcl} of {_named(table.name)}: {faults[0].text}")


def _value(field: Field, value: Any) -> Any:
    if isinstance(value, timedelta):
        return (value // timedelta(microseconds=1)) * 1000
    if field.item == "duration" and isinstance(value, int | float) and value:
        raise TypeError(f'{field.hcl} is a time with its unit, such as "{value}s" or timedelta(seconds={value})')
    if field.shape == "map" and field.item == "text" and isinstance(value, Mapping):
        return {str(name): one if isinstance(one, str) else json.dumps(one) for name, one in value.items()}
    if not field.is_block:
        return list(value) if field.shape == "list" and not isinstance(value, str) else value
    if field.shape == "map":
        return {
            name: _inner(field, {**one, "Name": name} if isinstance(one, Block) else one) for name, one in value.items()
        }
    if field.shape == "list":
        return [_inner(field, one) for one in ([value] if isinstance(value, Mapping) else value)]
    return _inner(field, value)


def _inner(field: Field, value: Any) -> Block:
    if isinstance(value, Block) and value.kind in ("", field.item):
        return value
    if isinstance(value, Block) or not isinstance(value, Mapping):
        raise TypeError(f"here {_named(field.item)} is expected, not {shown(value)}")
    return _block_of_dict(field.item, value)


def _block_of_dict(kind: str, values: Mapping[str, object]) -> Block:
    """A block from a dict. The label that a job file would give the block is the dict's `name`, `label` or `value`."""
    label_field = SCHEMA[kind].label
    if label_field is None:
        return _block(kind, values)
    settings = dict(values)
    key = label_field.json.lower()
    label = settings.pop(key, None)
    if label is not None and not isinstance(label, str):
        raise TypeError(f"{key} of {_named(kind)}: text is expected, not {shown(label)}")
    return _block(kind, settings, label)


def shown(value: Any) -> str:
    """An unexpected value, for an error message."""
    return _named(value.kind) if isinstance(value, Block) and value.kind else f"{value!r:.60}"
