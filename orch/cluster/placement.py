"""Chooses the hosts of a new cluster's servers, and prepares their directories."""

from __future__ import annotations

import secrets
from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from orch.actors.hosts import disks
from orch.actors.hosts.host_calls import on_hosts, server_dir
from orch.actors.hosts.survey import Report
from orch.actors.supervisor import Host
from orch.cluster.inventory import Inventory, Places, check_one_cluster
from orch.common.ledger.groups import NODE_GROUP
from orch.common.storage.data_dir import Identity
from orch.config.files import Layer
from orch.config.files.layers import flag
from orch.config.settings.records import DEFAULT_DATA_DIR, ClusterSettings
from orch.model.errors import UserError


def founding_plan(found: Inventory, layer: Layer, *, is_new: bool, names_data_dir: bool) -> Identity | None:
    """The first server's identity if a cluster is to be created, or its creation resumed; None if a cluster exists.

    Raises: UserError if a new, empty cluster is probably not what the operator wants.
    """
    for report in found.reports.values():
        if report.disk.server is not None and report.disk.is_founding:
            return report.disk.server
    if found.places:
        return None
    if servers := sorted(name for name in found.actors if name.startswith("server-")):
        raise UserError(
            f"orch is running ({', '.join(servers)}), but no host here has a server in {found.data_dir}: start Ray on "
            "the servers' hosts; or, to change the data directory, run `orch down` and move the data first"
        )
    if not is_new:
        _check_no_traces(found, names_data_dir)
    roles = {host: flag(one.layer, "server.enabled") for host, one in found.reports.items() if one.is_enabled}
    preferred = [host for host, role in roles.items() if role]
    others = [host for host, role in roles.items() if role is None]
    others.sort(key=lambda host: _transience(host, found.reports[host]))
    lasting = [host for host in others if not is_spot(host) and not is_autoscaled(host, found.reports[host])]
    candidates = list(dict.fromkeys((*_one_per_machine(preferred), *preferred, *_one_per_machine(lasting), *others)))
    count = int(layer["servers"].value) if "servers" in layer else _default_count(preferred, lasting)
    if count > len(candidates):
        raise UserError(
            f"{count} servers were requested, but Ray has {len(candidates)} host(s) that may run a server: every "
            "server needs a host of its own; join more hosts with `ray start`, or ask for fewer with -servers"
        )
    chosen = tuple(host.resource for host in candidates[:count])
    return Identity(server_id=1, cluster_id=secrets.token_hex(8), voters=tuple(range(1, count + 1)), hosts=chosen)


def _default_count(preferred: Sequence[Host], lasting: Sequence[Host]) -> int:
    """Hosts that the operator has marked for servers are the only ones that count, as `orch agent` relies on."""
    if len(preferred) in (3, 5):
        return len(preferred)
    return 3 if len(_one_per_machine(preferred or lasting)) >= 3 else 1


def _one_per_machine(hosts: Sequence[Host]) -> list[Host]:
    """Raylets that share an address fail together."""
    first: dict[str, Host] = {}
    for host in hosts:
        first.setdefault(host.address, host)
    return list(first.values())


def is_spot(host: Host) -> bool:
    """Whether the host's cloud may reclaim the host, by Ray's label."""
    return dict(host.labels).get("ray.io/market-type", "").lower() in ("spot", "preemptible")


def is_autoscaled(host: Host, report: Report) -> bool:
    """Whether the host is in a worker group of `ray up` or KubeRay, which replace hosts without their disks."""
    return NODE_GROUP in dict(host.labels) and "head" not in report.ray


def _transience(host: Host, report: Report) -> tuple[bool, ...]:
    """Sorts Ray's head first, then the other lasting hosts, autoscaled workers, and spot instances."""
    return is_spot(host), is_autoscaled(host, report), "head" not in report.ray


def _check_no_traces(found: Inventory, names_data_dir: bool) -> None:
    new = "or create a new, empty cluster with `orch up -new`"
    if orphans := [host.address for host, one in found.reports.items() if one.disk.was_node]:
        raise UserError(
            f"{', '.join(orphans)} belong to a cluster whose servers are not here: start Ray "
            f"on the servers' hosts first, then `orch up` again; {new}"
        )
    for host, report in found.reports.items():
        for directory in report.other_servers:
            if (label := directory.rpartition("/server-")[2]) in [one.label for one in found.reports]:
                continue  # raylets share this disk, and a concurrent `orch up` is creating the cluster
            raise UserError(
                f"host {host.label} has the directory {directory}. If this host's address changed, "
                f"restart Ray with --resources '{{\"orch_host_{label}\": 1}}'; {new}"
            )
        if not names_data_dir and report.remembered == report.data_dir != DEFAULT_DATA_DIR:
            raise UserError(
                f"host {host.label} kept its data in {report.remembered}, which now holds none: mount that disk, or "
                f"name the right directory with -data-dir; {new}"
            )


def planned_places(plan: Identity, found: Inventory) -> Places:
    """The servers of a founding plan. Raises: UserError if a host of the plan is missing."""
    by_resource = {host.resource: host for host in found.reports}
    if missing := [name for name in plan.hosts if name not in by_resource]:
        raise UserError(f"{', '.join(missing)} must run the servers of the new cluster: start Ray there again")
    pairs = zip(plan.voters, plan.hosts, strict=True)
    return tuple((replace(plan, server_id=voter), by_resource[name]) for voter, name in pairs)


def found_cluster(plan: Identity, found: Inventory, settings: Mapping[Host, ClusterSettings]) -> Places:
    """Prepare the directories of all servers of a new cluster before any server starts.

    The first server's directory holds the plan. A concurrent or repeated `orch up` finds the plan there and follows
    it, so there is only ever one cluster. The caller stores the settings, then calls `disks.finish_founding`.
    """
    first = planned_places(plan, found)[0][1]
    first_dir = server_dir(settings[first].data_dir, first)
    (plan,) = on_hosts([(first, disks.prepare, (first_dir, plan, True))])
    places = planned_places(plan, found)
    made = on_hosts([(host, disks.prepare, (server_dir(settings[host].data_dir, host), one)) for one, host in places])
    check_one_cluster(tuple((identity, host) for identity, (_, host) in zip(made, places, strict=True)))
    return places
