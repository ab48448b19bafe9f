"""A failed placement rules out only the placements that need the same, and an update stays in place where it can."""

from msgspec.structs import replace

from orch.core.scheduling.assignment.node_use import NodeUse
from orch.model.allocs.alloc import RescheduleEvent, RescheduleTracker, TaskEvent, TaskState
from orch.model.allocs.exit_rules import REQUEUE
from orch.model.scheduling.bundle import ViewDelta
from orch.model.values import DAY
from tests.core.scheduling.releases import attempted, changes, new_allocs, release, rolling, running, system
from tests.core.scheduling.scenes import job, node, quota_of, sized
from tests.support.broker_cluster import make_alloc, make_job, make_node
from tests.support.cases import cases
from tests.support.given_state import deployment
from tests.support.scheduler_views import read_nodes, view_of

PER_ALLOC = {"Volumes": {"v": {"Type": "host", "Source": "data", "PerAlloc": True}}}
IN_RACK_B = {"Constraints": [{"LTarget": "${meta.rack}", "Operand": "=", "RTarget": "b"}]}
ONE_PER_RACK = {"Constraints": [{"LTarget": "${meta.rack}", "Operand": "distinct_property"}]}
ENDPOINT = job(Orch={"Endpoint": {"MaxReplicas": 9}}).orch
TWO = [running(0, "n1"), running(1, "n2")]


def with_volume(given, name):
    (other,) = read_nodes({"Nodes": [{"HostVolumes": {name: {"Name": name}}}]})
    return replace(given, host_volumes=other.host_volumes)


def neighbour(node_id, **fields):
    """Another team's batch job with 500 MHz on the node."""
    batch = job(job_id="other", kind="batch", Namespace="team", **fields)
    return batch, make_alloc("other", node_id, cpu=500, job_id="other", namespace="team", client_status="running")


@cases(
    "rows, stops, placements",
    slot_with_its_own_volume=(
        [release(0, count=2, **PER_ALLOC), with_volume(node(1), "data[1]")],
        *([], ["1@n1 v0"]),
    ),
    added_slot_in_what_an_update_frees=(
        [release(0, 1000, 2), release(1, 500, 3, parallel=3), node(1), running(0, cpu=1000)],
        *(["0@n1"], ["0@n1 v1", "2@n1 v1"]),
    ),
    update_in_what_another_update_frees=(
        [
            release(0, count=3),
            release(1, 600, 3, parallel=3),
            node(1, cpu=500),
            node(2, cpu=1200),
            node(3, cpu=500),
            running(0),
            running(1, "n2", cpu=1200),
            running(2, "n3"),
        ],
        *(["1@n2", "2@n3"], ["1@n2 v1", "2@n2 v1"]),
    ),
    update_of_a_larger_version_on_the_same_node=(
        [
            release(0, 100, 2),
            release(1, 850, 2),
            release(2, 900, 2, parallel=2),
            node(1),
            running(0, cpu=100),
            running(1, cpu=850, job_version=1),
        ],
        *(["1@n1"], ["1@n1 v2"]),
    ),
    update_that_frees_its_rack=(
        [
            release(0, count=2),
            release(1, 600, 2, parallel=2, **ONE_PER_RACK),
            *TWO,
            node(1, cpu=500),
            node(2, cpu=500, rack="b"),
            node(3, rack="b"),
        ],
        *(["1@n2"], ["1@n3 v1"]),
    ),
    update_that_frees_enough_quota=(
        [
            release(0, count=2),
            release(1, 600, 2, parallel=2, **IN_RACK_B),
            *quota_of(1200),
            node(1),
            node(2),
            node(3, rack="b"),
            running(0),
            running(1, "n2", cpu=700),
        ],
        *(["1@n2"], ["1@n3 v1"]),
    ),
    update_that_preempts_on_its_own_node=(
        [
            release(0, count=2),
            release(1, 900, 2, parallel=2),
            node(1, cpu=500),
            node(2),
            *TWO,
            *neighbour("n2", Priority=10),
        ],
        *(["1@n2"], ["1@n2 v1"]),
    ),
    update_to_which_a_run_yields_on_its_own_node=(
        [
            release(0, count=2).changed(orch=ENDPOINT),
            release(1, 900, 2, parallel=2).changed(orch=ENDPOINT),
            *TWO,
            node(1, cpu=500),
            node(2),
            *neighbour("n2", Orch={"YieldToEndpoints": True}),
        ],
        *(["1@n2"], ["1@n2 v1"]),
    ),
    lower_count_of_which_only_a_part_fits_at_once=(
        [release(0, count=3), release(1, 1000, 2, parallel=2).changed(all_at_once=True), node(1, cpu=1500)]
        + [running(slot) for slot in range(3)],
        *([], []),
    ),
    repair_before_an_update_at_once=(
        [release(0, count=2), release(1, 1000, 2, parallel=2).changed(all_at_once=True), node(1), running(0)],
        *([], ["1@n1 v0"]),
    ),
    lower_count_in_place=(
        [release(0, count=2), release(1).changed(priority=60), node(1), node(2), *TWO],
        *(["1@n2"], []),
    ),
    failed_slot_that_fits_at_once_only_after_the_updates=(
        [
            release(0, 1000, 2).changed(stable=False),
            node(1),
            running(0, cpu=1000),
            release(1, 500, 2, parallel=2).changed(stable=True, all_at_once=True),
            running(1, "gone"),
        ],
        *(["0@n1", "1@gone"], ["0@n1 v1", "1@n1 v1"]),
    ),
)
def test_plan_with(rows, stops, placements):
    assert changes(attempted(*rows, preempts=True)) == (stops, placements)


def test_an_update_from_standby_is_queued_and_counted():
    attempt = attempted(release(0, count=2), release(1, 900, 2), node(1, cpu=500), node(2), *TWO)
    counts = attempt.plan.annotations.desired_tg_updates["g"]
    assert (attempt.queued, counts.destructive_update, counts.ignore) == ({"g": 2}, 2, 0)


def test_an_update_from_standby_moves_a_stray_to_the_vacant_slot():
    rows = [release(0, count=2), release(1, 900, 2), node(1, cpu=500), node(2), running(1, "n1"), running(2, "n2")]
    stops, placements = changes(attempted(*rows))
    assert (stops, placements) == (["2@n2"], ["0@n2 v1"])


def test_a_plan_counts_its_victims():
    attempt = attempted(release(0, 900), node(1), *neighbour("n1", Priority=10), preempts=True)
    assert attempt.plan.annotations.desired_tg_updates["g"].preemptions == 1


def limited(number, cpu=500, count=1, **group):
    return job(sized(cpu, count, **group), kind="batch", Orch={"MaxParallel": 1}).changed(
        version=number, job_modify_index=100 + number
    )


@cases(
    "rows, stops, placements, has_failed",
    first_slot_without_its_volume=(
        [limited(0, count=2, **PER_ALLOC), with_volume(node(1), "data[1]")],
        *([], ["1@n1 v0"], False),
    ),
    update_that_fits_after_the_exit=([limited(0), limited(1, 1000), node(1), running(0)], ["0@n1"], [], False),
    update_that_fits_after_a_scale_down=(
        [limited(0, count=2), limited(1, 1000), node(1), running(0), running(1)],
        *(["0@n1", "1@n1"], [], False),
    ),
    update_that_fits_nowhere=([limited(0), limited(1, 1001), node(1), running(0)], [], [], True),
    stopping_allocation=([limited(0), node(1), node(2), running(0, "n2", desired_status="stop")], [], [], False),
    stopped_allocation_on_a_down_node=(
        [limited(0), node(1), node(2, "down"), running(0, "n2", desired_status="stop")],
        *(["0@n2"], ["0@n1 v0"], False),
    ),
)
def test_the_single_turn_of_max_parallel_with(rows, stops, placements, has_failed):
    attempt = attempted(*rows)
    assert (*changes(attempt), bool(attempt.failed)) == (stops, placements, has_failed)


RELABELLED = [release(0), *(release(count, 600, count, parallel=2, **IN_RACK_B) for count in (1, 2))]
RAISED = [release(0), release(1).changed(priority=60), running(0)]


@cases(
    "rows, stops",
    new_count_during_a_deployment=([*RELABELLED, rolling(), running(0, job_version=1)], []),
    new_count_after_the_deployment=([*RELABELLED, rolling("successful"), running(0, job_version=1)], ["0@n1"]),
    limited_run_time=([release(0, MaxRunDuration=DAY), release(1, MaxRunDuration=DAY, **IN_RACK_B), running(0)], []),
    stopping_neighbour=([*RAISED, make_alloc("x", "n1", cpu=900, job_id="x", desired_status="stop")], []),
    staying_neighbour=([*RAISED, make_alloc("x", "n1", cpu=900, job_id="x")], ["0@n1"]),
    two_earlier_versions=(
        [
            release(0, count=2),
            release(1, 600, 2),
            release(2, 600, 2, parallel=2).changed(priority=60),
            running(0, job_version=1),
            running(1, "n3"),
        ],
        ["1@n3"],
    ),
)
def test_restarts_of_an_update_with(rows, stops):
    assert changes(attempted(*rows, node(1), node(3, cpu=2000, rack="b")))[0] == stops


def test_only_the_changed_group_of_two_is_restarted():
    def both(number, cpu):
        return job({**sized(), "Name": "a"}, sized(cpu)).changed(version=number, job_modify_index=100 + number)

    unchanged = replace(running(0), id="a", task_group="a", name="web.a[0]")
    assert changes(attempted(both(0, 500), both(1, 400), node(1), unchanged, running(0)))[0] == ["0@n1"]


@cases("make", service=release, system=system)
def test_an_allocation_belongs_to_the_namespace_the_version_and_the_deployment_that_it_was_placed_for(make):
    jobs = [make(number, cpu).changed(namespace="team", create_index=7) for number, cpu in enumerate((500, 600))]
    rollout = replace(deployment(job_version=1, job_create_index=7, groups={"g": {}}), namespace="team")

    def placed(cpu):
        (new,) = new_allocs(attempted(*jobs, job(), rollout, node(1, cpu=cpu), namespace="team"))
        assert (new.namespace, new.job_id, new.job_create_index, new.eval_id) == ("team", "web", 7, "e")
        assert (new.node_name, new.metrics.node_pool) == (node(1).name, "default")
        return new.job_version, new.deployment_id

    assert [placed(600), placed(500)] == [(1, "d"), (0, "")]


@cases("desired_status, problem", stopping=("stop", ""), running=("run", "network: port collision"))
def test_a_static_port_is_shared_with_an_allocation_that_is(desired_status, problem):
    allocs = make_alloc("old", "n1", port=80, desired_status=desired_status), make_alloc("new", "n1", port=80)
    assert NodeUse(make_node("n1"), allocs).problem == problem


def test_a_collision_of_ports_ends_with_the_stop_of_one_allocation():
    old, new = (make_alloc(name, "n1", port=80) for name in ("old", "new"))
    view = view_of([make_node("n1")], [old, new], [make_job()], {})
    assert view.use_of(0).problem
    view.apply(ViewDelta(index=2, allocs=(replace(old, desired_status="stop"),)))
    assert not view.use_of(0).problem


@cases("make", service=release, system=system)
def test_a_plan_stores_a_new_deployment_and_a_failed_deployment_that_a_scaling_has_moved(make):
    rows = make(0), make(1, 600), node(1), running(0)
    assert attempted(*rows).plan.deployment.job_version == 1
    assert attempted(*rows, rolling("failed")).plan.deployment is None
    moved = attempted(*rows, make(2, 600), rolling("failed")).plan.deployment
    assert (moved.id, moved.job_version, moved.status) == ("d", 2, "failed")


RETRIES = job(sized(100, 2, ReschedulePolicy={"Unlimited": True, "DelayFunction": "constant"}), kind="batch")


def failed(slot, reason="", **fields):
    states = {"main": TaskState(state="dead", failed=True, finished_at=1, events=(TaskEvent(restart_reason=reason),))}
    return running(slot, client_status="failed", task_states=states, **fields)


def test_several_failed_allocations_avoid_their_node_although_that_node_fits_best():
    attempt = attempted(RETRIES, node(1), node(2), node(3), *neighbour("n1"), failed(0), failed(1))
    assert sorted(alloc.node_id for alloc in new_allocs(attempt)) == ["n2", "n3"]


def test_a_requeue_keeps_the_earlier_attempts_and_an_update_counts_no_attempt():
    tracker = RescheduleTracker(events=(RescheduleEvent(prev_alloc_id="earlier"),), last_reschedule="no placement")
    (requeued,) = new_allocs(attempted(RETRIES, node(1), failed(0, REQUEUE, reschedule_tracker=tracker), running(1)))
    assert requeued.reschedule_tracker == replace(tracker, last_reschedule="ok")
    (updated,) = new_allocs(attempted(release(0), release(1, 600), node(1), running(0)))
    assert (updated.previous_allocation, updated.reschedule_tracker) == ("0@n1", None)
