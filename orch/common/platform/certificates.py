"""A private CA and the certificates that it issues. Keys and certificates are PEM text."""

from __future__ import annotations

import datetime
import ipaddress
from collections.abc import Iterable, Sequence
from typing import NamedTuple, cast

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import CertificateIssuerPrivateKeyTypes, CertificatePublicKeyTypes
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from orch.model.errors import BadRequest

Validity = int | tuple[datetime.datetime, datetime.datetime]
"""A number of days from now, or the first and the last moment."""


class KeyPair(NamedTuple):
    """A certificate and its private key."""

    certificate: str
    key: str


def new_key() -> str:
    """A new private key."""
    return _key_text(ec.generate_private_key(ec.SECP256R1()))


def derived_key(secret: bytes, purpose: bytes) -> str:
    """The private key that everyone with the secret gets for this purpose."""
    curve = ec.SECP256R1()
    number = int.from_bytes(HKDF(hashes.SHA256(), length=48, salt=None, info=purpose).derive(secret))
    return _key_text(ec.derive_private_key(number % (curve.group_order - 1) + 1, curve))


def _key_text(key: ec.EllipticCurvePrivateKey) -> str:
    pkcs8 = serialization.PrivateFormat.PKCS8
    return key.private_bytes(serialization.Encoding.PEM, pkcs8, serialization.NoEncryption()).decode()


def public_key_of(key: str) -> str:
    """The public half of a private key. Raises: BadRequest."""
    public_key = _private_key(key).public_key()
    return public_key.public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo).decode()


def certificates_in(data: bytes) -> str:
    """The certificates of a PEM file, without any key that the file also holds."""
    try:
        return "".join(map(_text, x509.load_pem_x509_certificates(data)))
    except ValueError:
        return ""


def new_ca(name: str, days: int, *, subject: Iterable[tuple[str, str]] = (), domains: Sequence[str] = ()) -> KeyPair:
    """A self-signed CA. `subject` has further attributes by their `NameOID`; `domains` limits what the CA may sign."""
    key = new_key()
    return KeyPair(self_signed(key, name, days, subject=subject, domains=domains), key)


def self_signed(
    key: str, name: str, days: Validity, *, subject: Iterable[tuple[str, str]] = (), domains: Sequence[str] = ()
) -> str:
    """The certificate of a CA with this key, as `new_ca` describes."""
    signer = _private_key(key)
    attributes = [x509.NameAttribute(getattr(NameOID, oid), value) for oid, value in (*subject, ("COMMON_NAME", name))]
    builder = _builder(x509.Name(attributes), x509.Name(attributes), signer.public_key(), days)
    if domains:
        builder = builder.add_extension(x509.NameConstraints(list(map(x509.DNSName, domains)), None), critical=True)
    usage = x509.KeyUsage(True, False, False, False, False, True, True, False, False)
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    builder = builder.add_extension(usage, critical=True)
    builder = builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(signer.public_key()), critical=False)
    return _text(builder.sign(signer, hashes.SHA256()))


def issue(
    ca: KeyPair,
    public_key: str,
    names: Sequence[str],
    days: Validity,
    *,
    addresses: Sequence[str] = (),
    is_server: bool,
) -> str:
    """A certificate for DNS names and IP addresses; the first name is the common name. Raises: BadRequest."""
    signer = _private_key(ca.key)
    bundle = x509.load_pem_x509_certificates(ca.certificate.encode())
    issuer = next((known for known in bundle if known.public_key() == signer.public_key()), None)
    if issuer is None:
        raise BadRequest("the CA key does not belong to the CA certificate")
    alternatives: list[x509.GeneralName] = [x509.DNSName(name) for name in names]
    alternatives += [x509.IPAddress(ipaddress.ip_address(address)) for address in addresses]
    uses = [ExtendedKeyUsageOID.CLIENT_AUTH]
    if is_server:
        uses.append(ExtendedKeyUsageOID.SERVER_AUTH)
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, names[0])])
    subject_key = cast("CertificatePublicKeyTypes", serialization.load_pem_public_key(public_key.encode()))
    builder = _builder(subject, issuer.subject, subject_key, days)
    builder = builder.add_extension(x509.SubjectAlternativeName(alternatives), critical=False)
    builder = builder.add_extension(x509.ExtendedKeyUsage(uses), critical=False)
    authority = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())  # for strict clients
    builder = builder.add_extension(authority, critical=False)
    return _text(builder.sign(signer, hashes.SHA256()))


def new_client(ca: KeyPair, region: str, days: int) -> KeyPair:
    """A certificate with which a person can connect, but cannot act as a server. Raises: BadRequest."""
    key = new_key()
    return KeyPair(issue(ca, public_key_of(key), [f"cli.{region}.nomad"], days, is_server=False), key)


def _private_key(text: str) -> CertificateIssuerPrivateKeyTypes:
    try:
        return cast("CertificateIssuerPrivateKeyTypes", serialization.load_pem_private_key(text.encode(), None))
    except ValueError, TypeError, UnsupportedAlgorithm:
        raise BadRequest("the key is not an unencrypted PEM key") from None


def _builder(
    subject: x509.Name, issuer: x509.Name, key: CertificatePublicKeyTypes, days: Validity
) -> x509.CertificateBuilder:
    now = datetime.datetime.now(datetime.UTC)
    if isinstance(days, int):
        days = now - datetime.timedelta(minutes=1), now + datetime.timedelta(days=days)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(days[0])
        .not_valid_after(days[1])
    )


def _text(certificate: x509.Certificate) -> str:
    return certificate.public_bytes(serialization.Encoding.PEM).decode()
