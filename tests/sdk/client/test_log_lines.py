"""Splitting a log into lines."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.model.errors import Unavailable
from orch.sdk.client.logs import LINE_END, lines_of, live_lines
from orch.sdk.jobs.logs import _LINE_OR_BAR
from tests.support.cases import cases


@pytest.mark.parametrize("ends", [LINE_END, _LINE_OR_BAR])
@given(chunks=st.lists(st.text("x\r\n", max_size=4).map(str.encode)))
def test_the_lines_do_not_depend_on_the_chunks(ends, chunks):
    *lines, rest = ends.split(b"".join(chunks))
    assert list(lines_of(chunks, ends)) == ([*lines, rest] if rest else lines)


def test_a_long_line_is_searched_once():
    searched = []

    class Ends:
        def finditer(self, data, start):
            searched.append(len(data) - start)
            return LINE_END.finditer(data, start)

    assert list(lines_of([b"x" * 100] * 100, Ends())) == [b"x" * 10_000]
    assert sum(searched) < 11_000


@cases(
    "chunks, pieces",
    whole_lines=([b"a", b"b\nc\n"], [b"ab\n", b"c\n"]),
    an_unfinished_line_is_ended=([b"a\nb"], [b"a\n", b"b\n"]),
    a_windows_line_end_stays_whole=([b"a\r", b"\n"], [b"a\r\n"]),
    a_bar_comes_in_pieces=([b"\r1%", b" done", b"\r2%"], [b"\r1%", b" done", b"\r2%", b"\n"]),
    a_bar_that_starts_between_chunks=([b"1%\r", b"2%", b"\n"], [b"1%\r2%", b"\n"]),
    a_line_after_a_bar_is_whole=([b"\r1%", b"\na", b"b\n"], [b"\r1%", b"\n", b"ab\n"]),
)
def test_live_lines_wait_for_their_ends_unless_they_are_redrawn(chunks, pieces):
    assert list(live_lines(chunks)) == pieces


def test_an_unfinished_live_line_comes_before_the_error():
    def chunks():
        yield b"a"
        raise Unavailable("the node is gone")

    lines = live_lines(chunks())
    assert next(lines) == b"a\n"
    with pytest.raises(Unavailable):
        next(lines)
