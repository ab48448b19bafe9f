"""TLS 1.3 between an ingress and a relay on another host. The relay's key is the pre-shared key of both sides.

A session leads to one connection of the program at a time, and `Order.RELEASE` frees it for the next.
"""

from __future__ import annotations

import asyncio
import hmac
import ssl
from typing import Final, final, override

from orch.common.tls_layer import TlsLayer

HANDSHAKE: Final = b"\x16"
"""The first byte of every TLS connection."""


def context_for(key: bytes, *, is_relay: bool) -> ssl.SSLContext:
    """A caller's context trusts no CA, so a peer that offers a certificate in place of the key is rejected."""
    secret = hmac.digest(key, b"tls", "sha256")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if is_relay else ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False
    context.options &= ~ssl.OP_ENABLE_MIDDLEBOX_COMPAT
    context.set_ecdh_curve("X25519")
    if is_relay:
        context.num_tickets = 0
        context.set_psk_server_callback(lambda _: secret)
    else:
        context.set_psk_client_callback(lambda _: ("ingress", secret))
    return context


@final
class RelaySide(TlsLayer):
    """Only `write_eof` tells the ingress that a response is whole: a relay that exits also closes its connections."""

    @override
    def write_eof(self) -> None:
        self._end_session()
        self._socket.set_protocol(_Drain(self))
        self._socket.write_eof()

    @override
    def close(self) -> None:
        self._socket.close()


@final
class _Drain(asyncio.Protocol):
    """Drops what a caller still sends after the session's end."""

    def __init__(self, layer: TlsLayer) -> None:
        self._layer = layer

    @override
    def connection_lost(self, exc: Exception | None) -> None:
        self._layer.connection_lost(exc)


@final
class IngressSide(TlsLayer):
    """`inner` is connected after the handshake. An end that the relay has not announced counts as a reset."""

    def __init__(self, context: ssl.SSLContext, inner: asyncio.Protocol) -> None:
        super().__init__(context, inner, is_server=False)

    @override
    def _begin(self) -> None:
        self._send_hello()

    @override
    def _has_shaken_hands(self) -> None:
        self._inner.connection_made(self)

    @override
    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc if exc or self._has_peer_ended else ConnectionResetError())
