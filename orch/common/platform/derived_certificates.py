"""Certificates for Ray's TLS that follow from Ray's token, so that each host issues its own and none is copied.

Whoever has the token controls all hosts anyway. Ray never reloads a certificate, so these outlast any run of Ray, and
a new token replaces them. A file's name follows from its content's inputs, so hosts may share or copy the directory.
"""

from __future__ import annotations

import hashlib
import ipaddress
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import psutil

from orch.common.platform.private_files import write_private
from orch.model.util.addresses import is_ip_address

DIRECTORY: Final = "orch-tls"
SWITCH: Final = "RAY_USE_TLS"
CA_FILE: Final = "RAY_TLS_CA_CERT"
VARIABLES: Final = (SWITCH, CA_FILE, "RAY_TLS_SERVER_CERT", "RAY_TLS_SERVER_KEY")
VALIDITY: Final = (datetime(2020, 1, 1, tzinfo=UTC), datetime(2200, 1, 1, tzinfo=UTC))
"""No clock's error matters, and the end still fits a time of 64 bits in nanoseconds."""


def is_on(environment: Mapping[str, str]) -> bool:
    """Whether Ray uses TLS in this environment."""
    return environment.get(SWITCH, "").lower() in ("1", "true")


def is_operators_choice(environment: Mapping[str, str]) -> bool:
    """Whether the environment turns TLS off, or names certificates that are not derived."""
    if CA_FILE in environment and Path(environment[CA_FILE]).parent.parent.name != DIRECTORY:
        return True
    return SWITCH in environment and not is_on(environment)


def has_certificates(token: bytes, home: Path) -> bool:
    """Whether `tls_variables` has issued certificates for this token in `home`."""
    return _directory(token, home).is_dir()


def ca_certificate(token: bytes) -> str:
    """The CA that all hosts with this token trust."""
    from orch.common.platform.certificates import derived_key, self_signed

    return self_signed(derived_key(token, b"orch Ray CA"), "orch Ray CA", VALIDITY)


def tls_variables(token: bytes, home: Path, names: Iterable[str] = ()) -> dict[str, str]:
    """Ray's variables for a certificate of this host's addresses and further names or addresses.

    Missing files are written below `home`. Raises: OSError, ValueError for a name that is not ASCII.
    """
    subjects = sorted({"localhost", "127.0.0.1", "::1", *_own_addresses(), *names})
    directory = _directory(token, home)
    ca, key = directory / "ca.pem", directory / "key.pem"
    certificate = directory / f"host-{_digest(' '.join(subjects).encode())}.pem"
    if not all(map(Path.exists, (ca, key, certificate))):
        for path, text in zip((ca, key, certificate), host_certificates(token, subjects), strict=True):
            write_private(path, text)
    return dict(zip(VARIABLES, ("1", str(ca), str(certificate), str(key)), strict=True))


def host_certificates(token: bytes, subjects: list[str]) -> tuple[str, str, str]:
    """The CA, the host's key and the host's certificate. The key is derived too, so concurrent writers agree."""
    from orch.common.platform.certificates import KeyPair, derived_key, issue, public_key_of

    ca, key = KeyPair(ca_certificate(token), derived_key(token, b"orch Ray CA")), derived_key(token, b"orch Ray host")
    addresses = list(filter(is_ip_address, subjects))
    names = ["orch-ray-host", *(name for name in subjects if name not in addresses)]
    return ca.certificate, key, issue(ca, public_key_of(key), names, VALIDITY, addresses=addresses, is_server=True)


def _directory(token: bytes, home: Path) -> Path:
    return home.absolute() / DIRECTORY / _digest(b"orch Ray directory " + token)


def _digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:16]


def _own_addresses() -> set[str]:
    """Link-local addresses are left out: they come and go with each container."""
    found = {one.address for interface in psutil.net_if_addrs().values() for one in interface}
    return {text for text in filter(is_ip_address, found) if not ipaddress.ip_address(text).is_link_local}
