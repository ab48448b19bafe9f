"""Converts a canonical job, as the client library sends it, to the `Job` that servers store.

The conversion translates or drops obsolete fields, fills in names that depend on a block's position, and treats empty
maps and lists as absent, so that the difference does not create a new job version.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

from orch.model.jobs.job import Job
from orch.model.jobs.service import Identity
from orch.model.spec.intake.superseded import translated
from orch.model.spec.schema import SCHEMA, WORDS
from orch.model.values import DEFAULT_NAMESPACE, json_name

Json = dict[str, Any]

DEFAULT_AUDIENCE: Final = "nomadproject.io"
DEFAULT_IDENTITY: Final = "default"
_OF_THE_SERVER: Final = (
    *("ParentID", "Dispatched", "DispatchIdempotencyToken"),
    *(json_name(name) for name, one in Job.ABOUT.items() if one.is_bookkeeping),
)
"""Server-managed fields, which are ignored when a client submits a job that it has read."""


def to_job(canonical: Json) -> Job:
    """The job in the form that servers store."""
    return Job.trusted(_job(canonical))


def _each(blocks: Sequence[Json] | None, change: Callable[[Json], Json]) -> list[Json] | None:
    """Apply `change` to every block; null stays null."""
    return None if blocks is None else list(map(change, blocks))


def _without_empty(block: Json, fields: Iterable[str]) -> Json:
    """Replace empty lists and maps in `fields` with null."""
    return {**block, **{name: None for name in fields if not block[name]}}


def _job(job: Json) -> Json:
    update, parameterized = job["Update"], job["ParameterizedJob"]
    if update is not None:  # the groups have inherited the other fields
        kept = ("Stagger", "MaxParallel") if update["MaxParallel"] > 0 else ()
        update = {name: update[name] for name in kept}
    if parameterized is not None:
        parameterized = {**parameterized, "Payload": parameterized["Payload"] or "optional"}
    return {
        **_without_empty(job, ("Meta",)),
        **dict.fromkeys(_OF_THE_SERVER),
        "Namespace": job["Namespace"] or DEFAULT_NAMESPACE,
        "Datacenters": job["Datacenters"] or ["*"],
        "Update": update,
        "ParameterizedJob": parameterized,
        "UI": job["UI"] and _ui(job["UI"]),
        "TaskGroups": _each(job["TaskGroups"], lambda group: _group(group, job)),
        "Orch": _options(job.get("Orch")),
    }


def _options(options: Json | None) -> Json | None:
    """The `orch` block without its empty fields; a block that sets nothing is the same as no block."""
    return {name: value for name, value in (options or {}).items() if value or value == {}} or None


def _ui(ui: Json) -> Json:
    links = _each(ui["Links"], lambda link: {"Label": link["Label"], "Url": link["URL"]})
    return {**ui, "Links": links}


def _group(group: Json, job: Json) -> Json:
    scaling = group["Scaling"]
    return {
        **_without_empty(translated(group, "TaskGroup"), ("Meta",)),
        "Networks": _each(group["Networks"], _network),
        "Volumes": _volumes(group["Volumes"]),
        "Scaling": scaling and _scaling(scaling, job, {"Group": group["Name"]}),
        "Services": _each(group["Services"], lambda service: _service(service, job, None)),
        "Tasks": _each(group["Tasks"], lambda task: _task(task, group, job)),
        "Orch": _options(group.get("Orch")),
    }


def _volumes(volumes: Json | None) -> Json | None:
    """Drop the volumes of an unknown type, which `validate/unsupported.py` reports."""
    if not volumes:
        return volumes
    return {name: volume for name, volume in volumes.items() if volume["Type"] in WORDS["VolumeRequest.Type"]}


def _scaling(scaling: Json, job: Json, place: Json) -> Json:
    target = {"Namespace": job["Namespace"], "Job": job["ID"], **place}
    enabled = True if scaling["Enabled"] is None else scaling["Enabled"]
    return {
        **scaling,
        "Type": scaling["Type"] or "horizontal",
        "Enabled": enabled,
        "Max": -1 if scaling["Max"] is None else scaling["Max"],
        "Target": target,
    }


def _network(network: Json) -> Json:
    def port(port: Json) -> Json:
        return {**port, "HostNetwork": port["HostNetwork"] or "default"}

    return {
        **network,
        "Device": "",
        "DynamicPorts": _each(network["DynamicPorts"], port),
        "ReservedPorts": _each(network["ReservedPorts"], port),
    }


def _service(service: Json, job: Json, task: str | None) -> Json:
    """Convert a service of the task named `task`, or of a group if `task` is None."""
    namespace = {"nomad": job["Namespace"], "consul": DEFAULT_NAMESPACE}.get(service["Provider"], "")
    task_name = service["TaskName"] or task or ""

    def check(check: Json) -> Json:
        return {
            **_without_empty(check, ("Args",)),
            "Name": check["Name"] or f'service: "{service["Name"]}" check',
            "TaskName": (check["TaskName"] or task_name) if task is None else task,
        }

    return {
        **_without_empty(service, ("Tags", "CanaryTags")),
        "Namespace": namespace,
        "TaskName": task_name,
        "Checks": _each(service["Checks"], check),
        "Connect": service["Connect"] and _connect(service["Connect"]),
    }


def _connect(connect: Json) -> Json:
    if proxy_task := connect["SidecarTask"]:
        connect = {**connect, "SidecarTask": _with_logs(proxy_task)}
    sidecar = connect["SidecarService"]
    if not sidecar or not sidecar["Proxy"]:
        return connect
    return {**connect, "SidecarService": {**sidecar, "Proxy": _proxy(sidecar["Proxy"])}}


def _proxy(proxy: Json) -> Json:
    """Convert a sidecar proxy, accepting the legacy names `ExposeConfig` and `Path`."""
    expose = proxy["Expose"] or proxy["ExposeConfig"]
    return {**proxy, "Expose": expose and {"Paths": expose["Paths"] or expose["Path"]}}


def _task(task: Json, group: Json, job: Json) -> Json:
    identities = task["Identities"] or []
    own = [task["Identity"], *(one for one in identities if one["Name"] in ("", DEFAULT_IDENTITY))]
    vault, schedule = task["Vault"], task["Schedule"]
    place = {"Group": group["Name"], "Task": task["Name"]}
    return {
        **_without_empty(_with_logs(task), ("Env", "Meta")),
        "Identity": _own_identity(own[-1]),
        "Identities": [_identity(one) for one in identities if one["Name"] not in ("", DEFAULT_IDENTITY)]
        if identities
        else None,
        "Vault": vault and {**vault, "ChangeSignal": vault["ChangeSignal"].upper()},
        "Schedule": schedule if schedule and schedule["Cron"] else None,
        "Resources": _resources(task["Resources"]),
        "VolumeMounts": [mount for mount in task["VolumeMounts"] if mount["Volume"] is not None] or None
        if task["VolumeMounts"]
        else task["VolumeMounts"],
        "Services": _each(task["Services"], lambda service: _service(service, job, task["Name"])),
        "ScalingPolicies": _each(task["ScalingPolicies"], lambda scaling: _scaling(scaling, job, place)),
    }


def _with_logs(task: Json) -> Json:
    logs = task["LogConfig"]
    return {**task, "LogConfig": logs and translated(logs, "LogConfig")}


def _identity(identity: Json) -> Json:
    return {**identity, "ChangeSignal": identity["ChangeSignal"].upper()}


def _own_identity(identity: Json | None) -> Json:
    """The default workload identity of every task. Its audience is always the cluster."""
    identity = _identity(identity or dict(SCHEMA["Identity"].absent))
    return {**identity, "Name": DEFAULT_IDENTITY, "Audience": [DEFAULT_AUDIENCE]}


def _resources(resources: Json) -> Json:
    return {**resources, "DiskMB": 0, "Networks": _each(resources["Networks"], _network)}


def own_identity() -> Identity:
    """The default workload identity of a task whose job file does not configure one."""
    return Identity.trusted(_own_identity(None))
