"""A pipe gets the same words as a terminal that is wide enough."""

import re

from tests.support.cli import use_terminal
from tests.support.secured import shell_task
from tests.support.wait import wait_until


def words(ran):
    """Without the ages and a fresh run's expiry, which change between two commands."""
    return re.sub(r"\b(\d+[hms])+\b|(?<=from )\S+;", "TIME", ran.out + ran.err).split()


def test_lists_and_errors_do_not_depend_on_the_terminal(member, gpus, monkeypatch):
    service = {"Name": "api", "Provider": "nomad"}
    member.submit("web", shell_task("exec sleep 300"), group={"Services": [service]}).wait("healthy")
    for word in ("old", "new"):
        twice = member.submit("twice", shell_task(f"echo {word}"), Type="batch")
        wait_until(lambda: twice.status() == "dead")  # noqa: B023
    run = member.finish("true")
    node = member.client.nodes()[0]["ID"]
    lines = {
        "job status": (0, "Owner"),
        f"status {run.id}": (0, "succeeded"),
        "job logs twice": (0, "attempt"),
        "node status": (0, "GPUs"),
        f"node status -short {node}": (0, "web"),
        "service info api": (0, "Health"),
        "job status wbe": (1, "mean"),
        "team create other": (1, "management"),
    }
    piped = {line: words(member(line, code=code)) for line, (code, _) in lines.items()}
    assert [line for line, (_, word) in lines.items() if word not in piped[line]] == []
    use_terminal(monkeypatch)
    monkeypatch.setenv("COLUMNS", "500")
    assert {line: words(member(line, code=code)) for line, (code, _) in lines.items()} == piped
    assert "Health" not in member("service info api", program="nomad").out
    assert "Job ID" not in member(f"node status -short {node}", program="nomad").out
