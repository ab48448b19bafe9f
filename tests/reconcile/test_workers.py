"""Which workers of an array are placed, and which are stopped."""

from orch.model.allocs.alloc import DesiredTransition
from orch.reconcile import reconcile_cluster
from tests.reconcile.service_views import make_alloc, make_view, placed_in, with_job_fields
from tests.support import run_blocks
from tests.support.cases import cases


@cases(
    "options, status, placed",
    array_with_a_finished_worker=(run_blocks.array(9), "complete", []),
    array_with_items_left=(run_blocks.array(9), "running", [("web.api[2]", "")]),
    other_batch_job=({}, "complete", [("web.api[2]", "")]),
)
def test_the_empty_slot_of(options, status, placed):
    view = with_job_fields(
        make_view([make_alloc(0), make_alloc(1, status)]), type="batch", orch=run_blocks.decoded(options)
    )
    assert placed_in(reconcile_cluster(view)) == placed


def test_only_the_dismissed_workers_of_an_older_version_are_stopped_and_their_slots_are_filled():
    dismissed = [make_alloc(slot, desired_transition=DesiredTransition(dismissed=True)) for slot in (0, 1)]
    view = make_view([*dismissed, make_alloc(2)], version=1, tainted={"n1": None})
    result = reconcile_cluster(with_job_fields(view, type="batch", orch=run_blocks.decoded(run_blocks.array(9))))
    assert [(stop.alloc.id, stop.client_status) for stop in result.stops] == [("a0", ""), ("a1", "lost")]
    assert placed_in(result) == [("web.api[0]", ""), ("web.api[1]", "")]
    assert [update.stop.id for update in result.destructive_updates] == ["a2"]
