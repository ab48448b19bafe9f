"""Names the work of Ray that holds a host's GPUs.

Ray's head records the cards of actors, but not those of tasks. A task is found once its process uses GPU memory.
Of a placement group, the head records only how many cards it has on each node.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Collection, Iterable, Iterator, Sequence

import psutil

from orch.common.interfaces import Device
from orch.common.rpc.ray_internals import LiveActor, LiveGroup
from orch.core.ledger.layout import Card, Layout
from orch.model.errors import OrchError
from orch.model.record import Record
from orch.model.values import MILLISECOND, SECOND
from orch.node.watchers.gpu_shares import MeasuresProcesses


class RayHolder(Record):
    """The work of Ray that holds one GPU.

    `kind` is `actor`, `task` or `placement group`. `job_id` is Ray's, and is unknown for a task.

    `is_certain` is false for a group that has this card or another card of the node.
    """

    device_id: str
    kind: str
    name: str
    pid: int
    since: int
    job_id: str = ""
    is_certain: bool = True


def holders_of(
    device_ids: Collection[str],
    layout: Layout,
    actors: Sequence[LiveActor],
    plugins: Iterable[Device],
    groups: Sequence[LiveGroup] = (),
) -> list[RayHolder]:
    """The actors and tasks on these devices, and for each other device the placement groups that may have it."""
    found = [
        RayHolder(device_id=name, kind="actor", name=one.name, pid=one.pid, since=one.start_ms * MILLISECOND,
                  job_id=one.job_id)
        for one in actors
        for name in device_ids
        if layout.devices.get(name) in set(_cards(one, layout))
    ]  # fmt: skip
    known = {one.pid for one in found}
    for name, pid in _processes(plugins):
        if name in device_ids and pid not in known:
            with contextlib.suppress(psutil.Error):  # the process has exited
                process = psutil.Process(pid)
                # Ray puts the task's name into its worker's title. Other command lines may hold secrets.
                if (title := "".join(process.cmdline()[:1])).startswith("ray::"):
                    title, since = title.removeprefix("ray::").strip(), int(process.create_time() * SECOND)
                    found.append(RayHolder(device_id=name, kind="task", name=title, pid=pid, since=since))
    named, has_tasks = {one.device_id for one in found}, any(one.kind == "task" for one in found)
    unnamed = {name: card.resource for name in device_ids if name not in named and (card := layout.devices.get(name))}
    for name, resource in unnamed.items():
        spare = [(one, count) for one in groups if (count := _spare(one, resource, actors)) > 0]
        is_certain = not has_tasks and [count for _, count in spare] == [list(unnamed.values()).count(resource)]
        found += [
            RayHolder(device_id=name, kind="placement group", name=one.name or one.id, pid=0,
                      since=one.created_ms * MILLISECOND, job_id=one.job_id, is_certain=is_certain)
            for one, _ in spare
        ]  # fmt: skip
    return found


def _spare(group: LiveGroup, resource: str, actors: Iterable[LiveActor]) -> int:
    """How many of the group's cards have no actor."""
    used = {index for one in actors for name, index in one.instances if name == f"{resource}_group_{group.id}"}
    return math.ceil(group.resources.get(resource, 0)) - len(used)


def _cards(actor: LiveActor, layout: Layout) -> Iterator[Card]:
    for name, index in actor.instances:
        resource = name.partition("_group_")[0]  # a placement group renames its resources
        if index < len(ids := layout.cards.get(resource, ())):
            yield Card(resource, ids[index])


def _processes(plugins: Iterable[Device]) -> Iterator[tuple[str, int]]:
    for plugin in plugins:
        if isinstance(plugin, MeasuresProcesses):
            with contextlib.suppress(OrchError):
                yield from [(name, pid) for name, pids in plugin.process_memory().items() for pid in pids]
