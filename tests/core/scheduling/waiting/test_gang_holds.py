"""Whom the hold of a restarting gang binds, and what a bound job is told."""

from functools import partial

from msgspec.structs import replace

from orch.core.broker.verify import InflightPlans
from orch.core.scheduling.evaluate import CreateEvals
from orch.core.scheduling.explanation.trial import Trials
from orch.core.scheduling.waiting.gang_holds import binding, held_quota, takes_held_capacity
from orch.model.scheduling.evaluation import Plan, PlanResult, PreemptionConfig, SchedulerConfig
from orch.model.scheduling.waiting import QUOTA, RESERVED, RESOURCES, Claim, GangHold, QueueTerms, Reservation
from orch.model.tenants.quota import QuotaStatus
from orch.model.values import MINUTE
from tests.core.scheduling.scenes import first_request, job, node, scene
from tests.support.broker_cluster import make_alloc, make_job, make_node
from tests.support.cases import cases
from tests.support.given_state import endpoint, state_of

HOLD = GangHold(namespace="team", job_id="gang", priority=50, until=MINUTE, amounts={"cpu": 100})
OWN = replace(HOLD, namespace="default", job_id="web")
PREEMPTS = SchedulerConfig(preemption_config=PreemptionConfig(service_scheduler_enabled=True))
NO_PREEMPTION = SchedulerConfig(preemption_config=PreemptionConfig(service_scheduler_enabled=False))
SHARED, SEPARATE = QuotaStatus(namespaces=("default", "team")), QuotaStatus(namespaces=("default",))
BLOCKED, BORROWS = replace(HOLD, is_blocked=True), replace(HOLD, borrows=True)


@cases(
    "bound, hold, settings, binds",
    service=(make_job(), HOLD, {}, True),
    batch_job=(make_job(Type="batch"), HOLD, {}, True),
    system_job=(make_job(Type="system"), HOLD, {}, False),
    expired_hold=(make_job(), HOLD, {"now": MINUTE}, False),
    gang_itself=(make_job(), OWN, {}, False),
    namesake_in_another_namespace=(make_job("gang"), HOLD, {}, True),
    job_that_may_preempt=(make_job(Priority=60), HOLD, {}, False),
    priority_within_the_gap=(make_job(Priority=59), HOLD, {}, True),
    preemption_is_off=(make_job(Priority=60), HOLD, {"config": NO_PREEMPTION}, True),
    endpoint=(endpoint(), HOLD, {}, True),
    endpoint_and_a_gang_that_yields=(endpoint(), replace(HOLD, yields=True), {}, False),
    service_and_a_gang_that_yields=(make_job(), replace(HOLD, yields=True), {}, True),
    borrower_and_a_job_without_a_quota=(make_job(), BORROWS, {}, False),
    borrower_of_another_quota=(make_job(), BORROWS, {"quota": SEPARATE}, False),
    borrower_of_the_same_quota=(make_job(), BORROWS, {"quota": SHARED}, True),
    both_gangs_are_blocked=(make_job(), BLOCKED, {"own": replace(OWN, is_blocked=True)}, False),
    only_the_other_gang_is_blocked=(make_job(), BLOCKED, {"own": OWN}, True),
    only_the_own_gang_is_blocked=(make_job(), HOLD, {"own": replace(OWN, is_blocked=True)}, True),
)
def test_a_hold_binds(bound, hold, settings, binds):
    holds = filter(None, (hold, settings.get("own")))
    config, quota, now = settings.get("config", PREEMPTS), settings.get("quota"), settings.get("now", 0)
    assert binding(holds, bound, config, quota, now) == [hold] * binds


@cases("quota, held", shared=(SHARED, {"cpu": 200}), separate=(SEPARATE, {"cpu": 100}), none=(None, {}))
def test_holds_count_for_their_own_quota(quota, held):
    assert held_quota([HOLD, OWN], quota) == held


def on_node(*allocs):
    return PlanResult(node_allocation={"n1": allocs})


alloc = partial(make_alloc, node="n1")


@cases(
    "rows, ahead, plan, is_taken",
    rest_of_the_node=([], [], on_node(alloc("a", cpu=400)), False),
    more_than_the_rest=([], [], on_node(alloc("a", cpu=401)), True),
    rest_that_an_inflight_plan_takes=([], [on_node(alloc("b", cpu=1))], on_node(alloc("a", cpu=400)), True),
    update_in_place=([alloc("a")], [], on_node(alloc("a", cpu=900)), False),
    update_and_a_placement=([alloc("a")], [], on_node(alloc("a"), alloc("b", cpu=301)), True),
    member_whose_place_is_gone=([alloc("p", cpu=500)], [], on_node(alloc("a", cpu=200)), False),
    place_of_the_remaining_member=([alloc("p", cpu=500)], [], on_node(alloc("a", cpu=201)), True),
    no_member_has_a_place=([alloc("p", cpu=800)], [], on_node(alloc("a", cpu=200)), False),
)
def test_the_plan_applier_checks(rows, ahead, plan, is_taken):
    members = (make_alloc("gone", "deleted"), alloc("m1", cpu=300), alloc("m2", cpu=300))
    state = state_of(make_job(), make_node("n1"), *rows)
    assert takes_held_capacity(state, plan, [replace(HOLD, members=members)], InflightPlans(ahead)) == is_taken


def held(node_id="n1", cpu=600, **fields):
    member = make_alloc(f"member-{node_id}", node_id, cpu=cpu, job_id="gang")
    return replace(HOLD, members=(member,), **fields)


def first_step(*holds, rows=(), ahead=(), quota=None):
    """What the scheduler asks for first, for a job of 500 MHz on a node of 1000 MHz."""
    terms = QueueTerms(holds=holds, ahead=ahead)
    return first_request(*scene(job(), node(1), make_job("gang"), *rows, quota=quota, terms=terms))


RESERVATION = Reservation(claims=(Claim(node_id="n1", cpu=1000),))
EXITING = replace(held(cpu=400).members[0], desired_status="stop", client_status="running")


@cases(
    "holds, settings",
    room_beside_the_hold=([held(cpu=500)], {}),
    expired_hold=([held(until=1)], {}),
    hold_on_a_deleted_node=([held("deleted")], {}),
    member_that_still_exits=([held(cpu=400)], {"rows": [EXITING]}),
    hold_of_a_borrower=([held(borrows=True)], {}),
    own_hold_on_a_reserved_node=([held(namespace="default", job_id="web")], {"ahead": (RESERVATION,)}),
)
def test_a_job_is_placed_with(holds, settings):
    assert isinstance(first_step(*holds, **settings), Plan)


QUOTA_OF_BOTH = replace(SHARED, name="q", limit={"cpu": 599}, used={"cpu": 0})
ELSEWHERE = held("deleted", namespace="default", job_id="far", until=2 * MINUTE, amounts={})
UNTIL = "at most until 1970-01-01 00:01:00 UTC"


@cases(
    "holds, settings, reason, message",
    own_team=(
        [ELSEWHERE, held(namespace="default")],
        *({}, RESERVED, f'the free capacity is held for the restart of gang "gang", {UNTIL}'),
    ),
    other_team=([held()], {}, RESERVED, f"held for the restart of a gang of another namespace, {UNTIL}"),
    quota=(
        [ELSEWHERE, held(cpu=1, amounts={}), held("deleted", namespace="default")],
        *({"quota": QUOTA_OF_BOTH}, QUOTA, f'a part of the quota is held for the restart of gang "gang", {UNTIL}'),
    ),
)
def test_a_job_waits_for_a_hold_of(holds, settings, reason, message):
    step = first_step(*holds, **settings)
    assert isinstance(step, CreateEvals)
    waiting = step.evals[0].waiting
    assert (waiting.reason, waiting.retry_at, waiting.lacks_only_capacity) == (reason, MINUTE, False)
    assert waiting.message.endswith(message)


def test_a_hold_is_not_blamed_on_a_full_node():
    waiting = first_step(held(cpu=100), rows=[alloc("other", cpu=600, job_id="gang")]).evals[0].waiting
    assert (waiting.reason, waiting.retry_at) == (RESOURCES, 0)


@cases("free_nodes, chosen", free_node=([node(2)], "n2"), no_other_node=([], "n1"))
def test_a_job_that_may_take_a_held_node_takes_it_last(free_nodes, chosen):
    plan = first_step(held(borrows=True), rows=[*free_nodes, alloc("other", cpu=300, job_id="gang")])
    assert list(plan.node_allocation) == [chosen]


@cases(
    "holds, settings",
    hold_of_a_namesake=([held(job_id="web")], {}),
    reservation_beside_the_own_hold=([held("deleted", namespace="default", job_id="web")], {"ahead": (RESERVATION,)}),
)
def test_a_job_is_kept_off_a_node_by_a(holds, settings):
    assert first_step(*holds, **settings).evals[0].waiting.reason == RESERVED


def test_a_job_is_told_of_its_own_teams_hold_on_a_shared_quota():
    holds = held("deleted"), held("deleted", namespace="default", job_id="own")
    assert 'gang "own"' in first_step(*holds, quota=QUOTA_OF_BOTH).evals[0].waiting.message


def test_the_trials_of_an_explanation_respect_the_holds():
    bundle, view = scene(job(), node(1), terms=QueueTerms(holds=(held(),)))
    trials = Trials(view, bundle, bundle.job, "g", 1)
    assert trials.before.failed and trials.run(trials.present)[0].failed


def test_a_job_that_may_take_a_held_node_does_so_before_it_preempts():
    rows = job(), node(1), node(2), make_job("low", Priority=10), make_alloc("low", "n2", cpu=900, job_id="low")
    plan = first_request(*scene(*rows, preempts=True, terms=QueueTerms(holds=(held(borrows=True),))))
    assert (list(plan.node_allocation), plan.node_preemptions) == (["n1"], {})
