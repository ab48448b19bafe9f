"""`up`: stores the settings, starts what is missing, applies what changed, and waits."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Final

import msgspec

from orch.actors import supervisor
from orch.actors.hosts import disks
from orch.actors.hosts.host_calls import HostCall, on_hosts, server_dir
from orch.actors.hosts.ray_launcher import api_address, start_broker, start_node, start_schedulers, start_server
from orch.actors.hosts.running import describe
from orch.actors.supervisor import Host
from orch.cluster import orders, readiness, rollout
from orch.cluster.changes import Changes
from orch.cluster.placement import found_cluster
from orch.cluster.planning import Plan, make_plan
from orch.cluster.ray_checks import check_ray, check_server_hosts, check_withheld
from orch.cluster.waves import in_waves
from orch.common.rpc.ray_internals import check_needed_names
from orch.common.rpc.ray_releases import is_untested, untested_notice
from orch.config.files import Setting
from orch.config.files.layers import from_settings, under
from orch.config.settings.node_options import check_options
from orch.config.settings.records import ClusterSettings
from orch.config.settings.stored import StoredSettings, remember_data_dir, write_settings
from orch.core.acl.principals import is_on
from orch.model.errors import SystemFailure, UserError
from orch.model.options.drivers import RAW_EXEC
from orch.model.record import Record
from orch.server.options import check_server_options, is_tls_on

log: Final = logging.getLogger("orch.cluster")

NO_NODES: Final = "no host runs a node, so no task can run: join a host, or set client { enabled = true } on one"


class Running(Record):
    """A working cluster: its API address, and the addresses of the hosts with a working server or a registered node."""

    address: str
    servers: tuple[str, ...]
    nodes: tuple[str, ...]
    has_acl: bool = False
    data_dir: str = ""
    has_raw_exec: bool = False
    """Whether any node allows the `raw_exec` driver."""


def check_settings(settings: ClusterSettings) -> None:
    """Check complete settings without a cluster. Raises: UserError."""
    if not Path(settings.data_dir).is_absolute():
        raise UserError(f"the data directory must be an absolute path, as each host has its own: {settings.data_dir!r}")
    check_options(settings.node_options)
    check_server_options(settings.server_options)


def up(
    settings: ClusterSettings | None = None,
    *,
    progress: Callable[[str], None] = log.info,
    changes: Changes | None = None,
    warn: Callable[[str], None] = log.warning,
    checks_ray: bool = True,
) -> Running:
    """Start what is missing of a cluster, and restart the actors whose settings changed. Needs `connect` first.

    Fields of `settings` that differ from their defaults override the stored settings, and `changes` override both.
    Raises: UserError for settings that cannot be applied, SystemFailure if the cluster does not come up.
    """
    check_needed_names()  # Ray lets only hosts with the head's release join, so this host stands for all
    if is_untested():
        warn(untested_notice())
    changes = changes or Changes()
    if settings is not None:
        flags = {**from_settings(settings, "ClusterSettings"), **changes.flags}
        changes = replace(changes, flags=flags, is_new=changes.is_new or settings.is_new)
    plan = make_plan(changes, warn)
    reports = plan.found.reports
    servers = {host: reports[host] for _, host in plan.places}
    for check in (*check_ray(reports), *check_withheld(reports), *check_server_hosts(servers)) if checks_ray else ():
        if check.fix:
            warn(f"{check.text}. Fix: {check.fix}")
    stored, pending = plan.found.stored, rollout.replacements(plan)
    is_changed = stored is None or under(stored.values, "") != under(plan.layer, "")
    if is_changed or any(one.is_server for one in pending):
        rollout.check_servers_reachable(plan)
    unreachable = sorted(
        {f"node-{host.label}" for host in plan.nodes} & plan.found.actors - plan.found.descriptions.keys()
    )
    if plan.founding:
        progress(f"creating a new cluster in {plan.settings[plan.places[0][1]].data_dir}")
        plan = replace(plan, places=found_cluster(plan.founding, plan.found, plan.settings))
    current = stored if stored and stored.values == plan.layer else _revised(stored, dict(plan.layer), 1)
    _store(plan, current, warn)
    if plan.founding:
        first = plan.places[0][1]
        on_hosts([(first, disks.finish_founding, (server_dir(plan.settings[first].data_dir, first),))])
    _start_missing(plan, progress)
    if pending:
        rollout.roll(pending, progress, lambda: _store(plan, _revised(stored, (stored or current).values, 2), warn))
    hosts = orders.post_order(plan.layer, rollout.server_names(plan), warn) if plan.is_dedicated else ()
    running = _wait(plan, progress, warn)
    if plan.is_dedicated:
        running = _with_own_nodes(running, hosts, plan, changes, progress, warn)
    if unreachable and is_changed:
        raise SystemFailure(
            f"{', '.join(unreachable)} did not respond in time to get the new settings: run `orch up` again"
        )
    return running


def _revised(stored: StoredSettings | None, values: dict[str, Setting], steps: int) -> StoredSettings:
    return StoredSettings(revision=(stored.revision if stored else 0) + steps, written_at=time.time_ns(), values=values)


def _store(plan: Plan, stored: StoredSettings, warn: Callable[[str], None]) -> None:
    """The settings are on disk before any actor uses them."""
    reports = plan.found.reports
    writes: list[HostCall] = [
        (host, write_settings, (server_dir(plan.settings[host].data_dir, host), stored))
        for _, host in plan.places
        if reports[host].stored != stored
    ]
    pointers: list[HostCall] = [
        (host, remember_data_dir, (host.label, own.data_dir))
        for host, own in plan.settings.items()
        if reports[host].remembered != own.data_dir or not reports[host].has_data
    ]
    # In two rounds, since Ray would start a second worker for a second call at once, which takes about a second.
    for warning in filter(None, [*on_hosts(writes), *on_hosts(pointers)]):
        warn(warning)


def _start_missing(plan: Plan, progress: Callable[[str], None]) -> None:
    names, actors = rollout.server_names(plan), plan.found.actors
    for name, (identity, host) in zip(names, plan.places, strict=True):
        if name not in actors:
            progress(f"starting server {identity.server_id} on {host.address}, port {plan.settings[host].http_port}")
            start_server(plan.settings[host], identity, host)
    if not plan.founding:  # clients are waiting for the API, so the other actors must not compete for the CPU yet
        describe(name for name in names if name not in actors)
    in_waves(
        lambda host: start_node(plan.settings[host], names, host),
        plan.nodes,
        lambda count: progress(f"{count} of {len(plan.nodes)} node agents are starting"),
    )
    for position, (identity, host) in enumerate(plan.places):
        start_broker(plan.settings[host], identity.server_id, host)
        schedulers = [name for name in actors if name.startswith(f"scheduler-{identity.server_id}-")]
        if len(schedulers) != plan.settings[host].schedulers:  # their shards depend on their number
            for name in schedulers:
                supervisor.end_actor(name)
        start_schedulers(plan.settings[host], identity.server_id, host, names, position)


def _wait(plan: Plan, progress: Callable[[str], None], warn: Callable[[str], None]) -> Running:
    names = rollout.server_names(plan)
    progress("waiting for a leader")
    serving = readiness.wait_for_servers(names, progress)
    if not plan.nodes and not plan.is_dedicated:
        warn(NO_NODES)
    elif failed := readiness.wait_for_nodes([f"node-{host.label}" for host in plan.nodes], progress):
        reasons = "".join(f"\n{name}: {reason}" for name, reason in failed.items())
        raise SystemFailure(f"the servers are running, but {len(failed)} of {len(plan.nodes)} nodes are not:{reasons}")
    serving = tuple(name for name in names if name in serving or readiness.ping(name).get("is_open"))  # late starters
    servers = [host for name, (_, host) in zip(names, plan.places, strict=True) if name in serving]
    first = plan.settings[servers[0]]
    return Running(
        address=f"{'https' if is_tls_on(first.server_options) else 'http'}://{api_address(first, servers[0])}",
        servers=tuple(host.address for host in servers),
        nodes=tuple(host.address for host in plan.nodes),
        has_acl=is_on(first.server_options),
        data_dir=first.data_dir,
        has_raw_exec=any(RAW_EXEC.of(plan.settings[host].node_options) for host in plan.nodes),
    )


def _with_own_nodes(
    running: Running,
    hosts: tuple[Host, ...],
    plan: Plan,
    changes: Changes,
    progress: Callable[[str], None],
    warn: Callable[[str], None],
) -> Running:
    """Wait for the nodes that dedicated hosts start. Raises: SystemFailure."""
    results = orders.wait_for_results(hosts, progress, warn)
    surveyed = {host.label for host in plan.settings}  # their warnings are printed already
    for warning in orders.warnings_of({label: one for label, one in results.items() if label not in surveyed}):
        warn(warning)
    if (errors := orders.errors_of(results)) and not changes.skips_invalid_hosts:
        failed = sum(bool(result.error) for result in results.values())
        summary = f"the servers have the settings, but {failed} of {len(hosts)} hosts cannot run their node with them"
        raise SystemFailure("\n".join([f"{summary}:", *errors]))
    for error in errors:
        warn(error)
    nodes = [result for result in results.values() if result.runs_node]
    if not nodes and len(results) == len(hosts):
        warn(NO_NODES)
    addresses = tuple(node.address for node in nodes)
    return msgspec.structs.replace(running, nodes=addresses, has_raw_exec=any(node.has_raw_exec for node in nodes))
