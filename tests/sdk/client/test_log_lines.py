"""Splitting a log into lines."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.model.errors import Unavailable
from orch.sdk.client.logs import LINE_END, line_blocks, lines_of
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
    whole_lines=([b"a", b"b\nc\n"], [b"ab\nc\n"]),
    an_unfinished_line_is_ended=([b"a\nb"], [b"a\n", b"b\n"]),
    a_windows_line_end_stays_whole=([b"a\r", b"\n"], [b"a\r\n"]),
    a_bar_comes_in_pieces=([b"\r1%", b" done", b"\r2%"], [b"\r1%", b" done", b"\r2%", b"\n"]),
    a_bar_that_starts_between_chunks=([b"1%\r", b"2%", b"\n"], [b"1%\r2%", b"\n"]),
    a_line_after_a_bar_is_whole=([b"\r1%", b"\na", b"b\n"], [b"\r1%", b"\n", b"ab\n"]),
)
def test_live_lines_wait_for_their_ends_unless_they_are_redrawn(chunks, pieces):
    assert list(line_blocks(chunks)) == pieces


@given(chunks=st.lists(st.text("x\r\n", max_size=4).map(str.encode)))
def test_blocks_that_are_not_live_have_only_whole_lines(chunks):
    blocks = list(line_blocks(chunks, is_live=False))
    assert b"".join(blocks) == b"".join(line + b"\n" for line in lines_of(chunks))
    assert all(block.endswith(b"\n") for block in blocks)


def test_an_unfinished_live_line_comes_before_the_error():
    def chunks():
        yield b"a"
        raise Unavailable("the node is gone")

    lines = line_blocks(chunks())
    assert next(lines) == b"a\n"
    with pytest.raises(Unavailable):
        next(lines)
