"""Single steps of a service's rollout. Version 1 is the new release."""

import pytest
from msgspec.structs import replace

from orch.model.allocs.alloc import DesiredTransition
from orch.model.allocs.slots import holders
from orch.model.jobs.job import Task, TaskGroup
from orch.model.jobs.policies import DisconnectStrategy, UpdateStrategy
from orch.model.jobs.releases import JobRelease
from orch.model.nodes.node import Node
from orch.reconcile import reconcile_cluster
from orch.reconcile.admission import Admission
from orch.reconcile.allocs import AllocSet
from orch.reconcile.cluster import groups_of
from orch.reconcile.descriptions import NOT_NEEDED
from orch.reconcile.history import history_of
from orch.reconcile.placements import UpdateDecisions, joining_in_place, update_order, without_unreachable
from orch.reconcile.repair import placement_limit, replacement_of, slot_occupants
from orch.reconcile.rollout import Rollout, open_rollout, progress_of
from orch.reconcile.view import versions_by_key
from tests.reconcile.service_views import (
    AT_ONCE,
    make_alloc,
    make_deployment,
    make_job,
    make_view,
    needing,
    new_alloc,
    roll_out,
    statuses_in,
    stopped_in,
    with_job_fields,
)

GROUP = TaskGroup(name="api", count=3, update=UpdateStrategy(max_parallel=1), tasks=(Task(name="main"),))
JOB, STABLE = make_job(1, GROUP), make_job(0, GROUP.changed(tasks=())).changed(stable=True)
SLOT = ("web.api[9]", "")


def admission(*allocs, **fields):
    return Admission(holders=holders(allocs, JOB), **{"job": JOB, "group": GROUP, "stable": STABLE, **fields})


@pytest.mark.parametrize(
    ("healthy", "unhealthy", "running", "is_stalled"),
    [
        (0, 0, [], False),
        (1, 1, [None], False),
        (2, 1, [None], False),
        (0, 1, [], True),
        (1, 2, [True], False),
        (1, 2, [True, None], True),
    ],
)
def test_a_mostly_unhealthy_release_gets_no_slot_until_it_recovers(healthy, unhealthy, running, is_stalled):
    allocs = [new_alloc(at, health) for at, health in enumerate(running)]
    allocs += [make_alloc(5), new_alloc(6, False, deployment_id="other")]
    found = admission(
        *allocs,
        new_alloc(7, False, "failed"),
        deployment=make_deployment(healthy_allocs=healthy, unhealthy_allocs=unhealthy),
    )
    assert found.admits(SLOT) != is_stalled
    assert found.update_limit(4, allocs) == (0 if is_stalled else 4 - running.count(None))
    assert found.update_limit(0, allocs) == 0
    assert found.admits(SLOT, new_alloc(9, False)) and replace(found, stable=JOB).admits(SLOT)


@pytest.mark.parametrize("status", ["blocked", "failed", "paused", "running"])
def test_what_a_failed_or_paused_release_may_not_do(status):
    found, is_held = admission(deployment=make_deployment(status), earlier_count=1), status in ("failed", "paused")
    assert found.is_distrusted(new_alloc(0, True)) == is_held != found.admits_in_place == found.admits(SLOT)
    assert not found.is_distrusted(make_alloc(0)) and not replace(found, stable=None).is_distrusted(new_alloc(0, True))
    assert found.admits(SLOT, new_alloc(9, True)) == (status != "failed")
    assert replace(found, earlier_count=0).slot_count == (0 if status == "failed" else 3)


def test_during_a_trial_only_a_current_canary_is_replaced_by_a_canary():
    found = admission(is_canarying=True, earlier_count=5, group=GROUP.changed(update=UpdateStrategy(canary=3)))
    previous = [new_alloc(0, None, canary=True), new_alloc(0, None, canary=True, job_version=0), new_alloc(0, None)]
    assert [replacement_of(alloc, found).is_canary for alloc in previous] == [True, False, False]
    assert [found.admits(SLOT, alloc) for alloc in previous] == [True, False, False]
    assert slot_occupants(previous, found) == previous[1:]
    assert (placement_limit(found), placement_limit(replace(found, is_canarying=False))) == (8, 3)


def test_a_release_includes_its_other_counts_but_no_purged_namesake():
    found = admission(own_versions=frozenset({0}))
    assert found.is_current(make_alloc(0)) and not found.is_current(replace(make_alloc(0), job_create_index=9))
    assert found.is_added("web.api[0]")


@pytest.mark.parametrize(
    ("state", "joining"), [({}, 2), ({"desired_canaries": 1}, 3), ({"desired_canaries": 1, "promoted": True}, 2)]
)
def test_an_admitted_update_within_the_same_deployment_does_not_join_again(state, joining):
    allocs = AllocSet([new_alloc(at, True, deployment_id=name) for at, name in enumerate("cde")])
    assert len(joining_in_place(allocs, admission(deployment=make_deployment(**state)))) == joining


def test_a_rejected_group_inherits_a_failure_that_began_with_its_release():
    job = make_job(2, GROUP).changed(rejected_groups=("api",))
    found = history_of(job, GROUP, None, [], {}, [JobRelease(versions=(job, JOB)), JobRelease(versions=(STABLE,))])
    assert (found.is_left_out, found.status, found.state.promoted) == (True, "failed", True)
    assert found.deployment.create_index == JOB.job_modify_index


@pytest.mark.parametrize(
    ("status", "version", "is_stable", "is_revert"),
    [
        ("failed", 3, True, True),
        ("failed", 2, True, False),
        ("failed", 5, True, False),
        ("failed", 3, False, False),
        ("cancelled", 3, True, False),
        ("running", 3, True, False),
    ],
)
def test_a_revert_is_the_stable_version_right_after_a_failure_and_starts_promoted(
    status, version, is_stable, is_revert
):
    rollout, _ = open_rollout(make_job(4, GROUP).changed(stable=is_stable), make_deployment(status, version))
    groups = [GROUP.changed(update=update) for update in (None, GROUP.update, GROUP.update.changed(canary=1))]
    assert [progress_of(group, rollout).state.promoted for group in groups] == [False, False, is_revert]


def test_a_deployment_awaits_updates_added_slots_and_migrations():
    moving = make_alloc(5, desired_transition=DesiredTransition(migrate=True))
    allocs = [*map(make_alloc, range(3)), make_alloc(3, job_version=1), make_alloc(4, job_version=1), moving]
    view = make_view(allocs, version=1, count=7, update=GROUP.update)
    updates = needing(in_place=allocs[:1], destructive=allocs[1:3])
    assert reconcile_cluster(replace(view, updates=updates)).deployment.task_groups["api"].desired_total == 5


def with_earlier_count(earlier, allocs, canary=1, **more):
    view = make_view(allocs, version=1, update=GROUP.update.changed(canary=canary), **more)
    return replace(
        view, versions=versions_by_key([make_job(0, GROUP.changed(count=earlier)).changed(stable=True), view.job])
    )


@pytest.mark.parametrize(("earlier", "outdated", "total"), [(1, 1, 3), (5, 2, 2), (5, 5, 3)])
def test_the_slots_that_wait_for_a_promotion_count_for_the_deployment(earlier, outdated, total):
    allocs = [make_alloc(at) for at in range(earlier)]
    view = replace(with_earlier_count(earlier, allocs), updates=needing(destructive=allocs[:outdated]))
    result = reconcile_cluster(view)
    assert (result.deployment.task_groups["api"].desired_total, len(result.places), result.stops) == (total, 1, ())


@pytest.mark.parametrize(
    ("more", "stops"),
    [
        ({"canary": 0}, 2),
        ({"canary": 0, "unplaced": frozenset({"api"})}, 0),
        ({"deployment": make_deployment(desired_canaries=1, promoted=True)}, 2),
    ],
)
def test_a_lower_count_applies_once_the_release_has_a_node_and_needs_no_promotion(more, stops):
    assert len(reconcile_cluster(with_earlier_count(5, list(map(make_alloc, range(5))), **more)).stops) == stops


@pytest.mark.parametrize("is_stable", [False, True])
def test_scaling_to_zero_completes_only_the_deployment_of_a_proven_release(is_stable):
    releases = tuple(JobRelease(versions=(JOB.changed(stable=one),)) for one in (is_stable, not is_stable))
    assert statuses_in(roll_out([], make_deployment(), count=0, releases=releases)) == ["successful"] * is_stable
    assert statuses_in(roll_out([], replace(make_deployment(), task_groups={}), count=0, releases=releases)) == [
        "successful"
    ]


@pytest.mark.parametrize("kind", ["in_place", "destructive"])
@pytest.mark.parametrize(
    ("node", "alloc", "is_replaced", "is_stable", "outcome"),
    [
        ("down", make_alloc(0, "unknown"), False, False, "pinned"),
        ("down", make_alloc(0, "unknown"), False, True, "left out"),
        ("down", make_alloc(0, "unknown", next_allocation="b"), True, False, "left out"),
        ("down", make_alloc(0, "unknown"), True, False, "updated"),
        ("down", make_alloc(0, next_allocation="b"), True, False, "updated"),
        ("down", make_alloc(0, "failed"), False, False, "updated"),
        ("ready", make_alloc(0), False, False, "updated"),
    ],
)
def test_which_updates_wait_for_an_unreachable_node(kind, node, alloc, is_replaced, is_stable, outcome):
    view = make_view([alloc], disconnect=DisconnectStrategy(replace=is_replaced), tainted={"n0": Node(status=node)})
    (group,) = groups_of(with_job_fields(view, stable=is_stable), Rollout())
    fields = {"pinned": [f"pinned_{kind}"], "left out": [], "updated": [kind]}[outcome]
    assert without_unreachable(UpdateDecisions(**{kind: group.allocs}), group) == UpdateDecisions(
        **dict.fromkeys(fields, group.allocs)
    )


def test_unhealthy_allocations_are_updated_first():
    allocs = AllocSet([new_alloc(2, False), new_alloc(1, None), new_alloc(0, True)])
    assert [alloc.id for alloc in update_order(allocs)] == ["a2", "a0", "a1"]


@pytest.mark.parametrize(("count", "stopped"), [(4, "0"), (3, "01"), (2, "012"), (1, "0123")])
def test_scaling_down_stops_the_worst_copies_unless_each_slot_has_its_own_volume(count, stopped):
    moving = make_alloc(3, desired_transition=DesiredTransition(migrate=True))
    allocs = [make_alloc(0, "failed"), new_alloc(1, False), new_alloc(2, True), moving, make_alloc(4)]
    for is_per_alloc, expected in ((False, stopped), (True, "01234"[count:])):
        volumes = {"v": {"Type": "host", "PerAlloc": is_per_alloc}}
        view = with_earlier_count(
            5, allocs, 0, count=count, deployment=make_deployment("failed"), volumes=volumes, reschedule_policy=AT_ONCE
        )
        stops = [name[1] for name, why in stopped_in(reconcile_cluster(view)).items() if why == NOT_NEEDED]
        assert sorted(stops) == list(expected)
