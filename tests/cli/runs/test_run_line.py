"""Which words of `orch run` are orch's, and whether its argument is a job file."""

import shlex

import pytest

from orch.cli.commands.script_run import run
from orch.cli.failure import Failure
from orch.cli.runs import run_help
from orch.cli.runs.run_line import AFTER_SCRIPT, rewrite

JOB = '# a job\nvariable "x" {}\njob "j" {\n}\n'
FILES = {
    "job.sh": "echo hi\n",
    "submit.sh": f"#!/bin/sh\norch job run - <<END\n{JOB}END\n",
    "train": "#!/bin/sh\n",
    "job.txt": JOB,
    "hcl.sh": JOB,
    "self": f"#!/usr/bin/env -S orch run\n{JOB}",
    "my job": JOB,
    "my script.py": "",
    "json.sh": '{"Job": {}}',
    "submits": "#!/usr/bin/env -S nomad job run\n",
    "commented.sh": f"/* a\njob */\n// two\n{JOB}",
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
    (tmp_path / "wide.sh").write_text(JOB, "utf-16")
    (tmp_path / "link").symlink_to("train")
    for name in ("self", "binary"):
        (tmp_path / name).chmod(0o755)
    (tmp_path / "pytest").mkdir()


def read(line, **options):
    warnings = []
    return shlex.join(rewrite(shlex.split(line), warnings.append, **options)), warnings


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("-gpus 1 python t.py --env Pong --gpus 2 -h", "--gpus=1 --name=t -- python t.py --env Pong --gpus 2 -h"),
        ("-output out.json torchrun t.py -- x", "--output-path=out.json --name=t -- torchrun t.py -- x"),
        ("-output out nvidia-smi", "--output-path=out -- nvidia-smi"),
        ("pytest", "-- pytest"),
        ("python3.12", "-- python3.12"),
        ("./train --help", "--include=./train -- ./train --help"),
        ("job.sh", "--include=job.sh -- job.sh"),
        ("submit.sh a.hcl", "--include=submit.sh -- submit.sh a.hcl"),
        ("submit.sh", "--include=submit.sh -- submit.sh"),
        ("-- job.sh", "-- job.sh"),
        ("'python t.py'", "-- sh -c 'python t.py'"),
        ("-- 'python t.py --config a.json'", "-- sh -c 'python t.py --config a.json'"),
        ("-- '/opt/my app/start'", "-- '/opt/my app/start'"),
        ("CONFIG=a.json python t.py", "--name=t -- env CONFIG=a.json python t.py"),
        ("python3.12 -u tools/t.py config.py", "--name=t -- python3.12 -u tools/t.py config.py"),
        ("python -m lab.fit config.py", "--name=lab.fit -- python -m lab.fit config.py"),
        ("bash job.sh", "--name=job -- bash job.sh"),
        ("-name mine python t.py", "--name=mine -- python t.py"),
        ("python -c pass t.py", "-- python -c pass t.py"),
        ("wc t.py", "-- wc t.py"),
        ("-- python t.py", "-- python t.py"),
        ("marked", "--include=marked -- marked"),
        ("elf", "--include=elf -- elf"),
        ("binary", "--include=binary -- binary"),
        ("venv/bin/tool", "-- venv/bin/tool"),
        (".git/hook", "-- .git/hook"),
        ("link", "-- link"),
        ("job.txt a", "-- job.txt a"),
        ("a=b", "--include=a=b -- a=b"),
        ("/opt/tool", "-- /opt/tool"),
        ("'cat a.json'", "-- sh -c 'cat a.json'"),
        ("'curl http://a/b'", "-- sh -c 'curl http://a/b'"),
        ("URL=http://a/b tool", "-- env URL=http://a/b tool"),
        ("python 'my script.py'", "-- python 'my script.py'"),
        ("/usr/bin/python3 t.py", "--name=t -- /usr/bin/python3 t.py"),
        ("'./train a.py'", "-- sh -c './train a.py'"),
        ("'a b' c", "-- 'a b' c"),
        ("absent", "-- absent"),
        ("job.txt a -h", "-- job.txt a -h"),
        ("wc xgpus", "-- wc xgpus"),
        ("-- train", "-- train"),
        ("-- binary", "-- binary"),
        ("-- job.txt a", "-- job.txt a"),
        ("-- find . -name x", "-- find . -name x"),
    ],
)
def test_all_after_a_program_is_the_programs(line, expected):
    assert read(line) == (f"--command=true {expected}", [])


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("web.hcl -detach -var a=b.py", "--detach=true --var=a=b.py -- web.hcl"),
        ("-output web.hcl", "--output=true -- web.hcl"),
        ("-output -var a=b job.txt", "--output=true --var=a=b -- job.txt"),
        ("-output -detach job.txt", "--output=true --detach=true -- job.txt"),
        ("-json -", "--json=true -- -"),
        ("-json spec", "--json=true -- spec"),
        ("hcl.sh -detach", "--detach=true -- hcl.sh"),
        ("./self", "-- ./self"),
        ("'my job'", "-- 'my job'"),
        ("web.hlc", "-- web.hlc"),
        ("/dev/null", "-- /dev/null"),
        ("http://127.0.0.1:9/job", "-- http://127.0.0.1:9/job"),
        ("-- job.txt", "-- job.txt"),
        ("file://job a", "-- file://job a"),
        ("web.hcl a", "-- web.hcl a"),
        ("-- venv/pyvenv.cfg", "-- venv/pyvenv.cfg"),
        ("json.sh", "-- json.sh"),
        ("submits", "-- submits"),
        ("commented.sh", "-- commented.sh"),
        ("wide.sh", "-- wide.sh"),
        ("'absent job.hcl'", "-- 'absent job.hcl'"),
        ("jobs/absent", "-- jobs/absent"),
        ("./pytest", "-- ./pytest"),
        ("-", "-- -"),
        ("-- -", "-- -"),
        ("-- absent.hcl", "-- absent.hcl"),
        ("-- file://job", "-- file://job"),
        ("-- hcl.sh", "-- hcl.sh"),
        ("-- submits", "-- submits"),
    ],
)
def test_a_job_file_remains_a_job_file(line, expected):
    assert read(line) == (expected, [])


def test_under_the_name_nomad_a_command_needs_two_dashes():
    assert (read("web", is_nomad=True)[0], read("-- web", is_nomad=True)[0]) == ("-- web", "--command=true -- web")


@pytest.mark.parametrize(
    ("line", "expected", "warning"),
    [
        ("t.py --gpus 1 --nodes 1", "--gpus=1 -- t.py --nodes 1", "orch takes -gpus"),
        ("t.py a -env A=1 -detach -- -cpus 1", "--env=A=1 --detach=true -- t.py a -cpus 1", "takes -env, -detach"),
        ("t.py --namespace=a", "--namespace=a -- t.py", "orch takes -namespace"),
        ("t.py --env CartPole --env=Pong", "-- t.py --env CartPole --env=Pong", ""),
        ("t.py --verbose --json --var x", "-- t.py --verbose --json --var x", ""),
        ("t.py -output out -checkpoint=c", "-- t.py -output out -checkpoint=c", "script gets -output, -checkpoint"),
        ("t.py -- -output out", "-- t.py -output out", ""),
        ("-- t.py a", "-- t.py a", ""),
        ("t.py -detach a", "--detach=true -- t.py a", "orch takes -detach"),
        ("T.PY", "-- T.PY", ""),
        ("'my script.py'", "-- 'my script.py'", ""),
        ("python t.py -gpus 1", "--command=true --name=t -- python t.py -gpus 1", "program gets -gpus"),
        ("-command tool -gpus 1", "--command=true --command=true --gpus=1 -- tool", "orch takes -gpus"),
    ],
)
def test_flags_after_a_script(line, expected, warning):
    words, warnings = read(line)
    assert (words, len(warnings)) == (expected, bool(warning))
    assert warning in "".join(warnings)


def test_the_frozen_list_is_what_released_versions_take_and_both_helps_show_it():
    assert (
        " ".join(AFTER_SCRIPT)
        == "cpus detach env gpus image logs memory node-pool pip priority retries time-limit wait"
    )
    for text in (run_help.brief("orch"), run.run.__doc__):
        assert all(f"-{name}" in text.partition("comes first:")[2] for name in AFTER_SCRIPT)


@pytest.mark.parametrize(("line", "error"), [("--time 1h t.py", "-time-limit"), ("t.py --gpus", "needs a value")])
def test_errors(line, error):
    with pytest.raises(Failure, match=error):
        read(line)


def test_a_program_of_the_path_may_look_like_a_file(tmp_path, monkeypatch):
    (tmp_path / "venv/bin/mkfs.ext").touch(0o755)
    monkeypatch.setenv("PATH", str(tmp_path / "venv/bin"))
    assert read("mkfs.ext")[0] == "--command=true -- mkfs.ext"
