"""A client of Consul's HTTP API."""

from __future__ import annotations

import asyncio
import json
import os
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final, final
from urllib.parse import quote, urlencode

from orch.common.integrations.transport import CONNECT_TIMEOUT, TLSSettings, Transport
from orch.common.interfaces import ConsulResponse
from orch.common.limits.deadlines import within_deadline
from orch.model.errors import Forbidden, SystemFailure, UserError
from orch.model.options.integrations import (
    CONSUL_ADDRESS,
    CONSUL_CA_FILE,
    CONSUL_CERT_FILE,
    CONSUL_GRPC_CA_FILE,
    CONSUL_KEY_FILE,
    CONSUL_SERVICE_METHOD,
    CONSUL_SSL,
    CONSUL_TASK_METHOD,
    CONSUL_TOKEN,
    CONSUL_TOKEN_FILE,
    CONSUL_VERIFY,
    Place,
    clusters,
)
from orch.model.values import host_port
from orch.task.user_text import NotText, decode_text

TIMEOUT: Final = 10.0
"""Timeout in seconds of requests other than blocking queries."""
WAIT: Final = 60
"""Seconds that a blocking query waits for a change. Consul adds up to a sixteenth as jitter."""
MAX_REASON: Final = 300


def open_agents(options: Mapping[str, str]) -> dict[str, ConsulAgent]:
    """A client for each Consul cluster in the node's options, by cluster name. `default` needs no option."""
    default = {CONSUL_ADDRESS.name: os.environ.get("ORCH_CONSUL_ADDR", CONSUL_ADDRESS.default_text)}
    found = {}
    for name, given in clusters({**default, **options}, "consul").items():
        if place := CONSUL_ADDRESS.given(given):
            tls = TLSSettings(
                ca_file=CONSUL_CA_FILE.of(given),
                cert_file=CONSUL_CERT_FILE.of(given),
                key_file=CONSUL_KEY_FILE.of(given),
                verifies=CONSUL_VERIFY.of(given),
            )
            found[name] = ConsulAgent(
                place._replace(is_secure=place.is_secure or CONSUL_SSL.of(given)),
                CONSUL_TOKEN.of(given),
                token_file=CONSUL_TOKEN_FILE.of(given),
                tls=tls,
                grpc_ca_file=CONSUL_GRPC_CA_FILE.of(given),
                service_method=CONSUL_SERVICE_METHOD.of(given),
                task_method=CONSUL_TASK_METHOD.of(given),
            )
    return found


@final
class ConsulAgent:
    """One Consul agent; see `interfaces.Consul`. Thread-safe."""

    def __init__(
        self,
        place: Place,
        token: str = "",
        *,
        token_file: str = "",
        tls: TLSSettings | None = None,
        grpc_ca_file: str = "",
        service_method: str = CONSUL_SERVICE_METHOD.default,
        task_method: str = CONSUL_TASK_METHOD.default,
    ) -> None:
        """`token_file` is read for each request. The auth methods are for services and for tasks."""
        self._place, self._tls = place, tls or TLSSettings()
        self._grpc_ca_file = grpc_ca_file or (self._tls.ca_file if place.is_secure else "")
        self._token = token
        self._token_file = token_file
        self._service_method = service_method
        self._task_method = task_method
        self._name = place.socket_path or f"{place.host}:{place.port}"
        self._url = f"{'https' if place.is_secure else 'http'}://{host_port(place.host, place.port)}"
        self._transport = Transport(f"Consul at {self._name}", self._tls, place.socket_path)

    def read(
        self, path: str, query: Mapping[str, str] | None = None, *, token: str = "", index: int = 0
    ) -> ConsulResponse:
        """GET a path below /v1; with `index`, as a blocking query."""
        waiting = {"index": str(index), "wait": f"{WAIT}s"} if index else {}
        return self._request(
            "GET", path, {**(query or {}), **waiting}, None, token, TIMEOUT + (WAIT * 1.1 if index else 0)
        )

    def write(self, path: str, body: object = None, *, token: str = "") -> None:
        """PUT to a path below /v1."""
        self._request("PUT", path, {}, body, token, TIMEOUT)

    async def open_stream(self, grpc_port: int = 0) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Connect to the HTTP API, with the node's TLS settings, or without TLS to a gRPC port. Raises: OSError."""
        place = self._place
        async with asyncio.timeout(CONNECT_TIMEOUT):
            if grpc_port:
                return await asyncio.open_connection(place.host, grpc_port)
            if place.socket_path:
                if sys.platform == "win32":
                    raise OSError("Unix sockets are not supported on Windows")
                return await asyncio.open_unix_connection(place.socket_path)
            context = self._tls.context() if place.is_secure else None
            return await asyncio.open_connection(place.host, place.port, ssl=context)

    def environment(self) -> dict[str, str]:
        """The variables with which the `consul` program reaches this agent, without the node's token."""
        place, tls = self._place, self._tls
        variables = {
            "CONSUL_HTTP_ADDR": f"unix://{place.socket_path}" if place.socket_path else self._url,
            "CONSUL_CACERT": tls.ca_file,
            "CONSUL_GRPC_CACERT": self._grpc_ca_file,
            "CONSUL_CLIENT_CERT": tls.cert_file,
            "CONSUL_CLIENT_KEY": tls.key_file,
            "CONSUL_HTTP_SSL_VERIFY": "" if tls.verifies else "false",
        }
        return {name: value for name, value in variables.items() if value}

    def login(self, identity: str, *, is_service: bool) -> str:
        """Exchange the workload identity of a service or task for a token."""
        method = self._service_method if is_service else self._task_method
        response = self._request("POST", "acl/login", {}, {"AuthMethod": method, "BearerToken": identity}, "", TIMEOUT)
        secret = response.value.get("SecretID") if isinstance(response.value, dict) else None
        if not isinstance(secret, str) or not secret:
            raise SystemFailure(f"Consul at {self._name} returned no token for the auth method {method}")
        return secret

    def logout(self, token: str) -> None:
        """Revoke a token from `login`."""
        self._request("POST", "acl/logout", {}, None, token, TIMEOUT)

    def _request(
        self, method: str, path: str, query: Mapping[str, str], body: object, token: str, timeout: float
    ) -> ConsulResponse:
        token = token or self._own_token()
        headers = {"X-Consul-Token": token} if token else {}
        url = f"{self._url}/v1/{quote(path)}" + (f"?{urlencode(query)}" if query else "")
        data = None if body is None else json.dumps(body).encode()
        status, response_headers, text = self._transport.request(method, url, headers, data, timeout)
        is_absent = status == 404 and method == "GET"
        if status != 200 and not is_absent:
            raise self._error(status, text)
        try:
            value = json.loads(text) if text and not is_absent else None
            return ConsulResponse(value=value, index=int(response_headers.get("X-Consul-Index", "0")))
        except ValueError:
            raise SystemFailure(f"the server at {self._name} is not Consul: {_short(text)}") from None

    def _own_token(self) -> str:
        if not self._token_file:
            return self._token
        try:
            data = within_deadline(self._token_file, Path(self._token_file).read_bytes)
            return decode_text(data, f"the Consul token from {self._token_file}").strip()
        except NotText as error:
            raise SystemFailure(str(error)) from None
        except OSError as error:
            raise SystemFailure(f"cannot read the Consul token from {self._token_file}: {error}") from error

    def _error(self, status: int, text: bytes) -> Exception:
        problem = f"Consul at {self._name} returned {status}: {_short(text)}"
        if status == 403:
            return Forbidden(problem)
        return UserError(problem) if 400 <= status < 500 and status != 429 else SystemFailure(problem)


def _short(text: bytes) -> str:
    return text[:MAX_REASON].decode(errors="replace").strip()
