"""Downloads over HTTP: the event loop only writes, and the fallback is bounded and reported."""

import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from http.client import IncompleteRead

import pytest

from orch.cli.main import main
from orch.core.run_data.chunks import CHUNK_BYTES, digest_of
from orch.model.errors import DataLost, Unavailable
from orch.model.work import OVERLOAD_HEADER, WorkClass
from tests.support.loop_bytes import LoopBytes
from tests.support.overload import taken
from tests.support.store_world import MIB, noise
from tests.support.wait import wait_until

MODEL = noise(2 * CHUNK_BYTES + 5)
OUTPUT = "/v1/runs/output?job=run&name=out/model"
CONTROL_BYTES = 32 << 10


@pytest.fixture
def single(single):
    single.store({"model": MODEL})
    return single


def get(connection, path):
    connection.request("GET", path)
    response = connection.getresponse()
    assert response.status == 200, response.read()
    return response


def limit(world, work, count, **limits):
    seats = world.parts.server.rpc.admission.seats(work)
    seats.capacity = count
    seats.limits = seats.limits._replace(spare=0, **limits)


def fallback_bytes(world):
    def all_servers():
        servers = world.client.get("/v1/run-data/health").data["Servers"]
        return len(servers) == len(world.parts.servers) and servers

    return [server["FallbackBytes"] for server in wait_until(all_servers)]


def test_every_route_streams_and_the_connection_stays_usable(single, client, monkeypatch):
    values = "values-" + "0" * 32
    single.client.put(f"/v1/blob/{values}", MODEL[:MIB], job="run")
    counter = LoopBytes(single.cluster.loop, monkeypatch)
    with closing(client.connect(60)) as connection:
        assert get(connection, OUTPUT).read() == MODEL
        first_socket = connection.sock
        digest = digest_of(MODEL[:CHUNK_BYTES]).hex()
        assert get(connection, f"/v1/run-data/chunk/{digest}").read() == MODEL[:CHUNK_BYTES]
        assert get(connection, f"/v1/blob/{values}?job=run").read() == MODEL[:MIB]
        assert get(connection, f"/v1/blob/{values}.3.{MIB - 1}?job=run").read() == MODEL[3 : MIB - 1]
        assert connection.sock is first_socket
    assert counter.beyond_streaming() < CONTROL_BYTES, counter.on_loop
    assert fallback_bytes(single) == [0]


def test_a_lost_chunk_gives_an_error_or_an_incomplete_response(single, client):
    def lose(block):
        [path] = [path for path in single.copies(1) if digest_of(block).hex() in path.name]
        path.unlink()

    lose(MODEL[CHUNK_BYTES : 2 * CHUNK_BYTES])
    with closing(client.connect(60)) as connection, pytest.raises(IncompleteRead):
        get(connection, OUTPUT).read()
    lose(MODEL[:CHUNK_BYTES])
    with pytest.raises(DataLost):
        b"".join(client.read("/v1/runs/output", job="run", name="out/model"))


@pytest.mark.parametrize("how", ["leaves", "stalls"])
def test_a_client_that_does_not_read_frees_its_turn(single, client, how, monkeypatch):
    async def running():
        return single.parts.server.rpc.admission.seats(WorkClass.DOWNLOAD).running.total()

    limit(single, WorkClass.DOWNLOAD, 1)
    with monkeypatch.context() as patch, closing(client.connect(60)) as stalled:
        patch.setattr("orch.server.api.http.node_proxy.WRITE_SECONDS", 0.2 if how == "stalls" else 600)
        with get(stalled, OUTPUT) as response:
            assert response.read(1) == MODEL[:1]
            if how == "stalls":
                wait_until(lambda: not single.do(running()), "the stalled download to be cut off")
                patch.undo()
                assert len(b"".join(client.read("/v1/runs/output", job="run", name="out/model"))) == len(MODEL)
    assert b"".join(client.read("/v1/runs/output", job="run", name="out/model")) == MODEL


def test_a_download_behind_colleagues_is_rejected_at_its_deadline_and_the_sdk_keeps_trying(single, monkeypatch):
    async def rejections():
        return sum(one.count for one in single.parts.server.rpc.admission.rejected())

    busy = taken(single.parts.server, WorkClass.DOWNLOAD, deadline=0.1)
    with ThreadPoolExecutor(1) as pool, monkeypatch.context() as patch:
        single.do(busy.__aenter__())
        try:
            with closing(single.client.connect(60)) as connection:
                connection.request("GET", OUTPUT)
                response = connection.getresponse()
                assert (response.status, response.headers[OVERLOAD_HEADER]) == (429, "download")
            patch.setattr(single.client, "timeout", 0.01)
            reading = pool.submit(b"".join, single.client.read("/v1/runs/output", job="run", name="out/model"))
            wait_until(lambda: single.do(rejections()) >= 2)
        finally:
            single.do(busy.__aexit__(None, None, None))
        assert reading.result() == MODEL


def test_a_client_is_not_rejected_for_its_own_downloads(single):
    limit(single, WorkClass.DOWNLOAD, 1, deadline=0.001)

    def download(_):
        with closing(single.client.connect(60)) as connection:
            return get(connection, OUTPUT).read() == MODEL

    with ThreadPoolExecutor(8) as pool:
        assert all(pool.map(download, range(8)))


def test_a_download_passes_a_tunnel(single, monkeypatch):
    ours, theirs = socket.socketpair()
    single.do(single.parts.server.tunnels.entry_points["clients"](theirs))
    counter = LoopBytes(single.cluster.loop, monkeypatch)
    with closing(single.client.connect(60)) as connection:
        connection.sock = ours
        assert get(connection, OUTPUT).read() == MODEL
    assert counter.beyond_streaming() < CONTROL_BYTES


def test_chunks_in_messages_are_counted_bounded_and_verified_on_threads(three, monkeypatch, capsys):
    three.store({"first": noise(MIB, 1)})
    assert fallback_bytes(three) == [0, 0, 0]
    for server in three.parts.servers.values():
        server.run_data.gateway.close()
    counter = LoopBytes(three.cluster.loop, monkeypatch)
    three.store({"second": noise(MIB, 2)})
    wait_until(lambda: min(fallback_bytes(three)) >= MIB and sum(fallback_bytes(three)) >= 5 * MIB)
    assert counter.on_loop.total() < CONTROL_BYTES
    monkeypatch.setattr("orch.cli.command.Call.is_terminal", True)
    monkeypatch.setattr("orch.cli.display.attention.NOTABLE_FALLBACK_BYTES", MIB)
    assert main(["status", "-address", three.cluster.address]) == 0
    assert "took the slower path through server 1" in " ".join(capsys.readouterr().out.split())
    monkeypatch.setattr("orch.server.run_data.fallback.MAX_RECEIVED_BYTES", MIB - 1)
    with pytest.raises(Unavailable, match="try again later"):
        three.store({"third": noise(MIB, 3)}, 2)


def test_a_server_that_stops_ends_its_downloads(single, client, monkeypatch):
    monkeypatch.setattr("orch.server.api.http.node_proxy.WRITE_SECONDS", 600)
    with closing(client.connect(60)) as connection, get(connection, OUTPUT) as response:
        assert response.read(1) == MODEL[:1]
        single.stop(1)
        with pytest.raises((IncompleteRead, OSError)):
            response.read()


def test_small_responses_hold_a_bounded_number_of_chunks(single, client, monkeypatch):
    limit(single, WorkClass.SMALL_DOWNLOAD, 2)
    values = "values-" + "0" * 32
    single.client.put(f"/v1/blob/{values}", MODEL[:CHUNK_BYTES], job="run")
    contents, held = single.parts.server.run_data.contents, [0]
    block = contents.block

    async def counted(*key):
        held.append(held[-1] + 1)
        try:
            return await block(*key)
        finally:
            held.append(held[-1] - 1)

    monkeypatch.setattr(contents, "block", counted)
    with ExitStack() as stack:
        connections = [stack.enter_context(closing(client.connect(60))) for _ in range(32)]
        for connection in connections:
            connection.request("GET", f"/v1/blob/{values}.0.10?job=run")
        assert {connection.getresponse().read() for connection in connections} == {MODEL[:10]}
    assert 0 < max(held) <= 2
