"""What a terminal has shown becomes a plain log, however the output is split."""

import random

import pytest

from orch.task.terminal.frames import FrameReader, Kind, Terminal, frame
from orch.task.terminal.transcript import MAX_LINE_BYTES, Transcript
from tests.support.cases import cases


def logged(steps, size, columns=80):
    """A step is output, or a list with keys."""
    transcript = Transcript()
    transcript.columns = columns
    log = b""
    for step in steps:
        if isinstance(step, list):
            transcript.expect_echo(step[0])
        else:
            log += b"".join(transcript.feed(step[at : at + size]) for at in range(0, len(step), size))
    return log + transcript.close()


@pytest.mark.parametrize("size", [1, 3, 1000])
@cases(
    "steps, log",
    lines=([b"a\r\n\r\nb"], b"a\n\nb"),
    own_carriage_returns=([b"a,b\r\r\n1%\r2%\r\n"], b"a,b\r\n1%\r2%\n"),
    colors_and_title=([b"\x1b[1;35mError\x1b[0m\x1b(B \x1b]0;title\x07x\x1b]8;;url\x1b\\\r\n"], b"Error x\n"),
    binary=([b"\xff\x00\r\n"], b"\xff\x00\n"),
    backspace=([b"name? ", [b"Bpb\x7f\x7fob\r"], b"Bpb\b \b\b \bob\r\nhi \r\n"], b"name? Bob\nhi \n"),
    erased_end=([b"> ", [b"ab\x7f\r"], b"ab\b \b\r\n"], b"> a\n"),
    insertion=([b"(Pdb) ", [b"p 1+3"], b"p 1+3\b\b\x1b[1@2", [b"\r"], b"\r\n"], b"(Pdb) p 12+3\n"),
    history=([b"$ ", [b"\x1b[A\r"], b"echo long\b\b\b\b\x1b[2Pok\r\n\x1b[?2004l\rok\r\n"], b"$ echo ok\nok\n"),
    redrawn_prompt=([b"$ ", [b"\x15ls\r"], b"xx\r\x1b[K$ ls\r\n"], b"$ ls\n"),
    another_prompt=([b"$ ", [b"\x12"], b"\r(search): ls\r\n"], b"$ \n(search): ls\n"),
    wide_character=([b"> ", [b"."], "ü\b \bö\r\n".encode()], "> ö\n".encode()),
    pasted_lines=([[b"ax\x7f\rbx\x7f\r"], b"ax\b \b\r\nbx\b \b\r\n"], b"a\nb\n"),
    password=([b"Password: ", [b"secret\r"], b"\r\n"], b"Password: \n"),
    unfinished_line=([b"> ", [b"ab"], b"ab"], b"> ab"),
)
def test_log_of(steps, log, size):
    assert logged(steps, size) == log


def test_a_typed_line_may_wrap():
    assert logged([b"$ ", [b"abcdef\r"], b"abc \rdef\x1b[A\x1b[CX\r\n"], 1000, columns=5) == b"$ abXdef\n"


def test_a_prompt_that_is_drawn_again_for_a_new_size_is_logged_once():
    transcript = Transcript()
    log = transcript.feed(b"(Pdb) ")
    transcript.resize(120)
    log += transcript.feed(b"\r\x1b[K\r(Pdb) ")
    transcript.expect_echo(b"c\r")
    assert log + transcript.feed(b"c\r\n") == b"(Pdb) c\n"


def test_a_prompt_is_logged_at_once():
    assert Transcript().feed(b"(Pdb) ") == b"(Pdb) "


def test_a_stray_key_does_not_hold_back_the_log():
    transcript = Transcript()
    transcript.expect_echo(b"x")
    assert len(transcript.feed(b"." * MAX_LINE_BYTES)) == MAX_LINE_BYTES
    assert transcript.feed(b".") == b"."


@pytest.mark.parametrize("seed", range(5))
def test_any_output_keeps_its_lines_and_stays_small(seed):
    chance = random.Random(seed)
    parts = [
        b"\x1b",
        b"[",
        b"]",
        b"9999",
        b"\r",
        b"\n",
        b"\b",
        b"\x07",
        b"\xc3",
        *(bytes([key]) for key in b"ABCDGKP@m;2"),
    ]
    for _ in range(200):
        output = b"".join(chance.choices(parts, k=60))
        log = logged([[b"a\rb\r"], output, b"\x07\n"], chance.randint(1, 9))
        assert output.count(b"\n") < log.count(b"\n") and len(log) < 20_000


@pytest.mark.parametrize("seed", range(5))
def test_frames_arrive_in_any_pieces(seed):
    chance = random.Random(seed)
    sent = [(chance.choice(list(Kind)), chance.randbytes(chance.choice([0, 1, 300]))) for _ in range(50)]
    stream = b"".join(frame(*pair) for pair in sent)
    reader, size = FrameReader(), chance.randint(1, 40)
    assert [pair for at in range(0, len(stream), size) for pair in reader.feed(stream[at : at + size])] == sent


@pytest.mark.parametrize("terminal", [Terminal(24, 80, True, "xterm"), Terminal(0, 0, False, "odd name")])
def test_a_terminal_travels_as_text(terminal):
    assert Terminal.parse(terminal.text()) == terminal
