"""One caller cannot take a server's memory, its event loop or its capacity for waiting requests."""

from __future__ import annotations

import asyncio
import gzip
import io
import json
import time
import zlib
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import pytest

from orch.common import stalls
from orch.common.rpc.admission import Admission
from orch.common.telemetry import Telemetry
from orch.core.operations.weight import is_heavy
from orch.model.spec.files.parse_api import parse_api
from orch.server.api.http.callers import THREADS, TURN_SECONDS, Callers, Visit
from orch.server.api.http.light_files import TooHeavy, light_host
from tests.support.secured import Secured, job_of, secured, shell_task
from tests.support.wait import TIMEOUT

WRITER = 'namespace "default" { policy = "write" }'


@asynccontextmanager
async def unfinished(api: Secured, path: str, token: str, megabytes: int) -> AsyncIterator[asyncio.Task[bytes]]:
    """A request whose compressed body never ends; the task gives the start of the response."""
    reader, writer = await asyncio.open_connection("127.0.0.1", int(api.cluster.address.rpartition(":")[2]))
    body = gzip.compress(b" " * (megabytes << 20), 1)[:-4]
    head = f"X-Nomad-Token: {token}\r\nContent-Encoding: gzip\r\nContent-Length: {len(body) + 4}"
    writer.write(f"PUT {path} HTTP/1.1\r\nHost: localhost\r\n{head}\r\n\r\n".encode() + body)
    response = asyncio.create_task(reader.read(4096))
    try:
        yield response
    finally:
        response.cancel()
        writer.close()


async def test_a_body_is_read_only_after_authorization_and_within_the_memory_limits(tmp_path: Path) -> None:
    async with secured(tmp_path, http_body_memory_mb="64") as api, asyncio.timeout(TIMEOUT):
        tenant, reader = await api.secret("w", WRITER), await api.secret("r", 'node { policy = "read" }')
        for path, token, expected in (
            ("/v1/jobs", "", b"403 Forbidden"),
            ("/v1/jobs", reader, b"403 Forbidden"),
            ("/v1/search", "unknown", b"403 Forbidden"),
            ("/v1/acl/login", "", b"larger than 256 KiB"),
            ("/v1/var/open", "", b"without a valid token would take more than 4 MiB"),
        ):
            async with unfinished(api, path, token, 5) as response:
                assert expected in await response
        large = {"Job": job_of("large", shell_task("true"), Meta={"k": "x" * 900_000})}
        async with AsyncExitStack() as stack:
            responses = [await stack.enter_async_context(unfinished(api, "/v1/jobs", tenant, 15)) for _ in range(3)]
            first = await next(asyncio.as_completed(responses))
            assert b"429 Too Many" in first and b"Retry-After" in first and b"http_body_memory_mb" in first
            await api.ok("PUT", "/v1/jobs", large)
        padded = json.dumps({"Prefix": "x", "Context": "jobs"}).encode() + b" " * (12 << 20)
        for _ in range(4):  # more than the limit in all, so each request has released its memory
            async with api.session.put(
                "/v1/search", data=io.BytesIO(padded), compress="gzip", headers={"X-Nomad-Token": api.root}
            ) as done:
                assert done.status == 200


async def test_every_form_of_compression_is_read(tmp_path: Path) -> None:
    text = json.dumps({"Prefix": "x", "Pad": "y" * 600_000, "Context": "jobs"}).encode()
    async with secured(tmp_path) as api:
        for encoding, data, status in (
            ("gzip", gzip.compress(text[:9]) + gzip.compress(text[9:]), 200),
            ("deflate", zlib.compress(text), 200),
            ("deflate", zlib.compress(text, wbits=-15), 200),
            ("gzip", gzip.compress(text)[:-5], 400),
            ("br", text, 400),
            ("identity", json.dumps({"Pad": [{}] * 10_000}).encode(), 413),
        ):
            headers = {"X-Nomad-Token": api.root, "Content-Encoding": encoding}
            async with api.session.put("/v1/search", data=data, headers=headers) as response:
                assert response.status == status, encoding


async def test_streams_and_blocking_queries_are_limited_for_each_token(tmp_path: Path) -> None:
    async with secured(tmp_path, http_max_waiting_per_token="1") as api, asyncio.timeout(TIMEOUT):
        tenant, blocking = await api.secret("w", WRITER), "/v1/jobs?index=99999&wait=1ms"
        async with api.session.get("/v1/event/stream?topic=Job", headers={"X-Nomad-Token": tenant}):
            for path in (blocking, "/v1/event/stream?topic=Job"):
                status, text = await api.raw("GET", path, token=tenant)
                assert status == 429 and "http_max_waiting_per_token" in text
            assert await api.ok("GET", "/v1/jobs", token=tenant) == await api.ok("GET", blocking) == []
        while (await api.raw("GET", blocking, token=tenant))[0] == 429:
            pass


async def test_the_log_names_a_request_that_holds_the_loop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async with secured(tmp_path) as api:
        token = await api.token("w", WRITER)
        monkeypatch.setattr(stalls, "STALL_SECONDS", -1.0)
        await api.raw("GET", "/v1/job/web", token=token["SecretID"])
        assert f"GET /v1/job/{{job_id:.*}} of the token {token['AccessorID']} held the event loop" in caplog.text
        measures = api.cluster.server.replica.telemetry.measures(time.monotonic())
        assert "nomad.orch.loop_lag" in {one.name for one in measures}


async def test_other_callers_run_between_the_turns_of_a_busy_caller() -> None:
    known, order = Callers({}, Admission(Telemetry())), list[str]()

    async def request(name: str) -> None:
        caller = known.named(name, is_anonymous=False, has_acl=True)
        await caller.turn()
        order.append(name)
        caller.charge(TURN_SECONDS)

    await asyncio.gather(*map(request, ["busy"] * 4 + ["other"]))
    assert order == ["busy", "other", "busy", "busy", "busy"]


async def test_work_on_a_thread_counts_after_its_client_has_left() -> None:
    caller = Callers({}, Admission(Telemetry())).named("busy", is_anonymous=False, has_acl=True)
    started, release = asyncio.Queue[None](), asyncio.Event()

    async def work() -> None:
        started.put_nowait(None)
        await release.wait()

    for _ in range(THREADS):
        request = asyncio.create_task(Visit(caller, "PUT").expensive(work))
        await started.get()
        request.cancel()
        await asyncio.wait((request,))
    assert caller.threads.locked()
    release.set()
    await Visit(caller, "PUT").expensive(work)


def test_the_weight_of_a_job_does_not_depend_on_its_bytes() -> None:
    assert not is_heavy(job_of("web", shell_task("x" * 20_000)))
    assert is_heavy(job_of("web", *[{}] * 100))


@pytest.mark.parametrize(
    "expression",
    [
        "length([for a in range(1000) : [for b in range(1000) : a * b]])",
        'try(sha256(indent(9000000, "\\n")), "")',
        'regex_replace("a", "a", "b")',
    ],
)
def test_a_file_that_computes_much_is_not_evaluated_on_a_thread(expression: str) -> None:
    source = 'job "j" {\n meta {\n k = %s\n }\n}'
    assert parse_api(source % 'upper("a")', host=light_host()).job is not None
    with pytest.raises(TooHeavy):
        parse_api(source % expression, host=light_host())


async def test_validation_says_nothing_about_a_namespace_that_the_token_cannot_read(tmp_path: Path) -> None:
    async with secured(tmp_path) as api:
        await api.ok("PUT", "/v1/namespace/secret", {"Name": "secret"})
        tenant = await api.secret("w", WRITER)
        for namespace, status in (("secret", 403), ("missing", 403), ("*", 403), ("default", 200)):
            body = {"Job": job_of("web", shell_task("true"), Namespace=namespace)}
            assert (await api.raw("PUT", "/v1/validate/job", body, tenant))[0] == status
