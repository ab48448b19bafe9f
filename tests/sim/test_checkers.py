"""Each checker reports a violation when its invariant is broken, and only then."""

from __future__ import annotations

import pytest

from orch.core.raft.messages import HardState, Message, MessageKind
from orch.sim.checkers import Checkers, Violation


def vote(sender: int, to: int, term: int, *, reject: bool = False) -> Message:
    return Message(MessageKind.VOTE_REPLY, to=to, sender=sender, term=term, reject=reject)


def test_second_vote_in_a_term_is_detected() -> None:
    checkers = Checkers()
    for harmless in (vote(1, 2, 5), vote(1, 2, 5), vote(1, 3, 5, reject=True), vote(1, 3, 6), vote(2, 3, 5)):
        checkers.on_send(harmless)
    with pytest.raises(Violation, match="voted for 2 and 3 in 5"):
        checkers.on_send(vote(1, 3, 5))


def test_hard_state_regression_is_detected() -> None:
    checkers = Checkers()
    checkers.on_hard_state(1, HardState(5, 2, 9), HardState(5, 2, 9))
    checkers.on_hard_state(1, HardState(5, 2, 9), HardState(6, 0, 9))
    with pytest.raises(Violation, match="changed its vote"):
        checkers.on_hard_state(1, HardState(5, 2, 9), HardState(5, 0, 9))
    with pytest.raises(Violation, match="regressed from term 5 to 4"):
        checkers.on_hard_state(1, HardState(5, 2, 9), HardState(4, 2, 9))


def test_diverging_states_and_stale_reads_are_detected() -> None:
    checkers = Checkers()
    checkers.last_committed = 2
    checkers.on_apply(1, 2, 77)
    checkers.on_apply(2, 2, 77)
    with pytest.raises(Violation, match="server 3 differs from others at 2"):
        checkers.on_apply(3, 2, 78)
    with pytest.raises(Violation, match="not committed"):
        checkers.on_apply(1, 3, 1)
    checkers.on_read(1, 2, 2)
    with pytest.raises(Violation, match="read at index 1, but 2 was already observed"):
        checkers.on_read(1, 1, checkers.acknowledged)
