"""Root keys, which encrypt variables and sign workload identities.

A root key is in the replicated state, wrapped by the operator's master key, so that a stolen Raft log or snapshot
reveals no variable. Without a master key each root key carries its own wrapping key, as in Nomad: a snapshot alone then
restores a lost cluster, and must be protected like the variables in it.

Variables are encrypted with AES-256-GCM and a random nonce. The variable's path and the key's ID are authenticated, so
a ciphertext cannot be moved to another path. Identities are JSON Web Tokens signed with RS256.
"""

from __future__ import annotations

import os
from base64 import b64decode, b64encode
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_der_private_key,
)
from joserfc import jws, jwt
from joserfc.errors import JoseError
from joserfc.jwk import RSAKey
from msgspec.structs import replace

from orch.model.errors import Forbidden, StorageError, UserError
from orch.model.tenants.security import RootKey
from orch.task.user_text import NotText, decode_text

KEY_BYTES: Final = 32
NONCE_BYTES: Final = 12
RSA_BITS: Final = 2048
ALGORITHM: Final = "aes256-gcm"
SIGNATURE: Final = "RS256"


@dataclass(frozen=True, slots=True)
class _Opened:
    cipher: AESGCM
    signer: RSAKey


@final
class Keyring:
    """Unwraps root keys, caches them, and encrypts and signs with them."""

    def __init__(self, master: bytes = b"") -> None:
        """`master`: keys of 32 bytes each, of which the first wraps and all unwrap.

        Without a master key, each root key carries its own wrapping key.
        """
        self._masters = tuple(master[start : start + KEY_BYTES] for start in range(0, len(master), KEY_BYTES))
        self._master = master[:KEY_BYTES]
        self._opened: dict[str, _Opened] = {}

    def make(self, key_id: str, *, now: int) -> RootKey:
        """A new active root key. Generation is slow, so do not call this on an event loop."""
        own = b"" if self._master else os.urandom(KEY_BYTES)
        wrapping = AESGCM(self._master or own)
        wrapped = {
            "Provider": "aead",
            "WrappedDataEncryptionKey": _encrypt(wrapping, os.urandom(KEY_BYTES), key_id),
            "WrappedRSAKey": _encrypt(wrapping, new_signing_key(), key_id),
            "KeyEncryptionKey": b64encode(own).decode(),
        }
        return RootKey(key_id=key_id, algorithm=ALGORITHM, state="active", wrapped_keys=(wrapped,), create_time=now)

    def can_unwrap(self, key: RootKey) -> bool:
        """Whether this keyring can use a root key."""
        try:
            self._wrapping_key(key)
        except StorageError:
            return False
        return True

    def rewrap(self, key: RootKey) -> RootKey:
        """The root key wrapped by the first master key, if a later master key wraps it now; otherwise unchanged."""
        if not self.can_unwrap(key) or (current := self._wrapping_key(key)) not in self._masters[1:]:
            return key
        wrapped = dict(key.wrapped_keys[0])
        for name in ("WrappedDataEncryptionKey", "WrappedRSAKey"):
            secret = _decrypt(AESGCM(current), wrapped[name], key.key_id)
            wrapped[name] = _encrypt(AESGCM(self._master), secret, key.key_id)
        return replace(key, wrapped_keys=(wrapped,))

    def seal(self, key: RootKey, place: str, data: bytes) -> bytes:
        """Encrypt data and bind the ciphertext to its place, such as a variable's path."""
        nonce = os.urandom(NONCE_BYTES)
        return nonce + self._open_key(key).cipher.encrypt(nonce, data, _bound(place, key.key_id))

    def unseal(self, key: RootKey, place: str, sealed: bytes) -> bytes:
        """Decrypt the result of `seal`. Raises: StorageError when it was encrypted with another key or for another
        place.
        """
        try:
            cipher = self._open_key(key).cipher
            return cipher.decrypt(sealed[:NONCE_BYTES], sealed[NONCE_BYTES:], _bound(place, key.key_id))
        except InvalidTag as error:
            raise StorageError(f"{place} is damaged: it cannot be decrypted with its key {key.key_id}") from error

    def sign(self, key: RootKey, claims: Mapping[str, object]) -> str:
        """A JSON Web Token with these claims."""
        header = {"alg": SIGNATURE, "kid": key.key_id, "typ": "JWT"}
        return jwt.encode(header, dict(claims), self._open_key(key).signer, [SIGNATURE])

    def claims(self, key: RootKey, token: str) -> dict[str, Any]:
        """The claims of a JSON Web Token that `sign` made with this key. The caller checks the times.

        Raises: Forbidden for any other token.
        """
        try:
            return dict(jwt.decode(token, self._open_key(key).signer, [SIGNATURE]).claims)
        except (JoseError, ValueError, TypeError) as error:
            raise Forbidden("the signature of the workload identity is not valid") from error

    def public(self, key: RootKey) -> dict[str, str]:
        """The public key that verifies signatures, as a JSON Web Key."""
        public = self._open_key(key).signer.as_dict(private=False)
        numbers = {name: str(public[name]) for name in ("n", "e")}
        return {"use": "sig", "kty": "RSA", "kid": key.key_id, "alg": SIGNATURE, **numbers}

    def _open_key(self, key: RootKey) -> _Opened:
        """Raises: StorageError when this server's master key does not match."""
        found = self._opened.get(key.key_id)
        if found is None:
            found = self._opened[key.key_id] = self._unwrap(key)
        return found

    def _wrapping_key(self, key: RootKey) -> bytes:
        (wrapped,) = key.wrapped_keys
        own = b64decode(wrapped["KeyEncryptionKey"])
        if not (own or self._masters):
            raise StorageError(f"root key {key.key_id} is wrapped by a master key, but this server has no keyring file")
        for candidate in (own,) if own else self._masters:
            with suppress(InvalidTag):
                _decrypt(AESGCM(candidate), wrapped["WrappedDataEncryptionKey"], key.key_id)
                return candidate
        raise StorageError(f"root key {key.key_id} was wrapped by another master key than this server's")

    def _unwrap(self, key: RootKey) -> _Opened:
        (wrapped,) = key.wrapped_keys
        wrapping = AESGCM(self._wrapping_key(key))
        try:
            data_key = _decrypt(wrapping, wrapped["WrappedDataEncryptionKey"], key.key_id)
            der = _decrypt(wrapping, wrapped["WrappedRSAKey"], key.key_id)
        except InvalidTag as error:
            raise StorageError(f"root key {key.key_id} is damaged") from error
        # The decryption has authenticated a key that `make` generated, so testing its primes again only takes time.
        signer = load_der_private_key(der, None, unsafe_skip_rsa_key_validation=True)
        assert isinstance(signer, rsa.RSAPrivateKey), "root keys sign with RSA"
        return _Opened(AESGCM(data_key), RSAKey.import_key(signer))


def new_signing_key() -> bytes:
    """A private RSA key in DER."""
    signer = rsa.generate_private_key(public_exponent=65537, key_size=RSA_BITS)
    return signer.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())


def key_id_of(token: str) -> str:
    """The ID of the key that a JSON Web Token claims to be signed with; empty if the token is malformed."""
    try:
        return str(jws.extract_compact(token.encode()).headers().get("kid", ""))
    except JoseError, ValueError, TypeError, AttributeError, RecursionError:
        return ""


def read_master(path: str) -> bytes:
    """The master keys in a file: 64 hexadecimal digits each, as `openssl rand -hex 32` prints. Empty without a path.

    Raises: UserError that describes the problem with the file.
    """
    if not path:
        return b""
    try:
        master = bytes.fromhex(decode_text(Path(path).read_bytes(), f"the keyring file {path}").strip())
    except OSError as error:
        raise UserError(f"the keyring file {path} cannot be read: {error.strerror}") from error
    except NotText as error:
        raise UserError(str(error)) from None
    except ValueError as error:
        raise UserError(f"the keyring file {path} must hold 64 hexadecimal digits (`openssl rand -hex 32`)") from error
    if not master or len(master) % KEY_BYTES:
        raise UserError(f"the keyring file {path} holds {len(master)} bytes, not {KEY_BYTES} for each key")
    return master


def _bound(place: str, key_id: str) -> bytes:
    return f"{place}\0{key_id}".encode()


def _encrypt(cipher: AESGCM, data: bytes, key_id: str) -> str:
    nonce = os.urandom(NONCE_BYTES)
    return b64encode(nonce + cipher.encrypt(nonce, data, key_id.encode())).decode()


def _decrypt(cipher: AESGCM, text: str, key_id: str) -> bytes:
    encrypted = b64decode(text)
    return cipher.decrypt(encrypted[:NONCE_BYTES], encrypted[NONCE_BYTES:], key_id.encode())
