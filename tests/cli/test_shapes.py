"""API objects normalized to exactly the fields that clients know."""

from __future__ import annotations

from orch.cli.shapes import in_order, shaped


def test_absent_fields_are_filled_and_unknown_ones_dropped() -> None:
    found = shaped("Deployment", {"ID": "d", "TaskGroups": {"g": {"DesiredTotal": 2}}, "New": 1})
    assert found["ID"] == "d"
    assert found["Status"] == ""
    assert found["TaskGroups"]["g"]["DesiredTotal"] == 2
    assert found["TaskGroups"]["g"]["Promoted"] is False
    assert "New" not in found


def test_non_nullable_objects_are_created_with_defaults() -> None:
    assert shaped("Allocation", {})["DesiredTransition"]["Migrate"] is None
    assert shaped("Allocation", {})["Metrics"] is None


def test_evaluations_are_sorted_newest_first_and_jobs_keep_their_order() -> None:
    found = [{"CreateIndex": 1}, {"CreateIndex": 3}, {"CreateIndex": 2}]
    assert [one["CreateIndex"] for one in in_order("Evaluation", found)] == [3, 2, 1]
    assert in_order("JobListStub", found) == found
