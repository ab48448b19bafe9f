"""Every connection that carries a token keeps the path of its address, and follows no redirect."""

import asyncio
import socket
from types import SimpleNamespace

import aiohttp
import pytest
from aiohttp import web
from yarl import URL

from orch.cli import endpoint_proxy, ui_proxy
from orch.cli.loopback_proxy import listening
from orch.cli.websocket import WebSocket
from orch.model.errors import OrchError
from orch.sdk.client.standing_proof import StandingProof
from orch.sdk.client.sync_client import Client
from orch.sdk.jobs.forwarding import _Relay

REJECTED = "/login, and orch follows no redirect"


@pytest.fixture
async def gateway():
    """An address with a path, which redirects to a sign-in page. `paths` has the requests of both servers."""
    paths = []

    async def handle(request):
        paths.append(request.path)
        if request.path == "/login":
            return web.Response()
        return web.Response(status=307, headers={"Location": f"http://127.0.0.1:{other_port}/login"})

    async with listening(handle, "127.0.0.1") as other_port, listening(handle, "127.0.0.1") as port:
        address = f"http://127.0.0.1:{port}/orch"
        yield SimpleNamespace(address=address, client=Client(address, token="secret"), paths=paths)


async def test_an_exec_session(gateway):
    with pytest.raises(OrchError, match=REJECTED):
        await asyncio.to_thread(WebSocket, gateway.client, "/v1/exec")
    assert gateway.paths == ["/orch/v1/exec"]


async def test_a_forwarded_port(gateway):
    reports, stop = [], asyncio.Event()
    proof = StandingProof(gateway.client)
    relay = _Relay(gateway.client, proof, "http", "ID", lambda text: (reports.append(text), stop.set()))
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.create_connection(listener.getsockname()):
        await relay.serve(listener, stop)
    proof.close()
    assert REJECTED in reports[0]
    assert gateway.paths == ["/orch/v1/client/allocation/ID/port-forward"]


async def test_the_proxy_of_the_web_ui(gateway):
    async with ui_proxy.serve(gateway.client) as proxy:
        link = URL(proxy.link(""))
        async with aiohttp.ClientSession(link.origin()) as page:
            async with page.get("/v1/jobs", headers={ui_proxy.TOKEN_HEADER: link.query["ott"]}) as response:
                assert (response.status, REJECTED in await response.text()) == (502, True)
            async with page.ws_connect("/v1/exec") as terminal:
                await terminal.send_json({"auth_token": link.query["ott"]})
                assert REJECTED in (await terminal.receive()).extra
    assert gateway.paths == ["/orch/v1/jobs", "/orch/v1/exec"]


async def test_a_websocket_through_the_proxy_of_an_endpoint(gateway):
    async with (
        endpoint_proxy.serve(endpoint_proxy.Upstream(URL(gateway.address), "secret")) as proxy,
        aiohttp.ClientSession(f"http://{proxy.address}", cookie_jar=aiohttp.CookieJar(unsafe=True)) as browser,
    ):
        (await browser.get(URL(proxy.link).relative(), allow_redirects=False)).close()
        with pytest.raises(aiohttp.WSServerHandshakeError, match="502"):
            await browser.ws_connect("/socket")
    assert gateway.paths == ["/orch/socket"]
