"""What a person sees after starting runs: each line is typed into a pseudo-terminal of 24 lines and 80 columns."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
import threading
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

import pytest

import orch
from tests.support.manual.transcripts import on_screen
from tests.support.nvml import FakeNvml
from tests.support.projects import write
from tests.support.threaded_cluster import threaded_cluster
from tests.support.transfer_progress import without_progress
from tests.support.wait import TIMEOUT, wait_until

termios = pytest.importorskip("termios")
pytestmark = pytest.mark.slow

LINES, COLUMNS = 24, 80
PROGRAMS = {
    "train.py": """
        import pathlib, sys
        print("epoch 1")
        print("epoch 2", *sys.argv[1:])
        print("a warning", file=sys.stderr)
        pathlib.Path("model.txt").write_text(" ".join(sys.argv[1:]))
    """,
    "diverge.py": "raise ValueError('the loss is nan')",
    "forever.py": "import time; print('started'); time.sleep(600)",
}
FUNCTION = """
import sys, time, orch

@orch.function(memory="128MiB", cpu=50)
def f(seconds):
    print("epoch", seconds)
    print("on stderr", file=sys.stderr)
    time.sleep(seconds)
    return seconds + 1
"""


class Seen(NamedTuple):
    code: int
    text: str

    @property
    def lines(self):
        return self.text.splitlines()

    def row(self, start):
        """The line that starts with a word, with the indented lines below it."""
        return " ".join(re.search(rf"^{re.escape(start)}.*(\n +.*)*", self.text, re.MULTILINE)[0].split())


class Person:
    """Someone with a project directory and a terminal."""

    def __init__(self, address, directory):
        self.directory = directory
        self.cluster = orch.Cluster(orch.Client(address))
        path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
        inherited = {name: value for name, value in os.environ.items() if name not in ("COLUMNS", "LINES")}
        self.environment = {**inherited, "PATH": path, "ORCH_ADDR": address, "ORCH_CLI_SHOW_HINTS": "false"}

    def start(self, script, *args, **settings):
        settings = {"cluster": self.cluster, "working_dir": self.directory, "cpu": 50, "memory": 128, **settings}
        return orch.run_script(self.directory / script, *args, **settings)

    def finish(self, script, *args, **settings):
        job = self.start(script, *args, **settings)
        wait_until(lambda: job.status() == "dead", interval=0.1)
        return job.id

    def queue(self, name):
        """A run that stays queued, and so costs nothing."""
        return self.start("forever.py", name=name, node_pool="empty")

    def pipe(self, line):
        done = subprocess.run(
            line, shell=True, cwd=self.directory, env=self.environment, capture_output=True, text=True,
            stdin=subprocess.DEVNULL, timeout=TIMEOUT,
        )  # fmt: skip
        return done.returncode, done.stdout, without_progress(done.stderr)

    @contextmanager
    def terminal(self, line):
        screen, device = os.openpty()
        termios.tcsetwinsize(device, (LINES, COLUMNS))
        streams = dict.fromkeys(("stdin", "stdout", "stderr"), device)
        process = subprocess.Popen(f"exec {line}", shell=True, cwd=self.directory, env=self.environment, **streams)
        os.close(device)
        written = bytearray()

        def read():
            with suppress(OSError):  # how Linux reports that the terminal was closed
                while chunk := os.read(screen, 65536):
                    written.extend(chunk)

        reader = threading.Thread(target=read, daemon=True)
        reader.start()
        try:
            yield process, screen, written
            process.wait(TIMEOUT)
        finally:
            process.kill()
            reader.join(TIMEOUT)
            os.close(screen)

    def type(self, line, *, once="", then=""):
        """Type a line, and `then` more keys or Ctrl-C `once` a text has appeared."""
        with self.terminal(line) as (process, screen, written):
            wait_until(lambda: once.encode() in written or process.poll() is not None, f"{once!r} on the screen")
            if then == "\x03":
                process.send_signal(signal.SIGINT)
            elif then:
                os.write(screen, then.encode())
        seen = Seen(process.returncode, without_progress(on_screen(written.decode())))
        print(f"$ {line}\n{seen.text}")
        return seen

    def python(self, code, **keys):
        (self.directory / "calls.py").write_text(f"{FUNCTION}\n{code}\n")
        return self.type("python calls.py", **keys)


@pytest.fixture(scope="module")
def person(tmp_path_factory):
    directory = tmp_path_factory.mktemp("project")
    write(directory, PROGRAMS)
    with pytest.MonkeyPatch.context() as patch:
        FakeNvml(tmp_path_factory.mktemp("nvml"), 2).load(patch)
        with threaded_cluster(tmp_path_factory.mktemp("cluster")) as cluster:
            made = Person(cluster.address, directory)
            made.cluster.client.put("/v1/node/pool/empty", {"Name": "empty"})
            yield made


@pytest.fixture(autouse=True)
def no_jobs_left(person):
    yield
    for job in person.cluster.jobs():
        job.stop(purge=True)


def is_stopped(job):
    return job.describe()["Stop"]


def test_the_help_fits_one_screen_and_leads_to_all_commands(person):
    seen = person.type("orch -h")
    assert len(seen.lines) < LINES and max(map(len, seen.lines)) <= COLUMNS
    assert {"run", "ls", "logs", "outputs", "cancel"} <= {line.split()[0] for line in seen.lines if line[:2] == "  "}
    assert "`orch --help` all commands" in seen.lines[-1]
    assert "\n  operator " in person.type("orch --help").text
    assert "Did you mean 'ls'?" in person.type("orch ps").text


def test_logs_and_outputs_take_an_id_a_name_or_the_latest_run(person):
    assert "You have no recent run" in person.type("orch logs").text
    first = person.finish("train.py", "first", name="lr=0.1", outputs=["model.txt"])
    second = person.finish("train.py", "second", outputs=["model.txt"])
    assert person.type(f"orch logs {first}") == (0, "epoch 1\nepoch 2 first\na warning\n")
    assert person.type("orch logs").lines == [
        f"Your latest run: {second} (succeeded)", "epoch 1", "epoch 2 second", "a warning",
    ]  # fmt: skip
    assert person.type("orch logs -stdout -n 1 lr=0.1").lines[1:] == ["epoch 2 first"]
    assert "epoch 2 second" in person.type("orch logs -f train.py").lines
    assert person.pipe("orch logs -stderr")[1] == "a warning\n"
    assert "main[0] main | epoch 1" in person.type(f"orch job logs {first}").lines
    assert 'No job(s) with prefix or ID "trian" found' in person.type("orch logs trian").text

    assert person.type("orch outputs -o latest").code == person.type("orch outputs -o named lr=0.1").code == 0
    assert [(person.directory / one / "model.txt").read_text() for one in ("latest", "named")] == ["second", "first"]

    [alloc] = person.cluster.job(first).allocations()
    for words in (alloc["ID"][:8], f"'{alloc['Name']}'", f"-job {first}"):
        assert person.pipe(f"orch alloc logs {words}") == (0, "epoch 1\nepoch 2 first\n", "")


def test_lists_show_live_work_then_the_newest_few_then_a_count(person):
    live = person.start("forever.py", gpus=1).wait()
    too_large = person.start("forever.py", name="huge", gpus=64)
    for number in range(11):
        person.queue(f"old{number}").stop()
    good, bad = person.finish("train.py", "--lr", "0.1"), person.finish("diverge.py")
    for line in ("orch ls", "orch status"):
        seen = person.type(line)
        listed = re.findall(r"^\w+-[0-9a-f]{12}", seen.text, re.MULTILINE)
        assert listed[:4] == [too_large.id, live.id, bad, good] and len(listed) == 12
        assert re.fullmatch(r"\S+ running \d+s 1 \d+s ago forever.py", seen.row(live.id))
        assert re.fullmatch(r"\S+ succeeded \d+s - \d+s ago train.py --lr 0.1", seen.row(good))
        assert seen.row(bad).endswith("diverge.py ValueError: the loss is nan")
        assert " cannot fit " in seen.row(too_large.id)
        assert seen.lines[-1] == "Showing 12 of 15 jobs. `orch ls -all` lists all."
        assert "dead" not in seen.text and max(map(len, seen.lines)) <= COLUMNS
    assert person.type("orch ls -all").text.count("\nold") == 11
    assert person.type("orch ls 'old1*'").text.count("\nold") == 2
    assert [len(person.pipe(line)[1].splitlines()) for line in ("orch ls", "orch ls -all")] == [13, 16]
    assert [job["GPUs"] for job in json.loads(person.pipe("orch ls -json -mine forever")[1])] == [1]
    assert person.type("orch status train").row("Status") == "Status = succeeded"
    assert "dead" not in person.pipe("orch status")[1] and "dead (complete)" in person.type("orch job status").text

    for line in ("orch node status", "orch node pool nodes default"):
        assert re.search(r"2 x .+ \(1 free\)", " ".join(person.type(line).text.split()))
    assert "(1 free)" in person.pipe("orch node status")[1]


def test_a_run_that_cannot_fit_is_listed_with_numbers_and_has_not_started(person):
    job = person.start("forever.py", gpus=64)
    wait_until(lambda: "needs 64 GPUs" in person.pipe("orch ls")[1])
    for line in ("orch ls", "orch status"):
        assert person.type(line).row(job.id).endswith("needs 64 GPUs; the largest node has 2")
    seen = person.type("orch outputs")
    assert seen.code == 1 and "has not started" in seen.text and "-output" not in seen.text
    assert "needs 64 GPUs" in person.type(re.search("`(.*)`", seen.text)[1]).text


def test_the_last_line_names_the_short_command_where_that_command_does_the_same(person):
    write(person.directory, {"notes": "old"})
    run = "orch run -cpus 0.1 -memory 128MiB"
    for script, name in (("echo new >fresh", "fresh"), ("echo new >notes", "notes")):
        advice = re.search(r"orch outputs sh-\w+", person.type(f"{run} sh -c '{script}'").lines[-1])[0]
        assert person.type(advice).code == 0 and (person.directory / name).read_text() == "new\n"
    assert "orch outputs touch-" in person.pipe(f"{run} touch piped")[2]
    assert "orch outputs -new " in person.type(f"{run} -output named touch named unnamed").lines[-1]


def test_the_cause_of_an_array_is_its_item(person):
    write(person.directory, {"item.py": "import os; assert os.environ['ORCH_ARRAY_INDEX'] != '1', 'a bad seed'"})
    job_id = person.finish("item.py", array="0-2", max_parallel=1)
    row = person.type("orch ls").row(job_id)
    assert "2 of 3 items done, 1 failed" in row and re.search("item 1: .*a bad seed", row)
    assert "a bad seed" in person.type("orch logs -item 1").text


def test_cancel_and_stop_take_an_id_or_a_name(person):
    jobs = [person.queue(name) for name in ("a", "lr=0.1", "c", "lr=0.2", "kept")]
    assert "`orch cancel a` stops the whole job" in person.type("orch job cancel a").text
    assert person.type(f"orch cancel {jobs[0].id} no-such-run").code == 1 and not is_stopped(jobs[0])
    for job, line in zip(jobs, (f"cancel {jobs[0].id}", "cancel lr=0.1", f"stop {jobs[2].id}", "stop lr=0.2")):  # noqa: B905
        assert person.type(f"orch {line}") == (0, f"Stopped {job.id}\n")
    assert list(map(is_stopped, jobs)) == [True] * 4 + [False]
    assert "has already finished (stopped)" in person.type("orch cancel lr=0.1").text
    assert person.type("orch stop kept", once="[y/N]", then="n\n").code == 1 and not is_stopped(jobs[4])


@pytest.mark.parametrize("words", ["cancel 'swe*'", "cancel sweep", "stop sweep", "stop 'sweep-*'"])
def test_a_pattern_or_a_shared_name_shows_what_it_will_stop(person, words):
    sweep, other = [person.queue("sweep") for _ in range(2)], person.queue("other")
    code, _, error = person.pipe(f"orch {words}")
    assert code == 1 and "repeat the command with -yes" in error and not any(map(is_stopped, sweep))
    before, _, after = person.type(f"orch {words}", once="[y/N]", then="y\n").text.partition("Stop these 2 jobs? [y/N]")
    assert all(job.id in before and f"Stopped {job.id}" in after and is_stopped(job) for job in sweep)
    assert other.id not in before and not is_stopped(other)


def test_cancel_takes_an_id_without_permission_for_the_list_of_runs(person, monkeypatch):
    def forbidden(*_):
        raise orch.Forbidden("Permission denied")

    monkeypatch.setattr("orch.server.api.routes.runs.list_jobs", forbidden)
    job = person.queue("sweep")
    assert "A pattern needs" in person.pipe("orch cancel 'swe*'")[2]
    assert "repeat the command with -yes" in person.pipe("orch cancel swe")[2] and not is_stopped(job)
    assert person.pipe(f"orch cancel {job.id}") == (0, f"Stopped {job.id}\n", "") and is_stopped(job)


def test_all_stops_only_runs(person):
    task = orch.Task("t", orch.Driver("raw_exec", command="true"))
    service = person.cluster.submit(orch.Job("web", orch.Group("g", task), node_pool="empty"))
    run = person.queue("a")
    assert run.id in person.type("orch cancel -all -dry-run").text and not is_stopped(run)
    assert person.type("orch cancel -all -yes").code == 0 and is_stopped(run)
    run = person.queue("b")
    assert person.type("orch stop -all -yes").code == 0 and is_stopped(run) and not is_stopped(service)


def test_a_waited_call_shows_its_job_and_its_prints_once(person):
    seen = person.python("job = f.submit(0); print('value', job.result(), job.result())")
    assert re.fullmatch(r"Waiting for job f-[0-9a-f]{12}", seen.lines[0])
    assert sorted(seen.lines[1:-1]) == ["epoch 0", "on stderr"] and seen.lines[-1] == "value 1 1"
    assert person.pipe("python calls.py") == (0, "value 1 1\n", "")
    _, out, error = person.pipe(
        "python -c \"import sys; sys.modules['ipykernel'] = sys; exec(open('calls.py').read())\""
    )
    assert out == "value 1 1\n" and "epoch 0\n" in error
    assert person.python("print(f.submit(0).result(progress=False))").text == "1\n"


def test_a_failed_call_shows_its_prints_before_its_exception(person):
    seen = person.python("f.submit(-1).result()")
    assert seen.code == 1 and "epoch -1" in seen.lines
    assert seen.text.index("epoch -1") < seen.text.index("Traceback") < seen.text.rindex("ValueError: sleep length")


def test_the_habits_of_other_tools_say_what_to_write(person):
    assert "write f.submit(...).result()" in person.python("f.remote(0)").lines[-1]
    assert "write result()" in person.python("f.submit(0).get()").lines[-1]


def test_a_map_is_iterable_and_keeps_its_bar_below_the_prints(person):
    seen = person.python("print(list(f.map([1, 0], max_parallel=2)))\nf.map([0, 0], max_parallel=1).results()")
    assert "[2, 1]" in seen.lines and seen.text.count("epoch") == 4
    assert [line for line in seen.lines if "#" in line] == seen.lines[-1:] and "#| 2/2 " in seen.lines[-1]


@pytest.mark.parametrize(
    ("wait", "rejoin"),
    [
        ("f.submit(300).result()", "result()"),
        ("list(f.map([300]))", "results()"),
        ("import asyncio; asyncio.run(f.submit(300).result_async())", "result()"),
    ],
)
def test_an_interrupt_says_how_to_stop_or_rejoin_the_job(person, wait, rejoin):
    seen = person.python(wait, once="epoch 300", then="\x03")
    [job] = person.cluster.jobs()
    assert seen.code == -signal.SIGINT and len(seen.lines) < 16
    assert f"job {job.id} continues" in seen.text and f"orch.job('{job.id}').{rejoin}" in seen.text
    assert job.status() == "running"
    assert person.type(re.search(r"orch cancel .*", seen.text)[0]).code == 0 and is_stopped(job)
