"""Which allocations a release updates first, which use its turns, and to which slots the strays move."""

from msgspec.structs import replace

from orch.model.allocs.alloc import AllocDeploymentStatus, AllocState, DesiredTransition
from orch.model.nodes.node import Node
from orch.model.values import HOUR
from orch.reconcile import reconcile_cluster
from tests.reconcile.release_views import ENDPOINT, decisions, job, reconciled
from tests.reconcile.service_views import (
    AWAY,
    NOW,
    make_alloc,
    make_deployment,
    make_view,
    needing,
    new_alloc,
    statuses_in,
)
from tests.support.cases import cases

OLD = [make_alloc(slot) for slot in range(4)]
UNREACHABLE = {"n0": Node(id="n0", status="disconnected")}
PINNED = {"Disconnect": {"LostAfter": HOUR, "Replace": False}}
SELF_STOPPING = {"Disconnect": {"StopOnClientAfter": HOUR}}


def releases(count, **settings):
    return [job(0, count, **settings), job(1, count, **settings)]


def lost(slot, ago=0, followup="later"):
    states = (AllocState(value="lost", time=NOW - ago),)
    return replace(make_alloc(slot, "lost", followup_eval_id=followup, alloc_states=states), desired_status="stop")


@cases(
    "jobs, allocs, deployment, expected",
    unhealthy_allocation_first=(
        releases(3),
        [*OLD[:2], make_alloc(2, deployment_status=AllocDeploymentStatus(healthy=False))],
        *(None, ["update 0", "update 2"]),
    ),
    empty_slot_takes_a_turn=(releases(3), OLD[:2], None, ["new 2", "update 0"]),
    release_that_has_recovered=(
        releases(3),
        *([new_alloc(0, True), *OLD[1:3]], make_deployment(healthy_allocs=1, unhealthy_allocs=2)),
        ["update 1", "update 2"],
    ),
    release_that_has_yet_to_recover=(
        releases(3),
        *([new_alloc(0, None), *OLD[1:3]], make_deployment(healthy_allocs=1, unhealthy_allocs=2), []),
    ),
    sleeping_endpoint_whose_deployment_began_without_a_canary=(
        [job(0, 0, **ENDPOINT), job(1, 1, canary=1, **ENDPOINT)],
        *([], make_deployment(desired_total=1), ["new 0"]),
    ),
    stable_release_needs_no_canary=(
        [job(0, 1), job(1, 1, canary=1).changed(stable=True)],
        *(OLD[:1], None, ["update 0"]),
    ),
    slot_whose_task_may_still_run=([job(0, 1, blocks=SELF_STOPPING)], [lost(0)], None, []),
    slot_whose_task_must_have_stopped=([job(0, 1, blocks=SELF_STOPPING)], [lost(0, 2 * HOUR)], None, ["new 0"]),
    evaluation_that_ends_that_wait=([job(0, 1, blocks=SELF_STOPPING)], [lost(0, followup="eval")], None, ["new 0"]),
)
def test_pass_with(jobs, allocs, deployment, expected):
    assert decisions(reconciled(jobs, allocs, deployment)) == expected


@cases(
    "health, deployment_id, count",
    unproven=(None, "earlier", 1),
    healthy=(True, "earlier", 2),
    without_a_deployment=(None, "", 2),
)
def test_updates_beside_an_allocation_that_joins_in_place_and_is(health, deployment_id, count):
    joining = new_alloc(0, health, job_version=0, deployment_id=deployment_id)
    view = make_view([joining, *OLD[1:3]], version=1, update=job(1, 3).task_groups[0].update)
    updates = needing(in_place=[joining], destructive=OLD[1:3])
    assert len(reconcile_cluster(replace(view, updates=updates)).destructive_updates) == count


@cases("status, count", running=("running", 2), paused=("paused", 0), failed=("failed", 0))
def test_updates_in_place_while_the_deployment_is(status, count):
    result = reconciled(releases(2), OLD[:2], make_deployment(status), in_place=True)
    assert (len(result.in_place_updates), len(result.ignores)) == (count, 2 - count)


def test_an_update_on_standby_may_take_the_turn_of_an_empty_slot():
    standby = reconciled(releases(4), OLD[:3]).groups["api"].standby
    assert ([update.stop.id for update in standby.updates], standby.turns) == (["a1", "a2"], 2)


def test_no_canary_starts_beside_a_single_copy_on_an_unreachable_node():
    allocs = [make_alloc(0, "unknown", alloc_states=AWAY)]
    result = reconciled(releases(1, canary=1, blocks=PINNED), allocs, tainted=UNREACHABLE)
    assert (result.places, result.deployment.task_groups["api"].desired_canaries) == ((), 1)


def moves(result):
    updates = (*result.destructive_updates, *result.groups["api"].standby.updates)
    return {update.stop.id: update.name[-2] for update in updates if update.name != update.stop.name}


STRAY_AWAY = make_alloc(2, "unknown", alloc_states=AWAY, node_id="n0")
MIGRATING = make_alloc(0, desired_transition=DesiredTransition(migrate=True))
STRAY_CANARY = new_alloc(2, True, canary=True)
PROVEN = [job(0, 3), job(1, 2).changed(stable=True)]


@cases(
    "jobs, allocs, deployment, expected",
    lowest_stray_takes_the_lowest_slot=(releases(2), [OLD[3], OLD[2]], None, {"a2": "0", "a3": "1"}),
    slot_of_a_migrating_allocation=(releases(2), [MIGRATING, OLD[2]], None, {"a2": "1"}),
    slot_whose_task_may_still_run=(releases(2, blocks=SELF_STOPPING), [lost(0), OLD[2]], None, {"a2": "1"}),
    stray_on_an_unreachable_node=(releases(2, blocks=PINNED), [OLD[1], STRAY_AWAY], None, {}),
    stray_of_a_stable_release=(PROVEN, [new_alloc(1, True), new_alloc(2, True)], make_deployment(), {}),
    stray_of_a_release_that_was_stable_at_another_count=(
        [job(0, 3), job(1, 3).changed(stable=True), job(2, 2)],
        *([new_alloc(slot, True, job_version=2) for slot in (1, 2)], make_deployment(version=2), {}),
    ),
    stray_that_is_a_canary=(releases(2), [new_alloc(1, True), STRAY_CANARY], make_deployment(), {}),
    slots_of_the_earlier_count_during_a_trial=([job(0, 3), job(1, 2, canary=1)], OLD[1:3], None, {}),
    slot_of_the_earlier_count_beside_a_gap=(
        [job(0, 3), job(1, 2, canary=1)],
        *([*OLD[1:3], make_alloc(5)], None, {"a5": "0"}),
    ),
    cover_and_another_stray=(
        releases(2),
        *([make_alloc(0, "pending", previous_allocation="collected"), *OLD[2:]], None, {"a3": "1"}),
    ),
    slot_that_only_the_promotion_adds=(
        [job(0, 1), job(1, 2, canary=1)],
        *([OLD[0], OLD[3]], None, {}),
    ),
)
def test_moves_with_a(jobs, allocs, deployment, expected):
    assert moves(reconciled(jobs, allocs, deployment, tainted=UNREACHABLE if STRAY_AWAY in allocs else {})) == expected


def test_a_deployment_does_not_end_and_moves_nothing_while_a_stray_covers_for_a_repair():
    allocs = [new_alloc(0, None, "pending", previous_allocation="collected"), new_alloc(1, True), new_alloc(2, True)]
    result = reconciled(releases(2), allocs, make_deployment(desired_total=2, healthy_allocs=2))
    assert (decisions(result), statuses_in(result)) == ([], [])
    assert sorted(alloc.id for alloc in result.ignores) == ["a0", "a1", "a2"]


@cases("in_place", update_in_place=True, destructive_update=False)
def test_a_deployment_waits_for_a_single_copy_on_an_unreachable_node_that_needs_an(in_place):
    allocs = [make_alloc(0, "unknown", alloc_states=AWAY), new_alloc(1, True)]
    deployment = make_deployment(desired_total=1, healthy_allocs=1)
    result = reconciled(releases(2, blocks=PINNED), allocs, deployment, tainted=UNREACHABLE, in_place=in_place)
    assert statuses_in(result) == []


def test_a_rejected_group_does_not_join_the_deployment_of_the_other_groups():
    others = replace(make_deployment(), task_groups={})
    result = reconciled([job(0, 3), job(1, 3, rejected=("api",))], OLD[:2], others)
    assert list(result.current_deployment.task_groups) == []
