"""Between an ingress and a relay on another host, for which a second loopback address stands."""

import asyncio
import os
from contextlib import closing, suppress

import pytest
from aiohttp import web
from msgspec.structs import replace

from orch.node.serving.relay.wire import HALF, Order, State
from orch.server.serving.ingress import relays
from orch.server.serving.ingress.relays import NotSent, Replica
from tests.server.serving.ingress.replicas import HEAD, says, serve_raw
from tests.support.cases import cases
from tests.support.cluster import until

OTHER_HOST = "127.0.0.2"


async def tapped(rig, target, host):
    """The target behind a proxy, the bytes that have passed the proxy, and the proxy's connections to ingresses."""
    seen, callers = bytearray(), []

    async def copy(reader, writer):
        with closing(writer), suppress(OSError):
            while data := await reader.read(1 << 16):
                seen.extend(data)
                writer.write(data)

    async def handle(reader, writer):
        callers.append(writer)
        relay_reader, relay_writer = await asyncio.open_connection(target.host, target.port)
        await asyncio.gather(copy(reader, relay_writer), copy(relay_reader, writer))

    proxy = await asyncio.start_server(handle, host)
    rig.stack.callback(proxy.close)
    return replace(target, host=host, port=proxy.sockets[0].getsockname()[1]), seen, callers


@cases(
    "host, has_tls, is_visible",
    another_host=(OTHER_HOST, True, False),
    the_same_host=("127.0.0.1", True, True),
    a_relay_of_0_6=(OTHER_HOST, False, True),
)
async def test_what_the_network_sees(rig, host, has_tls, is_visible):
    target, seen, _ = await tapped(rig, await rig.replica(says("a completion")), host)
    rig.route(replace(target, has_tls=has_tls))
    assert await rig.text(method="POST", data="a long prompt") == (200, "a completion")
    parts = (b"a long prompt", b"a completion", target.key[:HALF], target.key[HALF:])
    assert [part in seen for part in parts] == [is_visible] * 4


async def test_a_relay_with_another_key_gets_no_request(rig):
    rig.relay_host = OTHER_HOST
    replica = Replica(replace(await rig.replica(says("")), key=os.urandom(32)), lambda: None)
    rig.stack.push_async_callback(replica.close)
    with pytest.raises(NotSent):
        await replica.connect()


@cases("is_cut", by_the_program=False, on_the_network=True)
async def test_only_the_relay_can_end_a_response_without_a_length(rig, is_cut):
    may_end = asyncio.Event()
    rig.stack.callback(may_end.set)

    async def respond(_, writer):
        writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\npart")
        await may_end.wait()

    (direct,) = (await serve_raw(rig, respond)).route.targets
    target, _, callers = await tapped(rig, direct, OTHER_HOST)
    endpoint = rig.route(target)
    await until(lambda: endpoint.dispatcher.ready)
    reader, _ = await rig.raw(f"GET /team/chat/ HTTP/1.1\r\n{HEAD}Connection: close\r\n\r\n")
    await reader.readuntil(b"part\r\n")
    if is_cut:
        callers[-1].write_eof()
    else:
        may_end.set()
    assert await reader.read() == (b"" if is_cut else b"0\r\n\r\n")


async def behind_tap(rig, direct):
    """The replica, and the connections that reach its relay. The first of them is the watch."""
    target, _, callers = await tapped(rig, direct, OTHER_HOST)
    endpoint = rig.route(target)
    await until(lambda: endpoint.dispatcher.ready)
    (replica,) = endpoint.replicas.values()
    return replica, callers


async def call_and_leave(rig):
    return await rig.text(headers={"Connection": "close"})


@cases("keeps_alive", a_caller_that_says_close=False, a_caller_that_falls_idle=True)
async def test_callers_share_a_tls_session_but_no_connection_to_the_program(rig, monkeypatch, keeps_alive):
    monkeypatch.setattr(relays, "REUSE_SECONDS", 0.0)
    connections = []

    async def program(request):
        connections.append(request.transport)
        return web.Response(text=str(len(connections)))

    direct = await rig.replica(program)
    replica, callers = await behind_tap(rig, direct)
    for number in "123":
        assert await (rig.text() if keeps_alive else call_and_leave(rig)) == (200, number)
        await until(lambda: replica._spares and connections[-1].is_closing())
    assert (len(set(connections)), len(callers)) == (3, 2)
    assert await rig.order(direct, Order.PAUSE) is State.IDLE, "a spare session delays no drain"


async def test_a_request_that_meets_a_cut_spare_session_gets_a_new_one(rig):
    replica, callers = await behind_tap(rig, await rig.replica(says("fine")))
    await call_and_leave(rig)
    await until(lambda: replica._spares)
    callers[-1].transport.abort()
    link = await replica.connect()
    link.transport.close()
    assert len(callers) == 3


async def test_a_silent_spare_session_is_given_up(rig, monkeypatch):
    replica, callers = await behind_tap(rig, await rig.replica(says("fine")))
    await call_and_leave(rig)
    await until(lambda: replica._spares)
    monkeypatch.setattr(relays, "CONNECT_SECONDS", 0.5)
    callers[-1].transport.pause_reading()
    assert await call_and_leave(rig) == (200, "fine")
    callers[1].transport.resume_reading()


async def test_an_unused_session_is_closed(rig, monkeypatch):
    monkeypatch.setattr(relays, "SPARE_SECONDS", 0.05)
    replica, callers = await behind_tap(rig, await rig.replica(says("fine")))
    await call_and_leave(rig)
    await until(lambda: callers[-1].is_closing())
    assert not replica._spares


@cases("then", surplus_bytes=b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nstale", a_close=b"")
async def test_what_a_program_does_after_a_response_reaches_no_other_caller(rig, then):
    async def respond(_, writer):
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nfine")
        for _ in range(next(delays)):
            await asyncio.sleep(0)
        writer.write(then)

    delays = iter(range(20))
    await serve_raw(rig, respond)
    assert [await call_and_leave(rig) for _ in range(20)] == [(200, "fine")] * 20
