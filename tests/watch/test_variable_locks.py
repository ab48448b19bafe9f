"""Locks end when their holder falls silent, and not before."""

from __future__ import annotations

import pytest

from orch.model.command import VarApplyState
from orch.model.errors import Conflict
from orch.model.security import StoredVariable, VariableLock
from orch.model.values import SECOND
from orch.watch.variable_locks import LockKeeper
from tests.broker.cluster import Cluster

LOCK = VariableLock(id="l1", ttl=10 * SECOND, lock_delay=5 * SECOND)


class Harness(Cluster):
    """A cluster whose leader looks after one lock, taken at time 0."""

    def __init__(self) -> None:
        super().__init__()
        self.keeper = LockKeeper()
        self.write("lock-acquire", LOCK, now=0)

    def write(self, op: str, lock: VariableLock | None, *, now: int) -> None:
        variable = StoredVariable(namespace="default", path="leader", lock=lock)
        self.keeper.observe(self.apply(VarApplyState(op=op, var=variable)), now=now)

    def tick(self, now: int) -> bool:
        """Whether the lock is free after this time."""
        for command in self.keeper.tick(self.store.snapshot(), now=now):
            self.keeper.observe(self.apply(command), now=now)
        found = self.store.snapshot().variable("default", "leader")
        return found is not None and found.lock is None


def test_a_silent_holder_loses_its_lock_after_its_time_and_a_delay() -> None:
    harness = Harness()
    assert harness.keeper.next_wake() == 15 * SECOND
    assert not harness.tick(15 * SECOND - 1)
    assert harness.tick(15 * SECOND)
    assert harness.keeper.next_wake() is None


def test_a_lock_that_is_renewed_goes_on_and_a_late_renewal_is_refused() -> None:
    harness = Harness()
    harness.keeper.renew("default", "leader", "l1", now=9 * SECOND)
    assert not harness.tick(23 * SECOND)
    for lock_id, now in (("l1", 20 * SECOND), ("l2", 10 * SECOND)):
        with pytest.raises(Conflict, match="not held any more"):
            harness.keeper.renew("default", "leader", lock_id, now=now)
    assert harness.tick(24 * SECOND)


def test_a_new_leader_gives_every_lock_a_fresh_time() -> None:
    harness = Harness()
    harness.keeper = LockKeeper()
    harness.keeper.restore(harness.store.snapshot(), now=100 * SECOND)
    assert harness.keeper.next_wake() == 115 * SECOND


def test_a_lock_that_is_given_back_is_forgotten() -> None:
    harness = Harness()
    harness.write("lock-release", LOCK, now=SECOND)
    assert harness.keeper.next_wake() is None
    with pytest.raises(Conflict):
        harness.keeper.renew("default", "leader", "l1", now=SECOND)
