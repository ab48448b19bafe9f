"""Infers the settings of a cluster from its state, because release 0.1.0 stored none."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Final

from orch.actors.hosts import host_calls
from orch.actors.hosts.host_calls import server_dir
from orch.cluster.inventory import Inventory
from orch.config.files.layers import ACL, SERVER_OPTION, TLS, Layer, Setting, from_settings, invalid_value
from orch.config.settings.disk_state import read_state
from orch.config.settings.records import ClusterSettings
from orch.model.encoding.codec import unpack
from orch.model.errors import OrchError, StorageError, UserError
from orch.model.nodes.node import AGENT_ATTRIBUTE, DOWN

SOURCE: Final = "inferred from existing data"


def cluster_layer(found: Inventory, warn: Callable[[str], None]) -> Layer:
    """The settings of a cluster whose servers have no stored copy."""
    if not found.places or any(report.disk.is_founding for report in found.reports.values()):
        return {}
    for identity, _ in found.places:
        if server := found.server(identity.server_id):  # Ray restarted it with the arguments that it had
            return from_settings(unpack(server.fleet, ClusterSettings), "the running servers")
    calls = [(host, infer_settings, (server_dir(found.reports[host].data_dir, host),)) for _, host in found.places]
    results = host_calls.try_on_hosts(calls, timeout=None)
    layers = [result for result in results if not isinstance(result, OrchError)]
    if not layers:
        raise StorageError(f"cannot read the existing data to see whether ACLs are on: {results[0]}")
    layer = {key: setting for found_layer in layers for key, setting in found_layer.items()}
    listed = ", ".join(f"{key}={setting.value}" for key, setting in sorted(layer.items())) or "nothing"
    warn(f"this data has no stored settings. Inferred from it: {listed}. Pass any other setting once; it is then kept")
    return layer


def check_certificate(found: Inventory, layer: Layer) -> None:
    """The state tells that TLS was on, but not which files it used. Raises: UserError."""
    is_inferred = TLS in layer and layer[TLS].source == SOURCE
    has_certificate = any(f"{SERVER_OPTION}tls.cert_file" in report.over(layer) for report in found.reports.values())
    if is_inferred and not has_certificate:
        raise UserError(
            "this cluster served its API over TLS, but the release that wrote its data stored no settings: "
            "pass the tls.* server options once more, or turn TLS off with -server-option tls.http=0"
        )


def infer_settings(server_dir: str) -> dict[str, Setting]:
    """ACLs if they were bootstrapped, and what all node records agree on. The server must not be running.

    Raises: StorageError.
    """
    state = read_state(Path(server_dir))
    values = {ACL: "1"} if state.acl_bootstrap_index() else {}
    nodes = [node for node in state.nodes() if AGENT_ATTRIBUTE in node.attributes]
    nodes = [node for node in nodes if node.status != DOWN] or nodes
    if any(node.tls_enabled for node in nodes):
        values[TLS] = "1"
    candidates = {
        "datacenter": {node.datacenter for node in nodes},
        "node_class": {node.node_class for node in nodes},
        "node_pool": {node.node_pool for node in nodes},
        "http_port": {node.http_addr.rpartition(":")[2] for node in nodes},
        "option.driver.raw_exec.enable": {"1" if "raw_exec" in node.drivers else "" for node in nodes},
    }
    for key, found in candidates.items():
        if len(found) == 1 and (value := found.pop()) and not invalid_value(key, value):
            values[key] = value
    return {key: Setting(value=value, source=SOURCE) for key, value in values.items()}
