"""Which runs yield to a replica, and for which protected allocations a blocked job sets a time."""

from msgspec.structs import replace

from orch.core.scheduling.preemption.protection import with_retry
from orch.model.allocs.alloc import GangAttempt
from orch.model.scheduling.evaluation import Plan
from orch.model.tenants.quota import YIELDED, QuotaStatus
from orch.model.values import MINUTE
from tests.core.scheduling.scenes import first_request, job, node, quota_of, scene, sized
from tests.support.broker_cluster import make_alloc
from tests.support.cases import cases

ENDPOINT = {"Orch": {"Endpoint": {"MaxReplicas": 9}}}
YIELDS = {"YieldToEndpoints": True}


def run(name, node_id="n1", cpu=500, *, options=YIELDS, alloc=None, **fields):
    """A batch job with one allocation."""
    batch = job(job_id=name, kind="batch", Orch=options, **fields)
    running = make_alloc(name, node_id, cpu=cpu, job_id=name, namespace=batch.namespace, client_status="running")
    return batch, replace(running, **alloc or {})


def victims_of(*rows, **settings):
    request = first_request(*scene(*rows, **settings))
    preemptions = request.node_preemptions if isinstance(request, Plan) else {}
    return sorted(alloc.id for allocs in preemptions.values() for alloc in allocs)


REPLICA = job(**ENDPOINT)
GANG = [
    job(job_id="gang", kind="batch", Orch={**YIELDS, "Gang": True}),
    *(make_alloc(name, "n1", cpu=250, job_id="gang", gang=GangAttempt(size=2)) for name in ("m1", "m2")),
]
CARD = make_alloc("", "", cpu=500, device="1").allocated_resources
LOW = run("low", options=None, Priority=10, Namespace="team")


@cases(
    "rows, victims",
    lowest_priority=([*run("a"), *run("b", Priority=10)], ["b"]),
    newest=([*run("a"), *run("b", alloc={"create_index": 5})], ["b"]),
    fewest_devices=([*run("a", Priority=10, alloc={"allocated_resources": CARD}), *run("b")], ["b"]),
    lower_priority_before_a_smaller_size=([*run("a", cpu=600, Priority=10), *run("b", cpu=400)], ["a"]),
    single_run_before_a_gang=([GANG[0].changed(priority=10), *GANG[1:], *run("b")], ["b"]),
    whole_gang=([*GANG, *run("b", options=None)], ["m1", "m2"]),
    nobody_while_a_victim_exits=([*run("a"), *run("b", alloc={"desired_status": "evict"})], []),
    run_beside_a_stopping_run=([*run("a"), *run("b", alloc={"desired_status": "stop"})], ["a"]),
)
def test_on_a_full_node_the_victim_is(rows, victims):
    assert victims_of(REPLICA, node(1), *rows) == victims


@cases("status, victims", ready=("ready", ["far"]), unreachable=("disconnected", []))
def test_quota_is_taken_from_a_run_on_a_node_that_is(status, victims):
    assert victims_of(REPLICA, node(1), node(2, status, cpu=500), *quota_of(500), *run("far", "n2")) == victims


def test_the_second_replica_needs_the_quota_of_a_second_victim():
    rows = job(sized(count=2), **ENDPOINT), node(1, cpu=9000), *quota_of(1000), *run("a"), *run("b")
    assert victims_of(*rows) == ["a", "b"]


@cases("borrow, victims", own_quota=(False, ["far", "low"]), quota_that_may_borrow=(True, []))
def test_a_replica_may_need_the_quota_of_one_run_and_the_node_of_another(borrow, victims):
    rows = node(1, cpu=500), node(2, cpu=500, pool="other"), *quota_of(500, borrow=borrow), *run("far", "n2"), *LOW
    assert victims_of(REPLICA, *rows, preempts=True) == victims


def protected(node_id="n1", **fields):
    options = {"MinRunDuration": MINUTE, **fields.pop("options", {})}
    return run("p", node_id, options=options, alloc={"create_time": 1}, **fields)


OTHER_POOL, BORROWERS = node(2, pool="other"), {"borrowers": (QuotaStatus(namespaces=("team",)),)}
PREEMPTS, LIMITED = {"preempts": True}, {"quota": QuotaStatus(namespaces=("default",))}


@cases(
    "waiting_job, rows, settings, has_time",
    lower_priority=(job(), protected(Priority=40), PREEMPTS, True),
    priority_within_the_gap=(job(), protected(Priority=41), PREEMPTS, False),
    preemption_is_off=(job(), protected(Priority=40), {}, False),
    node_of_another_pool=(job(), protected("n2", Priority=40), PREEMPTS, False),
    borrower=(job(), protected(Namespace="team"), BORROWERS, True),
    run_that_yields=(REPLICA, protected(options=YIELDS), {}, True),
    run_that_does_not_yield=(REPLICA, protected(), LIMITED, False),
    run_that_yields_to_a_plain_service=(job(), protected(options=YIELDS), LIMITED, False),
    quota_of_a_run_in_another_pool=(REPLICA, protected("n2", options=YIELDS), LIMITED, True),
    other_teams_run_in_another_pool=(REPLICA, protected("n2", options=YIELDS, Namespace="team"), LIMITED, False),
)
def test_a_job_is_tried_again_after_the_protection_of(waiting_job, rows, settings, has_time):
    waiting = with_retry(None, *scene(waiting_job, node(1), OTHER_POOL, *rows, **settings), now=1)
    assert (waiting and waiting.retry_at) == (1 + MINUTE if has_time else None)


def test_two_gangs_with_one_id_in_two_namespaces_yield_separately():
    others = [replace(member, id=f"team-{member.id}", namespace="team", create_index=5) for member in GANG[1:]]
    assert victims_of(REPLICA, node(1), *GANG, GANG[0].changed(namespace="team"), *others) == ["team-m1", "team-m2"]


def test_a_run_of_another_quota_frees_none_of_the_endpoints_quota():
    rows = node(1, cpu=9000), *quota_of(500), *run("own", options=None), *run("foreign", Namespace="team")
    assert victims_of(REPLICA, *rows) == []


def test_of_two_runs_that_suffice_the_smaller_yields():
    assert victims_of(REPLICA, node(1, cpu=1100), *run("a", cpu=600), *run("b")) == ["b"]


def test_a_gang_with_an_unreachable_member_does_not_yield():
    rows = node(1, cpu=500), node(2, "disconnected"), *GANG[:2], replace(GANG[2], node_id="n2")
    assert victims_of(REPLICA, *rows) == []


@cases(
    "options, occupant, victims",
    plain_job_and_a_replica=(None, run("web", options=ENDPOINT["Orch"], Priority=10, Namespace="team"), ["web"]),
    job_that_yields_and_a_replica=(YIELDS, run("web", options=ENDPOINT["Orch"], Priority=10, Namespace="team"), []),
    job_that_yields_and_a_run=(YIELDS, LOW, ["low"]),
)
def test_preemption_by_priority_with_a(options, occupant, victims):
    assert victims_of(job(kind="batch", Orch=options), node(1, cpu=500), *occupant, preempts=True) == victims


def test_a_replica_names_its_victim_on_another_node_and_the_victim_names_the_cause():
    plan = first_request(*scene(REPLICA, node(1), node(2, cpu=500, pool="other"), *quota_of(500), *run("far", "n2")))
    (replica,), (victim,) = plan.node_allocation["n1"], plan.node_preemptions["n2"]
    assert (replica.preempted_allocations, victim.preempted_by_allocation) == (("far",), replica.id)
    assert victim.desired_description.endswith(YIELDED)


def test_several_small_runs_of_one_node_yield_together():
    runs = (row for at, name in enumerate("abcd") for row in run(name, cpu=250, alloc={"create_index": at}))
    assert victims_of(REPLICA, node(1), *runs) == ["c", "d"]


def test_a_run_of_lower_priority_yields_although_a_smaller_run_would_suffice():
    assert victims_of(REPLICA, node(1, cpu=1100), *run("a", cpu=600, Priority=10), *run("b")) == ["a"]
