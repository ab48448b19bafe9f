"""Decides whether a cluster needs tokens: always, unless its operator has chosen an open cluster. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from orch.actors.hosts.survey import Report
from orch.actors.supervisor import Host
from orch.config.files import Layer, Setting
from orch.config.files.layers import ACL, flag
from orch.config.settings.records import ClusterSettings
from orch.server.api.connections.sites import is_loopback

DEFAULT: Final = Setting(value="1", source="the default of a new cluster")
UNCHOSEN: Final = (
    "this cluster has no ACLs, so every account and every task on its hosts controls it. Run `orch up -acl` to require "
    "tokens: your commands on the hosts keep working, and `orch context env` prints the variables for other clients. "
    "`orch up -acl=false` keeps the cluster open"
)


def for_new_cluster(layer: Layer, reports: Mapping[Host, Report]) -> Layer:
    """The layer with ACLs on, unless it or a host's file has a choice."""
    chosen = (report.layer[ACL] for report in reports.values() if ACL in report.layer)
    return layer if ACL in layer else {**layer, ACL: next(chosen, DEFAULT)}


def problem_of(layer: Layer, reports: Mapping[Host, Report], settings: Mapping[Host, ClusterSettings]) -> str:
    """Why a cluster must not run with these settings; empty if it may."""
    if flag(layer, ACL):
        return ""
    if exposed := [(host, one) for host, one in settings.items() if not is_loopback(one.http_host)]:
        host, one = exposed[0]
        return (
            f"without ACLs, the API and the ingress must listen on loopback, but host {host.label} has the address "
            f"{one.http_host}. Run `orch up -acl`, or set -http-host, and each host's bind_addr, to 127.0.0.1"
        )
    return "" if _has_choice((layer, *(report.layer for report in reports.values()))) else UNCHOSEN


def _has_choice(layers: Iterable[Layer]) -> bool:
    return any(ACL in layer for layer in layers)
