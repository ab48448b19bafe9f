"""One suite for `Client` and `AsyncClient`, against a real server and against scripted responses."""

from __future__ import annotations

import re
import socket
import threading
from collections import deque
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

import pytest

import orch
from orch.model.errors import BadRequest
from orch.sdk.client import async_calls, calls
from scripts.client.generate import files
from tests.sdk.client.connections import Connect
from tests.support.ports import refusing_address
from tests.support.request_endpoint import job


def response(status: int = 200, body: str = "", headers: str = "") -> bytes:
    return f"HTTP/1.1 {status} X\r\nContent-Length: {len(body)}\r\n{headers}\r\n{body}".encode()


@contextmanager
def scripted(*connections: tuple[bytes | None, ...]) -> Iterator[tuple[str, list[str]]]:
    """A server with the responses of each connection; None: no response. Gives its address and the request heads."""
    heads: list[str] = []

    def serve() -> None:
        for responses in connections:
            connection, _ = listening.accept()
            with connection, connection.makefile("rb") as lines:
                for one in responses:
                    heads.append(b"".join(iter(lines.readline, b"\r\n")).decode())
                    lines.read(sum(map(int, re.findall(r"Content-Length: (\d+)", heads[-1]))))
                    connection.sendall(one or b"")

    with socket.create_server(("127.0.0.1", 0)) as listening:
        listening.settimeout(30)
        thread = threading.Thread(target=serve)
        thread.start()
        yield f"127.0.0.1:{listening.getsockname()[1]}", heads
        thread.join()


def test_generated_modules_are_current() -> None:
    outdated = [path.name for path, text in files().items() if path.read_text() != text]
    assert not outdated, "run `python -m scripts.generate`"


def test_jobs_are_written_read_and_listed_page_by_page(client: orch.Client, name: str) -> None:
    ids = [f"{name}-{letter}" for letter in "abc"]
    for job_id in ids:
        client.put("/v1/jobs", {"Job": job(job_id)})
    data, meta = client.get(f"/v1/job/{ids[0]}")
    assert data["ID"] == ids[0] and meta.index == data["ModifyIndex"] and meta.known_leader
    assert [one["ID"] for one in client.pages("/v1/jobs", prefix=f"{name}-", per_page=2)] == ids


def test_typed_responses_have_every_field(client: orch.Client, name: str) -> None:
    registered = client.register_job(job(name))
    assert registered["JobModifyIndex"] and registered["Warnings"] == ""
    assert (client.job(name)["ID"], client.job(name)["ParentID"]) == (name, "")
    assert client.evaluation(registered["EvalID"])["StatusDescription"] == ""  # the server omits empty fields


def test_fields_of_a_newer_server_are_kept(connect: Connect) -> None:
    body = '{"ID": "web", "New": false, "TaskGroups": [{"Tasks": [{"Newer": {"a": 1}}]}]}'
    with scripted((response(200, body, "Content-Type: application/json\r\n"),)) as (address, _):
        found: Any = connect(address).job("web")
    assert found["New"] is False and found["TaskGroups"][0]["Tasks"][0]["Newer"] == {"a": 1}


def test_watch_yields_the_current_state_and_each_change(client: orch.Client, name: str) -> None:
    client.register_job(job(name, Priority=10))
    seen = client.watch(f"/v1/job/{name}")
    assert next(seen).data["Priority"] == 10
    with ThreadPoolExecutor(1) as pool:
        changed = pool.submit(next, (one for one in seen if one.data["Priority"] == 20))
        client.register_job(job(name, Priority=20))
        assert changed.result().data["Version"] == 1


def test_many_blocking_queries_wait_concurrently(client: orch.Client, name: str) -> None:
    client.register_job(job(name, Priority=10))
    index = client.get(f"/v1/job/{name}").meta.index
    with ThreadPoolExecutor(20) as pool:
        waiting = [pool.submit(client.get, f"/v1/job/{name}", index=index, wait="60s") for _ in range(20)]
        client.register_job(job(name, Priority=20))
        assert all(one.result().meta.index > index for one in waiting)


def test_events_are_streamed_as_they_happen(client: orch.Client, name: str) -> None:
    for event in client.stream("/v1/event/stream", topic=f"Job:{name}"):
        if event:
            assert event["Events"][0]["Type"] == "JobRegistered"
            break
        client.register_job(job(name))


def test_error_responses_raise_with_the_servers_message(client: orch.Client) -> None:
    with pytest.raises(orch.NotFound, match=r"^job not found$") as missing:
        client.get("/v1/job/none")
    assert missing.value.status == 404
    with pytest.raises(orch.BadRequest, match=r"^the body has no job"):
        client.put("/v1/jobs", {"Padding": "x" * (2 << 20)})


@pytest.mark.parametrize(
    ("status", "text", "kind"),
    [
        (401, "log in", orch.Unauthorized),
        (403, "Permission denied", orch.Forbidden),
        (409, "changed", orch.Conflict),
        (429, "too many queries", orch.Unavailable),
        (500, "No cluster leader", orch.NoLeader),
        (500, "oh", orch.OrchError),
        (502, "region eu is unreachable", orch.Unavailable),
        (504, "late", orch.Timeout),
    ],
)
def test_http_statuses_map_to_error_classes(connect: Connect, status: int, text: str, kind: type[Exception]) -> None:
    with scripted((response(status, text),)) as (address, _), pytest.raises(kind) as caught:
        connect(address).get("/v1/jobs")
    assert (type(caught.value), str(caught.value)) == (kind, text)


def test_an_unreachable_server_or_invalid_address_is_reported(connect: Connect) -> None:
    with pytest.raises(orch.SystemFailure, match=r"no server responds at http://127\.0\.0\.1:9"):
        connect("127.0.0.1:9").get("/v1/jobs")
    with scripted((b"SSH-2.0\r\n\r\n",)) as (address, _), pytest.raises(orch.SystemFailure, match="respond with HTTP"):
        connect(address).get("/v1/jobs")
    for invalid in ("ftp://somewhere", "http://somewhere:port"):
        with pytest.raises(orch.BadRequest, match="is not a server address"):
            connect(invalid)


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_an_address_without_a_port_means_4646(connect: Connect, scheme: str, monkeypatch: pytest.MonkeyPatch) -> None:
    ports = []
    real_resolve = socket.getaddrinfo

    def resolve(host: str, port: int, *arguments: Any, **options: Any) -> Any:
        if host != "orch.test":  # a lookup of another thread
            return real_resolve(host, port, *arguments, **options)
        ports.append(port)
        raise socket.gaierror(socket.EAI_NONAME, "unknown host")

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    with pytest.raises(orch.SystemFailure, match="cannot resolve"):
        connect(f"{scheme}://orch.test").get("/v1/jobs")
    assert ports == [4646]


def test_a_refused_connection_to_an_address_without_a_port_names_the_default_port(
    connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    host, port = refusing_address().rpartition("/")[2].split(":")
    found = [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (host, int(port)))]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *arguments, **options: found)
    with pytest.raises(orch.SystemFailure, match=r"no server responds at .* means port 4646"):
        connect("https://orch.test").get("/v1/jobs")


@pytest.mark.parametrize(("path", "prefix"), [("/", ""), ("/a b/c%2Fd", "/a%20b/c%2Fd"), ("/orch/", "/orch")])
def test_the_path_of_an_address_comes_before_each_request(connect: Connect, path: str, prefix: str) -> None:
    with scripted((response(),)) as (address, heads):
        connect(address + path, namespace="prod").get("/v1/x", topic=["Job:a b", "Node"], follow=True, none=None)
    assert heads[0].split()[1] == f"{prefix}/v1/x?namespace=prod&topic=Job%3Aa+b&topic=Node&follow=true"


@pytest.mark.parametrize("status", [301, 302, 303, 307, 308])
@pytest.mark.parametrize("is_stream", [False, True])
def test_a_redirect_is_an_error(connect: Connect, address: str, status: int, is_stream: bool) -> None:
    moved = response(status, "<html>", f"Location: {address}/v1/jobs?session=private\r\n")
    with scripted((moved,)) as (proxy, heads):
        client = connect(f"{proxy}/orch", token="secret")
        with pytest.raises(orch.OrchError, match=f"redirects to {address}/v1/jobs, and orch follows no") as raised:
            list(client.read("/v1/jobs")) if is_stream else client.get("/v1/jobs")
    assert (raised.value.status, heads[0].split()[1]) == (status, "/orch/v1/jobs")


def test_watch_continues_after_status_429(connect: Connect, monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (calls, async_calls):
        monkeypatch.setattr(module, "BUSY_SECONDS", 0)
    with scripted((response(429), response(200, "changed"), response(502, "gone"))) as (address, heads):
        seen = connect(address).watch("/v1/jobs", index=7)
        assert next(seen).data == "changed"
        with pytest.raises(orch.Unavailable, match="gone"):
            next(seen)
    assert heads[0] == heads[1]


def test_writes_with_the_same_idempotency_key_are_applied_once(
    client: orch.Client, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(orch.sdk.client.base.Caller, "headers_of", lambda *_: {"Idempotency-Key": name})
    first = client.put("/v1/jobs", {"Job": job(name)}).data
    assert client.put("/v1/jobs", {"Job": job(name)}).data == first
    evals = client.job_evaluations(name)  # a scheduler may have added a blocked evaluation
    assert [one["ID"] for one in evals if one["TriggeredBy"] == "job-register"] == [first["EvalID"]]
    monkeypatch.undo()
    assert client.put("/v1/jobs", {"Job": job(name)}).data["EvalID"] != first["EvalID"]


@pytest.mark.parametrize("method", ["DELETE", "POST"])
def test_a_write_is_retried_with_the_same_key_after_a_lost_connection(connect: Connect, method: str) -> None:
    with scripted((response(), None), (response(),)) as (address, heads):
        client = connect(address)
        client.request(method, "/v1/job/one", None, {})
        client.request(method, "/v1/job/two", None, {})
    keys = [re.findall(r"Idempotency-Key: (\w+)", head) for head in heads]
    assert len(keys) == 3 and keys[0] != keys[1] == keys[2] and all(keys)


def test_a_thread_that_loses_the_last_idle_connection_opens_another(address: str) -> None:
    class Taken(deque[Any]):
        """Looks as if it had a connection, which another thread then takes."""

        def __bool__(self) -> bool:
            return True

    client = orch.Client(address)
    client._pool = Taken()
    assert client.leader()


@pytest.mark.parametrize("ending", ["\r", "\n", "\r\n"])
def test_a_token_with_a_line_ending_is_rejected_without_being_quoted(connect: Connect, ending: str) -> None:
    with pytest.raises(orch.BadRequest, match="token has a line ending") as caught:
        connect(refusing_address(), token=f"SECRET{ending}").get("/v1/jobs")
    assert "SECRET" not in str(caught.value)


def test_a_csi_secret_with_a_line_ending_is_rejected_without_being_quoted() -> None:
    client = orch.Client("http://127.0.0.1:1")
    client.plugin_secrets = {"key": "private\n"}
    with pytest.raises(BadRequest, match="a CSI secret has a line ending") as caught:
        client.headers()
    assert "private" not in str(caught.value)
