"""Where the tail of a log or a file starts."""

from orch.cli.tails import LINE_BYTES, after_first_line, last_lines
from tests.support.cases import cases

LONG = b"x" * 50 * LINE_BYTES + b"\n"


@cases(
    "text, count, tail, is_whole",
    fewer_lines=(b"a\nb\n", 3, b"a\nb\n", True),
    as_many_lines=(b"a\nb\n", 2, b"a\nb\n", True),
    more_lines=(b"a\nb\nc\n", 2, b"b\nc\n", False),
    an_unfinished_line=(b"a\nb\nc", 2, b"b\nc", False),
    empty_lines=(b"a\n\n\n", 2, b"\n\n", False),
    a_progress_bar=(b"one\ntwo\n10%\r50%\r100%\n", 2, b"two\n10%\r50%\r100%\n", False),
    lines_longer_than_the_first_read=(b"a\n" + LONG, 1, LONG, False),
    no_line_wanted=(b"a\n", 0, b"", False),
    nothing=(b"", 0, b"", True),
)
def test_the_tail_of(text, count, tail, is_whole):
    assert last_lines(lambda size: [text[-size:]], count) == (tail, is_whole)


def test_a_followed_tail_starts_with_a_whole_line():
    assert list(after_first_line(iter([b"re", b"st\nfirst\nsec", b"ond\n"]))) == [b"first\nsec", b"ond\n"]
    assert list(after_first_line(iter([b"\n", b"first\n"]))) == [b"first\n"]
