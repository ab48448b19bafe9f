"""The API's TLS certificate: loading, validation, and reloading when its files change.

Each server reads files on its own host. `orch up` reports invalid files before anything starts; afterwards the server
uses the newest valid files.
"""

from __future__ import annotations

import asyncio
import datetime
import logging
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple, final
from weakref import WeakSet

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from cryptography.x509.oid import ExtendedKeyUsageOID

from orch.common.limits.deadlines import within_deadline
from orch.model.errors import UserError
from orch.model.options.server import INGRESS_CERT_FILE, INGRESS_KEY_FILE, TLS_VERIFY_CLIENT
from orch.model.values import SECOND
from orch.server.leader.findings import CERTIFICATE_NOTICE
from orch.server.options import is_tls_on

log: Final = logging.getLogger("orch.api")

POLL_SECONDS: Final = 2.0
"""How often the files are polled. New files are loaded once two polls find them unchanged."""
CIPHERS: Final = "ECDHE+AESGCM:ECDHE+CHACHA20"
"""The AEAD ciphers with forward secrecy, for TLS 1.2. Every cipher of TLS 1.3 qualifies."""
SOON: Final = datetime.timedelta(seconds=CERTIFICATE_NOTICE // SECOND)
"""How long before expiry the server starts to log a daily warning."""
CURVE: Final = "prime256v1"
"""The only curve offered, which every client supports. With all curves OpenSSL 3.0 takes 4 ms of CPU for a handshake
instead of 1 ms, and blocks other requests meanwhile.
"""


@dataclass(frozen=True, slots=True)
class Files:
    """Where a server finds its certificate and key, and its clients' CA certificates; all in PEM form."""

    cert: str
    key: str
    ca: str = ""
    must_verify: bool = False
    """Whether clients must present a certificate from such a CA."""
    prefix: str = "tls"
    """Of the options that name the certificate and the key, for messages."""


def files_of(options: Mapping[str, object]) -> Files | None:
    """The files that a server's options name; None if TLS is off."""
    if not is_tls_on(options):
        return None
    cert, key, ca = (str(options.get(f"tls.{name}_file", "")) for name in ("cert", "key", "ca"))
    return Files(cert, key, ca, TLS_VERIFY_CLIENT.of(options))


def check_files(options: Mapping[str, str]) -> None:
    """Validate the files that these options name on this host. Raises: UserError that names the invalid file."""
    now = datetime.datetime.now(datetime.UTC)
    if (files := files_of(options)) is not None:
        open_context(files, now=now)
    if cert := INGRESS_CERT_FILE.text(options):
        open_context(Files(cert, INGRESS_KEY_FILE.text(options), prefix="ingress"), now=now)


def open_context(files: Files, *, now: datetime.datetime | None = None) -> ssl.SSLContext:
    """The listener's TLS context. With `now`, certificates that are not valid at that time are rejected too.

    Raises: UserError that names the invalid file.
    """
    chain = _certificates(f"{files.prefix}.cert_file", files.cert)
    try:
        _check_pair(chain[0], files)
    except (ValueError, UnsupportedAlgorithm, x509.DuplicateExtension) as error:
        raise UserError(f"{files.cert} and {files.key} cannot be used for TLS: {error}") from None
    ca_certificates = _certificates("tls.ca_file", files.ca) if files.ca else []
    if now is not None:
        _check_dates(f"{files.prefix}.cert_file", files.cert, chain[:1], now)
        _check_dates("tls.ca_file", files.ca, ca_certificates, now)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers(CIPHERS)
    context.set_ecdh_curve(CURVE)
    context.set_alpn_protocols(["http/1.1"])
    context.options |= ssl.OP_NO_RENEGOTIATION
    try:
        context.load_cert_chain(files.cert, files.key, password="")  # without it OpenSSL would prompt for a passphrase
        if files.must_verify:
            context.load_verify_locations(files.ca)
            context.verify_mode = ssl.CERT_REQUIRED
    except OSError as error:  # such as a key that is too short
        raise UserError(f"{files.cert} and {files.key} cannot be used for TLS: {error}") from None
    return context


def _bytes(option: str, path: str) -> bytes:
    try:
        return within_deadline(path, Path(path).read_bytes)
    except OSError as error:
        reason = (error.strerror or "").lower()
        raise UserError(f"{option}: {path} cannot be read: {reason}. Every server's host needs the file") from None


def _certificates(option: str, path: str) -> list[x509.Certificate]:
    data = _bytes(option, path)
    try:
        return x509.load_pem_x509_certificates(data)
    except ValueError:
        raise UserError(f"{option}: {path} holds no certificate in PEM form. `orch tls` creates certificates") from None


def _check_pair(certificate: x509.Certificate, files: Files) -> None:
    """Reject an invalid or mismatched key, and a certificate that is not for servers."""
    data = _bytes(f"{files.prefix}.key_file", files.key)
    try:
        public = load_pem_private_key(data, None).public_key()
    except ValueError, TypeError:
        raise UserError(f"{files.prefix}.key_file: {files.key} holds no key in PEM form without a passphrase") from None
    if public != certificate.public_key():
        raise UserError(f"{files.prefix}.key_file: {files.key} is not the key of the certificate in {files.cert}")
    try:
        uses = certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    except x509.ExtensionNotFound:
        return
    if not {ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE} & set(uses):
        raise UserError(
            f"{files.prefix}.cert_file: {files.cert} is a client-only certificate. "
            "`orch tls cert create -server` creates a server certificate"
        )


def _check_dates(option: str, path: str, certificates: list[x509.Certificate], now: datetime.datetime) -> None:
    for one in certificates:
        if now > one.not_valid_after_utc:
            end = f"{one.not_valid_after_utc:%Y-%m-%d %H:%M} UTC"
            raise UserError(f"{option}: {path} expired on {end}. Replace the certificate")
        if now < one.not_valid_before_utc:
            raise UserError(
                f"{option}: {path} is not valid before {one.not_valid_before_utc:%Y-%m-%d %H:%M} UTC. "
                "Is the clock of this host right?"
            )


_SERVED: Final[WeakSet[Certificates]] = WeakSet()


def reload_certificates(files: Files) -> None:
    """Serve the current content of these files. Raises: UserError, and keeps the old certificate."""
    for certificates in tuple(_SERVED):
        if certificates.files == files:
            certificates.reload()


class Expiry(NamedTuple):
    """When a certificate in a file expires."""

    time: datetime.datetime
    file: str


def first_expiry(files: Files) -> Expiry | None:
    """Of what was last loaded from these files; None while the API is not served."""
    return min((one.expiry for one in tuple(_SERVED) if one.files == files), default=None)


def _read_expiry(files: Files) -> Expiry:
    """The certificates whose dates `open_context` checks: the server's own, and the CAs."""
    own = [Expiry(_certificates(f"{files.prefix}.cert_file", files.cert)[0].not_valid_after_utc, files.cert)]
    authorities = _certificates("tls.ca_file", files.ca) if files.ca else []
    return min(own + [Expiry(one.not_valid_after_utc, files.ca) for one in authorities])


@final
class Certificates:
    """The API's current certificate. Open connections keep the certificate that they started with."""

    def __init__(self, files: Files) -> None:
        """Raises: UserError. An expired certificate is accepted, since serving with it beats not serving."""
        self.files = files
        self._seen = self._tried = self._marks()
        self.context = open_context(files)
        self.expiry = _read_expiry(files)
        self._logged: datetime.date | None = None
        _SERVED.add(self)

    async def keep(self) -> None:
        """Reload changed files until cancelled."""
        while True:
            await asyncio.sleep(POLL_SECONDS)
            await asyncio.to_thread(self.look)  # the disk may hang, which must not block the event loop

    def look(self) -> None:
        """Load new files once they have stopped changing; invalid files leave the old certificate in use."""
        now = datetime.datetime.now(datetime.UTC)
        if self.expiry.time - now < SOON and self._logged != now.date():
            self._logged = now.date()
            log.warning("TLS certificate %s expires on %s; replace it before then", self.expiry.file, self.expiry.time)
        marks, before = self._marks(), self._seen
        self._seen = marks
        if marks == self._tried or marks != before:
            return
        self._tried = marks
        try:
            self.reload()
        except UserError as error:
            log.error("the API keeps its old certificate: %s", error)

    def reload(self) -> None:
        """Load the files now. Raises: UserError."""
        self.context = open_context(self.files, now=datetime.datetime.now(datetime.UTC))
        self.expiry = _read_expiry(self.files)
        log.info("the API has a new certificate: %s", self.files.cert)

    def _marks(self) -> tuple[tuple[int, ...], ...]:
        """The file metadata that reveals a change."""
        return tuple(_mark(path) for path in (self.files.cert, self.files.key, self.files.ca) if path)


def _mark(path: str) -> tuple[int, ...]:
    try:
        found = within_deadline(path, Path(path).stat)
    except OSError:
        return ()
    return found.st_dev, found.st_ino, found.st_size, found.st_mtime_ns
