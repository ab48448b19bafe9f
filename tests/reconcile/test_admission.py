"""Single rules of a rollout's admission. Version 1 is the new release, and version 0 is stable."""

import pytest
from msgspec.structs import replace

from orch.model.allocs.slots import SYSTEM_RETRY_DELAY, holders
from orch.model.jobs.job import TaskGroup
from orch.model.jobs.policies import UpdateStrategy
from orch.model.jobs.releases import JobRelease
from orch.reconcile.admission import Admission
from orch.reconcile.allocs import NOTHING, AllocSet
from orch.reconcile.history import history_of
from orch.reconcile.names import NameIndex
from orch.reconcile.placements import unproven
from orch.reconcile.progress import awaits_health, updated_by_migration
from orch.reconcile.repair import moved_out
from orch.reconcile.surplus import Kept
from orch.reconcile.view import versions_by_key
from tests.reconcile.service_views import make_alloc, make_deployment, make_job, new_alloc, roll_out

GROUP = TaskGroup(name="api", count=4, update=UpdateStrategy(max_parallel=1))
AT_ONCE = GROUP.changed(update=None)
JOB, STABLE = make_job(1, GROUP), make_job(0, GROUP).changed(stable=True)
FAILED = replace(make_deployment("failed"), create_index=50)


def admission(*allocs, **fields):
    usual = {"job": JOB, "group": GROUP, "stable": STABLE, "earlier_count": 2, "deployment": make_deployment()}
    return Admission(holders=holders(allocs, JOB), **usual | fields)


@pytest.mark.parametrize(
    ("index", "created", "slots"), [(0, 50, 2), (2, 49, 2), (2, 50, 3), (2, 51, 3), (3, 50, 4), (9, 50, 4)]
)
def test_a_failed_release_keeps_only_the_added_slots_that_it_has_reached(index, created, slots):
    alloc = new_alloc(index, True, create_index=created)
    assert admission(alloc, deployment=FAILED).slot_count == slots
    assert admission(alloc).slot_count == admission(alloc, deployment=FAILED, stable=JOB).slot_count == 4


def test_a_lower_count_is_untried_until_the_release_has_had_a_slot():
    assert [admission(make_alloc(0), earlier_count=count).shrinks_untried for count in (3, 4, 5)] == [
        False,
        False,
        True,
    ]
    assert not admission(new_alloc(0, None), earlier_count=5).shrinks_untried
    for fields in ({"stable": None}, {"is_canarying": True}, {"deployment": make_deployment(placed_allocs=1)}):
        assert not admission(earlier_count=5, **fields).shrinks_untried


def test_which_slots_may_return_to_the_stable_version_for_lack_of_capacity():
    def returning(*allocs, **fields):
        return [at for at in range(6) if admission(*allocs, **fields).may_fall_back((f"web.api[{at}]", ""))]

    new = (new_alloc(0, False), new_alloc(1, True))
    assert returning() == returning(*new) == [0, 1, 4, 5]
    assert returning(*new, make_alloc(4), deployment=make_deployment(healthy_allocs=1)) == [0, 4, 5]
    assert returning(make_alloc(0), new_alloc(5, None), group=AT_ONCE) == [0, 4]


def test_only_a_crash_of_a_failed_release_delays_the_repair_of_a_system_job():
    crashed = new_alloc(0, False, "failed", modify_time=SYSTEM_RETRY_DELAY + 1)
    assert admission(deployment=FAILED).system_repair_time(crashed) == 2 * SYSTEM_RETRY_DELAY + 1
    for other in (None, make_alloc(0, "failed"), new_alloc(0, False, "complete"), new_alloc(0, False, "lost")):
        assert admission(deployment=FAILED).system_repair_time(other) == 0
    assert (
        admission().system_repair_time(crashed)
        == admission(deployment=FAILED, stable=None).system_repair_time(crashed)
        == 0
    )


@pytest.mark.parametrize(
    ("second", "is_first_healthy", "version"),
    [
        (JOB, True, 0),
        (JOB, None, 0),
        (JOB, False, 1),
        (JOB.changed(stable=True), True, 1),
        (make_job(1, AT_ONCE), True, 1),
    ],
)
def test_the_stable_version_is_the_newest_proven_or_else_the_oldest_healthy(second, is_first_healthy, version):
    allocs = [new_alloc(0, is_first_healthy, job_version=0), new_alloc(1, True)]
    found = history_of(make_job(2, GROUP), GROUP, None, allocs, versions_by_key([make_job(0, GROUP), second]))
    assert found.stable.version == version


def test_which_allocations_a_deployment_has_yet_to_judge():
    allocs = AllocSet([make_alloc(0), new_alloc(1, True), new_alloc(2, None), new_alloc(3, False)])
    assert (unproven(allocs, admission()), unproven(allocs, admission(group=AT_ONCE))) == (2, 0)
    assert [updated_by_migration(allocs, admission(job=JOB.changed(stable=one))) for one in (False, True)] == [1, 0]


@pytest.mark.parametrize(
    ("alloc", "placed", "waits"),
    [
        (new_alloc(0, None), 4, True),
        (new_alloc(0, None), 3, False),
        (new_alloc(0, True), 4, False),
        (new_alloc(0, None, "failed"), 4, False),
        (new_alloc(0, None, deployment_id="other"), 4, False),
        (make_alloc(0), 4, False),
    ],
)
def test_a_deployment_waits_for_the_health_of_its_replacements(alloc, placed, waits):
    kept = Kept(untainted=AllocSet([alloc]), migrating=NOTHING, due=NOTHING, names=NameIndex.of("web", "api", 4, []))
    assert awaits_health(admission(deployment=make_deployment(placed_allocs=placed)), kept) == waits


def test_a_slot_that_was_lost_during_a_held_rollout_remembers_its_allocation():
    lost = replace(make_alloc(0, "lost"), desired_status="stop")
    assert moved_out(lost.name, admission(lost)) is None
    for held in ({"deployment": FAILED}, {"is_canarying": True}):
        assert moved_out(lost.name, admission(lost, **held)) == lost
        for other in ({"next_allocation": "b"}, {"desired_status": "run"}, {"client_status": "complete"}):
            assert moved_out(lost.name, admission(replace(lost, **other), **held)) is None


def test_a_paused_rollout_refills_the_slot_of_an_earlier_loss_as_a_lost_slot():
    lost = replace(make_alloc(0, "lost"), desired_status="stop")
    (place,) = roll_out([lost, make_alloc(1), make_alloc(2)], make_deployment("paused")).places
    assert (place.previous, place.is_lost, place.is_reschedule, place.is_downgrade) == (lost, True, False, True)


@pytest.mark.parametrize(
    ("counts", "allocs", "earlier"), [((4,), [], 7), ((6, 4), [], 6), ((6, 4), [new_alloc(0, True, job_version=3)], 4)]
)
def test_the_earlier_count_is_that_of_the_stable_release_or_of_a_later_scaling(counts, allocs, earlier):
    job, stable = make_job(3, GROUP), make_job(0, GROUP.changed(count=7)).changed(stable=True)
    unproven_versions = tuple(make_job(2 - at, GROUP.changed(count=count)) for at, count in enumerate(counts))
    releases = [JobRelease(versions=versions) for versions in ((job,), unproven_versions, (stable,))]
    found = history_of(job, GROUP, None, allocs, {}, releases)
    assert (found.earlier_count, found.is_scaled) == (earlier, len(counts) > 1)


@pytest.mark.parametrize(("is_canary", "may_fall_back"), [(True, True), (False, False)])
def test_the_slot_of_a_system_jobs_healthy_canary_may_return_to_the_stable_version(is_canary, may_fall_back):
    slot, rollout = ("web.api[0]", "n0"), make_deployment(healthy_allocs=1)
    held = replace(admission(deployment=rollout), holders={slot: new_alloc(0, True, canary=is_canary)})
    assert held.may_fall_back(slot) == may_fall_back


def test_a_version_whose_allocation_has_moved_to_another_slot_is_not_the_stable_version():
    moved = replace(make_alloc(5, "complete"), desired_status="stop", next_allocation="a1")
    versions = versions_by_key([make_job(0, GROUP), JOB])
    assert history_of(make_job(2, GROUP), GROUP, None, [moved, new_alloc(1, True)], versions).stable.version == 1


def test_a_release_inherits_the_slots_that_an_unproven_release_has_added():
    stable = make_job(0, GROUP.changed(count=1)).changed(stable=True)
    versions = versions_by_key([stable, make_job(1, GROUP.changed(count=3))])
    assert history_of(make_job(2, GROUP), GROUP, None, [], versions).earlier_count == 3


def test_an_allocation_of_a_purged_namesake_is_not_of_the_current_release():
    scaled = admission(job=make_job(2, GROUP), own_versions=frozenset({1, 2}))
    own = new_alloc(0, True)
    assert scaled.is_current(own) and not scaled.is_current(replace(own, job_create_index=3))


@pytest.mark.parametrize("only", [make_alloc(0, "failed"), new_alloc(0, False, job_version=0)])
def test_without_a_proven_release_even_a_failed_or_unhealthy_slot_names_the_stable_version(only):
    assert history_of(JOB, GROUP, None, [only], versions_by_key([make_job(0, GROUP)])).stable.version == 0


def test_a_release_with_a_higher_count_leaves_the_stable_releases_last_count_as_the_earlier_count():
    stable = tuple(make_job(number, GROUP.changed(count=number + 1)).changed(stable=True) for number in (1, 0))
    job = make_job(2, GROUP)
    releases = [JobRelease(versions=(job,)), JobRelease(versions=stable)]
    found = history_of(job, GROUP, None, [new_alloc(0, True, job_version=2)], {}, releases)
    assert (found.earlier_count, found.is_scaled) == (2, False)
