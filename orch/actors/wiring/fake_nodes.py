"""An agent of fake nodes."""

from __future__ import annotations

from random import Random

from orch.actors.fake_nodes import FakeNodeAgent
from orch.common.rpc.server_pool import Servers
from orch.common.rpc.transport import Peers
from orch.config.settings.records import FakeNodeSettings
from orch.core.lifecycle.fake_nodes import FakeNodes, Script, fake_node


def open_fake_nodes(settings: FakeNodeSettings, peers: Peers) -> FakeNodeAgent:
    """Start an agent that registers fake nodes and simulates their behavior."""
    script = Script(settings.start_after, settings.run_for, settings.failures)
    numbers = range(settings.first, settings.first + settings.size)
    agent = FakeNodeAgent(
        settings.actor,
        Servers(settings.servers, peers),
        [fake_node(number, pool=settings.node_pool) for number in numbers],
        FakeNodes(script, Random()),
    )
    agent.start()
    return agent
