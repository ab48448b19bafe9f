"""The end of an exec session, for clients that are behind or suspended: in this region, and forwarded to another."""

import asyncio
import socket
from contextlib import asynccontextmanager, closing, nullcontext
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import aiohttp
import pytest

from orch.cli.websocket import WebSocket
from orch.common.protocols.region_messages import CLOSE, TEXT, Frame
from orch.model.errors import SystemFailure
from orch.sdk.client.sync_client import Client
from orch.server.api.http import forwarding
from orch.server.api.routes import alloc_exec
from tests.server.api.http.listening import listening
from tests.support.certificates import client_tls
from tests.support.cluster import until

OUTPUT = b'{"stdout": {"data": "%b"}}' % (b"a" * 10_000)
EXIT = b'{"exited": true}'


@pytest.fixture(params=["local", "forwarded"])
def serve(request, monkeypatch):
    """Handles a request with the messages of an async generator."""

    async def local(request, output):
        async def read():
            data = await anext(output, None)
            return () if data is None else (data,)

        stream = SimpleNamespace(read=read, write=AsyncMock())
        monkeypatch.setattr(alloc_exec, "node_of_alloc", Mock())
        monkeypatch.setattr(alloc_exec, "opened", lambda *_: nullcontext(stream))
        command = {"task": "t", "tty": False, "command": []}
        return await alloc_exec._session(Mock(), Mock(), request, "", lambda: command)

    async def forwarded(request, output):
        async def receive():
            data = await anext(output, None)
            return Frame(kind=CLOSE) if data is None else Frame(kind=TEXT, data=data)

        return await forwarding._websocket(request, "west", SimpleNamespace(receive=receive, send=AsyncMock()))

    return local if request.param == "local" else forwarded


@pytest.fixture(params=["http", "https"])
def session(request, keys, serve):
    """Opens a session whose command prints `messages` of 10 kB and exits."""
    keys = keys if request.param == "https" else None

    @asynccontextmanager
    async def opened(messages, send_buffer=1 << 20):
        seen = SimpleNamespace(has_exited=False)

        async def output():
            for _ in range(messages):
                yield OUTPUT
            yield EXIT
            seen.has_exited = True

        async def handle(request):
            seen.transport, seen.socket = request.transport, request.transport.get_extra_info("socket")
            seen.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, send_buffer)
            return await serve(request, output())

        async with listening(keys, handle) as address:
            client = Client(address, tls=keys and client_tls(keys))
            with closing(await asyncio.to_thread(WebSocket, client, "/")) as seen.client:
                yield seen

    return opened


def read_to_the_exit(client):
    """The number of messages before the exit message."""
    return next(number for number, message in enumerate(client.messages()) if message.exit_code is not None)


async def test_input_after_the_exit_does_not_cut_off_the_output(session, pass_time):
    async with session(25) as seen:
        await until(lambda: seen.has_exited)
        for _ in range(60):  # Nomad's clients send this message every 10 s
            await pass_time(10)
            await asyncio.to_thread(seen.client.send, {})
        assert await asyncio.to_thread(read_to_the_exit, seen.client) == 25


async def test_a_silent_client_gets_what_the_kernel_holds(session, pass_time):
    async with session(25) as seen:
        await until(lambda: seen.has_exited)
        for _ in range(20):
            await pass_time(60)
        await until(lambda: seen.socket.fileno() < 0)
        assert await asyncio.to_thread(read_to_the_exit, seen.client) == 25


async def test_the_connection_ends_when_the_client_has_read_everything(session):
    async with session(25) as seen:
        assert await asyncio.to_thread(read_to_the_exit, seen.client) == 25
        reading = asyncio.create_task(asyncio.to_thread(list, seen.client.messages()))
        await until(lambda: seen.socket.fileno() < 0, timeout=25)  # before the first heartbeat
        with pytest.raises(SystemFailure, match="was lost"):
            await reading


@pytest.mark.parametrize("messages", [22, 1000], ids=["after the exit", "before the exit"])
async def test_a_suspended_client_is_disconnected(session, pass_time, messages):
    async with session(messages, send_buffer=4096) as seen:
        await until(seen.transport.get_write_buffer_size)
        for _ in range(20):
            await pass_time(60)
        await until(lambda: seen.socket.fileno() < 0)


async def test_a_ping_gets_its_pong(serve):
    async def output():
        await asyncio.Event().wait()
        yield EXIT

    async with (
        listening(None, lambda request: serve(request, output())) as address,
        aiohttp.ClientSession() as http,
        http.ws_connect(address, autoping=False) as client,
    ):
        await client.ping(b"there?")
        assert (await client.receive())[:2] == (aiohttp.WSMsgType.PONG, b"there?")
