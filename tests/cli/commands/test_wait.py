"""What a script or a CI job learns of a run's end: `orch wait`, exit codes, `-json`, and SIGTERM."""

import json
import shlex
import signal
from pathlib import Path

import pytest

from orch.cli.commands import script_run
from tests.cli.commands.members import SMALL
from tests.support.cases import cases
from tests.support.projects import write


def detached(member, words):
    return member(f"run {SMALL} -detach {words}").out.strip()


@cases(
    "words, code, end",
    a_success=("true", 0, "succeeded"),
    a_failure=("sh -c 'exit 3'", 3, "failed (exited with code 3)"),
    a_time_limit=("-time-limit 1s sleep 600", 124, "failed (reached its time limit)"),
    a_signal=("sh -c 'kill -SEGV $$'", 139, "failed (was killed by signal 11)"),
    a_signal_in_a_gang=("-nodes 1 sh -c 'kill -SEGV $$'", 139, "failed (was killed by signal 11)"),
    the_code_of_a_signal=("sh -c 'exit 139'", 139, "failed (exited with code 139)"),
    a_missing_program=("no-such-program", 127, "failed (no-such-program: command not found"),
    the_code_of_a_missing_program=("sh -c 'exit 127'", 127, "failed (exited with code 127)"),
    a_missing_output=("-output absent true", 1, "failed ("),
    an_array=("-array 1-3 -max-parallel 1 sh -c 'exit $((ORCH_ARRAY_INDEX % 3 * 4))'", 8, "failed ("),
)
def test_wait_exits_as_the_run_does(member, words, code, end):
    member(f"run {SMALL} {words}", code=code)
    (job,) = member.cluster.jobs()
    assert member(f"wait {job.id}", code=code).err.startswith(f"{job.id}: {end}")
    assert json.loads(member(f"status -json {job.id}").out)["ExitCode"] == code


def test_the_first_run_without_success_gives_the_code(member):
    ids = [detached(member, f"-name sweep-{code} sh -c 'exit {code}'") for code in (0, 5, 7)]
    lines = member("wait 'sweep-*'", code=5).err.splitlines()
    assert [line.partition(":")[0] for line in lines] == ids
    member("wait sweep-0 sweep-7 sweep-5", code=7)
    member("wait", code=7)
    assert member("logs -f sweep-5").err.endswith(f"{ids[1]}: failed (exited with code 5)\n")


def test_a_timeout_leaves_the_run_going_and_a_stop_is_no_failure_of_the_program(member):
    job_id = detached(member, "-gpus 64 true")
    assert "Timed out, and the run continues" in member(shlex.join(["wait", "-timeout", "10ms", job_id]), code=125).err
    assert member.cluster.job(job_id).state()["State"] == "cannot fit"
    member(f"cancel {job_id}")
    assert member(f"wait {job_id}", code=125).err == f"{job_id}: stopped\n"


@pytest.mark.parametrize(
    "line",
    ["wait absent", "wait 'absent-*'", "wait -timeout soon", "wait -bad", "run -bad true", "run -memory lots true"],
)
def test_a_failure_of_orch_has_a_code_of_its_own(member, line):
    member(line, code=125)


def test_a_job_file_keeps_the_codes_of_job_run(member):
    member("run absent.hcl", code=1)


def test_four_commands_print_one_record(member):
    write(Path(), {"corpus/a": "1"})
    member("data put corpus corpus")
    words = "-input corpus:in -output out -publish model:out sh -c 'echo hello; mkdir out; cp in/a out'"
    ran = member(" ".join(["run", "-json", SMALL, words]))
    record = json.loads(ran.out)
    assert "hello\n" in ran.err
    assert (record["State"], record["ExitCode"], record["Cause"]) == ("succeeded", 0, "")
    assert (record["Inputs"], record["Outputs"], record["Published"]) == (["corpus@1"], ["out"], ["model@1"])
    assert record["SubmitTime"] <= record["StartTime"] < record["EndTime"]
    assert json.loads(member("ls -json").out) == [record]
    for command in ("wait", "status"):
        assert json.loads(member(f"{command} -json {record['ID']}").out) == record


def test_sigterm_stops_an_attached_run(member, monkeypatch):
    before = signal.getsignal(signal.SIGTERM)
    monkeypatch.setattr(script_run, "announce", lambda *_, **__: signal.raise_signal(signal.SIGTERM))
    member(f"run {SMALL} -gpus 64 true", code=143)
    (job,) = member.cluster.jobs()
    assert (job.state()["State"], signal.getsignal(signal.SIGTERM)) == ("stopped", before)
