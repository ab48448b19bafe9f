"""The table of open streams, with messages as the carrier."""

import asyncio
import socket

import pytest

from orch.common.rpc import streams
from orch.common.rpc.streams import Parts, SocketStream, Streams
from orch.model.errors import NotFound
from orch.model.tenants.shares import OverShare, Owner, Pool
from tests.support.cluster import until


@pytest.fixture
async def table():
    """A table with two slots. `open_for` returns a stream's ID, and the socket at its other end."""
    table, sockets = Streams(Pool.STREAMS, 2), []

    async def open_for(namespace="a", tell=lambda _: None):
        near, far = socket.socketpair()
        sockets.extend((near, far))
        far.setblocking(False)

        async def make():
            return SocketStream(*await asyncio.open_connection(sock=near), "the test")

        return await table.open(make, Owner(namespace), tell), far

    table.open_for = open_for
    yield table
    table.close_all()
    await asyncio.sleep(0)
    for end in sockets:
        end.close()


async def test_a_read_that_times_out_loses_nothing(table):
    stream_id, far = await table.open_for()
    assert await table.read(stream_id, 0) == Parts()
    far.send(b"late")
    far.close()
    assert await table.read(stream_id) == Parts(parts=(b"late",))
    assert await table.read(stream_id) == Parts(is_over=True)


async def test_writes_that_time_out_arrive_in_order(table, monkeypatch):
    stream_id, far = await table.open_for()
    monkeypatch.setattr(streams, "WAIT_SECONDS", 0.001)
    assert [await table.write(stream_id, data) for data in (bytes(4 << 20), b"last", b"", None)] == [False] * 4
    received = bytearray()
    while data := await asyncio.get_running_loop().sock_recv(far, 1 << 20):
        received += data
    assert received == bytes(4 << 20) + b"last"


async def test_a_stream_without_messages_is_closed(table, monkeypatch):
    monkeypatch.setattr(streams, "IDLE_SECONDS", 0.01)
    stream_id, _ = await table.open_for()
    await until(lambda: not table)
    with pytest.raises(NotFound, match="is closed"):
        await table.read(stream_id)


async def test_a_stream_that_fails_to_open_takes_no_slot(table):
    async def broken():
        raise NotFound("no such file")

    for _ in range(3):
        with pytest.raises(NotFound, match="no such file"):
            await table.open(broken, Owner())
    assert not table


async def test_the_reader_of_a_stream_that_gives_way_gets_the_reason(table):
    told = []
    await table.open_for()
    newest, _ = await table.open_for(tell=told.append)
    reading = asyncio.create_task(table.read(newest), eager_start=True)
    await table.open_for("b")
    with pytest.raises(OverShare) as raised:
        await reading
    assert told == [raised.value]
