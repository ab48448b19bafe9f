"""API objects as commands print them."""

from __future__ import annotations

from orch.cli.display.shapes import shown
from orch.sdk.client import api


def test_absent_fields_are_filled_and_unknown_ones_kept() -> None:
    found = shown(api.get_deployment("d"), {"ID": "d", "TaskGroups": {"g": {"DesiredTotal": 2}}, "New": 1})
    assert found["ID"] == "d"
    assert found["Status"] == ""
    assert found["TaskGroups"]["g"]["DesiredTotal"] == 2
    assert found["TaskGroups"]["g"]["Promoted"] is False
    assert found["New"] == 1


def test_non_nullable_objects_are_created_with_defaults() -> None:
    assert shown(api.get_allocation("a"), {})["DesiredTransition"]["Migrate"] is None
    assert shown(api.get_allocation("a"), {})["Metrics"] is None


def test_evaluations_are_sorted_newest_first_and_jobs_keep_their_order() -> None:
    found = [{"CreateIndex": 1}, {"CreateIndex": 3}, {"CreateIndex": 2}]
    assert [one["CreateIndex"] for one in shown(api.get_evaluations(), found)] == [3, 2, 1]
    assert [one["CreateIndex"] for one in shown(api.get_jobs(), found)] == [1, 3, 2]


def test_an_optional_field_is_printed_only_if_the_server_sent_it() -> None:
    request = api.get_allocation("a")
    sent = {"Termination": {"Reason": "OOM"}, "NetworkStatus": {"DNS": {"New": None}}}
    assert shown(request, sent)["Termination"] == {"Reason": "OOM"}
    assert "Termination" not in shown(request, {})
    assert shown(request, sent)["NetworkStatus"]["DNS"] == {"New": None}, "a block without a view stays as it was sent"


def test_a_job_that_was_only_parsed_keeps_its_nulls() -> None:
    job = api.put_jobs_parse({}).complete({"TaskGroups": [{"Tasks": [{"Resources": {"DiskMB": None}}]}]})
    assert job["SubmitTime"] is job["TaskGroups"][0]["Count"] is None
    assert job["TaskGroups"][0]["Tasks"][0]["Resources"] == {"DiskMB": None}
