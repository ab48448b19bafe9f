"""`tls ...`: a private CA, and certificates for servers, nodes and the CLI."""

from __future__ import annotations

import datetime
import ipaddress
import os
from collections.abc import Mapping
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Final

from orch.cli.command import Call, command, option, switch
from orch.cli.failure import Failure
from orch.cli.render import pairs
from orch.platform import disk

if TYPE_CHECKING:
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric import ec

ROLES = ("server", "client", "cli")
OWNER: Final = {
    "country": "COUNTRY_NAME",
    "province": "STATE_OR_PROVINCE_NAME",
    "locality": "LOCALITY_NAME",
    "street-address": "STREET_ADDRESS",
    "postal-code": "POSTAL_CODE",
    "organization": "ORGANIZATION_NAME",
    "organizational-unit": "ORGANIZATIONAL_UNIT_NAME",
}
"""The flags for the CA's subject, with their X.509 attribute names."""
DOMAIN = option("domain", "Domain used in certificate names and file names.", "nomad", "name")


def _write(call: Call, name: str, data: bytes, *, is_secret: bool, is_ca: bool = False) -> None:
    try:
        handle = disk.open_file(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600 if is_secret else 0o644)
    except FileExistsError:
        raise Failure(f"{name} already exists and was not overwritten") from None
    except OSError as error:
        raise Failure(f"cannot write {name}: {error.strerror}") from None
    with os.fdopen(handle, "wb") as file:
        file.write(data)
    what = ("CA certificate" if is_ca else "Certificate") + (" key" if is_secret else "")
    call.say(f"==> {what} saved to: {name}")


def _pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    from cryptography.hazmat.primitives import serialization as s

    return key.private_bytes(s.Encoding.PEM, s.PrivateFormat.PKCS8, s.NoEncryption())


def _certificate(
    name: str, issuer: x509.Name | None, key: Any, days: int, more: Mapping[str, str] = MappingProxyType({})
) -> x509.CertificateBuilder:
    """An unsigned certificate for a common name; `more` has further subject attributes, keyed like `OWNER`."""
    from cryptography import x509
    from cryptography.x509.oid import NameOID

    if days < 0:
        raise Failure(f"-days must be 0 or more, not {days}")
    parts = [x509.NameAttribute(getattr(NameOID, OWNER[part]), value) for part, value in more.items() if value]
    subject = x509.Name([*parts, x509.NameAttribute(NameOID.COMMON_NAME, name)])
    now = datetime.datetime.now(datetime.UTC)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer or subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - datetime.timedelta(minutes=1))
        .not_valid_after(now + datetime.timedelta(days=days))
    )


def _read(name: str, what: str) -> x509.Certificate:
    from cryptography import x509

    try:
        return x509.load_pem_x509_certificate(Path(name).read_bytes())
    except OSError as error:
        raise Failure(f"Error: cannot read {what}: {name}: {(error.strerror or '').lower()}") from None
    except ValueError:
        raise Failure(f"Error: cannot read {what}: {name} is not a PEM certificate") from None


@command(
    "[options]",
    option("common-name", "Common name (CN) of the CA.", "Nomad Agent CA", "name"),
    option("days", "Number of days that the certificate is valid.", 1825, "days"),
    DOMAIN,
    switch("name-constraint", "Restrict the CA to signing names under -domain, -additional-domain and localhost."),
    option(
        "additional-domain",
        "With -name-constraint, another domain that the CA may sign. Repeatable.",
        (),
        "name",
        needs="name-constraint",
    ),
    *(option(part, f"The {part.replace('-', ' ')} in the CA's subject.", value="text") for part in OWNER),
    is_remote=False,
)
def ca_create(call: Call) -> None:
    """Write a new CA certificate and key.

    The files are written to the current directory.
    """
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes, serialization
    from cryptography.hazmat.primitives.asymmetric import ec

    key = ec.generate_private_key(ec.SECP256R1())
    usage = x509.KeyUsage(True, False, False, False, False, True, True, False, False)
    if len(call.text("country")) not in (0, 2):
        raise Failure(f'-country takes two letters, such as DE, not "{call.text("country")}"')
    owner = {part: call.text(part) for part in OWNER}
    builder = _certificate(call.text("common-name"), None, key, call.number("days"), owner)
    if call.on("name-constraint"):
        allowed = [x509.DNSName(one) for one in (call.text("domain"), "localhost", *call.texts("additional-domain"))]
        builder = builder.add_extension(x509.NameConstraints(allowed, None), critical=True)
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    builder = builder.add_extension(usage, critical=True)
    builder = builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    certificate = builder.sign(key, hashes.SHA256())
    name = f"{call.text('domain')}-agent-ca"
    text = certificate.public_bytes(serialization.Encoding.PEM)
    _write(call, f"{name}.pem", text, is_secret=False, is_ca=True)
    _write(call, f"{name}-key.pem", _pem(key), is_secret=True, is_ca=True)


@command(
    "[options]",
    switch("server", "Issue the certificate for a server."),
    switch("client", "Issue the certificate for a node."),
    switch("cli", "Issue a client-only certificate, for the CLI and API clients."),
    option("region", "Region used in the certificate's name.", "global", "name"),
    option("ca", "Path of the CA certificate. Default: <domain>-agent-ca.pem.", value="path"),
    option("key", "Path of the CA's private key. Default: <domain>-agent-ca-key.pem.", value="path"),
    option("days", "Number of days that the certificate is valid.", 365, "days"),
    option("additional-dnsname", "DNS name to add to the subject alternative names. Repeatable.", (), "name"),
    option("additional-ipaddress", "IP address to add to the subject alternative names. Repeatable.", (), "ip"),
    DOMAIN,
    is_remote=False,
)
def cert_create(call: Call) -> None:
    """Issue a certificate for a server, a node or the CLI.

    The certificate and its key are written to the current directory.
    """
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes, serialization
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.x509.oid import ExtendedKeyUsageOID

    roles = [role for role in ROLES if call.on(role)]
    if len(roles) != 1:
        raise Failure("Exactly one of -server, -client and -cli must be given")
    domain, region = call.text("domain"), call.text("region")
    ca_file, key_file = call.text("ca") or f"{domain}-agent-ca.pem", call.text("key") or f"{domain}-agent-ca-key.pem"
    ca, signer = _read(ca_file, "CA"), _signing_key(key_file)
    if signer.public_key() != ca.public_key():
        raise Failure(f"Error: {key_file} is not the key of the CA in {ca_file}: pass -ca and -key of the same CA")
    key = ec.generate_private_key(ec.SECP256R1())
    name = f"{roles[0]}.{region}.{domain}"
    names: list[x509.GeneralName] = [
        x509.DNSName(one) for one in (name, "localhost", *call.texts("additional-dnsname"))
    ]
    names += [x509.IPAddress(_address(one)) for one in ("127.0.0.1", *call.texts("additional-ipaddress"))]
    uses = [ExtendedKeyUsageOID.CLIENT_AUTH] + ([] if roles[0] == "cli" else [ExtendedKeyUsageOID.SERVER_AUTH])
    builder = _certificate(name, ca.subject, key, call.number("days"))
    builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    builder = builder.add_extension(x509.ExtendedKeyUsage(uses), critical=False)
    issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())  # for strict clients
    builder = builder.add_extension(issuer, critical=False)
    certificate = builder.sign(signer, hashes.SHA256())
    file = f"{region}-{roles[0]}-{domain}"
    _write(call, f"{file}.pem", certificate.public_bytes(serialization.Encoding.PEM), is_secret=False)
    _write(call, f"{file}-key.pem", _pem(key), is_secret=True)


def _address(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    try:
        return ipaddress.ip_address(text)
    except ValueError:
        raise Failure(f'"{text}" is not an IP address') from None


def _signing_key(name: str) -> Any:
    from cryptography.hazmat.primitives.serialization import load_pem_private_key

    try:
        return load_pem_private_key(Path(name).read_bytes(), None)
    except OSError as error:
        raise Failure(f"Error: cannot read the CA key {name}: {(error.strerror or '').lower()}") from None
    except (ValueError, TypeError):
        raise Failure(f"Error: the CA key {name} is not an unencrypted PEM key") from None


def _info(call: Call, what: str) -> None:
    from cryptography import x509

    found = _read(call.args[0], what)
    facts = [
        ("Serial Number", found.serial_number),
        ("Issuer CN", found.issuer.rfc4514_string().removeprefix("CN=")),
        ("Common Name", found.subject.rfc4514_string().removeprefix("CN=")),
        ("Expiry Date", f"{found.not_valid_after_utc:%Y-%m-%d %H:%M:%S +0000 UTC}"),
    ]
    for extension in found.extensions:
        if isinstance(names := extension.value, x509.SubjectAlternativeName):
            facts.append(("DNS Names", " ".join(names.get_values_for_type(x509.DNSName))))
    call.say(pairs(facts))


@command("<CA file>", takes=(1, 1), is_remote=False)
def ca_info(call: Call) -> None:
    """Print a CA certificate's subject and expiry."""
    _info(call, "CA")


@command("<certificate file>", takes=(1, 1), is_remote=False)
def cert_info(call: Call) -> None:
    """Print a certificate's subject and expiry."""
    _info(call, "certificate")
