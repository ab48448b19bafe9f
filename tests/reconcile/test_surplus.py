"""Which allocations a lower count stops, when that count applies, and which stopped slots are repaired."""

from msgspec.structs import replace

from orch.model.allocs.alloc import AllocDeploymentStatus, DesiredTransition
from orch.reconcile.descriptions import NOT_NEEDED
from tests.reconcile.release_views import ENDPOINT, decisions, job, reconciled
from tests.reconcile.service_views import make_alloc, make_deployment, new_alloc, stopped_in
from tests.support.cases import cases

OLD = [make_alloc(slot) for slot in range(4)]
FAILED, PAUSED = make_deployment("failed"), make_deployment("paused")
PER_ALLOC = {"Volumes": {"v": {"Type": "host", "Source": "data", "PerAlloc": True}}}


def migrating(slot):
    return make_alloc(slot, desired_transition=DesiredTransition(migrate=True))


@cases(
    "allocs, deployment, stopped",
    failed_before_unhealthy=([make_alloc(0, "failed"), new_alloc(1, False), OLD[2]], FAILED, "a0"),
    unhealthy_before_others_of_a_failed_release=([new_alloc(0, False), new_alloc(1, True), OLD[2]], FAILED, "a0"),
    paused_release_before_the_stable_version=([new_alloc(0, True), *OLD[1:3]], PAUSED, "a0"),
    running_release_like_any_other=([new_alloc(0, True), *OLD[1:3]], make_deployment(), "a2"),
    bad_before_migrating=([OLD[0], new_alloc(1, False), migrating(2)], FAILED, "a1"),
    migrating_before_good=([migrating(0), *OLD[1:3]], FAILED, "a0"),
)
def test_order_of_a_scale_down_to_2(allocs, deployment, stopped):
    stops = stopped_in(reconciled([job(0, 2), job(1, 2)], allocs, deployment))
    assert [alloc_id for alloc_id, because in stops.items() if because == NOT_NEEDED] == [stopped]


BAD = [new_alloc(slot, False) for slot in range(2)]
OWN_VOLUMES = [job(number, 2, blocks=PER_ALLOC) for number in (0, 1)]
SICK = make_alloc(0, deployment_status=AllocDeploymentStatus(healthy=False))
TRIAL = make_deployment(desired_canaries=1, placed_canaries=("c",), placed_allocs=1)
CANARY = new_alloc(0, None, canary=True, id="c")
PROMOTED = make_deployment(desired_canaries=1, placed_canaries=("c",), promoted=True)
REPAIR = make_alloc(0, "pending", previous_allocation="collected")
SHRINKS = [job(0, 3), job(1, 1, canary=1)]


@cases(
    "jobs, allocs, deployment, expected",
    slots_with_their_own_volumes=(OWN_VOLUMES, [BAD[0], *OLD[1:3]], FAILED, ["stop 2"]),
    two_bad_copies_and_two_covers=(
        [job(0, 2), job(1, 2)],
        *([*BAD, *OLD[2:]], FAILED, ["stable 0", "stable 1", "stop 0", "stop 1"]),
    ),
    two_bad_copies_and_one_cover=(
        [job(0, 2), job(1, 2)],
        *([*BAD, OLD[2], make_alloc(3, "pending")], FAILED, ["stable 0", "stop 0", "stop 1"]),
    ),
    stopped_stray_covers_nothing=(
        [job(0, 1), job(1, 1)],
        *([BAD[0], make_alloc(1, "pending"), OLD[2]], FAILED, ["stop 0", "stop 2"]),
    ),
    repair_during_a_running_deployment=([job(0, 1), job(1, 1)], [SICK, OLD[1]], make_deployment(), ["new 0", "stop 0"]),
    canary_beside_the_bad_copy=(
        [job(0, 3), job(1, 3, canary=1), job(2, 2, canary=1)],
        *([SICK, *OLD[1:3], CANARY], TRIAL, ["stable 0", "stop 0"]),
    ),
    endpoint_whose_slots_have_their_own_volumes=(
        [job(number, 2, blocks=PER_ALLOC, **ENDPOINT) for number in (0, 1)],
        *([BAD[0], *OLD[1:3]], FAILED, ["stop 2"]),
    ),
    bad_stray_covers_nothing=([job(0, 2), job(1, 2)], [REPAIR, OLD[1], new_alloc(2, False)], FAILED, ["stop 2"]),
    one_stray_covers_one_repair=(
        [job(0, 2), job(1, 2)],
        *([REPAIR, BAD[1], OLD[2], make_alloc(3, "pending")], FAILED, ["stop 1"]),
    ),
    higher_count_stops_no_old_allocation=([job(0, 1), job(1, 3, canary=1)], OLD[:2], None, ["canary 0"]),
    lower_count_during_the_trial=(SHRINKS, [*OLD[:3], CANARY], TRIAL, []),
    lower_count_during_a_trial_without_old_allocations=(SHRINKS, [CANARY], TRIAL, ["stable 0", "stable 1", "stable 2"]),
    lower_count_after_the_promotion=(
        SHRINKS,
        *([*OLD[:3], new_alloc(0, True, id="c")], PROMOTED, ["stop 0", "stop 1", "stop 2"]),
    ),
    lower_count_beside_a_larger_unproven_release=(
        [job(0, 1), job(1, 3, "other"), job(2, 1, canary=1)],
        *([make_alloc(slot, job_version=1) for slot in range(3)], None, ["canary 0"]),
    ),
    larger_unproven_release_that_has_ended=(
        [job(0, 1), job(1, 3, "other"), job(2, 1, canary=1)],
        *(
            [*OLD[:2], replace(make_alloc(2, "lost", job_version=1), desired_status="stop")],
            None,
            ["canary 0", "stop 1"],
        ),
    ),
)
def test_pass_with(jobs, allocs, deployment, expected):
    assert decisions(reconciled(jobs, allocs, deployment)) == expected


def test_a_lower_count_applies_at_once_to_a_release_that_needs_no_canary():
    jobs = [job(0, 3), job(1, 1, "old", canary=1, Priority=60)]
    assert decisions(reconciled(jobs, OLD[:3], in_place=True)) == ["stop 1", "stop 2"]


def test_the_failed_canary_of_a_failed_release_costs_no_stable_allocation():
    allocs = [*OLD[:2], new_alloc(0, False, "failed", canary=True, id="c")]
    result = reconciled([job(0, 2), job(1, 2, canary=1)], allocs, replace(TRIAL, status="failed"))
    assert (list(stopped_in(result)), result.places) == (["c"], ())
