"""How many of the queued allocations their quotas would admit, if hosts came for them."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property
from typing import final

from msgspec.structs import replace

from orch.core.ledger.layout import DEFAULT_CORE_MHZ
from orch.core.scheduling.ask import Ask
from orch.core.scheduling.assignment.shares import ShareRequest
from orch.core.scheduling.settings import settings_for
from orch.core.state.snapshot import Snapshot
from orch.core.state.tenants.quotas import namespace_quota
from orch.model.jobs.job import Job
from orch.model.jobs.resources import AllocatedResources, CPUShare, RequestedDevice
from orch.model.nodes.fit import core_speeds
from orch.model.tenants.quota import CORES, DEVICE, WHOLE, QuotaStatus, amount_in, charge_of


@final
class Allowance:
    """What is left of each quota, which the jobs use up in the order of their calls (stateful).

    A quota that borrows may use idle hosts beyond its limits, but no host is started for that.
    """

    def __init__(self, snapshot: Snapshot) -> None:
        self._snapshot = snapshot
        self._left: dict[str, dict[str, int]] = {}

    def take(self, job: Job, queued: Mapping[str, int]) -> dict[str, int]:
        """The part of `queued`, by task group, that fits into the job's quota. A gang fits whole or not at all."""
        quota = namespace_quota(self._snapshot, job.namespace)
        if quota is None:
            return dict(queued)
        unused = {name: max(most - quota.used[name], 0) for name, most in quota.limit.items()}
        left = dict(self._left.get(quota.name, unused))
        settings = settings_for(job, self._snapshot.scheduler_config(), self._snapshot.node_pool(job.node_pool))
        admitted = {}
        for group in job.task_groups:
            cost = self._least_cost(Ask(job, group, settings.oversubscribe), quota)
            affordable = [left[name] // amount for name, amount in cost.items()]
            count = min([queued.get(group.name, 0), *affordable])
            left |= {name: left[name] - count * amount for name, amount in cost.items()}
            if count:
                admitted[group.name] = count
        is_whole = all(admitted.get(group.name, 0) == queued.get(group.name, 0) for group in job.task_groups)
        if job.is_gang and not is_whole:
            return {}
        self._left[quota.name] = left
        return admitted

    def _least_cost(self, ask: Ask, quota: QuotaStatus) -> dict[str, int]:
        """What one allocation counts for at least, on a host that does not exist yet."""
        resources = _with_core_shares(ask, self._core_mhz) if ask.cores else ask.plain
        cost = charge_of(quota, resources, None)
        for name in quota.limit:
            if name == CORES:
                cost[name] = ask.cores
            elif name.startswith(DEVICE):
                cost[name] = sum(_device_cost(request, name) for request in ask.devices)
        return {name: amount for name, amount in cost.items() if amount > 0}

    @cached_property
    def _core_mhz(self) -> int:
        """The speed of a future core: that of the slowest known core, so that no usable host is withheld."""
        speeds = (speed for node in self._snapshot.nodes() for speed in core_speeds(node).values() if speed)
        return min(speeds, default=DEFAULT_CORE_MHZ)


def _with_core_shares(ask: Ask, core_mhz: int) -> AllocatedResources:
    """The group's resources on a host with such cores. A reserved core counts with all its MHz."""
    tasks = dict(ask.plain.tasks)
    for task in ask.group.tasks:
        if task.resources and task.resources.cores:
            tasks[task.name] = replace(tasks[task.name], cpu=CPUShare(cpu_shares=task.resources.cores * core_mhz))
    return replace(ask.plain, tasks=tasks)


def _device_cost(request: RequestedDevice, dimension: str) -> int:
    """A request that leaves the vendor or the model open does not count against a limit that names one."""
    parts = request.name.split("/", 2)
    if len(parts) == 1:  # a type without a vendor
        parts.insert(0, "")
    if len(parts) == 2:
        parts.append("")
    model = "/".join(parts)
    amount = request.count * WHOLE
    if isinstance(request, ShareRequest):  # a share in MiB may be any small part of a future card
        amount = int((request.options.gpus or 0) * WHOLE) or 1
    return amount_in({DEVICE + model: amount}, dimension)
