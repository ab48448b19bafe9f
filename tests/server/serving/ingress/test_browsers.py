"""What pages, load balancers and particular programs need from the ingress."""

import pytest
from aiohttp import web

from tests.server.serving.ingress.replicas import TOKEN, says
from tests.support.cases import cases

PAGE = "https://app.example.com"
ANONYMOUS = {"Authorization": ""}


@pytest.mark.parametrize(
    ("path", "headers", "location"),
    [
        ("/team/chat?a=1", {"Sec-Fetch-Mode": "navigate"}, "/team/chat/?a=1"),
        ("/team/chat", {"Upgrade-Insecure-Requests": "1"}, "/team/chat/"),
        ("/team/chat", {"Accept": "text/html"}, None),
        ("/team/chat/", {"Sec-Fetch-Mode": "navigate"}, None),
    ],
)
async def test_only_a_navigation_to_the_bare_url_is_redirected(rig, path, headers, location):
    await rig.serve(says("page"))
    async with rig.client.get(path, headers=headers, allow_redirects=False) as response:
        assert (response.status, response.headers.get("Location")) == (307 if location else 200, location)


@pytest.mark.parametrize(("allowed", "status"), [((PAGE,), 204), (("*",), 204), (("https://other",), 401), ((), 401)])
async def test_a_preflight_needs_no_token_and_wakes_nothing(rig, allowed, status):
    endpoint = rig.route(allowed_origins=allowed)
    asks = {"Origin": PAGE, "Access-Control-Request-Method": "POST", "Access-Control-Request-Headers": "authorization"}
    async with rig.client.options("/team/chat/v1", headers=ANONYMOUS | asks) as response:
        assert response.status == status
        assert response.headers.get("Access-Control-Allow-Headers") == ("authorization" if status == 204 else None)
    assert (endpoint.take_load(), rig.front.has_news.is_set()) == (None, False)


async def test_an_allowed_origin_reads_responses_and_errors(rig):
    await rig.serve(says("fine"), allowed_origins=(PAGE,), max_request_bytes=1)
    for headers, body, status in (({}, b"", 200), (ANONYMOUS, b"", 401), ({}, b"long", 413)):
        async with rig.client.post("/team/chat/", headers={"Origin": PAGE, **headers}, data=body) as response:
            assert (response.status, response.headers["Access-Control-Allow-Origin"]) == (status, PAGE)


async def test_the_token_may_be_in_x_api_key_and_a_program_may_ask_for_localhost(rig):
    async def program(request):
        return web.Response(
            text=f"{request.host} {request.headers['X-Forwarded-Host']} {'x-api-key' in request.headers}"
        )

    await rig.serve(program, host_header="localhost:8000")
    assert await rig.text(headers={**ANONYMOUS, "x-api-key": TOKEN}) == (
        200,
        f"localhost:8000 127.0.0.1:{rig.port} False",
    )
    assert (await rig.text(headers={**ANONYMOUS, "x-api-key": "wrong"}))[0] == 401


async def test_affinity_keeps_a_caller_on_one_replica(rig):
    await rig.serve(says("a"), says("b"), has_affinity=True)
    seen = [{await rig.text(headers={"X-Forwarded-For": f"10.0.0.{n}"}) for _ in range(3)} for n in range(30)]
    assert ({len(one) for one in seen}, len(set().union(*seen))) == ({1}, 2)


async def test_a_load_balancers_check_needs_no_token(rig):
    assert await rig.text("/healthz", headers=ANONYMOUS) == (200, "ok")
    rig.front.is_retiring = True
    assert (await rig.text("/healthz", headers=ANONYMOUS))[0] == 503


@cases(
    "method, headers, status",
    preflight=("OPTIONS", {"Access-Control-Request-Method": "POST"}, 204),
    other_options_request=("OPTIONS", {}, 503),
    other_method=("POST", {"Access-Control-Request-Method": "POST"}, 503),
    form_to_the_bare_url=("POST", {"Sec-Fetch-Mode": "navigate"}, 503),
)
async def test_what_the_ingress_answers_itself_for_a_caller_with_access(rig, method, headers, status):
    rig.route(allowed_origins=(PAGE,), is_stopped=True)
    assert (await rig.text("/team/chat", method, headers={"Origin": PAGE, **headers}, allow_redirects=False))[
        0
    ] == status


async def test_a_preflight_allows_the_method_for_its_origin(rig):
    rig.route(allowed_origins=(PAGE,))
    asks = {"Origin": PAGE, "Access-Control-Request-Method": "PUT"}
    async with rig.client.options("/team/chat/", headers=ANONYMOUS | asks) as response:
        allowed = [response.headers[f"Access-Control-{name}"] for name in ("Allow-Origin", "Allow-Methods", "Max-Age")]
    assert allowed == [PAGE, "PUT", "600"]


async def test_affinity_tells_callers_with_one_address_apart_by_their_tokens(rig):
    tokens = [f"token-{number}" for number in range(30)]
    await rig.serve(says("a"), says("b"), has_affinity=True, tokens=tokens)
    assert len({await rig.text(headers={"Authorization": f"Bearer {token}"}) for token in tokens}) == 2


async def test_without_acls_a_redirect_may_lead_to_any_endpoint_and_the_program_gets_all_headers(rig):
    async def program(request):
        return web.Response(status=307, headers={"Location": "/rival/model/"}, text=request.headers["Authorization"])

    rig.front._needs_token = False
    await rig.serve(program)
    rig.route(path="/rival/model")
    async with rig.client.get("/team/chat/", allow_redirects=False) as response:
        assert (response.headers["Location"], await response.text()) == ("/rival/model/", f"Bearer {TOKEN}")


async def test_the_program_learns_the_callers_address_after_those_of_earlier_proxies(rig):
    async def program(request):
        return web.Response(text=request.headers["X-Forwarded-For"])

    await rig.serve(program)
    assert await rig.text(headers={"X-Forwarded-For": "10.0.0.1"}) == (200, "10.0.0.1, 127.0.0.1")
