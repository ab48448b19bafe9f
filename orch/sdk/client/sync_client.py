"""The Python client of the HTTP API, for the CLI and for programs. It needs only the standard library.

    client = Client("http://127.0.0.1:4646")
    for job in client.jobs(prefix="web"):                               # typed; `calls.py` has them all
        print(job["ID"], job["Status"])
    jobs, meta = client.get("/v1/jobs", prefix="web", per_page=20)      # any path: data and response metadata
    for job, _ in client.watch("/v1/job/web"):                          # again after each change
        ...
    for frame in client.stream("/v1/client/fs/logs/ID", task="main", type="stdout", follow=True):
        ...

Parameters are keywords: `True` is sent as `true`, a list as repeated parameters, and None is omitted. A rejected
request raises an error of `orch.model.errors` with the server's message. A client is thread-safe. `async_client.py` has
the async version. Without a token, a client of its own host's cluster acts as the owner if it can (`owner.py`).
"""

from __future__ import annotations

import http.client
import os
import time
from collections import deque
from collections.abc import Iterator, Mapping
from contextlib import closing
from typing import TYPE_CHECKING, Any, Final
from weakref import WeakKeyDictionary

from orch.common.platform import WINDOWS
from orch.model.errors import OrchError
from orch.sdk.client.base import DEFAULT_ADDRESS, TLS, TOKEN_HEADER, Caller, Reply, as_body, error_of, read_reply
from orch.sdk.client.calls import Calls
from orch.sdk.client.owner import proven_secret

CHUNK: Final = 256 << 10
IDLE_CONNECTIONS: Final = 32
_PROVEN: Final[WeakKeyDictionary[http.client.HTTPConnection, str]] = WeakKeyDictionary()
"""The owner's secret, for each connection whose server has proved that it knows the secret."""


class Client(Caller, Calls):
    """A blocking client of the HTTP API. Takes the arguments of `AsyncClient`."""

    _pool: deque[http.client.HTTPConnection]
    _pid: int

    if not TYPE_CHECKING:  # a type checker sees the parameters of `Caller`

        def __init__(self, *arguments: Any, **options: Any) -> None:
            """Takes the same arguments as `Caller`."""
            super().__init__(*arguments, **options)
            self._pool = deque(maxlen=IDLE_CONNECTIONS)
            self._pid = os.getpid()

    @property
    def _idle(self) -> deque[http.client.HTTPConnection]:
        """The idle connections. On a socket inherited through a fork, either process could get a response."""
        if self._pid != os.getpid():
            self._pool = deque(maxlen=IDLE_CONNECTIONS)
            self._pid = os.getpid()
        return self._pool

    def request(self, method: str, path: str, body: Any, params: Mapping[str, object]) -> Reply:
        """Send one request, and read the whole response.

        Raises: OrchError; with the server's message.
        """
        response, connection = self._send(method, path, body, params)
        return read_reply(response.status, response.headers, self._body_of(response, connection))

    def _body_of(self, response: http.client.HTTPResponse, connection: http.client.HTTPConnection) -> bytes:
        """Read a response to its end, and keep its connection for the next request."""
        try:
            data = response.read()
        except (OSError, http.client.HTTPException) as error:
            connection.close()
            raise self.broken(error) from error
        response.close()  # or its finalizer would, and would drop a KeyboardInterrupt that arrives meanwhile
        if response.will_close:
            connection.close()
        else:
            self._idle.append(connection)
        return data

    def read(self, path: str, **params: Any) -> Iterator[bytes]:
        """The bytes of a streamed response, as they arrive."""
        response, connection = self._send("GET", path, None, params, timeout=None)
        try:
            if response.status >= 300:
                raise error_of(response.status, response.read(), response.headers)
            while part := response.read1(CHUNK):
                yield part
            if response.length:  # unlike `read`, `read1` takes an early end for the end
                raise http.client.IncompleteRead(b"", response.length)
        except (OSError, http.client.HTTPException) as error:
            raise self.broken(error) from error
        finally:
            connection.close()

    def current_token(self) -> str:
        """The given token, or else the owner's secret if this is the user's own cluster. Raises: OrchError."""
        if self.token:
            return self.token
        with closing(self.connect(self.timeout)) as connection:
            return self._token_for(connection)

    def _token_for(self, connection: http.client.HTTPConnection) -> str:
        """The owner's secret, if the server proves on this new connection that it has it. Raises: OrchError."""
        try:
            return self._owner_secret(connection)
        except (OSError, http.client.HTTPException) as error:
            raise self.broken(error) from error

    def headers(self) -> dict[str, str]:
        """The headers for a request that the caller sends at once, on a connection of its own. Raises: OrchError."""
        return self._headers_with(self.current_token())

    def _headers_with(self, token: str) -> dict[str, str]:
        headers = super().headers()
        return {**headers, TOKEN_HEADER: token} if token else headers

    def _owner_secret(self, connection: http.client.HTTPConnection) -> str:
        """Called for a new connection. A task that uses its API socket has an identity of its own."""
        return "" if self.socket_path else proven_secret(connection, self.prefix)

    def connect(self, timeout: float | None) -> http.client.HTTPConnection:
        """A new connection to the server."""
        host, port = self.url.hostname or "", self.port
        connection: http.client.HTTPConnection
        if self.url.scheme == "unix":
            connection = _UnixConnection(self.socket_path, timeout)
        elif self.url.scheme == "https":
            connection = _TLSConnection(host, port, timeout, self.tls)
        else:
            connection = http.client.HTTPConnection(host, port, timeout=timeout)
        if WINDOWS:
            from orch.sdk.client.interruptible import Response

            connection.response_class = Response
        return connection

    def _send(
        self, method: str, path: str, body: Any, params: Mapping[str, object], timeout: float | None = 0
    ) -> tuple[http.client.HTTPResponse, http.client.HTTPConnection]:
        target = self.target(path, params)
        data = as_body(body)
        headers = self.headers_of(method, data)
        seconds = self.patience(params) if timeout == 0 else timeout
        began = time.monotonic()
        retries = 0
        while True:
            response, connection = self._attempt(method, target, data, headers, seconds)
            if (pause := self.retry_pause(response.headers, retries, began, seconds)) is None:
                return response, connection
            self._body_of(response, connection)
            time.sleep(pause)
            retries += 1

    def _attempt(
        self, method: str, target: str, data: bytes | None, headers: dict[str, str], seconds: float | None
    ) -> tuple[http.client.HTTPResponse, http.client.HTTPConnection]:
        while True:
            try:
                connection, is_reused = self._idle.popleft(), True
            except IndexError:
                connection, is_reused = self.connect(seconds), False
            try:
                if connection.sock is not None:
                    connection.sock.settimeout(seconds)
                elif not self.token:
                    _PROVEN[connection] = self._owner_secret(connection)
                secret = "" if self.token else _PROVEN.get(connection)
                connection.request(method, target, data, {**headers, TOKEN_HEADER: secret} if secret else headers)
                return connection.getresponse(), connection
            except (BrokenPipeError, ConnectionResetError, ConnectionAbortedError) as error:
                connection.close()
                # an idle connection may have been closed long ago; otherwise the idempotency key protects a write
                if not is_reused:
                    raise self.broken(error) from error
            except (OSError, http.client.HTTPException) as error:
                connection.close()
                raise self.broken(error) from error
            except OrchError:
                connection.close()
                raise


class _TLSConnection(http.client.HTTPConnection):
    """An HTTPS connection that can verify a server name other than the host in the address."""

    def __init__(self, host: str, port: int, timeout: float | None, tls: TLS) -> None:
        super().__init__(host, port, timeout=timeout)
        self._context = tls.context()
        self._name = tls.server_name or host

    def connect(self) -> None:
        super().connect()
        self.sock = self._context.wrap_socket(self.sock, server_hostname=self._name)


class _UnixConnection(http.client.HTTPConnection):
    """HTTP over a Unix socket, such as the Task API's socket."""

    def __init__(self, path: str, timeout: float | None) -> None:
        super().__init__("localhost", timeout=timeout)
        self._path = path

    def connect(self) -> None:
        from orch.common.platform import sockets

        self.sock = sockets.connect(self._path, self.timeout)


__all__ = ["DEFAULT_ADDRESS", "TLS", "Client", "Reply", "error_of"]
