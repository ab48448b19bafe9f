"""`orch run` and `orch shell` with a program: what the user sees, gets back, and is told to do next."""

import io
import re
import sys
from pathlib import Path
from types import SimpleNamespace

from orch.cli.commands import script_run
from orch.sdk.jobs.handle import JobHandle
from tests.cli.commands.members import SMALL, fields, rows
from tests.support.cases import cases
from tests.support.cli import use_terminal
from tests.support.projects import write
from tests.support.wait import wait_until


def only_job(member):
    (job,) = member.cluster.jobs()
    return job


def test_a_run_streams_its_output_and_brings_back_and_publishes_its_files(member):
    script = "echo out; echo err >&2; mkdir model; echo w > model/w; echo r > result; touch stray"
    ran = member(f"run {SMALL} -output result -publish weights:model sh -c '{script}'")
    job = only_job(member)
    assert ran.out == "out\n" and ran.err.startswith(f"Running as job {job.id}\nerr\n")
    assert Path("result").read_text() == "r\n" and not Path("stray").exists()
    assert "Published weights@1 (2 B)" in ran.err and "-resume" not in ran.err
    assert "outputs -new " in ran.err.splitlines()[-1] and "names them: stray" in ran.err
    shown = fields(member(f"job status {job.id}").out)
    assert shown["Published"] == "weights@1 (2 B); versions never expire"
    assert re.fullmatch(r"\w+ queued, \w+ restoring, \w+ running, 0s lost", shown["Time"])


def test_a_failed_run_has_its_exit_code_a_hint_and_a_way_to_resume(member):
    script = 'mkdir -p state; echo 7 > state/step; echo "No module named absent" >&2; exit 3'
    ran = member(f"run {SMALL} -checkpoint state sh -c '{script}'", code=3)
    job = only_job(member)
    assert "put `-pip PACKAGE` before the program" in ran.err
    assert f"put `-resume {job.id}` after" in ran.err
    assert member(f"run {SMALL} -checkpoint state -resume {job.id[:-2]} cat state/step").out == "7\n"

    (generation,) = rows(member(f"job generations {job.id}").out)
    assert (generation["Size"], generation["Default"]) == ("2 B", "yes")
    assert "failed after it had changed state/step" in generation["Suspect"]
    assert member(f"job outputs -checkpoint -list {job.id}").out.split() == ["2", "state/step"]
    member(f"job outputs -checkpoint -generation {generation['ID']} -o saved {job.id}")
    assert Path("saved/state/step").read_text() == "7\n"
    for flags in ("-checkpoint", "-checkpoint -list", "-edits", "-new"):
        assert "ffffffff" in member(f"job outputs {flags} -generation ffffffff {job.id}", code=1).err


def test_an_interrupt_stops_the_run(member, monkeypatch):
    def interrupt(job, *_, **__):
        wait_until(lambda: any(alloc["ClientStatus"] == "running" for alloc in job.allocations()))
        wait_until(lambda: "started" in job.logs())
        raise KeyboardInterrupt

    monkeypatch.setattr(JobHandle, "wait", interrupt)
    ran = member(f"run {SMALL} sh -c 'touch partial; echo started; exec sleep 300'", code=130)
    assert member.stopped() == {only_job(member).id} and "Stopped job" in ran.err
    assert " outputs " in ran.err.splitlines()[-1]


def test_a_run_with_a_gpu_names_what_it_has_got(member, gpus, monkeypatch):
    placed = r"Running as job \S+ on n1 with 1 GPU \(.+\), 1 CPU and 64 MiB of memory\n"
    assert re.match(placed, member(f"run {SMALL} -gpus 1 true").err)
    use_terminal(monkeypatch)
    shown = member(f"run {SMALL} -gpus 1 true").err
    assert shown.startswith("Queued as job ") and re.match(placed, shown.rpartition("\r\x1b[K")[2])


def test_a_detached_run_warns_only_if_it_cannot_fit(member, gpus):
    ran = member(f"run {SMALL} -detach -gpus 64 true")
    assert ran.out == f"{only_job(member).id}\n"
    assert "cannot fit the cluster: it needs 64 GPUs; the largest node has 2" in ran.err
    follower = member(f"run {SMALL} -detach -after {ran.out[:-3]} true")
    assert "cannot fit" not in follower.err
    assert member.cluster.job(follower.out.strip()).describe()["Orch"]["After"] == [ran.out.strip()]


def test_a_pipe_learns_once_why_a_run_waits_until_the_run_is_stopped(member, monkeypatch):
    progress, polls = JobHandle._state, []

    def stop_at_the_third_poll(job, *arguments):
        polls.extend(member.client.get("/v1/queue").data)
        if [row["Reason"] for row in polls].count("infeasible") == 3:
            job.stop()
        return progress(job, *arguments)

    monkeypatch.setattr(JobHandle, "_state", stop_at_the_third_poll)
    shown = member(f"run {SMALL} -gpus 64 true", code=125).err
    assert shown.count("it needs 64 GPUs") == 1 and "Running as job" not in shown


def test_an_array_has_the_highest_exit_code_and_can_be_retried(member, monkeypatch):
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(b"0\n5\n2\n")))
    script = (
        'mkdir -p out; touch out/$ORCH_ARRAY_INDEX; echo "No module named m$ORCH_ARRAY_LINE" >&2; exit $ORCH_ARRAY_LINE'
    )
    ran = member(f"run {SMALL} -each - -max-parallel 1 -output out sh -c '{script}'", code=5)
    job = only_job(member)
    assert Path("out/0").exists() and "The run has no module m2" in ran.err
    assert f"`orch job retry {job.id}`" in ran.err and "-new" not in ran.err
    for command in ("logs", "job logs"):
        assert "No module named m5" in member(f"{command} -stderr -item 1 {job.id}").out
    assert member(f"job outputs -list -item-directories {job.id}").out.split()[1] == "item-0/out/0"
    member(f"job outputs -item-directories {job.id}")
    assert Path("item-0/out/0").exists()

    assert "memory" in member(f"job retry -memory much {job.id}", code=1).err
    assert "Retrying" in member(f"job retry -memory 99MiB {job.id}").out
    assert job.describe()["TaskGroups"][0]["Tasks"][0]["Resources"]["MemoryMB"] == 99


def test_an_array_without_a_failure_publishes_and_names_its_other_files(member):
    ran = member(f"run {SMALL} -array 0-0 -publish parts:out sh -c 'mkdir -p out; echo > out/a; touch stray'")
    assert "stray" in ran.err and "out/a" not in ran.err
    assert "Published parts@1" in ran.err and "job retry" not in ran.err


@cases(
    ("line", "error"),
    a_flag_of_job_files=("-check-index 1 t.py", "-check-index applies only to job files"),
    a_flag_of_runs=("-gpus 1 web.hcl", "-gpus applies only to programs, and web.hcl is a job file"),
    a_late_flag=("t.py -gpus 1", "orch run -gpus 1 t.py"),
    a_module=("-m lab.fit", "write `python -m MODULE`"),
    an_unknown_earlier_run=("-after absent true", "cannot wait for job 'absent'"),
)
def test_a_wrong_line_starts_nothing(member, line, error):
    write(Path.cwd(), {"t.py": ""})
    assert error in member(f"run {line}", code=125).err
    assert not member.cluster.jobs()


def test_a_script_gets_the_words_after_it_that_are_also_orchs(member):
    write(Path.cwd(), {"t.py": "import sys; print(*sys.argv[1:])"})
    words = "--gpus 2 --token X --region eu --detach -h -- -gpus 1"
    assert member(f"run {SMALL} t.py {words}").out == f"{words}\n"


def test_a_shell_has_the_exit_code_of_its_session_and_names_new_files(member, tmp_path, monkeypatch):
    (tmp_path / "keys").write_text("echo $((6 * 7)); touch made; exit 4\n")
    with (tmp_path / "keys").open() as keys:
        monkeypatch.setattr(sys, "stdin", keys)
        ran = member(f"shell -token {member.root.token} {SMALL} -meta own=1", code=4)
    job = only_job(member)
    assert "42" in ran.out and "The run wrote made" in ran.err
    member.await_end(job)
    assert job.describe()["Meta"] == {"own": "1"} and "Shell" in job.describe()["Orch"]["Run"]


def test_under_the_name_nomad_any_file_is_a_job_file(member):
    write(Path.cwd(), {"train.R": "print(1)"})
    assert "train.R:1" in member("run train.R", code=1, program="nomad").err
    member("run true", code=1, program="nomad")
    member("run -- true", code=1, program="nomad")
    assert not member.cluster.jobs()


def test_an_interrupt_says_how_to_resume_in_the_runs_region_and_to_find_later_files(member, monkeypatch):
    def interrupt(call, job, *_, **__):
        assert call.client.region == "global"
        raise KeyboardInterrupt

    def start_in_a_region(call, start, settings, terminal):
        job = member.queue("a")
        job.client.region = "global"
        return job, object()

    monkeypatch.setattr("orch.cli.runs.run_streams.start_with_streams", start_in_a_region)
    monkeypatch.setattr(script_run, "announce", interrupt)
    monkeypatch.setattr("orch.sdk.launch.settings.resuming.start_of", lambda *_: SimpleNamespace(checkpoint=True))
    monkeypatch.setattr(JobHandle, "_state", lambda _: ({"HasStarted": True, "IsFinished": False}, 1))
    shown = member("run true", code=130).err
    assert "put `-region global -resume a-" in shown and "Once the run has stopped" in shown
