"""The ingress's TLS layer, against the standard library's clients."""

import asyncio
import os
import socket
import ssl
import tracemalloc

import pytest
from aiohttp import web

from orch.common import tls_layer
from orch.server.api.connections.tls import Files, open_context
from tests.server.serving.ingress.replicas import HEAD, Held, says
from tests.support import certificates
from tests.support.cluster import until

LAST_REQUEST = f"GET /team/chat/ HTTP/1.1\r\n{HEAD}Connection: close\r\n\r\n".encode()


@pytest.fixture(scope="module")
def keys(tmp_path_factory):
    directory = tmp_path_factory.mktemp("tls")
    for role in ("-server", "-cli"):
        certificates.make(directory, role)
    return directory


class Port:
    """A second port of the rig's ingress."""

    async def open(self, rig, keys, *, must_verify=False):
        files = [certificates.server_options(keys)[f"tls.{name}_file"] for name in ("cert", "key", "ca")]
        context = open_context(Files(*files, must_verify))
        server = await asyncio.get_running_loop().create_server(
            lambda: tls_layer.TlsLayer(context, rig.front.connections.accept()), "127.0.0.1"
        )
        rig.stack.callback(server.close)
        self.address = server.sockets[0].getsockname()
        self.url = f"https://127.0.0.1:{self.address[1]}/team/chat/"
        self.trust = ssl.create_default_context(cafile=files[2])
        return self

    def connect(self):
        plain = socket.create_connection(self.address, 60)
        return self.trust.wrap_socket(plain, server_hostname="127.0.0.1", suppress_ragged_eofs=False)

    def fetch(self):
        """Fails unless the session ends in order."""
        with self.connect() as connection, connection.makefile("rb") as incoming:
            connection.sendall(LAST_REQUEST)
            return incoming.read()


@pytest.fixture
async def port(rig, keys):
    return await Port().open(rig, keys)


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
async def test_records_may_arrive_byte_by_byte_and_the_session_ends_in_order(rig, port, version, monkeypatch):
    async def scheme(request):
        return web.Response(text=request.headers["X-Forwarded-Proto"])

    def trickle(layer, data, receive=tls_layer.TlsLayer.data_received):
        for byte in data:
            receive(layer, bytes([byte]))

    monkeypatch.setattr(tls_layer.TlsLayer, "data_received", trickle)
    await rig.serve(scheme)
    port.trust.maximum_version = version
    assert (await asyncio.to_thread(port.fetch)).endswith(b"\r\n\r\nhttps")


async def test_a_large_body_returns_whole_to_a_caller_that_reads_late(rig, port):
    block, blocks, has_stalled = os.urandom(1_000_003), 0, False

    async def mirror(request):
        await (response := web.StreamResponse()).prepare(request)
        async for part in request.content.iter_any():
            await response.write(part)
        return response

    async def body():
        nonlocal blocks
        while not has_stalled and blocks < 256:
            blocks += 1
            yield block

    await rig.serve(mirror)
    async with rig.client.post(port.url, data=body(), ssl=port.trust) as response:
        (layer,) = rig.front.connections.by_transport
        await until(lambda: layer.get_write_buffer_size() and not layer.is_reading())
        has_stalled = True
        for _ in range(blocks):
            assert layer.get_write_buffer_size() < 1 << 20
            assert await response.content.readexactly(len(block)) == block


async def test_a_websocket_passes(rig, port):
    async def echo(request):
        await (websocket := web.WebSocketResponse()).prepare(request)
        await websocket.send_bytes(await websocket.receive_bytes())
        return websocket

    await rig.serve(echo)
    async with rig.client.ws_connect(port.url, ssl=port.trust) as websocket:
        await websocket.send_bytes(message := os.urandom(1 << 20))
        assert await websocket.receive_bytes() == message


@pytest.mark.parametrize("leave", [ssl.SSLSocket.unwrap, ssl.SSLSocket.close])
async def test_a_disconnect_reaches_the_program(rig, port, leave):
    await rig.serve(held := Held())
    with await asyncio.to_thread(port.connect) as connection:
        connection.sendall(LAST_REQUEST)
        while b"first" not in await asyncio.to_thread(connection.recv, 4096):
            pass
        assert held.open == 1
        await asyncio.to_thread(leave, connection)
        await until(lambda: not held.open and not rig.front.connections.by_transport)


@pytest.mark.parametrize("sent", [b"", b"\x16\x03\x01", LAST_REQUEST], ids=["nothing", "a part", "plain HTTP"])
async def test_a_connection_without_a_handshake_is_closed(rig, port, monkeypatch, sent):
    monkeypatch.setattr(tls_layer, "HANDSHAKE_SECONDS", 600 if sent == LAST_REQUEST else 0.05)
    with socket.create_connection(port.address, 60) as connection, connection.makefile("rb") as incoming:
        connection.sendall(sent)
        assert b"HTTP" not in await asyncio.to_thread(incoming.read)
    await until(lambda: not rig.front.connections.by_transport)


async def test_a_caller_without_the_required_certificate_reaches_no_program(rig, keys):
    port, endpoint = await Port().open(rig, keys, must_verify=True), await rig.serve(says("hello"))
    with pytest.raises((ssl.SSLError, ConnectionError)):
        await asyncio.to_thread(port.fetch)
    assert endpoint.take_load() is None
    own = certificates.client_tls(keys)
    port.trust.load_cert_chain(own.cert, own.key)
    assert (await asyncio.to_thread(port.fetch)).endswith(b"hello")


async def test_a_connection_keeps_no_read_buffer(rig, port):
    tracemalloc.start()
    rig.stack.callback(tracemalloc.stop)
    for _ in range(count := 20):
        rig.stack.enter_context(await asyncio.to_thread(port.connect))
    assert tracemalloc.get_traced_memory()[0] / count < 64 << 10
