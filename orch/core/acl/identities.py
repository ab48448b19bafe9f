"""Verification of JSON Web Tokens from identity providers.

The signature is checked first, so an unsigned token reveals nothing about the accepted claims. Only public-key
algorithms are accepted, whatever the settings say: with `none` or HS256 anyone who knows the public key could sign.
Times follow Nomad: a token without `exp` is valid for `ExpirationLeeway` after its start, a token without a start is
valid for `NotBeforeLeeway` before `exp`, and clocks may differ by `ClockSkewLeeway`.
"""

from __future__ import annotations

import math
import warnings
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit

import msgspec
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePublicKey
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_public_key
from cryptography.x509 import load_pem_x509_certificate
from joserfc import jwk, jws
from joserfc.errors import JoseError, SecurityWarning

from orch.model.errors import BadRequest, Unauthorized
from orch.model.record import RecordMeta
from orch.model.spec.files.durations import parse_duration
from orch.model.values import SECOND

LOOPBACK: Final = ("127.0.0.1", "::1", "localhost")
MAX_KEYS: Final = 200
"""Maximum keys read from one issuer. Issuers that rotate keys often publish about ten."""
MAX_TOKEN: Final = 64 << 10
"""Maximum token size in bytes. A token with hundreds of groups is about a tenth of this."""
ALGORITHMS: Final = (
    "RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512", "EdDSA", "Ed25519",
)  # fmt: skip
USUAL: Final = ("RS256",)
"""Default signing algorithms, for an auth method that names none."""
LEEWAY: Final = 150.0
SKEW: Final = 60.0
"""Defaults in seconds for the expiration and not-before leeways, and for the clock skew leeway."""


class LoginSettings(msgspec.Struct, metaclass=RecordMeta, frozen=True, kw_only=True):
    """The settings of an auth method that a login uses."""

    public_keys: tuple[str, ...] = msgspec.field(default=(), name="JWTValidationPubKeys")
    jwks_url: str = msgspec.field(default="", name="JWKSURL")
    jwks_ca: str = msgspec.field(default="", name="JWKSCACert")
    discovery_url: str = msgspec.field(default="", name="OIDCDiscoveryURL")
    discovery_ca: tuple[str, ...] = msgspec.field(default=(), name="DiscoveryCaPem")
    client_id: str = msgspec.field(default="", name="OIDCClientID")
    client_secret: str = msgspec.field(default="", name="OIDCClientSecret")
    client_assertion: Any = msgspec.field(default=None, name="OIDCClientAssertion")
    has_pkce: bool = msgspec.field(default=False, name="OIDCEnablePKCE")
    skips_user_info: bool = msgspec.field(default=False, name="OIDCDisableUserInfo")
    scopes: tuple[str, ...] = msgspec.field(default=(), name="OIDCScopes")
    redirects: tuple[str, ...] = msgspec.field(default=(), name="AllowedRedirectURIs")
    audiences: tuple[str, ...] = msgspec.field(default=(), name="BoundAudiences")
    issuers: tuple[str, ...] = msgspec.field(default=(), name="BoundIssuer")
    algorithms: tuple[str, ...] = msgspec.field(default=(), name="SigningAlgs")
    expiration_leeway: int | str = msgspec.field(default=0, name="ExpirationLeeway")
    not_before_leeway: int | str = msgspec.field(default=0, name="NotBeforeLeeway")
    skew_leeway: int | str = msgspec.field(default=0, name="ClockSkewLeeway")
    values: Mapping[str, str] = msgspec.field(default_factory=dict, name="ClaimMappings")
    lists: Mapping[str, str] = msgspec.field(default_factory=dict, name="ListClaimMappings")


def read_settings(config: Mapping[str, object] | None) -> LoginSettings:
    """Parse an auth method's `Config`. Raises: BadRequest that names the invalid setting."""
    given = {name: value for name, value in (config or {}).items() if value is not None}
    try:
        settings = msgspec.convert(given, LoginSettings)
        for text in (settings.expiration_leeway, settings.not_before_leeway, settings.skew_leeway):
            _leeway(text, 0.0)
    except (msgspec.ValidationError, ValueError) as error:
        raise BadRequest(f"invalid Config of the auth method: {error}") from error
    return settings


# --- keys ------------------------------------------------------------------------------------------------------------


@lru_cache(maxsize=64)
def keys_of_strings(texts: tuple[str, ...]) -> tuple[jwk.Key, ...]:
    """Parse public keys or certificates in PEM form. Raises: BadRequest that names the invalid key."""
    return tuple(_key_of_text(text, number) for number, text in enumerate(texts, 1))


def _key_of_text(text: str, number: int) -> jwk.Key:
    data = text.strip().encode()
    try:
        is_certificate = data.startswith(b"-----BEGIN CERTIFICATE")
        key = load_pem_x509_certificate(data).public_key() if is_certificate else load_pem_public_key(data)
        plain = key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
        if isinstance(key, RSAPublicKey):
            return jwk.RSAKey.import_key(plain)
        return (jwk.ECKey if isinstance(key, EllipticCurvePublicKey) else jwk.OKPKey).import_key(plain)
    except (ValueError, JoseError) as error:
        raise BadRequest(
            f"key {number} in JWTValidationPubKeys of the auth method is not a public key in PEM form "
            "(-----BEGIN PUBLIC KEY-----)"
        ) from error


def keys_of_set(document: Mapping[str, object]) -> tuple[jwk.Key, ...]:
    """The signature keys of a JSON Web Key Set. Unsupported keys are skipped."""
    found, listed = [], document.get("keys")
    for one in listed[:MAX_KEYS] if isinstance(listed, list) else ():
        if not isinstance(one, Mapping) or one.get("kty") == "oct" or one.get("use", "sig") != "sig":
            continue
        try:
            found.append(jwk.import_key(dict(one)))
        except ValueError, TypeError, KeyError, JoseError:
            continue
    return tuple(found)


# --- tokens ----------------------------------------------------------------------------------------------------------


class Head(NamedTuple):
    """A token's header: its signature algorithm and key."""

    algorithm: str
    key_id: str


def read_head(token: str, settings: LoginSettings) -> Head:
    """Read a token's header. Raises: Unauthorized for a malformed token or an unsafe algorithm."""
    if len(token) > MAX_TOKEN:
        raise Unauthorized(f"the login token has {len(token)} bytes: {MAX_TOKEN} are allowed")
    try:
        head = jws.extract_compact(token.encode(), registry=_registry(ALGORITHMS)).headers()
    except JoseError, ValueError, TypeError, AttributeError, RecursionError:
        head = None
    if not isinstance(head, dict) or token.count(".") != 2:
        raise Unauthorized("the login token is not a JSON Web Token (three base64 parts separated by dots)")
    algorithm, allowed = head.get("alg"), settings.algorithms or USUAL
    if algorithm not in allowed or algorithm not in ALGORITHMS:
        known = ", ".join(one for one in allowed if one in ALGORITHMS) or "no supported algorithm"
        raise Unauthorized(
            f"the login token is signed by {str(algorithm)[:20]!r}, and this auth method allows {known} (SigningAlgs)"
        )
    return Head(algorithm, str(head.get("kid") or ""))


def suits(key: jwk.Key, head: Head) -> bool:
    """Whether the key may match the token's key ID. A token or key without an ID always matches."""
    return not head.key_id or key.kid is None or key.kid == head.key_id


def check(token: str, keys: Iterable[jwk.Key], settings: LoginSettings, now: int) -> Mapping[str, object]:
    """A token's claims, if the token is valid for this auth method.

    `now` is in ns. Raises: Unauthorized with the reason.
    """
    claims = _signed(token, keys, read_head(token, settings))
    _check_times(claims, settings, now / SECOND)
    issuer, audiences = claims.get("iss"), claims.get("aud")
    if settings.issuers and issuer not in settings.issuers:
        raise Unauthorized(f"the login token is from the issuer {_short(issuer)}, not from {_some(settings.issuers)}")
    given = audiences if isinstance(audiences, list) else [audiences]
    if settings.audiences and not any(one in settings.audiences for one in given):
        raise Unauthorized(f"the login token is for the audience {_short(audiences)}, not {_some(settings.audiences)}")
    return claims


def _registry(algorithms: Iterable[str]) -> jws.JWSRegistry:
    registry = jws.JWSRegistry(algorithms=list(algorithms), strict_check_header=False)
    registry.max_header_length = MAX_TOKEN
    return registry


def _signed(token: str, keys: Iterable[jwk.Key], head: Head) -> Mapping[str, object]:
    registry = _registry([head.algorithm])
    for key in keys:
        if not suits(key, head):
            continue
        try:
            with warnings.catch_warnings():  # the name EdDSA is deprecated, but Nomad's identities use it
                warnings.simplefilter("ignore", SecurityWarning)
                payload = jws.deserialize_compact(token, key, [head.algorithm], registry).payload
            claims = msgspec.json.decode(payload or b"")
        except JoseError, ValueError, TypeError, RecursionError:
            continue
        if isinstance(claims, dict):
            return claims
    raise Unauthorized("the signature of the login token matches no key of this auth method")


def _check_times(claims: Mapping[str, object], settings: LoginSettings, now: float) -> None:
    issued, begin, end = (_moment(claims, name) for name in ("iat", "nbf", "exp"))
    if issued is begin is end is None:
        raise Unauthorized("the login token has no time claim: exp, nbf or iat is required")
    if end is None:
        end = max(one for one in (issued, begin) if one is not None) + _leeway(settings.expiration_leeway, LEEWAY)
    if begin is None:
        begin = issued if issued is not None else end - _leeway(settings.not_before_leeway, LEEWAY)
    skew = _leeway(settings.skew_leeway, SKEW)
    if now > end + skew:
        raise Unauthorized(f"the login token expired {now - end:.0f} s ago: get a new token")
    start = max(begin, issued or begin)
    if start > now + skew:
        raise Unauthorized(f"the login token is valid only in {start - now:.0f} s: do the clocks differ?")


def _moment(claims: Mapping[str, object], name: str) -> float | None:
    value = claims.get(name)
    if value is None:
        return None
    if isinstance(value, bool) or not isinstance(value, int | float) or not math.isfinite(value):
        raise Unauthorized(f"the claim {name} of the login token is not a time in seconds")
    return float(value)


def _leeway(given: int | str, usual: float) -> float:
    """The leeway in seconds: `usual` for 0, and no leeway for a negative setting. Raises: ValueError."""
    value = parse_duration(given) if isinstance(given, str) and given else given or 0
    assert isinstance(value, int), "an empty string is 0"
    return usual if value == 0 else max(value, 0) / SECOND


def _short(value: Any) -> str:
    text = str(value)
    return repr(text if len(text) <= 100 else text[:100] + "…") if value else "(none)"


def _some(allowed: tuple[str, ...]) -> str:
    return " or ".join(repr(one) for one in allowed[:5])


def allows_redirect(settings: LoginSettings, uri: str) -> bool:
    """Whether an OIDC login may return to the URI. On loopback any port is allowed: the CLI listens on a free port."""
    return any(_is_same_uri(uri, allowed) for allowed in settings.redirects)


def _is_same_uri(wanted: str, allowed: str) -> bool:
    try:
        one, other = urlsplit(wanted), urlsplit(allowed)
        if one.hostname in LOOPBACK and one.scheme == "http" and one.username is None:
            one, other = (part._replace(netloc=part.hostname or "") for part in (one, other))
    except ValueError:
        return False
    return one == other
