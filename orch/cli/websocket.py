"""JSON messages over a WebSocket, for exec sessions. websocket-client runs on the API client's socket."""

from __future__ import annotations

import json
import socket
import threading
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

import websocket

from orch.cli.exec_messages import KEEPALIVE_SECONDS, Output, input_message, output_in
from orch.model.errors import OrchError, SystemFailure
from orch.sdk.client.base import REDIRECTS
from orch.sdk.client.interruptible import wait_readable
from orch.sdk.client.sync_client import Client, error_of

NORMAL_CLOSE: Final = (b"", (1000).to_bytes(2), (1001).to_bytes(2))
"""Status codes of a close frame that do not signal an error."""
BULK_BYTES: Final = 16 << 10


class _BulkFrame(websocket.ABNF):
    """A frame that NumPy masks, because websocket-client takes longer for that than all else takes."""

    def _get_masked(self, mask_key: str | bytes) -> bytes:
        import numpy as np  # a slow import, which only bulk input pays for

        assert isinstance(mask_key, bytes) and isinstance(self.data, bytes)
        size = len(self.data)
        words = np.frombuffer(self.data + bytes(-size % 4), np.uint32) ^ np.frombuffer(mask_key, np.uint32)
        return mask_key + words.view(np.uint8)[:size].data


class WebSocket:
    """One connection. Any thread may call `send`; one thread reads `messages`."""

    def __init__(self, client: Client, path: str, **params: Any) -> None:
        """Raises: OrchError if the connection fails or the server rejects the request."""
        self._connection = client.connect(client.timeout)  # applies the client's TLS settings or Unix socket
        self._socket = websocket.WebSocket(skip_utf8_validation=True)  # msgspec validates faster
        self._has_hung_up = False
        self._is_closed = threading.Event()
        try:
            self._connection.connect()
            self._socket.connect(  # type: ignore[no-untyped-call]
                f"ws://localhost{client.target(path, params)}",
                socket=self._connection.sock,
                host=client.origin.partition("://")[2],
                header=dict(client.headers()),
                suppress_origin=True,
                redirect_limit=0,  # a redirect would take the token to another host
            )
        except websocket.WebSocketBadStatusException as error:
            self._connection.close()
            raise error_of(error.status_code, error.resp_body or b"", error.resp_headers) from None
        except (OSError, ValueError, websocket.WebSocketException) as error:
            self._connection.close()
            self._reject_redirect()
            raise client.broken(error) from error
        self._reject_redirect()
        self._socket.settimeout(None)
        threading.Thread(target=self._keep_alive, daemon=True).start()

    def _keep_alive(self) -> None:
        while not self._is_closed.wait(KEEPALIVE_SECONDS):
            self.send({})

    def _reject_redirect(self) -> None:
        """At its limit of redirects, websocket-client raises in some versions, and returns in others."""
        response = self._socket.handshake_response
        if response is not None and response.status in REDIRECTS:
            self._connection.close()
            raise error_of(response.status, b"", response.headers) from None

    def send(self, message: Mapping[str, object]) -> None:
        """Send one message. If the connection is lost, `messages` reports that."""
        with suppress(OSError, websocket.WebSocketException):
            self._socket.send(json.dumps(message))

    def send_input(self, data: bytes | bytearray) -> None:
        """Send bytes for the command's standard input, as `send` does."""
        kind = _BulkFrame if len(data) >= BULK_BYTES else websocket.ABNF
        with suppress(OSError, websocket.WebSocketException):
            self._socket.send_frame(kind(fin=1, opcode=websocket.ABNF.OPCODE_TEXT, data=input_message(data)))

    def messages(self) -> Iterator[Output]:
        """The server's messages, until the server closes the connection.

        Raises: OrchError if the server closes with an error or the connection is lost.
        """
        while True:
            try:
                wait_readable(self._connection.sock)
                frame_type, data = self._socket.recv_data()
            except OSError, websocket.WebSocketException:
                if self._has_hung_up:
                    return
                raise SystemFailure("the connection to the server was lost, which ends the command") from None
            if frame_type == websocket.ABNF.OPCODE_CLOSE:
                if data[:2] not in NORMAL_CLOSE:
                    raise OrchError(data[2:].decode("utf-8", "replace"))
                return
            if data:
                yield output_in(data)

    def hang_up(self) -> None:
        """Make `messages` return, from any thread."""
        self._has_hung_up = True
        connected = self._connection.sock  # None after `close`
        with suppress(OSError):
            if connected is not None:
                connected.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        """Close the connection."""
        self._is_closed.set()
        self._connection.close()
