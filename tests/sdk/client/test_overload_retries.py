"""How both clients repeat a request that an overloaded server did not start."""

import ssl
import time
from types import SimpleNamespace

import pytest

import orch
from orch.model.errors import SystemFailure
from orch.model.work import OVERLOAD_HEADER, WorkClass
from orch.sdk.client import async_client, overload, sync_client
from orch.sdk.client.base import TLS
from tests.support.certificates import SERVER, make
from tests.support.web_server import Reply, serve

BUSY = Reply(429, b"busy", {OVERLOAD_HEADER: WorkClass.WRITE.label, "Retry-After": "2"})


@pytest.fixture
def pauses(monkeypatch):
    """The clients' pauses, each with the longest jitter. A pause only advances the clients' clock."""

    async def sleep(seconds):
        pauses.append(seconds)

    def pause(budget, *arguments, pause=overload.RetryBudget.pause, **options):
        return pause(budget, *arguments, **options, clock=clock.monotonic)

    pauses, began = [], time.monotonic()
    clock = SimpleNamespace(monotonic=lambda: began + sum(pauses), sleep=pauses.append)
    monkeypatch.setattr(sync_client, "time", clock)
    monkeypatch.setattr(async_client, "time", clock)
    monkeypatch.setattr(async_client, "asyncio", SimpleNamespace(sleep=sleep))
    monkeypatch.setattr(overload.RetryBudget, "pause", pause)
    monkeypatch.setattr(overload, "JITTER", SimpleNamespace(uniform=max))
    return pauses


def test_a_write_is_repeated_whole_with_its_key_and_growing_pauses(connect, tmp_path, pauses, monkeypatch):
    monkeypatch.setattr(async_client, "LARGE_BODY", 1)
    replies = [*[BUSY] * 4, Reply(body=b"done")]
    with serve(tmp_path, lambda _: replies.pop(0)) as site:
        assert connect(site.url).put("/v1/jobs", b"body").data == "done"
    ((body, _),) = {(request.body, request.headers["Idempotency-Key"]) for request in site.requests}
    assert (body, pauses) == (b"body", [3, 4, 6, 6])


def test_all_attempts_of_a_request_or_of_a_stream_share_the_timeout(connect, tmp_path, pauses):
    with serve(tmp_path, lambda _: BUSY) as site:
        client = connect(site.url, timeout=12)
        for read in (client.get, lambda path: list(client.read(path))):
            with pytest.raises(SystemFailure, match="busy"):
                read("/v1/jobs")
    assert pauses == [3, 4] * 2


def test_responses_refill_a_budget_that_is_used_up(pauses, monkeypatch):
    def is_repeated():
        return client.retry_pause(BUSY.headers, 0, time.monotonic(), 3600) is not None

    monkeypatch.setattr(overload, "MOST_RETRIES", 1)
    client = orch.Client("http://127.0.0.1:1")
    assert [is_repeated(), is_repeated()] == [True, False]
    for _ in range(6):
        client.retry_pause({}, 0, 0, None)
    assert is_repeated()


def test_each_attempt_verifies_the_given_server_name(connect, tmp_path, pauses):
    make(tmp_path, "-server")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / f"{SERVER}.pem", tmp_path / f"{SERVER}-key.pem")
    replies, ca = [BUSY, Reply(body=b"done")], str(tmp_path / "nomad-agent-ca.pem")
    with serve(tmp_path / "site", lambda _: replies.pop(0), tls=context) as site:
        with pytest.raises(SystemFailure, match="mismatch"):
            connect(site.url, tls=TLS(ca=ca, server_name="server.other.nomad")).get("/v1/jobs")
        assert connect(site.url, tls=TLS(ca=ca, server_name="server.global.nomad")).get("/v1/jobs").data == "done"
