"""The end of a log, the exception of a traceback, and the groups of a map's failures."""

import random

import pytest

from orch.model.runs.calls import Outcome
from orch.server.api.runs.failures import MAX_SHOWN, TOO_LARGE, FailureGroups
from orch.server.api.runs.text import MAX_LINE_LENGTH, last_raised, lines_of
from orch.task.calls import heads


def traceback(exception, line=3):
    return f'Traceback (most recent call last):\n  File "a.py", line {line}, in f\n    f()\n{exception}\n'


def failure(call, text, **fields):
    return Outcome(call=call, is_error=True, head=heads.inline(text.encode()), **fields)


def test_a_progress_bar_counts_in_its_last_state_and_colours_are_dropped():
    assert lines_of(b"\x1b[31mred\x1b[0m\r\n\n 10%\r 50%\r100%\r\nbad \xff") == ["red", "100%", "bad \ufffd"]


RANKED = "".join(f"[rank 1] [rank3]: {line}\n" for line in traceback("KeyError: 'lr'").splitlines())
LAUNCHER = traceback("torch.distributed.elastic.multiprocessing.errors.ChildFailedError: ")


@pytest.mark.parametrize(
    ("text", "exception"),
    [
        (traceback("ValueError: a\nsecond line") + "goodbye", "ValueError: a"),
        (traceback("KeyError: 1") + "\nDuring handling:\n\n" + traceback("OSError: b"), "OSError: b"),
        (RANKED + LAUNCHER, "KeyError: 'lr'"),
        ('  File "a.py", line 1\n    x =\n       ^\nSyntaxError: invalid syntax', "SyntaxError: invalid syntax"),
        ("Error: no traceback", None),
    ],
)
def test_the_exception_of_a_log(text, exception):
    raised = last_raised(lines_of(text.encode()))
    assert (raised and raised.exception) == exception


def test_failures_are_equal_if_they_differ_only_in_numbers_at_one_line():
    groups = FailureGroups()
    for call in (*range(30), 0):
        groups.add(failure(call, traceback(f"ValueError: item {call} at 0x7f{call}a")))
    groups.add(failure(30, traceback("ValueError: item 1 at 0x1", line=9)))
    groups.add(failure(31, traceback("KeyError: 'a'"), attempt=1))
    groups.add(Outcome(call=32, is_error=True, head=heads.stored(b"large", "blob")))
    groups.add(Outcome(call=33, head=heads.inline(b"a result")))
    first, second, third = groups.largest()
    assert (first.count, first.calls, len(first.other_exceptions)) == (30, tuple(range(10)), 3)
    assert (second.calls, third.exception, groups.count) == ((30,), TOO_LARGE, 32)


def test_any_bytes_give_a_bounded_summary():
    draw = random.Random(1)
    pieces = [b'  File "', b"\n", b"\r", b"\x1b[", b"\xff", b"[rank 0] ", b"E: ", b" ", b"7", b"x" * 700]
    groups = FailureGroups()
    for call in range(500):
        groups.add(Outcome(call=call, is_error=True, head=b"".join(draw.choices(pieces, k=draw.randrange(30)))))
    assert (groups.count, len(groups.largest())) == (500, MAX_SHOWN)
    assert all(0 < len(group.exception) <= MAX_LINE_LENGTH for group in groups.largest())
