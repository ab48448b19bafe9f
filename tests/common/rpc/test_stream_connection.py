"""The connection of a stream, and the ticket that admits it, on a real chunk port."""

import asyncio
import os
import random
import socket
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from orch.common.rpc import stream_connection, stream_tickets
from orch.common.rpc.stream_connection import DATA, END, HEADER
from orch.common.rpc.stream_tickets import Dialer
from orch.common.rpc.streams import batches_of
from orch.common.run_data import wire
from orch.model.errors import DriverError, Unavailable
from orch.server.run_data.gateway import Gateway
from tests.support.cases import cases
from tests.support.cluster import until
from tests.support.ports import free_port
from tests.support.wait import TIMEOUT


@pytest.fixture
async def port():
    """`connect` returns the node's and the server's end."""
    gateway, dialer, ends = Gateway(None, None, None, 0), Dialer(), []

    async def connect():
        ticket, arrival = gateway.stream_tickets.issue()
        ends.extend([await dialer.connect(ticket), await arrival.accept(TIMEOUT)])
        return ends[-2:]

    yield SimpleNamespace(issue=gateway.stream_tickets.issue, dialer=dialer, connect=connect)
    gateway.close()
    for end in ends:
        end._transport.abort()
    await asyncio.sleep(0)


@pytest.fixture
def fast_heartbeats(monkeypatch):
    monkeypatch.setattr(stream_connection, "HEARTBEAT_SECONDS", 0.005)
    monkeypatch.setattr(stream_connection, "MISSED_HEARTBEATS", 20)


async def read_all(stream):
    return [part async for batch in batches_of(stream) for part in batch]


async def fill(writer, reader):
    """Write to a reader that does not read. Returns the blocked task."""

    async def write():
        for _ in range(1000):
            await writer.write([bytes(1 << 20)])

    writing = asyncio.create_task(write())
    await until(lambda: not reader._transport.is_reading() and not writer._writable.is_set())
    return writing


async def test_parts_arrive_whole_and_each_direction_ends_by_itself(port):
    node, server = await port.connect()
    parts = [b"a", os.urandom(3 << 20), b"z"]
    await server.write_eof()
    assert await read_all(node) == []
    reading = asyncio.create_task(read_all(server))
    await node.write([b"", *parts])
    await node.write_eof()
    node.finish()
    node.close()
    assert await reading == parts
    await until(lambda: node._transport.is_closing() and server._transport.is_closing())
    assert not server._broken.is_set()


async def test_an_error_comes_after_the_data_although_input_is_unread(port):
    node, server = await port.connect()
    writing = await fill(server, node)
    await node.write([b"begun"])
    node.finish(DriverError("the task ended"))
    assert await server.read() == [b"begun"]
    with pytest.raises(DriverError, match=r"^the task ended$"):
        await server.read()
    writing.cancel()


@cases("has_written_eof", in_the_middle=False, after_a_half_close=True)
@cases("leave", by_a_close=lambda end: end.close(), by_its_exit=lambda end: end._transport.close())
async def test_an_end_that_leaves_breaks_the_stream(port, leave, has_written_eof):
    node, server = await port.connect()
    if has_written_eof:
        await server.write_eof()
    leave(server)
    with pytest.raises(Unavailable, match="the connection to the server was lost"):
        await node.watch()


async def test_a_slow_reader_outlasts_the_heartbeats_and_notices_a_writer_that_leaves(port, fast_heartbeats):
    node, server = await port.connect()
    writing = await fill(server, node)
    for _ in range(2 * stream_connection.MISSED_HEARTBEATS):
        timer = node._timer
        await until(lambda timer=timer: node._timer is not timer)
    assert not (writing.done() or node._broken.is_set() or server._broken.is_set())
    assert node._unread_bytes + server._transport.get_write_buffer_size() < 4 << 20
    writing.cancel()
    server.close()
    with pytest.raises(Unavailable):
        await node.watch()


async def test_an_end_without_heartbeats_is_given_up(port, fast_heartbeats):
    node, server = await port.connect()
    node._timer.cancel()
    with pytest.raises(Unavailable, match="the node was lost: its heartbeats have stopped"):
        await server.read()


@pytest.mark.parametrize("seed", range(12))
async def test_damaged_frames_are_never_data_or_an_end(port, seed):
    node, server = await port.connect()
    chance = random.Random(seed)
    frames = bytearray()
    for kind, content in ((DATA, b"data"), (END, b"")):
        encrypted = node._cipher.encrypt(content, kind)
        frames += HEADER.pack(len(encrypted), kind) + encrypted
    frames[seed if seed < HEADER.size else chance.randrange(len(frames))] ^= 1 << chance.randrange(8)
    for byte in frames:
        server.data_received(bytes([byte]))
    node.close()
    with pytest.raises(Unavailable):
        while True:
            assert await server.read() == [b"data"]


async def test_a_ticket_admits_one_connection_in_time_and_needs_its_secret(port, monkeypatch):
    ticket, arrival = port.issue()
    arrival.cancel()
    node = await port.dialer.connect(ticket)
    with pytest.raises(Unavailable):
        await node.read()
    assert await port.dialer.connect(ticket) is None
    with monkeypatch.context() as patch:
        patch.setattr(stream_tickets, "TICKET_SECONDS", -1)
        assert await port.dialer.connect(port.issue()[0]) is None
    assert all(await port.connect())
    ticket, arrival = port.issue()
    arrival.cancel()
    assert await port.dialer.connect(replace(ticket, secret=bytes(32))) is None


async def test_no_stream_waits_for_an_unreachable_port_until_a_probe_has_reached_it(port, monkeypatch, caplog):
    monkeypatch.setattr(wire, "UNREACHABLE_SECONDS", 0)
    ticket = replace(port.issue()[0], port=free_port())
    assert [await port.dialer.connect(ticket) for _ in range(2)] == [None, None]
    assert caplog.text.count("streams take a slower path") == 1
    with socket.create_server(("127.0.0.1", ticket.port)):
        assert await port.dialer.connect(ticket) is None
        await until(lambda: not port.dialer._probe_at)
