"""What a person sees of a job's logs during a wait for its result."""

import io
import sys
import threading
from contextlib import redirect_stderr
from types import SimpleNamespace

import pytest

from orch.model.errors import Forbidden, NotFound, Unavailable
from orch.model.tenants.shares import INTERRUPTED_EVENT
from orch.sdk.client.log_position import ARCHIVE_UNREADABLE, LogPosition
from orch.sdk.function import call_output
from orch.sdk.function.call_output import CallOutput, is_watched
from orch.sdk.launch import retries
from tests.sdk.scripted_logs import LoggingJob
from tests.support.cases import cases
from tests.support.wait import TIMEOUT, wait_until

WAITING = "Waiting for job run\n"


@pytest.fixture(autouse=True)
def complete_drains(monkeypatch):
    """A busy machine must not cut the output short."""
    monkeypatch.setattr(call_output, "QUIET_SECONDS", TIMEOUT)
    monkeypatch.setattr(call_output, "DRAIN_SECONDS", TIMEOUT)


def finished(space, script, **fields):
    return space.register(script=script, **fields).wait("complete", 60)


def shown(job, positions=None):
    with redirect_stderr(io.StringIO()) as screen, CallOutput(job, {} if positions is None else positions, is_on=True):
        pass
    return screen.getvalue()


def frame(file, data):
    return {"File": file, "Data": data}


def test_both_streams_are_shown_once_and_each_wait_frees_its_place(node_space, monkeypatch):
    monkeypatch.setattr(call_output, "_shown_jobs", threading.BoundedSemaphore(1))
    job, positions = finished(node_space, "echo out; printf err >&2"), {}
    assert shown(job, positions) in (f"{WAITING}out\nerr\n", f"{WAITING}err\nout\n")
    assert shown(job, positions) == ""
    with CallOutput(job, positions, is_on=True):
        assert shown(job) == f"Waiting for job run; `orch logs -f -namespace {node_space.name} run` shows its output\n"


def test_only_a_few_workers_are_shown_at_once(node_space, monkeypatch):
    monkeypatch.setattr(call_output, "MAX_WORKERS", 1)
    lines = shown(finished(node_space, "echo out", group={"Count": 2})).splitlines()
    assert lines[1].startswith("Showing the output of 1 workers at a time") and lines[2:] == ["out"]


def test_the_output_continues_after_an_outage_and_stays_above_the_bar(node_space, monkeypatch):
    job, has_bar = finished(node_space, "true"), threading.Event()
    streams = [[frame("0", b"a\n"), {"FileEvent": INTERRUPTED_EVENT}], [frame("0", "a\nü\n".encode())]]

    def log_frames(client, alloc_id, task, kind, *, follow):
        assert follow and has_bar.wait(TIMEOUT)
        return streams.pop(0) if kind == "stdout" else []

    monkeypatch.setattr(call_output, "log_frames", log_frames)
    monkeypatch.setattr(call_output, "PAUSE_SECONDS", 0)
    with redirect_stderr(io.StringIO()) as screen, CallOutput(job, {}, is_on=True) as output:
        output.show_bar("[# ]")
        has_bar.set()
        wait_until(lambda: "ü" in screen.getvalue(), timeout=10)
    erased = "\r    \r"
    assert screen.getvalue() == f"{WAITING}\r[# ]{erased}a\n[# ]{erased}ü\n[# ]\n"


@pytest.mark.parametrize("error", [Forbidden("no read-logs"), Unavailable("no node")])
def test_logs_that_cannot_be_read_do_not_fail_the_wait(node_space, monkeypatch, error):
    def log_frames(*_, **__):
        raise error
        yield

    monkeypatch.setattr(call_output, "log_frames", log_frames)
    assert shown(finished(node_space, "true")) == f"{WAITING}The output of job run is not shown: {error}\n"


def test_a_log_that_does_not_end_is_left_with_the_command_for_the_rest(node_space, monkeypatch):
    job, is_released = finished(node_space, "true"), threading.Event()
    monkeypatch.setattr(call_output, "log_frames", lambda *_, **__: is_released.wait(TIMEOUT) and [])
    monkeypatch.setattr(call_output, "DRAIN_SECONDS", 0)
    try:
        assert shown(job).endswith("run` shows the rest of the output\n")
        screen = io.StringIO()
        with redirect_stderr(screen), pytest.raises(KeyboardInterrupt), CallOutput(job, {}, is_on=True):
            raise KeyboardInterrupt
        assert screen.getvalue() == WAITING
    finally:
        is_released.set()


def test_the_output_is_complete_before_the_error_of_a_call_and_nothing_follows(node_space):
    job = finished(node_space, "echo out")
    with redirect_stderr(io.StringIO()) as screen:
        with pytest.raises(ValueError), CallOutput(job, {}, is_on=True) as output:
            raise ValueError
        output._write("a line that the copier had read before the end\n")
    assert screen.getvalue() == f"{WAITING}out\n"


def test_a_notebook_is_watched_and_a_file_or_a_missing_stream_is_not(monkeypatch):
    monkeypatch.delitem(sys.modules, "ipykernel", raising=False)
    for stream in (io.StringIO(), None):
        with redirect_stderr(stream):
            assert not is_watched()
    monkeypatch.setitem(sys.modules, "ipykernel", sys)
    assert is_watched()


@cases(
    "again, gaps",
    the_same_start=([{"File": "0"}, frame("0", b"abc")], []),
    a_later_file=([frame("1", b"c")], ["log rotation has removed a file during an outage"]),
    the_end_from_history=(
        [frame("0", ARCHIVE_UNREADABLE + b"c")],
        ["the node no longer has the log, and history has only its end"],
    ),
)
def test_a_position_reports_what_a_second_stream_lacks(again, gaps):
    reported = []
    position = LogPosition(reported.append)
    assert list(position.new_bytes([frame("0", b"ab")])) == [b"ab"]
    assert b"".join(position.new_bytes(again)).endswith(b"c")
    assert reported == gaps


def test_a_position_reports_the_files_that_rotation_has_removed():
    reported = []
    assert list(LogPosition(reported.append).new_bytes([frame("1", b"a"), frame("3", b"b")])) == [b"a", b"b"]
    assert reported == [f"log rotation has removed 1 file {place}" for place in ("at the start", "in the middle")]


@pytest.fixture
def scripted(monkeypatch):
    """Makes a job from the arguments of `LoggingJob`."""
    monkeypatch.setattr(call_output, "PAUSE_SECONDS", 0)
    monkeypatch.setattr(call_output, "DISCOVERY_SECONDS", 0.001)
    monkeypatch.setattr(retries, "PAUSE_SECONDS", 0)
    monkeypatch.setattr(retries, "RETRY_SECONDS", 0)

    def scripted(**script):
        job = LoggingJob(**script)
        monkeypatch.setattr(call_output, "log_frames", job.log_frames)
        return job

    return scripted


def shown_until(job, text):
    with redirect_stderr(io.StringIO()) as screen, CallOutput(job, {}, is_on=True):
        wait_until(lambda: text in screen.getvalue(), timeout=10)
    return screen.getvalue().removeprefix(WAITING)


@cases(
    "streams, started, text",
    a_restarting_agent=([[NotFound("no node")], [b"end\n"]], [["a"]], "end\n"),
    an_outage_of_the_servers=([[b"end\n"]], [Unavailable("no leader"), ["a"]], "end\n"),
    a_worker_that_starts_later=([[b"end\n"]], [[], [], ["a"]], "end\n"),
    a_letter_in_two_pieces_of_a_bar=([[b"\r1 \xc3", b"\xbc end\n"]], [["a"]], "\r1 ü end\n"),
    bytes_that_are_no_text=([[b"\xff end\n"]], [["a"]], "\ufffd end\n"),
)
def test_the_output_arrives_whole(scripted, streams, started, text):
    assert shown_until(scripted(a=list(streams), started=started), "end") == text


def test_a_worker_whose_log_has_ended_makes_room_and_the_limit_is_named_once(scripted, monkeypatch):
    monkeypatch.setattr(call_output, "MAX_WORKERS", 1)
    job = scripted(started=[["a", "b", "c"]] * 20_000, **{name: [[f"{name}\n".encode()]] for name in "abc"})
    notice, *lines = shown_until(job, "\nc\n").splitlines()
    assert notice.startswith("Showing the output of 1 workers") and lines == ["a", "b", "c"]


def test_the_end_of_a_wait_ends_the_search_for_further_workers(scripted, monkeypatch):
    monkeypatch.setattr(call_output, "DRAIN_SECONDS", 10)
    monkeypatch.setattr(call_output, "DISCOVERY_SECONDS", TIMEOUT)
    assert shown(scripted(started=[[]] * 10)) == WAITING
    assert shown(scripted(started=[Unavailable("no leader")])).endswith("is not shown: no leader\n")


@cases(
    "steps, text",
    the_bar_waits_for_the_end_of_a_line=(["1%", "[#]", " 2%\n"], "1% 2%\n[#]\n"),
    the_bar_gives_way_once=(["[#]", "1%", " 2%"], "\r[#]\r   \r1% 2%\n"),
    an_unfinished_line_is_ended=(["1%"], "1%\n"),
    a_part_of_a_letter_starts_no_line=(["done\n", ""], "done\n"),
)
def test_the_bar_does_not_overwrite_an_unfinished_line(scripted, steps, text):
    with redirect_stderr(io.StringIO()) as screen, CallOutput(scripted(started=[[]]), {}, is_on=True) as output:
        for step in steps:
            (output.show_bar if step.startswith("[") else output._write)(step)
    assert screen.getvalue() == WAITING + text


@cases(
    "lines_at, ends_at, seconds, names_the_rest",
    a_log_that_ends=([], 0.5, 0.5, False),
    a_quiet_log=([], 9, 1, False),
    each_line_extends_the_wait=([0.5, 1.25], 9, 2.25, False),
    a_log_that_ends_at_the_limit=([1, 2, 3, 4], 5, 5, False),
    a_log_that_continues=([1, 2, 3, 4, 4.5], 9, 5, True),
)
def test_how_long_the_logs_are_read_after_the_wait(monkeypatch, capsys, lines_at, ends_at, seconds, names_the_rest):
    """The times are seconds after the wait."""
    began, lines = 100, list(lines_at)
    clock = SimpleNamespace(now=0, monotonic=lambda: began + clock.now)

    def join(timeout):
        clock.now = min(clock.now + timeout, ends_at, *lines[:1])
        if clock.now in lines:
            output._write(f"{lines.pop(0)}\n")

    monkeypatch.setattr(call_output, "time", clock)
    monkeypatch.setattr(call_output, "QUIET_SECONDS", 1)
    monkeypatch.setattr(call_output, "DRAIN_SECONDS", 5)
    output = CallOutput(LoggingJob(), {}, is_on=True)
    output._drain(SimpleNamespace(is_alive=lambda: clock.now < ends_at, join=join))
    assert (clock.now, "shows the rest" in capsys.readouterr().err) == (seconds, names_the_rest)


def test_an_interrupt_during_the_drain_frees_the_place_and_leaves_the_rest_for_the_next_wait(scripted, monkeypatch):
    def interrupt(_):
        assert is_reading.wait(TIMEOUT)
        raise KeyboardInterrupt

    monkeypatch.setattr(call_output, "_shown_jobs", threading.BoundedSemaphore(1))
    is_reading, is_released, positions = threading.Event(), threading.Event(), {}
    job = scripted(a=[[is_reading.set, is_released.wait, b"late\n"], [b"late\n"]])
    output = CallOutput(job, positions, is_on=True)
    output._drain = interrupt
    with pytest.raises(KeyboardInterrupt), output:
        pass
    is_released.set()
    output._copier.join()
    assert shown(job, positions) == "late\n"


def test_a_closed_stderr_does_not_fail_the_wait(scripted):
    job, screen = scripted(a=[[b"line\n"]]), io.StringIO()
    screen.close()
    with redirect_stderr(screen), CallOutput(job, {}, is_on=True) as output:
        output.show_bar("[#]")
    assert job.streams == {"a": []}
