"""A service's indexes return to 0 to count - 1. Version 1 is the new release, and the count is 2."""

import pytest
from msgspec.structs import replace

from orch.model.jobs.policies import UpdateStrategy
from orch.model.jobs.releases import JobRelease
from orch.model.nodes.node import Node
from orch.reconcile import reconcile_cluster
from orch.reconcile.descriptions import NOT_NEEDED
from tests.reconcile.release_views import ENDPOINT, decisions, job, reconciled
from tests.reconcile.service_views import (
    make_alloc,
    make_deployment,
    make_view,
    needing,
    new_alloc,
    placed_in,
    roll_out,
    statuses_in,
    stopped_in,
    with_job_fields,
)
from tests.support.cases import cases

FAILED = make_deployment("failed")
BAD = new_alloc(0, False)
STOPPED = replace(BAD, desired_status="stop", desired_description=NOT_NEEDED)


def repair(status, **more):
    return make_alloc(0, status, id="repair", previous_allocation="a0", **more)


def moves_in(result):
    return [(update.stop.id, update.name) for update in result.destructive_updates]


@pytest.mark.parametrize("status", ["failed", "paused"])
def test_a_bad_copy_below_the_count_is_repaired_in_its_slot_and_no_good_copy_stops(status):
    result = roll_out([BAD, make_alloc(1), make_alloc(2)], make_deployment(status), count=2)
    assert (stopped_in(result), placed_in(result)) == ({"a0": NOT_NEEDED}, [("web.api[0]", "a0")])
    assert result.places[0].is_downgrade


@pytest.mark.parametrize(
    ("allocs", "stopped"),
    [
        pytest.param([STOPPED, repair("pending")], [], id="the repair is starting"),
        pytest.param([repair("pending")], [], id="the bad copy was garbage-collected"),
        pytest.param([STOPPED, repair("running")], ["a2"], id="the repair runs"),
        pytest.param([STOPPED, repair("pending"), make_alloc(3)], ["a3"], id="one repair needs one cover"),
        pytest.param([make_alloc(0, "pending")], ["a2"], id="a new allocation is no repair"),
        pytest.param([replace(STOPPED, desired_description="x"), repair("pending")], ["a2"], id="nor is an update"),
    ],
)
def test_a_copy_beyond_the_count_stays_until_the_repair_runs(allocs, stopped):
    result = roll_out([*allocs, make_alloc(1), make_alloc(2)], FAILED, count=2)
    assert (list(stopped_in(result)), result.places) == (stopped, ())


@pytest.mark.parametrize(
    "allocs",
    [
        pytest.param([make_alloc(0), make_alloc(1), new_alloc(2, False)], id="the bad copy is beyond the count"),
        pytest.param([BAD, make_alloc(0, id="twin"), make_alloc(2)], id="the slot has another allocation"),
        pytest.param([BAD, make_alloc(1), make_alloc(2, "pending")], id="nothing can cover"),
    ],
)
def test_a_bad_copy_that_is_not_repaired(allocs):
    result = roll_out(allocs, FAILED, count=2)
    assert (len(result.stops), result.places) == (1, ())


def test_a_running_deployment_does_not_update_a_cover():
    result = roll_out([STOPPED, repair("pending"), make_alloc(1), make_alloc(2)], make_deployment(), 3, count=2)
    assert [alloc_id for alloc_id, _ in moves_in(result)] == ["repair", "a1"]


def test_a_release_moves_an_allocation_beyond_the_count_to_the_vacant_slot():
    allocs = [make_alloc(1), make_alloc(2)]
    assert moves_in(roll_out(allocs, None, count=2)) == [("a1", "web.api[1]"), ("a2", "web.api[0]")]
    (waiting,) = roll_out(allocs, None, 1, count=2).groups["api"].standby.updates
    assert (waiting.stop.id, waiting.name) == ("a2", "web.api[0]")


def test_a_slot_that_repair_fills_is_not_vacant():
    result = roll_out([make_alloc(1), make_alloc(5)], None, 3, count=3)
    assert (placed_in(result), moves_in(result)[-1]) == ([("web.api[0]", "")], ("a5", "web.api[2]"))


def test_a_deployment_moves_an_allocation_that_already_has_its_release():
    result = roll_out([new_alloc(1, True), new_alloc(2, True)], make_deployment(healthy_allocs=3), count=2)
    assert (moves_in(result), statuses_in(result)) == ([("a2", "web.api[0]")], [])


def in_place(**more):
    view = make_view(
        [make_alloc(1), make_alloc(2)], version=1, count=2, update=UpdateStrategy(max_parallel=2, canary=1)
    )
    return replace(view, updates=needing(in_place=view.allocs), **more)


def test_a_release_in_place_restarts_only_the_allocation_beyond_the_count_and_needs_no_canary():
    result = reconcile_cluster(in_place())
    assert (result.in_place_updates.ids, moves_in(result), result.places) == ({"a1"}, [("a2", "web.api[0]")], ())


def test_nothing_moves_for_a_new_count_or_in_a_batch_job():
    view = in_place()
    scaled = replace(view, releases=(JobRelease(versions=tuple(reversed(view.versions.values()))),))
    assert moves_in(reconcile_cluster(scaled)) == []
    assert moves_in(reconcile_cluster(with_job_fields(view, type="batch"))) == []


WIDER = {"Orch": {"Endpoint": {"MinReplicas": 1, "MaxReplicas": 9}}}
SERVED = job(0, 1, **ENDPOINT)


@cases(
    "jobs, expected",
    only_the_range=([SERVED, job(1, 1, "old", **WIDER)], []),
    the_range_and_then_the_count=([SERVED, job(1, 2, "old", **WIDER), job(2, 1, "old", **WIDER)], []),
    the_range_and_the_priority=([SERVED, job(1, 1, "old", Priority=60, **WIDER)], ["update 1"]),
    the_range_during_a_release=([SERVED, job(1, 1, **ENDPOINT), job(2, 1, **WIDER)], ["update 1"]),
)
def test_a_new_range_of_an_endpoint_restarts_no_replica_beyond_the_count(jobs, expected):
    assert decisions(reconciled(jobs, [make_alloc(1)], in_place=True)) == expected


def test_an_allocation_on_a_draining_node_moves():
    assert moves_in(reconcile_cluster(in_place(tainted={"n2": Node(id="n2", status="ready")}))) == [
        ("a2", "web.api[0]")
    ]


def test_a_batch_job_repairs_no_slot_in_a_scale_down():
    view = make_view([BAD, make_alloc(1), make_alloc(2)], count=2)
    assert len(reconcile_cluster(view).places) == 1
    assert reconcile_cluster(with_job_fields(view, type="batch")).places == ()
