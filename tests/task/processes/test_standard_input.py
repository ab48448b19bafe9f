"""The input of a real program, and the receipts by which `orch run` learns how much of its own input to take."""

import os
import signal
import time

import pytest

from orch.task.processes.standard_input import DROPPED, RECEIPT, SEGMENT, STREAMED, poll_seconds
from tests.support.cases import cases
from tests.support.packages import launch
from tests.support.wait import wait_until


def start(local, marker, script, **plan):
    (local / marker).touch()
    return launch({"command": ["sh", "-c", script], **plan}, local, os.environ)


def segments(*contents):
    return {f"{SEGMENT}{number}": content for number, content in enumerate(contents)}


def receipts(api):
    return [int(name.removeprefix(RECEIPT)) for name in api.blobs if name.startswith(RECEIPT)]


@cases(
    "script, sent, output, read",
    reads_all=("cat", segments(b"a", b"b" * 100_000, b"c", b"d", b"e", b"f", b""), f"a{'b' * 100_000}cdef", [0, 4]),
    reads_one_byte_and_exits=("head -c 1", segments(b"a", b""), "a", [0]),
    reads_nothing=("true", segments(b"a", b"b", b""), "", []),
    reads_an_empty_input=("cat", segments(b""), "", []),
    exits_before_any_input=("true", {}, "", []),
)
def test_receipts_of_a_program_that(api, local, script, sent, output, read):
    api.blobs |= sent
    with start(local, STREAMED, script) as task:
        assert task.communicate(timeout=30) == (output, "")
        assert (task.returncode, receipts(api)) == (0, read)


def test_a_program_waits_for_late_segments(api, local):
    with start(local, STREAMED, "cat") as task:
        for name, content in segments(b"a", b"b", b"").items():
            wait_until(lambda name=name: any(name in request.target for request in api.requests))
            api.blobs[name] = content
        assert task.communicate(timeout=30) == ("ab", "")


def test_input_that_was_not_sent_ends_only_a_program_that_reads(local):
    with start(local, DROPPED, "true") as task:
        assert (task.communicate(timeout=30), task.returncode) == (("", ""), 0)
    with start(local, DROPPED, "read line; echo took a part for the whole") as task:
        assert "submit the run with -stdin" in task.stderr.readline()
        assert task.wait(30) == -signal.SIGTERM


@pytest.mark.parametrize("script", ["head -c 1", "trap 'exit 0' TERM; read line"])
def test_a_program_that_has_read_dropped_input_does_not_succeed(local, script):
    with start(local, DROPPED, script) as task:
        assert task.wait(30) != 0


@pytest.mark.parametrize(("quiet", "seconds"), [(0, 0.02), (10, 1), (3600, 2)])
def test_polls_become_rarer_within_limits(monkeypatch, quiet, seconds):
    with monkeypatch.context() as patch:
        patch.setattr(time, "monotonic", lambda: 5000)
        assert poll_seconds(5000 - quiet) == seconds


def test_a_member_of_a_gang_that_reads_nothing_leaves_no_process_behind(api, local):
    """Such a process would keep the task's stdout open."""
    os.environ |= {"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": "1", "NODE_RANK": "0", "RANK": "0", "WORLD_SIZE": "1"}
    api.blobs |= segments(b"a")
    with start(local, STREAMED, "true", nodes=1) as task:
        assert (task.communicate(timeout=30), task.returncode, receipts(api)) == (("", ""), 0, [])
