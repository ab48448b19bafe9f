"""Digests, UUIDs, passwords, RSA."""

from __future__ import annotations

import re
from typing import Final

from orch.model.lang.hcl.arguments import takes, text_function, whole
from orch.model.lang.hcl.base64_text import decode_base64
from orch.model.lang.hcl.calls import Function, FunctionError, Parameter
from orch.model.lang.hcl.scope import Host
from orch.model.lang.hcl.types import NUMBER, STRING, Value, string
from orch.model.lang.passwords import hash_password
from orch.model.lang.quoting import quoted

MAX_COST: Final = 11
"""Servers parse job files too, and each step of bcrypt's cost doubles the time."""
_SPACES: Final = {name: f"6ba7b81{digit}9dad11d180b400c04fd430c8" for name, digit in
                  (("dns", 0), ("url", 1), ("oid", 2), ("x500", 4))}  # fmt: skip
_UUID = re.compile(
    r"(?:urn:uuid:|\{)?([0-9a-f]{8})-?([0-9a-f]{4})-?([0-9a-f]{4})-?([0-9a-f]{4})-?([0-9a-f]{12})\}?", re.I
)


def _hash(name: str, data: bytes) -> bytes:
    import hashlib  # seldom needed, and slow to load

    return hashlib.new(name, data).digest()


def _digest(name: str) -> Function:
    return text_function("str", lambda text: string(_hash(name, text.encode()).hex()))


def _uuid(data: bytes, version: int) -> Value:
    """Format 16 bytes as a UUID of the given version."""
    held = bytearray(data[:16])
    held[6] = held[6] & 0x0F | version << 4
    held[8] = held[8] & 0x3F | 0x80
    text = held.hex()
    return string("-".join((text[:8], text[8:12], text[12:16], text[16:20], text[20:])))


def _random(host: Host, count: int) -> bytes:
    if host.random_bytes is None:
        raise FunctionError("no source of random numbers is available here")
    return host.random_bytes(count)


def _uuidv5(host: Host, space: Value, name: Value) -> Value:
    found = _UUID.fullmatch(space.raw)
    if space.raw not in _SPACES and found is None:
        size = len(space.raw.encode())
        reason = "the UUID is malformed" if size in (32, 36, 38, 45) else f"a UUID has 36 characters, not {size}"
        raise FunctionError(f"the namespace {space.raw} is not dns, url, oid, x500 or a UUID ({reason})")
    key = _SPACES.get(space.raw) or "".join(found.groups() if found else ())
    return _uuid(_hash("sha1", bytes.fromhex(key) + name.raw.encode()), 5)


def _bcrypt(host: Host, text: Value, *costs: Value) -> Value:
    if len(costs) > 1:
        raise FunctionError("pass a password and at most a cost")
    cost = whole(costs[0]) if costs else 10
    problem = ""
    if cost > 31:
        problem = f"the cost must be from 4 to 31, not {cost}"
    elif cost > MAX_COST:
        problem = f"cost {cost} would take too long while a job file is read; up to {MAX_COST} is allowed"
    elif len(text.raw.encode()) > 72:
        problem = "the password is longer than 72 bytes"
    if problem:
        raise FunctionError(f"cannot hash the password: {problem}")
    return string(hash_password(text.raw.encode(), cost if cost >= 4 else 10, _random(host, 16)))


def _rsadecrypt(host: Host, text: Value, key: Value) -> Value:
    data = decode_base64(text.raw)
    if data is None:
        raise FunctionError(f"the ciphertext {quoted(text.raw)} is not base64")
    if "-----BEGIN" not in key.raw:
        raise FunctionError("the key is not in PEM format")
    if "4,ENCRYPTED" in key.raw:
        raise FunctionError("the key has a passphrase: pass an unencrypted key")
    from cryptography.hazmat.primitives.asymmetric import padding, rsa  # costs 50 ms, and hardly any job needs it
    from cryptography.hazmat.primitives.serialization import load_pem_private_key

    try:
        private = load_pem_private_key(key.raw.encode(), None)
        if not isinstance(private, rsa.RSAPrivateKey):
            raise FunctionError("the key is not an RSA key")
        return string(private.decrypt(data, padding.PKCS1v15()).decode("utf-8", "replace"))
    except ValueError, TypeError:
        raise FunctionError("the key does not decrypt the ciphertext") from None


CRYPTO_FUNCTIONS: Final = {
    "bcrypt": Function(takes(("str", STRING)), _bcrypt, Parameter("cost", NUMBER)),
    **{name: _digest(name) for name in ("md5", "sha1", "sha256", "sha512")},
    "rsadecrypt": Function(takes(("ciphertext", STRING), ("privatekey", STRING)), _rsadecrypt),
    "uuidv4": Function((), lambda host: _uuid(_random(host, 16), 4)),
    "uuidv5": Function(takes(("namespace", STRING), ("name", STRING)), _uuidv5),
}
