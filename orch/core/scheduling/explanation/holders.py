"""Identifies the holders of the resources that a blocked group waits for: other jobs, or Ray's tasks and actors."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from orch.core.scheduling.assignment.devices import NONE_FREE, serving
from orch.core.scheduling.assignment.grant import Exhausted
from orch.core.scheduling.ranking.select import Placer
from orch.model.allocs.alloc import Allocation

DEVICES_HELD: Final = f"devices: {NONE_FREE}"
HELD_BY_RAY: Final = " (partly held by Ray)"
MAX_NAMES: Final = 3


def with_ray(placer: Placer, row: int, dimension: str) -> str:
    """An exhausted dimension, with a note if Ray's own work holds some of it on that node."""
    node = placer.overlay.view.nodes[row]
    ray = node.reserved_resources.ray if node is not None else None
    is_held = ray is not None and {"cpu": ray.cpu, "memory": ray.memory_mb}.get(dimension)
    return dimension + HELD_BY_RAY if is_held else dimension


def device_holders(placer: Placer, blocks: Iterable[tuple[int, int]]) -> str:
    """Who holds the requested devices. Each block is a row without free devices, and how many nodes it stands for."""
    total = held = by_ray = missing = 0
    names: dict[str, None] = {}
    noun = "device"
    for row, number in blocks:
        node, result = placer.overlay.view.nodes[row], placer.ask_node(row)
        request = next(
            (item for item in placer.ask.devices if isinstance(result, Exhausted) and item == result.wanted), None
        )
        if node is None or request is None:
            continue
        groups = serving(node, request)
        noun = "GPU" if all(group.type == "gpu" for group in groups) else "device"
        cards = {item.id for group in groups for item in group.instances if item.healthy}
        rays = cards.intersection(node.ray_devices)
        taken = set(rays)
        for alloc in placer.overlay.allocs_on(row):
            if own := cards.intersection(_device_ids(alloc)):
                taken |= own
                is_visible = alloc.namespace == placer.ask.job.namespace
                names[f'job "{alloc.job_id}"' if is_visible else "a job in another namespace"] = None
        total, held, by_ray = total + len(cards) * number, held + len(taken) * number, by_ray + len(rays) * number
        short = max(request.count - len(cards - taken), 1)
        if short <= len(rays):
            missing = min(missing or short, short)
    if not held:
        return DEVICES_HELD
    holders = sorted(names)[:MAX_NAMES]
    holders += [f"{len(names) - MAX_NAMES} more"] if len(names) > MAX_NAMES else []
    holders += ["Ray"] if by_ray else []
    text = f"devices: {held} of {_counted(total, noun)} held by {', '.join(holders)}"
    return f"{text}; waiting for Ray to release {_counted(missing, noun)}" if missing else text


def _counted(count: int, noun: str) -> str:
    return f"{count} {noun}{'' if count == 1 else 's'}"


def _device_ids(alloc: Allocation) -> Iterator[str]:
    for task in alloc.allocated_resources.tasks.values() if alloc.allocated_resources else ():
        for device in task.devices:
            yield from device.device_ids
