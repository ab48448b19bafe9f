"""Settings of a host from its Ray labels (`ray start --labels`)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from orch.config.files.layers import META, ROLES, Setting, invalid_value
from orch.config.files.syntax import ConfigError

LABELS: Final = {
    "orch/datacenter": "datacenter",
    "orch/pool": "node_pool",
    "orch/class": "node_class",
    "orch/server": "server.enabled",
    "orch/client": "client.enabled",
    "orch/enabled": "enabled",
    "orch/dedicated": "ray.dedicated",
}
_NODE_ID: Final = "ray.io/node-id"
"""Ray changes this label at every start of a raylet, so it does not become node meta."""


def from_labels(labels: Mapping[str, str]) -> dict[str, Setting]:
    """The layer of a host's labels. Labels outside `orch/` become node meta. Raises: ConfigError."""
    layer, problems = {}, []
    for label, value in sorted(labels.items()):
        key = LABELS.get(label, META + label)
        if label.startswith("orch/") and label not in LABELS:
            problems.append(f"unknown Ray label {label}; orch reads {', '.join(LABELS)}")
        elif key in ROLES and value not in ("true", "false"):
            problems.append(f'the Ray label {label} must be true or false, not "{value}"')
        elif reason := invalid_value(key, value):
            problems.append(f"the Ray label {label} {reason}")
        elif label not in (_NODE_ID, "ray.io/node_id"):
            layer[key] = Setting(value=value, source=f"label {label}")
    if problems:
        raise ConfigError("; ".join(problems) + ". Restart Ray on that host with corrected --labels")
    return layer
