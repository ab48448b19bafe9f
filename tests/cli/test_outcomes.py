"""What the CLI reports about jobs that fail, on a real cluster."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from orch.sdk.client.sync_client import Client
from tests.cli.job_files import NO_RESTART, NO_RETRY, job
from tests.support.cli import Run
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _at(address: str, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ORCH_ADDR", address)


def statuses(run: Run, program: str = "orch") -> dict[str, str]:
    rows = (line.split() for line in run("job", "status", program=program).out.splitlines())
    return {row[0]: " ".join(row[3:-1]) for row in rows}


def test_batch_jobs_show_their_outcome(run: Run, tmp_path: Path) -> None:
    assert run("job", "run", "-wait", job(tmp_path, "o-good", "true")).code == 0
    assert run("job", "run", "-wait", job(tmp_path, "o-all", "true", NO_RESTART, "sysbatch")).code == 0
    failed = run("job", "run", "-wait", job(tmp_path, "o-bad", "exit 3"))
    assert (failed.code, failed.err) == (3, "o-bad: failed (exited with code 3)\n")
    late = run("job", "run", "-wait", job(tmp_path, "o-late", "exec sleep 300", 'max_run_duration = "1s"'))
    assert late.code == 124
    assert "o-late: failed (reached its time limit)" in late.err
    expected = {"o-good": "dead (complete)", "o-all": "dead (complete)", "o-bad": "dead (failed)"}
    assert (expected | {"o-late": "dead (failed)"}).items() <= statuses(run).items()
    assert statuses(run, "nomad")["o-bad"] == "dead"
    assert re.search(r"o-bad .* dead +\d", run("job", "status", "o-", program="nomad").err)
    assert "= dead (failed)\n" in run("job", "status", "o-late").out
    assert "reached its time limit" in run("overview").out

    fixed = run("job", "run", "-logs", job(tmp_path, "o-bad", "echo fixed"))
    assert (fixed.code, fixed.out.count("main |")) == (0, 1)
    assert statuses(run)["o-bad"] == "dead (complete)"
    assert "of job 'o-bad' was triggered by job-register" in run("eval", "explain", "o-bad").out


def test_wait_includes_a_reschedule(run: Run, tmp_path: Path) -> None:
    script = f"test -e {tmp_path}/tried || {{ touch {tmp_path}/tried; exit 1; }}"
    retry = NO_RESTART + 'reschedule {\n attempts = 1\n delay = "5s"\n}\n'
    assert run("job", "run", "-wait", job(tmp_path, "o-retry", script, retry)).code == 0
    assert statuses(run)["o-retry"] == "dead (complete)"


def test_a_crash_loop_is_in_the_overview_and_the_status(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    restart = 'restart {\n attempts = 1000\n delay = "100ms"\n interval = "1h"\n}'
    run("job", "run", "-detach", job(tmp_path, "o-loop", "exit 2", restart, "service"))
    wait_until(lambda: "crash loop: task main restarted" in run("overview").out, "the crash loop to be listed")
    assert "exited with code 2" in run("overview").out
    problem = r"\(crash loop\): restarted \d+ times; exited with code 2\n +orch alloc logs -stderr \w+ main\n"
    assert re.search(problem, run("job", "status", "o-loop").out)
    assert re.search(rf"o-loop is degraded: \S+ {problem}", run("status").out)
    run("job", "stop", "-purge", "-detach", "o-loop")


def test_logs_are_raw_and_missing_logs_are_one_error(run: Run, tmp_path: Path, address: str) -> None:
    run("job", "run", "-wait", job(tmp_path, "o-logs", r"printf '\\033[31mred\\n'", NO_RETRY + "count = 2"))
    assert sorted(run("job", "logs", "o-logs").out.splitlines()) == [f"g[{n}] main | \x1b[31mred" for n in (0, 1)]
    assert run("alloc", "logs", "o-logs.g[0]").out == "\x1b[31mred\n"
    assert run("alloc", "fs", "o-logs.g[0]", "alloc/logs/main.stdout.0").out == "\x1b[31mred\n"
    assert run("job", "logs", "-task", "nope", "o-logs").code == 1
    client = Client(address)
    for alloc in client.get("/v1/job/o-logs/allocations").data:
        client.get(f"/v1/client/allocation/{alloc['ID']}/gc")
    gone = run("job", "logs", "o-logs")
    assert (gone.code, gone.out, gone.err.count("\n")) == (1, "", 1)
    assert gone.err.startswith("The logs of 2 of 2 allocations are gone")


def test_user_text_is_escaped_in_every_view(run: Run, tmp_path: Path) -> None:
    text = "a\x1b]0;title\x07\x9b2J"
    file = Path(job(tmp_path, "o-text", "true"))
    file.write_text(file.read_text().replace("/bin/sh", r"/no\u001b[2J"))  # the task's event quotes the command
    run("job", "run", "-wait", str(file))
    run("job", "tag", "apply", "-name", "t", "-description", text, "o-text")
    run("namespace", "apply", "-description", text, "o-space")
    run("var", "put", "o/text", f"k={text}")
    views = [("alloc", "status", "o-text.g[0]"), ("job", "history", "o-text"), ("job", "history", "-json", "o-text")]
    views += [("namespace", "list"), ("var", "get", "-out=table", "o/text"), ("job", "status", f"none{text}")]
    for view in views:
        shown = "".join(run(*view, "-force-color")[1:])
        assert "\\x1b" in shown or "\\u001b" in shown, view
        assert not any(raw in shown for raw in ("\x1b]", "\x1b[2J", "\x07", "\x9b")), view
    assert run("var", "get", "-item=k", "o/text").out == text, "a pipe gets the exact value"


def test_a_variable_survives_a_round_trip_through_hcl(run: Run, tmp_path: Path) -> None:
    items = {"for": "${a} $${b} %{c}", "a.b/c": 'line\r\n"🙂"\\', "n": "1.10"}
    run("var", "put", "o/trip", *(f"{key}={value}" for key, value in items.items()))
    (tmp_path / "v.hcl").write_text(run("var", "get", "-out=hcl", "o/trip").out)
    assert run("var", "put", f"@{tmp_path}/v.hcl")[::2] == (0, "")
    assert {key: run("var", "get", f"-item={key}", "o/trip").out for key in items} == items
    assert "Check-and-Set conflict" in run("var", "put", f"@{tmp_path}/v.hcl").err, "the file's modify_index is stale"


@pytest.mark.parametrize(
    "words",
    [
        "node config -update-servers 127.0.0.1:9",
        "operator scheduler set-config -node-limit-for-feasibility-checks 5",
        "server force-leave nope",
        "operator autopilot set-config -cleanup-dead-servers maybe",
    ],
)
def test_a_command_that_would_change_nothing_fails(run: Run, words: str) -> None:
    assert run(*words.split())[:2] == (1, "")


def test_an_action_finds_its_task(run: Run, tmp_path: Path) -> None:
    file = Path(job(tmp_path, "o-act", "exec sleep 300"))
    action = 'action "hi" {\n command = "/bin/sh"\n args = ["-c", "echo hello; exit 5"]\n}\n'
    file.write_text(file.read_text().replace("      config {", action + "config {"))
    run("job", "run", str(file))
    wait_until(lambda: "Started" in run("alloc", "status", "-short", "o-act.g[0]").out, "the task to start")
    assert run("action", "-i=false", "-job", "o-act", "hi")[:2] == (5, "hello\n")
    assert run("action", "-i=false", "-job", "o-act", "-alloc", "o-act.g[0]", "hi").code == 5
    assert run("action", "-job", "o-act", "bye").err.startswith('No matching task of job "o-act" defines "bye"')
    run("job", "stop", "-purge", "-detach", "o-act")
