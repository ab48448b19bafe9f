"""A client's turn at the chunk port."""

import threading
from contextlib import ExitStack

import pytest

from orch.server.run_data import lanes
from tests.support.thread_calls import calls_of
from tests.support.wait import wait_until


def test_a_client_takes_the_newest_slot_of_a_larger_client_and_a_node_needs_no_slot(monkeypatch):
    monkeypatch.setattr(lanes, "CLIENT_TRANSFERS", lanes.TRANSFERS)
    monkeypatch.setattr(lanes, "WAIT_SECONDS", 0)
    evicted = []
    port = lanes.Lanes(lambda connection, reason: evicted.append((connection, '"greedy"' in str(reason))))
    for _ in range(2):
        with ExitStack() as turns:
            for connection in range(lanes.TRANSFERS):
                turns.enter_context(port.turn(connection, "1-greedy", "client"))
            turns.enter_context(port.turn("node", "2-modest", ""))
            assert not evicted
            turns.enter_context(port.turn("user", "2-modest", "client"))
            assert evicted.pop() == (lanes.TRANSFERS - 1, True)


@pytest.mark.parametrize("limit", ["TRANSFERS", "CLIENT_TRANSFERS"])
def test_a_client_at_a_limit_waits_for_its_own_transfer(monkeypatch, limit):
    monkeypatch.setattr(lanes, limit, 1)
    monkeypatch.setattr(lanes, "WAIT_SECONDS", 0.001)
    port, order = lanes.Lanes(lambda *_: order.append("evicted")), []
    waits = calls_of(monkeypatch, port._changed, "wait")

    def transfer():
        with port.turn("second", "1-a", "client"):
            order.append("second")

    with port.turn("first", "1-a", "client"):
        assert not waits
        threading.Thread(target=transfer, daemon=True).start()
        wait_until(lambda: order or len(waits) > 2)
        order.append("first")
    wait_until(lambda: len(order) > 1)
    assert order == ["first", "second"]


def test_the_nodes_of_a_namespace_share_a_lane_and_each_client_has_its_own(monkeypatch):
    monkeypatch.setattr(lanes, "TRANSFERS", 1)
    monkeypatch.setattr(lanes, "WAIT_SECONDS", 600)
    port, done = lanes.Lanes(lambda *_: None), []
    waits = calls_of(monkeypatch, port._changed, "wait")

    def transfer(space, client):
        with port.turn(object(), space, client):
            done.append((space, client))

    with port.turn("node", "1-a", ""), port.turn("user", "1-a", "first"):
        for owner in (("1-a", ""), ("1-a", "first"), ("2-b", ""), ("1-a", "second"), ("2-b", "first")):
            threading.Thread(target=transfer, args=owner, daemon=True).start()
        wait_until(lambda: waits and len(done) >= 3)
        assert sorted(done) == [("1-a", "second"), ("2-b", ""), ("2-b", "first")]
    wait_until(lambda: len(done) == 5)
