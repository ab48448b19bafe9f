"""The settings of an ingress, as they follow from its server's options."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from orch.core.acl.principals import is_on
from orch.model.options.server import INGRESS_CERT_FILE, INGRESS_KEY_FILE, INGRESS_PORT, INGRESS_URL, RUN_DATA_PORT
from orch.model.values import host_port
from orch.server.api.connections.tls import Files, files_of
from orch.server.serving.ingress.messages import Config

PORT_OFFSET: Final = 10


def ingress_port(options: Mapping[str, Any], http_port: int) -> int:
    return int(INGRESS_PORT.text(options) or http_port + PORT_OFFSET)


def server_ports(options: Mapping[str, Any], http_port: int) -> tuple[int, ...]:
    """The fixed ports of a server's host: those of the API, of the ingress and of run data."""
    ports = {http_port, ingress_port(options, http_port), RUN_DATA_PORT.of(options)}
    return tuple(sorted(port for port in ports if 0 < port <= 65535))


def config_of(settings: Mapping[str, Any], version: str) -> Config:
    """Without ACLs, a caller needs whatever the API needs: its address, and its client certificate."""
    api = files_of(settings) or Files("", "")
    return Config(
        directory=str(Path(settings["data_dir"], "ingress").absolute()),
        host=settings["http_host"],
        port=ingress_port(settings, settings["http_port"]),
        version=version,
        needs_token=is_on(settings),
        cert_file=INGRESS_CERT_FILE.text(settings) or api.cert,
        key_file=INGRESS_KEY_FILE.text(settings) or api.key,
        client_ca_file=api.ca if api.must_verify and not is_on(settings) else "",
        public_host=urlsplit(INGRESS_URL.text(settings)).hostname or "",
    )


def url_of(settings: Mapping[str, Any], config: Config, host_address: str) -> str:
    """Where callers reach the ingress. `host_address` stands for a listener on all addresses."""
    if url := INGRESS_URL.text(settings):
        return url.rstrip("/")
    host = urlsplit(f"//{settings['http_advertise']}").hostname or config.host
    host = host_address if host in ("", "0.0.0.0", "::") else host
    return f"{'https' if config.cert_file else 'http'}://{host_port(host, config.port)}"
