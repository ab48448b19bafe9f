"""The plan of one attempt at a new release, where the nodes decide what can be done. Version 0 is stable."""

from msgspec.structs import replace

from orch.model.allocs.alloc import TaskEvent, TaskState
from orch.model.allocs.exit_rules import REQUEUE
from tests.core.scheduling.releases import attempted, changes, new_allocs, release, rolling, running, system
from tests.core.scheduling.scenes import job, node, sized
from tests.support.broker_cluster import make_alloc, make_eval
from tests.support.cases import cases
from tests.support.given_state import HEALTHY

THREE = [running(slot) for slot in range(3)]
SPREAD = [running(slot, f"n{slot + 1}") for slot in range(4)]
BUSY = make_alloc("other", "n2", cpu=400, job_id="other")


@cases(
    "rows, stops, placements",
    turn_passes_to_the_first_update_that_fits=(
        [release(0, count=4), release(1, 900, 4), node(1, cpu=500), node(2, cpu=500), node(3), node(4), *SPREAD],
        *(["2@n3"], ["2@n3 v1"]),
    ),
    repair_comes_before_an_update=(
        [release(0, count=2), release(1, 1000, 2, parallel=2), node(1), running(0)],
        *([], ["1@n1 v0"]),
    ),
    update_comes_before_an_added_slot=(
        [release(0), release(1, 400, 2, parallel=2), node(1, cpu=800), running(0)],
        *(["0@n1"], ["0@n1 v1", "1@n1 v1"]),
    ),
    lower_count_that_finds_no_node=([release(0, count=3), release(1, 5000), node(1, cpu=1500), *THREE], [], []),
    lower_count_that_fits=(
        [release(0, count=3), release(1, 1500), node(1, cpu=1500), *THREE],
        *(["0@n1", "1@n1", "2@n1"], ["0@n1 v1"]),
    ),
    plain_disk=([release(0), release(1, 600), node(1), node(2), BUSY, running(0)], ["0@n1"], ["0@n2 v1"]),
    sticky_disk=(
        [release(0), release(1, 600, EphemeralDisk={"Sticky": True}), node(1), node(2), BUSY, running(0)],
        *(["0@n1"], ["0@n1 v1"]),
    ),
    disk_that_migrates=(
        [release(0), release(1, 600, EphemeralDisk={"Migrate": True}), node(1), node(2), BUSY, running(0)],
        *(["0@n1"], ["0@n1 v1"]),
    ),
)
def test_plan_of_a_service_with(rows, stops, placements):
    assert changes(attempted(*rows)) == (stops, placements)


@cases("reason, requeues, attempts", requeue=(REQUEUE, 3, 0), failure=("", 2, 1))
def test_a_replacement_counts_either_a_requeue_or_an_attempt(reason, requeues, attempts):
    states = {"main": TaskState(state="dead", failed=True, finished_at=1, events=(TaskEvent(restart_reason=reason),))}
    batch = job(sized(ReschedulePolicy={"Unlimited": True, "DelayFunction": "constant"}), kind="batch")
    (new,) = new_allocs(attempted(batch, node(1), running(0, client_status="failed", task_states=states, requeues=2)))
    assert (new.requeues, len(new.reschedule_tracker.events) if new.reschedule_tracker else 0) == (requeues, attempts)


@cases("kind", service="service", system="system")
@cases("trigger, named", scaling=("job-scaling", ""), submission=("job-register", "d"))
def test_the_deployment_that_a_client_follows(kind, trigger, named):
    rows = release(0, kind=kind), release(1, 600, kind=kind), rolling(), node(1), running(0)
    assert attempted(*rows, eval=make_eval("e", type=kind, triggered_by=trigger)).deployment_id == named


RACKS = [node(1, rack="a"), node(2, rack="b")]
BOTH = [running(0, "n1"), running(0, "n2")]
NARROWED = [system(0), system(1, 600, rack="b"), *RACKS, *BOTH]


@cases(
    "rows, stops, placements, has_failed",
    some_nodes_match=([system(0, rack="b"), *RACKS], [], ["0@n2 v0"], False),
    no_node_matches=([system(0, rack="c"), *RACKS], [], [], True),
    last_node_no_longer_matches=([system(0, rack="c"), *RACKS, BOTH[0]], ["0@n1"], [], False),
    release_for_fewer_nodes=([*NARROWED, rolling()], ["0@n1", "0@n2"], ["0@n2 v1"], False),
    canary_for_fewer_nodes=(
        [system(0), system(1, 600, rack="b", canary=100), *RACKS, *BOTH],
        *(["0@n2"], ["0@n2 v1"], False),
    ),
    release_for_no_node=([system(0), system(1, 600, rack="c"), *RACKS, *BOTH], [], [], True),
    empty_slot_where_only_the_stable_version_fits=(
        [system(0), system(1, 2000), rolling(), *RACKS, BOTH[0]],
        *([], ["0@n2 v0"], True),
    ),
)
def test_plan_of_a_system_job_with(rows, stops, placements, has_failed):
    attempt = attempted(*rows)
    assert (*changes(attempt), bool(attempt.failed)) == (stops, placements, has_failed)


@cases("canary, is_canary", with_canaries=(50, True), without_canaries=(0, False))
def test_the_first_update_of_a_system_job(canary, is_canary):
    (new,) = new_allocs(attempted(system(0), system(1, 600, canary=canary), *RACKS, *BOTH))
    assert new.is_canary == is_canary


def test_a_slot_in_which_neither_version_fits_is_queued_once():
    attempt = attempted(system(0, 2000), system(1, 3000), rolling(), node(1), node(2, cpu=3000), running(0, "n2"))
    assert changes(attempt)[1] == ["0@n2 v1"] and attempt.queued == {"g": 2}


PROVEN = [running(0, name, job_version=1, deployment_id="d", deployment_status=HEALTHY) for name in ("n1", "n2")]


@cases(
    "allocs, healthy, statuses",
    all_nodes_are_healthy=(PROVEN, 2, ["successful"]),
    health_is_missing=([PROVEN[0], replace(PROVEN[1], deployment_status=None)], 1, []),
    empty_slot_is_filled=(PROVEN[:1], 2, []),
    allocation_joins_in_place=([PROVEN[0], BOTH[1]], 2, []),
)
def test_end_of_a_system_deployment_when(allocs, healthy, statuses):
    changed = system(1).changed(priority=60)
    attempt = attempted(system(0), changed, rolling(healthy_allocs=healthy), *RACKS, *allocs)
    assert [update.status for update in attempt.plan.deployment_updates] == statuses


def test_a_paused_release_for_fewer_nodes_stops_nothing():
    assert changes(attempted(*NARROWED, rolling("paused"))) == ([], [])
