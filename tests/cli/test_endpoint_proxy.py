"""What the proxy of `orch endpoint open` sends to an ingress, and whom it lets in."""

import aiohttp
import pytest
from aiohttp import web
from yarl import URL

from orch.cli.endpoint_proxy import AT_ROOT_HEADER, LOGIN, Upstream, serve
from orch.cli.loopback_proxy import listening
from tests.support.cases import cases


async def ingress(request):
    if request.path.endswith("/denied"):
        return web.Response(status=401)
    if request.path.endswith("/cut"):
        await (response := web.StreamResponse()).prepare(request)
        await response.write(b"half")
        request.transport.close()
        return response
    if request.path.endswith("/socket"):
        await (socket := web.WebSocketResponse()).prepare(request)
        await socket.send_str(await socket.receive_str())
        await socket.close(code=4001, message=b"done")
        return socket
    return web.json_response({"path": request.raw_path, "body": await request.text(), **request.headers})


@pytest.fixture
async def browser():
    async with (
        listening(ingress, "127.0.0.1") as port,
        serve(Upstream(URL(f"http://127.0.0.1:{port}/team/chat"), "secret")) as proxy,
        aiohttp.ClientSession(f"http://{proxy.address}", cookie_jar=aiohttp.CookieJar(unsafe=True)) as session,
    ):
        async with session.get(LOGIN, params={"key": "guess"}) as guessed:
            assert (guessed.status, len(session.cookie_jar)) == (403, 0)
        async with session.get(URL(proxy.link).relative()):
            (cookie,) = session.cookie_jar
            assert (cookie["httponly"], cookie["samesite"]) == (True, "Lax")
        yield session


async def test_the_ingress_gets_the_body_the_token_and_the_programs_own_cookies(browser):
    async with browser.post("/team/chatter", data="prompt", cookies={"own": "1"}) as response:
        seen = await response.json()
    assert (seen["path"], seen["body"], seen["Cookie"]) == ("/team/chat/team/chatter", "prompt", "own=1")
    assert (seen["Authorization"], seen[AT_ROOT_HEADER]) == ("Bearer secret", "1")


async def test_a_program_keeps_its_own_authorization(browser):
    async with browser.get("/", headers={"Authorization": "Basic own"}) as response:
        seen = await response.json()
    assert (seen["Authorization"], seen["x-api-key"]) == ("Basic own", "secret")


@cases(
    ("method", "destination", "status"),
    a_link=("GET", "document", 200),
    a_form=("POST", "document", 403),
    an_image=("GET", "image", 403),
)
async def test_another_site_may_only_link_here(browser, method, destination, status):
    headers = {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": destination}
    async with browser.request(method, "/", headers=headers) as response:
        assert response.status == status


async def test_a_cut_download_does_not_look_complete(browser):
    with pytest.raises(aiohttp.ClientError):
        async with browser.get("/cut") as response:
            await response.read()


async def test_a_websocket_passes_text_its_end_and_a_rejection(browser):
    async with browser.ws_connect("/socket") as socket:
        await socket.send_str("hello")
        assert await socket.receive_str() == "hello"
        assert (await socket.receive())[1:] == (4001, "done")
    with pytest.raises(aiohttp.WSServerHandshakeError, match="401"):
        await browser.ws_connect("/denied")
