"""Commands against a real cluster whose tasks are real processes."""

from __future__ import annotations

import json
import os
import pty
import re
import subprocess
import sys
import tarfile
from pathlib import Path
from shutil import which

import pytest

from orch.cli.completion import SCRIPTS, complete
from tests.support.cli import Run
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow

JOB = """job "{name}" {{
  type = "{type}"
  group "g" {{
    count = {count}
    restart {{
      attempts = 0
      mode     = "fail"
    }}
    {more}
    task "main" {{
      driver       = "raw_exec"
      kill_timeout = "1s"
      config {{
        command = "/bin/sh"
        args    = ["-c", "{script}"]
      }}
      resources {{
        cpu    = 20
        memory = 16
      }}
    }}
  }}
}}
"""


@pytest.fixture(autouse=True)
def _at(address: str, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ORCH_ADDR", address)


def job_file(directory: Path, name: str, script: str, *, type: str = "service", count: int = 1) -> str:
    path = directory / f"{name}.hcl"
    more = 'update { min_healthy_time = "100ms" }' if type == "service" else ""
    path.write_text(JOB.format(name=name, script=script, type=type, count=count, more=more))
    return str(path)


def test_a_service_is_run_followed_and_stopped(run: Run, tmp_path: Path) -> None:
    ran = run("job", "run", job_file(tmp_path, "life", "echo hello; exec sleep 300", count=2))
    assert ran.code == 0, ran
    assert 'Evaluating job "life"' in ran.out
    assert "Status      = successful" in ran.out
    assert run("alloc", "logs", "life.g[1]").out == "hello\n"
    assert run("alloc", "exec", "-i=false", "-t=false", "-job", "life", "sh", "-c", "echo out; exit 7")[:2] == (
        7,
        "out\n",
    )
    assert run("alloc", "status", "-t", "{{.ClientStatus}} {{.TaskGroup}}", "life.g[0]").out == "running g\n"
    assert "Client Status       = running" in run("status", "life.g[0]").out
    assert run("job", "stop", "life").code == 0
    assert "= stopped" in run("status", "life").out


@pytest.mark.parametrize("status", ["running", "failed"])
def test_a_stop_succeeds_whatever_the_status_of_the_deployment(run: Run, tmp_path: Path, status: str) -> None:
    name = f"stop-{status}"
    path = Path(job_file(tmp_path, name, "exec sleep 300"))
    path.write_text(path.read_text().replace("100ms", "4m"))
    run("job", "run", "-detach", str(path))
    [deployment] = wait_until(lambda: json.loads(run("job", "deployments", "-json", name).out))
    if status == "failed":
        assert run("deployment", "fail", "-detach", deployment["ID"]).code == 0
    stopped = run("job", "stop", name)
    assert stopped.code == 0, stopped
    assert "deployment" not in stopped.out
    run("job", "stop", "-purge", "-detach", name)


@pytest.mark.parametrize("command", ["node status", "node pool nodes default"])
def test_an_empty_node_list_names_the_filter(run: Run, command: str) -> None:
    assert "There are no nodes that match the filter" in run(*command.split(), "-filter", 'Name == "zz"').out


def test_errors_explain_an_unknown_node_name_and_a_job_without_parameters(run: Run, tmp_path: Path) -> None:
    assert "Name            = n1" in run("node", "status", "n1").out
    assert run("node", "status", "zz").err == 'No node has the ID or name "zz": see `orch node status`\n'
    assert run("node", "status", "n1", program="nomad").code == 1, "as nomad, the command takes only IDs"
    run("job", "run", "-detach", job_file(tmp_path, "plain", "exec sleep 300"))
    assert run("job", "dispatch", "plain").err.startswith('Job "plain" has no `parameterized` block')
    run("job", "stop", "-purge", "-detach", "plain")


def test_completion_offers_names_of_allocations(run: Run, tmp_path: Path) -> None:
    assert run("job", "run", job_file(tmp_path, "named", "exec sleep 300", count=2)).code == 0
    assert complete("orch alloc logs nam") == ["named.g[0]", "named.g[1]"]
    run("job", "stop", "-purge", "-detach", "named")


@pytest.mark.skipif(which("fish") is None, reason="needs the shell fish")
def test_fish_completes_files_only_when_the_cluster_has_no_candidates(tmp_path: Path) -> None:
    """Otherwise fish would mix file names with job names."""
    (tmp_path / "orch").write_text("#!/bin/sh\ncase $COMP_LINE in *stop*) echo web;; *) echo;; esac\n")
    (tmp_path / "orch").chmod(0o755)
    (tmp_path / "web.hcl").touch()
    offered = [
        subprocess.run(
            ["fish", "-N", "-c", f"{SCRIPTS['fish'].format(program='orch')}\ncomplete -C 'orch job {command} w'"],
            cwd=tmp_path,
            env={**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"},
            capture_output=True,
            text=True,
            check=True,
        ).stdout.split()
        for command in ("stop", "run")
    ]
    assert offered == [["web"], ["web.hcl"]]


def test_top_shows_raft_writes_per_second(run: Run) -> None:
    assert re.search(r"\n\n\d+\.\d Raft writes per second\n", run("top", "-n=2", "-interval=0.1").out)


@pytest.mark.timeout(60)
def test_exec_on_a_terminal_allocates_a_tty_and_exits_on_escape_or_hangup(run: Run, tmp_path: Path) -> None:
    run("job", "run", job_file(tmp_path, "shell", "exec sleep 300"))
    ours, theirs = pty.openpty()
    program = "import sys; from orch.cli.main import main; sys.exit(main(tuple(sys.argv[1:])))"
    words = [sys.executable, "-c", program, "alloc", "exec", "-job", "shell", "/bin/sh"]
    with subprocess.Popen(words, stdin=theirs, stdout=theirs, stderr=theirs) as shell:
        os.close(theirs)
        os.write(ours, b"test -t 0 && echo $((6 * 7))\n")
        seen = b""
        while b"42" not in seen:
            seen += os.read(ours, 4096)
        os.write(ours, b"~.")
        assert shell.wait(20) == 0
    os.close(ours)
    ours, theirs = pty.openpty()
    with subprocess.Popen([*words, "-c", "echo $((6 * 7)); exec sleep 300"], stdin=theirs, stdout=theirs) as left:
        os.close(theirs)
        assert b"42" in os.read(ours, 4096)
        os.close(ours)  # no SIGHUP is sent: this is not the program's controlling terminal
        left.wait(20)
    run("job", "stop", "-purge", "-detach", "shell")


def test_the_short_run_streams_the_logs_of_a_job_file(run: Run, tmp_path: Path) -> None:
    ran = run("run", "-logs", job_file(tmp_path, "short-run", "echo bye", type="batch"))
    assert "g[0] main | bye" in ran.out


def test_run_with_wait_returns_the_exit_code_of_the_task(run: Run, tmp_path: Path) -> None:
    ran = run("job", "run", "-logs", job_file(tmp_path, "ends", "echo bye; exit 5", type="batch"))
    assert ran.code == 5
    assert "g[0] main | bye" in ran.out


def test_following_the_logs_keeps_the_two_streams_apart_until_the_task_exits(run: Run, tmp_path: Path) -> None:
    script = "echo 1; echo 2; echo oops >&2"
    assert run("job", "run", "-wait", job_file(tmp_path, "both", script, type="batch")).code == 0
    assert run("alloc", "logs", "-f", "-job", "both") == (0, "1\n2\n", "oops\n")
    assert run("alloc", "logs", "-f", "-stdout", "-tail", "-n", "1", "-job", "both") == (0, "2\n", "")
    ran = run("alloc", "logs", "-f", "-task", "missing", "-job", "both")
    assert ran.code == 1 and ran.err.startswith("Error: cannot read the logs: ")


def test_job_logs_print_one_attempt_after_the_other(run: Run, tmp_path: Path) -> None:
    for script in ("seq 3000", "printf last"):
        assert run("job", "run", "-wait", job_file(tmp_path, "twice", script, type="batch")).code == 0
    first = [f"g[0] main (version 0, attempt 1) | {number}" for number in range(1, 3001)]
    assert run("job", "logs", "twice").out.splitlines() == [*first, "g[0] main (version 1, attempt 1) | last"]
    assert run("job", "logs", "-f", "twice") == run("job", "logs", "twice")


def test_a_placement_failure_is_explained_and_exits_with_code_2(run: Run, tmp_path: Path) -> None:
    path = Path(job_file(tmp_path, "big", "true", type="batch"))
    path.write_text(path.read_text().replace("memory = 16", "memory = 90000000"))
    ran = run("job", "run", str(path))
    assert ran.code == 2
    assert '* Resource "memory" is short on 1 node' in ran.out
    plan = run("job", "plan", "-explain", str(path))
    assert plan.code in (0, 1)
    assert "Group 'g': 0 of 1 new allocations can be placed" in plan.out
    assert re.search(r"- ask for \d+ instead of 90000000 MiB memory: then all can be placed", plan.out)
    (shown,) = re.findall(r"and suggestions: orch (.+)", ran.out)
    assert "instead of 90000000 MiB memory" in run(*shown.split()).out
    assert "  g: 0 of 1 placed\n" in run("eval", "explain", "big").out
    assert run("job", "stop", "-purge", "-detach", "big").code == 0


def test_the_overview_names_failures(run: Run, tmp_path: Path) -> None:
    run("job", "run", "-wait", job_file(tmp_path, "broken", "exit 9", type="batch"))
    assert "exited with code 9" in run("overview").out


def test_a_debug_bundle_holds_events_but_no_job_files(run: Run, tmp_path: Path) -> None:
    ran = run("job", "run", job_file(tmp_path, "reported", "PASSPHRASE=hidden exec sleep 300"))
    assert ran.code == 0, ran
    bundle = tmp_path / "bundle.tar.gz"
    ran = run("operator", "debug", "-output", str(bundle), "-event-topic", "Job:reported,Allocation")
    assert ran.code == 0, ran
    with tarfile.open(bundle) as opened:
        strings = {Path(one.name).name: _text_of(opened, one) for one in opened.getmembers()}
    events = json.loads(strings["events.json"])
    assert {event["Topic"] for event in events} == {"Job", "Allocation"}, "the events that the server still knows"
    assert {event["Payload"]["Job"]["ID"] for event in events if event["Topic"] == "Job"} == {"reported"}
    assert not [name for name, text in strings.items() if "hidden" in text]


def _text_of(bundle: tarfile.TarFile, member: tarfile.TarInfo) -> str:
    file = bundle.extractfile(member)
    return file.read().decode() if file else ""
