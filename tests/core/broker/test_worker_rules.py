"""When one worker gives way, and what is kept of a quota."""

from msgspec.structs import replace

from orch.core.broker.giving_way import MIN_TURN, should_give_way
from orch.core.broker.kept_quota import KeptQuota
from orch.core.broker.order import standing_of
from orch.model.allocs.alloc import AllocMetric, DesiredTransition
from orch.model.command import ClusterMetadata
from orch.model.jobs.resources import AllocatedDevice
from orch.model.levels import FORMAT_VERSION
from orch.model.nodes.node import DeviceGroup, DeviceInstance
from orch.model.scheduling.waiting import WORKER_KEY, Claim, QueueTerms, Reservation, Waiting
from orch.model.tenants.quota import QuotaStatus, exceeded
from orch.model.tenants.security import Namespace
from tests.support import run_blocks
from tests.support.broker_cluster import make_alloc, make_eval, make_job, make_node
from tests.support.cases import cases
from tests.support.given_state import after, state_of, store_of

NOW = 10 * MIN_TURN
ITEMS = {"Orch": run_blocks.array(9)}
CARDS = DeviceGroup(
    vendor="v", type="gpu", name="x", instances=tuple(DeviceInstance(id=name, healthy=True) for name in "12")
)
NODE = replace(make_node("n1"), node_resources=replace(make_node("n1").node_resources, devices=(CARDS,)))
WORKER = make_alloc("w", "n1", cpu=500, memory=500)


def batch(name, priority=50, **fields):
    return make_job(name, **{"Type": "batch", "Priority": priority, "Status": "pending", **fields})


def array(limit=None, **fields):
    groups = [{"Name": "g", "Count": 1, "MaxRunDuration": limit, "Tasks": [{"Name": "t"}]}]
    return batch("web", **{"TaskGroups": groups, "JobModifyIndex": 5, **ITEMS, **fields})


def blocked(job_id="head", **fields):
    return make_eval("blocked", job_id, **{"type": "batch", "status": "blocked", "modify_index": 9, **fields})


def reserving(node_id="n1", cards="", **claim):
    devices = (AllocatedDevice(vendor="v", type="gpu", name="x", device_ids=tuple(cards)),) if cards else ()
    claims = (Claim(node_id=node_id, devices=devices, **claim),)
    return blocked(waiting=Waiting(reservation=Reservation(claims=claims, start=NOW + 5)))


HEAD, FULL = batch("head", 60, JobModifyIndex=6), reserving(cpu=501)
CHOSEN = blocked(waiting=Waiting(keys=(WORKER_KEY + "w",)))
NEIGHBOUR = make_alloc("other", "n1", cpu=500)
LEAVING = replace(NEIGHBOUR, desired_transition=DesiredTransition(migrate=True))


@cases(
    "rows, gives_way",
    cpu_is_lacking=([HEAD, FULL], True),
    memory_is_lacking=([HEAD, reserving(memory_mb=501)], True),
    disk_is_lacking=([HEAD, reserving(disk_mb=991)], True),
    claim_fits_beside_the_worker=([HEAD, reserving(cpu=500, memory_mb=500, disk_mb=990)], False),
    claim_on_another_node=([HEAD, reserving("n2", cpu=501)], False),
    neighbour_stays=([HEAD, reserving(cpu=500), NEIGHBOUR], True),
    neighbour_leaves_already=([HEAD, reserving(cpu=500), LEAVING], False),
    neighbour_is_stopping=([HEAD, reserving(cpu=500), replace(NEIGHBOUR, desired_status="stop")], False),
    head_in_another_pool=([HEAD.changed(node_pool="other"), FULL], False),
    head_has_been_placed_since=([HEAD, FULL, make_alloc("h", "n2", job_id="head", create_index=9)], False),
    head_was_placed_before=([HEAD, FULL, make_alloc("h", "n2", job_id="head", create_index=8)], True),
    lower_priority=([HEAD.changed(priority=40), FULL], False),
    later_job_of_the_same_team=([HEAD.changed(priority=50), FULL], False),
    earlier_job_of_the_same_team=([HEAD.changed(priority=50, job_modify_index=4), FULL], True),
    chosen_for_its_quota=([HEAD, CHOSEN], True),
    chosen_by_a_job_of_equal_priority=([HEAD.changed(priority=50), CHOSEN], False),
    another_worker_is_chosen=([HEAD, blocked(waiting=Waiting(keys=(WORKER_KEY + "other",)))], False),
    evaluation_has_ended=([HEAD, replace(FULL, status="complete")], False),
)
def test_a_worker_gives_way_when(rows, gives_way):
    assert should_give_way(state_of(array(), NODE, WORKER, *rows), array(), WORKER, now=NOW) == gives_way


@cases(
    "job, gives_way",
    ends_before_the_reservation=(array(limit=5), False),
    ends_after_the_start=(array(limit=6), True),
    protected=(array(Orch={**ITEMS["Orch"], "MinRunDuration": NOW + 1}), False),
    protection_has_ended=(array(Orch={**ITEMS["Orch"], "MinRunDuration": NOW}), True),
)
def test_a_worker_with_a_time_of_its_own(job, gives_way):
    assert should_give_way(state_of(job, NODE, WORKER, HEAD, FULL), job, WORKER, now=NOW) == gives_way


@cases(
    "held, claimed, gives_way",
    one_card_is_free=("1", "2", False),
    both_cards_are_claimed=("1", "12", True),
    worker_has_no_card=("", "12", False),
)
def test_a_worker_gives_up_its_card_when(held, claimed, gives_way):
    worker = make_alloc("w", "n1", device=held)
    state = state_of(array(), NODE, worker, HEAD, reserving(cards=claimed))
    assert should_give_way(state, array(), worker, now=NOW) == gives_way


@cases(
    "head, age, gives_way",
    plain_job=(batch("head", Namespace="team"), 0, True),
    array_within_the_turn=(batch("head", Namespace="team", **ITEMS), MIN_TURN - 1, False),
    array_after_the_turn=(batch("head", Namespace="team", **ITEMS), MIN_TURN, True),
    lower_priority=(batch("head", 49, Namespace="team"), MIN_TURN, False),
)
def test_a_team_with_a_smaller_share_gets_the_place_for(head, age, gives_way):
    worker = replace(WORKER, create_time=NOW - age)
    store = store_of(array(), NODE, worker, Namespace(name="team"), head, replace(FULL, namespace="team"))
    state = after(store, ClusterMetadata(cluster_id="c", level=FORMAT_VERSION, accounting_start=1))
    assert should_give_way(state, array(), worker, now=NOW) == gives_way


def over_quota(dimension="cpu", **fields):
    limits = exceeded(QuotaStatus(limit={dimension: 1}, used={dimension: 1}), {dimension: 1})
    return blocked(failed_tg_allocs={"g": AllocMetric(quota_exhausted=limits)}, **fields)


LIMITED = Namespace(name="default", quota="q")


def keeping(state, *dimensions, quota="q"):
    """The jobs `head` and `second` lack these dimensions."""
    kept = KeptQuota()
    for job_id, dimension in zip(("head", "second"), dimensions, strict=False):
        evaluation = over_quota(dimension, quota_limit_reached=quota)
        kept.add(("default", job_id), evaluation, standing_of(state, state.job("default", job_id)))
    return kept


@cases(
    "job, quota, kept_quota, may_await_workers",
    array_of_lower_priority=(array(Priority=40), "q", ("cpu", "memory"), False),
    array_between_the_jobs=(array(Priority=55), "q", ("cpu",), False),
    earlier_array_of_equal_priority=(array(Priority=60), "q", (), True),
    job_without_items=(array(Priority=40, Orch=None), "q", (), False),
    array_under_another_quota=(array(Priority=40), "other", (), True),
)
def test_terms_of(job, quota, kept_quota, may_await_workers):
    state = state_of(job, HEAD, batch("second"), LIMITED)
    terms = keeping(state, "cpu", "memory", quota=quota).restrict(
        QueueTerms(may_reserve=False), state, ("default", "web")
    )
    assert terms == QueueTerms(may_reserve=False, kept_quota=kept_quota, may_await_workers=may_await_workers)


def test_a_quota_is_released_once_and_not_by_a_job_that_waits_again_for_the_same():
    state, key = state_of(HEAD, LIMITED), ("default", "head")
    kept = keeping(state, "cpu")
    assert kept.restrict(None, state, key) is None
    for dimension, released in (("cpu", []), ("memory", ["q"])):
        kept.remove(key)
        kept.add(key, over_quota(dimension, quota_limit_reached="q"), standing_of(state, HEAD))
        assert kept.take_released() == released
    kept.remove(key)
    assert [kept.take_released(), kept.take_released()] == [["q"], []]


@cases("namespace, gives_way", the_head=("team", False), its_namesake=("default", True))
def test_a_worker_gives_way_after_a_placement_of(namespace, gives_way):
    head = HEAD.changed(namespace="team"), replace(FULL, namespace="team")
    placed = make_alloc("h", "n2", job_id="head", namespace=namespace, create_index=9)
    assert should_give_way(state_of(array(), NODE, WORKER, *head, placed), array(), WORKER, now=NOW) == gives_way


@cases("quota, kept_quota", same_quota=("q", ("cpu",)), other_quota=("other", None))
def test_a_job_keeps_its_quota_from_a_namesake_under_the(quota, kept_quota):
    namesake = batch("head", 40, Namespace="team", **ITEMS)
    state = state_of(HEAD, LIMITED, namesake, Namespace(name="team", quota=quota))
    terms = keeping(state, "cpu").restrict(None, state, ("team", "head"))
    assert (terms and terms.kept_quota) == kept_quota
