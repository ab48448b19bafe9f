"""A client's turn at the chunk port."""

from contextlib import ExitStack

from orch.rundata.server import lanes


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
