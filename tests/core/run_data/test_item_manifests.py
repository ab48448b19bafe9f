"""The outputs of an array's items in one directory."""

from orch.core.run_data.item_manifests import outputs_by_item, with_item_names, with_worker_names
from orch.core.run_data.manifest import Entry, FileRole, Kind, Manifest


def test_only_declared_paths_below_an_index_are_outputs():
    paths = (b"i/x/out", b"i/1/outside", b"i/" + b"9" * 20 + b"/out", b"i/1/out/a", b"i/12/out")
    outputs = outputs_by_item(Manifest.plain(map(Entry, paths)), ["out"], b"i/")
    assert outputs == {1: [Entry(b"out/a")], 12: [Entry(b"out")]}


def test_files_of_one_name_get_free_names_and_links_follow_them():
    outputs = [(item, entry) for item in (1, 2) for entry in (Entry(b"d", Kind.DIRECTORY), Entry(b"d/r.txt"))]
    outputs += [(3, Entry(b"d/r.item-1.txt")), (2, Entry(b"last", Kind.SYMLINK, target=b"d/r.txt"))]
    entries, renamed = with_item_names(outputs)
    assert renamed == {(1, b"d/r.txt"): b"d/r.item-1-2.txt", (2, b"d/r.txt"): b"d/r.item-2.txt"}
    assert entries[-1].target == entries[3].path == b"d/r.item-2.txt"


def test_a_file_makes_way_for_the_directory_of_another_item():
    assert with_item_names([(1, Entry(b"a")), (2, Entry(b"a/b"))])[1] == {(1, b"a"): b"a.item-1"}


def test_a_new_name_avoids_an_implied_directory_and_a_link_follows_only_its_own_item():
    link = Entry(b"last", Kind.SYMLINK, target=b"a")
    entries, _ = with_item_names([(1, Entry(b"a")), (2, Entry(b"a")), (3, Entry(b"a.item-1/x")), (3, link)])
    assert entries == [Entry(b"a.item-1-2"), Entry(b"a.item-2"), Entry(b"a.item-1/x"), link]


def test_each_version_of_a_file_that_several_workers_wrote_has_its_own_name():
    def worker(rows):
        return Manifest(files={FileRole.UNDECLARED: (Entry(b"base", digest=b"same"), Entry(b"rows.csv", digest=rows))})

    named = with_worker_names([worker(b"1"), Manifest(), worker(b"2")])
    assert [[entry.path for entry in files.of(FileRole.UNDECLARED)] for files in named] == [
        [b"base", b"rows.worker-0.csv"],
        [],
        [b"base", b"rows.worker-1.csv"],
    ]
