"""Keeps a server's HTTP API on its port, which the host's node agent holds while the server cannot serve."""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from orch.common.protocols import to_node
from orch.common.rpc.transport import RayPeers, send
from orch.config.settings.records import ServerSettings
from orch.model.errors import OrchError, UserError
from orch.server.api.http.server import serve
from orch.server.server import Server

LISTEN_SECONDS: Final = 1.0
"""How long a server waits before it retries binding its port."""


async def listen(server: Server, settings: ServerSettings) -> None:
    """Serve the API, retrying while the port is in use.

    While this server lags behind, the host's node agent holds the port and proxies to another server.
    """

    def clear_error() -> None:
        """Not at each retry: `orch up` gives up only on an error that it sees without a break."""
        if server.trouble.startswith("the HTTP API"):
            server.trouble = ""

    reported = ""
    while True:
        try:
            while server.replica.is_left_behind:
                clear_error()
                await asyncio.sleep(LISTEN_SECONDS)
            await serve(server, settings.http_host, settings.http_port, on_open=clear_error)
            reported = ""
            continue
        except UserError as error:
            server.trouble = f"the HTTP API cannot serve TLS: {error}"
        except OSError as error:
            if await _is_given_up(settings):
                continue
            server.trouble = (
                f"the HTTP API cannot listen on {settings.http_host}:{settings.http_port}: {error}: "
                "choose another port with -http-port, or stop the program that uses it"
            )
        if server.trouble != reported:
            reported = server.trouble
            logging.getLogger("orch").error(reported)
        await asyncio.sleep(LISTEN_SECONDS)


async def _is_given_up(settings: ServerSettings) -> bool:
    """Ask this host's node agent to release the port; returns whether the agent held it."""
    try:
        return await send(RayPeers(), f"node-{settings.host}", to_node.RELEASE_API_PORT, None, timeout=5)
    except OrchError:
        return False
