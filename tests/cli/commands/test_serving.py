"""`orch serve` and `orch endpoint`, with a real ingress."""

import asyncio
import json
import shutil
import signal
import ssl
from contextlib import contextmanager
from types import SimpleNamespace

import aiohttp
import pytest
from aiohttp import web

import orch
from orch.cli import endpoint_proxy
from orch.common.platform import certificates
from tests.cli.commands.members import SMALL, fields, rows
from tests.cli.commands.responses import respond, with_fields
from tests.support.cases import cases
from tests.support.serving import PROGRAM, endpoint_job, ingresses, status_of
from tests.support.wait import wait_until

SERVE = f"serve -name chat -network host {SMALL}"


@pytest.fixture(scope="module", autouse=True)
def ingress(world):
    with ingresses(world):
        yield


def waiting(member):
    member(f"{SERVE} -detach -node-pool empty -- true")
    return orch.endpoint("chat", cluster=member.cluster)


def test_a_served_program_responds_to_a_token_until_that_token_is_revoked(member, world):
    shutil.copy(PROGRAM, "app.py")
    served = member(f"{SERVE} -check /health app.py")
    url = served.out.strip()
    assert f'curl -H "Authorization: Bearer $(orch endpoint token chat)" {url}/health' in served.err
    # Until the ingress reports on the replica, the state is that of its node. The first report may still say 0.
    reports = world.parts.server.endpoints.reports
    wait_until(lambda: reports[1].ready.get(f"/{member.namespace}/chat") == 1)
    wait_until(lambda: json.loads(member("status -json chat").out)["State"] == "running")
    assert rows(member("endpoint list").out) == [
        {"Name": "chat", "State": "running", "Replicas": "1 of 1 (1..1)", "URL": url}
    ]
    assert fields(member("job status chat").out)["URL"] == url
    assert "URL" not in fields(member("job status chat", program="nomad").out)

    token, other = (member(f"endpoint token chat {name}").out.strip() for name in ("app", ""))
    assert (status_of(url), status_of(url, token)) == (401, 200)
    shown = member("endpoint status chat").out
    assert (fields(shown)["State"], fields(shown)["URL"]) == ("running", url) and "\napp " in shown
    member("endpoint revoke chat app")
    assert (status_of(url, token), status_of(url, other)) == (401, 200)
    assert len(json.loads(member("endpoint status -json chat").out)["Tokens"]) == 1


def test_flags_set_the_endpoint_and_scale_changes_its_range(member):
    member(f"{SERVE} -detach -node-pool empty -replicas 1..2 -concurrency 7 -- true")
    member("endpoint scale chat 2..5")
    assert "-help" in member("endpoint scale chat many", code=1).err
    block = member.cluster.job("chat").describe()["Orch"]["Endpoint"]
    assert (block["MinReplicas"], block["MaxReplicas"], block["Concurrency"]) == (2, 5, 7)


def test_the_logs_of_a_replica_name_its_allocation(member):
    task = {"Config": {"command": "/bin/sh", "args": ["-c", "echo loading; exec sleep 300"]}}
    job = member.cluster.submit({**endpoint_job("chat", task=task), "Namespace": member.namespace}).wait("running")
    wait_until(lambda: "loading" in job.logs())
    assert member("logs -stdout chat").out == f"main[0] main ({job.allocations()[0]['ID'][:8]}) | loading\n"


def test_advice_repeats_a_namespace_flag_and_names_no_needless_ca(member, tmp_path):
    (ca := tmp_path / "ca").write_text(certificates.new_ca("test", 1).certificate)
    waiting(member)
    scope = f"-namespace {member.namespace}"
    assert f"`orch endpoint revoke {scope} chat app`" in member(f"endpoint token {scope} chat app").err
    assert "--cacert" not in member(f"endpoint status -ca-cert {ca} chat").out


def test_a_wrong_line_serves_nothing(member):
    assert "-name" in member("serve -- true", code=1).err
    assert "bug in orch" not in member(f"{SERVE} -replicas many -- true", code=1).err
    assert member("endpoint list").out == "No endpoints\n"


def test_an_interrupt_leaves_the_rollout_running(member, monkeypatch):
    monkeypatch.setattr("orch.sdk.endpoint.serving.follow_release", lambda *_: signal.raise_signal(signal.SIGINT))
    assert "The rollout continues" in member(f"{SERVE} -node-pool empty -- true", code=130).err
    assert (len(member.cluster.jobs()), member.stopped()) == (1, set())


def test_status_names_a_sleeping_endpoint(member):
    job = endpoint_job("idle", MinReplicas=0)
    member.cluster.submit({**job, "Namespace": member.namespace, "NodePool": "empty"})
    member("job scale -detach idle 0")
    wait_until(lambda: "sleeping" in member("endpoint list").out)
    wait_until(lambda: "running (sleeping)" in member("job status").out)  # the job's health follows its count
    assert "jobs: 1 sleeping" in member("status").out
    assert fields(member("job status idle").out)["Status"] == "running (sleeping)"
    assert "sleeping" not in member("status", program="nomad").out


def test_open_has_a_token_only_while_it_runs(member, monkeypatch):
    endpoint, seen, handlers = waiting(member), [], {}

    @contextmanager
    def browser(_, link):
        seen.extend(token["Name"] for token in endpoint.tokens())
        handlers[signal.SIGHUP]()  # the terminal is closed
        yield

    monkeypatch.setattr("orch.cli.commands.ui.opened", browser)
    monkeypatch.setattr(signal, "signal", handlers.__setitem__)
    assert "/.orch-open?key=" in member("endpoint open chat").out
    assert (len(seen), endpoint.tokens()) == (1, [])
    assert signal.SIGTERM in handlers


def submitted(monkeypatch, tokens=(), **status):
    """`serve` gets an endpoint with this status. Returns the list of the submitted programs."""
    found = {"Problems": None, "NeedsToken": False, "URLs": ["http://chat"], "Check": "", **status}
    endpoint = SimpleNamespace(
        job=SimpleNamespace(id="chat"), url="http://chat", status=found.copy, tokens=lambda: tokens
    )
    programs = []
    monkeypatch.setattr("orch.sdk.endpoint.serving.submit_release", lambda _, *line: programs.append(line) or endpoint)
    monkeypatch.setattr("orch.sdk.endpoint.serving.follow_release", lambda *_: None)
    return programs


@cases(
    "line, program",
    after_a_script=("App.PY -- -v -- x", ("App.PY", ["--", "-v", "--", "x"])),
    that_are_orchs_with_two_dashes=("app.py --port 80 --token X", ("app.py", ["--port", "80", "--token", "X"])),
    after_a_command=("-- npm -- start", ("npm", ["--", "start"])),
)
def test_the_program_gets_all_words(run, monkeypatch, line, program):
    programs = submitted(monkeypatch)
    assert (run("serve", "-name", "chat", *line.split()).code, programs) == (0, [program])


@cases(
    "flags, tokens, status, warnings",
    no_acls=((), (), {}, ""),
    a_token_that_exists=(
        (),
        ("app",),
        {"NeedsToken": True},
        "Callers need a token. This call creates one:\n"
        '  curl -H "Authorization: Bearer $(orch endpoint token chat)" http://chat/\n',
    ),
    a_problem=((), (), {"Problems": ["no room"]}, "Warning: no room\n"),
    a_problem_of_a_release_that_has_just_begun=(("-detach",), (), {"Problems": ["no room"]}, ""),
)
def test_the_warnings_of_serve_with(run, monkeypatch, flags, tokens, status, warnings):
    submitted(monkeypatch, tokens, **status)
    assert run("serve", "-name", "chat", *flags, "app.py") == (0, "http://chat\n", warnings)


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    """A CA, a certificate for the name `server.test` only, and a client's certificate."""
    directory, ca, key = tmp_path_factory.mktemp("pki"), certificates.new_ca("test", 1), certificates.new_key()
    server = certificates.issue(ca, certificates.public_key_of(key), ["server.test"], 1, is_server=True)
    client = certificates.new_client(ca, "global", 1)
    files = {"ca": ca.certificate, "server": server + key, "cert": client.certificate, "key": client.key}
    for name, text in (files | {"both": client.certificate + client.key}).items():
        (directory / name).write_text(text)
    return directory


def described(monkeypatch, cause="", **fields):
    """The endpoint `chat` of a cluster that is not asked."""
    counts = dict.fromkeys(("Healthy", "Count", "MinReplicas", "MaxReplicas", "Open", "Waiting"), 0)
    status = {"Name": "chat", "State": "ready", "URLs": ["https://chat"], "Check": "", "Points": None, "Problems": None}
    defaults = {"NeedsToken": False, "HasClusterCertificate": True, "JobState": "degraded", "Cause": cause}
    respond(monkeypatch, "/v1/endpoint/chat", status | counts | defaults | fields)
    respond(monkeypatch, "/v1/endpoint/chat/tokens", [])


@cases(
    "flags, fields, words",
    no_files=("", {}, ""),
    the_clusters_certificate=("-ca-cert ca", {}, "--cacert ca "),
    a_public_certificate=("-ca-cert ca", {"HasClusterCertificate": False}, ""),
    a_clients_certificate=("-client-cert cert -client-key key", {}, "--cert cert --key key "),
    a_key_in_the_certificates_file=("-client-cert both", {}, "--cert both --key both "),
    a_token_instead=("-client-cert both", {"NeedsToken": True}, '-H "Authorization: Bearer $TOKEN" '),
)
def test_the_curl_line_with(run, pki, monkeypatch, flags, fields, words):
    monkeypatch.chdir(pki)
    described(monkeypatch, **fields)
    assert run("endpoint", "status", *flags.split(), "chat").out.endswith(f"\ncurl {words}https://chat/\n")


def test_status_sums_the_last_hour_and_says_what_serves_and_why_requests_wait(run, monkeypatch):
    points = [{"Requests": 5, "Errors": 1}, {"Requests": 2, "Errors": 0}]
    serving = [{"JobVersion": 3, "Inputs": ["model@2"], "Replicas": 1}]
    load = {"Open": 4, "Waiting": 6, "WaitReason": "no room", "Problems": ["sick"]}
    counts = {"Healthy": 1, "Count": 2, "MinReplicas": 0, "MaxReplicas": 8}
    described(monkeypatch, "the release of version 4 has failed", Points=points, Serving=serving, **load, **counts)
    assert fields(run("endpoint", "status", "chat").out) == {
        "Name": "chat",
        "State": "degraded",
        "Cause": "the release of version 4 has failed",
        "URL": "https://chat",
        "Replicas": "1 of 2 (0..8)",
        "Serving": "job version 3, model@2 (1 replica(s))",
        "Requests": "4 open, 6 waiting",
        "Waiting Because": "no room",
        "Last Hour": "7 request(s), 1 error(s)",
        "Problem": "sick",
    }


@pytest.fixture
def opened(run, pki, monkeypatch):
    """Runs `endpoint open` up to the start of its proxy, and returns the command's result and the proxy's upstream."""

    def open_page(flags="", **fields):
        upstreams = []
        monkeypatch.chdir(pki)
        monkeypatch.setattr(signal, "signal", lambda *_: None)
        monkeypatch.setattr("orch.cli.commands.serving._show", lambda _, upstream: upstreams.append(upstream))
        described(monkeypatch, **fields)
        return run("endpoint", "open", *flags.split(), "chat"), *upstreams

    return open_page


async def echo(request):
    if request.headers.get("Upgrade") == "websocket":
        await (socket := web.WebSocketResponse()).prepare(request)
        await socket.send_str("connected")
        await socket.close()
        return socket
    return web.Response(text=request.headers.get("Authorization", "no token"))


async def test_open_reaches_an_ingress_with_the_clusters_ca_name_and_client_certificate(opened, pki):
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=pki / "ca")
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_cert_chain(pki / "server")
    async with await asyncio.get_running_loop().create_server(web.Server(echo), "127.0.0.1", 0, ssl=context) as ingress:
        url = f"https://127.0.0.1:{ingress.sockets[0].getsockname()[1]}/default/chat"
        ran, upstream = opened("-ca-cert ca -client-cert both -tls-server-name server.test", URLs=[url])
        async with (
            endpoint_proxy.serve(upstream) as proxy,
            aiohttp.ClientSession(cookie_jar=aiohttp.CookieJar(unsafe=True)) as browser,
        ):
            async with browser.get(proxy.link) as page:
                assert (ran, await page.text()) == ((0, "", ""), "no token")
            async with browser.ws_connect(f"http://{proxy.address}/") as socket:
                assert await socket.receive_str() == "connected"


@pytest.mark.parametrize("is_the_clusters", [True, False])
def test_only_an_ingress_with_its_own_certificate_may_have_a_public_ca_and_its_own_name(
    opened, monkeypatch, is_the_clusters
):
    trusting = []
    monkeypatch.setattr(ssl.SSLContext, "load_default_certs", lambda context: trusting.append(context))
    _, upstream = opened("-ca-cert ca -tls-server-name server.test", HasClusterCertificate=is_the_clusters)
    expected = ("server.test", False) if is_the_clusters else ("", True)
    assert (upstream.server_name, upstream.tls in trusting) == expected


def test_a_token_that_open_cannot_revoke_is_named(opened, monkeypatch):
    respond(monkeypatch, "/v1/endpoint/chat/token/.*", {"Unconfirmed": None}, "PUT")
    respond(monkeypatch, "/v1/endpoint/chat/token/.*", orch.Forbidden("expired"), "DELETE")
    ran, upstream = opened(NeedsToken=True)
    assert ran.code == 0 and 'cannot revoke the token "open-' in ran.err and upstream.token.startswith("orch_")


def test_a_sleeping_endpoint_is_told_from_a_namesake_and_a_problem_is_shown(member, monkeypatch):
    waiting(member)
    respond(monkeypatch, "/v1/jobs", with_fields(Status="running"))
    respond(monkeypatch, "/v1/endpoint/chat", with_fields(Problems=["no room"]))
    assert fields(member("job status chat").out)["Problem"] == "no room"
    respond(monkeypatch, "/v1/state/job/chat", with_fields(Cause="the release of version 4 has failed"))
    assert fields(member("status chat").out)["Cause"] == "the release of version 4 has failed"
    assert "sleeping" not in member("job status").out
    respond(monkeypatch, "/v1/endpoints", with_fields(State="sleeping", Namespace="other"))
    assert "sleeping" not in member("job status").out
