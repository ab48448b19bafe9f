"""The end of a log, and the groups of a map's failures."""

import random

from orch.model.runs.calls import Outcome
from orch.server.api.runs.failures import MAX_SHOWN, TOO_LARGE, FailureGroups
from orch.server.api.runs.text import MAX_LINE_LENGTH, lines_of
from orch.task.calls import heads


def failure(call, text, **fields):
    return Outcome(call=call, is_error=True, head=heads.inline(text.encode()), **fields)


def test_a_progress_bar_counts_in_its_last_state_and_colours_are_dropped():
    assert lines_of(b"\x1b[31mred\x1b[0m\r\n\n 10%\r 50%\r100%\r\nbad \xff") == ["red", "100%", "bad \ufffd"]


def test_failures_are_equal_if_their_whole_messages_differ_only_in_numbers():
    groups = FailureGroups()
    for call in (*range(30), 0):
        groups.add(failure(call, "any text", exception=f"ValueError: item {call}\nat 0x7f{call}a"))
    groups.add(failure(30, "any text", exception="ValueError: item 1\nelsewhere"))
    groups.add(failure(31, "any text", exception="KeyError: 'a'", attempt=1))
    groups.add(Outcome(call=32, is_error=True, head=heads.in_parts([("blob", b"large")])))
    groups.add(Outcome(call=33, head=heads.inline(b"a result")))
    groups.add(failure(34, "earlier output\ntimed out\n"))
    first, second, third, fourth = groups.largest()
    assert (first.count, first.calls, len(first.other_exceptions)) == (30, tuple(range(10)), 3)
    assert (second.calls, third.exception, fourth.exception, groups.count) == ((30,), TOO_LARGE, "timed out", 33)


def test_any_bytes_give_a_bounded_summary():
    draw = random.Random(1)
    pieces = [b'  File "', b"\n", b"\r", b"\x1b[", b"\xff", b"[rank 0] ", b"E: ", b" ", b"7", b"x" * 700]
    groups = FailureGroups()
    for call in range(500):
        groups.add(Outcome(call=call, is_error=True, head=b"".join(draw.choices(pieces, k=draw.randrange(30)))))
    assert (groups.count, len(groups.largest())) == (500, MAX_SHOWN)
    assert all(0 < len(group.exception) <= MAX_LINE_LENGTH for group in groups.largest())
