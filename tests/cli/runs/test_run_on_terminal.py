"""What a person sees who types `orch run` into a terminal. Each test has a shell of its own on one cluster."""

import re
import shlex
from dataclasses import replace

import pytest

from tests.support.manual.shell import cluster_shell
from tests.support.marks import needs_isolation
from tests.support.terminal import PROMPT, Terminal

pytestmark = [pytest.mark.slow, needs_isolation]


@pytest.fixture(scope="module")
def shell(tmp_path_factory):
    with cluster_shell(tmp_path_factory.mktemp("terminal")) as shell:
        yield shell


@pytest.fixture
def terminal(shell, tmp_path):
    (tmp_path / "project").mkdir()
    terminal = Terminal(replace(shell, directory=tmp_path / "project"))
    terminal.write("train.py", "import sys; print('argv', sys.argv[1:])")
    yield terminal
    terminal.close()


@pytest.mark.parametrize(
    ("line", "seen"),
    [
        ("job.sh", "hi"),
        ("python train.py --env CartPole", "argv ['--env', 'CartPole']"),
        ("./launcher train.py --nproc 1", "argv ['--nproc', '1']"),
        ('-- "python train.py"', "argv []"),
        ("train.py --verbose --json", "argv ['--verbose', '--json']"),
        ("-time-limit 2d -env HOME_TOWN -env-file vars -exclude vars printenv HOME_TOWN A", "Ulm\nb c"),
    ],
)
def test_a_program_is_queued_and_then_runs(terminal, line, seen):
    terminal.write("job.sh", "echo hi")
    terminal.write("launcher", '#!/bin/sh\nexec python "$@"')
    terminal.write("vars", "A='b c'\n")
    running, output = terminal.type(f"HOME_TOWN=Ulm orch run {line}").split("\n", 1)
    assert (running.startswith("Running as job "), output) == (True, f"{seen}\n")
    assert f"Queued as job {running.split()[-1]}" in terminal.drawn


def test_a_launcher_is_found_in_the_runs_path(terminal):
    terminal.write("bin/torchrun", '#!/bin/sh\nexec python "$@"')
    terminal.type("chmod +x bin/torchrun")
    assert terminal.type('orch run -env "PATH=bin:$PATH" torchrun train.py').endswith("\nargv []\n")


def test_a_run_that_waits_says_why_until_it_runs(terminal):
    first = terminal.type("orch run -detach sleep 600").strip()
    terminal.press(f"orch run -after {first} true\n")
    assert "Running" not in terminal.until(f"Queued as job .*{first}")
    terminal.press("\x03")
    terminal.until(PROMPT)
    terminal.type(f"orch stop -detach {first}")


def test_the_corrected_command_of_a_late_flag_can_be_typed(terminal):
    _, corrected, _, passed = terminal.type("orch run train.py --gpus 1 'a b' -cpus 0.1", 125).splitlines()[:4]
    assert terminal.type(corrected.strip()).endswith("argv ['--gpus', '1', 'a b']\n")
    assert terminal.type(passed.strip()).endswith("argv ['--gpus', '1', 'a b', '-cpus', '0.1']\n")


def test_mistakes_get_advice_and_start_no_run(terminal):
    terminal.write("fit.R", "x <- 1")
    for line, advice in {
        "--time 1h train.py": "did you mean -time-limit?",
        "-d train.py": "did you mean -detach?",
        "-m train": "write `python -m MODULE`",
        "-time-limit 2 train.py": "such as 90m, 12h or 2d",
        "-env UNSET train.py": "UNSET is not set here: export UNSET",
        "-gpus 1 trian.sh": "there is no file trian.sh",
        "fit.R": "Name its interpreter first",
    }.items():
        assert advice in terminal.type(f"orch run {line}", 125)


def test_the_help_fits_one_screen(terminal):
    lines = terminal.type("orch run -h").splitlines()
    assert len(lines) < 24 and max(map(len, lines)) <= 80
    everything = terminal.type(re.search("`(.*)`", lines[-1])[1])
    assert everything.index("Resources:") < everything.index("-gang-within") < everything.index("-check-index")
    assert all(flag in everything for flag in re.findall(r"(?<= )-[a-z][a-z-]+", "\n".join(lines[:-1])))


def test_a_run_that_cannot_fit_says_so_with_numbers(terminal):
    terminal.press("orch run -cpus 4096 train.py\n")
    seen = terminal.until("stops it\nQueued as job ")
    assert re.search(r"needs 4096 CPUs; the largest node has \d+\.", seen)
    terminal.press("\x03")
    assert "Running" not in seen + terminal.until(PROMPT)
    for flag, need in (("64", "64 GPUs"), ("A100:1", "1 A100 GPU")):
        job, warning = terminal.type(f"orch run -detach -gpus {flag} train.py").splitlines()
        assert f"needs {need}; no node has any" in warning
        terminal.type(re.search(f"`(.* {job})`", warning)[1])


def test_the_last_line_fetches_a_forgotten_output(terminal):
    terminal.write("big+1.pt", "mine")
    line = "orch run -exclude big+1.pt sh -c 'echo 1 >model.pt; seq 2000000 >big+1.pt'"
    last = terminal.type(line).splitlines()[-1]
    assert "Downloaded big+1.pt, model.pt" in terminal.type(last.partition(": ")[2])
    assert terminal.type("cat model.pt; seq 2000000 | cmp - big+1.pt; cat .orch-kept/*/big+1.pt") == "1\nmine"
    assert "again/model.pt" in terminal.type(shlex.join(["orch", "job", "outputs", "-o", "again", last.split()[-1]]))
    assert re.fullmatch(
        r" +14888896  big\+1.pt\n +2  model.pt\n",
        terminal.type(shlex.join(["orch", "outputs", "-new", "-list", last.split()[-1]])),
    )


def test_outputs_fetches_the_results_of_a_repeated_run(terminal):
    terminal.write("fit.py", "import sys\nfor name in sys.argv[2:]: open(name, 'w').write(sys.argv[1])")
    for version, names, seen in (("1", "model", "1"), ("2", "model", "2"), ("3", "model log", "33")):
        job = re.search(r"Running as job (\S+)", terminal.type(f"orch run python fit.py {version} {names}"))[1]
        assert "-edits" not in terminal.type("orch outputs fit.py")
        assert terminal.type(f"cat {names}") == seen
    assert sorted(terminal.type(f"orch outputs -list {job}").split()) == ["1", "1", "log", "model"]


def test_a_missing_module_gets_a_hint(terminal):
    terminal.write("requirements.txt", "absent-here")
    terminal.write("needs.py", "import absent_here")
    assert "put `-requirements requirements.txt` before" in terminal.type("orch run needs.py", 1)


@pytest.mark.parametrize("flags", ["-root ..", "-include ../data", "-root .. -array 0-1 -max-parallel 1"])
def test_a_program_runs_from_a_subdirectory(terminal, flags):
    terminal.write("data/rows", "7")
    code = """import os, shutil
os.makedirs("out", exist_ok=True)
shutil.copy("../data/rows", "out/" + os.environ.get("ORCH_ARRAY_INDEX", "1"))
print(os.listdir(".."))
"""
    terminal.write("sub/fit.py", code)
    terminal.type("cd sub")
    if flags.split() == ["-root", ".."]:
        assert "put `-root ..` before" in terminal.type("orch run fit.py", 1)
    seen = terminal.type(f"orch run {flags} -output out fit.py")
    assert ("train.py" in seen) == ("-root" in flags)
    assert terminal.type("cat out/1") == "7"


def test_a_detached_run_gets_the_rest_of_a_file(terminal):
    terminal.write("rows", "n\n1\n2\n")
    sent, job = terminal.type("{ read header; orch run -detach wc -l; } <rows").splitlines()
    assert sent.startswith("Sent the rest of the standard input")
    assert re.search(r"\b2$", terminal.type(f"orch job logs -f {job}"), re.MULTILINE)


def test_items_share_their_files_on_request(terminal):
    words = ["orch", "run", "-array", "0-1", "-max-parallel", "1", "-reuse", "sh", "-c", "echo x >>seen; wc -l <seen"]
    assert re.findall(r"(?m)^\d$", terminal.type(shlex.join(words))) == ["1", "2"]
