"""The connections that carry chunks. They block, and so belong on threads.

A caller gets a ticket and its key in a control message. A connection starts with `PREFACE`, the ticket, and a random
salt from each side. Each direction then has its own AES-GCM key, derived from the ticket's key and both salts, so both
sides prove that they have the key, and no connection can be replayed. A message is a header frame and a body frame.
Streams use the same port and greeting (`rpc/stream_connection.py`).
"""

from __future__ import annotations

import hmac
import itertools
import os
import socket
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final, final

import msgspec

from orch.core.run_data.chunks import CHUNK_BYTES
from orch.core.run_data.protocol import Access
from orch.model.errors import Unavailable, error_named
from orch.model.run_data.stored import Chunk

PREFACE: Final = b"\x00orch-chunks/1\r\n\r\n"
"""Neither HTTP nor TLS starts in this way, so the API's port can pass such connections on."""
SALT_BYTES: Final = 16
TAG_BYTES: Final = 16
MAX_HEADER_BYTES: Final = 4096
CONNECT_SECONDS: Final = 3.0
GREETING_SECONDS: Final = 5.0
RESPONSE_SECONDS: Final = 60.0
IDLE_SECONDS: Final = 20.0
"""A caller does not use a connection again after this time; the server closes it after twice this time."""
UNREACHABLE_SECONDS: Final = 30.0
"""How long a port that could not be reached is left alone."""

Address = tuple[str, int]


class Header(msgspec.Struct, frozen=True, omit_defaults=True):
    """A request with a body stores a chunk, and a request without a body reads a chunk. Servers name the `copy`."""

    digest: bytes = b""
    copy: Chunk | None = None
    error: str = ""
    message: str = ""
    awaits_turn: bool = False
    """To a node: see `swarm.Ask`."""


class Unreachable(Unavailable):
    """No connection to the chunk port could be made."""


class TooSlow(TimeoutError):
    """See `Connection.is_late`."""


def receive_exactly(connection: socket.socket, size: int, check: Callable[[], None] = lambda: None) -> bytearray:
    """Raises: OSError, and what `check` raises between two reads."""
    buffer = bytearray(size)
    rest = memoryview(buffer)
    while rest:
        check()
        count = connection.recv_into(rest)
        if not count:
            raise ConnectionResetError("the connection was closed")
        rest = rest[count:]
    return buffer


@final
class Cipher:
    """The keys of one end of a connection. Nonces are counters, so frames must be decrypted in order, each once."""

    def __init__(self, key: bytes, salts: bytes, *, is_server: bool) -> None:
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM  # a small upload does not need the import

        up = AESGCM(hmac.digest(key, b"up" + salts, "sha256"))
        down = AESGCM(hmac.digest(key, b"down" + salts, "sha256"))
        self._outgoing = down if is_server else up
        self._incoming = up if is_server else down
        self._sent = itertools.count()
        self._received = itertools.count()

    def encrypt(self, data: bytes, associated: bytes | None = None) -> bytes:
        """The next frame to the other end. `associated` is authenticated, but not part of the frame."""
        return self._outgoing.encrypt(next(self._sent).to_bytes(12), data, associated)

    def decrypt(self, frame: bytearray | memoryview, associated: bytes | None = None) -> bytes:
        """Raises: ConnectionError."""
        from cryptography.exceptions import InvalidTag

        try:
            return self._incoming.decrypt(next(self._received).to_bytes(12), frame, associated)
        except InvalidTag:
            raise ConnectionError("a frame failed authentication") from None


@final
class Connection:
    """One end of a connection whose greeting is done. Methods raise OSError, also for a forged message."""

    def __init__(self, connection: socket.socket, key: bytes, salts: bytes, *, is_server: bool) -> None:
        self.socket = connection
        self.cipher = Cipher(key, salts, is_server=is_server)
        self.is_late: Callable[[], bool] = lambda: False
        """Ends a message that still makes progress, which the socket's timeout would not."""
        if connection.family in (socket.AF_INET, socket.AF_INET6):
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def send(self, header: Header, body: bytes = b"") -> None:
        first = self.cipher.encrypt(msgspec.msgpack.encode(header))
        self.socket.sendall(len(first).to_bytes(4) + first + (len(body) + TAG_BYTES).to_bytes(4))
        rest = memoryview(self.cipher.encrypt(body))
        while rest:  # the timeout of `sendall` would limit the whole body, which fails on a slow link
            self._check_time()
            rest = rest[self.socket.send(rest) :]

    def receive_header(self) -> Header:
        try:
            return msgspec.msgpack.decode(self._receive(MAX_HEADER_BYTES), type=Header)
        except msgspec.DecodeError, UnicodeError, RecursionError:
            raise ConnectionError("a header is malformed") from None

    def receive_body(self, limit: int = CHUNK_BYTES) -> bytes:
        return self._receive(limit)

    def _check_time(self) -> None:
        if self.is_late():
            raise TooSlow("the transfer is too slow")

    def _receive(self, limit: int) -> bytes:
        size = int.from_bytes(receive_exactly(self.socket, 4, self._check_time))
        if size > limit + TAG_BYTES:
            raise ConnectionError("a frame is too long")
        return self.cipher.decrypt(receive_exactly(self.socket, size, self._check_time))


def connect(address: Address, access: Access) -> Connection:
    """Raises: OSError, also if the peer is not the server that issued the ticket."""
    plain = socket.create_connection(address, CONNECT_SECONDS)
    try:
        salt = os.urandom(SALT_BYTES)
        plain.sendall(PREFACE + salt + len(access.ticket).to_bytes(2) + access.ticket)
        connection = Connection(plain, access.key, salt + receive_exactly(plain, SALT_BYTES), is_server=False)
        connection.receive_header()
        connection.receive_body()
    except BaseException:
        plain.close()
        raise
    plain.settimeout(RESPONSE_SECONDS)
    return connection


def listen(address: Address, backlog: int) -> socket.socket:
    """Raises: OSError."""
    family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
    return socket.create_server(address, family=family, backlog=backlog)


def receive_greeting(plain: socket.socket, received: bytes = b"") -> tuple[bytes, bytes]:
    """The caller's salt and ticket. The first bytes may have been `received` already. Raises: OSError."""
    greeting = bytearray(received)
    deadline = time.monotonic() + GREETING_SECONDS

    def take(size: int) -> bytes:
        while len(greeting) < size:
            plain.settimeout(max(deadline - time.monotonic(), 0.0))
            if not (data := plain.recv(size - len(greeting))):
                raise ConnectionResetError
            greeting.extend(data)
        taken = bytes(greeting[:size])
        del greeting[:size]
        return taken

    if take(len(PREFACE)) != PREFACE:
        raise ConnectionError
    return take(SALT_BYTES), take(int.from_bytes(take(2)))


def return_greeting(plain: socket.socket, salt: bytes, key: bytes) -> Connection:
    """Accept a caller whose ticket has this key. Raises: OSError."""
    own_salt = os.urandom(SALT_BYTES)
    plain.settimeout(GREETING_SECONDS)
    connection = Connection(plain, key, salt + own_salt, is_server=True)
    plain.sendall(own_salt)
    connection.send(Header())
    return connection


@final
class Link:
    """Connections to the server that `ask` gets tickets from. Thread-safe.

    `also` are further addresses of that server, such as that of its API.
    """

    def __init__(self, ask: Callable[[], Access], also: Sequence[Address] = ()) -> None:
        self._ask = ask
        self._also = also
        self._lock = threading.Lock()
        self._access = Access()
        self._renew_at = 0.0
        self._unreachable_until = 0.0
        self._idle: deque[tuple[Connection, float]] = deque()

    def access(self) -> Access:
        """A ticket with at least half of its time left."""
        with self._lock:
            if time.monotonic() >= self._renew_at:
                self._access = self._ask()
                self._renew_at = time.monotonic() + self._access.seconds / 2
            return self._access

    def exchange(self, header: Header, body: bytes = b"") -> bytes:
        """The body of the response. Raises: the server's error, Unreachable, Unavailable."""
        while True:
            reused = self._reused()
            connection = reused or self._connect()
            try:
                connection.send(header, body)
                response = connection.receive_header()
                data = connection.receive_body()
            except OSError as error:
                connection.socket.close()
                if reused and not isinstance(error, TimeoutError):  # its ticket has expired, or its server is new
                    continue
                self.close()
                raise Unavailable(f"the transfer of run data was interrupted: {error}") from None
            self._idle.append((connection, time.monotonic()))
            if response.error:
                raise error_named(response.error, response.message)
            return data

    def close(self) -> None:
        """Drop the idle connections and the ticket. The link stays usable."""
        self._renew_at = 0.0
        while connection := self._reused():
            connection.socket.close()

    def _reused(self) -> Connection | None:
        while True:
            try:
                connection, since = self._idle.pop()
            except IndexError:
                return None
            if time.monotonic() - since < IDLE_SECONDS:
                return connection
            connection.socket.close()

    def _connect(self) -> Connection:
        reason = ""
        if time.monotonic() < self._unreachable_until:
            raise Unreachable(reason)
        for _ in range(2):  # the second ticket may be that of another server
            access = self.access()
            own = [(access.host, access.port)] if access.port else []
            for address in (*own, *self._also):
                try:
                    return connect(address, access)
                except OSError as error:
                    reason = f"{address[0]}:{address[1]}: {error}"
            self._renew_at = 0.0
        self._unreachable_until = time.monotonic() + UNREACHABLE_SECONDS
        raise Unreachable(reason)
