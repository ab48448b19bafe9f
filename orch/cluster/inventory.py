"""What exists before `up` changes anything: hosts, their files and disks, stored settings and running actors."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass

from orch.actors import supervisor
from orch.actors.hosts import running
from orch.actors.hosts.dedicated import managed_hosts
from orch.actors.hosts.survey import Report, Survey, survey
from orch.actors.supervisor import Host
from orch.cluster.changes import newest
from orch.common.protocols.to_any import Description
from orch.common.storage.data_dir import Identity
from orch.config.files.layers import to_settings
from orch.config.settings.records import DEFAULT_DATA_DIR, ClusterSettings, NodeSettings, ServerSettings
from orch.config.settings.stored import StoredSettings
from orch.model.encoding.codec import unpack
from orch.model.errors import UserError

Places = tuple[tuple[Identity, Host], ...]
"""Servers with their hosts, ordered by id."""


@dataclass(frozen=True, kw_only=True)
class Inventory:
    """The state of a Ray cluster as far as it concerns orch."""

    hosts: tuple[Host, ...]
    found: Survey
    data_dir: str
    """The data directory of hosts that set none."""
    actors: frozenset[str]
    descriptions: Mapping[str, Description]
    """The servers and node agents that answered, by actor name."""

    @property
    def reports(self) -> Mapping[Host, Report]:
        """The hosts that answered."""
        return self.found.reports

    @property
    def places(self) -> Places:
        """The servers on the hosts' disks."""
        return _places(self.reports)

    @property
    def stored(self) -> StoredSettings | None:
        """The current stored settings."""
        return _stored(self.reports)

    def server(self, server_id: int) -> ServerSettings | None:
        """The settings of a running server."""
        found = self.descriptions.get(f"server-{server_id}")
        return unpack(found.config, ServerSettings) if found and found.config else None

    def node(self, host: Host) -> NodeSettings | None:
        """The settings of a running node agent."""
        found = self.descriptions.get(f"node-{host.label}")
        return unpack(found.config, NodeSettings) if found and found.config else None

    def server_on(self, host: Host) -> ServerSettings | None:
        """The settings of the server that runs on a host."""
        identity = self.reports[host].disk.server
        return self.server(identity.server_id) if identity else None

    def port_offset(self, host: Host) -> int | None:
        """The port offset of a host's running actors."""
        if server := self.server_on(host):
            return unpack(server.fleet, ClusterSettings).port_offset
        return node.port_offset if (node := self.node(host)) else None


def take_inventory(data_dir: str = "", *, also: Host | None = None) -> Inventory:
    """Survey all hosts. Without `data_dir`, find the directory that the cluster used last. Changes nothing.

    Of dedicated hosts, only the server hosts and `also` are surveyed.
    Raises: UserError if the disks hold different clusters, and none has most of the servers.
    """
    hosts = managed_hosts(supervisor.hosts(), also)
    found = _without_strays(survey(hosts, data_dir))
    shared = {host: one for host, one in found.reports.items() if one.is_enabled and "data_dir" not in one.layer}
    if not data_dir:
        remembered = [one.remembered for one in sorted(shared.values(), key=lambda one: not one.has_data)]
        stored = _stored(found.reports)
        data_dir = to_settings(stored.values).data_dir if stored else next(filter(None, remembered), DEFAULT_DATA_DIR)
        elsewhere = [host for host, one in shared.items() if one.data_dir != data_dir]
        # a host without a pointer looked in the default directory, where it may even have been denied access
        if again := [*elsewhere, *(found.invalid if data_dir != DEFAULT_DATA_DIR else ())]:
            found = _without_strays(_updated(found, again, survey(again, data_dir), hosts))
    actors = frozenset(supervisor.actor_names())
    present = [f"server-{identity.server_id}" for identity, _ in _places(found.reports)]
    present += [f"node-{host.label}" for host in found.reports]
    descriptions = running.describe(name for name in present if name in actors)
    return Inventory(hosts=hosts, found=found, data_dir=data_dir, actors=actors, descriptions=descriptions)


def _updated(first: Survey, asked: list[Host], second: Survey, order: tuple[Host, ...]) -> Survey:
    reports = {**{host: one for host, one in first.reports.items() if host not in asked}, **second.reports}
    invalid = {**{host: one for host, one in first.invalid.items() if host not in asked}, **second.invalid}
    return Survey({host: reports[host] for host in order if host in reports}, first.skipped | second.skipped, invalid)


def _without_strays(found: Survey) -> Survey:
    """Mark the hosts with another cluster's server, or with a copy of a server, as invalid. Raises: UserError."""
    places = _places(found.reports)
    if not places:
        return found
    ((cluster_id, count),) = Counter(identity.cluster_id for identity, _ in places).most_common(1)
    own = [place for place in places if place[0].cluster_id == cluster_id]
    if len(own) < len(places) and _running_clusters() - {cluster_id}:
        check_one_cluster(places)  # a majority of disks does not displace a running cluster
    strays = {}
    for place in places:
        identity, host = place
        if identity.cluster_id != cluster_id:
            others = own[:1]
        else:
            others = [other for other in own if other[0].server_id == identity.server_id and other[1] != host]
        try:
            check_one_cluster((*others, place))
        except UserError as error:
            strays[host] = f"host {host.label}: {error}"
    if count <= len(places) // 2 or len(strays) == len(places):
        check_one_cluster(places)
    reports = {host: report for host, report in found.reports.items() if host not in strays}
    return Survey(reports, found.skipped, found.invalid | strays)


def _running_clusters() -> set[str]:
    descriptions = running.describe(name for name in supervisor.actor_names() if name.startswith("server-"))
    return {unpack(one.config, ServerSettings).cluster_id for one in descriptions.values() if one.config}


def _places(reports: Mapping[Host, Report]) -> Places:
    known = [(one.disk.server, host) for host, one in reports.items() if one.disk.server is not None]
    return tuple(sorted(known, key=lambda place: place[0].server_id))


def _stored(reports: Mapping[Host, Report]) -> StoredSettings | None:
    return newest(one.stored for one in reports.values() if one.stored is not None)


def check_one_cluster(places: Places) -> None:
    """Two clusters, or two servers with one id, must never be mixed. Raises: UserError."""
    taken: dict[int, Host] = {}
    for identity, host in places:
        first, first_host = places[0]
        if identity.cluster_id != first.cluster_id:
            raise UserError(
                f"the disks of {first_host.address} and {host.address} hold servers of two clusters "
                f"({first.cluster_id or 'unnamed'} and {identity.cluster_id or 'unnamed'}): take one of the hosts out "
                "of this Ray cluster, move its server directory away, or choose a cluster with -data-dir"
            )
        if identity.server_id in taken and taken[identity.server_id].resource != host.resource:
            raise UserError(
                f"the disks of {taken[identity.server_id].address} and {host.address} both hold server "
                f"{identity.server_id}: one is a copy; move its server directory away"
            )
        taken[identity.server_id] = host
