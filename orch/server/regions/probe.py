"""Asks an API address which region it serves, and explains why a connection fails.

gRPC reports every failed connection alike. This module makes its own connection, so that an error can name the cause.
"""

from __future__ import annotations

import asyncio
import os
import ssl
from collections.abc import Mapping
from typing import Final
from urllib.parse import urlsplit

import msgspec
from cryptography import x509

from orch.common.limits.deadlines import within_deadline
from orch.common.protocols.region_messages import HELLO_PATH, Hello
from orch.model.errors import BadRequest, UserError
from orch.model.options.server import TLS_CERT_FILE, TLS_KEY_FILE
from orch.model.regions.federation import PROTOCOL, RegionUnreachable
from orch.model.values import host_port
from orch.server.regions.credentials import Credentials, dns_names

PROBE_SECONDS: Final = 10.0
MAX_RESPONSE: Final = 64 << 10
DEFAULT_PORT: Final = 4646
NOT_YET_VALID, EXPIRED = 9, 10
"""OpenSSL's verification codes."""


def parse_address(text: str) -> str:
    """`HOST:PORT` for an address with or without scheme and port. Raises: BadRequest."""
    try:
        parts = urlsplit(text if "://" in text else f"//{text}")
        host, port = parts.hostname or "", DEFAULT_PORT if parts.port is None else parts.port
        host.encode("idna")
        is_plain = parts.path in ("", "/") and not (parts.query or parts.fragment or "@" in parts.netloc)
        is_valid = is_plain and parts.scheme in ("", "http", "https") and host.isprintable() and " " not in host
    except ValueError:
        is_valid = False
    if not (is_valid and host and port):
        raise BadRequest(f"{text!r} is not the API address of a server: write HOST:PORT, such as 10.0.0.5:4646")
    return host_port(host, port)


def check_protocol(theirs: int, region: str, own: str) -> None:
    """Raises: UserError unless another region speaks this version's protocol."""
    if theirs != PROTOCOL:
        older = own if theirs > PROTOCOL else region
        raise UserError(
            f'incompatible version: region "{region}" speaks federation protocol {theirs}, and region "{own}" speaks '
            f'{PROTOCOL}. Upgrade orch in region "{older}"'
        )


async def probe(address: str, dial: str, credentials: Credentials | None, settings: Mapping[str, object]) -> Hello:
    """The verified identity of the server at `address`, which is reached at `dial`.

    Raises: RegionUnreachable, or a UserError that says why the regions cannot federate.
    """
    context = None if credentials is None else await asyncio.to_thread(_context, credentials, settings)
    try:
        async with asyncio.timeout(PROBE_SECONDS):
            response, names = await _get(dial, context)
    except ssl.SSLCertVerificationError as error:
        raise UserError(_untrusted(address, error)) from None
    except ssl.SSLError as error:
        raise UserError(_no_handshake(address, error)) from None
    except TimeoutError:
        raise RegionUnreachable(f"{address} did not respond within {PROBE_SECONDS:g} s") from None
    except OSError as error:
        reason = (
            os.strerror(error.errno or 0) if (error.errno or 0) > 0 else error.strerror or "the connection was closed"
        )
        raise RegionUnreachable(f"cannot connect to {address}: {reason.lower()}") from None
    hello = _hello(address, response, has_tls=context is not None)
    check_protocol(hello.protocol, hello.region, str(settings["region"]))
    if hello.problem:
        raise UserError(hello.problem)
    if credentials is not None and credentials.name_of(hello.region) not in names:
        raise UserError(
            f'{address} claims to be region "{hello.region}", but its certificate lacks the name '
            f"{credentials.name_of(hello.region)}; its names are {', '.join(names) or 'empty'}"
        )
    return hello


def _context(credentials: Credentials, settings: Mapping[str, object]) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False  # the expected name depends on the region in the response
    try:
        context.load_verify_locations(cadata=credentials.ca.decode(errors="ignore"))
        certificate, key = TLS_CERT_FILE.text(settings), TLS_KEY_FILE.text(settings)
        within_deadline(certificate, lambda: context.load_cert_chain(certificate, key, password=""))
    except OSError as error:
        raise UserError(f"the TLS files of this server cannot be loaded: {error}") from None
    return context


async def _get(address: str, context: ssl.SSLContext | None) -> tuple[bytes, list[str]]:
    """The raw response to the hello request, and the names in the server's certificate."""
    host, _, port = address.rpartition(":")
    reader, writer = await asyncio.open_connection(host.strip("[]"), int(port), ssl=context)
    try:
        session = writer.get_extra_info("ssl_object")
        names = [] if session is None else dns_names(x509.load_der_x509_certificate(session.getpeercert(True)))
        writer.write(f"GET {HELLO_PATH} HTTP/1.0\r\nHost: localhost\r\n\r\n".encode())
        response = b""
        while len(response) < MAX_RESPONSE and (more := await reader.read(MAX_RESPONSE)):
            response += more
        return response, names
    finally:
        writer.transport.abort()


def _hello(address: str, response: bytes, *, has_tls: bool) -> Hello:
    head, _, body = response.partition(b"\r\n\r\n")
    status = head[9:12]
    if not response:
        hint = "; its tls.ca_file may lack the CA of this region's certificate" if has_tls else ""
        raise RegionUnreachable(f"{address} closed the connection without a response{hint}")
    if status == b"426":
        raise UserError(f"{address} uses TLS and this region does not: enable TLS in both regions")
    try:
        hello = msgspec.json.decode(body, type=Hello)
    except msgspec.DecodeError, UnicodeDecodeError:
        hello = Hello()
    if status != b"200" or not hello.region:
        raise UserError(
            f"incompatible version: {address} does not support federation. Give the HTTP API address of an orch "
            "server, and upgrade orch there if it is older"
        )
    return hello


def _untrusted(address: str, error: ssl.SSLCertVerificationError) -> str:
    if error.verify_code == EXPIRED:
        return f"the certificate of {address}, or its CA certificate, has expired: replace the certificate"
    if error.verify_code == NOT_YET_VALID:
        return f"the certificate of {address} is not valid yet: check the clocks of both hosts"
    return (
        f"the certificate of {address} is signed by a foreign CA ({error.verify_message}). Issue the certificates of "
        "all regions from one CA, or put both CA certificates in the tls.ca_file of both regions"
    )


def _no_handshake(address: str, error: ssl.SSLError) -> str:
    reason = (error.reason or "").lower().replace("_", " ")
    if "alert" in reason:
        return f"{address} rejected this region's certificate ({reason}): check its tls.ca_file"
    return f"this region uses TLS and {address} does not ({reason}): enable TLS in both regions"
