"""A host's HTTP proxy and its CA: the one place that reads them, and that decides which requests use the proxy.

HTTP libraries disagree about `no_proxy` and about logins, so none of them reads the environment for orch. Only clients
of the outside ask here. The clients of the cluster's own hosts, of Vault and of Consul always connect directly.

A proxy's URL may have a password, so no error quotes the URL.
"""

from __future__ import annotations

import base64
import ipaddress
import os
import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import quote, unquote, urlsplit

SCHEMES: Final = ("http", "https")
LOOPBACK: Final = ("localhost", "127.0.0.1", "127.0.0.0/8", "::1")
"""To a proxy, these would mean the proxy's own host. `127.0.0.1` is for programs that read no networks."""
CA_VARIABLE: Final = "SSL_CERT_FILE"
SYSTEM_BUNDLES: Final = (
    "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
)  # fmt: skip
"""Of Debian, Red Hat, SUSE, and Alpine or macOS."""
_NO_PROXY: Final = "http://127.0.0.1:0"
"""A proxy that cannot exist."""
_DIRECTLY: Final = {"proxy_url": _NO_PROXY, "proxy_excludes": "*,0.0.0.0/0,::/0"}
"""Without a proxy in its settings, obstore would look for one in the environment. To obstore, `*` is no address."""
_CERTIFICATE: Final = re.compile(r"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----")


class InvalidProxy(ValueError):
    """A proxy variable names no HTTP proxy."""


class Proxy(NamedTuple):
    """`address` is a URL without a login, and `login` is `USER:PASSWORD` with percent-encoding, or empty."""

    address: str
    login: str = ""

    @classmethod
    def parse(cls, text: str) -> Proxy:
        """The scheme may be missing, and the password need not be encoded."""
        found = re.fullmatch(r"(?:(\w+)://)?(?:(.*)@)?([^@]*?)/?", text.strip(), re.DOTALL)
        assert found is not None
        user, _, password = (found[2] or "").partition(":")
        login = ":".join(quote(unquote(part), safe="") for part in (user, password)) if found[2] else ""
        return cls(f"{(found[1] or 'http').lower()}://{found[3]}", login)

    @property
    def url(self) -> str:
        """With the login."""
        return self.address.replace("://", f"://{self.login}@", 1) if self.login else self.address

    @property
    def headers(self) -> dict[str, str]:
        """The login, for the proxy alone."""
        encoded = base64.b64encode(unquote(self.login).encode()).decode()
        return {"Proxy-Authorization": f"Basic {encoded}"} if self.login else {}

    def is_valid(self) -> bool:
        with suppress(ValueError):
            parts = urlsplit(self.address)
            return parts.scheme in SCHEMES and bool(parts.hostname) and parts.port != 0 and not parts.path
        return False


class HostProxy(NamedTuple):
    """The proxy for each scheme that has one, and the entries of `no_proxy`."""

    proxies: Mapping[str, Proxy]
    direct: tuple[str, ...]

    @classmethod
    def of(cls, environment: Mapping[str, str]) -> HostProxy:
        """A variable in lower case takes precedence, even if it is empty."""

        def value(name: str) -> str:
            return environment.get(name, environment.get(name.upper(), "")).strip()

        proxies = {scheme: Proxy.parse(text) for scheme in SCHEMES if (text := value(f"{scheme}_proxy"))}
        entries = map(_without_port, value("no_proxy").lower().replace(",", " ").split())
        return cls(proxies, tuple(dict.fromkeys((*entries, *LOOPBACK))))

    def for_url(self, url: str) -> Proxy | None:
        """None if the request goes directly. Raises: InvalidProxy, and ValueError for an invalid URL."""
        parts = urlsplit(url)
        if (proxy := self.proxies.get(parts.scheme)) is None:
            return None
        if parts.port == 0:  # reading the port also rejects any other invalid port
            raise ValueError("0 is no port")
        if any(_covers(entry, (parts.hostname or "").rstrip(".")) for entry in self.direct):
            return None
        if not proxy.is_valid():
            raise InvalidProxy(
                f"the host's {parts.scheme}_proxy names no HTTP proxy: an operator must write it as "
                "http://[USER:PASSWORD@]HOST:PORT, and restart Ray on that host"
            )
        return proxy

    def for_bucket(self, endpoint: str, *, is_confined: bool = False) -> dict[str, str]:
        """The HTTP settings of obstore for a store. Raises: ValueError.

        `is_confined`: unless the store is behind the proxy, a redirect to another host fails.
        """
        parts = urlsplit(endpoint)
        if parts.scheme not in self.proxies:
            return _only_directly(endpoint) if is_confined else dict(_DIRECTLY)
        proxy = self.proxies[parts.scheme]
        if self.for_url(endpoint):
            return {"proxy_url": proxy.url, "proxy_excludes": self.no_proxy}
        if is_confined or not proxy.is_valid():
            return _only_directly(endpoint)
        return {"proxy_url": proxy.url, "proxy_excludes": f"{parts.hostname},{self.no_proxy}"}  # for redirects

    @property
    def no_proxy(self) -> str:
        """For other programs, most of which know `*` only as the whole value."""
        return "*" if "*" in self.direct else ",".join(self.direct)

    def variables(self) -> dict[str, str]:
        """For a program that no job controls, since the values have the logins."""
        urls = {f"{scheme}_proxy": proxy.url for scheme, proxy in self.proxies.items()}
        return {**urls, "no_proxy": self.no_proxy} if urls else {}


def _only_directly(endpoint: str) -> dict[str, str]:
    """Settings with which obstore reaches this host, and no other."""
    return {"proxy_url": _NO_PROXY, "proxy_excludes": urlsplit(endpoint).hostname or ""}


def _without_port(entry: str) -> str:
    """uv and obstore would ignore a whole entry with a port, so for all programs the entry covers every port."""
    found = re.fullmatch(r"(\[.*\]|[^:]*):\d+", entry)
    return (found[1] if found else entry).strip("[]").removeprefix("*.")


def _covers(entry: str, host: str) -> bool:
    """An entry is `*`, a network, an address, or a domain with its subdomains."""
    if entry == "*":
        return True
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return f".{host}".endswith(f".{entry.strip('.')}")
    with suppress(ValueError):
        return address in ipaddress.ip_network(entry, strict=False)
    return False


def has_own_authorities(environment: Mapping[str, str]) -> bool:
    """Whether `SSL_CERT_FILE` names another bundle than the system's, as behind a transparent proxy."""
    path = environment.get(CA_VARIABLE, "")
    return bool(path) and os.path.realpath(path) not in map(os.path.realpath, SYSTEM_BUNDLES)


def authorities(environment: Mapping[str, str]) -> str:
    """The certificates of `SSL_CERT_FILE` and of the system, as PEM. A private key in such a file is left out."""
    found: list[str] = []
    for path in filter(None, (environment.get(CA_VARIABLE), *SYSTEM_BUNDLES)):
        with suppress(OSError):  # as in OpenSSL. The check of a certificate then names what is wrong
            found += _CERTIFICATE.findall(Path(path).read_text("ascii", "ignore"))
    return "".join(f"{certificate}\n" for certificate in dict.fromkeys(found))
