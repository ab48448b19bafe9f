"""Names, orders and times of single allocations."""

import hashlib
import uuid

import pytest
from msgspec.structs import replace

from orch.model.allocs.alloc import AllocState, DesiredTransition
from orch.model.allocs.termination import Reason
from orch.model.jobs.policies import DisconnectStrategy
from orch.model.nodes.node import Node
from orch.model.values import HOUR, MINUTE
from orch.reconcile.alloc_status import still_awaited
from orch.reconcile.allocs import AllocSet
from orch.reconcile.classify import rule_for
from orch.reconcile.cluster import groups_of
from orch.reconcile.facts import MIN_STOP_TIME, doubles_last, in_order, indexes_of
from orch.reconcile.followups import BATCH_WINDOW, plan_timeouts
from orch.reconcile.names import NameIndex
from orch.reconcile.reschedule import Due, Rescheduling, split_reschedulable
from orch.reconcile.rollout import Rollout
from orch.reconcile.view import new_id
from tests.reconcile.service_views import AT_ONCE, AWAY, NOW, make_alloc, make_view


def test_a_name_of_another_form_has_the_index_0_and_duplicates_come_last():
    first, twin, last = make_alloc(2), make_alloc(2, id="b"), make_alloc(10)
    assert indexes_of([last, replace(first, name="other")]) == [10, 0]
    assert in_order([last, first]) == [first, last]
    assert doubles_last(in_order([twin, last, first])) == [first, last, twin]


def test_a_duplicate_name_is_given_up_only_for_a_free_name():
    allocs = list(map(make_alloc, (0, 1, 1, 2, 2, 2, 4, 4)))
    names, full = (NameIndex.of("web", "api", count, allocs) for count in (5, 3))
    assert names.duplicates == {1: 1, 2: 2, 4: 1} and names.free(2) == names
    assert (names.free(0).used, names.free(4).duplicates) == ({1, 2, 4}, {1: 1, 2: 2})
    assert names.instead_of("same", 0) == ("same", names) and full.instead_of("same", 1) == ("same", full)
    name, after = names.instead_of("same", 1)
    assert (name, after.used, after.duplicates) == ("web.api[3]", set(range(5)), {2: 2, 4: 1})


@pytest.mark.parametrize(("how", "indexes"), [({}, "32567"), ({"is_repair": True}, "32145")])
def test_only_a_repaired_canary_shares_the_name_of_a_current_allocation(how, indexes):
    names = NameIndex.of("web", "api", 5, list(map(make_alloc, (0, 1, 3, 4))))
    assert "".join(name[-2] for name in names.take_canaries(5, [0], [0, 3], **how)[0]) == indexes


@pytest.mark.parametrize(
    ("fields", "delay", "is_awaited"),
    [
        ({}, 1, True),
        ({}, 0, False),
        ({}, -1, False),
        ({"followup_eval_id": "eval"}, 1, False),
        ({"followup_eval_id": ""}, 1, False),
        ({"desired_status": "run"}, 1, False),
        ({"client_status": "failed"}, 1, False),
        ({"client_status": "running"}, 1, False),
    ],
)
def test_a_lost_allocation_is_awaited_until_its_node_must_have_stopped_it(fields, delay, is_awaited):
    history = (
        *(AllocState(value=value, time=1) for value in ("failed", "unknown")),
        AllocState(value="lost", time=NOW - MINUTE - MIN_STOP_TIME),
    )
    lost = replace(make_alloc(0, "lost", followup_eval_id="later", alloc_states=history), desired_status="stop")
    view = make_view([replace(lost, **fields)], disconnect=DisconnectStrategy(stop_on_client_after=MINUTE + delay))
    assert bool(still_awaited(*groups_of(view, Rollout()))) == is_awaited


def test_each_follow_up_covers_one_window_from_its_first_allocation():
    delays = (0, BATCH_WINDOW - 1, BATCH_WINDOW, BATCH_WINDOW + 1, 3 * BATCH_WINDOW)
    dues = [Due(alloc=make_alloc(at), at=7 + delay) for at, delay in enumerate(delays)]
    planned = plan_timeouts(dues, *groups_of(make_view([]), Rollout()))
    assert list(planned.eval_of.values()) == [planned.evals[at].id for at in (0, 0, 1, 1, 2)]


@pytest.mark.parametrize(
    ("node", "status", "disconnect", "is_stopped", "bucket"),
    [
        ("down", "unknown", {"replace": False}, True, "lost"),
        ("disconnected", "running", {}, True, "lost"),
        ("disconnected", "unknown", {}, True, "lost"),
        ("down", "running", {"replace": False}, True, "disconnecting"),
        ("down", "pending", {"replace": False}, True, "lost"),
        ("ready", "unknown", {}, True, "untainted"),
        ("down", "pending", {"replace": False}, False, "disconnecting"),
        ("down", "unknown", {"replace": False}, False, "untainted"),
        ("down", "unknown", {}, False, "lost"),
        ("down", "running", {"replace": False, "stop_on_client_after": 1}, False, "lost"),
        ("disconnected", "pending", {}, False, "lost"),
        ("disconnected", "running", {"lost_after": 0}, False, "lost"),
        ("initializing", "running", {"stop_on_client_after": 1}, False, "untainted"),
        ("initializing", "running", {"replace": False}, False, "untainted"),
        (None, "unknown", {"replace": False}, False, "lost"),
    ],
)
def test_the_class_of_an_allocation_on_a_tainted_node(node, status, disconnect, is_stopped, bucket):
    alloc = make_alloc(0, status, desired_transition=DesiredTransition(reason=Reason.STOPPED.value * is_stopped))
    view = make_view(
        [alloc],
        disconnect=DisconnectStrategy(**{"lost_after": HOUR, **disconnect}),
        tainted={"n0": node and Node(status=node)},
    )
    assert rule_for(alloc, *groups_of(view, Rollout())).bucket == bucket


@pytest.mark.parametrize(
    ("tainted", "bucket"),
    [({"n0": None}, "expired"), ({}, "reconnecting"), ({"n0": Node(status="ready")}, "reconnecting")],
)
def test_a_single_copy_expires_only_with_the_purge_of_its_node(tainted, bucket):
    alloc = make_alloc(0, "unknown", alloc_states=AWAY)
    view = make_view([alloc], disconnect=DisconnectStrategy(lost_after=1, replace=False), tainted=tainted)
    assert rule_for(alloc, *groups_of(view, Rollout())).bucket == bucket


def test_a_set_has_each_allocation_once_in_its_newest_form():
    first, second, newer = make_alloc(0), make_alloc(1), make_alloc(0, "failed")
    assert (
        AllocSet([first, second]) | [newer]
        == AllocSet([first, second]).updated([newer, make_alloc(2)])
        == (newer, second)
    )


def test_the_ids_of_an_attempt_are_the_same_on_every_scheduler():
    digest = hashlib.blake2b(b"purpose", key=b"s" * 64, digest_size=16).digest()
    assert new_id("s" * 99, "purpose") == str(uuid.UUID(bytes=digest))


@pytest.mark.parametrize(
    ("alloc", "is_disconnecting"),
    [(make_alloc(0, "failed", next_allocation="b"), False), (make_alloc(0, "unknown"), True)],
)
def test_a_handled_allocation_neither_keeps_its_slot_nor_is_replaced_again(alloc, is_disconnecting):
    (group,) = groups_of(make_view([alloc], reschedule_policy=AT_ONCE), Rollout())
    assert split_reschedulable(group.allocs, group, is_disconnecting=is_disconnecting) == Rescheduling()
