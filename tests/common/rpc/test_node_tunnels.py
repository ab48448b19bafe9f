"""A server learns through which node a request has come."""

import asyncio
import socket

from orch.common.rpc.tunnels import CLIENTS
from orch.sdk.client.sync_client import Client
from tests.support.cluster import local_cluster


async def test_a_tunnel_names_its_node(tmp_path):
    async def node_at(address):
        about = await asyncio.to_thread(Client(address).get, "/v1/agent/self")
        return about.data["stats"].get("client", {}).get("node_id")

    async with local_cluster(tmp_path, nodes=2, schedulers=0, http=True) as cluster:
        for agent in cluster.nodes.values():
            listener = socket.create_server(("127.0.0.1", 0))
            address = f"http://127.0.0.1:{listener.getsockname()[1]}"
            agent._tunnel_listeners.open(listener, CLIENTS)
            assert await node_at(address) == agent.client.node_id
