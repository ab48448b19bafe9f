"""Mutual TLS on a connection that one thread reads while another writes.

An `SSLSocket` does not allow that, and a lock around it would let a waiting reader block all writers. So OpenSSL works
on buffers in memory, under a lock that no thread holds while it waits for the network.
"""

from __future__ import annotations

import io
import socket
import ssl
import threading
from contextlib import suppress
from typing import Any

from ..processes.certificates import CertificateFiles

BLOCK_BYTES = 1 << 18
ACCEPTED = b"+"
"""The server's first byte. A client's handshake ends before the server has verified the client."""


def context_of(files: CertificateFiles, *, is_server: bool) -> ssl.SSLContext:
    """Trusts only the gang's CA. Raises: OSError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if is_server else ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_verify_locations(files["ca"])
    context.load_cert_chain(files["certificate"], files["key"])
    return context


class TlsStream(io.RawIOBase):
    """Owns the connection. `server` is the address that a client expects, and None on the server's side.

    The connection's timeout applies to the handshake only. All methods raise OSError.
    """

    def __init__(self, connection: socket.socket, context: ssl.SSLContext, server: str | None) -> None:
        self._connection = connection
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server is None, server)
        self._tls_lock = threading.Lock()
        self._send_lock = threading.Lock()
        """Records must leave in the order of their encryption."""
        try:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._shake_hands()
            if server is None:
                self.write(ACCEPTED)
            elif self.read(1) != ACCEPTED:
                raise ConnectionError("the other node has rejected this node's certificate")
            connection.settimeout(None)
        except OSError:
            self.disconnect()
            raise

    def _shake_hands(self) -> None:
        while True:
            with suppress(ssl.SSLWantReadError):
                self._tls.do_handshake()
                break
            self._send_records()
            if not self._receive_records():
                raise ConnectionError("the other node has closed the connection during the TLS handshake")
        self._send_records()

    def _send_records(self) -> None:
        with self._send_lock:
            with self._tls_lock:
                records = self._outgoing.read()
            if records:
                self._connection.sendall(records)

    def _receive_records(self) -> bool:
        """False at the end of the connection."""
        records = self._connection.recv(BLOCK_BYTES)
        with self._tls_lock:
            self._incoming.write(records)
        return bool(records)

    def readable(self) -> bool:
        return True

    def writable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        """A killed peer sends no closing alert, so any end of the connection is the end of the stream."""
        while True:
            with self._tls_lock, suppress(ssl.SSLWantReadError):
                data = self._tls.read(min(len(buffer), BLOCK_BYTES))
                buffer[: len(data)] = data
                return len(data)
            if not self._receive_records():
                return 0

    def write(self, data: Any) -> int:
        with self._tls_lock:
            size = self._tls.write(memoryview(data)[:BLOCK_BYTES])
        self._send_records()
        return size

    def disconnect(self) -> None:
        """Wakes the threads that wait on either side. Later calls raise OSError, and after `close` ValueError."""
        with suppress(OSError):
            self._connection.shutdown(socket.SHUT_RDWR)
        self._connection.close()
