"""`config show`: the settings of the cluster or of one host, each with its source."""

from __future__ import annotations

from collections.abc import Callable

from orch.actors.hosts.ray_launcher import differs, host_named, host_settings, node_settings
from orch.actors.hosts.survey import CLUSTER_WIDE
from orch.cluster.inventory import take_inventory
from orch.config.files import Layer, Setting
from orch.config.files.layers import ACL, from_settings
from orch.config.settings.records import ClusterSettings
from orch.model.errors import UserError


def with_defaults(layer: Layer) -> Layer:
    """The layer on top of the defaults that are not empty."""
    defaults = from_settings(ClusterSettings(), "default", with_defaults=True)
    return {ACL: Setting(value="0", source="default"), **{k: v for k, v in defaults.items() if v.value}, **layer}


def effective(label: str, data_dir: str, warn: Callable[[str], None]) -> Layer:
    """The stored settings, with a host's files and labels on top if `label` names one. Raises: UserError."""
    host = host_named(label) if label else None
    found = take_inventory(data_dir, also=host)
    unread = {**found.found.skipped, **found.found.invalid}
    if host is not None and host not in found.reports:
        raise UserError(unread[host])
    for reason in unread.values():
        warn(reason)
    if found.stored is None and unread:
        warn("the cluster's settings are unknown, so the defaults are shown: no host that was read has them")
    elif found.stored is None:
        warn(f"no server in {found.data_dir} has stored settings; `orch up` stores them")
    cluster = with_defaults(found.stored.values if found.stored else {})
    if host is None:
        if differing := [one.label for one, report in found.reports.items() if report.layer]:
            warn(f"hosts with settings of their own (see -host): {', '.join(differing)}")
        return cluster
    report = found.reports[host]
    for warning in report.warnings:
        warn(warning)
    settings = host_settings(cluster, report, host, found.hosts, found.port_offset(host))
    if (node := found.node(host)) and "{{" not in settings.http_host + settings.http_advertise:
        wanted = node_settings(settings, (), host)
        if differs(node, wanted):
            warn(f"the node on {host.label} runs with other settings; `orch up` applies these, or says why it cannot")
    shown = {**cluster, **{key: one for key, one in report.layer.items() if key not in CLUSTER_WIDE}}
    if settings.port_offset:
        source = f"{shown['http_port'].source}, plus {settings.port_offset} because raylets share the address"
        shown["http_port"] = Setting(value=str(settings.http_port), source=source)
    return shown
