"""Finished batch work across job versions."""

import pytest
from msgspec.structs import replace

from orch.model.allocs.alloc import DesiredTransition
from orch.reconcile import reconcile_cluster
from tests.reconcile.service_views import make_alloc, make_view, stopped_in, with_job_fields
from tests.support import run_blocks


def reconciled(allocs, middle=None, **job):
    """Version 2 of a batch job with three slots. `middle` has fields of version 1."""
    view = with_job_fields(make_view(allocs, version=2), type="batch", status="running", **job)
    versions = {**view.versions, (1, 10): view.versions[1, 10].changed(**middle or {})}
    return reconcile_cluster(replace(view, versions=versions))


@pytest.mark.parametrize("middle", [{}, {"stop": True}, {"status": "dead"}, {"task_groups": ()}])
def test_a_success_counts_within_the_count_and_within_one_run(middle):
    allocs = [
        make_alloc(0, "complete"),
        make_alloc(1, "failed"),
        *(make_alloc(at, "complete", job_version=1) for at in (2, 3, 4)),
    ]
    assert reconciled(allocs, middle).in_place_updates.ids == (set() if middle else {"a0", "a2"})


@pytest.mark.parametrize(("running", "kept"), [(0, 0), (1, 2), (2, 1), (3, 0), (4, 0)])
def test_completed_workers_keep_only_the_slots_that_the_other_workers_leave(running, kept):
    allocs = [make_alloc(at, "complete") for at in range(3)] + [
        make_alloc(3 + at, job_version=2) for at in range(running)
    ]
    assert len(reconciled(allocs, orch=run_blocks.decoded(run_blocks.function(9))).in_place_updates) == kept


def test_a_dismissed_worker_of_an_older_version_gives_up_its_slot():
    allocs = [make_alloc(at, job_version=at, desired_transition=DesiredTransition(dismissed=True)) for at in (1, 2)]
    assert list(stopped_in(reconciled(allocs, orch=run_blocks.decoded(run_blocks.function(9))))) == ["a1"]
