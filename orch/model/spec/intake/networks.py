"""The networks that a group's tasks end up in, and a namespace's default network."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from orch.model.jobs.job import BATCH, Job, Task, TaskGroup
from orch.model.jobs.resources import NetworkResource
from orch.model.spec.intake.implied import add_implied_constraints

HOST: Final = "host"
BRIDGE: Final = "bridge"
CONTAINER_DRIVERS: Final = ("docker", "podman")


def effective_modes(group: TaskGroup) -> Iterator[tuple[str, str]]:
    """Each network mode that the group uses, with the path of the field that causes the mode."""
    for at, network in enumerate(group.networks):
        yield network.mode or HOST, f"Networks[{at}].Mode"
    for at, task in enumerate(group.tasks):
        if task.driver not in CONTAINER_DRIVERS:
            if not group.networks:
                yield HOST, "Networks"
        elif _may_join_host(task):
            yield HOST, f"Tasks[{at}].Config.network_mode"


def _may_join_host(container: Task) -> bool:
    """A value that the node interpolates, a network's ID, or another process's network may be the host's."""
    mode = str(container.config.get("network_mode") or "").lower()
    return bool(re.search(r"^(host|[0-9a-f]+)$|^(container|ns):|\$\{|allow_host_loopback", mode))


def with_own_networks(job: Job) -> Job:
    """The job with a bridge network for each batch group that would use the host's network without asking for it.

    So does a run's container, since the daemon's own bridge would admit other containers on every port.
    The members of a gang and a Ray driver must be reachable from other hosts on any port, so they stay as they are.
    """
    if job.type != BATCH or job.is_gang:
        return job

    def needs_bridge(group: TaskGroup) -> bool:
        uses_host = any(mode == HOST for mode, _ in effective_modes(group))
        return _is_undecided(group) and (uses_host or job.run is not None)

    groups = (_bridged(group) if needs_bridge(group) else group for group in job.task_groups)
    return job.changed(task_groups=tuple(groups))


def leaves_network_open(job: Job, group: TaskGroup) -> bool:
    """Whether the group is a single run whose containers would join the daemon's bridge, which admits every port."""
    if job.run is None or job.type != BATCH or job.is_gang or group.networks:
        return False
    return _is_undecided(group) and all(task.driver in CONTAINER_DRIVERS for task in group.tasks)


def _is_undecided(group: TaskGroup) -> bool:
    if any(network.mode for network in group.networks):
        return False
    return not any(task.config.get("network_mode") or (task.orch and task.orch.ray_driver) for task in group.tasks)


def _bridged(group: TaskGroup) -> TaskGroup:
    """A run's `-port 8888` has its number as its label. Only the run's own network needs that port to be free."""
    network, *others = group.networks or (NetworkResource.trusted({}),)
    inner = [port for port in network.reserved_ports if port.label == str(port.value) and not port.to]
    if inner:
        network = network.changed(
            reserved_ports=tuple(port for port in network.reserved_ports if port not in inner),
            dynamic_ports=(*network.dynamic_ports, *(port.changed(value=0, to=port.value) for port in inner)),
        )
    return add_implied_constraints(group.changed(networks=(network.changed(mode=BRIDGE), *others)))
