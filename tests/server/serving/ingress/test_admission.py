"""Who may call, which replica gets the request, who waits, and who is refused."""

import asyncio
import json
import os

import aiohttp
import pytest
from aiohttp import web
from msgspec.structs import replace

from orch.model.serving.routes import Target
from orch.node.serving.relay.wire import Order, State
from orch.server.serving.ingress.forwarding import Exchange
from tests.server.serving.ingress.replicas import HEAD, Held, says
from tests.support.cluster import until


async def test_a_token_calls_only_its_endpoint_and_its_revocation_ends_its_streams(rig):
    endpoint = await rig.serve(Held())
    other = rig.route(path="/team/other", tokens=("another",))
    assert await rig.text("/team/other/") == await rig.text("/team/unknown/")
    assert (await rig.text("/team/other/"))[0] == (await rig.text(headers={"Authorization": ""}))[0] == 401
    assert (other.take_load(), rig.front.has_news.is_set()) == (None, False)
    async with rig.client.get("/team/chat/") as response:
        rig.route(*endpoint.replicas, tokens=())
        with pytest.raises(aiohttp.ClientError):
            await response.read()
    assert (await rig.text())[0] == 401


async def test_a_relay_serves_nobody_without_its_key(rig):
    target = await rig.replica(says("secret"))
    for order in Order:
        with pytest.raises(ConnectionError):
            await rig.order(replace(target, key=os.urandom(16) + target.key[16:]), order)
    rig.route(target)
    assert await rig.text() == (200, "secret")


async def test_a_program_that_has_taken_a_relays_port_gets_no_request(rig):
    received = []

    async def other(reader, writer):
        writer.write((await reader.readexactly(17))[:16] + bytes([State.READY]))
        received.append(await reader.read())
        writer.close()

    async with await asyncio.start_server(other, "127.0.0.1") as server:
        endpoint = rig.route(target := Target(*server.sockets[0].getsockname(), os.urandom(32)), wait_seconds=0.1)
        await until(lambda: received)
        endpoint.replicas[target].is_ready = True
        assert (await rig.text())[0] == 503
        rig.route()
    assert set(received) == {b""}


async def test_the_replica_with_the_fewest_open_requests_gets_the_next(rig):
    await rig.serve(Held(), says("free"))
    async with rig.client.get("/team/chat/"):
        assert [await rig.text() for _ in range(5)] == [(200, "free")] * 5


async def test_requests_wait_in_a_bounded_queue_until_the_check_passes(rig):
    paths, is_loaded = [], False

    async def program(request):
        paths.append(request.path)
        return web.Response(status=200 if is_loaded else 503, text="answer")

    endpoint = rig.route(max_queue=3)
    waiting = [asyncio.create_task(rig.text()) for _ in range(3)]
    await until(lambda: len(endpoint.calls) == 3)
    assert rig.front.has_news.is_set()
    async with rig.client.get("/team/chat/") as response:
        assert (response.status, response.headers["Retry-After"]) == (503, "2")
    waiting.pop().cancel()
    await until(lambda: endpoint.take_load().waiting == 2)
    rig.route(await rig.replica(program, check="/health"))
    await until(lambda: len(paths) > 3)
    assert set(paths) == {"/health"}
    is_loaded = True
    assert await asyncio.gather(*waiting) == [(200, "answer")] * 2
    assert paths.count("/") == 2


async def test_a_burst_waits_for_the_replicas_that_it_starts(rig):
    limits = {"concurrency": 1, "max_replicas": 3}
    endpoint = await rig.serve(held := Held(), **limits)
    burst = asyncio.gather(*(rig.text() for _ in range(6)))
    await until(lambda: len(endpoint.calls) == 6)
    rig.route(*endpoint.replicas, await rig.replica(says("new")), **limits)
    await until(lambda: len(endpoint.calls) == 1)
    held.release.set()
    assert (await burst).count((200, "new")) == 5


@pytest.mark.parametrize(("most", "seconds", "passed"), [(1, 60, 6), (3, 0.05, 6), (3, 60, 4)])
async def test_a_ready_endpoint_rejects_nothing_for_its_concurrency(rig, monkeypatch, most, seconds, passed):
    monkeypatch.setattr("orch.core.serving.dispatch.GROWTH_SECONDS", seconds)
    await rig.serve(held := Held(), concurrency=1, max_replicas=most, max_queue=2)
    burst = asyncio.gather(*(rig.text() for _ in range(6)))
    await until(lambda: held.open == passed)
    held.release.set()
    assert await burst == [(200, "first\nlast\n")] * 6


async def test_a_redirect_to_a_failing_check_does_not_pass(rig):
    paths = []

    async def program(request):
        paths.append(request.path)
        if request.path == "/health":
            return web.Response(status=307, headers={"Location": f"{request.url}/"})
        return web.Response(status=200 if len(paths) > 4 else 503)

    rig.route(await rig.replica(program, check="/health"))
    assert (await rig.text())[0] == 200


async def test_without_a_check_an_open_port_is_not_ready_before_its_first_response(rig):
    rig.is_loaded.clear()
    rig.route(target := await rig.replica(says("loaded")))
    await until(lambda: rig.probes)
    assert await rig.order(target, Order.OPEN) is State.IDLE
    rig.is_loaded.set()
    assert await rig.text() == (200, "loaded")


async def test_a_stop_answers_the_waiting_requests(rig):
    endpoint = rig.route()
    waiting = asyncio.create_task(rig.text())
    await until(lambda: endpoint.calls)
    rig.route(is_stopped=True)
    assert json.loads((await waiting)[1])["error"]["message"] == "the endpoint is stopped"


async def test_a_paused_replica_finishes_its_stream_and_gets_no_new_request(rig):
    endpoint = await rig.serve(held := Held(), says("other"))
    target = next(iter(endpoint.replicas))
    async with rig.client.get("/team/chat/") as response:
        assert await rig.order(target, Order.PAUSE) is State.BUSY
        assert set(await asyncio.gather(*(rig.text() for _ in range(6)))) == {(200, "other")}
        held.release.set()
        assert await response.read() == b"first\nlast\n"
    async with asyncio.timeout(30):
        while await rig.order(target, Order.PAUSE) is not State.IDLE:
            await asyncio.sleep(0.05)


@pytest.mark.parametrize(
    ("rest", "status", "words"),
    [
        ("Content-Length: 101\r\n\r\n", 413, "max_request_size"),
        ("Transfer-Encoding: chunked\r\n\r\n70\r\n" + "x" * 0x70 + "\r\n", 413, "max_request_size"),
        ("Content-Length: 50\r\n\r\nhalf", 408, "has paused"),
        ("X-Slow: ", 408, "headers did not arrive"),
    ],
)
async def test_slow_and_oversized_requests_are_told_why(rig, monkeypatch, rest, status, words):
    monkeypatch.setattr("orch.server.serving.ingress.uploads.BODY_SECONDS", 0.05)
    monkeypatch.setattr("orch.server.serving.ingress.connections.HEAD_SECONDS", 0.05 if "Slow" in rest else 60)
    await rig.serve(says("whole"), max_request_bytes=100)
    reader, _ = await rig.raw(f"POST /team/chat/ HTTP/1.1\r\n{HEAD}{rest}")
    response = asyncio.create_task(reader.readuntil(b"}\n"))
    await until(lambda: rig.front.connections.sweep() or response.done())
    assert int(response.result().split()[1]) == status
    assert words.encode() in response.result()


async def test_silent_connections_give_way_to_a_request(rig, monkeypatch):
    monkeypatch.setattr("orch.server.serving.ingress.connections.MAX_IDLE", 5)
    await rig.serve(says("fine"))
    silent = [await rig.raw("") for _ in range(10)]
    assert await rig.text() == (200, "fine")
    assert await silent[0][0].read() == b""


async def test_a_flood_takes_neither_all_seats_nor_another_endpoints_turn(rig, monkeypatch):
    rig.front.seats.total = 400
    order, send = [], Exchange.send
    monkeypatch.setattr(Exchange, "send", lambda self, replica: order.append(replica) or send(self, replica))
    await rig.serve(held := Held())
    (other,) = (await rig.serve(says("fine"), path="/team/other")).replicas.values()
    *flood, (reader, writer) = [await rig.raw("") for _ in range(251)]
    await until(lambda: len(rig.front.connections.idle) == 251)
    for _, one in flood:
        one.write(f"GET /team/chat/ HTTP/1.1\r\n{HEAD}\r\n".encode())
    writer.write(f"GET /team/other/ HTTP/1.1\r\n{HEAD}\r\n".encode())
    await reader.readuntil(b"fine")
    assert order.index(other) < 50
    statuses = [int((await one.readline()).split()[1]) for one, _ in flood]
    assert (statuses.count(200), statuses.count(503), held.open) == (200, 50, 200)


@pytest.mark.parametrize(("header", "seats"), [("Content-Length: 9", 1), ("Transfer-Encoding: chunked", 8)])
async def test_a_waiting_upload_holds_its_seats(rig, header, seats):
    endpoint = rig.route()
    await rig.raw(f"POST /team/chat/ HTTP/1.1\r\n{HEAD}{header}\r\n\r\n")
    await until(lambda: endpoint.dispatcher.waiting)
    assert rig.front.seats.taken == seats
