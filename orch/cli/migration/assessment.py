"""Whether orch can run a job from another cluster, and what the job needs of the nodes. No cluster is asked."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from orch.common.interfaces import LogFiles, TaskConfig
from orch.drivers.configs import CONFIGS, config_problems
from orch.drivers.containers.mounts import container_mounts
from orch.drivers.containers.policy import ContainerPolicy, rejections
from orch.drivers.policy import UNPRIVILEGED_CAPS, capability_names
from orch.drivers.schema import convert, find_wrong
from orch.model import responses
from orch.model.errors import DriverError
from orch.model.spec.intake.prepare import prepare
from orch.model.spec.intake.settings import ANY_CLUSTER

SET_BY_SERVERS: Final = (
    "Submission", "Status", "StatusDescription", "Stable", "Version", "VersionTag", "SubmitTime", "CreateIndex",
    "ModifyIndex", "JobModifyIndex", "NomadTokenID", "Region",
)  # fmt: skip
DRIVERS: Final = {
    "raw_exec": "node option driver.raw_exec.enable=1",
    "mock_driver": "node option driver.mock_driver.enable=1",
    "exec": "root, and runc or crun",
    "java": "root, runc or crun, and a Java runtime",
    "docker": "a Docker daemon",
    "podman": "a podman service",
    "qemu": "QEMU",
    "python": "",
}
_ACTION: Final = re.compile(r"\{\{.*?\}\}", re.DOTALL)
_STRING: Final = re.compile(r'"(?:[^"\\]|\\.)*"|`[^`]*`|/\*.*?\*/', re.DOTALL)
_MISSING_FUNCTION: Final = re.compile(r"(?<![\w.$])(plugin|writeToFile)\b")
_CONSUL_FUNCTION: Final = re.compile(r"(?<![\w.$])(key|keyOrDefault|keyExists|service|services|ls|tree|nodes)\b")
_OPTION: Final = re.compile(r"(.*?);[^;]*node option (\S+)$")


class Assessment(NamedTuple):
    """`blockers` keep the job from running on orch; `needs` are for the nodes; `warnings` are the validator's."""

    blockers: tuple[str, ...]
    needs: tuple[str, ...]
    warnings: tuple[str, ...]


def portable(job: Mapping[str, object]) -> dict[str, object]:
    """The job without the fields that belong to the source cluster."""
    return {name: value for name, value in job.items() if name not in SET_BY_SERVERS}


def assess(job: responses.Job) -> Assessment:
    """Check a job's JSON as registration and the drivers would."""
    prepared = prepare(portable(job), ANY_CLUSTER)
    blockers = [str(one) for one in prepared.problems if not one.is_warning]
    if prepared.unreadable:
        return Assessment(tuple(blockers), (), ())
    warnings = [str(one) for one in prepared.problems if one.is_warning]
    for problem in config_problems(job):
        (warnings if problem.is_warning else blockers).append(str(problem))
    needs = list(_job_needs(job))
    for group in job.get("TaskGroups") or ():
        blockers += _group_blockers(group)
        needs += _group_needs(group)
        for task in group.get("Tasks") or ():
            needs += _task_needs(task)
    return Assessment(*(tuple(dict.fromkeys(filter(None, found))) for found in (blockers, needs, warnings)))


def _group_blockers(group: responses.TaskGroup) -> Iterator[str]:
    for service in group.get("Services") or ():
        connect = service.get("Connect") or {}
        proxy = (connect.get("SidecarService") or {}).get("Proxy") or {}
        if proxy.get("TransparentProxy") is not None or connect.get("Gateway"):
            yield f'service "{service["Name"]}" needs a Consul gateway or transparent proxy, which orch does not run'
    for task in group.get("Tasks") or ():
        for name in _MISSING_FUNCTION.findall(_template_code(task)):
            yield f'a template of task "{task["Name"]}" calls {name}, which orch does not have'


def _template_code(task: responses.Task) -> str:
    """The actions of a task's inline templates, without their strings and comments."""
    strings = (one.get("EmbeddedTmpl") or "" for one in task.get("Templates") or ())
    return " ".join(_STRING.sub("", action) for text in strings for action in _ACTION.findall(text))


def _job_needs(job: responses.Job) -> Iterator[str]:
    if (pool := job.get("NodePool")) not in (None, "", "default", "all"):
        yield f'node_pool "{pool}"'
    if (datacenters := job.get("Datacenters")) and "*" not in datacenters:
        yield "datacenter " + " or ".join(f'"{name}"' for name in datacenters)
    yield from _constraints(job)


def _constraints(block: responses.Job | responses.TaskGroup | responses.Task) -> Iterator[str]:
    """The constraints that node configuration satisfies, as opposed to the host's fingerprint."""
    for one in block.get("Constraints") or ():
        text = " ".join(filter(None, (one.get("LTarget"), one.get("Operand"), one.get("RTarget"))))
        if "${node.unique.id}" in text:
            yield f"a new node ID in the constraint {text}"
        elif "${meta." in text or "${node." in text:
            yield f"constraint {text}"


def _group_needs(group: responses.TaskGroup) -> Iterator[str]:
    yield from _constraints(group)
    yield from _services(group)
    for volume in (group.get("Volumes") or {}).values():
        yield f'{"CSI volume" if volume.get("Type") == "csi" else "host_volume"} "{volume["Source"]}"'
    for network in group.get("Networks") or ():
        mode = network.get("Mode") or ""
        if mode == "bridge":
            yield "CNI plugins for bridge networking"
        elif mode.startswith("cni/"):
            yield f'CNI configuration "{mode.removeprefix("cni/")}" in cni_config_dir'
        for port in (*(network.get("ReservedPorts") or ()), *(network.get("DynamicPorts") or ())):
            if (name := port.get("HostNetwork")) not in (None, "", "default"):
                yield f'host_network "{name}"'


def _services(block: responses.TaskGroup | responses.Task) -> Iterator[str]:
    if any((one.get("Provider") or "consul") == "consul" for one in block.get("Services") or ()):
        yield "a Consul agent"
    if any((one.get("Connect") or {}).get("SidecarService") is not None for one in block.get("Services") or ()):
        yield "the consul program, and Connect and a gRPC port in the Consul agent"


def _task_needs(task: responses.Task) -> Iterator[str]:
    driver, resources = task.get("Driver") or "", task.get("Resources") or {}
    yield DRIVERS.get(driver, f'the driver plugin "{driver}" in plugin_dir')
    yield from _constraints(task)
    yield from _services(task)
    yield from (f'device "{one["Name"]}"' for one in resources.get("Devices") or ())
    if vault := task.get("Vault"):
        yield f'the Vault cluster "{vault.get("Cluster") or "default"}", trusting orch\'s workload identities'
    if _CONSUL_FUNCTION.search(_template_code(task)):
        yield "a Consul agent"
    if (resources.get("MemoryMaxMB") or 0) > (resources.get("MemoryMB") or 0):
        yield "memory oversubscription in the scheduler configuration or the node pool"
    if driver in CONFIGS:
        yield from _options(task, driver)


def _options(task: responses.Task, driver: str) -> Iterator[str]:
    """The node options without which a node with default settings would reject the task."""
    given, fields = task.get("Config") or {}, CONFIGS[driver]
    wrong = {one.key.partition(".")[0] for one in find_wrong(given, fields)}  # or known only after interpolation
    config = convert({key: value for key, value in given.items() if key not in wrong}, fields)
    if driver in ("docker", "podman"):
        for rejection in _container_rejections(task, driver, config):
            found = _OPTION.match(rejection)
            yield f"node option {found[2]} (by default: {found[1]})" if found else rejection
    if driver in ("exec", "java"):
        if extra := sorted(capability_names(config.get("cap_add", ())) - set(UNPRIVILEGED_CAPS)):
            yield f"node option {driver}.allow_caps with {', '.join(extra).lower()}"
        shared = (kind for kind in ("pid", "ipc") if config.get(f"{kind}_mode") == "host")
        yield from (f"node option {driver}.allowed_modes.{kind}=host" for kind in shared)
    if driver == "qemu":
        if flags := [one for one in config.get("args", ()) if one.startswith("-")]:
            yield f"node option qemu.args_allowlist with {', '.join(flags)}"
        if config.get("image_path", "").startswith("/"):
            yield f"node option qemu.image_paths with the directory of {config['image_path']}"
        if config.get("emulator", "x86_64").removeprefix("qemu-system-") not in ("x86_64", "aarch64"):
            yield f"node option qemu.emulators_allowlist with {config['emulator']}"
    if driver in ("exec", "java", "qemu") and (task.get("User") or "").partition(":")[0] in ("root", "0"):
        yield "node option user.denylist without root"


def _container_rejections(task: responses.Task, driver: str, config: Mapping[str, Any]) -> Iterator[str]:
    """Runs the driver's own policy, so the report cannot drift from what nodes do."""
    has_devices = (task.get("Resources") or {}).get("Devices")
    trial = TaskConfig(
        id="",
        alloc_id="",
        task_name=task["Name"],
        config=config,
        env={} if has_devices else task.get("Env") or {},
        task_dir="/allocation/task",
        alloc_dir="/allocation/alloc",
        logs=LogFiles(folder="", name=""),
    )
    policy = ContainerPolicy(driver=driver)
    yield from rejections(trial, policy)
    try:
        container_mounts(trial, policy)
    except DriverError as error:
        yield str(error)
