"""Settings by name, each with its source. A layer overrides the layers below it key by key.

Names are the fields of `ClusterSettings` (`datacenter`), entries of its maps (`meta.rack`, `option.docker.endpoint`,
`server_option.tls.http`, `host_volume.NAME.path`, `host_network.NAME.cidr`) and the `HOST_ONLY` settings.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from orch.config.settings.node_options import node_option_parser
from orch.config.settings.ray_settings import health_checks
from orch.config.settings.records import ClusterSettings
from orch.model.nodes.node import HostNetwork
from orch.model.options import log
from orch.model.options.kinds import ABSOLUTE_PATH, DELAY, DURATION, PORT, SWITCH, Kind, Read, is_true, matching, number
from orch.model.options.node import PORT_LIST
from orch.model.record import Record
from orch.model.volumes.volume import ClientHostVolume
from orch.server.options import server_option_parser


class Setting(Record):
    """A value and its origin: `FILE:LINE`, a flag or a label."""

    value: str
    source: str


Layer = Mapping[str, Setting]

MAX_SCHEDULERS: Final = 64
AUTO: Final = "auto"
META: Final = "meta."
OPTION: Final = "option."
SERVER_OPTION: Final = "server_option."
ACL: Final = "server_option.acl_enabled"
TLS: Final = "server_option.tls.http"
_MAPS: Final = {META: "meta", OPTION: "node_options", SERVER_OPTION: "server_options", log.PREFIX: "log_options"}
_SECRET: Final = re.compile(r"(token|secret|password|passwd|credentials?|api_?key|\.auth)$|^option\.plugin\.", re.I)
_SERVER_COUNT: Final = matching(
    "[1357]", "1, 3, 5 or 7 (an even number tolerates no more failures than one server fewer)"
)
_POOL: Final = matching(r"(?!all$)[A-Za-z0-9_-]{1,128}", '1 to 128 letters, digits, "-" and "_", other than "all"')
_CIDR: Final = Kind("a network such as 10.0.0.0/8", lambda text: ipaddress.ip_network(text, strict=False))
_ADDRESS: Final = matching(r"[\w.:%\[\]-]+|(?s:.*\{\{.*\}\}.*)", "one IP address, host name or go-sockaddr template")
_NAME: Final = matching(r"[^*\x00-\x1f]+", 'a name without "*"')

FIELDS: Final[Mapping[str, Read]] = {
    "servers": _SERVER_COUNT,
    "data_dir": ABSOLUTE_PATH,
    "http_host": _ADDRESS,
    "http_port": PORT,
    "http_advertise": _ADDRESS,
    "schedulers": number(1, MAX_SCHEDULERS),
    "region": _NAME,
    "datacenter": _NAME,
    "node_class": str,
    "node_pool": _POOL,
    "node_name": str,
}
"""The scalar fields of `ClusterSettings`."""

DRAIN: Final = "drain_on_shutdown"
LEAVE_SIGNALS: Final = ("leave_on_interrupt", "leave_on_terminate")
LEAVE: Final[Mapping[str, Read]] = {
    **dict.fromkeys((*LEAVE_SIGNALS, DRAIN, f"{DRAIN}.force", f"{DRAIN}.ignore_system_jobs"), SWITCH),
    f"{DRAIN}.deadline": DELAY,
}
"""What the agent does when it is stopped. `DRAIN` records that the block is present: it may be empty."""

AGENT_ONLY: Final[Mapping[str, Read]] = {
    **LEAVE,
    "join": str,
    "advertise": _ADDRESS,
    "serf_port": PORT,
    "ray.token_file": ABSOLUTE_PATH,
    "ray.port": PORT,
    "ray.temp_dir": ABSOLUTE_PATH,
    "ray.object_store_memory_mb": number(76, 10**9),  # Ray needs more than 75 MiB
    "ray.head_timeout": DURATION,
    "ray.health_checks": health_checks,
    "ray.dedicated": Kind(f'true, false or "{AUTO}"', lambda text: text if text == AUTO else SWITCH(text)),
}
"""Settings that only `orch agent` uses, like `ray.labels.*`."""

ROLES: Final = ("enabled", "server.enabled", "client.enabled")
HOST_ONLY: Final = (*ROLES, "node_name", "http_advertise")
"""Settings that make no sense as a default for every host."""

_MEMBERS: Final[Mapping[str, Mapping[str, Read]]] = {
    "host_volume": {"path": ABSOLUTE_PATH, "read_only": SWITCH},
    "host_network": {"cidr": _CIDR, "interface": str, "reserved_ports": PORT_LIST},
}


def is_agent_only(key: str) -> bool:
    """Whether only `orch agent` uses the setting."""
    return key in AGENT_ONLY or key.startswith("ray.labels.")


def parser_of(key: str) -> Read | None:
    """The parser of a setting's value; None for an unknown setting."""
    kind, _, name = key.partition(".")
    if key.startswith((META, "ray.labels.")):
        return str if name else None
    if key.startswith(OPTION):
        return node_option_parser(name)
    if key.startswith(SERVER_OPTION):
        return server_option_parser(name)
    if key.startswith(log.PREFIX):
        option = log.OPTIONS.get(key.removeprefix(log.PREFIX))
        return option.read if option else None
    if kind in _MEMBERS:
        return _MEMBERS[kind].get(name.rpartition(".")[2])
    return SWITCH if key in ROLES else FIELDS.get(key) or AGENT_ONLY.get(key)


def invalid_value(key: str, value: str) -> str:
    """Why a known setting cannot have this value (`must be ...`); empty if it can."""
    try:
        (parser_of(key) or str)(value)
    except ValueError as allowed:
        return f"must be {allowed}, not {redacted(key, value)!r}".replace("'", '"')
    return ""


def incomplete(layer: Layer) -> Iterator[str]:
    """Host volumes and host networks that lack a required key."""
    for kind, needed in (("host_volume", ("path",)), ("host_network", ("cidr", "interface"))):
        for name, fields in _members(layer, kind).items():
            if not fields.keys() & needed:
                source = layer[f"{kind}.{name}.{next(iter(fields))}"].source
                yield f'{source}: {kind} "{name}" needs {" or ".join(needed)}'


def under(layer: Layer, prefix: str) -> dict[str, str]:
    """The values whose names start with a prefix, by the rest of the name."""
    return {key.removeprefix(prefix): one.value for key, one in sorted(layer.items()) if key.startswith(prefix)}


def _members(layer: Layer, kind: str) -> dict[str, dict[str, str]]:
    found: dict[str, dict[str, str]] = {}
    for key, value in under(layer, f"{kind}.").items():
        name, _, field = key.rpartition(".")
        found.setdefault(name, {})[field] = value
    return found


def flag(layer: Layer, key: str) -> bool | None:
    """A boolean setting; None if it is not set."""
    return is_true(layer[key].value) if key in layer else None


def to_settings(layer: Layer) -> ClusterSettings:
    """The settings of a layer, with defaults for the rest. TLS files are dropped while TLS is explicitly off."""
    fields: dict[str, Any] = {field: under(layer, prefix) for prefix, field in _MAPS.items()}
    for name in FIELDS.keys() & layer.keys():
        fields[name] = type(getattr(ClusterSettings(), name))(layer[name].value)
    for block, switch_key in (("tls.", TLS), ("audit.", f"{SERVER_OPTION}audit.enabled")):
        if flag(layer, switch_key) is False:
            fields["server_options"] = {k: v for k, v in fields["server_options"].items() if not k.startswith(block)}
    volumes = tuple(
        ClientHostVolume(name=name, path=given.get("path", ""), read_only=is_true(given.get("read_only")))
        for name, given in _members(layer, "host_volume").items()
    )
    networks = tuple(HostNetwork(name=name, **given) for name, given in _members(layer, "host_network").items())
    return ClusterSettings(**fields, host_volumes=volumes, host_networks=networks)


def from_settings(settings: ClusterSettings, source: str, *, with_defaults: bool = False) -> dict[str, Setting]:
    """The layer of the fields that differ from their defaults, or of all fields."""
    default = ClusterSettings()
    values = {
        name: str(getattr(settings, name))
        for name in FIELDS
        if with_defaults or getattr(settings, name) != getattr(default, name)
    }
    for prefix, field in _MAPS.items():
        values |= {prefix + name: str(value) for name, value in getattr(settings, field).items()}
    for volume in settings.host_volumes:
        values[f"host_volume.{volume.name}.path"] = volume.path
        values[f"host_volume.{volume.name}.read_only"] = str(int(volume.read_only))
    for network in settings.host_networks:
        given = {field: getattr(network, field) for field in _MEMBERS["host_network"]}
        values |= {f"host_network.{network.name}.{field}": value for field, value in given.items() if value}
    return {key: Setting(value=value, source=source) for key, value in values.items()}


def redacted(key: str, value: str) -> str:
    """A value that is safe to print: no token, password, plugin configuration or URL login."""
    return "<redacted>" if value and _SECRET.search(key) else re.sub(r"(?<=://)[^/@\s]+@", "<redacted>@", value)
