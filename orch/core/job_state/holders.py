"""The jobs that hold what a waiting job needs.

The scheduler records which resources were exhausted. The holders are read from the present state, because a job
deep in the queue is not evaluated again when one holder follows another.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterator, Mapping
from itertools import islice
from typing import Final, NamedTuple, final

from orch.core.scheduling.ask import Ask
from orch.core.scheduling.explanation.filter_reasons import static_filter_reasons
from orch.core.scheduling.explanation.holders import HELD_BY_RAY, MAX_NAMES
from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import Job
from orch.model.nodes.fit import amounts_of, capacity_of
from orch.model.nodes.node import ELIGIBLE, READY, Node
from orch.model.record import Record
from orch.model.scheduling.evaluation import Evaluation

MAX_NODES: Final = 16
"""The holders are those of this many suitable nodes, so that a list's cost does not grow with the cluster."""
_GPUS: Final = "GPUs"
_DEVICES: Final = "devices"
_NOUNS: Final = {"cpu": "CPU", "cores": "CPU", "numa-cores": "CPU", "memory": "memory", "disk": "disk"}
"""By exhausted dimension."""


class Holder(Record):
    """A job that holds a resource for which another job waits."""

    id: str
    namespace: str


class Holding(NamedTuple):
    """The largest holders that the reader may see, and a phrase such as `memory held by job "a", job "b"`."""

    holders: tuple[Holder, ...] = ()
    text: str = ""


@final
class Holders:
    """Finds holders in one state. Waiting jobs with the same needs share one search.

    A job is named if the view shows it. With `is_own_namespace_only`, it must also be in the waiting job's namespace.
    """

    def __init__(self, view: Snapshot, *, is_own_namespace_only: bool = False) -> None:
        self._view = view
        self._is_own_namespace_only = is_own_namespace_only
        self._found: dict[Hashable, Counter[tuple[str, str]]] = {}

    def of(self, job: Job, blocked: Evaluation) -> Holding:
        """For the first group that lacks a resource."""
        for group in job.task_groups:
            metric = (blocked.failed_tg_allocs or {}).get(group.name)
            if metric is None or not metric.dimension_exhausted:
                continue
            ask = Ask(job, group)
            if noun := _scarcest(metric.dimension_exhausted, ask):
                return self._described(job, noun, self._amounts(ask, blocked, noun))
        return Holding()

    def _amounts(self, ask: Ask, blocked: Evaluation, noun: str) -> Counter[tuple[str, str]]:
        """What each job holds, by namespace and ID."""
        job = ask.job
        reservation = blocked.waiting.reservation if blocked.waiting else None
        reserved = tuple(claim.node_id for claim in reservation.claims[:MAX_NODES]) if reservation else ()
        key = (noun, reserved, job.node_pool, job.datacenters, job.constraints, ask.constraints, ask.drivers)
        key_with_size = (key, ask.devices, ask.usage)
        if key_with_size not in self._found:
            amounts = self._found[key_with_size] = Counter()
            for node_id in reserved or (node.id for node in islice(self._suitable(ask, blocked), MAX_NODES)):
                for alloc in Snapshot.allocs_by_node(self._view, node_id):  # also those that the view hides
                    if not alloc.is_client_terminal:
                        amounts[alloc.namespace, alloc.job_id] += _amount(alloc, noun)
        return self._found[key_with_size]

    def _suitable(self, ask: Ask, blocked: Evaluation) -> Iterator[Node]:
        """The nodes that could hold the group if they were empty."""
        classes, need = blocked.class_eligibility or {}, ask.usage
        for node in Snapshot.nodes(self._view):
            is_ready = node.status == READY and node.scheduling_eligibility == ELIGIBLE
            if not is_ready or not classes.get(node.computed_class, True) or any(static_filter_reasons(node, ask)):
                continue
            has = capacity_of(node)
            if has.cpu >= need.cpu and has.memory >= need.memory and has.disk >= need.disk:
                yield node

    def _described(self, job: Job, noun: str, amounts: Counter[tuple[str, str]]) -> Holding:
        others = [key for key, amount in amounts.most_common() if amount and key != (job.namespace, job.id)]
        visible = (key for key in others if self._may_name(job, *key))
        holders = tuple(Holder(id=job_id, namespace=namespace) for namespace, job_id in islice(visible, MAX_NAMES))
        names = [_name(holder, job.namespace) for holder in holders]
        if len(others) > len(holders):
            names.append("others" if holders else "other jobs")
        return Holding(holders, f"{noun} held by {', '.join(names)}" if names else "")

    def _may_name(self, job: Job, namespace: str, job_id: str) -> bool:
        if self._is_own_namespace_only and namespace != job.namespace:
            return False
        return self._view.job(namespace, job_id) is not None


def _scarcest(exhausted: Mapping[str, int], ask: Ask) -> str:
    """The resource that most nodes lack; empty if they lack something else, such as a port."""
    devices = _GPUS if any("gpu" in request.name.split("/")[:2] for request in ask.devices) else _DEVICES
    for dimension, _ in Counter(exhausted).most_common():
        if dimension.startswith("devices:"):
            return devices
        if noun := _NOUNS.get(dimension.removesuffix(HELD_BY_RAY)):
            return noun
    return ""


def _amount(alloc: Allocation, noun: str) -> int:
    resources = alloc.allocated_resources
    if noun not in (_GPUS, _DEVICES):
        return amounts_of(resources)[("CPU", "memory", "disk").index(noun)]
    devices = (device for task in resources.tasks.values() for device in task.devices) if resources else ()
    return sum(len(device.device_ids) for device in devices if (device.type == "gpu") == (noun == _GPUS))


def _name(holder: Holder, namespace: str) -> str:
    return f'job "{holder.id}"' + ("" if holder.namespace == namespace else f' of namespace "{holder.namespace}"')
