"""Forwards a Unix socket to the Consul agent, which tasks in a network namespace cannot reach by its address."""

from __future__ import annotations

import asyncio
import logging
import socket
import threading
from collections.abc import Awaitable, Callable
from contextlib import closing
from functools import cache
from typing import Final

from orch.common.platform.event_loop import new_loop
from orch.task.proxy_access import join

log: Final = logging.getLogger("orch.runtime")

Connect = Callable[[], Awaitable[tuple[asyncio.StreamReader, asyncio.StreamWriter]]]
MAX_CONNECTIONS: Final = 128
"""Connections of one socket. The limit keeps a task from using up the node agent's file descriptors."""


def forward(listener: socket.socket, connect: Connect) -> Callable[[], None]:
    """Forward the listener's connections. Returns the function that stops this."""
    serving = asyncio.run_coroutine_threadsafe(_serve(listener, connect), _loop())

    def stop() -> None:
        serving.cancel()

    return stop


@cache
def _loop() -> asyncio.AbstractEventLoop:
    """One thread forwards all of the node's sockets."""
    loop = new_loop()
    threading.Thread(target=loop.run_forever, name="consul sockets", daemon=True).start()
    return loop


async def _serve(listener: socket.socket, connect: Connect) -> None:
    clients: set[asyncio.StreamWriter] = set()

    async def connected(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        clients.add(writer)
        try:
            if len(clients) <= MAX_CONNECTIONS:
                await join((reader, writer), await connect())
        except OSError as error:  # the client sees a closed connection, and retries
            log.debug("cannot forward a connection to Consul: %s", error)
        finally:
            clients.discard(writer)
            writer.close()

    with listener, closing(await asyncio.start_server(connected, sock=listener)):
        try:
            await asyncio.Future()
        finally:
            for client in tuple(clients):
                client.close()
