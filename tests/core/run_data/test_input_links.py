"""Which files take the place of a published link into an input."""

import pytest

from orch.core.run_data.data_trees import subtree
from orch.core.run_data.input_links import linked_files, with_files, with_item_files
from orch.core.run_data.manifest import Entry, FileRole, Kind, Manifest
from orch.model.errors import BadRequest


def link(path, target):
    return Entry(path, Kind.SYMLINK, target=target)


INPUT = [
    Entry(b"blob", size=1),
    Entry(b"sub/file", size=2),
    link(b"sub/near", b"file"),
    link(b"sub/far", b"../blob"),
    link(b"alias", b"sub"),
    link(b"loop", b"loop"),
]


def published(target):
    manifest = Manifest(files={FileRole.WRITTEN: (link(b"local/out/x", target),)}, local_directories=(b"/local",))
    found = linked_files(manifest, b"local/out", [b"local/in"], lambda _: {entry.path: entry for entry in INPUT})
    entries = subtree(with_files(manifest, found.get(b"local/in", ())), b"local/out").entries
    return {entry.path: entry.target or entry.size for entry in entries if entry.kind is not Kind.DIRECTORY}


@pytest.mark.parametrize("target", [b"../in/blob", b"/local/in/blob", b"../in/alias/far"])
def test_a_link_to_a_file_becomes_that_file(target):
    assert published(target) == {b"x": 1}


def test_a_linked_directory_keeps_only_the_links_that_stay_inside():
    assert published(b"../in/alias") == {b"x/file": 2, b"x/near": b"file", b"x/far": 1}
    assert published(b"../in")[b"x/sub/far"] == b"../blob"


@pytest.mark.parametrize("target", [b"../in/missing", b"../in/loop", b"../elsewhere"])
def test_any_other_link_out_of_the_directory_is_rejected(target):
    with pytest.raises(BadRequest, match="outside local/out"):
        published(target)


def test_an_items_published_links_are_resolved_where_the_item_made_them():
    links = (link(b"0/out/a", b"../in/f"), link(b"12/out/b", b"/local/code/in/f"), link(b"12/logs/c", b"../in/f"))
    batch = Manifest(files={FileRole.WRITTEN: links}, local_directories=(b"/local",))

    def files_for(original):
        found = linked_files(original, b"local/code/out", [b"local/code/in"], lambda _: {b"f": Entry(b"f", size=3)})
        return found.get(b"local/code/in", [])

    stored = with_item_files(batch, b"local/code", files_for).entries
    assert {entry.path: entry.size for entry in stored} == {b"0/out/a": 3, b"12/out/b": 3, b"12/logs/c": 0}


def test_directories_that_link_to_each_other_are_copied_once():
    entries = [Entry(b"a", Kind.DIRECTORY), Entry(b"a/file", size=1), link(b"a/b", b"../b"), link(b"b/a", b"../a")]
    manifest = Manifest.plain([link(b"local/out/x", b"../in/a")])
    found = linked_files(manifest, b"local/out", [b"local/in"], lambda _: {entry.path: entry for entry in entries})
    assert {entry.path.removeprefix(b"local/out/"): entry.kind for entry in found[b"local/in"]} == {
        b"x": Kind.DIRECTORY,
        b"x/file": Kind.FILE,
        b"x/b": Kind.DIRECTORY,
        b"x/b/a": Kind.SYMLINK,
    }


def test_a_link_takes_its_files_only_from_the_input_that_it_leads_into():
    uploaded = link(b"local/out/x", b"../b/f")
    manifest = Manifest(files={FileRole.UNCHANGED: (uploaded,)})
    files = {b"f": Entry(b"f", size=3, target=b"hard link")}
    found = linked_files(manifest, b"local/out", [b"local/a", b"local/b"], lambda _: files)
    assert found == {b"local/b": [Entry(b"local/out/x", size=3)]}
    assert with_files(manifest, found[b"local/b"]) == Manifest.plain([Entry(b"local/out/x", size=3)])


def test_a_linked_file_says_nothing_about_its_earlier_run_and_other_uploads_stay():
    manifest = Manifest(
        files={FileRole.WRITTEN: (link(b"local/out/x", b"../in/f"),), FileRole.UNCHANGED: (Entry(b"local/out/kept"),)}
    )
    files = {b"f": Entry(b"f", mode=0o700, uploaded_digest=b"u", is_restored=True, creator=2)}
    found = linked_files(manifest, b"local/out", [b"local/in"], lambda _: files)
    assert with_files(manifest, found[b"local/in"]) == Manifest(
        files={
            FileRole.WRITTEN: (Entry(b"local/out/x", mode=0o700),),
            FileRole.UNCHANGED: manifest.of(FileRole.UNCHANGED),
        }
    )
