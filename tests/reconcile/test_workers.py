"""Which workers of an array are placed, and which are stopped."""

from msgspec.structs import replace

from orch.model.allocs.alloc import DesiredTransition
from orch.model.scheduling.bundle import WorkerLimit
from orch.reconcile import reconcile_cluster
from tests.reconcile.service_views import make_alloc, make_view, placed_in, with_job_fields
from tests.support import run_blocks
from tests.support.cases import cases


@cases(
    "limit, placed",
    no_limit=(None, [("web.api[1]", ""), ("web.api[2]", "")]),
    two_slots=(WorkerLimit(slots=2), [("web.api[1]", "")]),
    enough_workers=(WorkerLimit(), []),
    finished_run=(WorkerLimit(slots=3, is_finished=True), []),
)
def test_the_empty_slots_with(limit, placed):
    view = with_job_fields(make_view([make_alloc(0)]), type="batch", orch=run_blocks.decoded(run_blocks.array(9)))
    assert placed_in(reconcile_cluster(replace(view, workers=limit))) == placed


def test_only_the_dismissed_workers_of_an_older_version_are_stopped_and_their_slots_are_filled():
    dismissed = [make_alloc(slot, desired_transition=DesiredTransition(dismissed=True)) for slot in (0, 1)]
    view = make_view([*dismissed, make_alloc(2)], version=1, tainted={"n1": None})
    result = reconcile_cluster(with_job_fields(view, type="batch", orch=run_blocks.decoded(run_blocks.array(9))))
    assert [(stop.alloc.id, stop.client_status) for stop in result.stops] == [("a0", ""), ("a1", "lost")]
    assert placed_in(result) == [("web.api[0]", ""), ("web.api[1]", "")]
    assert [update.stop.id for update in result.destructive_updates] == ["a2"]
