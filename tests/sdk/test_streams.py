"""The standard streams of `orch run`, and a stop of an isolated run."""

import hashlib
import os
import random
import shlex
import subprocess
import sys
import threading
from contextlib import ExitStack
from pathlib import Path

import pytest

import orch
from orch.model.errors import Forbidden
from orch.model.run_data.names import STDIN_PREFIX
from orch.task.processes.standard_input import SEGMENT
from tests.support.projects import cli, write
from tests.support.stopped_runs import LINES, check_a_stop
from tests.support.transfer_progress import next_message, without_progress

pytestmark = pytest.mark.slow
TIMEOUT = 300
PROGRAM = Path(sys.executable).with_name("orch")
DIGEST = "import hashlib, sys; print(hashlib.file_digest(sys.stdin.buffer, 'sha256').hexdigest())"
FAILS_ONCE = f"""{DIGEST}
import os
os.chdir(os.environ['NOMAD_ALLOC_DIR'])
os.path.exists('again') or (os.mkdir('again'), sys.exit(1))
"""


def environment(running):
    return {**os.environ, "ORCH_ADDR": running.address, "NOMAD_TOKEN": running.cluster.client.token}


@pytest.fixture
def shell(running, tmp_path):
    """Runs a line of bash, in which `run` is `orch run` on a project with these scripts."""
    scripts = {"digest.py": DIGEST, "twice.py": FAILS_ONCE, "deaf.py": "print('ran')", "lines.py": LINES}
    write(tmp_path / "project", {**scripts, "debug.py": "breakpoint()\nprint('on')"})
    env = environment(running)
    prelude = f'run() {{ {PROGRAM} run -memory 200MiB "$@"; }}; '

    def run(line, stdin=subprocess.DEVNULL):
        command = ["bash", "-c", prelude + line]
        return subprocess.run(
            command, cwd=tmp_path / "project", env=env, stdin=stdin, capture_output=True, text=True, timeout=TIMEOUT
        )

    return run


def digest(data):
    return hashlib.sha256(data).hexdigest() + "\n"


@pytest.mark.parametrize(
    ("line", "size"),
    [
        ("run -retries 1 twice.py < ../data", 1 << 20),
        ("cat ../data | run -retries 1 twice.py", 5 << 20),
        pytest.param("cat ../data | run -retries 1 twice.py", 100, marks=pytest.mark.extended),
        pytest.param("cat ../data | run -retries 1 twice.py", 200 << 20, marks=pytest.mark.extended),
    ],
)
def test_input_arrives_in_each_attempt(shell, tmp_path, line, size):
    data = random.Random(size).randbytes(size)
    (tmp_path / "data").write_bytes(data)
    done = shell(line)
    assert (done.returncode, done.stdout) == (0, 2 * digest(data)), done.stderr


@pytest.mark.parametrize(
    "loop", ["cat ../list | { read x; run digest.py; cat; }", "{ read x; run digest.py; cat; } < ../list"]
)
def test_the_list_of_a_loop_stays_with_the_loop(shell, tmp_path, loop):
    (tmp_path / "list").write_text("a\nb\nc\n")
    done = shell(loop)
    assert done.stdout == digest(b"b\nc\n") + "b\nc\n"
    assert ("has inherited" if loop.startswith("cat") else "Sent the rest") in done.stderr
    assert "</dev/null" in done.stderr


@pytest.mark.parametrize(
    ("line", "flag"), [("bash <../s", ""), ("cat ../s | bash", ""), ("bash <../s", "-detach"), ("bash <../s", "-stdin")]
)
def test_the_rest_of_a_script_is_sent_only_on_request(running, shell, tmp_path, line, flag):
    token = digest(f"{line}{flag}".encode())
    (tmp_path / "s").write_text(f"{PROGRAM} run -memory 200MiB {flag} deaf.py\necho {token}")
    done = shell(line)
    assert done.stdout.endswith(token) and "has inherited" not in done.stderr
    assert ("Add -stdin" in done.stderr) == (flag == "-detach")
    if flag == "-detach":
        running.cluster.job(done.stdout.split()[0]).wait("complete", TIMEOUT)
    search = subprocess.run(["grep", "-rlsF", "-D", "skip", token.strip(), running.directory], capture_output=True)
    assert bool(search.stdout) == (flag == "-stdin")


@pytest.mark.parametrize("flag", ["", pytest.param("-nodes 1", marks=pytest.mark.extended)])
def test_a_read_of_one_byte_just_before_the_exit_is_announced(shell, flag):
    done = shell(f"echo abc | {{ run {flag} -- head -c 1; true; }}")
    assert (done.stdout, done.stderr.count("has inherited")) == ("a", 1), done.stderr


def test_a_detached_run_gets_an_inherited_pipe_that_has_ended(running, shell):
    reader, writer = os.pipe()
    os.write(writer, b"x")
    os.close(writer)
    with open(reader, "rb") as source:
        done = shell("run -detach digest.py; true", stdin=source)
    job = running.cluster.job(done.stdout.split()[0])
    job.wait("complete", TIMEOUT)
    assert digest(b"x").strip() in job.logs() and "has inherited" in done.stderr


@pytest.mark.parametrize("content", [b"", b"the caller's"])
def test_an_open_pipe_that_the_program_does_not_read_is_left_alone(shell, content):
    reader, writer = os.pipe()
    with open(reader, "rb") as source:
        with open(writer, "wb", buffering=0) as sink:
            sink.write(content)
            done = shell("run deaf.py", stdin=source)
        assert (done.returncode, done.stdout, source.read()) == (0, "ran\n", content), done.stderr


@pytest.fixture
def impatient(running, tmp_path):
    """Starts `orch run` with short waits, and with a pipe from this process or, after `cat |`, from a shell."""
    code = (
        "import sys; from orch.cli.runs import run_streams; from orch.cli.main import run;"
        "run_streams.SILENT_SECONDS = float(sys.argv.pop(1)); run()"
    )
    with ExitStack() as stack:

        def start(script, *, before="", silent_seconds=TIMEOUT):
            write(tmp_path, {"s.py": script})
            words = [sys.executable, "-c", code, str(silent_seconds), "run", "-memory=200MiB", "s.py"]
            command = ["bash", "-c", f"{before} {shlex.join(words)}; exit $?"]
            pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
            process = subprocess.Popen(command, cwd=tmp_path, env=environment(running), text=True, **pipes)
            stack.enter_context(process)
            stack.callback(process.stdin.close)
            watchdog = threading.Timer(TIMEOUT / 3, process.stdin.close)  # ends a run that waits in silence
            watchdog.start()
            stack.callback(watchdog.cancel)
            return process

        yield start


def has_said(process, text):
    return any(text in line for line in process.stderr)


@pytest.mark.parametrize("before", ["", "cat |"])
def test_a_program_waits_for_slow_input_with_a_hint(impatient, before):
    process = impatient(DIGEST, before=before, silent_seconds=0.2)
    assert has_said(process, "run it with </dev/null")
    stdout, stderr = process.communicate("late", TIMEOUT)
    assert (stdout, process.returncode, "has inherited" in stderr) == (digest(b"late"), 0, not before)


@pytest.mark.extended
def test_other_kinds_of_input(shell):
    assert shell("run digest.py <&-").stdout == digest(b"")
    assert shell("yes | run deaf.py").stdout == "ran\n"
    assert shell("yes | run -- head -c 4").stdout == "y\ny\n"
    assert shell("echo a | run -nodes 1 digest.py").stdout == digest(b"a\n")
    assert shell("seq 100000 | run -nodes 1 -- tail -1").stdout == "100000\n"
    assert shell("seq 100000 | " + shlex.join(["run", "-stdin", "--", "tail", "-1"])).stdout == "100000\n"
    assert "-stdin" in shell("yes | run -detach deaf.py").stderr


def test_only_the_submitter_sends_input(running, tmp_path):
    assert SEGMENT == STDIN_PREFIX
    operator = running.cluster.client
    job = orch.run_command("true", cluster=running.cluster, working_dir=tmp_path, memory=100)
    other = orch.Client(running.address, token=operator.put("/v1/acl/token", {"Type": "management"}).data["SecretID"])
    operator.put("/v1/acl/policy/writer", {"Name": "writer", "Rules": 'namespace "default" { policy = "write" }'})
    member = other.put("/v1/acl/token", {"Type": "client", "Policies": ["writer"]}).data["SecretID"]
    with pytest.raises(Forbidden):
        orch.Client(running.address, token=member).put(f"/v1/blob/{SEGMENT}0", b"x", job=job.id)


def test_a_breakpoint_gets_advice(shell):
    done = shell("run debug.py")
    assert done.returncode == 1 and "-env PYTHONBREAKPOINT=0" in done.stderr


@pytest.mark.extended
def test_the_advice_for_a_breakpoint_works(shell):
    for line in ("run -env PYTHONBREAKPOINT=0 debug.py", "printf 'p 6*7\\nc\\n' | run debug.py"):
        done = shell(line)
        assert done.stdout.endswith("on\n") and "breakpoint" not in done.stderr
    assert "42" in done.stdout


@pytest.mark.parametrize("count", [12_000, pytest.param(1_000_000, marks=pytest.mark.extended)])
def test_redirected_output_is_complete_for_a_reader_that_starts_after_the_run(running, tmp_path, count):
    write(tmp_path, {"lines.py": LINES})
    command = [PROGRAM, "run", "-memory", "200MiB", "lines.py", str(count)]
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, cwd=tmp_path, env=environment(running), **pipes) as process:
        running.cluster.job(next_message(process.stderr).split()[3]).wait("complete", TIMEOUT)
        for number in range(count):
            assert process.stdout.readline() == b"%09d" % number + b"\xff" * 990 + b"\n"
        assert (process.stdout.read(), process.wait(TIMEOUT)) == (b"", 0), process.stderr.read()
    runner = max(running.local.nodes["n1"].client.runners(), key=lambda runner: runner.alloc.create_index)
    assert (runner.folders.logs / "main.stdout.0").stat().st_size > 10 << 20


def test_missing_output_is_named(running, shell, tmp_path):
    """The program leaves the files that a rotation past the reader would leave."""
    code = "import os; open(os.environ['NOMAD_ALLOC_DIR'] + '/logs/main.stdout.3', 'w').write('late\\n')"
    write(tmp_path / "project", {"gap.py": code})
    done = shell("run gap.py")
    assert (done.returncode, done.stdout) == (125, "late\n")
    assert "stdout is incomplete: log rotation has removed 3 files at the start" in done.stderr
    logs = cli(running, tmp_path, "job", "logs", without_progress(done.stderr).split()[3])
    assert logs.returncode == 0 and "is incomplete: log rotation has removed 3 files" in logs.stderr


@pytest.mark.parametrize("kill_signal", [None, pytest.param("SIGUSR1", marks=pytest.mark.extended)])
def test_a_stop_reaches_an_isolated_program_behind_a_script(running, tmp_path, kill_signal):
    check_a_stop(running.cluster, tmp_path, kill_signal)
