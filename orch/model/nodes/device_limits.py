"""Which of a host's cards are meant for Ray, and so for the node: those of a device mask, or those of a pod."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from msgspec.structs import replace

from orch.model.nodes.node import DeviceGroup, DeviceInstance

NVIDIA: Final = ("nvidia", "gpu")
AMD: Final = ("amd", "gpu")
INTEL: Final = ("intel", "gpu")
MASKS: Final = {
    "CUDA_VISIBLE_DEVICES": NVIDIA,
    "ROCR_VISIBLE_DEVICES": AMD,
    "HIP_VISIBLE_DEVICES": AMD,
    "ZE_AFFINITY_MASK": INTEL,
    "TPU_VISIBLE_CHIPS": ("google", "tpu"),
}
_UUIDS: Final = ("GPU-", "MIG-")


class DeviceLimit(NamedTuple):
    """Of one vendor and type, the node offers only the devices that `names` cover."""

    kind: tuple[str, str]
    names: tuple[str, ...]


def device_limits(environment: Mapping[str, str], ray_gpus: int) -> tuple[DeviceLimit, ...]:
    """The limits that the raylet's environment and its number of GPUs set."""
    limits = _mask_limits(environment)
    # Only UUIDs count here, because a container renumbers its cards.
    uuids = tuple(name for name in _names(environment.get("NVIDIA_VISIBLE_DEVICES", "")) if name.startswith(_UUIDS))
    if uuids:
        limits.append(DeviceLimit(NVIDIA, uuids))
    if limits or not _is_pod(environment):
        return tuple(limits)
    if not ray_gpus and not _asks_for_no_gpu(environment):
        return ()
    used_by_ray = tuple(map(str, range(ray_gpus)))
    return tuple(DeviceLimit(kind, used_by_ray) for kind in (NVIDIA, AMD, INTEL))


def _mask_limits(environment: Mapping[str, str]) -> list[DeviceLimit]:
    """A limit for each of the vendors' masks that names a card."""
    masks = {variable: _names(environment.get(variable, "")) for variable in MASKS}
    outer = masks["ROCR_VISIBLE_DEVICES"]
    if outer:  # HIP numbers the cards that ROCr leaves
        inner = [int(name) for name in masks["HIP_VISIBLE_DEVICES"] if name.isdecimal()]
        masks["HIP_VISIBLE_DEVICES"] = tuple(outer[number] for number in inner if number < len(outer))
    return [DeviceLimit(MASKS[variable], names) for variable, names in masks.items() if names]


def _is_pod(environment: Mapping[str, str]) -> bool:
    return "KUBERNETES_SERVICE_HOST" in environment or "KUBERAY_GEN_RAY_START_CMD" in environment


def _asks_for_no_gpu(environment: Mapping[str, str]) -> bool:
    """Whether a pod whose Ray has no GPU was given none, or only keeps its own cards from Ray.

    NVIDIA's device plugin replaces an image's `all`. KubeRay writes `--num-gpus=0` only if the manifest does.
    """
    command = environment.get("KUBERAY_GEN_RAY_START_CMD")
    return environment.get("NVIDIA_VISIBLE_DEVICES") == "all" or bool(command and "--num-gpus=0" not in command)


def _names(mask: str) -> tuple[str, ...]:
    """Indexes and UUIDs. Intel's `1.0` is a tile of card 1."""
    names = (name.strip().partition(".")[0] for name in mask.split(","))
    return tuple(name for name in names if name.isdecimal() or name.startswith(_UUIDS))


def within_limits(groups: Iterable[DeviceGroup], limits: Sequence[DeviceLimit]) -> tuple[DeviceGroup, ...]:
    """The groups without the devices that a limit leaves out."""
    kept = []
    for group in groups:
        masks = [limit.names for limit in limits if limit.kind == (group.vendor, group.type)]
        allowed = tuple(device for device in group.instances if _is_in_all(device, masks))
        if not masks:
            kept.append(group)
        elif allowed:
            kept.append(replace(group, instances=allowed))
    return tuple(kept)


def _is_in_all(device: DeviceInstance, masks: Iterable[Sequence[str]]) -> bool:
    return all(any(is_named(device, name) for name in mask) for mask in masks)


def is_named(item: DeviceInstance, name: str) -> bool:
    """Whether an entry of a device mask covers the device: its index, or a prefix of its or its card's UUID."""
    locality = item.locality or {}
    if name.isdecimal():
        return locality.get("Index") == int(name)
    return item.id.startswith(name) or str(locality.get("Parent", "")).startswith(name)
