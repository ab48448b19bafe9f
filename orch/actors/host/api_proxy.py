"""The API port on a host without a server, which proxies connections to a server."""

from __future__ import annotations

import asyncio
import socket
from typing import Final, final

from orch.actors.rpc.tunnels import CLIENTS, TunnelListeners

RETRY_SECONDS: Final = 5.0
"""The interval between attempts to bind a port that is in use."""
YIELD_SECONDS: Final = 15.0
"""How long a released port is left free for the server that requested it."""


@final
class ApiPort:
    """Holds the port while no server on this host does."""

    def __init__(self, mouths: TunnelListeners, host: str, port: int) -> None:
        self._mouths = mouths
        self._address = (host, port)
        self._listener: socket.socket | None = None
        self._left_until = 0.0

    async def keep(self) -> None:
        """Bind the port whenever it is free. Runs until cancelled."""
        loop = asyncio.get_running_loop()
        family = socket.AF_INET6 if ":" in self._address[0] else socket.AF_INET
        while True:
            if self._listener is None and loop.time() >= self._left_until:
                try:
                    self._listener = socket.create_server(self._address, family=family, backlog=1024)
                except OSError:
                    pass  # a server on this host serves the port
                else:
                    self._mouths.open(self._listener, CLIENTS)
            await asyncio.sleep(RETRY_SECONDS)

    async def give_up(self) -> bool:
        """Release the port for a server that starts on this host. Returns whether the port was held."""
        self._left_until = asyncio.get_running_loop().time() + YIELD_SECONDS
        listener, self._listener = self._listener, None
        if listener is not None:
            await self._mouths.release(listener)
        return listener is not None
