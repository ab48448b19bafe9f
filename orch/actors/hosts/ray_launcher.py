"""Starts servers, brokers, schedulers and node agents as actors on the hosts of the Ray cluster."""

from __future__ import annotations

import asyncio
import logging
import re
import time
from threading import Lock
from typing import Any, Final

from msgspec.structs import replace

from orch.actors import supervisor
from orch.actors.hosts import disks
from orch.actors.hosts.host_calls import last_line, node_dir, on_hosts, server_dir
from orch.actors.hosts.host_checks import check_host
from orch.actors.hosts.private_paths import named_by
from orch.actors.hosts.running import start_call
from orch.actors.hosts.survey import Report, survey
from orch.actors.supervisor import Host
from orch.common.protocols import to_node
from orch.common.rpc.transport import open_envelope
from orch.common.storage.data_dir import Identity
from orch.config.files import Layer
from orch.config.files.layers import flag, from_settings, to_settings
from orch.config.settings.records import (
    BrokerSettings,
    ClusterSettings,
    NodeSettings,
    SchedulerSettings,
    ServerSettings,
)
from orch.config.settings.stored import read_settings, remember_data_dir, write_settings
from orch.model.encoding.codec import pack
from orch.model.errors import Conflict, NotFound, OrchError, UserError
from orch.server.broker import broker_name
from orch.server.options import is_tls_on
from orch.server.serving.ingress_settings import server_ports
from orch.task.pasting import shell_word

log: Final = logging.getLogger("orch.hosts")

HOST_POLL_SECONDS: Final = 2.0
"""How often the leader looks for Ray nodes without an agent."""
EVERYWHERE: Final = ("0.0.0.0", "::")
"""The wildcard listen addresses."""
STOP_SECONDS: Final = 120.0
"""How long the tasks of a node may take to stop."""
POLL_SECONDS: Final = 1.0
"""How often a stopping node is checked for being alive."""


def server_settings(settings: ClusterSettings, identity: Identity, host: Host) -> ServerSettings:
    """The settings of a server, given the effective settings of its host."""
    return ServerSettings(
        id=identity.server_id,
        cluster_id=identity.cluster_id,
        host=host.label,
        name=settings.node_name,
        data_dir=server_dir(settings.data_dir, host),
        http_host=settings.http_host,
        http_port=settings.http_port,
        region=settings.region,
        datacenter=settings.datacenter,
        options=settings.server_options,
        fleet=pack(settings),
        http_advertise=api_address(settings, host) if settings.http_advertise else "",
        log_options=settings.log_options,
    )


def node_settings(settings: ClusterSettings, servers: tuple[str, ...], host: Host) -> NodeSettings:
    """The settings of a node agent, given the effective settings of its host."""
    return NodeSettings(
        actor=f"node-{host.label}",
        servers=servers,
        data_dir=node_dir(settings.data_dir, host),
        name=settings.node_name,
        datacenter=settings.datacenter,
        region=settings.region,
        node_class=settings.node_class,
        node_pool=settings.node_pool,
        meta=settings.meta,
        options=settings.node_options,
        http_addr=api_address(settings, host),
        has_tls=is_tls_on(settings.server_options),
        http_host=settings.http_host,
        http_port=settings.http_port,
        host_volumes=settings.host_volumes,
        host_networks=settings.host_networks,
        port_offset=settings.port_offset,
        ray_node=host.run,
        private_paths=(settings.data_dir, *named_by(settings.server_options)),
        log_options=settings.log_options,
        server_dir=server_dir(settings.data_dir, host),
        server_ports=server_ports(settings.server_options, settings.http_port),
    )


def api_address(settings: ClusterSettings, host: Host) -> str:
    """`HOST:PORT` at which clients reach the API on a host."""
    address = settings.http_advertise or (host.address if settings.http_host in EVERYWHERE else settings.http_host)
    if re.fullmatch(r"(\[.*\]|[^:]+):\d+", address):
        return address
    return f"[{address.strip('[]')}]:{settings.http_port}" if ":" in address else f"{address}:{settings.http_port}"


def differs[ActorSettings: (ServerSettings, NodeSettings)](running: ActorSettings, wanted: ActorSettings) -> bool:
    """Whether an actor must restart to get the wanted settings. It looks up the ignored fields while it runs."""
    ignored: dict[str, Any] = {"fleet": b""} if isinstance(wanted, ServerSettings) else {"servers": (), "ray_node": ""}
    return replace(running, **ignored) != replace(wanted, **ignored)


def start_server(settings: ClusterSettings, identity: Identity, host: Host) -> None:
    """Start the server whose directory is prepared on a host, unless it is running."""
    server = server_settings(settings, identity, host)
    supervisor.ensure_actor(
        f"server-{identity.server_id}", host, f"{supervisor.ENTRY_MODULE}:make_server", pack(server)
    )


def start_broker(settings: ClusterSettings, server_id: int, host: Host) -> None:
    """Start the eval broker on a server's host, unless it is running."""
    broker = BrokerSettings(name=broker_name(server_id), data_dir=settings.data_dir)
    supervisor.ensure_actor(broker.name, host, f"{supervisor.ENTRY_MODULE}:make_broker", pack(broker))


def start_schedulers(
    settings: ClusterSettings, server_id: int, host: Host, servers: tuple[str, ...], position: int
) -> None:
    """Start the schedulers on the host of the server at `position` (from 0), unless they are running."""
    for number in range(settings.schedulers):
        name = f"scheduler-{server_id}-{number + 1}"
        scheduler = SchedulerSettings(
            name=name,
            servers=servers,
            number=position * settings.schedulers + number,
            schedulers=max(len(servers), position + 1) * settings.schedulers,
            data_dir=settings.data_dir,
        )
        supervisor.ensure_actor(name, host, f"{supervisor.ENTRY_MODULE}:make_scheduler", pack(scheduler))


def start_node(settings: ClusterSettings, servers: tuple[str, ...], host: Host) -> None:
    """Start the node agent of a host, unless it is running."""
    node = node_settings(settings, servers, host)
    supervisor.ensure_actor(node.actor, host, f"{supervisor.ENTRY_MODULE}:make_node", pack(node))


def stop_tasks_of(agent: str) -> str:
    """Have a node agent stop its tasks; returns the reason if it could not.

    Ray holds calls to an agent on a lost host, because the host might return.
    """
    import ray

    label = agent.removeprefix("node-")
    deadline = time.monotonic() + STOP_SECONDS
    response: Any = None
    while time.monotonic() < deadline:
        try:
            response = response or start_call(agent, to_node.STOP_TASKS, None)
            open_envelope(ray.get(response, timeout=POLL_SECONDS))
            return ""
        except ray.exceptions.GetTimeoutError:
            pass
        except ray.exceptions.ActorUnavailableError:  # the agent or its host has just died
            response = None
            time.sleep(POLL_SECONDS)
        except (OrchError, ValueError, ray.exceptions.RayError) as error:
            return f"the tasks of {label} may still be running, because its agent failed: {last_line(error)}"
        if label not in [host.label for host in supervisor.hosts()]:
            return (
                f"Ray has stopped on {label}: its tasks keep running. To stop them, run `ray start` there, `orch up`, "
                "and this command again"
            )
    return f"the tasks of {label} did not stop within {STOP_SECONDS:g} s; the remaining tasks keep running"


def cluster_layer(settings: ClusterSettings, directory: str) -> Layer:
    """The stored settings, which `orch up` may change while the server runs; else the server's own settings."""
    stored = read_settings(directory) if directory else None
    own = replace(settings, http_port=settings.http_port - settings.port_offset)
    return stored.values if stored else from_settings(own, "the running server")


def settings_on(
    host: Host, hosts: tuple[Host, ...], cluster: Layer, *, is_server: bool, offset: int | None = None
) -> tuple[Report, ClusterSettings]:
    """Survey and check one host of a running cluster. Raises: UserError that says why the host cannot be used."""
    found = survey([host], to_settings(cluster).data_dir)
    if host not in found.reports:
        raise UserError({**found.skipped, **found.invalid}[host])
    report = found.reports[host]
    settings = host_settings(cluster, report, host, hosts, offset)
    if not is_server and not report.runs_node:
        return report, settings
    if moved := report.moved(host.label):
        raise UserError(moved)
    try:
        ((settings, warnings),) = on_hosts([(host, check_host, (settings, is_server, not is_server, False))])
    except UserError as error:
        raise UserError(f"host {host.label}: {error}") from None
    for warning in (*report.warnings, *warnings):
        log.warning("host %s: %s", host.label, warning)
    return report, settings


def host_settings(
    cluster: Layer, report: Report, host: Host, hosts: tuple[Host, ...], offset: int | None = None
) -> ClusterSettings:
    """A host's effective settings. `offset` is the port offset that its running actors already have."""
    settings = to_settings(report.over(cluster))
    if "http_port" in report.layer:
        return settings
    if offset is None:
        return with_port(settings, host, hosts)
    return replace(settings, http_port=settings.http_port + offset, port_offset=offset)


class RayLauncher:
    """Starts and stops servers for the leader (implements `server.leader.membership.ServerLauncher`)."""

    def __init__(self, settings: ClusterSettings, cluster_id: str, directory: str = "") -> None:
        """`directory` is the leader's own, which has the stored settings."""
        self._settings = settings
        self._cluster_id = cluster_id
        self._directory = directory
        self._disks = Lock()
        """Keeps `end` from archiving a directory that `start` has just given to a new server."""

    async def check(self, host: str, members: tuple[int, ...]) -> None:
        """Check that a new server can start on a host. Raises: NotFound, Conflict, UserError."""
        await asyncio.to_thread(self._check, host, members)

    async def start(self, server_id: int, host: str, members: tuple[int, ...], *, is_reader: bool) -> None:
        """Start a server with an empty log, and its broker and schedulers."""
        await asyncio.to_thread(self._start, server_id, host, members, is_reader)

    async def was_started(self, server_id: int) -> bool:
        """Whether the server's actor exists."""
        return await asyncio.to_thread(supervisor.has_actor, f"server-{server_id}")

    async def end(self, server_id: int, host: str) -> None:
        """Stop a server permanently and archive its directory."""
        await asyncio.to_thread(self._end, server_id, host)

    def _check(self, label: str, members: tuple[int, ...]) -> tuple[Host, Report, ClusterSettings]:
        host = host_named(label)
        cluster = cluster_layer(self._settings, self._directory)
        report, settings = settings_on(host, supervisor.hosts(), cluster, is_server=True)
        for key in ("enabled", "server.enabled"):
            if flag(report.layer, key) is False:
                raise Conflict(f"host {label} must not run a server, according to {report.layer[key].source}")
        if (found := report.disk.server) is not None and found.server_id in members:
            raise Conflict(
                f"host {label} has server {found.server_id} already, which is a Raft peer; remove that server "
                f"first with `orch operator raft remove-peer -peer-id={shell_word(found.server_id)}`"
            )
        return host, report, settings

    def _start(self, server_id: int, label: str, members: tuple[int, ...], is_reader: bool) -> None:
        with self._disks:
            host, report, settings = self._check(label, members)
            directory = server_dir(settings.data_dir, host)
            if (previous := report.disk.server) is not None:
                # IDs are log indexes. A former leader may get here after its successor has repeated the addition
                if previous.cluster_id == self._cluster_id and previous.server_id > server_id:
                    raise Conflict(f"host {label} has got server {previous.server_id} meanwhile")
                _end_actors(previous.server_id)
                on_hosts([(host, disks.archive_directory, (directory,))])
            identity = Identity(server_id=server_id, cluster_id=self._cluster_id, is_reader=is_reader)
            (prepared,) = on_hosts([(host, disks.prepare, (directory, identity))])
            if prepared != identity:
                raise Conflict(f"host {label} has got server {prepared.server_id} meanwhile: repeat the command")
            if self._directory and (stored := read_settings(self._directory)):
                on_hosts([(host, write_settings, (directory, stored))])
            on_hosts([(host, remember_data_dir, (host.label, settings.data_dir))])
            start_broker(settings, server_id, host)
            start_server(settings, identity, host)
            names = tuple(f"server-{member}" for member in members)
            start_schedulers(settings, server_id, host, names, members.index(server_id))

    def _end(self, server_id: int, label: str) -> None:
        _end_actors(server_id)
        if not label:
            return
        host = host_named(label)
        with self._disks:
            data_dir = to_settings(cluster_layer(self._settings, self._directory)).data_dir
            report = survey([host], data_dir).reports.get(host)
            if report and report.disk.server is not None and report.disk.server.server_id == server_id:
                on_hosts([(host, disks.archive_directory, (server_dir(report.data_dir, host),))])


def with_port(settings: ClusterSettings, host: Host, hosts: tuple[Host, ...]) -> ClusterSettings:
    """Raylets that share an address get consecutive API ports, starting with the configured port."""
    neighbours = list(dict.fromkeys(other.resource for other in hosts if other.address == host.address))
    offset = neighbours.index(host.resource)
    return replace(settings, http_port=settings.http_port + offset, port_offset=offset)


def host_named(label: str) -> Host:
    """Find a Ray host by name, address or hostname. Raises: NotFound that lists the known hosts."""
    hosts = supervisor.hosts()
    found = next((host for host in hosts if label in (host.label, host.address, host.resource)), None)
    found = found or supervisor.host_with_hostname(label)
    if found is None:
        names = ", ".join(host.label for host in hosts)
        raise NotFound(f"Ray has no host {label!r}; it has {names}. Join it first with `ray start`")
    return found


def _end_actors(server_id: int) -> None:
    """Stop a server, its broker and its schedulers."""
    for name in supervisor.actor_names():
        if name in (f"server-{server_id}", broker_name(server_id)) or name.startswith(f"scheduler-{server_id}-"):
            supervisor.end_actor(name)
