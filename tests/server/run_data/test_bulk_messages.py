"""Tunnels and chunks in messages reach a server on the loop of its bulk group. `test_on_ray.py` has Ray's own part."""

import asyncio
import socket
import threading
from contextlib import closing
from functools import partial
from types import SimpleNamespace

import pytest

from orch.common.protocols.to_any import DESCRIBE, Description
from orch.common.rpc.batching import Sessions
from orch.common.rpc.bulk import BULK_GROUP
from orch.common.rpc.dispatch import Dispatcher
from orch.common.rpc.server_pool import Servers
from orch.common.rpc.transport import RayPeers, respond_in_envelope
from orch.common.rpc.tunnels import CLIENTS, TunnelListeners
from orch.core.run_data import protocol
from orch.core.run_data.chunks import CHUNK_BYTES, digest_of
from orch.sdk.client.sync_client import Client
from tests.support.loop_bytes import LoopBytes
from tests.support.store_world import MIB, noise
from tests.support.wait import wait_until

DATA = noise(CHUNK_BYTES)


@pytest.fixture
def group_loop():
    with closing(asyncio.new_event_loop()) as loop:
        thread = threading.Thread(target=loop.run_forever)
        thread.start()
        yield loop
        loop.call_soon_threadsafe(loop.stop)
        thread.join()


def handle_of(world, loops):
    """As an actor's handle: each concurrency group serves its exchanges on its own loop."""
    shell = Dispatcher("shell", [DESCRIBE.bind(lambda _: Description(has_bulk_group=BULK_GROUP in loops))])

    async def respond(method, payload):
        return await respond_in_envelope(shell if method == DESCRIBE.name else world.parts.server, method, payload)

    sessions = {group: Sessions(respond) for group in loops}

    def remote(group, batch):
        async def exchange():
            return await sessions[group].exchange(batch)

        return SimpleNamespace(future=lambda: asyncio.run_coroutine_threadsafe(exchange(), loops[group]))

    def options(concurrency_group):
        return SimpleNamespace(remote=partial(remote, concurrency_group))

    exchange = SimpleNamespace(remote=partial(remote, ""), options=options)
    return SimpleNamespace(exchange=exchange, _get_local_state=lambda: None)


def servers_of(world, group_loop=None):
    handle = handle_of(world, {"": world.cluster.loop, **({BULK_GROUP: group_loop} if group_loop else {})})
    return Servers(("server-1",), RayPeers(lambda _: handle))


@pytest.mark.parametrize(("has_group", "has_port"), [(True, False), (False, False), (False, True)])
async def test_a_tunnel_carries_bodies_in_both_directions(single, group_loop, monkeypatch, has_group, has_port):
    if not has_port:
        monkeypatch.setattr(single.parts.server.run_data.gateway.stream_tickets, "_address", lambda: ("", 0))
    tunnels = TunnelListeners(servers_of(single, group_loop if has_group else None))
    listener = socket.create_server(("127.0.0.1", 0))
    client = Client(f"http://127.0.0.1:{listener.getsockname()[1]}")
    tunnels.open(listener, CLIENTS)
    counter = LoopBytes(single.cluster.loop, monkeypatch)

    def round_trip():
        with closing(client.connect(60)) as connection:
            connection.request("PUT", "/v1/blob/large?job=run", DATA)
            connection.getresponse().read()
            connection.request("GET", "/v1/blob/large?job=run")
            assert connection.getresponse().read() == DATA
        wait_until(lambda: not single.parts.server.tunnels._tunnels)

    await asyncio.to_thread(round_trip)
    await tunnels.release(listener)
    assert (counter.beyond_streaming() < 2 * MIB) == (has_group or has_port), counter.on_loop


async def test_chunks_in_messages_are_decoded_and_encoded_beside_the_loop(single, group_loop, monkeypatch):
    servers = servers_of(single, group_loop)
    scope = protocol.Scope(namespace="default")
    digest = digest_of(DATA)
    await servers.call(protocol.RESERVE, protocol.Reserve(scope=scope, chunks=((digest, len(DATA)),)), timeout=60)
    counter = LoopBytes(single.cluster.loop, monkeypatch)
    await servers.call(protocol.PUT, protocol.Transfer(scope=scope, digest=digest, stored=DATA), timeout=60)
    assert await servers.call(protocol.GET, protocol.Transfer(scope=scope, digest=digest), timeout=60) == DATA
    assert counter.on_loop.total() < 32 << 10, counter.on_loop
