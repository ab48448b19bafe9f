"""A server learns through which node a request has come, unless that server is of release 0.5.0."""

import asyncio
import socket

from orch.common.protocols import to_server
from orch.common.rpc.server_pool import Servers
from orch.common.rpc.tunnels import CLIENTS
from orch.model.errors import NotFound
from orch.sdk.client.sync_client import Client
from tests.support.cluster import local_cluster


async def test_a_tunnel_names_its_node_and_works_with_a_server_that_lacks_the_message(tmp_path, monkeypatch):
    call_until = Servers.call_until

    async def of_an_earlier_release(servers, method, *arguments, **options):
        if method is to_server.OPEN_NODE_TUNNEL:
            raise NotFound("no such message")
        return await call_until(servers, method, *arguments, **options)

    async def node_at(address):
        about = await asyncio.to_thread(Client(address).get, "/v1/agent/self")
        return about.data["stats"].get("client", {}).get("node_id")

    async with local_cluster(tmp_path, nodes=2, schedulers=0, http=True) as cluster:
        for agent in cluster.nodes.values():
            listener = socket.create_server(("127.0.0.1", 0))
            address = f"http://127.0.0.1:{listener.getsockname()[1]}"
            agent._tunnel_listeners.open(listener, CLIENTS)
            assert await node_at(address) == agent.client.node_id
        monkeypatch.setattr(Servers, "call_until", of_an_earlier_release)
        assert await node_at(address) == await node_at(cluster.address)
