"""How an exchange, a connection and a relay end when one side misbehaves or goes quiet."""

import asyncio
import os
import socket
import time
from contextlib import suppress

import pytest

from orch.node.serving.relay import server as relay_server
from orch.node.serving.relay import wire
from orch.server.serving.ingress import connections
from tests.server.serving.ingress.replicas import HEAD, says
from tests.support.cases import cases
from tests.support.cluster import until

GET = f"GET /team/chat/ HTTP/1.1\r\n{HEAD}\r\n"
UPGRADE = f"GET /team/chat/ HTTP/1.1\r\n{HEAD}Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n"


async def serve_raw(rig, respond):
    """An endpoint whose program passes its probes, and runs `respond` after the head of any other request."""

    async def handle(reader, writer):
        with suppress(OSError, EOFError):
            if (await reader.readuntil(b"\r\n\r\n")).startswith(b"OPTIONS"):
                writer.write(b"HTTP/1.1 204 \r\n\r\n")
            else:
                await respond(reader, writer)
        writer.close()

    program = await asyncio.start_server(handle, "127.0.0.1")
    rig.stack.callback(program.close)
    endpoint = rig.route(await rig.relay(program.sockets[0].getsockname()[1]))
    await until(lambda: endpoint.dispatcher.ready)
    return endpoint


def sends(data):
    async def respond(_, writer):
        writer.write(data)

    return respond


@cases(
    "head, response",
    no_http=(GET, b"hello\r\n\r\n"),
    no_handshake=(UPGRADE, b"hello\r\n\r\n"),
    a_close_before_the_handshake=(UPGRADE, b""),
)
async def test_a_program_without_a_valid_response_is_an_error_of_the_endpoint(rig, head, response):
    endpoint = await serve_raw(rig, sends(response))
    reader, _ = await rig.raw(head)
    assert (await reader.readline()).startswith(b"HTTP/1.1 502")
    load = rig.front.take_loads()["/team/chat"]
    assert (load.requests, load.errors, load.open, load.busy_replicas) == (1, 1, 0, ())
    assert (rig.front.seats.taken, rig.front.count_ready(), endpoint.calls) == (0, {"/team/chat": 1}, set())


async def test_a_rejected_handshake_ends_the_callers_connection(rig):
    await serve_raw(rig, sends(b"HTTP/1.1 403 No\r\nConnection: keep-alive\r\nContent-Length: 2\r\n\r\nno"))
    reader, _ = await rig.raw(UPGRADE)
    assert await reader.read() == b"HTTP/1.1 403 No\r\nContent-Length: 2\r\nConnection: close\r\n\r\nno"


async def test_bytes_after_a_response_never_pass_for_the_next_response(rig, monkeypatch):
    monkeypatch.setattr("orch.server.serving.ingress.relays.REUSE_SECONDS", 600)
    monkeypatch.setattr("orch.server.serving.ingress.relays.MAX_AGE", 600)
    is_read, is_closed = asyncio.Event(), asyncio.Event()

    async def respond(reader, writer):
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ngood")
        await is_read.wait()
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nstray")
        with suppress(OSError):
            await reader.read()
        is_closed.set()

    await serve_raw(rig, respond)
    assert await rig.text() == (200, "good")
    is_read.set()
    await until(is_closed.is_set)


@cases("seconds, is_closed", within_the_limit=(connections.IDLE_SECONDS - 60, False), later=(651, True))
async def test_an_idle_connection_outlasts_a_load_balancers_timeout(rig, seconds, is_closed):
    await rig.serve(says("hello"))
    await rig.text()
    await until(lambda: rig.front.connections.idle)
    (connection,) = rig.front.connections.idle
    connection.check(time.monotonic() + seconds)
    assert connection.wire.is_closing() == is_closed


async def test_a_caller_that_leaves_its_response_unread_is_cut(rig):
    async def respond(_, writer):
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        while True:
            writer.write(bytes(1 << 20))
            await writer.drain()

    endpoint = await serve_raw(rig, respond)
    await rig.raw(GET)
    await until(lambda: any(one.writing_paused for one in rig.front.connections.by_transport.values()))
    (connection,) = rig.front.connections.by_transport.values()
    connection.check(time.monotonic())
    assert not connection.wire.is_closing()
    connection.check(time.monotonic() + connections.UNREAD_SECONDS + 1)
    await until(lambda: not endpoint.calls)


async def test_a_relay_takes_a_greeting_in_pieces_and_drops_the_oldest_silent_connection(rig, monkeypatch):
    target = await rig.replica(says("hello"))
    monkeypatch.setattr(relay_server, "MAX_UNVERIFIED", 1)
    monkeypatch.setattr(relay_server, "GREETING_SECONDS", 600)
    silent, silent_writer = await asyncio.open_connection(target.host, target.port)
    reader, writer = await asyncio.open_connection(target.host, target.port)
    rig.stack.callback(silent_writer.close)
    rig.stack.callback(writer.close)
    greeting = wire.greeting(target.key, wire.Order.WATCH)
    writer.write(greeting[:5])
    with suppress(ConnectionResetError):
        assert await silent.read() == b""
    writer.write(greeting[5:])
    assert (await reader.readexactly(wire.GREETING_BYTES))[: wire.HALF] == target.key[wire.HALF :]


async def test_a_relay_without_a_ready_program_exits_when_its_directory_is_gone(tmp_path, monkeypatch):
    monkeypatch.setattr(relay_server, "HEARTBEAT_SECONDS", 0.01)
    listener, key = socket.create_server(("127.0.0.1", 0)), os.urandom(32)
    address = listener.getsockname()
    place = {"addresses": [], "port": 0, "check": "", "directory": str(tmp_path)}
    running = asyncio.create_task(relay_server.Relay({"listener": listener.detach(), "key": key.hex(), **place}).run())
    assert await asyncio.to_thread(wire.ask, address, key, wire.Order.PAUSE, 30) is wire.State.IDLE
    tmp_path.rmdir()
    await until(running.done)
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection(*address)
