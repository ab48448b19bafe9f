"""What `overview`, `top` and the lists of nodes count."""

import json
import re

import orch
from tests.support.cli import use_terminal
from tests.support.secured import shell_task
from tests.support.wait import wait_until


def test_the_counts_from_lists_equal_the_servers_counts(member, monkeypatch):
    failed = member.submit("failed", shell_task("exit 1"), Type="batch")
    member.submit("live", shell_task("exec sleep 300"), Type="batch").wait("running")
    wait_until(lambda: failed.status() == "dead")
    counted = json.loads(member("overview -json").out)
    get = orch.Client.get

    def of_an_earlier_release(client, path, **params):
        if path.startswith("/v1/ui/"):
            raise orch.NotFound("no such route")
        return get(client, path, **params)

    monkeypatch.setattr(orch.Client, "get", of_an_earlier_release)
    listed = json.loads(member("overview -json").out)
    for seen in (counted, listed):
        assert (seen["Jobs"], seen["Allocations"]) == ({"running": 1, "dead": 1}, {"running": 1, "failed": 1})
        assert (seen["LastMinute"], seen["Busiest"]) == ({"started": 2, "ended": 1}, [["n1", 1]])
        assert len(seen["Failures"]) == 1


def test_a_held_gpu_is_not_free_and_only_its_team_sees_the_holder(member, gpus, monkeypatch):
    member.submit("holder", shell_task("exec sleep 300", Orch={"GPUs": 1}), Type="batch").wait("running")
    stranger = member.stranger()
    wait_until(lambda: "holder (" in member("top -n 1").out)
    top = stranger("top -n 1").out
    assert "1 of 2 allocated" in top and "holder" not in top
    assert "GPUs" not in member("node status").out
    use_terminal(monkeypatch)
    for line in ("node status", "node pool nodes default"):
        assert re.search(r"2 x .+ \(1 free\)", " ".join(stranger(f"{line} -token {member.root.token}").out.split()))
    assert "GPUs" not in member("node status", program="nomad").out
