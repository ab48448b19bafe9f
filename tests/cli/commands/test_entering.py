"""`orch exec RUN` and `orch run -in RUN`, with a member's token, which may enter only isolated tasks."""

import json
import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from orch.cli import exec_session
from orch.common.rpc.transport import NoActor
from orch.model.errors import Timeout, Unavailable
from orch.model.runs.listing import ListedJob
from orch.sdk.jobs import run_tasks
from tests.support.marks import needs_isolation
from tests.support.projects import write
from tests.support.secured import shell_task
from tests.support.wait import wait_until

UNTIL_DONE = "until [ -e $NOMAD_SECRETS_DIR/done ]; do sleep 0.05; done"
SHOW = "import json, os, sys; print(json.dumps([os.getcwd(), sys.prefix, os.getuid(), dict(os.environ)]))"


@pytest.fixture(autouse=True)
def own_cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def start(member, script=UNTIL_DONE, **settings):
    return member.start(script, **{"name": "train", "memory": 200, **settings})


def finish(member, job):
    member(f"exec {job.id} sh -c '(sleep 0.2; touch $NOMAD_SECRETS_DIR/done) > /dev/null 2>&1 &'")
    job.wait("complete")


def outputs(member, job):
    return {line.split()[-1] for line in member(f"outputs -list {job.id}").out.splitlines()}


@needs_isolation
def test_a_command_has_the_environment_of_the_runs_program(member, gpus, monkeypatch):
    write(Path.cwd(), {"sub/show.py": SHOW})
    monkeypatch.setenv("KEY", "hunter2-secret")
    monkeypatch.chdir("sub")
    settings = {"root": "..", "gpus": 1, "secrets": ["KEY"], "env": {"DATA": "${HOME}/data"}}
    job = start(member, f"python show.py; {UNTIL_DONE}", **settings)
    entered = json.loads(member("exec train sh -c 'python show.py; true'").out)
    own = json.loads(wait_until(lambda: "".join(job.logs())))
    del own[3]["ORCH_EXCEPTION_FILE"]
    assert entered == own and entered[0].endswith("/code/sub")
    assert (entered[3]["KEY"], entered[3]["DATA"]) == ("hunter2-secret", entered[3]["HOME"] + "/data")
    assert (
        member("exec 'tr*' sh -c 'grep -rlF \"$KEY\" $NOMAD_TASK_DIR $NOMAD_SECRETS_DIR/.orch*; exit 7'", code=7).out
        == ""
    )
    assert "The command was killed" in member("exec train sh -c 'kill -9 $$'", code=137).err
    assert "absent: command not found" in member(f"exec {job.id[:-3]} absent", code=127).err
    assert member(f"exec {job.allocations()[0]['ID'][:8]} sh -c 'yes | head -1; ls'") == (0, "y\nshow.py\n", "")


def test_the_task_of_a_job_file_is_entered_as_in_nomad(member):
    job = member.submit("plain", shell_task("sleep 300"))
    job.wait("running")
    assert "`orch exec -job plain COMMAND`" in member("exec plain true", code=1).err
    assert "/code" not in member(f"exec -token {member.root.token} -job plain pwd").out
    assert "name the run without -job" in member("exec -rank 1 -job plain pwd", code=1).err


@needs_isolation
def test_each_reason_why_a_run_cannot_be_entered_has_its_error(member):
    ended, waiting, running = member.finish("exit 3", name="old"), member.queue("waiting"), start(member)
    wait_until(lambda: waiting.state()["IsWaiting"])
    for command, code in (("exec", 1), ("run -in", 125)):
        assert f"run {ended.id} has ended (failed)" in member(f"{command} old true", code).err
        assert f"run {waiting.id} has no task now (" in member(f"{command} waiting true", code).err
        assert 'has no run "absent"' in member(f"{command} absent true", code).err
        assert "has no run" in member.stranger()(f"{command} {running.id} true", code).err
        assert "may not read the runs" in member.lister()(f"{command} {running.id} true", code).err
    member("exec train true")
    assert "no running rank 2; choose with -rank from 0" in member("exec -rank 2 train true", code=1).err
    reader = member.colleague("reader", f'namespace "{member.namespace}" {{ policy = "read" }}')
    assert "alloc-exec" in reader("exec train true", code=1).err
    assert "alloc-exec" in reader("run -in train true", code=125).err


def test_a_disconnected_node_is_named():
    job = ListedJob(id="train", namespace="team", state="degraded", index=1)
    with pytest.raises(Unavailable, match="node n2 of run train is disconnected"):
        run_tasks._is_running(job, {"ClientStatus": "unknown", "NodeName": "n2"})


@pytest.mark.parametrize("error", [NoActor, Timeout])
@needs_isolation
def test_a_node_that_is_away_is_named_before_the_servers_notice(world, member, monkeypatch, error):
    async def deliver(sender, target, *rest, deliver=world.parts.peers.deliver):
        if target == "node-n1":
            raise error(f"the transport cannot reach {target}")
        return await deliver(sender, target, *rest)

    job = start(member).wait("running")
    node = job.allocations()[0]["NodeName"]
    with monkeypatch.context() as patch:
        patch.setattr(world.parts.peers, "deliver", deliver)
        for command, code in (("exec", 1), ("run -in", 125)):
            assert f"node {node} does not respond: see `orch node status`" in member(f"{command} train true", code).err
    member("run -in train true")


def test_a_name_means_the_users_own_run_that_has_not_ended(member):
    own = start(member)
    start(member.colleague("other"))
    member.finish("true", name="train")
    assert run_tasks.find_task(member.client, "train").job_id == own.id


@needs_isolation
def test_a_schedules_name_means_its_launch_or_a_run_of_that_name(member):
    member("run -cron @yearly -name train -memory 200MiB sleep 300")
    assert "`orch job periodic force train` launches one now" in member("exec train true", code=1).err
    job = start(member)
    assert member("exec train printenv NOMAD_JOB_ID").out == f"{job.id}\n"
    member("job periodic force train")
    assert member("run -in train printenv NOMAD_JOB_ID").out.startswith("train/periodic-")
    assert "`orch outputs 'train/*'`" in member("outputs train", code=1).err


def test_a_member_does_not_replace_a_colleagues_schedule_by_accident(member):
    line, other = "run -cron @yearly -name nightly true", member.colleague("other")
    member(line)
    assert f"belongs to {member.namespace}/member" in other(line, code=125).err
    member.colleague("member")(line)  # the same member with a new token
    other("cancel -yes nightly")
    other(line)


@needs_isolation
def test_changes_are_sent_and_only_what_the_run_wrote_is_its_output(member):
    write(Path.cwd(), {"t.py": "print(1)", "old": "", "notes": "a", "lib.py": "", "conf": "1"})
    job = start(member)
    assert member("run -in train t.py").out == "1\n"
    member("exec train sh -c 'echo edited > notes'")
    script = "import os; print(2, *sorted(os.listdir())); open('model', 'w'); open('conf', 'a').write('3'); exit(5)"
    write(Path.cwd(), {"t.py": script, "notes": "b", "new/file": "", "conf": "2", ".env": "A=1"})
    Path("old").unlink()
    ran = member("run -in train python t.py", code=5)
    assert ran.out == "2 conf lib.py new notes t.py\n" and "(untracked credential files): .env" in ran.err
    assert "Sent conf, new/file, notes, t.py\nDeleted old\n" in ran.err
    kept = ran.err.partition("notes was changed in the run. That version is kept there as ")[2].split("\n")[0]
    assert member(f"run -in {job.id} cat {kept}") == (0, "edited\n", "")
    finish(member, job)
    assert outputs(member, job) == {"model", "conf", "parent/replaced/1/notes"}
    ran = member(f"outputs {job.id}")
    assert Path("conf").read_text() == "23" and "old" not in ran.err and not Path(".orch-kept").exists()


@needs_isolation
def test_a_sent_file_in_a_declared_output_is_not_the_runs(member):
    write(Path.cwd(), {"out/first": "1", "out/gone": ""})
    job = start(member, outputs=["out"])
    write(Path.cwd(), {"out/first": "2", "out/second": "2"})
    Path("out/gone").unlink()
    member("run -in train touch out/result")
    finish(member, job)
    write(Path.cwd(), {"out/first": "3", "out/second": "3", "out/gone": "back"})
    member(f"outputs {job.id}")
    assert {path.name: path.read_text() for path in Path("out").iterdir()} == {
        "first": "3", "second": "3", "gone": "back", "result": "",
    }  # fmt: skip


@needs_isolation
def test_the_rules_of_the_upload_hold(member):
    files = {".gitignore": "data\nbig\n", "data/a": "1", "big/a": "1", "private/a": "1", "state/a": "1", "vars": "A=1"}
    write(Path.cwd(), {**files, ".netrc": "1", "later": "1"})
    start(member, include=["data", ".netrc"], exclude=["private"], checkpoint="state", env_file="vars")
    write(Path.cwd(), dict.fromkeys(("data/a", "data/b", "private/b", "state/b", ".netrc", "vars"), "B=2"))
    write(Path.cwd(), {".gitignore": "data\nbig\nlater\n"})
    listing = "sh -c 'grep -rl B=2 . | sort; ls later'"
    assert member(f"run -in train {listing}").out.split() == ["./data/a", "./data/b", "later"]
    assert member("run -in train -include big -include .netrc cat big/a .netrc").out == "1B=2"
    write(Path.cwd(), {"big/a": "3", "data/a": "3"})
    assert member("run -in train -exclude data cat big/a data/a").out == "3B=2"
    assert "nothing that can be uploaded" in member("run -in train -include absent true", code=125).err


@needs_isolation
def test_the_command_starts_in_the_users_subdirectory_and_another_directory_is_rejected(member, tmp_path, monkeypatch):
    write(Path.cwd(), {"top": "1", "sub/t.py": "print(open('../top').read())"})
    start(member)
    monkeypatch.chdir("sub")
    assert member("run -in train t.py").out == "1\n"
    write(tmp_path / "clone", {"top": "2"})
    monkeypatch.chdir(tmp_path / "clone")
    assert "uploaded from another directory" in member("run -in train ls", code=125).err
    assert member("run -in train -root . 'ls; cat top'").out == "top\n2"


@pytest.mark.parametrize("flags", ["-gpus 1", "-detach", "-env A=1", "-output out", "-pip x -image y"])
def test_flags_of_a_new_run_are_rejected(run, flags):
    ran = run("run", "-in", "train", *flags.split(), "true")
    assert ran.code == 125 and flags.split()[0] in ran.err and "cannot apply" in ran.err


def test_rank_and_in_need_each_other_and_a_program(run):
    assert "-in names" in run("run", "-rank", "1", "true").err
    assert "-in applies only to programs" in run("run", "-in", "train", "job.hcl").err


@needs_isolation
def test_an_array_takes_no_files(member):
    start(member, array=range(2))
    assert "shares its working directory" in member("run -in train true", code=125).err


@needs_isolation
def test_breakpoint_works_on_a_terminal(member, types, monkeypatch):
    write(Path.cwd(), {"t.py": "import sys\nanswer = 6 * 7\nbreakpoint()\nsys.exit(3 + sys.stdout.isatty())"})
    start(member)
    types("p answer + 1\nc")
    monkeypatch.setattr(exec_session, "raw_terminal", lambda _: exec_session.nullcontext())  # which drops typed input
    monkeypatch.setattr("orch.cli.runs.run_in.has_terminal", lambda: True)
    monkeypatch.setattr("orch.cli.runs.run_in.is_terminal", lambda _: True)
    assert "43" in member("run -in train t.py", code=4).out


@needs_isolation
def test_a_stop_lets_the_command_save(member):
    save = "def save(*_): open('saved', 'w').close(); sys.exit()"
    write(Path.cwd(), {"t.py": f"import signal, sys\n{save}\nsignal.signal(15, save); print(1); signal.pause()"})
    job = start(member)
    member("exec train true")
    words = [sys.executable, "-c", "from orch.cli.main import run; run()", *shlex.split("run -in train t.py")]
    with subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, env=os.environ) as client:
        assert client.stdout.readline() == b"1\n"
        member.stop(job)
    wait_until(lambda: job.state()["IsFinished"])
    assert outputs(member, job) == {"saved"}


@needs_isolation
def test_a_later_command_imports_neither_the_store_nor_the_submission(member):
    start(member)
    member("run -in train true")
    code = "import sys; from orch.cli.main import main; assert main(sys.argv[1:]) == 0; print(*sys.modules)"
    words = [sys.executable, "-c", code, "run", "-in", "train", "true"]
    modules = subprocess.check_output(words, stdin=subprocess.DEVNULL, text=True).split()
    slow = {"orch.common.run_data.remote", "orch.sdk.runs", "orch.sdk.jobs.handle", "orch.task.plan", "pydantic"}
    assert "orch.cli.runs.run_in" in modules and not slow.intersection(modules)


@needs_isolation
def test_a_held_run_takes_a_fix_and_stores_what_the_command_writes(member):
    write(Path.cwd(), {"t.py": "open('first', 'w'); 1 / 0"})
    member("run -name train -cpus 0.01 -memory 200MiB -keep-on-failure 10m t.py", code=1)
    (job,) = member.cluster.jobs()
    write(Path.cwd(), {"t.py": "import os; open('second', 'w'); print(os.path.exists('first'))"})
    assert member("run -in train t.py").out == "True\n"
    member.stop(job)
    wait_until(lambda: outputs(member, job) == {"first", "second"})
