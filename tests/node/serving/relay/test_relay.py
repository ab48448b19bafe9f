"""A relay's checks, greetings and endings, seen from a caller and from a program without an ingress."""

import asyncio
import os
import socket
from contextlib import AsyncExitStack, suppress
from unittest.mock import Mock

import pytest

from orch.node.serving.relay import pipe, program, server, wire
from orch.node.serving.relay.wire import Order, State
from tests.support.cases import cases
from tests.support.cluster import until

OK = b"HTTP/1.1 200 OK\r\n\r\n"


def redirect(location):
    return b"HTTP/1.1 307 Moved\r\nLocation: %b\r\n\r\n" % location


class Replica:
    """A relay, and a program that gives its checks the `responses` in turn, and then `OK`."""

    def __init__(self, stack, directory):
        self.stack, self.directory, self.key, self.responses, self.paths = stack, directory, os.urandom(32), [], []

    async def listen(self, port=0):
        self.program = await asyncio.start_server(self._respond, "127.0.0.1", port)
        self.stack.callback(self.program.close)
        self.port = self.program.sockets[0].getsockname()[1]

    async def _respond(self, reader, writer):
        with suppress(OSError, EOFError):
            self.paths.append((await reader.readuntil(b"\r\n\r\n")).split()[1].decode())
            writer.write(self.responses.pop(0) if self.responses else OK)
        writer.close()

    async def start(self):
        await self.listen()
        listener = socket.create_server(("127.0.0.1", 0))
        self.address = listener.getsockname()
        place = {"addresses": ["127.0.0.1"], "port": self.port, "check": "/ready", "directory": str(self.directory)}
        self.relay = server.Relay({"listener": listener.detach(), "key": self.key.hex(), **place})
        self.running = asyncio.create_task(self.relay.run())
        self.stack.push_async_callback(asyncio.wait, [self.running])
        self.stack.callback(self.running.cancel)
        await self.order(Order.PAUSE)

    async def send(self, data):
        reader, writer = await asyncio.open_connection(*self.address)
        self.stack.callback(writer.close)
        writer.write(data)
        return reader

    async def order(self, order):
        """The relay's state, and the connection's reader."""
        reader = await self.send(wire.greeting(self.key, order))
        return wire.state_in(await reader.readexactly(wire.GREETING_BYTES), self.key), reader

    async def open(self):
        """Returns the reader of a watcher, once the program is ready."""
        _, watcher = await self.order(Order.WATCH)
        await self.order(Order.OPEN)
        await watcher.readuntil(bytes([State.READY]))
        return watcher


@pytest.fixture
async def replica(tmp_path):
    async with AsyncExitStack() as stack:
        made = Replica(stack, tmp_path)
        await made.start()
        yield made


async def rest_of(reader):
    with suppress(ConnectionResetError):
        return await reader.read()
    return b""


@cases(
    "responses, paths",
    a_close_without_a_response=([b""], ["/ready"] * 2),
    an_endless_head=([b"x" * 100_000], ["/ready"] * 2),
    a_client_error=([b"HTTP/1.1 404 No\r\n\r\n"], ["/ready"] * 2),
    a_redirect_within_the_program=([redirect(b"http://localhost/ready/")], ["/ready", "/ready/"]),
    a_redirect_to_another_site=([redirect(b"//login.example/")], ["/ready"]),
    a_loop_of_redirects=([redirect(b"/loop")] * 5, ["/ready", *["/loop"] * 4, "/ready"]),
)
async def test_the_checks_until_a_program_is_ready_after(replica, responses, paths):
    replica.responses += responses
    await replica.open()
    assert replica.paths == paths


async def test_a_paused_relay_connects_nobody_and_needs_a_new_check(replica):
    watcher = await replica.open()
    await replica.order(Order.PAUSE)
    assert await watcher.readuntil(bytes([State.IDLE]))
    state, reader = await replica.order(Order.CONNECT)
    assert (state, await rest_of(reader), replica.paths) == (State.BUSY, b"", ["/ready"])
    assert (await replica.order(Order.OPEN))[0] is not State.READY


async def test_a_program_that_refuses_a_connection_is_not_ready_until_it_listens_again(replica):
    watcher = await replica.open()
    replica.program.close()
    assert (await replica.order(Order.CONNECT))[0] is State.BUSY
    assert (await replica.order(Order.WATCH))[0] is not State.READY
    await replica.listen(replica.port)
    await until(lambda: len(replica.paths) == 2)
    assert await watcher.readuntil(bytes([State.READY]))


@cases("is_paused", ready=False, paused_meanwhile=True)
async def test_a_full_backlog_is_retried_while_the_program_is_ready(replica, monkeypatch, is_paused):
    connect, attempts = program._connect, []

    async def connect_at_the_third_attempt(connection, address):
        attempts.append(address)
        if is_paused:
            replica.relay._program.pause()
        if len(attempts) < 3:
            raise TimeoutError
        await connect(connection, address)

    await replica.open()
    monkeypatch.setattr(program, "_connect", connect_at_the_third_attempt)
    state, _ = await replica.order(Order.CONNECT)
    assert (state, len(attempts)) == ((State.BUSY, 1) if is_paused else (State.READY, 3))


async def test_a_program_is_found_at_a_later_address_which_is_then_tried_first(replica, monkeypatch):
    connect, tried = program._connect, []

    async def connect_only_to_the_program(connection, address):
        tried.append(address[0])
        if address[0] != "127.0.0.1":
            raise ConnectionRefusedError
        await connect(connection, address)

    monkeypatch.setattr(program, "_connect", connect_only_to_the_program)
    is_ready = asyncio.Event()
    checked = program.Program(["127.0.0.2", "127.0.0.1"], replica.port, "/ready", is_ready.set)
    replica.stack.callback(checked.pause)
    checked.open()
    await is_ready.wait()
    (await checked.connect()).close()
    assert tried == ["127.0.0.2", "127.0.0.1", "127.0.0.1"]


@cases("ending", surplus_bytes=bytes([Order.WATCH, 0]), unknown_order=bytes([99]))
async def test_an_invalid_greeting_gets_no_response(replica, ending):
    reader = await replica.send(replica.key[: wire.HALF] + ending)
    with suppress(ConnectionResetError):
        assert await reader.read(1) == b""


async def test_only_a_connection_without_the_key_has_a_deadline_and_gives_way(replica, monkeypatch):
    _, watcher = await replica.order(Order.WATCH)
    loop = asyncio.get_running_loop()
    silent = await replica.send(b"")
    await until(lambda: len(replica.relay.unverified) == 1)
    monkeypatch.setattr(loop, "time", lambda real=loop.time: real() + server.GREETING_SECONDS)
    assert await rest_of(silent) == b""
    await replica.order(Order.OPEN)
    assert await watcher.readuntil(bytes([State.READY]))


async def test_a_ready_program_keeps_its_relay_without_its_directory(replica, monkeypatch):
    monkeypatch.setattr(server, "HEARTBEAT_SECONDS", 0.001)
    relay, heartbeats = Replica(replica.stack, replica.directory), 5
    await relay.start()
    watcher = await relay.open()
    replica.directory.rmdir()
    assert await watcher.readexactly(heartbeats) == bytes([State.READY] * heartbeats)
    assert not relay.running.done()


async def test_a_request_that_the_relays_end_cuts_does_not_end_in_order(replica):
    await replica.open()
    _, reader = await replica.order(Order.CONNECT)
    await replica.order(Order.QUIT)
    with pytest.raises(ConnectionResetError):
        await reader.read()


async def test_a_programs_reset_does_not_overtake_its_response(monkeypatch):
    monkeypatch.setattr(pipe, "RESET_DELAY", 0)
    unsent, steps = [0, 1, 1], []
    own, program_side = socket.socketpair()
    with own, program_side, socket.socket() as callers_socket:
        caller = Mock(is_closing=lambda: False, get_write_buffer_size=unsent.pop, write=steps.append)
        caller.get_extra_info = lambda _: callers_socket
        caller.abort = lambda: steps.append(("reset", len(unsent)))
        response = pipe.ResponsePipe(caller)
        response.connection_made(Mock(get_extra_info=lambda _: own))
        program_side.sendall(b"unread response")
        program_side.shutdown(socket.SHUT_WR)
        response.connection_lost(ConnectionResetError())
        await until(lambda: ("reset", len(unsent)) in steps)
    assert steps == [b"unread response", ("reset", 0)]
