"""How chunks travel, and who may read them."""

import socket
from contextlib import suppress
from functools import partial
from random import Random

import pytest
from msgspec.structs import replace

from orch.common.run_data import wire
from orch.core.run_data import protocol
from orch.core.run_data.chunks import digest_of
from orch.model.errors import BadRequest, Forbidden, NotFound
from orch.model.run_data.stored import Chunk
from orch.sdk.client.sync_client import Client
from orch.server.api.http.server import serve
from tests.server.run_data.transfers import FILES, forbid_control_transfers, round_trip
from tests.support.certificates import client_tls, make, server_options
from tests.support.cluster import _listens
from tests.support.ports import free_port
from tests.support.store_world import MIB, noise, world_of
from tests.support.wait import wait_until

DIGEST = digest_of(FILES["weights"])


def access_to(world, namespace):
    request = protocol.AskAccess(scope=protocol.Scope(namespace=namespace))
    return world.do(world.parts.server.run_data.ask(protocol.ACCESS, request))


def test_no_large_chunk_travels_in_a_message_of_the_event_loop(three):
    forbid_control_transfers(three)
    assert round_trip(three) == FILES


def test_a_port_with_mutual_tls_carries_chunks_too(single, tmp_path):
    make(tmp_path, "-server")
    make(tmp_path, "-cli")
    port = free_port()

    async def listen():
        server = single.parts.server
        server.settings.update(server_options(tmp_path))
        server.spawn("server", partial(serve, server, "127.0.0.1", port))

    single.do(listen())
    wait_until(lambda: _listens(port))
    forbid_control_transfers(single)
    assert round_trip(single, Client(f"https://127.0.0.1:{port}", tls=client_tls(tmp_path))) == FILES


def test_without_a_chunk_port_everything_still_works(three, monkeypatch):
    def refuse(address, access):
        raise ConnectionRefusedError

    monkeypatch.setattr(wire, "connect", refuse)
    assert round_trip(three) == FILES
    three.store({"more": noise(MIB, 1)})
    assert three.generations() == [{"more": noise(MIB, 1)}]


def test_a_ticket_needs_its_key_and_opens_only_its_namespace_for_a_while(single, monkeypatch):
    single.store(FILES)
    single.client.put("/v1/namespace/team", {"Name": "team"})
    team = access_to(single, "team")
    link = wire.Link(lambda: team)
    with pytest.raises(NotFound):
        link.exchange(wire.Header(DIGEST))
    with pytest.raises(Forbidden):
        link.exchange(wire.Header(copy=Chunk(space="5-default", digest=DIGEST, size=MIB, incarnation="")))
    link.close()
    stolen = replace(access_to(single, "default"), key=team.key)
    monkeypatch.setattr("orch.server.run_data.gateway.TICKET_SECONDS", -1)
    for access in (stolen, replace(team, ticket=team.ticket.replace(b"team", b"tram")), access_to(single, "default")):
        with pytest.raises(OSError):
            wire.connect((team.host, team.port), access)


def test_a_chunk_must_match_its_digest_and_its_reserved_size(single):
    with single.user() as remote:
        remote.reserve([(DIGEST, 10)], 0)
        for content in (b"other", FILES["weights"]):
            with pytest.raises(BadRequest, match="does not match"):
                remote.put(DIGEST, content)


def test_random_bytes_end_only_their_own_connection(single):
    access = access_to(single, "default")
    greeting = wire.PREFACE + bytes(wire.SALT_BYTES) + len(access.ticket).to_bytes(2) + access.ticket + bytes(3)
    rng = Random(1)
    for length in range(len(greeting) + 1):
        with socket.create_connection((access.host, access.port)) as connection, suppress(OSError):
            connection.sendall(greeting[:length] + rng.randbytes(rng.randrange(400)))
            connection.shutdown(socket.SHUT_WR)
            assert len(connection.makefile("rb").read()) < 100
    assert round_trip(single) == FILES


def test_reading_an_upload_needs_more_than_reading_logs(tmp_path):
    with world_of(tmp_path, options={"acl_enabled": "1"}) as world:
        world.client = Client(world.cluster.address, token=world.client.put("/v1/acl/bootstrap").data["SecretID"])

        def client_with(capability):
            rules = f'namespace "default" {{ capabilities = ["{capability}"] }}'
            world.client.put(f"/v1/acl/policy/{capability}", {"Name": capability, "Rules": rules})
            token = world.client.put("/v1/acl/token", {"Type": "client", "Policies": [capability]}).data
            return Client(world.cluster.address, token=token["SecretID"])

        world.client.put("/v1/blob/part-0", b".env", job="next")
        round_trip(world)
        logs = client_with("read-logs")
        files = client_with("read-fs")
        assert world.user("next", client=logs).describe().input is None
        assert world.user("next", client=files).describe().input is not None
        assert b"".join(files.read("/v1/blob/part-0", job="next")) == b".env"
        for path in ("/v1/blob/part-0", "/v1/run-data/blob/part-0"):
            with pytest.raises(Forbidden):
                logs.get(path, job="next")
        for scope in ({"space": "5-default"}, {"namespace": "other"}):
            with pytest.raises(Forbidden):
                files.get("/v1/run-data/access", **scope)
