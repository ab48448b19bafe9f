"""TLS for the connections of the API, of the ingress and of relays.

asyncio's own TLS keeps a buffer of 256 KiB for each connection. It also hides how much the socket has yet to send, and
drops those bytes soon after `close`, so a slow reader would lose the end of a response.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, Final, cast

HANDSHAKE_SECONDS = 10.0
RECORD_BYTES: Final = 1 << 14
"""The most that a TLS record holds. A `MemoryBIO` never shrinks, so no larger piece goes into a `MemoryBIO`."""


class TlsLayer(asyncio.Protocol, asyncio.Transport):
    """The protocol of a socket, and the transport of `inner`, which must not write before it has received.

    The layer holds back no complete record in either direction, so the socket's own flow control suffices.
    """

    def __init__(
        self,
        context: ssl.SSLContext,
        inner: asyncio.Protocol,
        on_failed_handshake: Callable[[ssl.SSLError], None] = lambda _: None,
        *,
        is_server: bool = True,
    ) -> None:
        super().__init__()
        self._inner = inner
        self._on_failed_handshake = on_failed_handshake
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._session = context.wrap_bio(self._incoming, self._outgoing, server_side=is_server)
        self._handshake_deadline: asyncio.TimerHandle | None = None
        self._has_peer_ended = False

    # --- the socket's protocol ---------------------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._socket = cast(asyncio.Transport, transport)
        self._handshake_deadline = asyncio.get_running_loop().call_later(HANDSHAKE_SECONDS, self._socket.abort)
        self._begin()

    def _begin(self) -> None:
        self._inner.connection_made(self)

    def _send_hello(self) -> None:
        with suppress(ssl.SSLWantReadError):
            self._session.do_handshake()
        self._socket.write(self._outgoing.read())

    def _has_shaken_hands(self) -> None:
        """A server has nothing to do until its caller sends."""

    def data_received(self, data: bytes) -> None:
        parts: list[bytes] = []
        is_over = False
        try:
            if len(data) <= RECORD_BYTES:
                self._decrypt(data, into=parts)
            else:
                for start in range(0, len(data), RECORD_BYTES):
                    self._decrypt(data[start : start + RECORD_BYTES], into=parts)
        except (ssl.SSLError, EOFError) as error:
            is_over = True
            self._has_peer_ended = isinstance(error, EOFError | ssl.SSLZeroReturnError)
            if self._handshake_deadline is not None and isinstance(error, ssl.SSLError):
                self._on_failed_handshake(error)
        if self._outgoing.pending:  # a part of the handshake, or an alert
            self._socket.write(self._outgoing.read())
        if parts:
            self._inner.data_received(b"".join(parts))
        if is_over:
            self.close()

    def _decrypt(self, data: bytes, *, into: list[bytes]) -> None:
        """Append each complete record. Raises: SSLError; EOFError once the caller has ended the session."""
        self._incoming.write(data)
        try:
            if self._handshake_deadline is not None:
                self._session.do_handshake()
                self._handshake_deadline.cancel()
                self._handshake_deadline = None
                self._has_shaken_hands()
            while self._incoming.pending:
                if not (part := self._session.read(RECORD_BYTES)):
                    raise EOFError
                into.append(part)
        except ssl.SSLWantReadError:
            return

    def pause_writing(self) -> None:
        self._inner.pause_writing()

    def resume_writing(self) -> None:
        self._inner.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        if self._handshake_deadline is not None:
            self._handshake_deadline.cancel()
        inner, self._inner = self._inner, asyncio.Protocol()  # a reference cycle would keep OpenSSL's memory
        inner.connection_lost(exc)

    # --- the inner protocol's transport ------------------------------------------------------------------------------

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self._socket.is_closing():
            return
        try:
            if len(data) <= RECORD_BYTES:
                self._session.write(data)
                records = self._outgoing.read()
            else:
                records = b"".join(self._records_of(data))
        except ssl.SSLError:
            self._socket.abort()
        else:
            self._socket.write(records)

    def _records_of(self, data: bytes | bytearray | memoryview) -> Iterator[bytes]:
        for start in range(0, len(data), RECORD_BYTES):
            self._session.write(data[start : start + RECORD_BYTES])
            yield self._outgoing.read()

    def close(self) -> None:
        """Unlike `abort`, tells the caller that nothing was cut off."""
        if not self._socket.is_closing():
            self._end_session()
            self._socket.close()

    def _end_session(self) -> None:
        with suppress(ssl.SSLError):  # the caller's own notice is not awaited
            self._session.unwrap()
        self._socket.write(self._outgoing.read())

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._inner = cast(asyncio.Protocol, protocol)

    def abort(self) -> None:
        self._socket.abort()

    def is_closing(self) -> bool:
        return self._socket.is_closing()

    def is_reading(self) -> bool:
        return self._socket.is_reading()

    def pause_reading(self) -> None:
        self._socket.pause_reading()

    def resume_reading(self) -> None:
        self._socket.resume_reading()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._socket.set_write_buffer_limits(high, low)

    def get_write_buffer_size(self) -> int:
        return self._socket.get_write_buffer_size()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._session.context if name == "sslcontext" else self._socket.get_extra_info(name, default)
