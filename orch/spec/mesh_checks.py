"""Health checks with `expose`, which reach a mesh service through paths that its proxy serves outside the mesh."""

from __future__ import annotations

from hashlib import sha256

from orch.model.job import TaskGroup
from orch.model.resources import Port
from orch.model.service import ExposeConfig, ExposePath, Service, ServiceCheck, SidecarProxy
from orch.spec.durations import format_duration


def has_sidecar(service: Service) -> bool:
    """Whether the service has a sidecar proxy."""
    return service.connect is not None and service.connect.sidecar_service is not None


def expose_checks(group: TaskGroup) -> TaskGroup:
    """Add an expose path to the sidecar proxy for every HTTP or gRPC check that sets `expose`."""
    for at, service in enumerate(group.services):
        if not has_sidecar(service) or not group.networks:
            continue
        for number, check in enumerate(service.checks):
            if check.expose and check.type in ("http", "grpc"):
                group, service = _expose(group, service, number, check)
        group = group.changed(services=(*group.services[:at], service, *group.services[at + 1 :]))
    return group


def _expose(group: TaskGroup, service: Service, number: int, check: ServiceCheck) -> tuple[TaskGroup, Service]:
    """Add an expose path for one check to the service, and a listener port to the group if the check has no port."""
    if not check.port_label:
        label = f"svc_{service.name}_ck_{check_id(check, f'{service.name}_{number}')[:6]}"
        network = group.networks[0]
        port = Port(label=label, to=-1, host_network="default")
        network = network.changed(dynamic_ports=(*network.dynamic_ports, port))
        group = group.changed(networks=(network, *group.networks[1:]))
        check = check.changed(port_label=label)
    assert service.connect is not None and service.connect.sidecar_service is not None
    path = ExposePath(
        path=check.path,
        protocol=check.protocol,
        local_path_port=_port_inside(group, service.port_label),
        listener_port=check.port_label,
    )
    sidecar = service.connect.sidecar_service
    proxy = sidecar.proxy or SidecarProxy()
    paths = proxy.expose.paths if proxy.expose is not None else ()
    if path not in paths:
        proxy = proxy.changed(expose=ExposeConfig(paths=(*paths, path)))
    checks = (*service.checks[:number], check, *service.checks[number + 1 :])
    connect = service.connect.changed(sidecar_service=sidecar.changed(proxy=proxy))
    return group, service.changed(checks=checks, connect=connect)


def _port_inside(group: TaskGroup, label: str) -> int:
    """The port on which the task itself listens; 0 if the port is assigned dynamically."""
    if label.isdecimal():
        return int(label)
    for network in group.networks:
        for port in (*network.reserved_ports, *network.dynamic_ports):
            if port.label == label:
                return max(port.to, 0) or port.value
    return 0


def check_id(check: ServiceCheck, service: str) -> str:
    """A stable ID for a check: a hash of its definition, which unset fields do not affect."""
    headers = sorted(check.header.items())
    parts = (
        *(service, check.name, check.type, check.command, *check.args, check.path, check.protocol),
        *(check.port_label, format_duration(check.interval), format_duration(check.timeout), check.method),
        *(check.body, check.on_update, "true" if check.tls_skip_verify else ""),
        *(key + "".join(sorted(values)) for key, values in headers),
        *(check.address_mode, check.grpc_service, "true" if check.grpc_use_tls else ""),
        f"success{check.success_before_passing}" if check.success_before_passing else "",
        f"failures{check.failures_before_critical}" if check.failures_before_critical else "",
        f"failures-before-warning{check.failures_before_warning}" if check.failures_before_warning else "",
    )
    return sha256("".join(parts).encode("utf-8", "surrogateescape")).hexdigest()
