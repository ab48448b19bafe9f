"""Encryption of secrets between a server and a node, whether or not Ray uses TLS.

Both sides make an ephemeral X25519 key for one call or one tunnel. HKDF-SHA256 derives a ChaCha20-Poly1305 key for each
direction from the shared secret and both public keys. No key is stored, so every node data directory works, and
recorded traffic stays unreadable even if a host is compromised later.

The exchange is not authenticated: it defeats an eavesdropper, not an attacker who can alter traffic. Such an attacker
can also take over Ray's own connections, which only Ray's TLS prevents (docs/security.md).
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import count
from typing import Final, final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from orch.common.protocols.messages import EncryptedCall, EncryptedReply
from orch.model.errors import BadRequest, SystemFailure
from orch.model.method import Method, Q, R

KEY_BYTES: Final = 32
NONCE_BYTES: Final = 12
LABEL: Final = b"orch transit 1"


@final
class Channel:
    """One end of an encrypted exchange. Nonces are counters, so messages must be decrypted in order, each once."""

    def __init__(self, send_key: bytes, receive_key: bytes) -> None:
        self._send, self._receive = ChaCha20Poly1305(send_key), ChaCha20Poly1305(receive_key)
        self._sent, self._received = count(), count()

    def encrypt(self, data: bytes) -> bytes:
        """The next message to the other end."""
        return self._send.encrypt(next(self._sent).to_bytes(NONCE_BYTES), data, None)

    def decrypt(self, data: bytes) -> bytes:
        """The next message from the other end. Raises: SystemFailure if it was altered, replayed or reordered."""
        try:
            return self._receive.decrypt(next(self._received).to_bytes(NONCE_BYTES), data, None)
        except InvalidTag:
            raise SystemFailure("an encrypted message between node and server failed authentication") from None


@final
class KeyExchange:
    """An ephemeral key pair, for one channel."""

    def __init__(self) -> None:
        self._private = X25519PrivateKey.generate()
        self.public_key = self._private.public_key().public_bytes_raw()

    def node_channel(self, server_key: bytes) -> Channel:
        """The node's end. Raises: BadRequest for an invalid key."""
        up, down = self._keys(server_key, self.public_key + server_key)
        return Channel(up, down)

    def server_channel(self, node_key: bytes) -> Channel:
        """The server's end. Raises: BadRequest for an invalid key."""
        up, down = self._keys(node_key, node_key + self.public_key)
        return Channel(down, up)

    def shared_secret(self, other: bytes) -> bytes:
        """What only this end and the owner of the other public key know. Raises: BadRequest for an invalid key."""
        try:
            return self._private.exchange(X25519PublicKey.from_public_bytes(other))
        except ValueError:
            raise BadRequest("the peer's public key is not a valid X25519 key") from None

    def _keys(self, other: bytes, transcript: bytes) -> tuple[bytes, bytes]:
        keys = HKDF(SHA256(), 2 * KEY_BYTES, salt=None, info=LABEL + transcript).derive(self.shared_secret(other))
        return keys[:KEY_BYTES], keys[KEY_BYTES:]


def encrypt_reply(call: EncryptedCall, response: bytes) -> EncryptedReply:
    """A response that only the caller can read. Raises: BadRequest for an invalid key."""
    exchange = KeyExchange()
    ciphertext = exchange.server_channel(call.public_key).encrypt(response)
    return EncryptedReply(public_key=exchange.public_key, ciphertext=ciphertext)


def decrypt_reply(exchange: KeyExchange, reply: EncryptedReply) -> bytes:
    """The response to a call that carried the exchange's public key. Raises: SystemFailure."""
    return exchange.node_channel(reply.public_key).decrypt(reply.ciphertext)


def encrypted_call(method: Method[Q, R], request: Q) -> tuple[EncryptedCall, Callable[[EncryptedReply], R]]:
    """The envelope of a secret message, and the only function that can read the reply."""
    exchange = KeyExchange()
    call = EncryptedCall(method=method.name, payload=method.encode_request(request), public_key=exchange.public_key)
    return call, lambda reply: method.decode_response(decrypt_reply(exchange, reply))
