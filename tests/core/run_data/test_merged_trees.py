"""Databases, own files and links in the trees of several ranks or items."""

import pytest

from orch.core.run_data import tree
from orch.core.run_data.data_trees import subtree, tree_entries
from orch.core.run_data.item_manifests import outputs_by_item, with_item_names
from orch.core.run_data.manifest import Entry, FileRole, Kind, Manifest, contested, merge
from orch.core.run_data.own_files import own_part
from orch.model.errors import BadRequest


def rank(number, creator, written="", kept=""):
    """Each file's size is the number of its rank."""
    names = (written + " " + kept).split()
    return Manifest.plain(
        Entry(name.encode(), size=number, is_restored=name in kept.split(), creator=creator) for name in names
    )


@pytest.mark.parametrize("creator", [1, 2, 3])
@pytest.mark.parametrize(
    ("own", "wins"),
    [
        ({"written": "a-b"}, True),
        ({"kept": "a-b", "written": "a-b-shm"}, True),
        ({"kept": "a-b"}, False),
        ({"written": "a-b-shm"}, False),
    ],
)
def test_a_creator_that_has_written_its_database_displaces_all_other_journals(creator, own, wins):
    ranks = [rank(at, creator, **own if at == creator else {"written": "a-b a-b-wal lone-wal"}) for at in (1, 2, 3)]
    writers = {entry.path: entry.size for entry in merge(ranks).entries}
    assert (writers[b"a-b"] == creator, b"a-b-wal" in writers, b"lone-wal" in writers) == (wins, not wins, True)


@pytest.mark.parametrize("creator", [0, 3])
def test_a_database_without_its_creator_is_merged_file_by_file(creator):
    ranks = [rank(1, creator, "db-wal", "db"), rank(2, creator, "db-shm", "db")]
    assert len(merge(ranks).entries) == 3


@pytest.mark.parametrize("digests", [b"ab", b"ba", b"aa"])
@pytest.mark.parametrize("creators", [(1, 2), (1, 1), (2, 2)])
def test_restored_files_stay_contested_only_if_each_rank_keeps_its_own_version(digests, creators):
    entries = [Entry(b"f", digest=digests[at : at + 1], is_restored=True, creator=creators[at]) for at in (0, 1)]
    assert bool(contested([Manifest.plain([entry]) for entry in entries])) == (creators == (1, 2) and digests != b"aa")


@pytest.mark.parametrize("ranks", [1, 3])
def test_after_a_change_of_the_size_every_rank_gets_every_file(ranks):
    parts = [rank(1, 1, "a"), rank(2, 2, "b")]
    assert {entry.path: entry.creator for entry in own_part(merge(parts), parts, 0, ranks).entries} == {
        b"a": 0,
        b"b": 0,
    }


def test_an_absolute_link_into_the_task_becomes_relative():
    def linked(path):
        return Manifest(
            files={FileRole.WRITTEN: (Entry(path, Kind.SYMLINK, target=b"/t/code/out/w"),)}, local_directories=(b"/t",)
        )

    ((link,),) = outputs_by_item(linked(b"7/out/a/last"), ["out"]).values()
    assert link.target == subtree(linked(b"local/code/out/a/last"), b"local/code/out").entries[0].target == b"../w"
    assert with_item_names([(7, link)]) == ([link], {})


def test_without_an_output_a_reader_gets_the_whole_tree():
    assert [entry.path for entry in tree_entries([rank(1, 0, "b"), rank(2, 0, "a")])] == [b"a", b"b"]


def test_each_implied_directory_counts_once_against_the_length_of_the_paths(monkeypatch):
    upload = Manifest.plain((Entry(b"a", Kind.DIRECTORY), Entry(b"a/b/c/d/e/f/x"), Entry(b"a/b/y")))
    monkeypatch.setattr(tree, "IMPLIED_BYTES", 16)
    tree.check_depth(upload)
    monkeypatch.setattr(tree, "IMPLIED_BYTES", 15)
    with pytest.raises(BadRequest):
        tree.check_depth(upload)
