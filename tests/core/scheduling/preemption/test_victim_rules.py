"""Which runs yield to a replica, and for which protected allocations a blocked job sets a time."""

from msgspec.structs import replace

from orch.core.scheduling.preemption.protection import with_retry
from orch.model.allocs.alloc import GangAttempt
from orch.model.scheduling.evaluation import Plan
from orch.model.tenants.quota import QuotaStatus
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
