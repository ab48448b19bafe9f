"""Requests to the node's sockets: the task API, and the sockets for large blobs, results and the files of items."""

from __future__ import annotations

import io
import json
import os
import socket
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

ITEMS_SOCKET = "items.sock"
BLOBS_SOCKET = "blobs.sock"
RETRY_SECONDS = 600
"""For errors that may be permanent. After a 403, for example, a follower may just not know this task yet."""
TEMPORARY = (429, 502, 503, 504, 507)
"""The statuses of `error_codes.TEMPORARY`, which a task cannot import: these are waited for without a limit."""
QUIET_SECONDS = 5


class Rejected(SystemExit):
    """A request has failed for good. Unless it is caught, the task exits with the reason."""


def connect(connection: socket.socket, name: str) -> None:
    """Connect through a short path, because the full path may be too long for a socket."""
    if sys.platform == "win32":
        raise NotImplementedError
    previous = os.open(".", os.O_RDONLY)
    try:
        os.chdir(os.environ["NOMAD_SECRETS_DIR"])
        connection.connect(name)
    finally:
        os.fchdir(previous)
        os.close(previous)


def _encoded(method: str, target: str, body: bytes, more_headers: str = "") -> bytes:
    """A request of HTTP/1.0, whose response is never chunked."""
    headers = f"Host: localhost\r\nX-Nomad-Token: {os.environ['NOMAD_TOKEN']}\r\nContent-Length: {len(body)}\r\n"
    return f"{method} {target} HTTP/1.0\r\n{headers}{more_headers}\r\n".encode() + body


def exchange(method: str, target: str, body: bytes, seconds: float = 60) -> tuple[int, bytes]:
    """One HTTP/1.0 exchange, without the slow import of `http.client`. Raises: OSError, ValueError."""
    if sys.platform == "win32":
        raise NotImplementedError
    with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as response:
        connection.settimeout(seconds)
        connect(connection, "api.sock")
        connection.sendall(_encoded(method, target, body))
        return read_response(response)


def read_response(response: io.BufferedIOBase) -> tuple[int, bytes]:
    """The status and the body. Raises: ValueError for a response that is cut off or malformed."""
    lines = []
    while (line := response.readline()) != b"\r\n":
        if not line:
            raise ValueError("the connection was closed before the response")
        lines.append(line.lower())
    sizes = [int(one.partition(b":")[2]) for one in lines if one.startswith(b"content-length:")]
    data = response.read(sizes[0]) if sizes else response.read()
    if sizes and len(data) != sizes[0]:
        raise ValueError("the connection was closed during the response")
    if b"x-orch-error-code: no_leader\r\n" in lines:  # the only temporary error with status 500
        return 503, data
    return int(b"".join(lines[:1])[9:12]), data


def _until_accepted(what: str, attempt: Callable[[], tuple[int, bytes]]) -> bytes:
    """The body of the response. Raises: Rejected."""
    begun = time.monotonic()
    doubts_since = begun
    has_warned = False
    while True:
        try:
            status, data = attempt()
        except (OSError, ValueError) as error:
            status = 503
            data = str(error).encode()
        if status < 300:
            return data
        reason = data.decode(errors="replace").strip()
        now = time.monotonic()
        if status in TEMPORARY or reason == "No cluster leader":  # a response without a code
            doubts_since = now
        elif (status < 500 and status != 403) or now - doubts_since > RETRY_SECONDS:
            raise Rejected(f"{what} failed: {reason}")
        if now - begun > QUIET_SECONDS and not has_warned:
            print(f"{what} waits for the servers: {reason}", file=sys.stderr, flush=True)
            has_warned = True
        time.sleep(min(0.5 + (now - begun) / 20, 5))


def _quoted(text: str) -> str:
    """For a query string, without the slow import of `urllib.parse`."""
    return "".join(chr(byte) if bytes([byte]).isalnum() else f"%{byte:02X}" for byte in text.encode())


def _job_query() -> str:
    return f"job={_quoted(os.environ['NOMAD_JOB_ID'])}&namespace={_quoted(os.environ['NOMAD_NAMESPACE'])}"


def request(method: str, path: str, body: bytes = b"") -> bytes:
    """Call the task API. Raises: Rejected."""
    return _until_accepted(f"{method} {path}", lambda: exchange(method, f"{path}?{_job_query()}", body))


class Connection:
    """A connection to the task API that stays open between requests."""

    def __init__(self) -> None:
        self._socket: socket.socket | None = None

    def request(self, method: str, path: str, body: bytes, wait: Callable[[socket.socket], bool]) -> bytes | None:
        """As the function `request`. `wait` returns when the response arrives, or False to give up: then None."""
        is_abandoned = False

        def attempt() -> tuple[int, bytes]:
            nonlocal is_abandoned
            connection = self._send(_encoded(method, f"{path}?{_job_query()}", body, "Connection: keep-alive\r\n"))
            try:
                is_abandoned = not wait(connection)
                if is_abandoned:
                    self._close()
                    return 200, b""
                with connection.makefile("rb") as response:
                    return read_response(response)
            except (OSError, ValueError):
                self._close()
                raise

        def attempt_twice() -> tuple[int, bytes]:
            if self._socket is not None:  # the server may have closed the connection during a long call
                with suppress(OSError, ValueError):
                    return attempt()
            return attempt()

        data = _until_accepted(f"{method} {path}", attempt_twice)
        return None if is_abandoned else data

    def _send(self, request: bytes) -> socket.socket:
        if sys.platform == "win32":
            raise NotImplementedError
        try:
            if self._socket is None:
                self._socket = socket.socket(socket.AF_UNIX)
                self._socket.settimeout(60)
                connect(self._socket, "api.sock")
            self._socket.sendall(request)
        except OSError:
            self._close()
            raise
        return self._socket

    def _close(self) -> None:
        if self._socket is not None:
            self._socket.close()
            self._socket = None


def try_request(method: str, path: str, body: bytes, seconds: float = 60) -> bytes | None:
    """As `request`, but with one attempt. None if that fails."""
    with suppress(OSError, ValueError):
        status, data = exchange(method, f"{path}?{_job_query()}", body, seconds)
        return data if status < 300 else None
    return None


def get(name: str) -> bytes:
    return request("GET", f"/v1/blob/{name}")


def find(name: str) -> bytes | None:
    """As `get`, but None for a blob that does not exist yet."""
    return request_if_present("GET", f"/v1/blob/{name}")


def find_large(names: Sequence[str]) -> Iterator[bytes | None]:
    """As `find` for each name, up to the first None. The node fetches the blobs if it can, which is faster."""
    if sys.platform == "win32":
        raise NotImplementedError
    taken = 0
    with suppress(OSError), socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as response:
        connection.settimeout(60)
        connect(connection, BLOBS_SOCKET)
        body = " ".join(names).encode()
        connection.sendall(len(body).to_bytes(8, "big") + body)
        while (start := response.read(9)).startswith(b"+") and len(start) == 9:
            size = int.from_bytes(start[1:], "big")
            if len(data := response.read(size)) < size:
                break
            taken += 1
            yield data
        if start.startswith(b"200") and taken < len(names):
            yield None
            return
    yield from map(find, names[taken:])


def get_large(names: Sequence[str]) -> Iterator[bytes]:
    """As `find_large`. Raises: Rejected for a blob that does not exist."""
    for name, data in zip(names, find_large(names)):
        if data is None:
            raise Rejected(f"blob {name} is not stored")
        yield data


def request_if_present(method: str, path: str, body: bytes = b"") -> bytes | None:
    """As `request`, but None for status 404."""
    status = 0

    def attempt() -> tuple[int, bytes]:
        nonlocal status
        status, data = exchange(method, f"{path}?{_job_query()}", body)
        return 200 if status == 404 else status, data

    content = _until_accepted(f"{method} {path}", attempt)
    return None if status == 404 else content


def put(name: str, data: bytes) -> None:
    request("PUT", f"/v1/blob/{name}", data)


def store(values: Sequence[bytes | bytearray]) -> str:
    """Have the node store the values' concatenation; returns the name of the blob. Raises: Rejected."""
    return store_blocks(sum(map(len, values)), lambda: values)


def store_blocks(size: int, blocks: Callable[[], Iterable[bytes | bytearray | memoryview]]) -> str:
    """As `store`, for content that need not fit in memory. Each attempt calls `blocks`."""
    return _until_accepted("the upload of results", lambda: _send("results.sock", size, blocks())).decode()


def ask_node(action: str, **arguments: object) -> Any:
    """A request of `node/task_hooks/items.py`. Raises: Rejected."""
    body = json.dumps({"action": action, **arguments}).encode()

    def attempt() -> tuple[int, bytes]:
        status, data = _send(ITEMS_SOCKET, len(body), [body])
        if status < 300:
            json.loads(data)  # a response that is cut off is requested again
        return status, data

    return json.loads(_until_accepted(f'the request "{action.replace("_", " ")}"', attempt))


def _send(name: str, size: int, values: Iterable[bytes | bytearray | memoryview]) -> tuple[int, bytes]:
    if sys.platform == "win32":
        raise NotImplementedError
    with socket.socket(socket.AF_UNIX) as connection:
        connect(connection, name)
        with suppress(ConnectionError):  # the node responds to an error without reading the rest
            connection.sendall(size.to_bytes(8, "big"))
            for value in values:
                connection.sendall(value)
        parts = []
        with suppress(ConnectionResetError):
            while part := connection.recv(1 << 16):
                parts.append(part)
    status, _, text = b"".join(parts).partition(b" ")
    if not status:
        raise ConnectionError("the node closed the connection")
    return int(status), text
