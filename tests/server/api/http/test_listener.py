"""The API over TLS: real listeners of a server and of a node, with certificates from `orch tls`."""

from __future__ import annotations

import asyncio
import json
import socket
import ssl
from functools import partial
from pathlib import Path

import pytest
from aiohttp import web

from orch.cli.websocket import WebSocket
from orch.model.errors import OrchError, SystemFailure
from orch.sdk.client.async_client import AsyncClient
from orch.sdk.client.base import NEEDS_TLS, TLS
from orch.sdk.client.sync_client import Client
from orch.server.api.connections.connection_limits import ConnectionLimiter
from orch.server.api.connections.listener import open_port
from orch.server.api.connections.tls import files_of
from tests.support.certificates import client_tls, make, server_options
from tests.support.ports import free_port
from tests.support.tls_listener import Place
from tests.support.tls_listener import place as place
from tests.support.wait import wait_until


@pytest.fixture(params=["server", "node"])
def port(place: Place, request: pytest.FixtureRequest) -> int:
    """The server's port or the node's port; both serve the same API."""
    return int(getattr(place, request.param))


def test_a_client_with_a_valid_certificate_is_accepted(place: Place, port: int) -> None:
    (node,) = place.client(port).get("/v1/nodes").data
    found = place.client(port).get(f"/v1/node/{node['ID']}").data
    assert (found["HTTPAddr"], found["TLSEnabled"]) == (f"127.0.0.1:{place.node}", True)
    shown = place.client(port).get("/v1/agent/self").data["config"]["TLSConfig"]
    assert (shown["EnableHTTP"], shown["VerifyHTTPSClient"]) == (True, True)

    async def ask() -> None:
        async with AsyncClient(f"https://127.0.0.1:{port}", tls=client_tls(place.folder)) as client:
            assert len((await client.get("/v1/nodes")).data) == 1

    asyncio.run(ask())


def test_misconfigured_tls_clients_fail_with_the_reason(place: Place, port: int, tmp_path: Path) -> None:
    make(tmp_path, "-cli")  # signed by another CA
    own = client_tls(place.folder)
    with pytest.raises(SystemFailure, match="pass -client-cert"):
        place.client(port, TLS(ca=own.ca)).get("/v1/nodes")
    with pytest.raises(SystemFailure, match="failed"):
        place.client(port, client_tls(place.folder, own=tmp_path)).get("/v1/nodes")
    with pytest.raises(SystemFailure, match="Pass the server's CA with -ca-cert"):
        place.client(port, client_tls(tmp_path)).get("/v1/nodes")
    with pytest.raises(OrchError, match="this port speaks TLS: write its address with https://") as rejected:
        Client(f"http://127.0.0.1:{port}").get("/v1/nodes")
    assert rejected.value.status == NEEDS_TLS


def test_the_tls_server_name_may_differ_from_the_address(place: Place) -> None:
    own = client_tls(place.folder)
    named = TLS(ca=own.ca, cert=own.cert, key=own.key, server_name="server.global.nomad")
    assert place.client(place.server, named).get("/v1/status/leader").data
    other = TLS(ca=own.ca, cert=own.cert, key=own.key, server_name="server.other.nomad")
    with pytest.raises(SystemFailure, match="Hostname mismatch"):
        place.client(place.server, other).get("/v1/status/leader")


def test_a_certificate_reload_keeps_open_connections(place: Place, port: int) -> None:
    """An exec session over WebSocket and an event stream stay open while the server loads a new certificate."""
    client = place.client(port)
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/sleep", "args": ["600"]}}
    job = {"ID": f"sleeper-{port}", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}
    events = client.stream("/v1/event/stream", topic=f"Job:{job['ID']}")
    client.put("/v1/jobs", {"Job": job})
    assert next(event for event in events if event)["Events"]

    def running() -> str:
        found = client.get(f"/v1/job/{job['ID']}/allocations").data
        return next((str(one["ID"]) for one in found if one["ClientStatus"] == "running"), "")

    alloc = wait_until(running, "the task to run")
    path = f"/v1/client/allocation/{alloc}/exec"
    shell = WebSocket(client, path, task="t", tty=False, command=json.dumps(["/bin/cat"]))
    before = _serial(place)
    make(place.folder, "-server")
    wait_until(lambda: _serial(place) != before, "the new certificate to be in use")

    shell.send({"stdin": {"data": "aGVsbG8="}})
    assert next(one.stdout for one in shell.messages() if one.stdout) == b"hello"
    shell.close()
    client.delete(f"/v1/job/{job['ID']}")
    assert any(one["Type"] == "JobDeregistered" for event in events if event for one in event["Events"])


def _serial(place: Place) -> bytes:
    """Return the certificate that the server presents to a new connection."""
    context = client_tls(place.folder).context()
    with (
        socket.create_connection(("127.0.0.1", place.server)) as connection,
        context.wrap_socket(connection, server_hostname="localhost") as shown,
    ):
        return shown.getpeercert(binary_form=True) or b""


def test_half_open_handshakes_do_not_block_other_clients(place: Place, monkeypatch) -> None:
    monkeypatch.setattr(
        "orch.server.api.connections.listener.FIRST_BYTES_SECONDS", 3600
    )  # a blocked client would time out
    monkeypatch.setattr("orch.common.tls_layer.HANDSHAKE_SECONDS", 3600)
    half = [socket.create_connection(("127.0.0.1", place.server)) for _ in range(400)]
    for connection in half[::2]:
        connection.sendall(b"\x16\x03\x01\x02\x00\x01")  # the beginning of a handshake
    assert place.client(place.server).get("/v1/status/leader").data
    for connection in half:
        connection.close()


def test_half_open_handshakes_count_toward_the_per_client_limit(place: Place) -> None:
    async def hello(_request: web.BaseRequest) -> web.Response:
        return web.Response(text="hello")

    async def story() -> None:
        limiter = ConnectionLimiter(max_per_client=2)
        new_connection = partial(limiter.visitor, web.Server(hello), asyncio.get_running_loop())
        at = ("127.0.0.1", free_port())
        async with open_port(limiter, new_connection, *at, files_of(server_options(place.folder))):
            half = [await asyncio.open_connection(*at) for _ in range(2)]
            half[0][1].write(b"\x16\x03\x01")
            context = client_tls(place.folder).context()
            reader, writer = await asyncio.open_connection(*at)
            assert await asyncio.wait_for(reader.read(), 10) == b""  # closed immediately
            writer.close()
            for _, other in half:
                other.close()

            async def come_in() -> bytes:
                while True:
                    try:
                        reader, writer = await asyncio.open_connection(*at, ssl=context)
                    except ssl.SSLError, ConnectionError:
                        continue  # the server still counts the closed connections
                    writer.write(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
                    line = await reader.readline()
                    writer.close()
                    return line

            assert await asyncio.wait_for(come_in(), 10) == b"HTTP/1.1 200 OK\r\n"

    asyncio.run(story())
