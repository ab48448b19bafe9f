"""A stateless client of Vault's HTTP API, and the node options that configure it."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Any, Final, final
from urllib.parse import quote, urljoin, urlsplit

from orch.integrations.transport import TLSSettings, Transport
from orch.interfaces import Vault, VaultResponse
from orch.model.errors import BadRequest, Forbidden, NotFound, SystemFailure
from orch.spec.durations import parse_duration

PROBE_TIMEOUT: Final = 3.0
MAX_REDIRECTS: Final = 3
TRANSIENT: Final = frozenset({412, 429, 472, 473})
"""4xx statuses that describe Vault's state and not the request, so a retry can succeed."""

OPTIONS: Final = {
    "vault.address": "Vault's address, such as `https://vault.example.org:8200`. Jobs with a `vault` block need it.",
    "vault.ca_file": "CA certificate that verifies Vault. Default: the host's CAs.",
    "vault.ca_path": "Directory of CA certificates that verify Vault.",
    "vault.cert_file": "Client certificate that the node presents to Vault.",
    "vault.key_file": "Private key of `vault.cert_file`.",
    "vault.tls_server_name": "Name in Vault's certificate, if it differs from the host in `vault.address`.",
    "vault.tls_skip_verify": "`1`: do not verify Vault's certificate.",
    "vault.namespace": "Vault Enterprise namespace for tasks that set none.",
    "vault.jwt_auth_backend_path": "Mount path of the JWT auth method. Default `jwt-nomad`.",
    "vault.create_from_role": "Role for tasks that set none. Default: the auth method's default role.",
    "vault.refresh": "Interval at which secrets without a lease are read again. Default `1m`.",
    "vault.timeout": "Maximum time to wait for a response from Vault. Default `60s`.",
}
"""What each option does, in Markdown. `vault.NAME.address` and so on configure a further cluster."""


def plain_name(option: str) -> str:
    """`vault.address` for `vault.east.address`; other options are unchanged."""
    plain = re.sub(r"^vault\.[\w-]+\.", "vault.", option)
    return plain if plain in OPTIONS else option


def clusters(options: Mapping[str, str]) -> dict[str, dict[str, str]]:
    """The options of each cluster by its name, without the `vault.` prefix."""
    found: dict[str, dict[str, str]] = {}
    for name, value in options.items():
        if plain_name(name) in OPTIONS:
            _, *cluster, setting = name.split(".")
            found.setdefault("".join(cluster) or "default", {})[setting] = value
    return found


def problems(options: Mapping[str, str]) -> list[str]:
    """One sentence for each invalid Vault option."""
    found = []
    for cluster, settings in clusters(options).items():
        name = "vault" if cluster == "default" else f"vault.{cluster}"
        address = urlsplit(settings.get("address", ""))
        if not settings.get("address"):
            found.append(f"the options {name}.… need {name}.address, the URL of that Vault cluster")
        elif address.scheme not in ("http", "https") or not address.hostname:
            text = f'the option {name}.address must be an address such as https://vault.example.org:8200, not "'
            found.append(f'{text}{settings["address"]}"')
        for key in ("refresh", "timeout"):
            if not _is_time(settings.get(key, "1m")):
                found.append(f'the option {name}.{key} must be a time such as 30s or 10m, not "{settings[key]}"')
    return found


def _is_time(text: str) -> bool:
    try:
        return parse_duration(text) > 0
    except ValueError:
        return False


def open_vaults(options: Mapping[str, str]) -> dict[str, Vault]:
    """A client for each Vault cluster in the node's options. No request is sent yet."""
    return {name: VaultServer(settings) for name, settings in clusters(options).items() if settings.get("address")}


@final
class VaultServer:
    """Implements `interfaces.Vault`."""

    def __init__(self, settings: Mapping[str, str]) -> None:
        self.address = settings["address"].rstrip("/")
        self.namespace = settings.get("namespace", "")
        self.refresh = parse_duration(settings.get("refresh", "1m"))
        self._timeout = parse_duration(settings.get("timeout", "60s")) / 1e9
        self._settings = settings
        tls = TLSSettings(
            **{name: settings.get(name, "") for name in ("ca_file", "ca_path", "cert_file", "key_file")},
            server_name=settings.get("tls_server_name", ""),
            verifies=settings.get("tls_skip_verify", "").lower() not in ("1", "true"),
        )
        self._transport = Transport(f"Vault at {self.address}", tls)
        self._login = f"auth/{settings.get('jwt_auth_backend_path', 'jwt-nomad').strip('/')}/login"

    def fingerprint(self) -> dict[str, str]:
        """Vault's version and seal status, as node attributes."""
        response, _ = self._request("GET", "sys/seal-status", None, {}, PROBE_TIMEOUT)
        is_open = response.get("initialized") and not response.get("sealed")
        found = {name: str(response.get(name) or "") for name in ("version", "cluster_id", "cluster_name")}
        return {"accessible": "true" if is_open else "false", **{name: text for name, text in found.items() if text}}

    def login(self, identity: str, role: str, namespace: str = "") -> VaultResponse:
        """Exchange a workload identity for a token."""
        role = role or self._settings.get("create_from_role", "")
        body = {"jwt": identity, **({"role": role} if role else {})}
        try:
            return self.ask("POST", self._login, body, namespace=namespace)
        except (BadRequest, Forbidden, NotFound) as error:
            who = f'role "{role}"' if role else "the default role"
            raise type(error)(f"{error} (logging in at {self._login} with {who})") from None

    def ask(
        self, method: str, path: str, body: Mapping[str, Any] | None = None, *, token: str = "", namespace: str = ""
    ) -> VaultResponse:
        """One request to `/v1/PATH`."""
        headers = {"X-Vault-Token": token, "X-Vault-Namespace": namespace or self.namespace}
        response, status = self._request(
            method, path, body, {name: text for name, text in headers.items() if text}, self._timeout
        )
        if status == 204 or not response:
            return VaultResponse()
        auth = response.get("auth") or {}
        lease = auth or response
        return VaultResponse(
            data=response.get("data") or {},
            lease_id=response.get("lease_id") or "",
            seconds=lease.get("lease_duration") or 0,
            is_renewable=bool(lease.get("renewable")),
            token=auth.get("client_token") or "",
            request_id=response.get("request_id") or "",
            warnings=tuple(response.get("warnings") or ()),
            auth=auth,
            wrap_info=response.get("wrap_info") or {},
        )

    def _request(
        self, method: str, path: str, body: Mapping[str, Any] | None, headers: Mapping[str, str], timeout: float
    ) -> tuple[dict[str, Any], int]:
        """The response's JSON and status. A standby server redirects to the active one."""
        url = f"{self.address}/v1/{quote(path, safe='/?=&%')}"
        data = None if body is None else json.dumps(body).encode()
        for _ in range(MAX_REDIRECTS):
            response = self._transport.request(method, url, {"X-Vault-Request": "true", **headers}, data, timeout)
            location = response.headers.get("Location")
            if response.status != 307 or not location:
                return self._checked(response.status, response.body), response.status
            if url.startswith("https:") and location.lower().startswith("http:"):
                raise SystemFailure(f"Vault at {self.address} redirects from HTTPS to HTTP; correct its api_addr")
            url = urljoin(url, location)
        raise SystemFailure(f"Vault at {self.address} redirected more than {MAX_REDIRECTS} times")

    def _checked(self, status: int, text: bytes) -> dict[str, Any]:
        """The JSON of a successful response. Raises: OrchError with Vault's error messages."""
        try:
            response = json.loads(text or b"{}")
        except ValueError:
            response = [text[:200].decode(errors="replace")]  # from a proxy or another server
        if status < 300 and isinstance(response, dict):
            return response
        errors = response.get("errors") if isinstance(response, dict) else response
        reason = "; ".join(" ".join(str(one).split()) for one in errors or ()) or _STATUS.get(status, "no reason given")
        message = f"Vault at {self.address} returned {status}: {reason}"
        if status >= 500 or status < 400 or status in TRANSIENT:
            raise SystemFailure(message)
        raise {403: Forbidden, 404: NotFound}.get(status, BadRequest)(message)


_STATUS: Final = {404: "not found", 503: "sealed or starting"}
