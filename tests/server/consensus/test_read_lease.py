"""Which requests need a quorum check of their own."""

from types import SimpleNamespace

from orch.server.api.http.freshness import Freshness
from orch.server.api.http.query import Query
from orch.server.consensus.read_lease import LEASE_TICKS, ReadLease
from tests.support.cases import cases
from tests.support.stepped_clock import SteppedClock


class Leader:
    is_leader, is_established, tick_seconds = True, True, 1.0

    def __init__(self):
        self.barriers = 0
        self.status = SimpleNamespace(term=1, successor=0, conf=SimpleNamespace(voters=(1, 2, 3)))
        self.core = SimpleNamespace(status=lambda: self.status, config=SimpleNamespace(id=1))

    async def read_barrier(self, timeout=0):
        self.barriers += 1


@cases(
    "seconds, status, barriers",
    within_the_lease=(LEASE_TICKS - 1, {}, 1),
    after_the_lease=(LEASE_TICKS, {}, 2),
    in_a_second_term=(0, {"term": 3}, 2),
    during_a_transfer=(0, {"successor": 2}, 2),
)
async def test_second_read(monkeypatch, seconds, status, barriers):
    clock, leader = SteppedClock(monkeypatch), Leader()
    lease = ReadLease(leader)
    await lease.confirm()
    vars(leader.status).update(status)
    await clock.advance(seconds)
    await lease.confirm()
    assert leader.barriers == barriers


@cases(
    "kind, values, barriers",
    reads_share_a_check=("read", {}, 1),
    writes_share_a_check=("call", {}, 1),
    each_renewal_of_a_lock_has_its_own=("call", {"lock-renew": ""}, 2),
)
async def test_requests_that_waited_together_on_a_follower(monkeypatch, kind, values, barriers):
    clock, follower = SteppedClock(monkeypatch), Leader()
    follower.is_leader = False
    freshness = Freshness(SimpleNamespace(replica=follower, settings={"acl_enabled": "1"}))
    route, query = SimpleNamespace(kind=kind, path="/v1/var/a", needs=None), Query(method="PUT", values=values)
    for _ in range(2):
        await freshness.catch_up(route, query, arrived=clock.now - 1)
    assert follower.barriers == barriers
