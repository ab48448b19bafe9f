"""What a person sees of a job's logs during a wait for its result."""

import base64
import io
import sys
import threading
from contextlib import redirect_stderr

import pytest

from orch.model.errors import Forbidden, Unavailable
from orch.model.tenants.shares import INTERRUPTED_EVENT
from orch.sdk import call_output
from orch.sdk.call_output import CallOutput, is_watched
from orch.sdk.client.logs import ARCHIVE_UNREADABLE
from orch.sdk.log_position import LogPosition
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
    return {"File": file, "Data": base64.b64encode(data)}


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
