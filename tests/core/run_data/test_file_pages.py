"""The pages in which a person sees a version's files."""

from orch.core.run_data.manifest import Entry, Kind
from orch.core.run_data.manifest_pages import file_page
from tests.support.cases import cases


@cases(
    "paths, number, total, shown, unread",
    first_page=("abcde", 1, None, ("ab", 1, 5), ""),
    middle_page=("abcde", 2, None, ("cd", 2, 5), ""),
    past_the_end=("abcde", 9, None, ("e", 3, 5), ""),
    past_a_full_last_page=("abcd", 3, 4, ("cd", 2, 4), ""),
    known_total=("abcde", 1, 5, ("ab", 1, 5), "de"),
    directories=("DaEbFc", 1, None, ("ab", 1, 3), ""),
    no_files=("D", 1, None, ("", 1, 0), ""),
)
def test_page_of_two_files(paths, number, total, shown, unread):
    def letters(entries):
        return "".join(entry.path.decode() for entry in entries)

    entries = (Entry(path.encode(), Kind.DIRECTORY if path.isupper() else Kind.FILE) for path in paths)
    page = file_page(entries, number, 2, total)
    assert ((letters(page.files), page.number, page.total), letters(entries)) == (shown, unread)
