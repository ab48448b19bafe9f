"""Which responses of the node a task waits out, and what the task sends."""

import json
import select
import threading
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from orch.task import node_api
from orch.task.node_api import Connection, Rejected
from tests.support.cases import cases
from tests.task.this_process import TaskApi, listening, response

KEPT = "Connection: keep-alive\r\n"


@pytest.fixture(autouse=True)
def pauses(monkeypatch):
    """The task's pauses, which take no real time."""
    made = []

    def pause(seconds):
        made.append(seconds)
        assert len(made) < 300, "the task waits forever"

    monkeypatch.setattr(node_api, "time", SimpleNamespace(monotonic=lambda: sum(made), sleep=pause))
    return made


def at_once(connection):
    return True


@cases(
    "send, connection",
    single_request=(node_api.request, None),
    single_attempt=(node_api.try_request, None),
    kept_connection=(lambda *arguments: Connection().request(*arguments, at_once), "keep-alive"),
)
def test_the_token_the_job_and_the_body_go_with_a(api, send, connection):
    api.scripted = [response(200, b"grant")]
    assert send("PUT", "/v1/calls", b"body") == b"grant"
    [request] = api.requests
    assert (request.method, request.target, request.body) == ("PUT", "/v1/calls?job=job&namespace=team", b"body")
    assert (request.headers["X-Nomad-Token"], request.headers.get("Connection")) == ("token", connection)


@cases(
    "failure, times",
    overload=(response(429), 200),
    unavailable_server=(response(503), 200),
    full_disk=(response(507), 200),
    missing_leader=(response(500, headers="X-Orch-Error-Code: no_leader\r\n"), 200),
    closed_connection=(b"", 1),
    cut_off_response=(response(200, b"whole")[:-1], 1),
    follower_that_does_not_know_the_task_yet=(response(403), 3),
)
def test_a_request_outlasts_a(api, pauses, failure, times):
    api.scripted = [*[failure] * times, response(200, b"whole")]
    assert node_api.request("GET", "/v1/calls") == b"whole"
    assert len(pauses) == times


@pytest.mark.parametrize(("status", "waits"), [(400, False), (404, False), (403, True), (500, True)])
def test_a_rejection_is_final_at_once_or_after_ten_minutes(api, pauses, status, waits):
    api.scripted = [response(status, b"no")] * 300
    with pytest.raises(Rejected, match="GET /v1/calls failed: no"):
        node_api.request("GET", "/v1/calls")
    assert sum(pauses) == pytest.approx(600 * waits, abs=5)


def test_a_single_attempt_ends_at_its_own_timeout(local):
    is_over = threading.Event()

    def respond_late(reader, writer):
        is_over.wait(30)
        writer.write(response(200, b"late"))

    with listening("api.sock", respond_late):
        result = node_api.try_request("PUT", "/v1/calls", b"", 0.01)
        is_over.set()
    assert result is None


def test_requests_share_a_kept_connection(api):
    api.scripted = [response(200, b"1", KEPT), response(200, b"2")]
    connection = Connection()
    assert [connection.request("PUT", "/v1/calls", b"", at_once) for _ in range(2)] == [b"1", b"2"]
    assert api.connections == 1


def test_a_kept_connection_that_the_server_has_closed_is_replaced_without_a_pause(api, pauses):
    api.scripted = [response(200, b"1"), response(200, b"2", KEPT), b"", response(200, b"3")]
    connection = Connection()
    assert [connection.request("PUT", "/v1/calls", b"", at_once) for _ in range(3)] == [b"1", b"2", b"3"]
    assert (api.connections, pauses) == (3, [])


def test_a_new_connection_is_tried_once_between_pauses(api, pauses):
    api.scripted = [b"", response(200, b"1")]
    assert Connection().request("PUT", "/v1/calls", b"", at_once) == b"1"
    assert len(pauses) == 1


@pytest.mark.parametrize("times_out", [False, True])
def test_a_late_response_is_not_taken_for_that_of_the_next_request(api, times_out):
    api.scripted = [response(200, b"late", KEPT), response(200, b"own")]
    connection = Connection()

    def give_up_the_first(socket):
        select.select([socket], [], [])
        if len(api.requests) == 1 and times_out:
            raise TimeoutError
        return len(api.requests) > 1

    if not times_out:
        assert connection.request("PUT", "/v1/calls", b"", give_up_the_first) is None
    assert connection.request("PUT", "/v1/calls", b"", give_up_the_first) == b"own"
    assert api.connections == 2


def framed(responses, heard):
    """Serves the node's sockets for results and for items."""

    def serve(reader, writer):
        heard.append(reader.read(int.from_bytes(reader.read(8))))
        writer.write(responses.pop(0))

    return serve


def test_results_are_sent_whole_in_each_attempt(local):
    heard = []
    with listening("results.sock", framed([b"", b"503 busy", b"200 blob"], heard)):
        assert node_api.store_blocks(3, lambda: iter([b"a", b"bc"])) == "blob"
    assert heard == [b"abc"] * 3


def test_a_request_about_items_is_repeated_until_its_response_is_whole(local):
    uploaded = ["a" * 100_000]
    whole = b"200 " + json.dumps(uploaded).encode()
    heard = []
    with listening("items.sock", framed([whole[:-1], whole, b"400 over the quota"], heard)):
        assert node_api.ask_node("describe", index=3) == uploaded
        with pytest.raises(Rejected, match='the request "store outputs" failed: over the quota'):
            node_api.ask_node("store_outputs")
    assert list(map(json.loads, heard)) == [{"action": "describe", "index": 3}] * 2 + [{"action": "store_outputs"}]


def blob(data):
    return b"+" + len(data).to_bytes(8) + data


@cases(
    "from_node, found",
    has_both=(blob(b"a") + blob(b"") + b"200 ", [b"a", b""]),
    finds_only_the_first=(blob(b"a") + b"200 ", [b"a", None]),
    fails_after_the_first=(blob(b"a") + b"503 no servers", [b"a", b"api"]),
    ends_within_a_length=(blob(b"a") + blob(b"b")[:8], [b"a", b"api"]),
    ends_within_a_blob=(blob(b"a") + blob(b"bb")[:-1], [b"a", b"api"]),
    lacks_the_socket=(None, [b"api", b"api"]),
)
def test_the_api_has_the_rest_of_the_large_blobs_if_the_node(api, from_node, found):
    api.scripted = [response(200, b"api")] * 2
    with listening("blobs.sock" if from_node else "other.sock", framed([from_node], [])):
        assert list(node_api.find_large(["one", "two"])) == found
    asked = [request.target.partition("?")[0] for request in api.requests]
    assert asked == [f"/v1/blob/{name}" for name, data in zip(["one", "two"], found, strict=True) if data == b"api"]


def test_a_kept_connection_outlasts_a_restart_of_the_node(local, monkeypatch):
    api = TaskApi()
    api.scripted = [response(200, b"grant")]
    with ExitStack() as node:
        monkeypatch.setattr(node_api.time, "sleep", lambda _: node.enter_context(listening("api.sock", api.serve)))
        assert Connection().request("PUT", "/v1/calls", b"", at_once) == b"grant"


def test_a_rejection_arrives_although_the_node_has_not_read_the_results(local):
    with (
        listening("results.sock", lambda reader, writer: writer.write(b"400 over the quota")),
        pytest.raises(Rejected, match="the upload of results failed: over the quota"),
    ):
        node_api.store([bytes(4 << 20)])


def test_a_response_without_a_length_ends_with_its_connection(api):
    api.scripted = [b"HTTP/1.0 200 OK\r\n\r\nwhole"]
    assert node_api.request("GET", "/v1/calls") == b"whole"
