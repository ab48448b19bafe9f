"""The setting that a key of a configuration file stands for.

Most keys map by name: `client { gc_max_allocs }` is the node option `gc_max_allocs`, `server { heartbeat_grace }` the
server option `heartbeat_grace`, and `plugin "docker" { config { endpoint } }` the node option `docker.endpoint`. An
option that Nomad names differently has those keys in its declaration.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from orch.config.files.layers import DRAIN, LEAVE_SIGNALS, META, OPTION, SERVER_OPTION, parser_of
from orch.config.settings.node_options import NODE_OPTIONS
from orch.model.options import log, server

BUILT_IN_PLUGINS: Final = {
    **{name: name for name in ("docker", "exec", "java", "qemu", "raw_exec", "podman", "nvidia")},
    "nomad-driver-podman": "podman",
    "nomad-device-nvidia": "nvidia",
    "nvidia-gpu": "nvidia",
}
"""Plugin names that configure a part of orch, with the prefix of its options."""

_JOIN_KEYS: Final = (
    "client.servers",
    *(f"{block}.{key}" for block in ("server", "server.server_join", "client.server_join")
      for key in ("retry_join", "start_join")),
)  # fmt: skip

RENAMED: Final = {
    **{name: name for name in ("data_dir", "datacenter", "region", "server.enabled", "client.enabled")},
    **dict.fromkeys(_JOIN_KEYS, "join"),
    **{name: name for name in LEAVE_SIGNALS},
    **{log.PREFIX + name: log.PREFIX + name for name in log.OPTIONS},
    "name": "node_name",
    "bind_addr": "bind_addr",
    "addresses.http": "http_host",
    "advertise.http": "http_advertise",
    "advertise.rpc": "advertise",
    "ports.http": "http_port",
    "ports.serf": "serf_port",
    "server.bootstrap_expect": "servers",
    "server.num_schedulers": "schedulers",
    "client.node_class": "node_class",
    "client.node_pool": "node_pool",
    **{key: SERVER_OPTION + name for name, option in server.OPTIONS.items() for key in option.nomad},
    **{key: OPTION + name for name, option in NODE_OPTIONS.items() for key in option.nomad},
}

ALWAYS: Final = {
    "disable_update_check": "1",
    "disable_anonymous_signature": "1",
    "ui.enabled": "1",
    "telemetry.prometheus_metrics": "1",
    "telemetry.publish_allocation_metrics": "1",
    "telemetry.publish_node_metrics": "1",
    "server.enable_event_broker": "1",
    "client.nomad_service_discovery": "1",
    "plugin.nvidia.config.enabled": "1",
    "vault.enabled": "1",
    "tls.rpc": "0",
    "enable_syslog": "0",
}
"""Keys that orch cannot change, with the value that describes orch. That value needs no warning."""

_INSTEAD: Final = {
    "plugin.raw_exec.config.no_cgroups": "use resource_limits = false in this block",
    "tls.rpc": "traffic between hosts is encrypted by Ray's TLS, and between regions by tls.http",
    "tls.verify_server_hostname": "hosts authenticate each other with Ray's token, and regions always verify names",
    "server.encrypt": "gossip between regions uses mutual TLS",
    "server.default_scheduler_config": "use `orch operator scheduler set-config`",
    "server.non_voting_server": "use `orch operator raft add-peer -non-voting`",
    "autopilot": "use `orch operator autopilot set-config`",
    "keyring": "use server { keyring_file }",
    "ports.rpc": "hosts communicate through Ray",
    "addresses.rpc": "hosts communicate through Ray",
    "rpc": "hosts communicate through Ray",
    "log_include_location": "each line names its actor and its logger",
    "telemetry": "scrape /v1/metrics",
    "vault.token": "tasks log in with workload identities",
}


def setting_for(path: tuple[str, ...]) -> str | None:
    """The name of the setting; None if orch has none."""
    return next((key for key in _candidates(path) if key == "bind_addr" or parser_of(key)), None)


def _candidates(path: tuple[str, ...]) -> Iterator[str]:
    dotted = ".".join(path)
    if dotted in RENAMED:
        yield RENAMED[dotted]
    match path:
        case ("client", "meta", *rest):
            yield META + ".".join(rest)
        case ("client", "host_volume" | "host_network", _, _):
            yield ".".join(path[1:])
        case ("client", "drain_on_shutdown", name):
            yield f"{DRAIN}.{name}"
        case ("client", "options", *rest) | ("client", *rest):
            yield OPTION + ".".join(rest)
        case ("server", *rest):
            yield SERVER_OPTION + ".".join(rest)
        case ("plugin", name, "config", *rest):
            yield OPTION + ".".join((name, *rest))
        case ("audit", "sink", _, name):
            yield f"{SERVER_OPTION}audit.{name}"
        case ("ray", *_):
            yield dotted
        case (_, _, *_):
            yield SERVER_OPTION + dotted
            yield OPTION + dotted


def instead(dotted: str) -> str:
    """What replaces a key that orch ignores, as the end of a sentence."""
    return next((f"; {text}" for start, text in _INSTEAD.items() if dotted.startswith(start)), "")
