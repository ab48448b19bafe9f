"""What `orch { gpus, gpu_model }` asks for beyond its `device` block: compute cards of one model."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final, TypeAlias

from orch.model.jobs.resources import RequestedDevice
from orch.model.nodes.node import DeviceGroup

WHOLE: Final = 0
PARTITION: Final = 1
INTEGRATED: Final = 2
"""The grades of GPUs, best first."""
Pin: TypeAlias = tuple[str, ...]
"""A vendor, or a vendor and a model, that all GPUs of a gang must have. Empty: any GPUs."""


class ModelRequest(RequestedDevice):
    """A GPU request with the task's `gpu_model`. It exists only inside the scheduler."""

    gpu_model: str = ""


class CardRequest(ModelRequest):
    """A request for whole GPUs that names no vendor."""

    pin: Pin = ()


def grade_of(group: DeviceGroup) -> int:
    """Whether the group has whole cards, parts of cards such as MIG instances, or a CPU's graphics."""
    if "integrated" in group.attributes:
        return INTEGRATED
    return PARTITION if any("Parent" in (instance.locality or ()) for instance in group.instances[:1]) else WHOLE


def is_acceptable(group: DeviceGroup, request: RequestedDevice) -> bool:
    """Whether the group has the requested model, and can compute at all.

    Several MIG instances have no peer-to-peer access, and CUDA may show a process only the first.
    """
    needs_whole = isinstance(request, CardRequest) and request.count > 1 and "mig" not in _words(request.gpu_model)
    if needs_whole and group.vendor == "nvidia" and grade_of(group) == PARTITION:
        return False
    if isinstance(request, CardRequest) and group.vendor == "intel" and grade_of(group) == INTEGRATED:
        return False
    return not isinstance(request, ModelRequest) or has_model(group, request.gpu_model)


def has_model(group: DeviceGroup, model: str) -> bool:
    """Whether each word of `model` is a word of the group's vendor, name or product, so that A10 is not A100."""
    if not model:
        return True
    product = group.attributes.get("product")
    return _words(model) <= _words(f"{group.vendor} {group.name} {(product and product.string) or ''}")


def _words(text: str) -> set[str]:
    return set(re.findall(r"[^\W_]+", text.lower()))


def best_cards(groups: Sequence[DeviceGroup], request: CardRequest) -> list[DeviceGroup]:
    """Of a node's matching groups, those of the best grade that has enough cards of one model.

    Busy and unhealthy cards count, so a task waits for its host's cards instead of getting the CPU's graphics.
    """
    large = [group for group in groups if len(group.instances) >= request.count]
    if len(large) > 1 and not request.affinities:
        best = min(map(grade_of, large))
        large = [group for group in large if grade_of(group) == best]
    return [group for group in large if (group.vendor, group.name)[: len(request.pin)] == request.pin]
