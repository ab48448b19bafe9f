"""When a system job's attempt fails, what it waits for, and which nodes its release takes next."""

from msgspec.structs import replace

from orch.core.scheduling.system_jobs.system_rollout import has_run_stable
from orch.model.allocs.alloc import DesiredTransition
from orch.model.allocs.slots import SYSTEM_RETRY_DELAY, holders
from orch.model.scheduling.evaluation import ROLLING_UPDATE
from orch.model.values import DAY
from orch.reconcile.admission import Admission
from tests.core.scheduling.releases import attempted, changes, rolling, running, system
from tests.core.scheduling.scenes import job, node, quota_of
from tests.support.broker_cluster import make_alloc, make_eval
from tests.support.cases import cases
from tests.support.given_state import HEALTHY, HEALTHY_CANARY, UNHEALTHY, deployment

RACKS = [node(1, rack="a"), node(2, rack="b")]
BOTH = [running(0, "n1"), running(0, "n2")]
NARROWED = [system(0), system(1, 600, rack="b"), *RACKS, *BOTH]
CRASHED = running(
    0, "n2", job_version=1, deployment_id="d", deployment_status=UNHEALTHY, client_status="failed", modify_time=DAY
)
ONLY_RACK_B = [system(0, rack="b"), system(1, 600, rack="b"), *RACKS]
NO_VOLUME = {"Volumes": {"v": {"Type": "host", "Source": "data"}}}


@cases(
    "rows, has_failed",
    paused_release_for_fewer_nodes=([*NARROWED, rolling("paused")], False),
    failed_release_for_fewer_nodes=([*NARROWED, rolling("failed")], False),
    repair_that_waits_after_a_crash=([*ONLY_RACK_B, rolling("failed"), CRASHED], False),
    paused_release_for_no_node=([system(0), system(1, 600, rack="c"), *RACKS, *BOTH, rolling("paused")], True),
    release_whose_volume_is_on_no_node=([system(0), system(1, 600, **NO_VOLUME), *RACKS, *BOTH], True),
)
def test_filtered_nodes_are_a_failure_only_if_no_node_is_left_for_a(rows, has_failed):
    attempt = attempted(*rows)
    assert (changes(attempt), bool(attempt.failed)) == (([], []), has_failed)


def test_the_repair_after_a_crash_gets_an_evaluation():
    (later,) = attempted(*ONLY_RACK_B, rolling("failed"), CRASHED).blocked
    assert later.wait_until == DAY + SYSTEM_RETRY_DELAY


def joining(health, deployment_id="old"):
    """Version 2 reaches `n1` in place, and restarts `n2`."""
    in_place = running(0, job_version=1, deployment_id=deployment_id, deployment_status=health)
    return [system(0), system(1, 600), system(2, 600).changed(priority=60), *RACKS, in_place, BOTH[1]]


MOVES = running(0, desired_transition=DesiredTransition(migrate=True))
UPDATE = [system(0), system(1, 400), node(2), BOTH[1]]
ATTRIBUTE = {"Constraints": [{"LTarget": "${attr.consul.version}", "Operand": "is_set"}]}


@cases(
    "rows, stops, placements",
    unproven_allocation_that_joins=(joining(None), [], []),
    healthy_allocation_that_joins=(joining(HEALTHY), ["0@n2"], ["0@n2 v2"]),
    joining_allocation_without_a_deployment=(joining(None, ""), ["0@n2"], ["0@n2 v2"]),
    stop_by_an_operator=([*UPDATE, node(1), MOVES], ["0@n1", "0@n2"], ["0@n2 v1"]),
    such_a_stop_under_a_quota=([*UPDATE, node(1), MOVES, *quota_of(1000)], ["0@n1"], []),
    drain_under_a_quota=(
        [*UPDATE, replace(node(1), scheduling_eligibility="ineligible"), MOVES, *quota_of(1000)],
        *(["0@n1", "0@n2"], ["0@n2 v1"]),
    ),
    excluded_node_under_a_quota=(
        [*ONLY_RACK_B, running(0, job_version=1), BOTH[1], *quota_of(1000)],
        ["0@n1", "0@n2"],
        ["0@n2 v1"],
    ),
    sysbatch_job_on_a_relabelled_node=([system(0, rack="b").changed(type="sysbatch"), *RACKS, *BOTH], [], []),
    update_within_the_quota_of_its_predecessor=([*UPDATE, *quota_of(400)], ["0@n2"], ["0@n2 v1"]),
    rejected_group_for_fewer_nodes=(
        [system(0), system(1, 600, rack="b").changed(rejected_groups=("g",)), *RACKS, *BOTH],
        *([], []),
    ),
    failed_release_in_another_pool=(
        [system(0), system(1).changed(node_pool="other"), rolling("failed"), node(1), node(2, pool="other")],
        *([], ["0@n1 v0"]),
    ),
    stable_constraints_during_a_repair=(
        [system(0, rack="a"), system(1, 600), rolling("failed"), *RACKS],
        *([], ["0@n1 v0"]),
    ),
    attribute_that_has_vanished=([system(0).changed(constraints=job(**ATTRIBUTE).constraints), *RACKS, *BOTH], [], []),
)
def test_plan_with(rows, stops, placements):
    assert changes(attempted(*rows)) == (stops, placements)


@cases("rejected, count", release=((), 1), rejected_group=(("g",), 0))
def test_without_a_deployment_one_evaluation_continues_the_updates_of_a(rejected, count):
    stable = system(0).changed(namespace="team")
    update = job(Update={"MaxParallel": 1, "Stagger": 7}).update
    new = system(1, 600, Update=None).changed(namespace="team", update=update, rejected_groups=rejected)
    allocs = [running(0, f"n{number}", namespace="team") for number in (1, 2, 3)]
    attempt = attempted(stable, new, *RACKS, node(3), *allocs, namespace="team")
    assert len(attempt.new_ids) == count
    assert [(one.namespace, one.triggered_by, one.wait_until) for one in attempt.blocked] == [
        ("team", ROLLING_UPDATE, DAY + 7)
    ] * count


def test_a_group_gets_one_blocked_evaluation_for_its_first_full_node():
    attempt = attempted(system(0, 2000).changed(namespace="team"), *RACKS, namespace="team")
    assert [(one.namespace, one.job_id, one.type, one.node_id, one.status) for one in attempt.blocked] == [
        ("team", "web", "system", "n1", "blocked")
    ]
    assert (attempt.queued, attempt.failed["g"].coalesced_failures) == ({"g": 2}, 1)
    assert list(attempt.blocked[0].failed_tg_allocs) == ["g"]


def test_a_blocked_evaluation_also_waits_for_the_quota_that_stopped_a_later_node():
    (blocked,) = attempted(system(0), node(1, cpu=100), node(2), node(3), *quota_of(500)).blocked
    assert (blocked.node_id, blocked.quota_limit_reached) == ("n1", "q")
    assert blocked.waiting.keys and blocked.failed_tg_allocs["g"].quota_exhausted


LOW = job(job_id="low", Priority=10, Namespace="team"), make_alloc("low", "n1", cpu=900, job_id="low", namespace="team")


@cases(
    "rows, settings, victims, counted",
    preemption_is_off=([], {}, [], 0),
    preemption=([], {"preempts": True}, ["low"], 0),
    dry_run=([], {"preempts": True, "eval": make_eval("e", type="system", annotate_plan=True)}, ["low"], 1),
    borrowed_quota=(quota_of(1, borrow=True), {"preempts": True}, [], 0),
)
def test_victims_on_a_full_node_with(rows, settings, victims, counted):
    plan = attempted(system(0), node(1), *LOW, *rows, **settings).plan
    assert [alloc.id for alloc in plan.node_preemptions.get("n1", ())] == victims
    assert plan.annotations.desired_tg_updates["g"].preemptions == counted


def test_a_deployment_of_a_group_with_count_0_stays_open():
    rollout = deployment(job_version=1, create_index=5, groups={"g": {"desired_total": 1, "healthy_allocs": 1}})
    assert attempted(system(0), system(1, 600, count=0), rollout, node(1)).plan.deployment_updates == ()


def ended(job_version):
    return running(0, job_version=job_version, client_status="complete", desired_status="stop")


FIRST, SAME, STOPPED = system(0, 100), system(0), system(0).changed(stop=True)


@cases(
    "first, allocs, has_nodes, has_run",
    never_placed=(FIRST, [], True, False),
    cluster_without_nodes=(FIRST, [], False, True),
    slot_of_the_stable_version=(FIRST, [ended(1)], True, True),
    slot_of_other_content=(FIRST, [ended(0)], True, False),
    slot_of_other_content_that_still_runs=(FIRST, [running(0)], True, True),
    slot_of_the_same_content=(SAME, [ended(0)], True, True),
    slot_before_a_stop=(STOPPED, [ended(0)], True, False),
)
def test_the_stable_version_has_run_with(first, allocs, has_nodes, has_run):
    stable, new = system(1), system(2, 600)
    admission = Admission(job=new, group=new.task_groups[0], stable=stable, holders=holders(allocs, new))
    assert has_run_stable(admission, [first, stable], has_nodes=has_nodes) == has_run
    assert not has_run_stable(replace(admission, stable=None), [first, stable], has_nodes=has_nodes)


@cases("third, has_run", stop=(system(2).changed(stop=True), False), unproven_release=(system(2, 700), True))
def test_a_slot_of_the_stable_version_counts_after_a_later(third, has_run):
    stable, new = system(1), system(3, 600)
    admission = Admission(job=new, group=new.task_groups[0], stable=stable, holders=holders([ended(1)], new))
    assert has_run_stable(admission, [stable, third], has_nodes=True) == has_run


@cases(
    "rows, total",
    filtered_node=([system(0, rack="b").changed(stable=False), *RACKS], 1),
    node_that_the_release_excludes=(NARROWED, 1),
    full_node=([system(0).changed(stable=False), node(1), node(2, cpu=100)], 1),
)
def test_slots_that_a_deployment_waits_for_beside_a(rows, total):
    assert attempted(*rows).plan.deployment.task_groups["g"].desired_total == total


def test_a_sysbatch_job_counts_a_full_node_but_no_filtered_node():
    batch = system(0, rack="b").changed(type="sysbatch")
    attempt = attempted(batch, *RACKS, node(3, cpu=100, rack="b"))
    assert attempt.plan.annotations.desired_tg_updates["g"].place == 2


def test_a_failure_names_the_constraint_that_no_node_meets():
    assert attempted(system(0, rack="c"), *RACKS).failed["g"].constraint_filtered == {"${meta.rack} = c": 2}


@cases(
    "first, new_canaries",
    own_canary=(running(0, job_version=2, deployment_id="d", deployment_status=HEALTHY_CANARY), 0),
    canary_of_an_earlier_release=(running(0, job_version=1, deployment_status=HEALTHY_CANARY), 1),
    allocation_that_is_no_canary=(running(0, job_version=2), 1),
)
def test_a_trial_on_half_of_the_nodes_with_a(first, new_canaries):
    trial = deployment(job_version=2, create_index=5, groups={"g": {"desired_total": 2, "desired_canaries": 1}})
    attempt = attempted(system(0), system(1, 700), system(2, 600, canary=50), trial, *RACKS, first, BOTH[1])
    assert len(attempt.new_ids) == new_canaries


def test_a_release_that_is_healthy_nowhere_does_not_take_the_place_of_a_stable_version_that_has_run():
    rollout = deployment(job_version=1, create_index=5, groups={"g": {}})
    assert attempted(system(0), system(1, 600), rollout, node(1, "down")).plan.deployment_updates == ()
