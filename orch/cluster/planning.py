"""Decides and checks everything that `up` is going to do. Changes nothing."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from orch.actors import supervisor
from orch.actors.hosts import host_calls
from orch.actors.hosts.dedicated import is_dedicated, server_hosts, unusable_options
from orch.actors.hosts.host_calls import node_dir, server_dir
from orch.actors.hosts.host_checks import check_host, check_master_key
from orch.actors.hosts.ray_launcher import host_settings
from orch.actors.hosts.survey import Survey, survey
from orch.actors.supervisor import Host
from orch.cluster import access
from orch.cluster.changes import KEYRING, Changes, apply, cluster_part
from orch.cluster.inventory import Inventory, Places, take_inventory
from orch.cluster.placement import founding_plan, planned_places
from orch.cluster.ray_checks import check_token
from orch.common.installation import own_release
from orch.common.storage.data_dir import Identity
from orch.config.files import Layer, Setting, load
from orch.config.files.layers import (
    META,
    OPTION,
    SERVER_OPTION,
    flag,
    invalid_value,
    to_settings,
    under,
)
from orch.config.files.loader import absolute
from orch.config.settings.node_options import invalid_options
from orch.config.settings.records import ClusterSettings
from orch.formats.settings import inferred
from orch.model.errors import OrchError, UserError
from orch.model.options.server import KEYRING_FILE
from orch.model.util.sizes import plural
from orch.server.options import invalid_server_options
from orch.task.pasting import shell_word

Warn = Callable[[str], None]

SAMPLED_CLIENTS: Final = 16
"""Before dedicated hosts get a new cluster, this many client hosts are searched for the data of an earlier cluster."""


@dataclass(frozen=True, kw_only=True)
class Plan:
    """The cluster as it is to be."""

    found: Inventory
    layer: Layer
    founding: Identity | None
    places: Places
    nodes: tuple[Host, ...]
    """The hosts on which `up` starts the node agent. Dedicated hosts do that themselves."""
    settings: Mapping[Host, ClusterSettings]
    """The effective settings of each host that runs a server or a node."""
    failed_servers: frozenset[Host] = frozenset()
    """Hosts that failed a server's checks. Such a server starts and reports its error, but is never replaced."""

    @property
    def is_dedicated(self) -> bool:
        """Whether the cluster has dedicated hosts."""
        return bool(server_hosts(self.found.hosts))


def check_changes(changes: Changes) -> None:
    """The checks that need no cluster. Raises: UserError."""
    flags = changes.flags
    problems = [*invalid_options(under(flags, OPTION)), *invalid_server_options(under(flags, SERVER_OPTION))]
    for key, one in flags.items():
        is_flag = one.source.startswith("flag ") and not key.startswith((OPTION, SERVER_OPTION, META))
        if (is_flag or key == "data_dir") and (reason := invalid_value(key, one.value)):
            problems.append(f"{one.source.removeprefix('flag ') if is_flag else key} {reason}")
    if problems:
        raise UserError("\n".join(problems))
    load(changes.config_paths)


def make_plan(changes: Changes, warn: Warn) -> Plan:
    """Raises: UserError that lists what cannot be done."""
    check_changes(changes)
    changes = replace(changes, config_paths=tuple(str(absolute(path)) for path in changes.config_paths))
    found, files = _inventory_and_files(changes, warn)
    _check_versions(found, warn)
    named = {**files, **changes.flags}
    before = found.stored.values if found.stored else inferred.cluster_layer(found, warn)
    layer, warnings = apply(before, files, changes, {host.label: one.layer for host, one in found.reports.items()})
    for warning in warnings:
        warn(warning)
    layer = _with_data_dir(layer, found)
    inferred.check_certificate(found, layer)
    found = _without_unappliable(found, changes, warn)
    if server_hosts(found.hosts):
        _check_dedicated_options(layer, named, warn)
    founding = founding_plan(_with_clients(found), layer, is_new=changes.is_new, names_data_dir="data_dir" in named)
    if founding:
        layer = access.for_new_cluster(layer, found.reports)
    places = planned_places(founding, found) if founding else found.places
    if founding and len(places) > 1:
        layer = {"servers": Setting(value=str(len(places)), source="the hosts of the first `orch up`"), **layer}
    if changes.is_new and not founding:
        warn(f"-new has no effect: {found.data_dir} holds a cluster. For an empty cluster, choose another -data-dir")
    if not founding and (problems := list(_fixed_settings(found, before, layer, named))):
        raise UserError("\n".join(problems))
    nodes = tuple(host for host, one in found.reports.items() if one.runs_node)
    plan = Plan(found=found, layer=layer, founding=founding, places=places, nodes=nodes, settings={})
    plan = _checked_on_hosts(plan, changes, warn)
    _check_access(plan, changes, warn)
    if not founding:
        _check_new_master_key(plan, before)
        for warning in _missing_servers(plan):
            warn(warning)
    return replace(plan, nodes=()) if plan.is_dedicated else plan


def _check_access(plan: Plan, changes: Changes, warn: Warn) -> None:
    """An existing cluster must come back without an operator, and while its hosts are upgraded one by one."""
    found = plan.found
    problems = [f"{check.text}. Fix: {check.fix}" for check in check_token(found.reports) if check.fix]
    problems += filter(None, [access.problem_of(plan.layer, found.reports, plan.settings)])
    releases = [one.release for one in found.reports.values()] + [one.release for one in found.descriptions.values()]
    is_upgrading = any(release != own_release() for release in releases)
    is_excused = not plan.founding and not changes.names_settings and (changes.skips_invalid_hosts or is_upgrading)
    if problems and not is_excused:
        raise UserError("\n".join(problems))
    for problem in problems:
        warn(f"after the upgrade of all hosts: {problem}" if is_upgrading else problem)


def _check_dedicated_options(layer: Layer, named: Layer, warn: Warn) -> None:
    """A setting that was stored before the hosts became dedicated must not keep the cluster down."""
    for key, reason in unusable_options(layer):
        if key in named:
            raise UserError(f"{layer[key].source}: {reason}: omit that setting, or turn ray.dedicated off on all hosts")
        warn(f"{reason}: remove the stored setting with `orch up -unset {shell_word(key)}`")


def _with_clients(found: Inventory) -> Inventory:
    if found.places or not server_hosts(found.hosts):
        return found
    clients = [host for host in supervisor.hosts() if is_dedicated(host) and host not in found.hosts]
    reports = survey(clients[:SAMPLED_CLIENTS], found.data_dir).reports
    return replace(found, found=found.found._replace(reports={**found.reports, **reports}))


def _check_new_master_key(plan: Plan, before: Layer) -> None:
    """Only a change is rejected: a cluster that has lost its master key must still start."""
    calls = []
    for _, host in plan.places:
        running, previous = plan.found.server_on(host), plan.found.reports[host].over(before)
        old = previous[KEYRING].value if KEYRING in previous else ""
        if running is not None:
            old = KEYRING_FILE.text(running.options)
        settings = plan.settings[host]
        if (new := KEYRING_FILE.text(settings.server_options)) != old and host not in plan.failed_servers:
            calls.append((host, check_master_key, (server_dir(settings.data_dir, host), new)))
    results = zip(calls, host_calls.try_on_hosts(calls) if calls else [], strict=True)
    if problems := {host: str(result) for (host, _, _), result in results if isinstance(result, OrchError)}:
        raise UserError(_one_message(problems))


def _missing_servers(plan: Plan) -> Iterator[str]:
    for host, report in plan.found.reports.items():
        expected = int(report.layer["servers"].value) if "servers" in report.layer else 0
        if flag(report.layer, "server.enabled") and report.disk.server is None and expected > len(plan.places):
            yield (
                f"host {host.label} runs no server, because bootstrap_expect applies only to a new cluster: "
                f"run `orch operator raft add-peer -host={shell_word(host.label)}`"
            )


def _inventory_and_files(changes: Changes, warn: Warn) -> tuple[Inventory, Layer]:
    """A `-config` file that a host's `ORCH_CONFIG` names is that host's own file, not a default for the others."""
    config = load(changes.config_paths)
    named = {**config.values, **changes.flags}
    found = take_inventory(named["data_dir"].value if "data_dir" in named else "")
    own = {file for report in found.reports.values() for file in report.named_files}
    if own & set(config.files):
        config = load(file for file in config.files if file not in own)
        if "data_dir" in named and "data_dir" not in {**config.values, **changes.flags}:
            found = take_inventory()
    if found.found.invalid and not changes.skips_invalid_hosts:
        raise UserError("\n".join(found.found.invalid.values()))
    files, warnings = cluster_part(config.values)
    for warning in (*config.warnings, *warnings, *_host_warnings(found.found)):
        warn(warning)
    return found, files


def _host_warnings(found: Survey) -> Iterator[str]:
    for reason in (*found.skipped.values(), *found.invalid.values()):
        yield f"{reason}. The host is skipped"
    hosts: dict[str, list[str]] = {}
    for host, report in found.reports.items():
        for warning in report.warnings:
            hosts.setdefault(warning, []).append(host.label)
        if report.disk.server is not None and flag(report.layer, "server.enabled") is False:
            yield (
                f"host {host.label} keeps server {report.disk.server.server_id} despite "
                f"{report.layer['server.enabled'].source}; remove it with `orch operator raft remove-peer`"
            )
    for warning, labels in hosts.items():
        yield f"host {labels[0]}{f' and {len(labels) - 1} more' if labels[1:] else ''}: {warning}"


def _check_versions(found: Inventory, warn: Warn) -> None:
    for name, description in sorted(found.descriptions.items()):
        if not description.release.runs_beside(own_release()):
            runs = f"orch {description.version}" if description.version else "an earlier release of orch"
            flags = "" if description.version else " with its first flags, such as -data-dir; it stored no settings"
            raise UserError(
                f"{name} runs {runs}, and this is orch {supervisor.version()}: "
                f"run `orch down`, which leaves tasks running, then `orch up` again{flags}"
            )
    for host, report in found.reports.items():
        names = (f"node-{host.label}", f"server-{report.disk.server.server_id}" if report.disk.server else "")
        running = {found.descriptions[name].version for name in names if name in found.descriptions}
        if report.is_enabled and (outdated := sorted(running - {report.release.version})):
            warn(
                f"host {host.label} has orch {report.release.version}, but still runs {outdated[0]}: "
                f"run `orch operator upgrade restart -host {shell_word(host.label)}`"
            )


def _with_data_dir(layer: Layer, found: Inventory) -> Layer:
    """The directory that was surveyed stays in use, even if the file that named it no longer does."""
    if to_settings(layer).data_dir == found.data_dir:
        return layer
    return {**layer, "data_dir": Setting(value=found.data_dir, source="the directory used last")}


def _fixed_settings(found: Inventory, before: Layer, layer: Layer, named: Layer) -> Iterator[str]:
    """Settings that only a new cluster can choose."""
    old, new = to_settings(before), to_settings(layer)
    if found.stored and old.region != new.region:
        yield f'cannot change the region from "{old.region}" to "{new.region}": stored jobs belong to it'
    sizes = {len(found.places), *(len(identity.voters) for identity, _ in found.places)}
    sizes |= {old.servers} if "servers" in before else set()
    if "servers" in named and new.servers not in sizes:
        yield (
            f"cannot change the number of servers to {new.servers}: this cluster has {len(found.places)} here. "
            "Use `orch operator raft add-peer -host=HOST` or `orch operator raft remove-peer`"
        )


def _without_unappliable(found: Inventory, changes: Changes, warn: Warn) -> Inventory:
    """Leave out the hosts whose own settings conflict with their data or actors. Raises: UserError."""
    problems = dict(_unappliable(found, changes, warn))
    if not problems:
        return found
    reports = {host: report for host, report in found.reports.items() if host not in problems}
    rest = replace(found, found=Survey(reports, found.found.skipped, found.found.invalid | problems))
    # without a server, `up` would create an empty cluster beside the data that was left behind
    if not changes.skips_invalid_hosts or changes.names_settings or not rest.places:
        raise UserError("\n".join(problems.values()))
    for problem in problems.values():
        warn(f"{problem}. The host is skipped")
    return rest


def _unappliable(found: Inventory, changes: Changes, warn: Warn) -> Iterator[tuple[Host, str]]:
    for host, report in found.reports.items():
        node, label = found.node(host), host.label
        if node and not report.runs_node:
            yield (
                host,
                f"host {label} is disabled, but runs a node: drain it with `orch down -host {shell_word(label)}`",
            )
        elif node and node.data_dir != node_dir(report.data_dir, host):
            problem = (
                f"cannot change the data directory of host {label} from {Path(node.data_dir).parent} to "
                f"{report.data_dir} while orch is running: run `orch down` and move the data first"
            )
            yield host, problem
        elif report.is_enabled and (moved := report.moved(label)) and not changes.is_new:
            if "data_dir" in changes.flags and "data_dir" not in report.layer:
                warn(f"host {label} has other data in {report.remembered}, which `-data-dir` now leaves unused")
            else:
                yield host, moved


def _checked_on_hosts(plan: Plan, changes: Changes, warn: Warn) -> Plan:
    found, servers = plan.found, {host for _, host in plan.places}
    calls = []
    for host in (one for one in found.reports if one in servers or one in plan.nodes):
        settings = host_settings(plan.layer, found.reports[host], host, found.hosts, found.port_offset(host))
        holder = found.server_on(host) or found.node(host)
        # an existing cluster starts even if one port is taken; that server then reports the problem and retries
        needs_port = holder.http_port != settings.http_port if holder else plan.founding is not None
        calls.append((host, check_host, (settings, host in servers, host in plan.nodes, needs_port)))
    checked, problems = {}, {}
    for (host, _, _), result in zip(calls, host_calls.try_on_hosts(calls), strict=True):
        if isinstance(result, OrchError):
            problems[host] = str(result) if str(result).startswith("host ") else f"host {host.label}: {result}"
            continue
        checked[host], warnings = result
        for warning in warnings:
            warn(f"host {host.label}: {warning}")
    if problems and not changes.skips_invalid_hosts:
        raise UserError(_one_message(problems))
    nodes = tuple(host for host in plan.nodes if host in checked)
    without_node = [
        (host, check_host, (settings, True, False, needs_port))
        for host, _, (settings, is_server, _, needs_port) in calls
        if host in problems and is_server
    ]
    failed = {}
    results = host_calls.try_on_hosts(without_node) if without_node else []
    for (host, _, arguments), result in zip(without_node, results, strict=True):
        if isinstance(result, OrchError):
            failed[host] = problems[host]
            checked[host] = arguments[0]
        else:
            checked[host] = result[0]
    if failed and (plan.founding or changes.names_settings):
        raise UserError(_one_message(failed))  # the new settings may be the cause
    for host, problem in problems.items():
        is_serving = host in servers and host not in failed
        warn(f"{problem}. {'Its server runs, and its node' if is_serving else 'The host'} is skipped")
    return replace(plan, nodes=nodes, settings=checked, failed_servers=frozenset(failed))


def _one_message(problems: Mapping[Host, str]) -> str:
    """Each distinct problem once, with all hosts that have it."""
    labels: dict[str, list[str]] = {}
    for host, problem in problems.items():
        labels.setdefault(problem.removeprefix(f"host {host.label}").lstrip(": "), []).append(host.label)
    return "\n".join(f"{plural(len(found), 'host')} {', '.join(found)}: {text}" for text, found in labels.items())
