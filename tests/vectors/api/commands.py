"""The recorded commands: the same words, exit codes and output, by a program that is called `nomad`."""

from __future__ import annotations

import shlex
import sys
import warnings
from pathlib import Path
from typing import Any, Final

import pytest

from orch.client.sync_client import Client
from tests.support.wait import wait_until
from tests.vectors.api.playing import load_player, plain_cluster
from tests.vectors.api.wording import OWN_WORDS
from tests.vectors.support import MAX_SHOWN, StaleEntry, documents

_NUMBERS: Final = "servers have numbers, not UUIDs, and say their own revision"
_ADDRESS: Final = "a service without a port gets the address of its node, where Nomad leaves it empty"
_HELP: Final = "the help text is orch's own"
_UNSUPPORTED: Final = "orch says that it does not support the command"
DIFFERS: Final = {
    **dict.fromkeys(("025-nosuchcommand", "026-job", "027-job-frobnicate"), _HELP),
    **dict.fromkeys(("245-license-get", "247-sentinel-list"), _UNSUPPORTED),
    **dict.fromkeys(("031-job-run", "033-job-validate", "131-job-dispatch", "151-job-run"), OWN_WORDS),
    **dict.fromkeys(("163-job-scale-svc", "207-namespace-delete-default"), OWN_WORDS),
    "223-server-join": "the text of the connection error is orch's own",
    "246-quota-list": "orch has quotas, which Nomad has only in Enterprise",
    "253-config-validate": "the warnings are orch's own",
    "248-recommendation-list": _UNSUPPORTED,
    "016-operator-raft": _NUMBERS,
    "079-alloc-fs": "tasks write their output to files without pipes in between, so none are in the folder",
    "118-job-run": "a wrong value for a variable is said to come from the arguments, where Nomad names no place",
    "156-service-info": _ADDRESS,
    "157-service-info": _ADDRESS,
    "159-service-info-nope": _ADDRESS,
    "166-node-status": "the node's control group has a name of its own",
    "197-var-put": "the page of a variable read from a file is named with its path, which Nomad leaves out",
    "222-server-members": _NUMBERS,
    "225-operator-raft": _NUMBERS,
}
"""Commands that answer differently on purpose."""
REWORDED: Final = {
    **dict.fromkeys(("038-job-plan", "051-job-plan", "052-job-plan", "054-job-plan"), ("stdout", "Job Modify Index")),
    **dict.fromkeys(("181-var-put", "191-var-put"), ("stderr", "Check-and-Set conflict")),
}
"""Commands whose closing advice is orch's own: the stream is compared up to the line that starts with this text."""
MAY_DIFFER: Final = {
    "134-job-status-param": "the dispatched job may have ended already: tasks start and end sooner than in Nomad",
    "138-job-status-cron": "the same for the launched job",
    "267-job-status-web": "a drain that was undone at once may have moved the allocation out of its deployment, or not",
}
"""Commands whose answer depends on how fast things go."""
QUEUED: Final = ("141-job-status-big",)
"""Commands that also print the job's entry in orch's queue. The rest of their output is compared."""


def _without_queue(result: dict[str, Any]) -> dict[str, Any]:
    lines = result["stdout"]
    start = lines.index("Queue")
    return {**result, "stdout": lines[:start] + lines[lines.index("", start) + 1 :]}


def _cut(result: dict[str, Any], stream: str, start: str) -> dict[str, Any]:
    lines = result[stream]
    last = next((at for at, line in enumerate(lines) if line.startswith(start)), len(lines))
    return {**result, stream: lines[: last + 1]}


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_commands_answer_as_recorded(tmp_path: Path) -> None:
    compare = load_player()
    program = tmp_path / "nomad"
    program.write_text(f"#!{sys.executable}\nfrom orch.cli.main import run\n\nrun()\n")
    program.chmod(0o755)
    wrong: list[str] = []

    def judge(case: dict[str, Any], got: dict[str, Any]) -> None:
        if "expect" not in case or "request" in case["in"] or case["id"] in MAY_DIFFER:
            return
        if case["id"] in REWORDED:
            case, got = (
                {**case, "expect": _cut(case["expect"], *REWORDED[case["id"]])},
                _cut(got, *REWORDED[case["id"]]),
            )
        if case["id"] in QUEUED:
            got = _without_queue(got)
        problems = compare.judge_cli(case, got)
        if case["id"] in DIFFERS:
            if not problems:
                warnings.warn(f"{case['id']} agrees: remove it from the list of differences", StaleEntry, stacklevel=1)
            return
        if problems:
            wrong.append(f"{case['id']}: {shlex.join(case['in']['argv'])}\n    " + "\n    ".join(problems[:6]))

    recorded = [document for document in documents("api", "cli*.json") if "files" in document]  # those of commands
    with plain_cluster() as address:
        client = Client(address)
        wait_until(lambda: any(node["Status"] == "ready" for node in client.get("/v1/nodes").data), "the node")
        for document in recorded:
            compare.play_cli(str(program), compare.Agent(address), document, judge)
    assert not wrong, f"{len(wrong)} commands differ:\n" + "\n".join(wrong[:MAX_SHOWN])
