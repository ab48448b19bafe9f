"""The flags of `orch agent` that stand for keys of the configuration. Keys without an effect in orch have no flag."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final

from orch.cli.command import Call, option, switch
from orch.cli.flags import Flag
from orch.config.files.loader import FlagValue


def _named(block: str, names: str) -> dict[str, str]:
    return {f"{block}-{name}": f"{block}.{name.replace('-', '_')}" for name in names.split()}


_SWITCHES: Final = {
    "server": "server.enabled",
    "client": "client.enabled",
    "log-json": "log_json",
    **_named("acl", "enabled"),
    **_named("consul", "ssl verify-ssl"),
    **_named("vault", "enabled tls-skip-verify"),
}
_PATHS: Final = {
    "data-dir": "data_dir",
    "plugin-dir": "plugin_dir",
    **_named("consul", "ca-file cert-file key-file"),
    **_named("vault", "ca-file ca-path cert-file key-file"),
}
_VALUES: Final = {
    "bind": "bind_addr",
    "node": "name",
    "dc": "datacenter",
    "region": "region",
    "log-level": "log_level",
    "bootstrap-expect": "server.bootstrap_expect",
    "node-class": "client.node_class",
    "node-pool": "client.node_pool",
    "network-interface": "client.network_interface",
    **_named("acl", "replication-token"),
    **_named("consul", "address token"),
    **_named("vault", "address namespace create-from-role tls-server-name"),
}
_LISTS: Final = {
    "servers": "client.servers",
    "join": "server.server_join.start_join",
    "retry-join": "server.server_join.retry_join",
}

FLAGS: Final[tuple[Flag, ...]] = (
    *(switch(name, f"Set {key}.") for name, key in _SWITCHES.items()),
    *(option(name, f"Set {key}.") for name, key in _VALUES.items()),
    *(option(name, f"Set {key}.", value="path") for name, key in _PATHS.items()),
    *(option(name, f"Add comma-separated addresses to {key}. Repeatable.", (), "host") for name, key in _LISTS.items()),
    option("meta", "Set a key of client.meta. Repeatable.", (), "key=value"),
)


def given(call: Call) -> Iterator[FlagValue]:
    """The keys that the command line sets."""
    for name, key in {**_SWITCHES, **_VALUES, **_PATHS, **_LISTS}.items():
        if not call.has(name):
            continue
        path = tuple(key.split("."))
        if name in _SWITCHES:
            yield FlagValue(name, path, call.on(name))
        elif name in _LISTS:
            yield FlagValue(name, path, ",".join(call.texts(name)))
        elif not (text := call.text(name)):
            raise call.usage_error(f"-{name} needs a value")
        else:
            yield FlagValue(name, path, str(Path(text).absolute()) if name in _PATHS else text)
    for text in call.texts("meta"):
        key, equals, value = text.partition("=")
        if not key or not equals:
            raise call.usage_error(f"-meta must be key=value, not {text!r}")
        yield FlagValue("meta", ("client", "meta", key), value)
