"""What the proxy of `orch endpoint open` sends to an ingress, and whom it lets in."""

import gzip
from types import SimpleNamespace
from urllib.parse import unquote

import aiohttp
import pytest
from aiohttp import web
from yarl import URL

from orch.cli.endpoint_proxy import AT_ROOT_HEADER, LOGIN, Upstream, serve
from orch.cli.loopback_proxy import listening
from tests.support.cases import cases
from tests.support.ports import refusing_address


async def ingress(request):
    if request.path.endswith("/denied"):
        return web.Response(status=401)
    if request.path.endswith("/moved"):
        headers = {"Location": "/elsewhere", "Set-Cookie": "session=1", "Content-Encoding": "gzip", "Keep-Alive": "1"}
        return web.Response(status=302, headers=headers, body=gzip.compress(b"packed"))
    if request.path.endswith("/binary"):
        await (socket := web.WebSocketResponse(protocols=["second"], max_msg_size=0)).prepare(request)
        await socket.send_bytes(await socket.receive_bytes())
        await socket.close()
        return socket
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


@cases(
    "headers",
    another_host={"Host": "rebound.example"},
    another_origin={"Origin": "http://127.0.0.1:9"},
    a_link_with_another_origin={"Origin": "null", "Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "document"},
    another_port_of_the_host={"Sec-Fetch-Site": "same-site"},
)
async def test_the_cookie_does_not_admit(browser, headers):
    async with browser.get("/", headers=headers) as response:
        assert response.status == 403


@pytest.mark.parametrize("value", ["guess", "é"])
async def test_a_wrong_cookie_is_rejected(browser, value):
    (cookie,) = browser.cookie_jar
    browser.cookie_jar.clear()
    async with browser.get("/", headers={"Cookie": f"{cookie.key}={value}"}) as response:
        assert response.status == 403


@pytest.mark.parametrize(("path", "seen"), [("/team/chat/a?b=%2F", "/team/chat/a?b=/"), ("/team/chat", "/team/chat/")])
async def test_a_link_with_the_prefix_gets_no_second_prefix(browser, path, seen):
    async with browser.get(path) as response:
        assert unquote((await response.json())["path"]) == seen


async def test_the_program_gets_no_key_of_any_proxy_and_no_header_of_the_first_hop(browser):
    headers = {"Keep-Alive": "1", "X-Forwarded-Proto": "https"}
    async with browser.get("/", headers=headers, cookies={"orch_open_other": "key"}) as response:
        seen = await response.json()
    assert seen.keys().isdisjoint({"Cookie", "Keep-Alive", "Transfer-Encoding"})
    assert (seen["Host"], seen["X-Forwarded-Proto"]) == (f"{response.url.host}:{response.url.port}", "http")


async def test_a_redirect_a_cookie_and_a_compressed_body_are_left_to_the_browser(browser):
    async with browser.get("/moved", allow_redirects=False) as response:
        assert (response.status, await response.text(), "Keep-Alive" in response.headers) == (302, "packed", False)
    browser.cookie_jar.clear(lambda cookie: cookie.key == "session")
    async with browser.get("/") as response:
        assert "Cookie" not in await response.json()


async def test_a_websocket_passes_its_protocol_and_large_binary_messages(browser):
    message = bytes(5 << 20)
    async with browser.ws_connect("/binary", protocols=["first", "second"], max_msg_size=0) as socket:
        await socket.send_bytes(message)
        assert (socket.protocol, await socket.receive_bytes() == message) == ("second", True)
    with pytest.raises(aiohttp.WSServerHandshakeError, match="502"):
        await browser.ws_connect("/plain")


async def test_each_proxy_has_its_own_address_and_names_an_ingress_that_is_down():
    upstream = Upstream(URL(f"http://{refusing_address()}/team/chat"))
    async with (
        serve(upstream) as first,
        serve(upstream) as second,
        aiohttp.ClientSession(cookie_jar=aiohttp.CookieJar(unsafe=True)) as session,
        session.get(first.link) as response,
    ):
        assert (response.status, f"cannot reach {upstream.url}" in await response.text()) == (502, True)
        assert URL(first.link).host != URL(second.link).host


async def test_a_system_with_one_loopback_address_uses_that_address_and_only_the_link_signs_in(monkeypatch):
    def create_server(_):
        raise OSError("cannot assign the requested address")

    monkeypatch.setattr("orch.cli.endpoint_proxy.socket", SimpleNamespace(create_server=create_server))
    async with (
        serve(Upstream(URL(f"http://{refusing_address()}"))) as proxy,
        aiohttp.ClientSession() as session,
        session.get(proxy.link.replace(LOGIN, "/page"), allow_redirects=False) as response,
    ):
        assert (response.url.host, response.status) == ("127.0.0.1", 403)
