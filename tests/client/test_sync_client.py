"""The Python client against a real server."""

from __future__ import annotations

import re
import socket
import threading
import time

import pytest

from orch.client.sync_client import Client, error_of
from orch.model.errors import BadRequest, Forbidden, NoLeader, NotFound, OrchError, SystemFailure
from tests.requests.conftest import job


def test_jobs_are_written_read_and_listed_page_by_page(client: Client) -> None:
    for name in ("cl-a", "cl-b", "cl-c"):
        client.put("/v1/jobs", {"Job": job(name)})
    data, meta = client.get("/v1/job/cl-a")
    assert data["ID"] == "cl-a" and meta.index == data["ModifyIndex"] and meta.known_leader
    assert [one["ID"] for one in client.pages("/v1/jobs", prefix="cl-", per_page=2)] == ["cl-a", "cl-b", "cl-c"]


def test_watching_gives_the_state_now_and_after_each_change(client: Client, address: str) -> None:
    client.put("/v1/jobs", {"Job": job("cl-w", Priority=10)})
    seen = client.watch("/v1/job/cl-w", wait="20s")
    first = next(seen).data
    changing = threading.Thread(target=lambda: Client(address).put("/v1/jobs", {"Job": job("cl-w", Priority=20)}))
    changing.start()
    started = time.monotonic()
    priorities = {first["Priority"]}
    while 20 not in priorities:
        priorities.add(next(seen).data["Priority"])
        assert time.monotonic() - started < 15, "the change did not wake the reader"
    changing.join()


def test_refusals_are_errors_with_the_servers_sentence(client: Client) -> None:
    with pytest.raises(NotFound, match=r"^job not found$") as missing:
        client.get("/v1/job/none")
    assert missing.value.status == 404
    with pytest.raises(BadRequest, match=r"^the body has no job"):
        client.put("/v1/jobs", {})


def test_statuses_become_the_errors_of_the_model() -> None:
    assert type(error_of(403, b"Permission denied")) is Forbidden
    assert type(error_of(500, b"No cluster leader")) is NoLeader
    other = error_of(500, b"oh")
    assert type(other) is OrchError and str(other) == "oh"


def test_a_server_that_is_not_there_is_said_so() -> None:
    with pytest.raises(SystemFailure, match=r"no server responds at http://127\.0\.0\.1:9"):
        Client("127.0.0.1:9").get("/v1/jobs")
    with pytest.raises(BadRequest, match="is not a server address"):
        Client("ftp://somewhere")


def test_parameters_are_written_as_servers_read_them() -> None:
    client = Client("http://x", namespace="prod")
    target = client.target("/v1/event/stream", {"topic": ["Job:a b", "Node"], "follow": True, "none": None})
    assert target == "/v1/event/stream?namespace=prod&topic=Job%3Aa+b&topic=Node&follow=true"


def test_a_write_of_one_key_is_carried_out_once(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.urandom", lambda size: b"k" * size)
    first = client.put("/v1/jobs", {"Job": job("cl-once")}).data
    assert client.put("/v1/jobs", {"Job": job("cl-once")}).data == first
    evals = client.get("/v1/job/cl-once/evaluations").data  # a scheduler may have added one that waits for room
    assert [one["ID"] for one in evals if one["TriggeredBy"] == "job-register"] == [first["EvalID"]]
    monkeypatch.undo()
    assert client.put("/v1/jobs", {"Job": job("cl-once")}).data["EvalID"] != first["EvalID"]


def test_a_write_is_sent_again_under_its_key_when_the_connection_was_gone() -> None:
    keys = []
    response = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"

    def serve(listening: socket.socket) -> None:
        for requests, answered in ((2, 1), (1, 1)):  # the second request loses its answer
            connection, _ = listening.accept()
            with connection, connection.makefile("rb") as lines:
                for number in range(requests):
                    head = b"".join(iter(lines.readline, b"\r\n")).decode()
                    keys.append(re.findall(r"Idempotency-Key: (\w+)", head))
                    if number < answered:
                        connection.sendall(response)

    with socket.create_server(("127.0.0.1", 0)) as listening:
        thread = threading.Thread(target=serve, args=(listening,))
        thread.start()
        client = Client(f"127.0.0.1:{listening.getsockname()[1]}")
        client.delete("/v1/job/one")
        client.delete("/v1/job/two")
        thread.join()
    assert len(keys) == 3 and keys[0] != keys[1] == keys[2] and all(keys)
