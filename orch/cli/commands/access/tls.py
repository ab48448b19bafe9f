"""`tls ...`: a private CA, and certificates for servers, nodes and the CLI."""

from __future__ import annotations

import ipaddress
import os
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from orch.cli.command import Call, command, option, switch
from orch.cli.display.render import pairs
from orch.cli.failure import Failure
from orch.common.platform import disk

if TYPE_CHECKING:
    from cryptography import x509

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


def _write(call: Call, name: str, text: str, *, is_secret: bool, is_ca: bool = False) -> None:
    try:
        handle = disk.open_file(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600 if is_secret else 0o644)
    except FileExistsError:
        raise Failure(f"{name} already exists and was not overwritten") from None
    except OSError as error:
        raise Failure(f"cannot write {name}: {error.strerror}") from None
    with os.fdopen(handle, "wb") as file:
        file.write(text.encode())
    what = ("CA certificate" if is_ca else "Certificate") + (" key" if is_secret else "")
    call.say(f"==> {what} saved to: {name}")


def _days(call: Call) -> int:
    days = call.number("days")
    if days < 0:
        raise Failure(f"-days must be 0 or more, not {days}")
    return days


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
    from orch.common.platform.certificates import new_ca

    if len(call.text("country")) not in (0, 2):
        raise Failure(f'-country takes two letters, such as DE, not "{call.text("country")}"')
    subject = [(oid, call.text(part)) for part, oid in OWNER.items() if call.text(part)]
    domains = (call.text("domain"), "localhost", *call.texts("additional-domain")) if call.on("name-constraint") else ()
    ca = new_ca(call.text("common-name"), _days(call), subject=subject, domains=domains)
    name = f"{call.text('domain')}-agent-ca"
    _write(call, f"{name}.pem", ca.certificate, is_secret=False, is_ca=True)
    _write(call, f"{name}-key.pem", ca.key, is_secret=True, is_ca=True)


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
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    from orch.common.platform.certificates import KeyPair, issue, new_key, public_key_of

    roles = [role for role in ROLES if call.on(role)]
    if len(roles) != 1:
        raise Failure("Exactly one of -server, -client and -cli must be given")
    domain, region = call.text("domain"), call.text("region")
    ca_file, key_file = call.text("ca") or f"{domain}-agent-ca.pem", call.text("key") or f"{domain}-agent-ca-key.pem"
    ca, signer = _read(ca_file, "CA"), _signing_key(key_file)
    if signer.public_key() != ca.public_key():
        raise Failure(f"Error: {key_file} is not the key of the CA in {ca_file}: pass -ca and -key of the same CA")
    ca_key = signer.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    key = new_key()
    certificate = issue(
        KeyPair(ca.public_bytes(Encoding.PEM).decode(), ca_key.decode()),
        public_key_of(key),
        (f"{roles[0]}.{region}.{domain}", "localhost", *call.texts("additional-dnsname")),
        _days(call),
        addresses=[str(_address(text)) for text in ("127.0.0.1", *call.texts("additional-ipaddress"))],
        is_server=roles[0] != "cli",
    )
    file = f"{region}-{roles[0]}-{domain}"
    _write(call, f"{file}.pem", certificate, is_secret=False)
    _write(call, f"{file}-key.pem", key, is_secret=True)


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
    except ValueError, TypeError:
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
