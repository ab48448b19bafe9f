"""Decides whether a new job version updates an allocation in place or replaces it.

A change that needs a task restart is destructive (R-247). The tables below and the declarations of the `orch` blocks
list all such changes; everything else (constraints, count, services, policies, kill timeouts, ...) is updated in place.
`difference` names the first change in the order of the tables.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from orch.model.job import ConsulConfig, Job, RestartPolicy, Task, TaskGroup
from orch.model.job_options import OrchBlock
from orch.model.resources import NetworkResource, Resources
from orch.model.service import Service

_NO_RESOURCES: Final = Resources()


def _renders_templates_again(policy: RestartPolicy | None) -> bool:
    return policy is not None and policy.render_templates


def _networks(networks: Iterable[NetworkResource]) -> tuple[Any, ...]:
    """The network fields to compare: all except addresses, devices and dynamic port numbers."""
    return tuple(
        (
            network.mode,
            network.mbits,
            network.hostname,
            network.dns,
            network.cni,
            [(port.label, port.to, port.host_network, port.value) for port in network.reserved_ports],
            [(port.label, port.to, port.host_network) for port in network.dynamic_ports],
        )
        for network in networks
    )


GROUP_CHANGES: Final[Mapping[str, Callable[[TaskGroup], Any]]] = {
    "number of tasks": lambda group: len(group.tasks),
    "ephemeral disk": lambda group: group.ephemeral_disk,
    "networks": lambda group: _networks(group.networks),
    "volumes": lambda group: group.volumes,
    "restart: render_templates": lambda group: _renders_templates_again(group.restart_policy),
}
"""The parts of a group that must be equal."""

TASK_CHANGES: Final[Mapping[str, Callable[[Task], Any]]] = {
    "driver": lambda task: task.driver,
    "user": lambda task: task.user,
    "config": lambda task: task.config,
    "env": lambda task: task.env,
    "artifacts": lambda task: task.artifacts,
    "vault": lambda task: task.vault,
    "secrets": lambda task: task.secrets,
    "templates": lambda task: task.templates,
    "lifecycle": lambda task: task.lifecycle,
    "csi_plugin": lambda task: task.csi_plugin_config,
    "volume_mounts": lambda task: task.volume_mounts,
    "identity": lambda task: (task.identity, task.identities),
    "logs: disabled": lambda task: task.log_config is not None and task.log_config.disabled,
    "restart: render_templates": lambda task: _renders_templates_again(task.restart_policy),
}
"""The parts of a task that must be equal; `RESOURCE_CHANGES` adds its resources."""

RESOURCE_CHANGES: Final[Mapping[str, Callable[[Resources], Any]]] = {
    "cpu": lambda resources: resources.cpu,
    "cores": lambda resources: resources.cores,
    "memory": lambda resources: resources.memory_mb,
    "memory_max": lambda resources: resources.memory_max_mb,
    "secrets memory": lambda resources: resources.secrets_mb,
    "devices": lambda resources: resources.devices,
    "numa": lambda resources: resources.numa,
    "networks": lambda resources: _networks(resources.networks),
}
"""The parts of a task's resources that must be equal."""

CONNECT_CHANGES: Final[Mapping[str, Callable[[Service], Any]]] = {
    "connect: native": lambda service: service.connect is not None and service.connect.native,
    "connect: gateway": lambda service: service.connect and service.connect.gateway,
    "connect: sidecar task": lambda service: service.connect and service.connect.sidecar_task,
    "connect: sidecar port": lambda service: (
        service.connect and service.connect.sidecar_service and (service.connect.sidecar_service.port,)
    ),
    "port": lambda service: service.port_label,
    "cluster": lambda service: service.cluster,
}
"""The parts of a Connect service that must be equal."""


def tasks_updated(new_job: Job, old_job: Job, group: str) -> bool:
    """Whether the new job version requires a destructive update of the group."""
    return difference(new_job, old_job, group) is not None


def difference(new_job: Job, old_job: Job, group: str) -> str | None:
    """Describe the group's first change that requires a destructive update; None if an in-place update is enough."""
    new, old = new_job.group(group), old_job.group(group)
    if new is None or old is None:
        return "the group itself"
    return (
        _orch(new_job.orch, old_job.orch)
        or _orch(new.orch, old.orch)
        or _first(GROUP_CHANGES, new, old)
        or _consul(new.consul, old.consul)
        or _connect(new.services, old.services)
        or _listing(new, old)
        or next((change for task in new.tasks if (change := _task(new_job, new, task, old_job, old))), None)
    )


def _first(table: Mapping[str, Callable[[Any], Any]], new: Any, old: Any) -> str | None:
    return next((label for label, part in table.items() if part(new) != part(old)), None)


def _task(new_job: Job, new_group: TaskGroup, new: Task, old_job: Job, old_group: TaskGroup) -> str | None:
    old = old_group.task(new.name)
    if old is None:
        return f"task {new.name}"
    change = (
        _first(TASK_CHANGES, new, old)
        or (_orch(new.orch, old.orch) and "orch")
        or _consul(new.consul, old.consul)
        or ("meta" if _meta(new_job, new_group, new) != _meta(old_job, old_group, old) else None)
        or _first(RESOURCE_CHANGES, new.resources or _NO_RESOURCES, old.resources or _NO_RESOURCES)
    )
    return f"task {new.name}: {change}" if change else None


def _meta(job: Job, group: TaskGroup, task: Task) -> Mapping[str, str]:
    """The task's effective metadata: the task's keys override the group's, which override the job's."""
    return {**job.meta, **group.meta, **task.meta}


def _consul(new: ConsulConfig | None, old: ConsulConfig | None) -> str | None:
    """A change of the Consul cluster or partition; adding or removing the block alone is no change."""
    if new is None or old is None or (new.cluster, new.partition) == (old.cluster, old.partition):
        return None
    return "consul"


def _connect(new: Iterable[Service], old: Iterable[Service]) -> str | None:
    """Changes of Connect services. A service that stops using Connect may keep its proxy."""
    before = {service.name: service for service in old}
    for service in new:
        earlier = before.get(service.name)
        if service.connect is None or earlier is None:
            continue
        if earlier.connect is None:
            return f"service {service.name}: connect"
        if change := _first(CONNECT_CHANGES, service, earlier):
            return f"service {service.name}: {change}"
    return None


def _listing(new: TaskGroup, old: TaskGroup) -> str | None:
    """Changed checks start as pending, so an in-place update would unlist all instances at the same time."""
    if new.orch is None or not new.orch.list_passing_only or _checked(new) == _checked(old):
        return None
    return "checks, with list_passing_only"


def _checked(group: TaskGroup) -> list[tuple[Any, ...]]:
    services = (*group.services, *(service for task in group.tasks for service in task.services))
    return [(one.name, one.port_label, one.address, one.address_mode, one.checks) for one in services if one.checks]


def _orch(new: OrchBlock | None, old: OrchBlock | None) -> str | None:
    """The first changed field of an `orch` block whose declaration says that a change replaces tasks."""
    block = new or old
    if block is None:
        return None
    for name, about in block.about().items():
        default = type(block).model_fields[name].default
        if about.replaces_tasks and getattr(new, name, default) != getattr(old, name, default):
            return name
    return None
