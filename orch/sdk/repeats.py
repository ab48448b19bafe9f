"""Submits a run again under a new ID, from what the servers have stored."""

from __future__ import annotations

import copy
import re
from collections.abc import Mapping
from typing import Any, Final

from orch.model.errors import BadRequest, Conflict, NotFound, OrchError, SystemFailure
from orch.model.run_data.names import schedule_of, variable_path
from orch.model.runs.listing import without_suffix
from orch.model.spec.python.run_settings import RunSettings
from orch.sdk import runs
from orch.sdk.client import api, run_data
from orch.sdk.client.sync_client import Client
from orch.sdk.jobs.handle import JobHandle, register
from orch.sdk.launch.retries import patiently
from orch.sdk.launch.settings.run_names import new_job_id
from orch.sdk.launch.settings.run_options import RunOptions
from orch.sdk.launch.settings.run_variables import SECRET_BLOCK
from orch.task.environment import TERMINAL
from orch.task.pasting import shell_command
from orch.task.processes.standard_input import RETRY_OF
from orch.task.terminal.frames import Terminal

CHANGEABLE: Final = (
    "name", "gpus", "gpu_model", "cpus", "memory", "disk", "time_limit", "constraints", "node_pool", "priority",
)  # fmt: skip
"""The settings that only the job has. The others are also in the upload's plan."""
NEW_SECRETS: Final = ("secrets", "env_file")
"""The settings that give the secrets again. The shell is never read for names that only the job has."""
_WITHOUT_END: Final = {
    "Shell": "a shell: `orch shell` opens a new one",
    "KeptWorker": "a pool of workers, which keeps no finished call: submit the calls again",
    "Endpoint": "an endpoint: `orch serve` makes a new release",
}

Json = dict[str, Any]


def repeat(
    client: Client, job_id: str, changes: RunSettings, terminal: Terminal | None = None
) -> tuple[JobHandle, Json]:
    """Returns the new run, and its job as it was sent. Raises: OrchError, TypeError.

    `terminal` is for a run that had a terminal. Without it, such a run gets none.
    """
    options = RunOptions.in_current_directory(changes)
    resources: Any = {name: value for name, value in changes.items() if name not in NEW_SECRETS}
    wanted: Json = RunOptions(resources).without_upload()
    try:
        versions: Any = api.get_job_versions(job_id, history=True).send(client)["Versions"]
    except NotFound:
        raise NotFound(f"history no longer has the definition of job {job_id!r}: submit the run again") from None
    _check_repeatable(versions[0])
    job = _renewed(versions, changes.get("name"))
    _change(changes, wanted, into=job)
    if earlier := runs.terminal_of(job):
        variables = job["TaskGroups"][0]["Tasks"][0]["Env"]
        del variables[TERMINAL]
        if terminal is not None:
            variables[TERMINAL] = terminal._replace(is_shell=earlier.is_shell).text()
    key = job["Namespace"], job["ID"]
    secrets = _new_secrets(versions[0], options) if changes.keys() & NEW_SECRETS else {}
    is_sent = False
    try:
        _copy(client, versions[0], key, secrets)
        is_sent = True
        return register(client, job)[0], job
    except OrchError as error:
        if not is_sent or not isinstance(error, SystemFailure):  # or the job may yet be registered
            runs.discard(client, key, "", has_secrets=bool(job["Orch"]["Run"].get("OwnsSecrets")))
        raise


def _copy(client: Client, source: Json, job: tuple[str, str], secrets: Mapping[str, str]) -> None:
    """Give the new job the source's upload, and the given secrets or else the source's. Raises: OrchError."""
    try:
        patiently(lambda: run_data.repeat(client, job, source["ID"], with_secrets=not secrets))
    except Conflict as error:
        if secrets or not _secret_names(source):
            raise
        raise Conflict(f"{error}. {_how_to_pass_secrets(source)}") from None
    if secrets:
        api.put_var(variable_path(job[1]), {"Items": dict(secrets)}, namespace=job[0]).send(client)


def _secret_names(job: Json) -> list[str]:
    values = (job["TaskGroups"][0]["Tasks"][0].get("Env") or {}).values()
    return sorted(set(re.findall(rf"\$\{{secret\.{SECRET_BLOCK}\.([^}}]+)\}}", "\n".join(values))))


def _how_to_pass_secrets(job: Json) -> str:
    return f"Pass all of them again: `{shell_command('orch retry', job['ID'], secret=tuple(_secret_names(job)))}`"


def _new_secrets(job: Json, options: RunOptions) -> dict[str, str]:
    """New values for all of the job's secrets. Raises: BadRequest."""
    names, given = _secret_names(job), options.variables.secrets
    if unknown := [name for name in options.settings.get("secrets", ()) if name not in names]:
        raise BadRequest(f"job {job['ID']!r} has no secret {unknown[0]}; its secrets: {', '.join(names) or 'none'}")
    if missing := [name for name in names if name not in given]:
        raise BadRequest(f"job {job['ID']!r} also has the secret {missing[0]}. {_how_to_pass_secrets(job)}")
    return {name: given[name] for name in names}


def _check_repeatable(job: Json) -> None:
    options = job.get("Orch") or {}
    if options.get("Run") is None:
        raise BadRequest(f"job {job['ID']!r} is no run: `orch job run` submits its file again")
    for kind, advice in _WITHOUT_END.items():
        if kind in options["Run"]:
            raise BadRequest(f"job {job['ID']!r} is {advice}")
    if job.get("Periodic"):
        forcing = shell_command("orch job periodic force", job["ID"])
        raise BadRequest(f"job {job['ID']!r} is a schedule: `{forcing}` launches it now")
    if options.get("Regions"):
        raise BadRequest(f"job {job['ID']!r} may run in several regions, and cannot be copied: submit the run again")


def _renewed(versions: list[Json], new_name: str | None) -> Json:
    """The newest version as a job that has not run. The servers reset the fields that they own."""
    job = copy.deepcopy(versions[0])
    old_id = job["ID"]
    name = new_name or (schedule_of(old_id) or None if job["Name"] == old_id else job["Name"])
    job_id = new_job_id(name, without_suffix(old_id))
    job |= {"ID": job_id, "Name": name or job_id, "Stop": False}
    run = job["Orch"]["Run"]
    run.pop("Release", None)
    for kind in run.keys() & {"Array", "Function"}:
        run[kind].pop("Round", None)
    (group,) = job["TaskGroups"]
    group["Count"] = max(version["TaskGroups"][0]["Count"] for version in versions)  # a further round has fewer workers
    task = group["Tasks"][0]
    task["Env"] = {**(task.get("Env") or {}), RETRY_OF: old_id}
    for block in task.get("Secrets") or ():
        if block["Name"] == SECRET_BLOCK:
            block["Path"] = variable_path(job_id)
    return job


def _change(changes: Mapping[str, Any], wanted: Json, *, into: Json) -> None:
    """Take the fields for the changed settings from `wanted`, the job of a run that has only those settings."""
    group, wanted_group = into["TaskGroups"][0], wanted["TaskGroups"][0]
    task, wanted_task = group["Tasks"][0], wanted_group["Tasks"][0]
    options = task["Orch"] = task.get("Orch") or {}
    places = {
        "priority": (into, wanted, ["Priority"]),
        "node_pool": (into, wanted, ["NodePool"]),
        "disk": (group, wanted_group, ["EphemeralDisk"]),
        "time_limit": (group, wanted_group, ["MaxRunDuration"]),
        "constraints": (task, wanted_task, ["Constraints"]),
        "cpus": (task["Resources"], wanted_task["Resources"], ["CPU", "Cores"]),
        "memory": (task["Resources"], wanted_task["Resources"], ["MemoryMB", "MemoryMaxMB"]),
        "gpus": (options, wanted_task.get("Orch") or {}, ["GPUs", "GPUMemory"]),
        "gpu_model": (options, wanted_task.get("Orch") or {}, ["GPUModel"]),
    }
    for name in changes.keys() & places.keys():
        block, source, fields = places[name]
        for field in fields:
            block.pop(field, None)
        block |= {field: source[field] for field in fields if field in source}
    stated = {resource for resource, name in (("cpu", "cpus"), ("memory", "memory")) if name in changes}
    options["HostShare"] = [resource for resource in options.get("HostShare") or () if resource not in stated]
    if "gpus" in changes:
        devices = task["Resources"].get("Devices") or ()
        task["Resources"]["Devices"] = [device for device in devices if not re.match(r"([^/]*/)?gpu\b", device["Name"])]
    if changes.get("gpus") == 0:
        for field in ("GPUModel", "IdleGPU", "HostShare"):
            options.pop(field, None)
