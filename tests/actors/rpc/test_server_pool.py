"""Nodes and schedulers find a server that works."""

import random

import pytest

from orch.actors.rpc.server_pool import Servers
from orch.actors.rpc.transport import LocalPeers
from orch.actors.supervisor import Waiting
from orch.model.errors import SystemFailure


class Working:
    async def handle(self, method, payload):
        return b"ok"


async def test_calls_fail_over_from_a_server_with_a_damaged_disk():
    peers = LocalPeers()
    peers.add("server-1", Waiting("the snapshot is damaged"))
    peers.add("server-2", Working())
    servers = Servers(
        ("server-2", "server-1"), peers.seen_from("node"), rng=random.Random(1)
    )  # this seed swaps the two
    with pytest.raises(SystemFailure, match="damaged"):
        await servers.call("node.register", b"")
    assert await servers.call("node.register", b"") == b"ok"
