"""One pass over a group with several releases, one row for each rule. Version 0 is the stable release."""

from msgspec.structs import replace

from orch.model.allocs.alloc import DesiredTransition
from orch.model.scheduling.deployment import ACCEPTED
from orch.reconcile.admission import admission_of
from orch.reconcile.history import history_of
from orch.reconcile.view import versions_by_key
from tests.reconcile.release_views import ENDPOINT, decisions, job, reconciled
from tests.reconcile.service_views import make_alloc, make_deployment, new_alloc, statuses_in
from tests.support.cases import cases

OLD = [make_alloc(slot) for slot in range(3)]
ASLEEP = job(0, 0, **ENDPOINT)
TRIAL = make_deployment(desired_canaries=1, placed_canaries=("c",), placed_allocs=1)
CANARY = new_alloc(0, None, canary=True, id="c")
MIGRATES = DesiredTransition(migrate=True)


@cases(
    "jobs, allocs, deployment, expected",
    release_of_a_sleeping_endpoint=([ASLEEP, job(1, 1, canary=1, **ENDPOINT)], [], None, ["canary 0"]),
    sleep_and_manual_promotion=([ASLEEP, job(1, 1, canary=1, auto_promote=False, **ENDPOINT)], [], None, ["new 0"]),
    sleep_and_two_canaries=([ASLEEP, job(1, 1, canary=2, **ENDPOINT)], [], None, ["new 0"]),
    sleep_and_unchanged_tasks=([ASLEEP, job(1, 1, "old", canary=1, **ENDPOINT)], [], None, ["new 0"]),
    endpoint_that_is_awake=([job(0, 1, **ENDPOINT), job(1, 1, canary=1, **ENDPOINT)], [], None, ["new 0"]),
    lower_count_waits_for_the_promotion=([job(0, 3), job(1, 1, canary=1)], OLD, None, ["canary 0"]),
    earlier_count_is_repaired_meanwhile=([job(0, 3), job(1, 1, canary=1)], OLD[:2], None, ["canary 0", "stable 2"]),
    scaling_applies_at_once=([job(0, 3), job(1, 3, canary=1), job(2, 2, canary=1)], OLD, None, ["canary 0", "stop 2"]),
    lost_canary_is_replaced_by_a_canary=(
        [job(0, 3), job(1, 3, canary=1)],
        *([*OLD, replace(CANARY, desired_status="stop", client_status="lost")], TRIAL, ["canary 0"]),
    ),
    running_canary=([job(0, 3), job(1, 3, canary=1)], [*OLD, CANARY], TRIAL, []),
    scale_down_stops_a_failed_copy_instead_of_replacing_it=(
        [job(0, 2)],
        *([make_alloc(0), make_alloc(1), make_alloc(2, "failed")], None, ["stop 2"]),
    ),
    paused_deployment=([job(0, 3), job(1, 3)], OLD, make_deployment("paused"), []),
    wait_for_capacity_goes_on=(
        [job(0, 3), job(1, 3)],
        *(OLD, replace(make_deployment("failed"), lacks_capacity=True), ["update 0", "update 1"]),
    ),
    failure_outlasts_a_scaling=([job(0, 3), job(1, 3), job(2, 4)], OLD, make_deployment("failed"), ["stable 3"]),
    accepted_group_keeps_its_release=(
        [job(0, 2), job(1, 2)],
        *([new_alloc(0, True)], make_deployment("failed", verdict=ACCEPTED), ["new 1"]),
    ),
    rejected_group_is_repaired_but_not_updated=(
        [job(0, 3), job(1, 3, rejected=("api",))],
        *(OLD[:2], None, ["stable 2"]),
    ),
    bad_copy_of_a_service=(
        [job(0, 2), job(1, 2)],
        *([new_alloc(0, False), *OLD[1:]], make_deployment("failed"), ["stable 0", "stop 0"]),
    ),
    bad_copy_of_an_endpoint=(
        [job(0, 2, **ENDPOINT), job(1, 2, **ENDPOINT)],
        *([new_alloc(0, False), *OLD[1:]], make_deployment("failed"), ["stop 0"]),
    ),
)
def test_pass_with(jobs, allocs, deployment, expected):
    assert decisions(reconciled(jobs, allocs, deployment)) == expected


def test_a_lower_count_waits_while_the_release_finds_no_node():
    result = reconciled([job(0, 3), job(1, 1)], OLD[:2], unplaced=frozenset({"api"}))
    assert not result.stops and [place.name for place in result.places] == ["web.api[2]"]


def test_a_rejected_group_starts_no_deployment():
    assert reconciled([job(0, 3), job(1, 3, rejected=("api",))], OLD[:2]).deployment is None


HEALTHY = [new_alloc(slot, True) for slot in range(3)]


@cases(
    "allocs, placed, statuses",
    all_slots_are_healthy=(HEALTHY, 3, ["successful"]),
    healthy_replacement=(HEALTHY, 4, ["successful"]),
    unproven_replacement=([*HEALTHY[:2], new_alloc(2, None)], 4, []),
    migration=([*HEALTHY[:2], new_alloc(2, True, desired_transition=MIGRATES)], 3, []),
)
def test_end_of_a_deployment_with(allocs, placed, statuses):
    deployment = make_deployment(placed_allocs=placed, healthy_allocs=3)
    assert statuses_in(reconciled([job(0, 3), job(1, 3)], allocs, deployment)) == statuses


PROMOTED = new_alloc(0, True, id="c", create_index=20, modify_index=40)
REPAIR = make_alloc(0, id="repair", create_index=30)


@cases(
    "canary, repair, state, holder",
    repair_before_the_promotion=(PROMOTED, REPAIR, {}, "c"),
    repair_after_the_promotion=(PROMOTED, replace(REPAIR, create_index=40), {}, "repair"),
    repair_with_the_release=(PROMOTED, replace(REPAIR, job_version=1), {}, "repair"),
    not_promoted=(PROMOTED, REPAIR, {"promoted": False}, "repair"),
    no_canary=(PROMOTED, REPAIR, {"placed_canaries": ()}, "repair"),
    unhealthy=(new_alloc(0, False, id="c", modify_index=40), REPAIR, {}, "repair"),
    left_out_of_the_promotion=(new_alloc(0, True, id="c", canary=True, modify_index=40), REPAIR, {}, "repair"),
    replaced=(replace(PROMOTED, next_allocation="x"), REPAIR, {}, "repair"),
    failed_deployment=(PROMOTED, REPAIR, {"status": "failed"}, "repair"),
)
def test_holder_of_a_promoted_canarys_slot_with(canary, repair, state, holder):
    jobs = [job(0, 1), job(1, 1, canary=1)]
    deployment = make_deployment(**{"promoted": True, "placed_canaries": ("c",), **state})
    history = history_of(jobs[1], jobs[1].task_groups[0], deployment, [canary, repair], versions_by_key(jobs))
    assert history.holders["web.api[0]", ""].id == holder


@cases("status, is_admitted", running=("running", True), failed=("failed", False))
def test_the_slot_of_a_canary_gets_the_release_again_while_the_deployment_is(status, is_admitted):
    jobs = [job(0, 1), job(1, 1, canary=1)]
    history = history_of(jobs[1], jobs[1].task_groups[0], make_deployment(status), [], versions_by_key(jobs))
    assert admission_of(history, is_canarying=True).admits(("web.api[0]", ""), CANARY) == is_admitted
