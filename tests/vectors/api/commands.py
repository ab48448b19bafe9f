"""The recorded commands: the same words, exit codes and output, by a program that is called `nomad`."""

from __future__ import annotations

import re
import shlex
import sys
import warnings
from pathlib import Path
from typing import Any, Final

import pytest

from orch.model.values import HOUR
from orch.sdk.client.sync_client import Client
from tests.support.plain_cluster import plain_cluster
from tests.support.vectors import MAX_SHOWN, StaleEntry, documents
from tests.support.wait import wait_until
from tests.vectors.api.playing import POSITION, load_player

_NUMBERS: Final = "servers have numbers, not UUIDs, and say their own revision"
_ADDRESS: Final = "a service without a port gets the address of its node, where Nomad leaves it empty"
_HELP: Final = "the help text is orch's own"
_UNSUPPORTED: Final = "orch says that it does not support the command"
DIFFERS: Final = {
    **dict.fromkeys(("025-nosuchcommand", "026-job", "027-job-frobnicate"), _HELP),
    **dict.fromkeys(("245-license-get", "247-sentinel-list"), _UNSUPPORTED),
    "223-server-join": "the text of the connection error is orch's own",
    "246-quota-list": "orch has quotas, which Nomad has only in Enterprise",
    "253-config-validate": "the warnings are orch's own",
    "248-recommendation-list": _UNSUPPORTED,
    "016-operator-raft": _NUMBERS,
    "031-job-run": "orch rejects the task's driver configuration, which has no command, before it sends the job",
    "033-job-validate": "orch also warns that the task's driver configuration has no command",
    "079-alloc-fs": "tasks write their output to files without pipes in between, so none are in the folder",
    "118-job-run": "a wrong value for a variable is said to come from the arguments, where Nomad names no place",
    "156-service-info": _ADDRESS,
    "157-service-info": _ADDRESS,
    "159-service-info-nope": _ADDRESS,
    "166-node-status": "the node's cgroup has a name of its own",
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
OWN_ERRORS: Final = (
    "021-alloc-status-x", "024-deployment-status", "028-job-run", "029-job-run", "031-job-run", "033-job-validate",
    "034-job-validate", "066-job-run", "067-job-run", "077-alloc-logs", "084-alloc-exec", "086-alloc-restart",
    "099-deployment-promote", "100-deployment-fail", "102-deployment-resume", "112-job-scale-web", "117-job-run",
    "119-job-run", "120-job-inspect", "129-job-dispatch-param", "131-job-dispatch", "160-service-delete",
    "163-job-scale-svc", "175-node-drain", "195-var-put", "204-namespace-status-nope", "207-namespace-delete-default",
    "208-namespace-delete-nope", "215-node-pool-delete", "218-volume-status-nope", "219-volume-delete",
    "220-plugin-status", "226-operator-raft", "235-operator-snapshot-inspect", "243-monitor-loud",
    "249-acl-bootstrap", "250-acl-policy-list", "251-acl-token-self", "252-login", "269-job-restart",
)  # fmt: skip
"""Commands whose error is in orch's own words. Of each line, the HTTP status and the positions are compared."""
MORE_POSITIONS: Final = ("117-job-run", "119-job-run")
"""orch gives the position of a variable without a value, and Nomad gives none."""
_CONFIRMED: Final = (
    "108-job-tag-apply", "110-job-tag-unset", "111-job-scale", "136-job-periodic-force", "193-var-purge",
    "194-var-purge", "198-var-purge", "199-namespace-apply", "200-namespace-apply", "205-namespace-delete",
    "206-namespace-delete-team", "209-node-pool-apply", "214-node-pool-delete", "228-operator-autopilot",
    "229-operator-scheduler", "231-operator-scheduler", "236-operator-api",
)  # fmt: skip
OWN_LINES: Final = {**dict.fromkeys(_CONFIRMED, 0), "151-job-run": 3}
"""Commands with a confirmation or warning in orch's own words, and the index of that line in standard output."""
HINT: Final = re.compile(r"^==> .* in the [Ww]eb UI: ")
"""The text before the address of a page of the web UI is orch's own in all commands."""
STATUS: Final = re.compile(r"Unexpected response code: \d+")
MAY_DIFFER: Final = {
    "134-job-status-param": "the dispatched job may have ended already: tasks start and end sooner than in Nomad",
    "138-job-status-cron": "the same for the launched job",
    "267-job-status-web": "a drain that was undone at once may have moved the allocation out of its deployment, or not",
}
"""Commands whose answer depends on how fast things go."""
QUEUED: Final = ("141-job-status-big",)
"""Commands that also print the job's entry in orch's queue. The rest of their output is compared."""
PRINTED_FIELDS: Final = frozenset((
    "AutoPromote", "CSIPluginConfig", "DesiredTransition", "EvalPriority", "Hash", "Paused", "ReservedCores",
    "SharedResources", "SigningKeyID", "TaskLifecycles",
))  # fmt: skip
"""Fields that both servers send. orch's `-json` prints the whole response, and Nomad's leaves these out."""
UNEXPECTED_FIELD: Final = re.compile(r"\$\.stdout\.json\S*\.(\w+): unexpected ")


def _is_printed_field(problem: str) -> bool:
    found = UNEXPECTED_FIELD.match(problem)
    return found is not None and found[1] in PRINTED_FIELDS


def _without_queue(result: dict[str, Any]) -> dict[str, Any]:
    lines = result["stdout"]
    start = lines.index("Queue")
    return {**result, "stdout": lines[:start] + lines[lines.index("", start) + 1 :]}


def _without_own_words(case_id: str, result: dict[str, Any]) -> dict[str, Any]:
    errors, output = result.get("stderr"), result.get("stdout")
    if isinstance(errors, list):
        errors = [HINT.sub("", line) for line in errors]
        if case_id in OWN_ERRORS:
            facts = STATUS if case_id in MORE_POSITIONS else re.compile(f"{STATUS.pattern}|{POSITION.pattern}")
            errors = [facts.findall(line) if line else None for line in errors]
        result = {**result, "stderr": errors}
    if case_id in OWN_LINES and isinstance(output, list):
        result = {**result, "stdout": [at == OWN_LINES[case_id] or line for at, line in enumerate(output)]}
    return result


def _cut(result: dict[str, Any], stream: str, start: str) -> dict[str, Any]:
    lines = result[stream]
    last = next((at for at, line in enumerate(lines) if line.startswith(start)), len(lines))
    return {**result, stream: lines[: last + 1]}


def _wait_for_scheduler(client: Client) -> None:
    def is_idle() -> bool:
        return all(one.get("WaitUntil") for one in client.get("/v1/evaluations?status=pending").data)

    wait_until(is_idle, "the scheduler")


def _prolong_deployment(client: Client) -> None:
    """The recorded `job restart` meets a running deployment, but the job's own deployment ends after 200 ms."""
    job = client.get("/v1/job/web").data
    job["TaskGroups"][0]["Update"] |= {
        "MinHealthyTime": HOUR,
        "HealthyDeadline": 2 * HOUR,
        "ProgressDeadline": 3 * HOUR,
    }
    client.put("/v1/jobs", {"Job": job})
    wait_until(lambda: client.get("/v1/job/web/deployment").data["JobVersion"] > job["Version"], "the deployment")
    wait_until(lambda: any(one["ClientStatus"] == "running" for one in client.get("/v1/job/web/allocations").data))


@pytest.mark.slow
@pytest.mark.timeout(1200)
def test_commands_answer_as_recorded(tmp_path: Path) -> None:
    compare = load_player()
    program = tmp_path / "nomad"
    program.write_text(f"#!{sys.executable}\nfrom orch.cli.main import run\n\nrun()\n")
    program.chmod(0o755)
    wrong: list[str] = []

    def judge(case: dict[str, Any], got: dict[str, Any]) -> None:
        if "-detach" in case["in"].get("argv", ()):
            _wait_for_scheduler(client)
        if case["id"].startswith("268-job-start"):
            _prolong_deployment(client)
        if "expect" not in case or "request" in case["in"] or case["id"] in MAY_DIFFER:
            return
        if case["id"] in REWORDED:
            case, got = (
                {**case, "expect": _cut(case["expect"], *REWORDED[case["id"]])},
                _cut(got, *REWORDED[case["id"]]),
            )
        if case["id"] in QUEUED:
            got = _without_queue(got)
        expected = _without_own_words(case["id"], case["expect"])
        problems = compare.judge_cli({**case, "expect": expected}, _without_own_words(case["id"], got))
        problems = [problem for problem in problems if not _is_printed_field(problem)]
        if case["id"] in DIFFERS:
            if not problems:
                warnings.warn(f"{case['id']} agrees: remove it from the list of differences", StaleEntry, stacklevel=1)
            return
        if problems:
            wrong.append(f"{case['id']}: {shlex.join(case['in']['argv'])}\n    " + "\n    ".join(problems[:20]))

    recorded = [document for document in documents("api", "cli*.json") if "files" in document]  # those of commands
    with plain_cluster() as address:
        client = Client(address)
        wait_until(lambda: any(node["Status"] == "ready" for node in client.get("/v1/nodes").data), "the node")
        for document in recorded:
            compare.play_cli(str(program), compare.Agent(address), document, judge)
    assert not wrong, f"{len(wrong)} commands differ:\n" + "\n".join(wrong[:MAX_SHOWN])
