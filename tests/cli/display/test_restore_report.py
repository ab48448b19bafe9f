"""What a restore says about the allocations that it stops and the data that it lacks."""

from types import SimpleNamespace

from orch.cli.display.restore_report import warn_of_missing, warn_of_stops
from orch.core.run_data.protocol import LostRecord


def test_only_allocations_that_the_snapshot_lacks_will_stop():
    warnings, requests = [], []
    running = [{"ID": name, "Name": f"{name}[0]"} for name in ("known", "new")]
    call = SimpleNamespace(send=lambda request: requests.append(request.params) or running, warn=warnings.append)
    warn_of_stops(call, {"allocs": [SimpleNamespace(id="known")]})
    assert warnings == ["new[0] (new) is not in the snapshot and will stop"]
    assert (requests[0]["namespace"], requests[0]["filter"]) == ("*", 'ClientStatus == "running"')


def test_each_owner_of_lost_data_is_named_once():
    warnings = []
    lost = [("a", "j", "input"), ("a", "j", "resume"), ("b", "j", "input"), ("a", "data corpus@1", "input")]
    losses = [LostRecord(namespace=space, job_id=owner, kind=kind, missing_bytes=1) for space, owner, kind in lost]
    warn_of_missing(SimpleNamespace(warn=warnings.append), losses)
    assert [text.removeprefix("Run data is missing for ") for text in warnings] == [
        "data corpus@1 in namespace 'a': its files",
        "job 'j' in namespace 'a': starting checkpoint; upload",
        "job 'j' in namespace 'b': upload",
    ]
