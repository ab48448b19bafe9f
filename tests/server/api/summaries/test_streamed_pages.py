"""The pages of a list that is read once, such as the files of a version."""

from orch.server.api.summaries.paging import streamed_page
from tests.support.cases import cases


@cases(
    "letters, number, total, shown, unread",
    first_page=("abcde", 1, None, ("ab", 1, 5), ""),
    middle_page=("abcde", 2, None, ("cd", 2, 5), ""),
    past_the_end=("abcde", 9, None, ("e", 3, 5), ""),
    past_a_full_last_page=("abcd", 3, 4, ("cd", 2, 4), ""),
    known_total=("abcde", 1, 5, ("ab", 1, 5), "de"),
    no_rows=("", 1, None, ("", 1, 0), ""),
)
def test_page_of_two_rows(letters, number, total, shown, unread):
    rows = iter(letters)
    page = streamed_page(rows, number, 2, total)
    assert (("".join(page.rows), page.number, page.total), "".join(rows)) == (shown, unread)
