"""The actors that a server looks up while Ray's head responds."""

from types import SimpleNamespace

import pytest

from orch.actors.wiring import early_lookups
from orch.actors.wiring.early_lookups import MAX_NODES, actors_to_look_up
from orch.model.nodes.node import AGENT_ATTRIBUTE, PARKED_ATTRIBUTE, Node

RUNNING = Node(status="ready", attributes={AGENT_ATTRIBUTE: "node-a"})
DOWN = Node(status="down", attributes={AGENT_ATTRIBUTE: "node-b"})
PARKED = Node(status="ready", attributes={AGENT_ATTRIBUTE: "node-c", PARKED_ATTRIBUTE: "true"})
WITHOUT_AGENT = Node(status="ready")


@pytest.mark.parametrize(
    ("nodes", "agents"),
    [
        ([RUNNING, DOWN, PARKED, WITHOUT_AGENT], ["node-a"]),
        ([RUNNING, *[DOWN] * (MAX_NODES - 1)], ["node-a"]),
        ([RUNNING, *[DOWN] * MAX_NODES], []),
    ],
)
def test_all_schedulers_and_the_running_agents_of_a_small_cluster(nodes, agents):
    state = SimpleNamespace(rows=lambda _: nodes, nodes=lambda: nodes)
    schedulers = ["scheduler-1-1", "scheduler-1-2", "scheduler-4-1", "scheduler-4-2"]
    assert actors_to_look_up(["server-1", "server-4"], 2, state) == schedulers + agents


async def test_each_round_looks_up_the_present_actors(monkeypatch):
    monkeypatch.setattr(early_lookups, "PERIOD", 0)
    rounds, met = [["server-1"], ["server-2"]], []
    state = SimpleNamespace(rows=lambda _: [RUNNING], nodes=lambda: [RUNNING])
    server = SimpleNamespace(names=lambda: rounds.pop(0), state=lambda: state)
    with pytest.raises(IndexError):
        await early_lookups.look_up_actors(server, SimpleNamespace(meet=met.append), 1)
    assert met == [["scheduler-1-1", "node-a"], ["scheduler-2-1", "node-a"]]
