"""What a command sends over its WebSocket, and the error that it reports when the connection breaks."""

from __future__ import annotations

import asyncio
import base64
import hashlib
import os
import socket
import struct
import threading
from contextlib import closing

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from orch.cli import websocket
from orch.cli.exec_messages import Output
from orch.cli.websocket import BULK_BYTES, WebSocket
from orch.model.errors import SystemFailure
from orch.sdk.client.sync_client import Client

ACCEPTED = b"HTTP/1.1 101 OK\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: %s\r\n\r\n"
LINGER = struct.pack("ii", 1, 0)
"""Makes `close` send a TCP reset, as when a host or a proxy drops a connection."""


async def test_a_client_that_reads_nothing_keeps_sending(monkeypatch) -> None:
    monkeypatch.setattr(websocket, "KEEPALIVE_SECONDS", 0.001)
    received = asyncio.Queue()

    async def listen(request: web.BaseRequest) -> web.StreamResponse:
        connection = web.WebSocketResponse()
        await connection.prepare(request)
        async for message in connection:
            received.put_nowait(message.data)
        return connection

    async with RawTestServer(listen) as server, asyncio.timeout(10):
        client = await asyncio.to_thread(WebSocket, Client(f"http://127.0.0.1:{server.port}", token="t"), "/exec")
        with closing(client):
            assert [await received.get(), await received.get()] == ["{}", "{}"]


async def test_input_of_any_size_arrives() -> None:
    sent = [os.urandom(size) for size in (1, BULK_BYTES - 1, BULK_BYTES, 1 << 20)]

    async def echo(request: web.BaseRequest) -> web.StreamResponse:
        connection = web.WebSocketResponse()
        await connection.prepare(request)
        async for message in connection:
            await connection.send_json({"stdout": message.json()["stdin"]})
        return connection

    def exchange(port: int | None) -> None:
        with closing(WebSocket(Client(f"http://127.0.0.1:{port}", token="t"), "/exec")) as client:
            for data in sent:
                client.send_input(data)
                assert next(client.messages()) == Output(data)

    async with RawTestServer(echo) as server:
        await asyncio.to_thread(exchange, server.port)


@pytest.mark.parametrize("is_reset", [False, True])
def test_a_lost_connection_is_reported(is_reset: bool) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def serve() -> None:
            connection, _ = listener.accept()
            with connection:
                key = connection.recv(4096).partition(b"Sec-WebSocket-Key: ")[2].split()[0]
                accept = base64.b64encode(hashlib.sha1(key + b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11").digest())
                connection.sendall(ACCEPTED % accept + b"\x81\x02{}")
                if is_reset:
                    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, LINGER)
                    connection.recv(4096)

        serving = threading.Thread(target=serve)
        serving.start()
        client = WebSocket(Client(f"http://127.0.0.1:{listener.getsockname()[1]}"), "/exec")
        messages = client.messages()
        assert next(messages) == Output()
        client.send({"stdin": {"close": True}})
        with pytest.raises(SystemFailure, match="the connection to the server was lost"):
            next(messages)
        client.close()
        serving.join()
