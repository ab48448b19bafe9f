"""The life of an ingress: its port, its link to the server, and its end."""

from __future__ import annotations

import asyncio
import socket
import time
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from typing import Final, final

from msgspec.structs import replace

from orch.common.platform import sockets
from orch.common.tls_layer import TlsLayer
from orch.model.errors import UserError
from orch.model.serving.endpoint_load import LoadReport
from orch.model.serving.routes import Update
from orch.model.values import host_port
from orch.node.serving.relay.wire import probe_when_quiet
from orch.server.api.connections.sites import is_loopback
from orch.server.serving.ingress.control import retire
from orch.server.serving.ingress.front import Front
from orch.server.serving.ingress.messages import SOCKET, Config, Done, Measured, receive, send

BACKLOG: Final = 4096
REPORT_SECONDS: Final = 1.0
MIN_REPORT_SECONDS: Final = 0.02
ORPHAN_SECONDS: Final = 3600.0
"""How long an ingress stays that reaches neither its server nor any replica."""


@final
class Ingress:
    """One ingress process. Callers wait in the port's backlog until the first routes have arrived."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self._socket_path = Path(config.directory, SOCKET)
        self._front = Front(
            needs_token=config.needs_token, is_local=is_loopback(config.host), own_host=config.public_host
        )
        self._link: asyncio.StreamWriter | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self._reported_at = time.monotonic()

    async def run(self) -> None:
        """Replace the directory's present ingress, and serve until retired. Raises: UserError."""
        accept = self._protocol_factory()
        await retire(self._config.directory)
        self._public = await asyncio.get_running_loop().create_server(
            accept, sock=self._listen(), backlog=BACKLOG, start_serving=False
        )
        self._control = await asyncio.start_server(self._serve_link, sock=sockets.listen(str(self._socket_path)))
        self._tasks += [asyncio.create_task(self._keep_reporting()), asyncio.create_task(self._retire_when_orphaned())]
        connections = self._front.connections
        try:
            while not self._front.is_retiring or connections.by_transport:
                await asyncio.sleep(REPORT_SECONDS)
                connections.sweep()
                for connection in tuple(connections.idle) if self._front.is_retiring else ():
                    connection.finish()
        finally:
            for task in self._tasks:
                task.cancel()
        await self._front.close()

    def _listen(self) -> socket.socket:
        host, port = self._config.host, self._config.port
        try:
            family = socket.AF_INET6 if ":" in host else socket.AF_INET
            listener = socket.create_server((host, port), family=family, backlog=BACKLOG)
        except (OSError, OverflowError) as error:
            raise UserError(
                f"cannot listen on {host_port(host, port)}: {error}. "
                "Stop the program that uses the port, or set the server option ingress.port"
            ) from None
        probe_when_quiet(listener)
        return listener

    def _protocol_factory(self) -> Callable[[], asyncio.Protocol]:
        """Each handshake gets the newest valid content of the certificate's files."""
        config, accept = self._config, self._front.connections.accept
        if not config.cert_file:
            return accept
        from orch.server.api.connections.tls import Certificates, Files  # slow to import

        files = Files(config.cert_file, config.key_file, config.client_ca_file, bool(config.client_ca_file))
        certificates = Certificates(files)
        self._tasks.append(asyncio.create_task(certificates.keep()))
        return lambda: TlsLayer(certificates.context, accept())

    async def _serve_link(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError), closing(writer):
            send(writer, self._config)
            while isinstance(message := await receive(reader), Update) and not self._front.is_retiring:
                self._link = writer
                self._front.apply(message)
                await self._public.start_serving()
                send(writer, Done())
                if message.is_whole:
                    self._front.has_news.set()
            self._retire()
            send(writer, Done())

    def _retire(self) -> None:
        """No further route will arrive, so a request that waits for a replica is told to try again."""
        self._front.is_retiring = True
        self._public.close()
        self._control.close()
        if self._link is not None:
            self._link.close()
        for endpoint in self._front.endpoints.values():
            endpoint.update(replace(endpoint.route, is_stopped=True))

    async def _keep_reporting(self) -> None:
        """While the server is away or does not read, the counts add up."""
        while True:
            await asyncio.sleep(MIN_REPORT_SECONDS)
            with suppress(TimeoutError):
                async with asyncio.timeout(REPORT_SECONDS):
                    await self._front.has_news.wait()
            self._front.has_news.clear()
            if (link := self._link) and not link.is_closing() and not link.transport.get_write_buffer_size():
                before, self._reported_at = self._reported_at, time.monotonic()
                loads, ready = self._front.take_loads(), self._front.count_ready()
                send(link, Measured(LoadReport(seconds=self._reported_at - before, loads=loads, ready=ready)))

    async def _retire_when_orphaned(self) -> None:
        """The directory goes when its server is removed. Such an ingress would never learn of a revoked token."""
        useful_at = time.monotonic()
        while time.monotonic() - max(useful_at, self._reported_at) < ORPHAN_SECONDS:
            await asyncio.sleep(REPORT_SECONDS)
            if any(self._front.count_ready().values()):
                useful_at = time.monotonic()
            with suppress(OSError):  # a failing disk is no reason to stop serving
                if not await asyncio.to_thread(self._socket_path.exists):
                    break
        self._retire()
