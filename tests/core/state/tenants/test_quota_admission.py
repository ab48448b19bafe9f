"""The plan applier's quota check, for plans that schedulers made from the same state."""

from __future__ import annotations

from msgspec.structs import replace

from orch.core.state.tenants.quota_admission import QuotaAdmission
from orch.model.allocs.alloc import Allocation
from orch.model.command import ApplyPlanResults, JobRegister, NamespaceUpsert, QuotaSpecUpsert
from orch.model.nodes.node import DeviceAttribute, DeviceGroup
from orch.model.scheduling.evaluation import PlanResult
from orch.model.tenants.quota import RECLAIM, YIELD, QuotaDevice, QuotaLimit, QuotaResources, QuotaSpec
from orch.model.tenants.security import Namespace
from tests.support.broker_cluster import Cluster, make_alloc, make_job, make_node
from tests.support.cases import cases
from tests.support.given_state import state_of


def limited(cpu: int, *, borrow: bool = False) -> Cluster:
    """Two allocations of 100 MHz run in the default namespace, which has the quota."""
    cluster = Cluster(make_node("n1"))
    limit = QuotaLimit(region="here", region_limit=QuotaResources(cpu=cpu), borrow=borrow)
    elsewhere = QuotaLimit(region="there", region_limit=QuotaResources(cpu=1))
    cluster.apply(QuotaSpecUpsert(quotas=(QuotaSpec(name="q", limits=(elsewhere, limit)),), region="here"))
    cluster.apply(NamespaceUpsert(namespaces=(Namespace(name="default", quota="q"),)))
    cluster.place(make_alloc("a", "n1"))
    cluster.place(make_alloc("b", "n1"))
    return cluster


def placing(*allocs: Allocation) -> PlanResult:
    return PlanResult(node_allocation={"n1": allocs})


def test_inflight_plans_count_once() -> None:
    cluster, admission = limited(400), QuotaAdmission()
    first, second = placing(make_alloc("c", "n1")), placing(make_alloc("d", "n1"), make_alloc("e", "n1"))
    assert admission.admits("default", second, cluster.store.snapshot())
    admission.expect(1, first, cluster.store.snapshot())
    assert not admission.admits("default", second, cluster.store.snapshot())
    assert admission.admits("other", second, cluster.store.snapshot())
    cluster.place(make_alloc("c", "n1"))
    assert admission.admits("default", placing(make_alloc("d", "n1")), cluster.store.snapshot())


def test_a_failed_write_releases_its_reserved_quota() -> None:
    state, admission = limited(300).store.snapshot(), QuotaAdmission()
    admission.expect(1, placing(make_alloc("c", "n1")), state)
    admission.drop(1)
    assert admission.admits("default", placing(make_alloc("d", "n1")), state)


def test_stops_offset_placements_and_in_place_updates_cost_nothing() -> None:
    state, admission = limited(100).store.snapshot(), QuotaAdmission()
    stop = {"n1": (make_alloc("a", "n1"),)}
    assert admission.admits("default", placing(make_alloc("a", "n1")), state)
    assert admission.admits("default", replace(placing(make_alloc("c", "n1")), node_update=stop), state)
    assert not admission.admits("default", replace(placing(make_alloc("c", "n1", cpu=101)), node_update=stop), state)


def test_two_plans_cannot_reclaim_the_same_excess() -> None:
    state, admission = limited(100, borrow=True).store.snapshot(), QuotaAdmission()

    def reclaiming(*victims: str) -> PlanResult:
        marked = tuple(make_alloc(name, "n1", desired_transition=RECLAIM) for name in victims)
        new = make_alloc(f"for-{victims[0]}", "n1", namespace="other")
        return replace(placing(new), node_preemptions={"n1": marked})

    assert not admission.admits("other", reclaiming("a", "b"), state)
    assert admission.admits("other", reclaiming("b"), state)
    admission.expect(1, reclaiming("a"), state)
    assert not admission.admits("other", reclaiming("b"), state)


def new(name="c", **fields):
    return make_alloc(name, "n1", **fields)


def victim(name, transition=None, **fields):
    return new(name, **fields) if transition is None else new(name, desired_transition=transition, **fields)


PREEMPTS = {"preempted_allocations": ("x",)}
YIELDS_TO_C = victim("x", YIELD, namespace="other", preempted_by_allocation="c")


@cases(
    "cpu, borrow, placed, victims, is_admitted",
    exactly_the_limit=(300, False, [new()], [], True),
    above_the_limit=(299, False, [new()], [], False),
    borrowed_idle_capacity=(200, True, [new()], [], True),
    borrowed_by_preemption=(200, True, [new(**PREEMPTS)], [victim("x")], False),
    borrowed_beside_a_preemption_within_the_limit=(300, True, [new(**PREEMPTS), new("d")], [victim("x")], True),
    preemption_without_borrowing=(300, False, [new(**PREEMPTS), new("d")], [victim("x")], False),
    plain_victim_frees_no_quota=(200, False, [new(**PREEMPTS)], [victim("a")], False),
    own_run_that_yields_frees_quota=(200, False, [new(**PREEMPTS)], [victim("a", YIELD)], True),
    other_teams_run_that_yields_frees_none=(200, False, [new(**PREEMPTS)], [YIELDS_TO_C], False),
    replica_that_preempts_may_not_borrow=(200, True, [new(**PREEMPTS)], [YIELDS_TO_C], False),
    replica_beside_it_may_borrow=(300, True, [new(**PREEMPTS), new("d", **PREEMPTS)], [YIELDS_TO_C], True),
    reclaim_from_a_namespace_without_a_quota=(300, False, [new()], [victim("x", RECLAIM, namespace="other")], False),
    reclaim_from_a_quota_that_does_not_borrow=(100, False, [], [victim("a", RECLAIM)], False),
    reclaim_from_a_quota_at_its_limit=(200, True, [], [victim("a", RECLAIM)], False),
    reclaim_of_the_excess=(199, True, [], [victim("a", RECLAIM)], True),
    reclaim_of_an_allocation_that_is_gone=(200, True, [], [victim("gone", RECLAIM)], True),
)
def test_plan(cpu, borrow, placed, victims, is_admitted):
    cluster = limited(cpu, borrow=borrow)
    cluster.apply(NamespaceUpsert(namespaces=(Namespace(name="other"),)))
    cluster.apply(JobRegister(job=make_job(Namespace="other"), namespace="other"))
    foreign = new("x", namespace="other", job_create_index=cluster.store.index)
    cluster.apply(ApplyPlanResults(allocs_updated=(foreign,)))
    plan = replace(placing(*placed), node_preemptions={"n1": tuple(victims)} if victims else {})
    assert QuotaAdmission().admits("default", plan, cluster.store.snapshot()) == is_admitted


@cases(
    "inflight, held, stopped, is_admitted",
    nothing_else=([], None, [], True),
    inflight_plan_of_another_team=([new("d", namespace="other")], None, [], True),
    inflight_update_in_place=([new("a")], None, [], True),
    hold_of_a_restarting_gang=([], {"cpu": 1}, [], False),
    stop_that_makes_room=([new("d")], None, ["a"], True),
    stop_of_an_allocation_that_has_ended=([new("d")], None, ["ended"], False),
)
def test_plan_for_the_last_room_beside(inflight, held, stopped, is_admitted):
    cluster, admission = limited(300), QuotaAdmission()
    cluster.place(new("ended", client_status="complete"))
    state = cluster.store.snapshot()
    admission.expect(1, placing(*inflight), state)
    plan = replace(placing(new()), node_update={"n1": tuple(map(new, stopped))})
    assert admission.admits("default", plan, state, held) == is_admitted


@cases("job_id, is_admitted", its_own_job=("web", True), another_job=("api", False))
def test_stopping_allocation_lends_its_quota_to(job_id, is_admitted):
    cluster = limited(200)
    cluster.place(new("a", desired_status="stop", client_status="running"))
    assert QuotaAdmission().admits("default", placing(new(job_id=job_id)), cluster.store.snapshot()) == is_admitted


@cases("card, is_admitted", same_card=("1", True), second_card=("2", False))
def test_shares_of_two_plans_stay_within_the_cards_of_the_quota(card, is_admitted) -> None:
    def share(name, card):
        alloc = new(name, device=card)
        task = alloc.allocated_resources.tasks["t"]
        task = replace(task, devices=(replace(task.devices[0], memory_mb=1),))
        return replace(alloc, allocated_resources=replace(alloc.allocated_resources, tasks={"t": task}))

    cards = DeviceGroup(vendor="v", type="gpu", name="x", attributes={"memory": DeviceAttribute(int_=100, unit="MiB")})
    node = make_node("n1")
    node = replace(node, node_resources=replace(node.node_resources, devices=(cards,)))
    limit = QuotaLimit(region_limit=QuotaResources(devices=(QuotaDevice(name="gpu", count=1),)))
    state = state_of(node, QuotaSpec(name="q", limits=(limit,)), Namespace(name="default", quota="q"))
    admission = QuotaAdmission()
    admission.expect(1, placing(share("a", "1")), state)
    assert admission.admits("default", placing(share("b", card)), state) == is_admitted
