"""Gives a task its devices, and hides the GPUs of other tasks from it."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from orch.common.interfaces import DeviceReservation
from orch.model.errors import DriverError
from orch.model.jobs.job import Task
from orch.model.jobs.resources import AllocatedDevice, TaskResources
from orch.model.nodes.node import Node
from orch.model.options.node import CDI_DIRECTORIES
from orch.node.config import Shared
from orch.node.gpu.cdi import cdi_edits
from orch.node.gpu.host_setup import LIBRARY_PATH, host_setup, is_system_path
from orch.node.gpu.imex import imex_channel
from orch.node.gpu.needs import CUDA_MASK, HIP_MASK, described, needs_of

SHARE_VARIABLE: Final = "ORCH_GPU_MEMORY_MB"
HOST_PROGRAM_DRIVERS: Final = ("exec", "java", "python")
"""The isolating drivers whose tasks see the host's system directories instead of an image."""


def reserve_devices(
    shared: Shared,
    given: TaskResources | None,
    task: Task,
    *,
    isolated: bool,
    gang_namespace: str = "",
    has_host_network: bool = True,
) -> DeviceReservation:
    """The environment, mounts and device files of a task. An `isolated` task sees only the files that it is given.

    `gang_namespace` is the job's namespace if the task is in a gang. Raises: DriverError.
    """
    node = shared.node()
    devices = given.devices if given else ()
    held = _ids_by_kind(devices)
    defaults: dict[str, str] = {}
    kinds = {(group.vendor, group.type) for group in node.node_resources.devices}
    kinds |= {limit.kind for limit in shared.config.device_limits}  # a limit may have left no card to list
    for kind in kinds - held.keys():
        defaults |= needs_of(*kind).isolated_mask if isolated else needs_of(*kind).host_mask
    env: dict[str, str] = {}
    parts = []
    for (vendor, name), ids in held.items():
        plugin = next((plugin for plugin in shared.devices if plugin.provides(vendor, name)), None)
        if plugin is None:
            raise DriverError(f"this node has no plugin for devices {vendor}/{name}", recoverable=True)
        part = plugin.reserve(ids)
        options, sees_host = shared.config.options, task.driver in HOST_PROGRAM_DRIVERS
        more = [described(vendor, name, options, Path("/"), runs_host_programs=sees_host)]
        if isolated:
            more.insert(0, _from_cdi(options, (vendor, name), ids, part, sees_host=sees_host))
        if name == "gpu" and (sees_host or not isolated):  # an image has its own libraries and files
            more.insert(0, inherited := host_setup(os.environ, has_host_network=has_host_network))
            if LIBRARY_PATH in task.env and LIBRARY_PATH in inherited.env:
                env[LIBRARY_PATH] = os.pathsep.join(filter(None, (task.env[LIBRARY_PATH], inherited.env[LIBRARY_PATH])))
        if isolated and gang_namespace and (vendor, name) == ("nvidia", "gpu"):
            more.append(imex_channel(gang_namespace, options))
        parts += [part, *more] if isolated else [part]
        defaults |= {key: value for extra in more for key, value in extra.env.items()}
        env |= {**part.env, **({} if isolated else part.host_env)}
        if (vendor, name) == ("nvidia", "gpu") and not isolated:
            env |= _cuda_mask(task.env.get(CUDA_MASK), ids, node)
    if HIP_MASK in task.env:  # it chooses among the task's own cards
        env.pop(HIP_MASK, None)
    if share := sum(device.memory_mb for device in devices):
        env[SHARE_VARIABLE] = str(share)
    return DeviceReservation(
        env={name: value for name, value in defaults.items() if name not in task.env} | env,
        mounts=tuple({mount.task_path: mount for part in parts for mount in part.mounts}.values()),
        devices=tuple({file.task_path: file for part in parts for file in part.devices}.values()),
    )


def _from_cdi(
    options: Mapping[str, str], kind: tuple[str, str], ids: Sequence[str], own: DeviceReservation, *, sees_host: bool
) -> DeviceReservation:
    """The host's CDI edits, without the mounts that the task has anyway."""
    files = {file.host_path for file in own.devices}
    edits = cdi_edits(CDI_DIRECTORIES.of(options), "{}.com/{}".format(*kind), ids, files)
    if not sees_host:  # NVIDIA's toolkit mounts the driver into a container
        return replace(edits, mounts=()) if kind[0] == "nvidia" else edits
    mounts = (one for one in edits.mounts if one.host_path != one.task_path or not is_system_path(one.task_path))
    return replace(edits, mounts=tuple(mounts))


def _ids_by_kind(devices: Sequence[AllocatedDevice]) -> dict[tuple[str, str], list[str]]:
    """A plugin gets all of a task's devices in one call, because it lists them in a single variable."""
    found: dict[tuple[str, str], list[str]] = {}
    for device in devices:
        found.setdefault((device.vendor, device.type), []).extend(device.device_ids)
    return found


def _cuda_mask(requested: str | None, ids: Sequence[str], node: Node) -> dict[str, str]:
    """CUDA's mask for a task that sees every card: UUIDs, unless the job sets the variable.

    Numbers in the job's value count the task's own cards, as they do in a container. They become host indexes, because
    the programs for which a job sets numbers cannot parse UUIDs. MIG instances have only UUIDs.
    """
    if requested is None:
        return {CUDA_MASK: ",".join(ids)}
    numbers = [part.strip() for part in requested.split(",")]
    if not all(number.isascii() and number.isdecimal() for number in numbers):
        return {CUDA_MASK: requested}
    if any(len(number) > 4 or int(number) >= len(ids) for number in numbers):
        raise DriverError(
            f'{CUDA_MASK} is "{requested}", but the task has {len(ids)} GPU(s): count its own GPUs from 0'
        )
    places = {item.id: item.locality or {} for group in node.node_resources.devices for item in group.instances}
    chosen = [ids[int(number)] for number in numbers]
    if any("Index" not in places.get(name, {}) or "Parent" in places[name] for name in chosen):
        return {CUDA_MASK: ",".join(chosen)}
    return {CUDA_MASK: ",".join(str(places[name]["Index"]) for name in chosen), "CUDA_DEVICE_ORDER": "PCI_BUS_ID"}
