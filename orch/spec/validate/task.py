"""Checks of one task: its name, resources, files, secrets and identities."""

from __future__ import annotations

from collections import Counter
from typing import Final

from orch.lang.quoting import quoted
from orch.model.job import SERVICE, CSIPluginConfig, EphemeralDisk, Secret, Task, TaskGroup, VaultConfig
from orch.model.resources import RequestedDevice, Resources
from orch.model.service import Identity, LogConfig
from orch.model.volume import VolumeMount
from orch.spec import names
from orch.spec.durations import format_duration
from orch.spec.faults import Faults
from orch.spec.gpus import check_gpus
from orch.spec.validate.files import check_artifact, check_template, escapes
from orch.spec.validate.mesh import check_proxy_task
from orch.spec.validate.placement import check_affinities, check_constraint, check_constraints
from orch.spec.validate.task_services import check_task_services
from orch.spec.words import DISTINCT, WORDS

MIN_CPU_MHZ: Final = 1
MIN_MEMORY_MB: Final = 10


def check_task(task: Task, group: TaskGroup, job_type: str, *, into: Faults) -> None:
    """Check one task and all that is in it."""
    _check_basics(task, group, job_type, into=into)
    _check_nested(task, group, into=into)
    check_constraints(task.constraints, forbidden=DISTINCT, into=into)
    check_affinities(task.affinities, job_type, into=into)
    services = into.inside("")
    check_task_services(task, group, into=services)
    into.head("", services)
    if task.vault is not None:
        inner = into.inside("Vault")
        _check_vault(task.vault, into=inner)
        into.head("Vault validation failed: ", inner)
    _check_files(task, into=into)
    _check_lifecycle(task, into=into)
    check_proxy_task(task, group, into=into)
    for at, mount in enumerate(task.volume_mounts):
        _check_mount(mount, at, group, into=into)
    if task.csi_plugin_config is not None:
        _check_csi_plugin(task.csi_plugin_config, into=into)
    _check_identities(task, into=into)
    _check_actions(task, into=into)
    _check_secrets(task, into=into)
    check_gpus(task, into=into)


def _check_basics(task: Task, group: TaskGroup, job_type: str, *, into: Faults) -> None:
    if not task.name:
        into.add("Missing task name", "Name")
    if "/" in task.name or "\\" in task.name:
        into.add("Task name cannot include slashes", "Name")
    elif "\0" in task.name:
        into.add("Task name cannot include null characters", "Name")
    elif names.has_control(task.name):
        into.add("Task name cannot include control characters", "Name")
    elif task.name in (".", ".."):
        into.add(f"Task cannot be named {quoted(task.name)}: the name is also that of its directory", "Name")
    elif task.name == "alloc":  # the name of the directory that all tasks share
        into.add('Task cannot be named "alloc"', "Name")
    for field, value in (("User", task.user), ("Env", task.env), ("Config", task.config)):
        if _has_null(value):
            into.add(f"{field} contains a null character, which no program can be given", field)
    if not task.driver:
        into.add("Missing task driver", "Driver")
    if task.kill_timeout < 0:
        into.add("KillTimeout must be a positive value", "KillTimeout")
    elif job_type == SERVICE and group.update is not None and 0 < group.update.progress_deadline < task.kill_timeout:
        into.add(
            f"KillTimout ({format_duration(task.kill_timeout)}) longer than the group's ProgressDeadline "
            f"({format_duration(group.update.progress_deadline)})",
            "KillTimeout",
        )
    if task.shutdown_delay < 0:
        into.add("ShutdownDelay must be a positive value", "ShutdownDelay")


def _has_null(value: object) -> bool:
    if isinstance(value, str):
        return "\0" in value
    if isinstance(value, dict):
        return any(map(_has_null, value)) or any(map(_has_null, value.values()))
    return isinstance(value, tuple) and any(map(_has_null, value))


def _check_nested(task: Task, group: TaskGroup, *, into: Faults) -> None:
    """Blocks whose faults Nomad lists without a heading."""
    if task.resources is None:
        into.add("Missing task resources", "Resources")
    else:
        inner = into.inside("Resources")
        _check_resources(task.resources, into=inner)
        into.head("", inner)
    if task.log_config is None:
        into.add("Missing Log Config", "LogConfig")
    else:
        inner = into.inside("LogConfig")
        _check_logs(task.log_config, group.ephemeral_disk, into=inner)
        into.head("", inner)


def _check_resources(resources: Resources, *, into: Faults) -> None:
    if resources.cores > 0 and resources.cpu > 0:
        into.add("Task can only ask for 'cpu' or 'cores' resource, not both.", "Cores")
    if resources.cores < 0:
        into.add(f"cores cannot be negative; got {resources.cores}", "Cores")
    if resources.numa is not None and resources.numa.affinity not in ("", *WORDS["NUMA.Affinity"]):
        into.add(f"invalid numa affinity {quoted(resources.numa.affinity)}", "NUMA.Affinity")
    least = into.inside("")
    if resources.cpu < (MIN_CPU_MHZ if resources.cores == 0 else 0):
        least.add(f"minimum CPU value is {MIN_CPU_MHZ}; got {resources.cpu}", "CPU")
    if resources.memory_mb < MIN_MEMORY_MB:
        least.add(f"minimum MemoryMB value is {MIN_MEMORY_MB}; got {resources.memory_mb}", "MemoryMB")
    into.head("", least)
    for at, device in enumerate(resources.devices):
        inner = into.inside(f"Devices[{at}]")
        _check_device(device, into=inner)
        into.head(f"device {at + 1} failed validation: ", inner)
    known = {device.name for device in resources.devices}
    for name in resources.numa.devices if resources.numa is not None else ():
        if name not in known:
            into.add(f"numa device {quoted(name)} not requested as task resource", "NUMA.Devices")
    memory, most, secrets = resources.memory_mb, resources.memory_max_mb, resources.secrets_mb
    if most not in (0, -1) and most < memory:
        into.add(f"MemoryMaxMB value ({most}) should be larger than MemoryMB value ({memory})", "MemoryMaxMB")
    if secrets < 0:
        into.add(f"SecretsMB value ({secrets}) cannot be negative", "SecretsMB")
    elif secrets > memory:
        into.add(f"SecretsMB value ({secrets}) cannot be larger than MemoryMB value ({memory})", "SecretsMB")


def _check_device(device: RequestedDevice, *, into: Faults) -> None:
    if not device.name:
        into.add("device name must be given as one of the following: type, vendor/type, or vendor/type/name", "Name")
    for at, constraint in enumerate(device.constraints):
        if constraint.operand in DISTINCT:
            into.add(f"Constraint {at + 1} validation failed: using unsupported operand {quoted(constraint.operand)}")
            continue
        inner = into.inside(f"Constraints[{at}]")
        check_constraint(constraint, into=inner)
        into.head(f"Constraint {at + 1} validation failed: ", inner)
    check_affinities(device.affinities, SERVICE, into=into)


def _check_logs(logs: LogConfig, disk: EphemeralDisk | None, *, into: Faults) -> None:
    if logs.max_files < 1:
        into.add(f"minimum number of files is 1; got {logs.max_files}", "MaxFiles")
    if logs.max_file_size_mb < 1:
        into.add(f"minimum file size is 1MB; got {logs.max_file_size_mb}", "MaxFileSizeMB")
    used = logs.max_files * logs.max_file_size_mb
    if disk is not None and disk.size_mb <= used:
        into.add(f"log storage ({used} MB) must be less than requested disk capacity ({disk.size_mb} MB)")


def _check_vault(vault: VaultConfig, *, into: Faults) -> None:
    if vault.change_mode == "signal":
        if not vault.change_signal:
            into.add('Signal must be specified when using change mode "signal"', "ChangeSignal")
    elif vault.change_mode not in WORDS["VaultConfig.ChangeMode"]:
        into.add(f"Unknown change mode {quoted(vault.change_mode)}", "ChangeMode")


def _check_files(task: Task, *, into: Faults) -> None:
    for at, artifact in enumerate(task.artifacts):
        inner = into.inside(f"Artifacts[{at}]")
        check_artifact(artifact, into=inner)
        into.head(f"Artifact {at + 1} validation failed: ", inner)
    destinations: dict[str, int] = {}
    for at, template in enumerate(task.templates):
        inner = into.inside(f"Templates[{at}]")
        check_template(template, into=inner)
        into.head(f"Template {at + 1} validation failed: ", inner)
        if template.dest_path in destinations:
            into.add(
                f"Template {at + 1} has same destination as {destinations[template.dest_path]}",
                f"Templates[{at}].DestPath",
            )
        else:
            destinations[template.dest_path] = at + 1
    if task.dispatch_payload is not None and escapes(task.dispatch_payload.file):
        into.add("Dispatch Payload validation failed: destination escapes allocation directory", "DispatchPayload.File")


def _check_lifecycle(task: Task, *, into: Faults) -> None:
    if task.lifecycle is None:
        return
    hook = task.lifecycle.hook
    if not hook:
        into.add("Lifecycle validation failed: no lifecycle hook provided", "Lifecycle.Hook")
    elif hook not in WORDS["Lifecycle.Hook"]:
        into.add(f"Lifecycle validation failed: invalid hook: {hook}", "Lifecycle.Hook")


def _check_mount(mount: VolumeMount, at: int, group: TaskGroup, *, into: Faults) -> None:
    if mount.volume not in group.volumes:
        into.add(f"Volume Mount ({at}) references undefined volume {mount.volume}", f"VolumeMounts[{at}].Volume")
        return
    inner = into.inside(f"VolumeMounts[{at}]")
    if mount.propagation_mode not in ("", *WORDS["VolumeMount.PropagationMode"]):
        inner.add(f'volume mount has an invalid propagation mode: "{mount.propagation_mode}"', "PropagationMode")
    if mount.selinux_label not in ("", "z", "Z"):
        inner.add(f'volume mount has an invalid SELinux label: "{mount.selinux_label}"', "SELinuxLabel")
    into.head(f'Volume Mount ({at}) is invalid: "', inner, tail='"')
    if not mount.destination:
        into.add(f"Volume Mount ({at}) has no destination", f"VolumeMounts[{at}].Destination")


def _check_csi_plugin(plugin: CSIPluginConfig, *, into: Faults) -> None:
    if not plugin.id:
        into.add("CSIPluginConfig must have a non-empty PluginID", "CSIPluginConfig.ID")
    if plugin.type not in WORDS["CSIPluginConfig.Type"]:
        into.add(
            f"CSIPluginConfig PluginType must be one of 'node', 'controller', or 'monolith', got: \"{plugin.type}\"",
            "CSIPluginConfig.Type",
        )
    if plugin.stage_publish_base_dir and plugin.stage_publish_base_dir.startswith(plugin.mount_dir):
        into.add(
            "CSIPluginConfig StagePublishBaseDir must not be a subdirectory of MountDir, got: "
            f'StagePublishBaseDir="{plugin.stage_publish_base_dir}" MountDir="{plugin.mount_dir}"',
            "CSIPluginConfig.StagePublishBaseDir",
        )


def _check_identities(task: Task, *, into: Faults) -> None:
    own = (("Identity", task.identity),) if task.identity is not None else ()
    for field, identity in (*own, *((f"Identities[{at}]", one) for at, one in enumerate(task.identities))):
        inner = into.inside(field)
        _check_identity(identity, into=inner)
        into.head(f"Identity {quoted(identity.name)} is invalid: ", inner)


def _check_identity(identity: Identity, *, into: Faults) -> None:
    if not names.IDENTITY.fullmatch(identity.name):
        into.add(f"invalid name {quoted(identity.name)}. Must match regex ^[a-zA-Z0-9-_]{{1,128}}$", "Name")
    for at, audience in enumerate(identity.audience):
        if not audience:
            into.add(f"an empty string is an invalid audience ({at + 1})", f"Audience[{at}]")
    if identity.change_mode == "signal":
        if not identity.change_signal:
            into.add('change_signal must be specified when using change_mode="signal"', "ChangeSignal")
    elif identity.change_mode not in ("", *WORDS["Identity.ChangeMode"]):
        into.add(f"invalid change_mode: {identity.change_mode}", "ChangeMode")
    elif identity.change_signal:
        into.add('change_signal has no effect unless change_mode is "signal"', "ChangeSignal")
    if identity.ttl > 0 and identity.name == "default":
        into.add("ttl for default identity not yet supported", "TTL")
    if identity.ttl < 0:
        into.add("ttl must be >= 0", "TTL")


def _check_actions(task: Task, *, into: Faults) -> None:
    for at, action in enumerate(task.actions):
        inner = into.inside(f"Actions[{at}]")
        if not action.command:
            inner.add("command cannot be empty", "Command")
        if not names.IDENTITY.fullmatch(action.name):
            inner.add(f"invalid name '{action.name}'", "Name")
        into.head(f"Action {action.name} validation failed: ", inner)
    for name, count in Counter(action.name for action in task.actions).items():
        if count > 1:
            into.add(f"Action {name} defined multiple times", "Actions")


def _check_secrets(task: Task, *, into: Faults) -> None:
    for at, secret in enumerate(task.secrets):
        inner = into.inside(f"Secrets[{at}]")
        _check_secret(secret, into=inner)
        into.head(f"Secret {quoted(secret.name)} is invalid: ", inner)
        if secret.provider == "vault" and task.vault is None:
            into.add(f'Secret {quoted(secret.name)} has provider "vault" but no vault block', f"Secrets[{at}]")


def _check_secret(secret: Secret, *, into: Faults) -> None:
    if not secret.name:
        into.add("secret name cannot be empty", "Name")
    elif not names.SECRET.fullmatch(secret.name):
        into.add("secret name must match regex ^[a-zA-Z0-9_]{1,128}$", "Name")
    if not secret.provider:
        into.add("secret provider cannot be empty", "Provider")
    if not secret.path:
        into.add("secret path cannot be empty", "Path")
    if secret.provider in ("nomad", "vault") and secret.env:
        into.add(f"{secret.provider} provider cannot use the env block", "Env")
