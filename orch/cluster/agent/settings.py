"""What `orch agent` needs from the configuration, with defaults filled in. Validation changes nothing on the host."""

from __future__ import annotations

import ipaddress
import re
import socket
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from orch.common.owner import AGENT_TOKEN_FILE
from orch.config.files import HostConfig
from orch.config.files.joins import unsupported_join
from orch.config.files.layers import AUTO
from orch.config.settings.address_templates import resolve_address
from orch.model.errors import UserError
from orch.model.options.kinds import DURATION, is_true
from orch.model.util.addresses import is_ip_address
from orch.model.values import SECOND

MIN_TOKEN_LENGTH: Final = 16
DEFAULT_HEAD_TIMEOUT: Final = 30
MIN_HEAD_TIMEOUT: Final = 5.0
MAX_RAY_DIR: Final = 40
"""Ray puts Unix sockets in its directory, and a socket path is limited to 107 bytes."""
NOMAD_RPC_PORT: Final = 4647
"""Nomad's `client.servers` names this port. orch has no such port and polls the agent port instead."""
FLAGS_FILE: Final = "agent-flags.json"
"""In Ray's private directory. Actors read the host's settings from files, so the agent's flags become a file too."""

Address = tuple[str, int]


@dataclass(frozen=True, kw_only=True)
class AgentSettings:
    """One host's agent. `name` is the host's name in Ray and in the names of its data directories."""

    name: str
    ip: str
    port: int
    is_server: bool
    servers: int
    join: tuple[Address, ...]
    config_paths: tuple[str, ...]
    data_dir: Path
    ray_dir: Path
    ray_port: int
    object_store_mb: int
    labels: Mapping[str, str]
    head_timeout: float
    token_file: Path
    token: bytes = field(repr=False)
    health_checks: str = "long"
    is_dedicated: bool = False
    follows_cluster: bool = False
    """`ray.dedicated` is `auto`, and `is_dedicated` may still change."""
    leave: Mapping[str, str] = field(default_factory=dict)
    flags: bytes = field(default=b"", repr=False)
    """The content of `FLAGS_FILE`, the last of `config_paths`; empty if no flag sets a key."""


def agent_settings(host: HostConfig, config_paths: tuple[str, ...], flags: bytes = b"") -> AgentSettings:
    """Validate the configuration of this host. Raises: UserError."""
    _check_roles(host)
    data_dir = Path(host.data_dir)
    ray_dir = Path(host.ray.get("temp_dir") or data_dir / "ray")
    if flags and ":" in str(ray_dir):
        raise UserError(f"flags are stored in {ray_dir}: set ray.temp_dir to a path without a colon")
    if len(bytes(ray_dir)) > MAX_RAY_DIR:
        raise UserError(
            f"{ray_dir} is too long a path for Ray's sockets: set ray.temp_dir to a directory of at most "
            f"{MAX_RAY_DIR} characters"
        )
    head_timeout = DURATION(host.ray.get("head_timeout", f"{DEFAULT_HEAD_TIMEOUT}s")) / SECOND
    if head_timeout < MIN_HEAD_TIMEOUT:
        raise UserError(f"ray.head_timeout must be at least {MIN_HEAD_TIMEOUT:g}s")
    join = tuple(parse_address(text, host.serf_port) for text in host.join)
    token_file = Path(host.ray.get("token_file", AGENT_TOKEN_FILE))
    return AgentSettings(
        name=_host_name(host.name, data_dir),
        ip=_own_ip(host, join),
        port=host.serf_port,
        is_server=bool(host.is_server),
        servers=host.bootstrap_expect or 1,
        join=join,
        config_paths=(*config_paths, str(ray_dir / FLAGS_FILE)) if flags else config_paths,
        data_dir=data_dir,
        ray_dir=ray_dir,
        ray_port=int(host.ray.get("port", 6379)),
        object_store_mb=int(host.ray.get("object_store_memory_mb", 128)),
        labels=host.ray_labels,
        head_timeout=head_timeout,
        token_file=token_file,
        token=_read_token(token_file),
        health_checks=host.ray.get("health_checks", "long"),
        is_dedicated=is_true(host.ray.get("dedicated")),
        follows_cluster=host.ray.get("dedicated") == AUTO,
        leave=host.leave,
        flags=flags,
    )


def _check_roles(host: HostConfig) -> None:
    if not host.is_server and not host.is_client:
        raise UserError("the configuration enables neither role: set server.enabled, client.enabled or both to true")
    if not host.is_server and not host.join:
        raise UserError("a client host must know a server host: list their addresses in client.servers")
    if host.is_server and host.join and not host.bootstrap_expect:
        raise UserError(
            "a server host that joins others needs server.bootstrap_expect, the number of server hosts: without it "
            "this host could start a separate cluster"
        )


def parse_address(text: str, default_port: int) -> Address:
    """Read `HOST`, `HOST:PORT`, an IPv6 address or `[IPV6]:PORT`. Raises: UserError."""
    if reason := unsupported_join(text):
        raise UserError(reason)
    if is_ip_address(text):
        return text, default_port
    found = re.fullmatch(
        r"(?:\[([0-9a-fA-F:.]+)\]|([\w-]{1,63}(?:\.[\w-]{1,63})*\.?))(?::([0-9]{1,5}))?", text, re.ASCII
    )
    if found is None or not 0 < int(found[3] or default_port) < 65536:
        raise UserError(f"cannot join {text!r}: write a host name or IP address, with an optional port")
    port = int(found[3] or default_port)
    return found[1] or found[2], default_port if port == NOMAD_RPC_PORT else port


def stored_names(data_dir: Path) -> set[str]:
    """The hosts that have a node or a server in a data directory."""
    try:
        directories = (path for kind in ("node", "server") for path in data_dir.glob(f"{kind}-*"))
        return {path.name.partition("-")[2] for path in directories if ".left-" not in path.name}
    except OSError:
        return set()  # reported when the agent opens the directory


def _host_name(configured: str, data_dir: Path) -> str:
    """The name that the host's data is stored under, so that neither a rename nor a move to the agent orphans it."""
    stored = stored_names(data_dir)
    name = re.sub(r"[^\w.-]", "-", configured or socket.gethostname(), flags=re.ASCII)
    if len(stored) == 1:
        return stored.pop()
    if stored and name not in stored:
        raise UserError(f"{data_dir} holds the data of several hosts ({', '.join(sorted(stored))}): set `name` to one")
    return name


def _own_ip(host: HostConfig, join: tuple[Address, ...]) -> str:
    """The configured address, or the source address of the route to the other hosts."""
    for text in map(resolve_address, (host.advertise, host.bind_addr)):
        if text and text not in ("0.0.0.0", "::"):
            return _resolve(parse_address(text, host.serf_port)[0])
    for target in (*join, ("192.0.2.1", 9)):  # the last is a documentation address: it selects the default route
        try:
            family, _, _, _, address = socket.getaddrinfo(*target, type=socket.SOCK_DGRAM)[0]
            with socket.socket(family, socket.SOCK_DGRAM) as probe:
                probe.connect(address)  # sends nothing
                if not ipaddress.ip_address(own := str(probe.getsockname()[0])).is_loopback:
                    return own
        except OSError:
            continue
    raise UserError("this host has no route to other hosts: bring the network up, or set advertise.rpc to its address")


def _resolve(name: str) -> str:
    try:
        return str(socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)[0][4][0])
    except OSError as error:
        raise UserError(f"cannot resolve this host's address {name!r}: {error.strerror}") from None


def _read_token(path: Path) -> bytes:
    advice = f"Create it once with `(umask 077; openssl rand -hex 32 > {path})` and copy it to every host"
    try:
        token = path.read_bytes().strip()
    except OSError as error:
        raise UserError(f"cannot read the cluster's token from {path}: {error.strerror}. {advice}") from None
    if len(token) < MIN_TOKEN_LENGTH:
        raise UserError(f"the token in {path} is shorter than {MIN_TOKEN_LENGTH} characters. {advice}")
    return token
