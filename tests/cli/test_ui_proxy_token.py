"""No page gets the context's token through the proxy of `orch ui`."""

import gzip
from contextlib import asynccontextmanager

import aiohttp
import pytest
from aiohttp import web
from yarl import URL

from orch.cli import ui_proxy
from orch.cli.loopback_proxy import listening
from orch.cli.ui_proxy import TOKEN_HEADER, masked, serve
from orch.sdk.client.sync_client import Client
from tests.support.cases import cases
from tests.support.ports import refusing_address
from tests.support.threaded_cluster import threaded_cluster


@pytest.fixture(scope="module")
def client(tmp_path_factory):
    with threaded_cluster(tmp_path_factory.mktemp("ui"), nodes=0, server_options={"acl_enabled": "1"}) as world:
        yield Client(world.address, token=Client(world.address).put("/v1/acl/bootstrap").data["SecretID"])


async def test_no_route_reveals_the_token(client):
    accessor = client.get("/v1/acl/token/self").data["AccessorID"]
    async with serve(client) as proxy, aiohttp.ClientSession() as page:
        link = URL(proxy.link(""))
        for method, path, status in (
            ("GET", "/v1/acl/token/self", 200),
            ("GET", f"/v1/acl/token/{accessor}", 200),
            ("PUT", "/v1/acl/token/onetime", 403),
            ("PUT", "/v1/acl/token/%6fnetime/", 403),
            ("GET", "/v1/operator/snapshot", 403),
        ):
            url = URL(f"{link.origin()}{path}", encoded=True)
            async with page.request(method, url, headers={TOKEN_HEADER: link.query["ott"]}) as response:
                text = await response.text()
                assert (response.status, client.token in text, accessor in text) == (status, False, status == 200)


@pytest.mark.parametrize("size", [1, 2, 5, 100])
async def test_the_token_is_masked_wherever_the_body_is_split(size):
    async def parts(body=b"a secret, sec secretsecret se"):
        for at in range(0, len(body), size):
            yield body[at : at + size]

    assert b"".join([part async for part in masked(parts(), "secret")]) == b"a 000000, sec 000000000000 se"


async def server(request):
    if request.path == "/v1/packed":
        headers = {"Content-Encoding": "gzip", "Set-Cookie": "a=b", "Access-Control-Allow-Origin": "*"}
        return web.Response(status=201, headers=headers, body=gzip.compress(b"the secret " * 100))
    seen = {"path": request.raw_path, "body": await request.text(), "headers": sorted(request.headers)}
    return web.json_response(seen)


@asynccontextmanager
async def page_of(address):
    """A session with the proxy of a client whose token is `secret`, and the proxy's key."""
    async with serve(Client(f"http://{address}", token="secret")) as proxy:
        link = URL(proxy.link(""))
        async with aiohttp.ClientSession(link.origin()) as page:
            yield page, link.query["ott"]


@cases(
    "path, sent",
    a_static_file=("/ui/files/app/main.js?a=b", "/ui/files/app/main.js"),
    a_terminal=("/ui/exec/web?a=b", "/ui/exec/"),
    any_other_page=("/ui/jobs/web", "/ui/"),
)
async def test_the_server_gets_neither_the_token_nor_the_senders_input_for(path, sent):
    async with listening(server, "127.0.0.1") as port, page_of(f"127.0.0.1:{port}") as (page, _):
        async with page.get(path, data="input", headers={"Cookie": "a=b", TOKEN_HEADER: "own"}) as response:
            seen = await response.json()
        assert (seen["path"], seen["body"]) == (sent, "")
        assert not {TOKEN_HEADER, "Cookie", "Content-Length"} & set(seen["headers"])
        async with page.post(path) as response:
            assert response.status == 403


async def test_a_compressed_response_is_masked_and_loses_its_cookie_and_its_cors_header():
    async with (
        listening(server, "127.0.0.1") as port,
        page_of(f"127.0.0.1:{port}") as (page, key),
        page.get("/v1/packed", headers={TOKEN_HEADER: key}) as response,
    ):
        assert (response.status, await response.text()) == (201, "the 000000 " * 100)
        assert not {"Set-Cookie", "Access-Control-Allow-Origin"} & set(response.headers)


async def test_a_server_that_is_down_is_named_and_a_silent_websocket_is_closed(monkeypatch):
    async with page_of(refusing_address()) as (page, key):
        async with page.get("/v1/jobs", headers={TOKEN_HEADER: key}) as response:
            assert response.status == 502
        async with page.ws_connect("/v1/exec") as socket:
            await socket.send_json({"auth_token": key})
            assert (await socket.receive()).data == aiohttp.WSCloseCode.INTERNAL_ERROR
        monkeypatch.setattr(ui_proxy, "KEY_SECONDS", 0.001)
        async with page.ws_connect("/v1/exec") as socket:
            assert (await socket.receive()).data == aiohttp.WSCloseCode.POLICY_VIOLATION
