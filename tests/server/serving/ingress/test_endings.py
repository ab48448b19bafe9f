"""How an exchange, a connection and a relay end when one side misbehaves or goes quiet."""

import asyncio
import os
import socket
import time
from contextlib import suppress
from unittest.mock import Mock

import pytest
from aiohttp import web

from orch.model.serving.routes import Target
from orch.node.serving.relay import server as relay_server
from orch.node.serving.relay import wire
from orch.node.serving.relay.pipe import has_hung_up
from orch.server.serving.ingress import connections, relays, websockets
from orch.server.serving.ingress.forwarding import Exchange
from tests.server.serving.ingress.replicas import HEAD, Held, says, serve_raw
from tests.support.cases import cases
from tests.support.cluster import until

GET = f"GET /team/chat/ HTTP/1.1\r\n{HEAD}\r\n"
UPGRADE = f"GET /team/chat/ HTTP/1.1\r\n{HEAD}Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n"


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


# --- bodies ----------------------------------------------------------------------------------------------------------

CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"


@cases("ending, errors", whole=(b"0\r\n\r\n", 0), cut=(b"", 1))
async def test_a_close_that_arrives_before_all_chunks_are_passed_on_loses_no_chunk(rig, monkeypatch, ending, errors):
    received = Exchange.data_received

    def close_during_a_backlog(exchange, data):
        received(exchange, data)
        if exchange._response.has_more and data.endswith(b"z\r\n" + ending):
            exchange._program.abort()

    monkeypatch.setattr(Exchange, "data_received", close_during_a_backlog)
    endpoint = await serve_raw(rig, sends(CHUNKED + b"1\r\nz\r\n" * 1000 + ending))
    reader, _ = await rig.raw(GET.replace("\r\n\r\n", "\r\nConnection: close\r\n\r\n"))
    response = await reader.read()
    assert (response.count(b"z"), response.endswith(b"0\r\n\r\n")) == (1000, bool(ending))
    await until(lambda: not endpoint.calls)
    assert endpoint.take_load().errors == errors


async def test_the_bytes_before_the_cut_of_a_counted_body_arrive(rig):
    await serve_raw(rig, sends(response := b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf"))
    reader, _ = await rig.raw(GET)
    assert await reader.read() == response


async def test_a_body_that_fails_after_the_response_has_begun_cuts_the_connection(rig):
    async def respond(reader, writer):
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 900\r\n\r\nhalf")
        await reader.read()

    await serve_raw(rig, respond)
    reader, writer = await rig.raw(f"POST /team/chat/ HTTP/1.1\r\n{HEAD}Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n")
    await reader.readuntil(b"half")
    writer.write(b"zz\r\n")
    with pytest.raises(ConnectionResetError):
        await reader.read()


@cases("method, length", post=("POST", "0"), put=("PUT", "0"), patch=("PATCH", "0"), get=("GET", "none"))
async def test_the_length_of_a_request_without_a_body(rig, method, length):
    async def program(request):
        return web.Response(text=f"<{request.headers.get('Content-Length', 'none')}>")

    await rig.serve(program)
    reader, _ = await rig.raw(GET.replace("GET", method))
    assert (await reader.readuntil(b">")).endswith(f"<{length}>".encode())


# --- connections -----------------------------------------------------------------------------------------------------


@cases(
    "head, is_retiring",
    response_of_a_retiring_ingress=(GET, True),
    rejection_of_a_retiring_ingress=(GET.replace("chat", "unknown"), True),
    response_before_the_end_of_the_body=(GET.replace("\r\n\r\n", "\r\nContent-Length: 9\r\n\r\n"), False),
)
async def test_a_connection_closes_after_the(rig, head, is_retiring):
    await serve_raw(rig, sends(b"HTTP/1.1 204 \r\n\r\n"))
    rig.front.is_retiring = is_retiring
    reader, _ = await rig.raw(head)
    assert b"Connection: close" in await reader.readuntil(b"\r\n\r\n")


@cases(
    "header, reuse_seconds, caller_leaves",
    the_program_wants_that=(b"Connection: close\r\n", 600, False),
    no_request_follows=(b"", 0.001, False),
    its_caller_leaves=(b"", 600, True),
)
async def test_a_connection_to_a_program_closes_if(rig, monkeypatch, header, reuse_seconds, caller_leaves):
    monkeypatch.setattr(relays, "REUSE_SECONDS", reuse_seconds)
    is_closed = asyncio.Event()

    async def respond(reader, writer):
        writer.write(b"HTTP/1.1 204 \r\n%b\r\n" % header)
        await reader.read()
        is_closed.set()

    await serve_raw(rig, respond)
    reader, writer = await rig.raw(GET)
    assert b" 204 " in await reader.readuntil(b"\r\n\r\n")
    if caller_leaves:
        writer.close()
    await until(is_closed.is_set)


async def test_a_link_that_outlasts_its_caller_is_not_kept():
    links, link = relays.KeptLinks(), relays.Link(Mock(), time.monotonic())
    links.close()
    links.keep(replica := Mock(), link)
    replica.release.assert_called_once_with(link)
    assert links.take(replica) is None


async def test_a_connection_with_a_request_is_not_idle(rig):
    await rig.serve(held := Held())
    await rig.raw(GET)
    await until(lambda: held.open)
    (connection,) = rig.front.connections.by_transport.values()
    connection.pause_writing()
    connection.resume_writing()
    connection.check(time.monotonic() + 2 * connections.IDLE_SECONDS)
    assert (connection.wire.is_closing(), rig.front.connections.idle) == (False, {})


async def test_a_finished_connection_whose_caller_does_not_read_is_cut(rig):
    await rig.raw("")
    await until(lambda: rig.front.connections.idle)
    (connection,) = rig.front.connections.idle
    connection.cut = Mock()
    connection.finish()
    connection.check(time.monotonic() + connections.UNREAD_SECONDS + 1)
    assert connection.cut.called


async def test_a_silent_relay_gets_no_request(rig, monkeypatch):
    key, is_closed = os.urandom(32), asyncio.Event()

    async def say_ready_once(reader, writer):
        if not is_closed.is_set():
            writer.write(key[wire.HALF :] + bytes([wire.State.READY]))
        with suppress(OSError):
            await reader.read()
        is_closed.set()
        writer.close()

    relay = await asyncio.start_server(say_ready_once, "127.0.0.1")
    rig.stack.callback(relay.close)
    endpoint, loop = rig.route(Target(*relay.sockets[0].getsockname(), key)), asyncio.get_running_loop()
    await until(lambda: endpoint.dispatcher.ready)
    monkeypatch.setattr(loop, "time", lambda real=loop.time: real() + relays.SILENT_SECONDS)
    await until(is_closed.is_set)
    assert not endpoint.dispatcher.ready
    rig.route()


# --- WebSockets ------------------------------------------------------------------------------------------------------

ACCEPTED, REJECTED = b"HTTP/1.1 101 Switching\r\n\r\n", b"HTTP/1.1 403 No\r\n\r\n"


@cases("head, is_websocket", request=(GET, False), websocket=(UPGRADE, True))
async def test_a_close_of_a_caller_that_is_not_read_ends_a_request_but_leaves_a_websockets_messages(
    rig, head, is_websocket
):
    async def respond(reader, writer):
        writer.write(ACCEPTED if is_websocket else CHUNKED)
        await reader.read()

    await serve_raw(rig, respond)
    reader, writer = await rig.raw(head)
    await reader.readuntil(b"\r\n\r\n")
    (connection,) = rig.front.connections.by_transport.values()
    connection.wire.pause_reading()
    writer.close()
    await until(lambda: has_hung_up(connection.wire, or_closed=True))
    connection.check(time.monotonic())
    assert connection.wire.is_closing() != is_websocket


async def test_a_rejected_handshake_has_a_deadline_and_passes_no_further_byte(rig, monkeypatch):
    monkeypatch.setattr(websockets, "REJECTED_SECONDS", 0.01)
    received = asyncio.Queue()

    async def respond(reader, writer):
        writer.write(REJECTED)
        received.put_nowait(await reader.read())

    await serve_raw(rig, respond)
    reader, _ = await rig.raw(UPGRADE + GET)
    assert ((await reader.read()).split()[1], await received.get()) == (b"403", b"")


async def test_an_accepted_websocket_has_no_deadline_and_keeps_the_bytes_that_came_with_its_head(rig, monkeypatch):
    monkeypatch.setattr(websockets, "REJECTED_SECONDS", 0)

    async def respond(reader, writer):
        writer.write(ACCEPTED + b"hello ")
        writer.write(await reader.read(100))

    await serve_raw(rig, respond)
    reader, writer = await rig.raw(UPGRADE)
    await reader.readuntil(b"hello ")
    writer.write(b"again")
    assert await reader.read() == b"again"


@cases(
    "pieces, heads",
    in_pieces=([b"HTTP/1.1 101 \r\n", b"\r\nmessage"], 1),
    unfinished=([b"HTTP/1.1 101 \r\n"], 0),
    endless=([b"x" * relays.MAX_HEADER_BYTES, b"x"], 1),
)
def test_the_wait_for_a_handshake(pieces, heads):
    found = []
    protocol = websockets._Head(found.append)
    for piece in pieces:
        protocol.data_received(piece)
    assert found == [b"".join(pieces)] * heads


@cases(
    "method, upgrade, has_body, expected",
    handshake=("GET", "WebSocket", False, True),
    other_protocol=("GET", "h2c", False, False),
    other_method=("POST", "websocket", False, False),
    with_a_body=("GET", "websocket", True, False),
)
def test_which_request_opens_a_websocket(method, upgrade, has_body, expected):
    assert websockets.is_websocket(Mock(method=method, headers={"Upgrade": upgrade}, body_exists=has_body)) == expected
