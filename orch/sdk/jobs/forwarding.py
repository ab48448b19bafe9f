"""A port on this machine's loopback that leads to a labelled port of an allocation."""

from __future__ import annotations

import asyncio
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from typing import Final, Protocol

import aiohttp

from orch.common.platform.event_loop import new_loop
from orch.common.platform.reset import reset
from orch.model import responses
from orch.model.errors import BadRequest, Conflict, Forbidden, NotFound, OrchError, SystemFailure
from orch.sdk.client import api
from orch.sdk.client.async_client import connector_of
from orch.sdk.client.standing_proof import StandingProof
from orch.sdk.client.sync_client import Client, error_of

CHUNK: Final = 256 << 10
LOOPBACK: Final = "127.0.0.1"

Report = Callable[[str], None]


class Job(Protocol):
    """What forwarding needs of a `JobHandle`."""

    id: str
    client: Client

    def _get(self) -> responses.Job: ...
    def _allocations(self) -> list[responses.AllocationListStub]: ...
    def wait(self, until: str, timeout: float) -> object: ...


@contextmanager
def forward_job(job: Job, label: str, local_port: int | None, timeout: float, report: Report) -> Iterator[str]:
    """As `forward`, once the job runs. Each connection goes to the job's first running allocation with the label."""
    groups = {
        group["Name"]: [
            port["Label"]
            for network in group.get("Networks") or ()
            for port in (*(network.get("ReservedPorts") or ()), *(network.get("DynamicPorts") or ()))
        ]
        for group in job._get()["TaskGroups"]
    }
    if not any(label in labels for labels in groups.values()):
        known = ", ".join(one for labels in groups.values() for one in labels) or "none"
        raise NotFound(f'job {job.id!r} has no port labelled "{label}"; its labels: {known}')

    def target() -> str:
        running = (one for one in job._allocations() if one["ClientStatus"] == "running")
        fitting = [one for one in running if label in groups.get(one["TaskGroup"], ())]
        if not fitting:
            raise Conflict(f'job {job.id!r} has no running allocation with the port "{label}"')
        return min(fitting, key=lambda one: (len(one["Name"]), one["Name"]))["ID"]

    job.wait("running", timeout)
    alloc = api.get_allocation(target()).send(job.client)
    with forward(job.client, alloc, label, local_port, report, target) as address:
        yield address


@contextmanager
def forward(
    client: Client,
    alloc: responses.Allocation,
    label: str,
    local_port: int | None,
    report: Report,
    target: Callable[[], str] | None = None,
) -> Iterator[str]:
    """Forward during the block, and yield the local `HOST:PORT`. `report` gets the error of each failed connection.

    Without `local_port`, the port has the task's own number if that is free. Raises: OrchError.
    """
    allocated = alloc["AllocatedResources"]
    ports = {one["Label"]: one for one in (allocated and allocated["Shared"].get("Ports")) or ()}
    if label not in ports:
        raise NotFound(f'the allocation has no port labelled "{label}"; its labels: {", ".join(ports) or "none"}')
    if alloc["ClientStatus"] not in ("pending", "running"):
        raise Conflict(f"the allocation is {alloc['ClientStatus']}, not running")
    _check_permission(client, alloc["ID"])
    with _listen(ports[label], local_port) as listener, closing(StandingProof(client)) as proof:
        address = f"{LOOPBACK}:{listener.getsockname()[1]}"
        relay = _Relay(client, proof, label, target or alloc["ID"], report)
        loop, stop = new_loop(), asyncio.Event()
        thread = threading.Thread(target=loop.run_until_complete, args=(relay.serve(listener, stop),), daemon=True)
        thread.start()
        try:
            yield address
        finally:
            loop.call_soon_threadsafe(stop.set)
            thread.join()
            loop.close()


def _path(alloc_id: str) -> str:
    return f"/v1/client/allocation/{alloc_id}/port-forward"


def _check_permission(client: Client, alloc_id: str) -> None:
    """A request without a label connects to nothing."""
    try:
        with suppress(NotFound):
            client.get(_path(alloc_id))
    except Forbidden:
        raise Forbidden("Permission denied: port forwarding needs the capability alloc-port-forward") from None


def _listen(port: responses.PortMapping, wanted: int | None) -> socket.socket:
    if wanted is None:
        own = port["To"] if (port.get("To") or 0) > 0 else port["Value"]
        if own != port["Value"] or not _is_local(port.get("HostIP") or ""):  # or the task itself needs that port
            with suppress(OSError):
                return socket.create_server((LOOPBACK, own))
    elif not 0 <= wanted <= 65535:
        raise BadRequest(f"a local port is a number from 0 to 65535, not {wanted}")
    try:
        return socket.create_server((LOOPBACK, wanted or 0))
    except OSError as error:
        raise Conflict(f"cannot listen on {LOOPBACK}:{wanted}: {error.strerror}; choose another local port") from None


def _is_local(address: str) -> bool:
    with suppress(OSError), socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as probe:
        probe.bind((address, 0))
        return True
    return False


async def only_upgrade(request: aiohttp.ClientRequest, handler: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """Keep the text of a rejection, and follow no redirect: that would take the token to another host."""
    response = await handler(request)
    if response.status != 101:
        raise error_of(response.status, await response.read(), response.headers)
    return response


class _Relay:
    """Opens one websocket for each local connection. `target` is an allocation's ID, or asks the servers for one."""

    def __init__(
        self, client: Client, proof: StandingProof, label: str, target: str | Callable[[], str], report: Report
    ) -> None:
        self._proof = proof
        self._client, self._label, self._target, self._report = client, label, target, report
        self._tasks: set[asyncio.Task[None]] = set()

    async def serve(self, listener: socket.socket, stop: asyncio.Event) -> None:
        client = self._client
        connector = connector_of(client)
        async with aiohttp.ClientSession(client.origin, connector=connector, middlewares=(only_upgrade,)) as session:

            def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
                task = asyncio.create_task(self._connect(session, reader, writer))
                self._tasks.add(task)
                task.add_done_callback(self._tasks.discard)

            server = await asyncio.start_server(accept, sock=listener, limit=CHUNK)
            await stop.wait()
            server.close()
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)

    async def _connect(
        self, session: aiohttp.ClientSession, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        client = self._client
        try:
            alloc_id = self._target if isinstance(self._target, str) else await asyncio.to_thread(self._target)
            path = client.target(_path(alloc_id), {"port": self._label})
            name = client.tls.server_name if client.url.scheme == "https" else None
            async with (
                session.ws_connect(path, headers=self._proof.headers(), server_hostname=name or None) as remote,
                asyncio.TaskGroup() as directions,
            ):
                directions.create_task(_upload(reader, remote))
                directions.create_task(_download(remote, writer))
            writer.close()
        except* OrchError as failed:
            self._report(str(failed.exceptions[0]))
        except* aiohttp.ClientError as failed:
            self._report(f"the connection to the server failed: {failed.exceptions[0]}")
        except* OSError:
            pass  # the local program has left
        finally:
            if not writer.is_closing():
                reset(writer)


async def _upload(reader: asyncio.StreamReader, remote: aiohttp.ClientWebSocketResponse) -> None:
    with suppress(aiohttp.ClientError):  # `_download` reports why
        while data := await reader.read(CHUNK):
            await remote.send_bytes(data)
        await remote.send_str("eof")


async def _download(remote: aiohttp.ClientWebSocketResponse, writer: asyncio.StreamWriter) -> None:
    has_eof = False
    while (message := await remote.receive()).type in (aiohttp.WSMsgType.BINARY, aiohttp.WSMsgType.TEXT):
        if has_eof := message.type is aiohttp.WSMsgType.TEXT:
            writer.write_eof()
        else:
            writer.write(message.data)
            await writer.drain()
    is_closed = message.type is aiohttp.WSMsgType.CLOSE
    if not (has_eof and is_closed and message.data == aiohttp.WSCloseCode.OK):
        raise SystemFailure((is_closed and message.extra) or "the server has closed the connection")
