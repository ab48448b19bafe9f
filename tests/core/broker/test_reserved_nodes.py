"""Which workers leave a node that is reserved, and what is free on a node."""

import pytest

from orch.core.broker import giving_way
from orch.core.broker.giving_way import MIN_TURN, should_give_way
from orch.core.broker.vacancy import free_on, is_current
from orch.model.allocs.alloc import DesiredTransition
from orch.model.command import NamespaceUpsert
from orch.model.jobs.resources import AllocatedDevice
from orch.model.scheduling.waiting import Claim, Reservation
from orch.model.tenants.security import Namespace
from tests.core.broker.states import State, group
from tests.support import run_blocks


def gpus(ids, name="x"):
    return {"devices": (AllocatedDevice(vendor="v", type="gpu", name=name, device_ids=tuple(ids)),)}


def reservation(**claim):
    return Reservation(claims=(Claim(**{"node_id": "n1", **claim}),), start=1000)


def gives_way(claim=None, *, head=None, array=None, other=None, now=107, is_placed=False):
    """Two workers hold 100 MHz, 100 MiB, 10 MiB of disk and a GPU each, since the time 7."""
    state = State()
    state.apply(NamespaceUpsert(namespaces=(Namespace(name="team"),)))
    job, waiting = state.register("array", **array or {}), state.register("head", **{"Priority": 60, **(head or {})})
    worker = state.run(job, device="0", create_time=7)
    state.run(job, device="1", **other or {})
    state.block(state.register("elsewhere", NodePool="other", Priority=1), reservation=reservation())
    state.block(waiting, reservation=reservation(**claim or {"cpu": 1000}))
    if is_placed:
        state.run(waiting)
    return should_give_way(state.snapshot, job, worker, now=now)


@pytest.mark.parametrize(
    ("fitting", "larger"),
    [
        ({"cpu": 800}, {"cpu": 801}),
        ({"memory_mb": 800}, {"memory_mb": 801}),
        ({"disk_mb": 980}, {"disk_mb": 981}),
        (gpus("0"), gpus("01")),
    ],
)
def test_a_worker_leaves_only_if_the_claim_does_not_fit_beside_those_that_stay(fitting, larger):
    assert gives_way(larger) and not gives_way(fitting)
    assert not gives_way(larger, other={"desired_transition": DesiredTransition(migrate=True)})
    assert not gives_way(larger, other={"desired_status": "stop"})


def test_claims_that_do_not_concern_the_worker():
    for name in "az":
        assert not gives_way({"cpu": 1000, "node_id": name}) and not gives_way(gpus("012", name))
    assert gives_way(head={"NodePool": "all"}) and not gives_way(head={"NodePool": "other"})
    assert not gives_way(is_placed=True)


@pytest.mark.parametrize("more", [-1, 0, 1])
def test_a_worker_stays_while_it_is_protected_or_would_be_backfilled(more):
    assert gives_way(array={"Orch": {"MinRunDuration": 100 + more}}) == (more <= 0)
    assert gives_way(array={"TaskGroups": [group(MaxRunDuration=893 + more)]}) == (more > 0)


@pytest.mark.parametrize(
    ("head", "share", "age", "leaves"),
    [
        ({}, 1, 0, True),
        ({}, 2, 0, False),
        ({}, 3, 0, False),
        ({"Priority": 49}, 1, 0, False),
        ({"Orch": run_blocks.function(9)}, 1, MIN_TURN - 1, False),
        ({"Orch": run_blocks.function(9)}, 1, MIN_TURN, True),
    ],
)
def test_at_equal_priority_the_lower_share_gets_a_turn(head, share, age, leaves, monkeypatch):
    monkeypatch.setattr(giving_way, "share_of", lambda _, namespace, now: share if namespace == "team" else 2)
    assert gives_way(head={"Namespace": "team", "Priority": 50, **head}, now=7 + age) == leaves


def test_free_capacity_includes_what_stops_may_be_preempted_or_ends_in_time():
    state = State()
    limited, endless = state.register("limited", group(MaxRunDuration=101)), state.register("endless", Priority=60)
    state.run(limited, cpu=300, memory=200, device="0", create_time=7)
    state.run(endless, cpu=30, memory=20, device="1")
    state.run(endless, desired_status="stop")

    def free(**terms):
        return free_on(state.snapshot, state.snapshot.node("n1"), **terms)

    assert free(priority=50) == free(priority=50, at=107) == (670, 780, 1)
    assert free(priority=51) == free(priority=50, at=108) == free(priority=50, at=109) == (970, 980, 2)
    state.run(endless, cpu=2000, memory=2000)
    assert free(priority=50) == (0, 0, 1)


def test_a_reservation_is_current_until_its_start_or_a_change_on_its_nodes():
    state = State()
    index = state.store.index

    def holds(reserved, index=index, now=999):
        return is_current(state.snapshot, reserved, index=index, now=now)

    assert [holds(reservation(), now=now) for now in (999, 1000, 1001)] == [True, False, False]
    assert not holds(reservation(), index - 1) and not holds(reservation(node_id="gone"))
    assert not holds(Reservation(start=1000, is_open_ended=True))
    state.run(state.register("new"))
    assert not holds(reservation()) and holds(reservation(), state.store.index)
