"""What an endpoint adds to a job: defaults for its rollouts, a network, ports, and a count within its range."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from orch.model.allocs.alloc import Allocation
from orch.model.allocs.stopping import DEFAULT_STOP_LIMITS
from orch.model.jobs.constraint import Constraint
from orch.model.jobs.job import Job
from orch.model.jobs.options import Endpoint
from orch.model.jobs.releases import differ_only_in_counts
from orch.model.jobs.resources import NetworkResource, Port, PortMapping
from orch.model.serving.endpoints import DEFAULT_PORT, PROGRAM_PORT, RELAY_PORT, endpoint_path
from orch.model.spec.intake.gangs import DISTINCT_HOSTS
from orch.model.spec.intake.implied import with_constraint
from orch.model.spec.intake.networks import BRIDGE
from orch.model.values import MINUTE, SECOND

NOT_WINDOWS: Final = Constraint.trusted({"LTarget": "${attr.kernel.name}", "Operand": "!=", "RTarget": "windows"})


def default_blocks(start_timeout: int) -> Mapping[str, Mapping[str, Any]]:
    """The defaults of the job's blocks. Without a progress deadline, the first unhealthy replica fails a release."""
    health = {"MinHealthyTime": SECOND, "HealthyDeadline": start_timeout}
    return {
        "Update": {**health, "ProgressDeadline": 0, "Canary": 1, "AutoRevert": True},
        "Migrate": health,
        "Reschedule": {"Delay": 5 * SECOND, "MaxDelay": MINUTE},
    }


def with_endpoint(job: Job) -> Job:
    """The job with what `orch { endpoint }` implies for its one group. Idempotent."""
    endpoint = job.endpoint
    if endpoint is None or len(job.task_groups) != 1:
        return job
    group = job.task_groups[0]
    network, *others = group.networks or (NetworkResource.trusted({}),)
    network = network.changed(mode=network.mode or BRIDGE)
    constraints = with_constraint(group.constraints, NOT_WINDOWS, same_attribute=False)
    if endpoint.port and network.mode != BRIDGE:  # a static port could be assigned again, on the host's next address
        constraints = with_constraint(constraints, DISTINCT_HOSTS, same_attribute=False)
    group = group.changed(
        networks=(_with_ports(network, endpoint), *others),
        constraints=constraints,
        shutdown_delay=DEFAULT_STOP_LIMITS.ordinary if group.shutdown_delay is None else group.shutdown_delay,
    )
    return job.changed(task_groups=(group,))


def _with_ports(network: NetworkResource, endpoint: Endpoint) -> NetworkResource:
    def port(label: str, number: int = 0) -> Port:
        return Port.trusted({"Label": label, "Value": number, "HostNetwork": "default"})

    static, dynamic = list(network.reserved_ports), list(network.dynamic_ports)
    labels = {one.label for one in (*static, *dynamic)}
    if RELAY_PORT not in labels:
        dynamic.append(port(RELAY_PORT))
    if network.mode != BRIDGE and PROGRAM_PORT not in labels:
        (static if endpoint.port else dynamic).append(port(PROGRAM_PORT, endpoint.port))
    return network.changed(reserved_ports=tuple(static) or network.reserved_ports, dynamic_ports=tuple(dynamic))


def with_replicas(job: Job, existing: Job | None) -> Job:
    """A submitted endpoint keeps the count that scaling has set. A new release must prove itself on one replica."""
    endpoint = job.endpoint
    if endpoint is None:
        return job
    if existing is None or existing.endpoint is None or existing.stop:
        return with_count(job, max(job.task_groups[0].count, 1))
    count = existing.task_groups[0].count
    return with_count(job, count if differ_only_in_counts(job, existing) else max(count, 1))


def with_count(job: Job, count: int) -> Job:
    """An endpoint's job with the nearest count that its range allows."""
    assert job.endpoint is not None, "only an endpoint has a range"
    return job.changed(task_groups=(job.task_groups[0].changed(count=job.endpoint.nearest_count(count)),))


def port_of(alloc: Allocation, label: str) -> PortMapping | None:
    """A port of the allocation's group."""
    ports = alloc.allocated_resources.shared.ports if alloc.allocated_resources else ()
    return next((port for port in ports if port.label == label), None)


def program_port(endpoint: Endpoint, alloc: Allocation) -> int:
    """Where the relay finds the replica's program."""
    on_host = port_of(alloc, PROGRAM_PORT)
    return on_host.value if on_host else endpoint.port or DEFAULT_PORT


def endpoint_variables(job: Job, alloc: Allocation) -> dict[str, str]:
    """The port that the program must listen on, under the name that web servers read, and the prefix of its URL."""
    if job.endpoint is None:
        return {}
    return {"PORT": str(program_port(job.endpoint, alloc)), "ORCH_URL_PREFIX": endpoint_path(job.namespace, job.id)}
