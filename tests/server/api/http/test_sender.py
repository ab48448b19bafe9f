"""A client that stops reading cannot keep a streamed response open."""

from __future__ import annotations

import asyncio
import gzip
import socket
from contextlib import asynccontextmanager
from functools import partial

import pytest
from aiohttp import web

from orch.server.api.connections.connection_limits import Passing, open_websocket
from orch.server.api.http.node_proxy import Sender
from tests.support.cluster import until


async def test_the_end_of_a_response_has_the_deadline_of_a_write(monkeypatch):
    """aiohttp drains only after some writes, so the end can be the first step that waits. A download holds a turn."""
    monkeypatch.setattr("orch.server.api.http.node_proxy.WRITE_SECONDS", 0.05)
    loop = asyncio.get_running_loop()
    ending = loop.create_future()

    async def handle(request):
        sender = Sender(request, {})
        await sender.begin()
        while sender.pass_on(bytes(1 << 20)):
            pass
        ending.set_result(asyncio.create_task(sender.end()))
        await asyncio.wait([ending.result()])
        return sender.response

    inner, outer = socket.socketpair()
    with outer:
        transport, _ = await loop.connect_accepted_socket(partial(Passing, web.Server(handle), loop=loop), inner)
        outer.sendall(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
        with pytest.raises(ConnectionError, match="does not read"):
            await asyncio.wait_for(await ending, 10)
        assert transport.is_closing()


@asynccontextmanager
async def requested(handle, headers=b""):
    """The client's socket and the server's socket, after a request."""
    loop = asyncio.get_running_loop()
    inner, outer = socket.socketpair()
    inner.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
    with outer:
        transport, _ = await loop.connect_accepted_socket(partial(Passing, web.Server(handle), loop=loop), inner)
        outer.sendall(b"GET / HTTP/1.1\r\nHost: localhost\r\n%b\r\n" % headers)
        outer.setblocking(False)
        try:
            yield outer, inner
        finally:
            if inner.fileno() >= 0:
                transport.abort()


async def whole_body(request):
    return web.Response(body=bytes(1 << 20))


async def endless_stream(request):
    response = web.StreamResponse()
    await response.prepare(request)
    while True:
        await response.write(bytes(1 << 20))


async def aborted_stream(request):
    """Too little is unsent to pause the writer, but a closing transport waits until all is sent."""
    sender = Sender(request, {})
    await sender.begin()
    await sender.send(bytes(40_000))
    return sender.abort()


@pytest.mark.parametrize("handle", [whole_body, endless_stream, aborted_stream])
async def test_a_client_that_stops_reading_any_response_is_disconnected(monkeypatch, handle):
    monkeypatch.setattr("orch.server.api.connections.connection_limits.IDLE_SECONDS", 0.05)
    async with requested(handle) as (_, inner):
        await until(lambda: inner.fileno() < 0)


@pytest.mark.parametrize("handle", [whole_body, endless_stream])
async def test_a_slow_reader_stays_connected(handle):
    protocols = []

    async def noted(request):
        protocols.append(request.protocol)
        return await handle(request)

    async with requested(noted) as (outer, _):
        for _ in range(10):
            left = 50_000 if handle is whole_body else 1 << 20
            while left:
                data = await asyncio.get_running_loop().sock_recv(outer, left)
                assert data
                left -= len(data)
            [protocol] = protocols
            protocol._reader_check.cancel()
            protocol._check_reader(protocol.transport)
            assert not protocol.transport.is_closing()


async def test_the_reader_of_a_websocket_may_pause(monkeypatch):
    monkeypatch.setattr("orch.server.api.connections.connection_limits.IDLE_SECONDS", 0.05)
    opened = asyncio.Event()

    async def handle(request):
        await open_websocket(request, response := web.WebSocketResponse())
        opened.set()
        await response.send_bytes(bytes(1 << 20))
        return response

    upgrade = b"Connection: upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: %b==\r\n"
    async with requested(handle, upgrade % (b"A" * 22)) as (_, paused):
        await opened.wait()
        async with requested(whole_body) as (_, later):
            await until(lambda: later.fileno() < 0)
        assert paused.fileno() >= 0


async def test_a_compressed_stream_ends_with_the_trailer_of_gzip():
    async def handle(request):
        sender = Sender(request, {})
        await sender.begin()
        await sender.send(b"log line")
        return await sender.end()

    async with requested(handle, b"Accept-Encoding: gzip\r\nConnection: close\r\n") as (outer, _):
        response = b""
        while data := await asyncio.get_running_loop().sock_recv(outer, 4096):
            response += data
    rest, packed = response.partition(b"\r\n\r\n")[2], b""
    while size := int((parts := rest.split(b"\r\n", 1))[0], 16):
        packed, rest = packed + parts[1][:size], parts[1][size + 2 :]
    assert gzip.decompress(packed) == b"log line"


@pytest.mark.parametrize("is_paused", [False, True])
async def test_sending_counts_as_progress_only_while_the_client_has_room_for_more(is_paused):
    protocols = []

    async def handle(request):
        protocols.append(request.protocol)
        request.transport.write(bytes(1 << 20 if is_paused else 40_000))
        await asyncio.Event().wait()

    async with requested(handle):
        await until(lambda: protocols)
        [protocol] = protocols
        for _ in range(2):
            protocol.data_received(b"G")
            protocol._reader_check.cancel()
            protocol._check_reader(protocol.transport)
        assert protocol.transport.is_closing() == is_paused
