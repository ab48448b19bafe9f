"""A server's side of its ingress: starts the process, sends it the routes, and passes its reports to all servers."""

from __future__ import annotations

import asyncio
import logging
import socket
import time
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Final, final

from msgspec import msgpack
from msgspec.structs import replace

from orch.common.platform import WINDOWS
from orch.common.protocols import to_server
from orch.common.tasks import end_tasks
from orch.core.serving.reports import ReportFilter
from orch.core.serving.routes import Routes
from orch.model.errors import NoLeader, OrchError, Timeout
from orch.model.method import Binding
from orch.model.serving.endpoint_load import LoadReport
from orch.node.processes.detached import start_detached
from orch.server.server import Server
from orch.server.serving.ingress.control import connect, retire
from orch.server.serving.ingress.messages import ERRORS, Measured, receive, send
from orch.server.serving.ingress_settings import config_of, url_of

log: Final = logging.getLogger("orch.server")

POLL_SECONDS: Final = 0.5
RETRY_SECONDS: Final = 5.0
SCAN_SECONDS: Final = 0.02
"""The least time between two comparisons of the routes."""
SYNC_SECONDS: Final = 5.0
GREETING_SECONDS: Final = 5.0
"""An ingress that is stopping may accept a link and never answer. That counts as a broken link."""


@final
class IngressKeeper:
    """Keeps one server's ingress running and current.

    The ingress starts with the first endpoint, and outlasts the server.
    """

    def __init__(self, server: Server) -> None:
        self._server = server
        self._config = config_of(server.settings, server.replica.release.version)
        self._sending: set[asyncio.Task[None]] = set()
        self._number = 0
        self._synced_index = 0
        self._problem = ""
        self._is_stopped = False

    def bindings(self) -> Iterator[Binding]:
        yield to_server.SYNC_INGRESS.bind(self._sync)
        yield to_server.STOP_INGRESS.bind(self._stop)

    async def _sync(self, index: int) -> None:
        """Return once the ingress has the routes of this index, so that a revocation can be confirmed."""
        deadline = time.monotonic() + SYNC_SECONDS
        while self._synced_index < index and not self._problem:
            if time.monotonic() > deadline:
                raise Timeout(f"the ingress of server {self._server.id} does not respond")
            await asyncio.sleep(SCAN_SECONDS)

    async def _stop(self, _: None) -> None:
        self._is_stopped = True
        await retire(self._config.directory)

    async def run(self) -> None:
        """Work until cancelled. An ingress from before a restart gets routes even if no endpoint is left."""
        try:
            await self._follow()
            while not self._is_stopped:
                if self._is_needed():
                    await self._keep()
                await asyncio.sleep(RETRY_SECONDS if self._problem else POLL_SECONDS)
        finally:
            await end_tasks(tuple(self._sending))

    def _is_needed(self) -> bool:
        return bool(self._server.state().endpoints())

    async def _keep(self) -> None:
        if await self._follow():
            return
        try:
            await self._start_and_follow()
        except OSError as error:
            if str(error) != self._problem:
                log.error("cannot start the ingress: %s", error)
            self._problem = str(error)
            await retire(self._config.directory)  # an ingress with other settings would keep outdated routes
            self._broadcast(LoadReport(problem=self._problem))

    async def _start_and_follow(self) -> None:
        """The process inherits one end of a socket pair, whose close shows its exit. Raises: OSError."""
        if WINDOWS:
            raise OSError("an ingress needs Linux or macOS")
        errors = Path(self._config.directory, ERRORS)
        await asyncio.to_thread(errors.parent.mkdir, 0o700, exist_ok=True)
        own, inherited = socket.socketpair()
        life, writer = await asyncio.open_connection(sock=own)
        with closing(writer):
            with inherited:
                settings = msgpack.encode(self._config)
                await asyncio.to_thread(
                    start_detached, "orch.server.serving.ingress", settings, errors, [inherited.fileno()]
                )
            while not await self._follow():
                if life.at_eof():
                    lines = (await asyncio.to_thread(errors.read_text, errors="replace")).splitlines()
                    raise OSError(lines[-1] if lines else "the process was killed")
                await asyncio.sleep(POLL_SECONDS / 10)

    async def _follow(self) -> bool:
        """Serve the link until it breaks. False if no ingress with the present settings runs."""
        try:
            reader, writer = await connect(self._config.directory)
        except OSError:
            return False
        with closing(writer), suppress(OSError, NoLeader):
            if await asyncio.wait_for(receive(reader), GREETING_SECONDS) != self._config:
                return False
            if self._is_stopped:
                await retire(self._config.directory)
                return True
            self._problem = ""
            self._number += 1  # whatever a lost process or link has measured is missing
            await self._server.replica.read_barrier()  # a state that is still being replayed has revoked tokens
            is_applied = asyncio.Event()
            tasks = [
                asyncio.create_task(self._send_routes(writer, is_applied)),
                asyncio.create_task(self._pass_reports(reader, is_applied)),
            ]
            try:
                await asyncio.gather(*tasks)
            finally:
                await end_tasks(tasks)
        return True

    async def _send_routes(self, writer: asyncio.StreamWriter, is_applied: asyncio.Event) -> None:
        routes = Routes(self._server.owner_secret)
        while True:
            began, index = time.monotonic(), self._server.state().index
            update = routes.changes(self._server.state(), self._server.clock.now())
            rest = max(SCAN_SECONDS, 10 * (time.monotonic() - began))  # scans take at most a tenth of the time
            if update is not None:
                is_applied.clear()
                send(writer, update)
                await is_applied.wait()
            self._synced_index = index
            await asyncio.sleep(rest)
            if self._server.state().index == index:
                await self._server.replica.changed(POLL_SECONDS)

    async def _pass_reports(self, reader: asyncio.StreamReader, is_applied: asyncio.Event) -> None:
        url = url_of(self._server.settings, self._config, self._server.run_data.gateway.host)
        reports = ReportFilter()
        while True:
            message = await receive(reader)
            if not isinstance(message, Measured):
                is_applied.set()
                continue
            if reports.passes(message.report, time.monotonic(), has_endpoints=self._is_needed()):
                self._broadcast(replace(message.report, url=url))

    def _broadcast(self, report: LoadReport) -> None:
        async def deliver(server_id: int) -> None:
            with suppress(OrchError):  # the receiver notices the gap in the numbers
                await self._server.rpc.call_server(server_id, to_server.REPORT_LOAD, numbered)

        self._number += 1
        numbered = replace(report, server=self._server.id, number=self._number)
        for server_id in self._server.endpoints.servers:
            self._sending.add(task := asyncio.create_task(deliver(server_id)))
            task.add_done_callback(self._sending.discard)
