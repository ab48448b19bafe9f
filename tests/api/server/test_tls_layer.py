"""Slow readers of the API over TLS. `tests/ingress/test_tls.py` has the other tests of the layer."""

import asyncio
import logging
import os
import socket
import ssl
from contextlib import asynccontextmanager, closing, nullcontext
from functools import partial
from unittest.mock import Mock

import pytest
from aiohttp import web

from orch.api.endpoints import alloc_exec
from orch.api.server.connection_limits import ConnectionLimiter
from orch.api.server.listener import open_port
from orch.api.server.tls import files_of
from orch.cli.websocket import WebSocket
from orch.client.async_client import AsyncClient
from orch.client.base import TLS
from orch.client.sync_client import Client
from orch.model.errors import SystemFailure
from tests.support.certificates import client_tls, make, server_options
from tests.support.cluster import until
from tests.support.ports import free_port

SIZE = 1 << 20
BODY = os.urandom(SIZE)


@pytest.fixture(scope="module")
def keys(tmp_path_factory):
    directory = tmp_path_factory.mktemp("tls")
    for role in ("-server", "-cli"):
        make(directory, role)
    return directory


@asynccontextmanager
async def connected(keys, size=SIZE):
    """The client's socket before the handshake, and the server. The kernel buffers only a few KiB."""

    async def handle(request):
        request.protocol.has_asked = True
        return web.Response(body=BODY[:size])

    limiter, server = ConnectionLimiter(), web.Server(handle)
    new_connection = partial(limiter.visitor, server, asyncio.get_running_loop())
    inner, outer = socket.socketpair()
    inner.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
    outer.settimeout(60)
    async with open_port(limiter, new_connection, "127.0.0.1", 0, files_of(server_options(keys))) as take:
        with outer:
            await take(inner)
            yield outer, server
        await until(lambda: inner.fileno() < 0)
        assert not limiter.inside


@asynccontextmanager
async def requested(keys, size=SIZE, connection="keep-alive"):
    """The client's unread body, and the server's side of the connection."""

    def ask(plain):
        context = client_tls(keys).context()
        with context.wrap_socket(plain, server_hostname="localhost", suppress_ragged_eofs=False) as secure:
            secure.sendall(f"GET / HTTP/1.1\r\nHost: localhost\r\nConnection: {connection}\r\n\r\n".encode())
            incoming = secure.makefile("rb")
        while incoming.readline().strip():
            pass
        return incoming

    async with connected(keys, size) as (plain, server):
        with await asyncio.to_thread(ask, plain) as incoming:
            [protocol] = server.connections
            yield incoming, protocol


@pytest.fixture
async def pass_time(monkeypatch):
    """Moves the loop's clock forward, and runs the timers that are then due."""
    loop = asyncio.get_running_loop()

    async def forward(seconds):
        loop.call_later(seconds, (is_due := asyncio.Event()).set)
        monkeypatch.setattr(loop, "time", lambda now=loop.time: now() + seconds)
        await is_due.wait()

    return forward


@pytest.mark.parametrize("connection", ["keep-alive", "close"])
@pytest.mark.parametrize("size", [60_000, SIZE])
async def test_a_slow_reader_gets_the_whole_response(keys, pass_time, size, connection):
    async with requested(keys, size, connection) as (incoming, _):
        for start in range(0, size, step := 30_000):
            await pass_time(60)
            expected = BODY[start : min(start + step, size)]
            assert await asyncio.to_thread(incoming.read, len(expected)) == expected
        if connection == "close":
            assert await asyncio.to_thread(incoming.read) == b""


@pytest.mark.parametrize("connection", ["keep-alive", "close"])
async def test_a_client_that_stops_reading_sees_that_the_response_is_incomplete(keys, pass_time, connection):
    async with requested(keys, connection=connection) as (incoming, protocol):
        for _ in range(3):
            await pass_time(120)
        await until(lambda: not protocol.server.connections)
        with pytest.raises((ssl.SSLError, ConnectionError)):
            await asyncio.to_thread(incoming.read)


async def test_a_failed_handshake_is_logged_with_its_reason(keys, caplog):
    caplog.set_level(logging.INFO, "orch.api")
    async with connected(keys) as (plain, _):
        with pytest.raises(ssl.SSLCertVerificationError):
            await asyncio.to_thread(ssl.create_default_context().wrap_socket, plain, server_hostname="localhost")
    assert "failed: TLSV1_ALERT_UNKNOWN_CA" in caplog.text


@asynccontextmanager
async def listening(keys, handle):
    """The address of a TCP port, and the server."""
    limiter, server, port = ConnectionLimiter(patience=3600), web.Server(handle), free_port()
    new_connection = partial(limiter.visitor, server, asyncio.get_running_loop())
    async with open_port(limiter, new_connection, "127.0.0.1", port, files_of(server_options(keys))):
        yield f"https://127.0.0.1:{port}", server
        await until(lambda: not server.connections)


async def test_the_async_client_is_advised_to_pass_a_certificate(keys):
    async def handle(_):
        return web.Response()

    async with listening(keys, handle) as (address, _), AsyncClient(address, tls=TLS(ca=client_tls(keys).ca)) as client:
        with pytest.raises(SystemFailure, match="pass -client-cert"):
            await client.get("/")


@asynccontextmanager
async def exec_session(keys, monkeypatch, messages, send_buffer):
    """The client and the server's transport, for a command that prints `messages` of 10 kB and exits."""
    transports, command = [], {"task": "t", "tty": False, "command": []}

    async def output(*_):
        for _ in range(messages):
            yield b'{"stdout": "%b"}' % (b"a" * 10_000)
        yield b'{"exited": true}'

    async def handle(request):
        transports.append(request.transport)
        request.transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, send_buffer)
        return await alloc_exec._session(Mock(), Mock(), request, "", lambda: command)

    monkeypatch.setattr(alloc_exec, "node_of_alloc", Mock())
    monkeypatch.setattr(alloc_exec, "opened", lambda *_: nullcontext())
    monkeypatch.setattr(alloc_exec, "parts_of", output)
    async with listening(keys, handle) as (address, _):
        with closing(await asyncio.to_thread(WebSocket, Client(address, tls=client_tls(keys)), "/")) as client:
            yield client, transports[0]


async def test_an_exec_client_that_misses_the_heartbeat_is_disconnected(keys, monkeypatch, pass_time):
    async with exec_session(keys, monkeypatch, 1000, 4096) as (_, transport):
        connection = transport.get_extra_info("socket")
        await until(transport.get_write_buffer_size)
        for _ in range(20):
            await pass_time(60)
        await until(lambda: connection.fileno() < 0)


async def test_input_after_the_exit_does_not_cut_off_the_output(keys, monkeypatch):
    monkeypatch.setattr("orch.api.server.listener.LINGER_SECONDS", 3600)
    async with exec_session(keys, monkeypatch, 25, 1 << 20) as (client, transport):
        await until(transport.is_closing)
        await asyncio.to_thread(client.send, {})
        assert await asyncio.to_thread(any, ("exited" in message for message in client.messages()))


async def test_a_client_that_stays_after_the_exit_is_disconnected(keys, monkeypatch, pass_time):
    async with exec_session(keys, monkeypatch, 1, 1 << 20) as (_, transport):
        connection = transport.get_extra_info("socket")
        await until(transport.is_closing)
        await pass_time(60)
        await until(lambda: connection.fileno() < 0)
