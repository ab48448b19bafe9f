"""Saves the request for the owner's proof (`owner.py`), for a caller that opens many connections of its own."""

from __future__ import annotations

import http.client
from typing import final

from orch.common.platform import LINUX
from orch.common.platform.tcp_listeners import Listener, listeners_on
from orch.sdk.client.sync_client import Client
from orch.task.readiness import is_ready


@final
class StandingProof:
    """A proof stands while its connection is open, and the same sockets listen on the port. Not thread-safe.

    The connection shows that the server behind a proxy is the same, and the sockets that nobody has taken the port.
    """

    def __init__(self, client: Client) -> None:
        self._client = client
        self._connection: http.client.HTTPConnection | None = None
        self._listeners: list[Listener] = []
        self._secret = ""

    def headers(self) -> dict[str, str]:
        """As `Client.headers`. Raises: OrchError."""
        if self._client.token or not LINUX:  # only Linux identifies a listener
            return self._client.headers()
        listeners = listeners_on(self._client.port)
        if not (self._secret and self._is_open() and listeners == self._listeners):
            self.close()
            self._connection = self._client.connect(self._client.timeout)
            self._secret = self._client._token_for(self._connection)
            self._listeners = listeners
        return self._client._headers_with(self._secret)

    def close(self) -> None:
        """Forget the proof."""
        self._secret = ""
        if self._connection is not None:
            self._connection.close()

    def _is_open(self) -> bool:
        """An idle connection becomes readable only by its end."""
        idle = None if self._connection is None else self._connection.sock
        return idle is not None and not is_ready(idle.fileno(), 0)
