"""One request at a time: handlers see what plain aiohttp would show them, and invalid data leaves nothing behind."""

import asyncio
import gc
import socket
from contextlib import asynccontextmanager, suppress
from functools import partial
from itertools import pairwise

import pytest
from aiohttp import web
from aiohttp.http import HttpProcessingError
from hypothesis import example, given
from hypothesis import strategies as st

from orch.server.api.connections.connection_limits import ConnectionLimiter, HTTPConnection, Passing, open_websocket
from orch.server.api.connections.framing import MAX_LINE, MAX_TRAILERS, STEPS, Framing
from orch.server.api.connections.grpc_relay import PREFACE
from orch.server.api.connections.serial_connection import SerialConnection
from orch.server.api.http.request_body import HalfRead, chunks
from tests.support.cluster import until

GET = b"GET / HTTP/1.1\r\nHost: x\r\n\r\n"
PUT = b"PUT / HTTP/1.1\r\nHost: x\r\n"
CHUNKED = PUT + b"Transfer-Encoding: chunked\r\n\r\n"
UPGRADE = b"Connection: upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
REJECTED = "rejected"


@asynccontextmanager
async def connected(kind, handle):
    """The client's socket, and the server's connection."""
    loop = asyncio.get_running_loop()
    inner, outer = socket.socketpair()
    outer.setblocking(False)
    server = web.Server(handle, handler_cancellation=True)
    transport, connection = await loop.connect_accepted_socket(partial(kind, server, loop=loop, access_log=None), inner)
    try:
        with outer:
            yield outer, connection
    finally:
        if inner.fileno() >= 0:
            transport.abort()
        await turns()


async def turns(count=12):
    """Enough for a request that needs no timer."""
    for _ in range(count):
        await asyncio.sleep(0)


async def seen_by(kind, pieces):
    """The requests that reach a handler in full, and `REJECTED` if a 400 follows."""
    seen = []

    async def handle(request):
        if isinstance(request.protocol, SerialConnection):
            request.protocol.watch_body(request)
        try:
            seen.append((request.method, request.raw_path, await request.read()))
        except web.RequestPayloadError:
            return web.Response(status=400)
        return web.Response()

    async with connected(kind, handle) as (client, _):
        with suppress(ConnectionError):
            for piece in pieces:
                client.sendall(piece)
                await turns(4 if kind is web.RequestHandler else 1)
        await turns(100)
        with suppress(BlockingIOError, ConnectionError):
            seen += [REJECTED] * (b" 400 Bad Request" in client.recv(1 << 16))
    return seen


def split(data, cuts):
    places = sorted({0, len(data), *(cut % len(data) for cut in cuts)})
    return [data[start:end] for start, end in pairwise(places)]


CONTENT = st.lists(st.sampled_from([b"a", b"\r\n", b"\n", b"0\r\n\r\n", b"\0", GET]), max_size=4).map(b"".join)
CUTS = st.lists(st.integers(0, 1000), max_size=12)


@st.composite
def requests(draw):
    """A valid request's bytes, and what its handler sees."""

    def any_of(*choices):
        return draw(st.sampled_from(choices))

    method, parts = any_of("GET", "PUT", "DELETE"), draw(st.lists(CONTENT.filter(bool), max_size=3))
    head = any_of(b"", b"\r\n", b"\r\n\r\n") + method.encode() + b" /x HTTP/1.1\r\nHost: x\r\n"
    head += any_of(b"", b"X-Content-Length: 3\r\n", b"A: transfer-encoding: chunked\r\n", UPGRADE)
    content, space = b"".join(parts), any_of(b"", b" ", b"\t  ")
    if draw(st.booleans()):
        head += any_of(b"Transfer-Encoding:", b"TRANSFER-ENCODING:") + space + any_of(b"chunked", b"gzip, Chunked")
        size = any_of(b"%x", b"%X", b"%020x", b"%x;a", b'%x;a="b;c"')
        body = b"".join(size % len(part) + b"\r\n" + part + b"\r\n" for part in parts)
        wire = head + b"\r\n\r\n" + body + size % 0 + b"\r\n" + any_of(b"", b"A: b\r\nC:\r\n") + b"\r\n"
    elif content or draw(st.booleans()):
        head += any_of(b"Content-Length:", b"content-length:") + space + any_of(b"%d", b"%030d", b"%d ") % len(content)
        wire = head + b"\r\n\r\n" + content
    else:
        wire = head + b"\r\n"
    return wire, (method, "/x", content)


@given(st.lists(requests(), min_size=1, max_size=4), CUTS)
def test_pipelined_requests_arrive_whole_however_their_bytes_are_split(sent, cuts):
    pieces = split(b"".join(wire for wire, _ in sent), cuts)
    assert asyncio.run(seen_by(SerialConnection, pieces)) == [expected for _, expected in sent]


@st.composite
def damaged_requests(draw):
    data = draw(requests())[0].replace(UPGRADE, b"")
    for _ in range(draw(st.integers(1, 2))):
        at = draw(st.integers(0, len(data)))
        new = draw(
            st.sampled_from([b"", b"\r", b"\n", b"\r\n", b" ", b"\t", b"\0", b"1", b"f", b"-", b":", b";", b","])
        )
        data = data[:at] + new + data[at + draw(st.integers(0, 8)) :]
    return data


@given(damaged_requests(), CUTS)
@example(PREFACE, [])
@example(PUT + b"Transfer-Encoding:\r\n\r\n", [])
@example(PUT + b"Transfer-Encoding:\r\nContent-Length: 1\r\n\r\na", [])
@example(PUT + b"Transfer-Encoding: identity\r\n\r\n", [])
@example(PUT + b"Content-Length:\r\n 1\r\n\r\na", [])
@example(PUT + b"Content-Length: " + b"9" * 5000 + b"\r\n\r\n", [])
@example(b"GET /\r\n\r\n", [])
def test_a_damaged_request_has_the_result_that_plain_aiohttp_gives(data, cuts):
    """Plain aiohttp says nothing of a damaged chunk, and accepts some extensions that RFC 9112 does not allow."""
    data += GET
    expected = asyncio.run(seen_by(web.RequestHandler, [data[at : at + 1] for at in range(len(data))]))
    seen = asyncio.run(seen_by(SerialConnection, split(data, cuts)))
    assert seen == expected or (seen == [REJECTED] and b"chunked" in data.lower())


INVALID_CHUNKS = [
    *(b'{"Job": {}}', b"\r\n", b"1\n", b"1 \r\n", b"f" * 17, b"1;\0", b'1;a="\r\n', b"1;" + b"a" * MAX_LINE),
    *(b"1\r\nab", b"1\r\na\n", b"0\r\nno colon\r\n", b"0\r\n{", b"0\r\n" + b"a:\r\n" * (MAX_TRAILERS + 1)),
]


@pytest.mark.parametrize("body", INVALID_CHUNKS, ids=lambda body: repr(body[:20]))
async def test_an_invalid_chunk_is_rejected_without_further_data(body):
    assert await seen_by(SerialConnection, [CHUNKED, *split(body, range(0, len(body), 1 << 14))]) == [REJECTED]


async def test_a_reader_that_the_end_of_a_chunk_has_woken_hears_of_the_next_chunks_error():
    async def handle(request):
        request.protocol.watch_body(request)
        with pytest.raises(web.RequestPayloadError):
            await request.read()
        return web.Response(status=400)

    async with connected(SerialConnection, handle) as (client, _):
        for piece in (CHUNKED + b"1\r\na", b"\r\nzz"):
            client.sendall(piece)
            await turns()
        assert client.recv(1000).startswith(b"HTTP/1.1 400")


async def test_tiny_chunks_are_checked_in_turns_and_arrive_whole():
    body = b"1\r\na\r\n" * 2 * STEPS + b"0\r\n\r\n"
    assert len(Framing().take(CHUNKED + body)[1]) > len(body) / 2
    assert await seen_by(SerialConnection, [CHUNKED + body]) == [("PUT", "/", b"a" * 2 * STEPS)]


def test_a_chunk_stays_one_chunk():
    """aiohttp's pure Python parser can stall when it pauses at the end of a chunk."""
    framing, pieces = Framing(), [CHUNKED + b"3\r\na", b"b", b"c\r\n0\r\n\r\n"]
    assert [framing.take(piece) for piece in pieces] == [(piece, b"") for piece in pieces]


@pytest.mark.parametrize(("lines", "outcome"), [(15, ("PUT", "/", b"")), (17, REJECTED)])
async def test_a_head_has_room_for_many_headers_of_the_largest_size(lines, outcome):
    headers = [b"A: %b\r\n" % (b"a" * 8180)] * lines
    assert await seen_by(SerialConnection, [PUT, *headers, b"\r\n"]) == [outcome]


async def test_endless_spaces_in_a_head_are_rejected():
    assert await seen_by(SerialConnection, [PUT + b"A:", *[b" " * (MAX_LINE // 8)] * 9]) == [REJECTED]


async def test_a_valid_request_is_answered_although_invalid_data_follows_in_the_same_packet():
    assert await seen_by(SerialConnection, [GET + b"\0\r\n\r\n"]) == [("GET", "/", b""), REJECTED]


async def test_a_damaged_body_that_nobody_reads_ends_the_connection_after_the_response():
    async def handle(request):
        return web.Response()

    async with connected(SerialConnection, handle) as (client, _):
        client.sendall(CHUNKED + b"zz")
        await turns()
        assert client.recv(1000).startswith(b"HTTP/1.1 200") and client.recv(1) == b""


async def never(request):
    await asyncio.Event().wait()


async def flood(client, data):
    """Send until the server stops reading, or 16 MiB. Returns the bytes sent."""
    sent = 0
    with suppress(BlockingIOError, ConnectionError):
        while sent < 16 << 20:
            sent += client.send(data)
            await turns()
    return sent


@pytest.mark.parametrize(
    ("start", "data"),
    [
        (GET, b"GET / HTTP/1.1\r\nHost: x\r\n" + b"A: %b\r\n" % (b"a" * 8000) * 10 + b"\r\n"),
        (CHUNKED, b"1000\r\n%b\r\n" % bytes(0x1000)),
        (CHUNKED, b"40\r\n%b\r\n" % bytes(0x40) * 500),
        (PUT + b"Content-Length: 999999999\r\n\r\n", bytes(1 << 16)),
    ],
    ids=["requests", "chunks", "small chunks", "body"],
)
async def test_data_that_no_handler_reads_stays_with_the_client(start, data):
    async with connected(Passing, never) as (client, _):
        client.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 17)
        client.sendall(start)
        assert await flood(client, data) < 1 << 20


@pytest.mark.parametrize(
    ("start", "data"),
    [(b"", PUT + b"Content-Length: 2\r\n\r\n{}"), (CHUNKED, b"1\r\na\r\n")],
    ids=["requests", "chunks"],
)
async def test_a_handler_that_reads_its_body_admits_no_data_beyond_the_limit(start, data):
    async def handle(request):
        await request.read()
        return web.Response()

    async with connected(Passing, handle) as (client, _):
        client.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 17)
        client.sendall(start)
        assert await flood(client, data * (30_000 // len(data))) < 1 << 20


@pytest.mark.parametrize("following", [b"", b"\r\n", GET])
async def test_a_client_that_leaves_cancels_its_handler(following):
    handlers = []

    async def handle(request):
        handlers.append(asyncio.current_task())
        await never(request)

    async with connected(SerialConnection, handle) as (client, _):
        client.sendall(GET + following)
        await until(lambda: handlers)
        client.close()
        await until(handlers[0].cancelled)


async def test_pipelined_requests_do_not_reset_the_connection_after_its_last_response():
    """A socket that closes with unread data resets the connection, and the client may lose the response."""
    may_respond = asyncio.Event()

    async def handle(request):
        await may_respond.wait()
        response = web.Response()
        response.force_close()
        return response

    async with connected(SerialConnection, handle) as (client, _):
        for _ in range(3):
            client.sendall(GET)
            await turns()
        may_respond.set()
        await turns()
        assert client.recv(1000).startswith(b"HTTP/1.1 200") and client.recv(1) == b""


async def test_a_message_that_precedes_the_handshakes_response_is_delivered():
    received = asyncio.Queue()

    async def handle(request):
        await turns()
        await open_websocket(request, opened := web.WebSocketResponse())
        async for message in opened:
            received.put_nowait(message.data)
        return opened

    async with connected(Passing, handle) as (client, _):
        key = b"Sec-WebSocket-Key: " + b"A" * 22 + b"==\r\n"
        client.sendall(GET[:-2] + UPGRADE + key + b"\r\n" + b"\x81\x81\0\0\0\0a")
        assert await asyncio.wait_for(received.get(), 10) == "a"
        client.sendall(b"\x81\x81\0\0\0\0b")
        assert await asyncio.wait_for(received.get(), 10) == "b"


@pytest.fixture
def uncollected_errors():
    def errors():
        return {one for one in gc.get_objects() if isinstance(one, HttpProcessingError | web.RequestPayloadError)}

    gc.collect()
    gc.disable()
    of_other_tests = errors()
    yield lambda: errors() - of_other_tests
    gc.enable()


@pytest.mark.parametrize("is_slow", [False, True])
@pytest.mark.parametrize(
    "start",
    [
        b"",
        GET,
        GET[:-2],
        GET[:-2] + b"Connection: close\r\n\r\n",
        GET[:-2] + UPGRADE + b"\r\n",
        PUT + b"Connection: close\r\nContent-Length: 1\r\n\r\n",
        b"PUT / HTTP/1.1\r\nContent-Length: 999999\r\n\r\n",
        CHUNKED,
    ],
)
async def test_invalid_data_leaves_no_error_in_a_reference_cycle(start, is_slow, uncollected_errors):
    async def handle(request):
        return await never(request) if is_slow else web.Response()

    limiter = ConnectionLimiter()
    async with connected(partial(HTTPConnection, limiter), handle) as (client, _):
        with suppress(BlockingIOError, ConnectionError):
            for piece in (start, *[b"\0" * 1000] * 20):
                client.send(piece)
                await turns(1)
    assert not uncollected_errors()
    assert limiter.refused == 0


@pytest.mark.parametrize(
    "pieces",
    [
        [CHUNKED + b"1\r\na\r\nzz"],
        [CHUNKED, b"zz"],
        [CHUNKED.replace(b"/", b"/unread", 1), b"zz"],
        [b"GET http://[x/ HTTP/1.1\r\nHost: x\r\n\r\n"],
        [b"PUT /unread HTTP/1.0\r\nContent-Length: 1\r\n\r\n", b"a\0\r\n\r\n"],
    ],
)
async def test_a_damaged_body_leaves_no_error_in_a_reference_cycle(pieces, uncollected_errors):
    async def handle(request):
        if request.path != "/unread":
            with suppress(HalfRead):
                async for _ in chunks(request, 100):
                    pass
        return web.Response()

    async with connected(Passing, handle) as (client, _):
        for piece in pieces:
            client.sendall(piece)
            await turns()
    assert not uncollected_errors()


async def test_an_error_in_the_data_that_ends_the_connection_is_freed(uncollected_errors):
    """With TLS, the client's last data and its notice of the end arrive in one read."""
    limiter = ConnectionLimiter()
    async with connected(partial(HTTPConnection, limiter), never) as (_, connection):
        await turns()
        connection.data_received(b"\0")
        connection.transport.close()
    assert not uncollected_errors()
    assert limiter.refused == 0
