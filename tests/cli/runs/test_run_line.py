"""Which words of `orch run` are orch's, and whether its argument is a job file."""

import json
import shlex
from types import SimpleNamespace

import pytest

from orch.cli.command import Call
from orch.sdk.runs import start_script

JOB = (
    'job "j" {\n  group "g" {\n    task "t" {\n      driver = "raw_exec"\n      config { command = "true" }\n}\n}\n}\n'
)
FILES = {
    "job.sh": "echo hi\n",
    "train": "#!/bin/sh\n",
    "job.txt": JOB,
    "web.hcl": JOB,
    "hcl.sh": JOB,
    "self": f"#!/usr/bin/env -S orch run\n{JOB}",
    "my job": JOB,
    "my script.py": "",
    "marked": "\ufeff#!/bin/sh\n",
    "elf": "\x7fELF",
    "binary": "",
    "venv/pyvenv.cfg": "",
    "venv/bin/tool": "#!/bin/sh\n",
    ".git/hook": "#!/bin/sh\n",
    "a=b": "#!/bin/sh\n",
}


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text, "utf-8")
    (tmp_path / "link").symlink_to("train")
    for name in ("self", "binary"):
        (tmp_path / name).chmod(0o755)
    (tmp_path / "pytest").mkdir()


@pytest.fixture
def read(run, monkeypatch):
    """Runs a line up to the submission. Returns what would be submitted: a program, or the words of `job run`."""
    seen = SimpleNamespace()

    def start_with_streams(call, start, settings, terminal):
        seen.words, seen.is_script, seen.token = shlex.join(call.args), start.func is start_script, call.text("token")
        seen.settings = {name: value for name, value in settings.items() if name != "cluster"}
        raise KeyboardInterrupt

    def read_job(call, where):
        seen.job_file, seen.given = where, call.parsed.given
        raise KeyboardInterrupt

    def read(line):
        assert run("run", *shlex.split(line)) == (130, "", "")
        return seen

    monkeypatch.setattr(Call, "send", lambda *_: None)
    monkeypatch.setattr("orch.cli.runs.run_streams.start_with_streams", start_with_streams)
    monkeypatch.setattr("orch.cli.commands.job.run.read_job", read_job)
    return read


@pytest.mark.parametrize(
    "line",
    [
        "t.py --gpus 2 --token X",
        "t.py --region eu --address a --wait --image cat.png --env A=1",
        "t.py -h -help --help",
        "t.py -- -gpus 1",
        "t.py -n 3 -u -e -d -o x -m y",
        "t.py -verbose -var x",
        "T.PY",
        "'my script.py'",
    ],
)
def test_all_after_a_script_is_the_scripts(read, line):
    seen = read(line)
    assert (seen.words, seen.is_script, seen.settings, seen.token) == (line, True, {}, "")


@pytest.mark.parametrize(
    "line",
    [
        "pytest",
        "python3.12",
        "ls -l -h",
        "head -n 3",
        "python -c pass t.py",
        "python 'my script.py'",
        "wc t.py xgpus gpus",
        "venv/bin/tool",
        ".git/hook",
        "link",
        "/opt/tool",
        "'a b' c",
        "absent",
        "bin/absent a",
    ],
)
def test_a_command_runs_as_it_is(read, line):
    seen = read(line)
    assert (seen.words, seen.is_script, seen.settings) == (line, False, {})


@pytest.mark.parametrize("program", ["find . -name x", "t.py -gpus 1", "web.hcl", "job.txt", "bin/absent", "-"])
def test_after_two_dashes_everything_is_a_program(read, program):
    assert read(f"-- {program}").words == program


@pytest.mark.parametrize("separator", ["", "--"])
@pytest.mark.parametrize(
    ("flags", "program", "settings"),
    [
        ("-gpus 1", "python t.py --env Pong --gpus 2 -h", {"gpus": 1, "name": "t"}),
        ("-output out.json", "torchrun t.py -- x", {"outputs": ("out.json",), "name": "t"}),
        ("", "python3.12 -u tools/t.py config.py", {"name": "t"}),
        ("", "python -m lab.fit config.py", {"name": "lab.fit"}),
        ("", "/usr/bin/python3 t.py", {"name": "t"}),
        ("", "bash job.sh", {"name": "job"}),
        ("-name mine", "python t.py", {"name": "mine"}),
        ("-include data", "./train --help", {"include": ("data", "./train")}),
        *(("", name, {"include": (name,)}) for name in ("job.sh", "hcl.sh", "marked", "elf", "binary", "a=b")),
    ],
)
def test_a_command_decides_the_name_and_the_upload(read, flags, separator, program, settings):
    seen = read(f"{flags} {separator} {program}")
    assert (seen.words, seen.settings) == (program, settings)


@pytest.mark.parametrize(
    ("line", "starter"),
    [
        ("'python t.py'", "sh -c"),
        ("'cat a.json'", "sh -c"),
        ("'curl http://a/b'", "sh -c"),
        ("'./train a.py'", "sh -c"),
        ("CONFIG=a.json python t.py", "env"),
        ("URL=http://a/b tool", "env"),
    ],
)
def test_a_shells_syntax_works(read, line, starter):
    assert read(line).words == f"{starter} {line}"


@pytest.mark.parametrize("name", ["a.hcl", "a.nomad", "a.json", "-", "http://127.0.0.1:9/job", "absent job.hcl"])
def test_the_name_makes_a_job_file_and_flags_may_follow_it(read, name):
    seen = read(f"-var a=b.py {shlex.quote(name)} -detach")
    assert (seen.job_file, seen.given) == (name, {"var", "detach"})


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("--time 1h t.py", "did you mean -time-limit?"),
        ("job.txt", "job.txt is not executable. Name its interpreter first"),
        ("job.txt -detach", "use `orch job run job.txt`"),
        ("'my job'", "use `orch job run 'my job'`"),
        ("/dev/null", "use `orch job run /dev/null`"),
        ("./self", "would submit the file again"),
        ("-var a=b job.txt", "needs `orch job run`"),
        ("web.hlc", "there is no file web.hlc; put -- before"),
        ("jobs/absent", "there is no file jobs/absent"),
        ("web.hcl a", "Pass one job file"),
        ("-gpus 1 -", "-gpus applies only to programs"),
        ("-output web.hcl", "`orch job run -output FILE`"),
        ("web.hcl -output", "`orch job run -output FILE`"),
        ("-output -var a=b web.hcl", "`orch job run -output FILE`"),
        ("-command tool", "unknown flag -command"),
        ("-output-path out t.py", "unknown flag -output-path"),
    ],
)
def test_errors(run, line, error):
    ran = run("run", *shlex.split(line))
    assert ran.code == 125 and error in ran.err


def test_a_program_of_the_path_may_look_like_a_file(read, tmp_path, monkeypatch):
    (tmp_path / "venv/bin/mkfs.ext").touch(0o755)
    monkeypatch.setenv("PATH", str(tmp_path / "venv/bin"))
    assert read("mkfs.ext").words == "mkfs.ext"


def test_under_the_name_nomad_run_is_job_run(run):
    assert json.loads(run("run", "-output", "job.txt", program="nomad").out)["Job"]["ID"] == "j"
    assert "Python" not in run("-h", program="nomad").out + run("run", "-h", program="nomad").out
