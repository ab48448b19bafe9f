"""The TLS identity of a region's server: its certificate names `server.<region>.<domain>`, as `orch tls` issues it."""

from __future__ import annotations

import datetime
import ipaddress
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from orch.common.limits.deadlines import PathHangs, within_deadline
from orch.model.errors import UserError
from orch.model.options.server import TLS_CA_FILE, TLS_CERT_FILE, TLS_KEY_FILE
from orch.server.options import is_tls_on
from orch.task.pasting import shell_word


@dataclass(frozen=True, slots=True)
class Credentials:
    """The contents of the TLS files, in PEM form."""

    cert: bytes
    key: bytes = field(repr=False)
    ca: bytes
    domain: str
    expires: datetime.datetime

    def name_of(self, region: str) -> str:
        """The name that the certificate of a server of `region` must have."""
        return f"server.{region}.{self.domain}"


def read_credentials(settings: Mapping[str, object]) -> Credentials | None:
    """Read the server's TLS files; None if TLS is off. Raises: UserError if the files cannot serve for federation."""
    if not is_tls_on(settings):
        return None
    region = settings["region"]
    if not TLS_CA_FILE.text(settings):
        raise UserError(f'region "{region}" has no tls.ca_file, which federation needs to verify other regions')
    try:
        paths = (Path(file.text(settings)) for file in (TLS_CERT_FILE, TLS_KEY_FILE, TLS_CA_FILE))
        cert, key, ca = (within_deadline(path, path.read_bytes) for path in paths)
        certificate = x509.load_pem_x509_certificates(cert)[0]
        x509.load_pem_x509_certificates(ca)
        is_pair = load_pem_private_key(key, None).public_key() == certificate.public_key()
    except PathHangs as error:
        raise UserError(f'the TLS files of region "{region}" are unreadable: {error}') from None
    except OSError, ValueError, TypeError:
        is_pair = False
    if not is_pair:
        raise UserError(f'the TLS files of region "{region}" are unreadable or invalid: see the server log')
    prefix = f"server.{region}."
    domains = [name.removeprefix(prefix) for name in dns_names(certificate) if name.startswith(prefix)]
    if not domains:
        raise UserError(
            f'the certificate of region "{region}" lacks the name {prefix}nomad; its names are '
            f"{', '.join(dns_names(certificate)) or 'empty'}. Issue a certificate with "
            f"`orch tls cert create -server -region {shell_word(region)}`"
        )
    return Credentials(cert, key, ca, domains[0], certificate.not_valid_after_utc)


def check_expiry(credentials: Credentials | None, region: str) -> None:
    """Raises: UserError if the server's own certificate has expired."""
    if credentials is not None and credentials.expires < datetime.datetime.now(datetime.UTC):
        raise UserError(
            f'the certificate of region "{region}" expired on {credentials.expires:%Y-%m-%d %H:%M} UTC. Replace '
            f"tls.cert_file with a certificate from `orch tls cert create -server -region {shell_word(region)}`"
        )


def dns_names(certificate: x509.Certificate) -> list[str]:
    """The DNS names among a certificate's subject alternative names."""
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return []
    return names.get_values_for_type(x509.DNSName)


def is_loopback(host: str) -> bool:
    """Whether a host is a loopback address. Of host names only `localhost` counts, because DNS can change."""
    try:
        address = ipaddress.ip_address(host.strip("[]"))
    except ValueError:
        return host == "localhost"
    return (getattr(address, "ipv4_mapped", None) or address).is_loopback


def check_plaintext(address: str) -> None:
    """Raises: UserError unless `HOST:PORT` may be dialed without TLS."""
    if not is_loopback(address.rpartition(":")[0]):
        raise UserError(
            f"{address} is not a loopback address, and regions on different hosts need mutual TLS. In both regions, "
            "set tls.http, tls.cert_file, tls.key_file and tls.ca_file to files from `orch tls`"
        )
