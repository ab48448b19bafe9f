"""The files that a reader of named data or of an output gets."""

import pytest

from orch.core.run_data.data_trees import contest_warning, published_tree, subtree, tree_entries
from orch.core.run_data.manifest import Entry, FileRole, Kind, Manifest
from orch.model.errors import BadRequest, NotFound

GENERATION = Manifest(
    files={
        FileRole.WRITTEN: (Entry(b"local/out", Kind.DIRECTORY), Entry(b"local/out/new"), Entry(b"local/outside")),
        FileRole.UNCHANGED: (Entry(b"local/out/kept"),),
    }
)


@pytest.mark.parametrize(("output", "paths"), [("out", [b"kept", b"new"]), ("out/new", [b"new"])])
def test_a_reader_gets_only_the_output(output, paths):
    assert [entry.path for entry in tree_entries([GENERATION], output)] == paths


def test_a_missing_output_is_named():
    with pytest.raises(NotFound, match="nothing at model"):
        tree_entries([GENERATION], "model")


def test_a_link_must_stay_inside_the_tree():
    def linked(target, root=b"local/out"):
        return subtree(Manifest.plain([Entry(b"local/out/a/last", Kind.SYMLINK, target=target)]), root).entries

    assert linked(b"../../out/b") == (Entry(b"a/last", Kind.SYMLINK, target=b"../b"),)
    for arguments in ([b"../../outside"], [b"/etc/hosts"], [b"last", b"local/out/a/last"]):
        with pytest.raises(BadRequest, match="outside"):
            linked(*arguments)


@pytest.mark.parametrize(("digests", "warns"), [([b"1"], False), ([b"1", b"1"], False), ([b"1", b"2"], True)])
def test_only_different_versions_of_a_file_get_a_warning(digests, warns):
    ranks = [Manifest.plain([Entry(b"weights", size=1, digest=digest)]) for digest in digests]
    assert ("versions of weights" in contest_warning("model", ranks)) == warns


def test_an_output_is_found_in_a_directory_that_came_with_the_upload():
    generation = Manifest.plain([Entry(path=b"local/code/out/new", kind=Kind.FILE)])
    assert [entry.path for entry in tree_entries([generation], "out")] == [b"new"]
    with pytest.raises(NotFound):
        tree_entries([generation], "ou")


def test_a_link_to_a_sibling_with_a_longer_name_leads_outside():
    link = Entry(b"local/out/x", Kind.SYMLINK, target=b"../outside")
    with pytest.raises(BadRequest, match="outside local/out"):
        subtree(Manifest.plain([link]), b"local/out")


def test_an_uploaded_file_an_uploaded_link_and_a_deletion_move_with_the_tree():
    link = Entry(b"local/out/link", Kind.SYMLINK, target=b"../out/kept")
    generation = Manifest(
        files={
            FileRole.UNCHANGED: (*GENERATION.of(FileRole.UNCHANGED), link),
            FileRole.DELETED: (Entry(b"local/out/gone"), Entry(b"local/x")),
        }
    )
    assert subtree(generation, b"local/out") == Manifest(
        files={
            FileRole.UNCHANGED: (Entry(b"kept"), Entry(b"link", Kind.SYMLINK, target=b"kept")),
            FileRole.DELETED: (Entry(b"gone"),),
        }
    )
    assert tree_entries([generation], "out/kept") == [Entry(b"kept")]


def test_the_working_directory_beats_local_and_a_written_file_beats_its_upload():
    written = (Entry(b"local/out/other"), Entry(b"local/code/out/a", size=2))
    generation = Manifest(files={FileRole.WRITTEN: written, FileRole.UNCHANGED: (Entry(b"local/code/out/a", size=1),)})
    assert tree_entries([generation], "out") == [Entry(b"a", size=2)]


def test_a_version_has_no_repository():
    names = (b".git/config", b".gitignore", b"inner/.git", b"model.git")
    files = [Entry(b"local/out/" + name) for name in names]
    link = Entry(b"local/out/.git/objects", Kind.SYMLINK, target=b"/elsewhere")
    tree = published_tree(
        Manifest(files={FileRole.WRITTEN: (*files, link), FileRole.UNCHANGED: (Entry(b"local/out/.git/HEAD"),)}),
        b"local/out",
    )
    assert [entry.path for entry in tree.stored_entries] == [b".gitignore", b"model.git"]


def test_a_published_link_into_a_repository_is_rejected():
    link = Entry(b"local/out/a/data", Kind.SYMLINK, target=b"../.git/annex/objects/x")
    with pytest.raises(BadRequest, match=r"a/data leads into \.git"):
        published_tree(Manifest.plain([link]), b"local/out")
