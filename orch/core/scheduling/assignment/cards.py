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
    is_several = isinstance(request, CardRequest) and request.count > 1
    if is_several and group.vendor == "nvidia" and grade_of(group) == PARTITION:
        return any("mig" in _words(model) and has_model(group, model) for model in _alternatives(request))
    if isinstance(request, CardRequest) and group.vendor == "intel" and grade_of(group) == INTEGRATED:
        return False
    return not isinstance(request, ModelRequest) or has_model(group, request.gpu_model)


def _alternatives(request: RequestedDevice) -> list[str]:
    return request.gpu_model.split(",") if isinstance(request, ModelRequest) else []


def has_model(group: DeviceGroup, models: str) -> bool:
    """Whether the group's vendor, name and product have all words of a model, so that A10 is not A100.

    Commas separate the models.
    """
    if not models:
        return True
    product = group.attributes.get("product")
    own = _words(f"{group.vendor} {group.name} {(product and product.string) or ''}")
    return any(words and words <= own for words in map(_words, models.split(",")))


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
