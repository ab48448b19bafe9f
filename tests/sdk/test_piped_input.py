"""How much of the caller's standard input a run gets, and when. Input that the program does not read stays."""

import os
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from threading import Event

import pytest

from orch.model.errors import NotFound, Unavailable
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.launch import retries
from orch.sdk.script import piped_input
from orch.sdk.script.piped_input import AS_PIPE, FAILS_ON_READ, INHERITED, REST_SENT, PipedInput
from orch.task.processes.standard_input import DROPPED, FILE, RECEIPT, SEGMENT, STREAMED, unread_bytes
from tests.sdk.scripted_client import ScriptedClient
from tests.support.cases import cases
from tests.support.wait import wait_until

ROWS = b"header\nrow\n"
SCRIPT = b"orch run a.py\nexport TOKEN=secret\n"
SCRIPT_OFFSET = SCRIPT.index(b"export")


class Caller:
    """Gives this process a standard input."""

    def __init__(self, directory, patch, stack):
        self._directory, self._patch, self._stack = directory, patch, stack

    def file(self, content, offset=0):
        (path := self._directory / "input").write_bytes(content)
        self._use(os.open(path, os.O_RDONLY))
        os.lseek(self.descriptor, offset, os.SEEK_SET)

    def pipe(self, content, *, has_ended):
        reader, writer = os.pipe()
        self._use(reader)
        self.writer = self._stack.enter_context(os.fdopen(writer, "wb", 0))
        self.writer.write(content)
        if has_ended:
            self.writer.close()

    def _use(self, descriptor):
        self.descriptor = descriptor
        self._patch.setattr(sys, "stdin", self._stack.enter_context(os.fdopen(descriptor)))

    def take(self, *, reads_all=False, is_attached=True, is_inherited=False):
        self._patch.setattr(piped_input, "is_input_of_parent", lambda _: is_inherited)
        return PipedInput(reads_all=reads_all, is_attached=is_attached, into=self._stack)


class EndsAtFirstWait(Event):
    """The run ends as soon as the sender waits for the program."""

    def wait(self, timeout=None):
        self.set()
        return True


@pytest.fixture
def caller(tmp_path, monkeypatch):
    with ExitStack() as stack:
        yield Caller(tmp_path, monkeypatch, stack)


def uploaded(piped):
    return {name: data.read_bytes() if isinstance(data, Path) else data for name, data in piped.files.items()}


def send(space, piped, receipts):
    """The segments and the warnings of a run whose program reaches the segments with these numbers."""
    job, warnings = space.register(), []
    for number in receipts:
        space.client.put(f"/v1/blob/{RECEIPT}{number}", b"", job=job.id, namespace=space.name)
    piped.send(job, EndsAtFirstWait(), warnings.append)
    owner, segments = (*space.key, job.describe()["CreateIndex"]), []
    store = space.world.parts.server.run_data
    while (segment := space.world.do(store.read(owner, f"{SEGMENT}{len(segments)}"))) is not None:
        segments.append(segment)
    return segments, warnings


@cases(
    "content, offset, settings, files, warning",
    a_whole_file=(ROWS, 0, {}, {FILE: ROWS}, ""),
    an_inherited_file=(ROWS, 0, {"is_inherited": True}, {FILE: ROWS}, INHERITED),
    an_inherited_file_on_request=(ROWS, 0, {"is_inherited": True, "reads_all": True}, {FILE: ROWS}, ""),
    an_empty_inherited_file=(b"", 0, {"is_inherited": True}, {FILE: b""}, ""),
    the_rest_of_data=(ROWS, 7, {}, {FILE: b"row\n"}, REST_SENT.format(4)),
    a_file_that_was_read=(ROWS, len(ROWS), {}, {}, ""),
    a_script_is_held_back=(SCRIPT, SCRIPT_OFFSET, {}, {STREAMED: b""}, ""),
    a_detached_run_gets_no_script=(SCRIPT, SCRIPT_OFFSET, {"is_attached": False}, {DROPPED: b""}, FAILS_ON_READ),
    a_script_on_request=(SCRIPT, SCRIPT_OFFSET, {"reads_all": True}, {FILE: SCRIPT[SCRIPT_OFFSET:]}, ""),
)
def test_a_file_keeps_its_offset(caller, content, offset, settings, files, warning):
    caller.file(content, offset)
    piped = caller.take(**settings)
    assert (uploaded(piped), piped.warning) == (files, warning)
    assert os.lseek(caller.descriptor, 0, os.SEEK_CUR) == offset
    if piped.is_streamed:  # closes the copy of the script
        over = Event()
        over.set()
        piped.send(None, over, pytest.fail)


@cases(
    "content, has_ended, settings, files, warning",
    a_complete_input=(ROWS, True, {}, {FILE: ROWS}, ""),
    an_empty_input=(b"", True, {"is_inherited": True}, {}, ""),
    an_inherited_input_is_held_back=(ROWS, True, {"is_inherited": True}, {STREAMED: b""}, ""),
    inherited_and_detached=(ROWS, True, {"is_inherited": True, "is_attached": False}, {FILE: ROWS}, INHERITED),
    an_open_pipe_is_streamed=(ROWS, False, {}, {STREAMED: b""}, ""),
    detached_with_data=(ROWS, False, {"is_attached": False}, {DROPPED: b""}, FAILS_ON_READ),
    detached_with_an_idle_pipe=(b"", False, {"is_attached": False}, {DROPPED: b""}, FAILS_ON_READ),
)
def test_a_pipe_keeps_its_content(caller, content, has_ended, settings, files, warning):
    caller.pipe(content, has_ended=has_ended)
    piped = caller.take(**settings)
    assert (uploaded(piped), piped.warning) == (files, warning)
    assert unread_bytes(caller.descriptor) == len(content)


@cases(
    "receipts, segments, warnings",
    the_program_does_not_read=([], [b"e"], []),
    the_program_reads=([0], [b"e", b"xport TOKEN=secret\n", b""], [INHERITED + AS_PIPE]),
)
def test_only_one_byte_of_a_script_leaves_before_the_program_reads(space, caller, receipts, segments, warnings):
    caller.file(SCRIPT, SCRIPT_OFFSET)
    piped = caller.take()
    assert send(space, piped, receipts) == (segments, warnings)
    assert piped.has_been_read() == bool(receipts)
    assert os.lseek(caller.descriptor, 0, os.SEEK_CUR) == SCRIPT_OFFSET


@cases(
    "content, receipts, segments, left",
    the_program_does_not_read=(ROWS, [], [b"h"], len(ROWS)),
    the_program_reads=(ROWS, [0], [b"h", b"eader\nrow\n", b""], 0),
    the_pipe_ends_empty=(b"", [0], [b""], 0),
)
def test_a_stream_is_consumed_only_if_the_program_reads(space, caller, content, receipts, segments, left):
    caller.pipe(content, has_ended=False)
    piped = caller.take()
    caller.writer.close()
    assert send(space, piped, receipts) == (segments, [])
    assert (unread_bytes(caller.descriptor), piped.has_been_read()) == (left, len(segments) > 1)
    assert piped.idle_since is None


def test_the_sender_stays_a_few_segments_ahead_and_leaves_an_inherited_pipe_alone(space, caller, monkeypatch):
    monkeypatch.setattr(piped_input, "SEGMENT_BYTES", 1)
    caller.pipe(bytes(range(20)), has_ended=True)
    segments, warnings = send(space, caller.take(is_inherited=True), [0])
    assert (b"".join(segments), warnings) == (bytes(range(12)), [INHERITED])
    assert unread_bytes(caller.descriptor) == 20


@cases("is_readable, is_copied", a_readable_file=(True, False), a_file_that_another_user_has_opened=(False, True))
def test_a_whole_file_is_copied_only_if_it_cannot_be_opened_again(caller, monkeypatch, is_readable, is_copied):
    caller.file(ROWS)
    monkeypatch.setattr(os, "access", lambda *_: is_readable)
    piped = caller.take()
    assert (uploaded(piped), not piped.files[FILE].is_relative_to("/proc")) == ({FILE: ROWS}, is_copied)


@pytest.mark.parametrize("offset", [0, 3])
def test_a_file_without_a_size_is_read_to_its_end(caller, offset):
    path = Path("/proc/version")
    caller._use(os.open(path, os.O_RDONLY))
    os.read(caller.descriptor, offset)
    piped = caller.take()
    assert uploaded(piped) == {FILE: path.read_bytes()[offset:]} and not piped.files[FILE].is_relative_to("/proc")


@cases(
    "responses, bodies, is_read",
    a_receipt_at_the_end_of_the_run=([None, NotFound("no receipt"), {}], [b"h"], True),
    an_outage_beyond_the_end_of_the_run=([Unavailable("no leader")], [b"h", b"h"], False),
)
def test_the_end_of_the_run_ends_the_sending_after_one_more_request(caller, monkeypatch, responses, bodies, is_read):
    monkeypatch.setattr(retries, "RETRY_SECONDS", 0)
    caller.pipe(ROWS, has_ended=False)
    piped, client = caller.take(), ScriptedClient(*responses)
    caller.writer.close()
    piped.send(JobHandle(client, "run"), EndsAtFirstWait(), pytest.fail)
    assert ([body for body, _ in client.sent if body], piped.has_been_read()) == (bodies, is_read)
    assert unread_bytes(caller.descriptor) == len(ROWS) - is_read


def test_a_pipe_that_cannot_be_peeked_at_is_sent_whole(caller, monkeypatch):
    monkeypatch.setattr(PipedInput, "_can_peek", False)
    monkeypatch.setattr(piped_input, "_is_typed_command", lambda: True)
    caller.pipe(ROWS, has_ended=True)
    client = ScriptedClient({})
    caller.take().send(JobHandle(client, "run"), Event(), pytest.fail)
    assert [body for body, _ in client.sent if body is not None] == [ROWS[:1], ROWS[1:], b""]


def test_a_sender_that_waits_for_data_is_idle(caller):
    caller.pipe(b"", has_ended=False)
    piped = caller.take()
    with ThreadPoolExecutor(1) as thread, caller.writer:
        sending = thread.submit(piped.send, JobHandle(ScriptedClient({}), "run"), Event(), pytest.fail)
        wait_until(lambda: piped.idle_since, timeout=10)
    assert (sending.result(), piped.idle_since) == (None, None)


@pytest.mark.parametrize(("content", "has_ended"), [(ROWS, True), (ROWS, False), (b"", False), (b"", True)])
def test_an_array_drops_each_pipe_that_may_have_data(caller, content, has_ended):
    caller.pipe(content, has_ended=has_ended)
    assert piped_input.dropped_input() == ({} if has_ended and not content else {DROPPED: b""})
