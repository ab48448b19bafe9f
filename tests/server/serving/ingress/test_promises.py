"""Sick replicas, callers that leave or flood, and responses that must arrive as they were sent."""

import asyncio
import socket
import threading
from contextlib import suppress

import pytest
from aiohttp import web

from orch.node.serving.relay.pipe import reset
from orch.node.serving.relay.wire import HALF, Order, State, greeting
from orch.server.api.connections.framing import MAX_HEAD
from tests.server.serving.ingress.replicas import HEAD, says
from tests.support.cluster import until

GET = f"GET /team/chat/ HTTP/1.1\r\n{HEAD}"
POST = f"POST /team/chat/ HTTP/1.1\r\n{HEAD}"


def sends(data, end=None):
    """A program that responds with these bytes, and ends its connection with `end`."""

    async def program(request):
        request.transport.write(data)
        if end is not None:
            end(request.transport)
        await asyncio.Event().wait()

    return program


class OneThread:
    """A program that serves one connection at a time, and lists the methods. An empty connection has the method "".

    While `is_running` is clear, only the kernel accepts connections, as for a frozen process.
    """

    def __init__(self, *, closes_empty=True):
        self.methods, self.is_running = [], threading.Event()
        self.is_running.set()
        self._closes_empty, self._left_open, self._is_closed = closes_empty, [], False
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        self._thread = threading.Thread(target=self._serve)
        self._thread.start()

    def _serve(self):
        while not self._is_closed:
            connection = self._listener.accept()[0]
            self.is_running.wait()
            self._respond(connection)

    def _respond(self, connection):
        with suppress(ConnectionError):
            self.methods.append(connection.recv(1 << 16).partition(b" ")[0].decode())
            if self.methods[-1]:
                connection.sendall(b"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nhi")
        if self.methods[-1] or self._closes_empty:
            connection.close()
        else:
            self._left_open.append(connection)

    def close(self):
        self._is_closed = True
        self.is_running.set()
        socket.create_connection(("127.0.0.1", self.port)).close()
        self._thread.join()
        for connection in (self._listener, *self._left_open):
            connection.close()


@pytest.fixture
def quick_checks(monkeypatch):
    monkeypatch.setattr("orch.core.serving.health.CHECK_INTERVAL", 0.02)
    monkeypatch.setattr("orch.node.serving.relay.program.CHECK_INTERVAL", 0.02)
    monkeypatch.setattr("orch.node.serving.relay.server.HEARTBEAT_SECONDS", 0.05)


async def served(rig, program):
    rig.stack.push_async_callback(asyncio.to_thread, program.close)
    endpoint = rig.route(await rig.relay(program.port))
    await until(lambda: endpoint.dispatcher.ready)
    return endpoint


@pytest.mark.parametrize("has_request", [False, True])
async def test_a_frozen_program_gets_no_new_request_and_its_late_response_arrives(
    rig, quick_checks, monkeypatch, has_request
):
    endpoint = await served(rig, program := OneThread())
    await until(lambda: "" in program.methods)
    program.is_running.clear()
    calls = [asyncio.create_task(rig.text()) for _ in range(has_request)]
    await until(lambda: sum(replica.open for replica in endpoint.replicas.values()) == len(calls))
    with monkeypatch.context() as impatient:
        impatient.setattr("orch.core.serving.health.SILENT_SECONDS", 0.3)
        await until(lambda: not endpoint.dispatcher.ready)
    program.is_running.set()
    assert await asyncio.gather(*calls) == [(200, "hi")] * has_request
    await until(lambda: endpoint.dispatcher.ready)


async def test_a_silent_program_without_a_check_counts_as_busy_so_its_node_does_not_restart_it(
    rig, quick_checks, monkeypatch
):
    endpoint = await served(rig, program := OneThread())
    await until(lambda: "" in program.methods)
    monkeypatch.setattr("orch.node.serving.relay.program.CHECK_TIMEOUT", 0.2)
    program.is_running.clear()
    await until(lambda: not endpoint.dispatcher.ready)
    (target,) = endpoint.replicas
    assert await rig.order(target, Order.OPEN) is State.BUSY
    assert await rig.order(target, Order.PAUSE) is State.IDLE, "a drain waits only for requests"


async def test_a_ready_program_without_a_check_sees_no_further_request(rig, quick_checks):
    await served(rig, program := OneThread())
    await until(lambda: len(program.methods) > 5)
    assert program.methods[:6] == ["OPTIONS", "", "", "", "", ""]


@pytest.mark.parametrize(
    ("options", "get", "is_ready"),
    [
        *((status, 200, False) for status in (500, 502, 503)),
        *((501, status, False) for status in (500, 503)),
        *((501, status, True) for status in (200, 404, 501, None)),
        (405, 503, False),
        (405, 405, True),
        (200, 500, False),
        (404, 500, True),
    ],
)
async def test_a_program_without_a_check_is_not_ready_while_it_gives_server_errors(rig, options, get, is_ready):
    statuses, probes = {b"OPTIONS": options, b"GET": get}, []

    async def respond(reader, writer):
        probes.append((await reader.read(1 << 16)).partition(b" ")[0])
        if status := statuses.get(probes[-1]):
            allowed = b"Allow: OPTIONS, GET\r\n" * (status == 200)  # as Flask answers for its handlers
            writer.write(b"HTTP/1.0 %d \r\n%b\r\n" % (status, allowed))
        writer.close()

    program = await asyncio.start_server(respond, "127.0.0.1")
    rig.stack.callback(program.close)
    endpoint = rig.route(await rig.relay(program.sockets[0].getsockname()[1]))
    await until(lambda: endpoint.dispatcher.ready or probes.count(b"OPTIONS") > 2)
    assert bool(endpoint.dispatcher.ready) == is_ready
    statuses[b"OPTIONS"] = 204
    await until(lambda: endpoint.dispatcher.ready)


async def test_a_program_that_leaves_empty_connections_open_stays_ready(rig, quick_checks, monkeypatch):
    monkeypatch.setattr("orch.node.serving.relay.program.CHECK_TIMEOUT", 0.2)
    await served(rig, program := OneThread(closes_empty=False))
    await until(lambda: program.methods.count("OPTIONS") > 2)
    assert await rig.text() == (200, "hi")


async def test_a_connection_to_a_program_serves_one_caller_and_none_after_an_error(rig, monkeypatch):
    monkeypatch.setattr("orch.server.serving.ingress.relays.REUSE_SECONDS", 600)
    monkeypatch.setattr("orch.server.serving.ingress.relays.MAX_AGE", 600)
    seen = []

    async def program(request):
        seen.append(request.transport)
        return web.Response(status=int(request.headers["Status"]))

    await rig.serve(program)
    first, second = await rig.raw(""), await rig.raw("")
    for (reader, writer), status in ((first, 200), (second, 200), (first, 500), (first, 200)):
        writer.write(f"{GET}Status: {status}\r\n\r\n".encode())
        await reader.readuntil(b"\r\n\r\n")
    assert [seen.index(one) for one in seen] == [0, 1, 0, 3]


@pytest.mark.parametrize(("size", "memory"), [(300_000, 1 << 29), (30_000_000, 1 << 29), (150_000, 0)])
async def test_an_abandoned_upload_leaves_the_queue(rig, size, memory):
    endpoint = rig.route()
    rig.front.read_ahead.total = memory
    _, writer = await rig.raw(f"{POST}Content-Length: {size}\r\n\r\n")
    await until(lambda: endpoint.calls)
    writer.write(bytes(size - 1))
    writer.close()
    await until(lambda: rig.front.connections.sweep() or not endpoint.calls)
    assert (rig.front.seats.taken, rig.front.read_ahead.taken) == (0, 0)


async def test_an_abandoned_upload_leaves_a_program_that_does_not_read(rig, monkeypatch):
    monkeypatch.setattr("orch.server.serving.ingress.uploads.STALL_SECONDS", 0.05)
    monkeypatch.setattr("orch.node.serving.relay.server.HEARTBEAT_SECONDS", 0.05)
    endpoint = await rig.serve(sends(b""))
    _, writer = await rig.raw(f"{POST}Content-Length: {40 << 20}\r\n\r\n")
    await until(lambda: endpoint.calls)
    writer.write(bytes(40 << 20))
    writer.close()
    await until(lambda: not endpoint.calls)
    (target,) = endpoint.replicas
    await rig.order(target, Order.PAUSE)  # only a relay that is not ready says whether it has connections
    reader, writer = await asyncio.open_connection(target.host, target.port)
    rig.stack.callback(writer.close)
    writer.write(greeting(target.key, Order.WATCH))
    await reader.readexactly(HALF)
    await asyncio.wait_for(reader.readuntil(bytes([State.IDLE])), 30)


async def test_a_body_beyond_the_memory_may_stay_unread_only_for_a_time(rig):
    rig.front.read_ahead.total = 0
    await rig.serve(sends(b""), wait_seconds=0.2)
    reader, writer = await rig.raw(f"{POST}Content-Length: {40 << 20}\r\n\r\n")
    writer.write(bytes(40 << 20))
    assert b" 504 " in await reader.readline()
    writer.transport.abort()


async def test_a_body_that_was_read_ahead_arrives_whole(rig):
    async def program(request):
        return web.Response(text=str((await request.content.read()) == body))

    body, endpoint = bytes(range(256)) * 4000, rig.route()
    call = asyncio.create_task(rig.text(method="POST", data=body))
    await until(lambda: rig.front.read_ahead.taken > len(body) / 2)
    rig.route(await rig.replica(program))
    assert await call == (200, "True")
    await until(lambda: not endpoint.calls and not rig.front.read_ahead.taken)


@pytest.mark.parametrize("has_replica", [False, True])
async def test_an_invalid_chunk_is_rejected_at_once(rig, has_replica):
    endpoint = await rig.serve(*[says("whole")] * has_replica)
    reader, writer = await rig.raw(f"{POST}Transfer-Encoding: chunked\r\n\r\n2\r\nok\r\n")
    await until(lambda: endpoint.calls)
    writer.write(b"zz\r\n")
    assert b" 400 " in await asyncio.wait_for(reader.readline(), 20)


@pytest.mark.parametrize(("excess", "status"), [(0, b"200"), (1, b"431"), (9000, b"431")])
async def test_a_head_has_a_total_size(rig, excess, status):
    await rig.serve(says("fine"))
    head = GET + f"A: {'a' * 8000}\r\n" * 8
    reader, _ = await rig.raw(f"{head}B: {'b' * (MAX_HEAD - len(head) - 7 + excess)}\r\n\r\n")
    assert (await reader.readline()).split()[1] == status


async def test_tiny_chunks_take_many_turns_and_arrive_whole(rig):
    chunks, turns = 30_000, 0
    await rig.serve(
        sends(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n" + b"1\r\nx\r\n" * chunks + b"0\r\n\r\n")
    )
    reader, _ = await rig.raw(f"{GET}\r\n")
    await reader.readuntil(b"\r\n\r\n")
    received = 0
    while size := int(await reader.readline(), 16):
        received += (await reader.readexactly(size + 2)).count(b"x")
        turns += 1
    assert (received, turns >= chunks / 100) == (chunks, True)


@pytest.mark.parametrize(
    "response",
    [
        b'HTTP/1.1 200 Fine\r\nContent-Disposition: attachment; filename="r\xe9sum\xe9"\r\nContent-Length: 2\r\n\r\nhi',
        b"HTTP/1.1 200 OK\r\nTrailer: Sum\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\nSum: 1\r\n\r\n",
        b"HTTP/1.1 307 Moved\r\nLocation: /team/other/v1\r\nContent-Length: 0\r\n\r\n",
    ],
)
async def test_a_response_arrives_unchanged(rig, response):
    await rig.serve(sends(response))
    rig.route(path="/team/other")
    reader, _ = await rig.raw(f"{GET}\r\n")
    assert await asyncio.wait_for(reader.readexactly(len(response)), 20) == response


async def test_a_redirect_tells_a_program_nothing_of_another_namespace(rig):
    await rig.serve(sends(b"HTTP/1.1 307 Moved\r\nLocation: /rival/secret/v1\r\nContent-Length: 0\r\n\r\n"))
    rig.route(path="/rival/secret")
    async with rig.client.get("/team/chat/", allow_redirects=False) as response:
        assert response.headers["Location"] == "/team/chat/rival/secret/v1"


async def test_a_request_keeps_its_bytes_and_may_have_an_absolute_target(rig):
    async def program(request):
        return web.Response(
            body=b"%b %b" % (dict(request.raw_headers)[b"Name"], str("Own" in request.headers).encode())
        )

    await rig.serve(program)
    more = "Name: caf\xe9\r\nOwn: 1\r\nConnection: close\r\nConnection: own\r\n"
    reader, _ = await rig.raw(f"GET http://x/team/chat/ HTTP/1.1\r\n{HEAD}{more}\r\n")
    assert (await reader.read()).endswith(b"caf\xe9 False")


@pytest.mark.parametrize("version", ["1.0", "1.1"])
@pytest.mark.parametrize("is_cut", [False, True])
async def test_a_response_without_a_length_is_whole_only_after_an_orderly_end(rig, version, is_cut):
    await rig.serve(sends(b"HTTP/1.0 200 OK\r\n\r\npart", reset if is_cut else lambda transport: transport.close()))

    def is_whole():
        with socket.create_connection(("127.0.0.1", rig.port), 30) as caller, caller.makefile("rb") as incoming:
            caller.sendall(f"GET /team/chat/ HTTP/{version}\r\n{HEAD}Connection: close\r\n\r\n".encode())
            try:
                return incoming.read().endswith(b"part" if version == "1.0" else b"0\r\n\r\n")
            except ConnectionResetError:
                return False

    assert await asyncio.to_thread(is_whole) != is_cut
