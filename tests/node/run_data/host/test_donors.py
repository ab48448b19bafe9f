"""A new input tree takes equal files from the node's other trees of its name."""

import os
import shutil

import pytest

from orch.common.run_data.packing import digest_of_file
from orch.core.run_data.manifest import PACKED_BYTES, Entry
from orch.node.run_data.host.donors import Donations, write_listing
from orch.node.run_data.host.input_trees import InputTrees, TreeID
from orch.node.run_data.host.scanner import Cursor

LARGE = b"L" * PACKED_BYTES
TIME = 10**18
FIRST, SECOND = TreeID("7-team", "v1", "c", "corpus"), TreeID("7-team", "v2", "c", "corpus")


def file(path, content, mode=0o644, mtime_ns=TIME):
    digest = digest_of_file(lambda _: content, len(content))
    return Entry(path.encode(), mode=mode, mtime_ns=mtime_ns, size=len(content), digest=digest, chunks=digest), content


def trees_at(directory, boot="first"):
    return InputTrees(directory / "inputs", directory / "alloc", boot)


def build(trees, tree, *files, after_linking=lambda: None):
    """Returns the paths that no donor had."""
    contents, fetched = dict(files), []

    def fill(draft):
        with Cursor(draft) as cursor:
            donations = Donations(cursor, list(contents), lambda: None)
            donations.link(trees.donors(tree))
            after_linking()
            donations.copy(lambda _: None)
        write_listing(trees.listing(tree), contents)
        for entry in donations.missing():
            fetched.append(entry.path.decode())
            (path := draft / fetched[-1]).write_bytes(contents[entry])
            path.chmod(entry.mode)
            os.utime(path, ns=(entry.mtime_ns, entry.mtime_ns))

    with trees.holding(tree):
        top = trees.obtain(tree, fill, lambda: None)
    for entry, content in files:
        path = top / entry.path.decode()
        assert path.read_bytes() == content
        assert (path.stat().st_mode & 0o777, path.stat().st_mtime_ns) == (entry.mode, entry.mtime_ns)
    return fetched


@pytest.mark.parametrize(
    ("wanted", "fetched", "links"),
    [
        ([file("small", b"abc"), file("large", LARGE)], [], [2, 2]),
        ([file("moved", b"abc"), file("small", LARGE)], [], [2, 2]),
        ([file("small", b"xyz")], ["small"], [1]),
        ([file("small", b"abc", mode=0o755)], ["small"], [1]),
        ([file("small", b"abc", mtime_ns=5)], ["small"], [1]),
        ([file("large", LARGE, mode=0o755)], [], [1]),
        ([file("large", LARGE, mtime_ns=5)], [], [1]),
        ([file("small", b"abc"), file("twin", b"abc")], ["twin"], [2, 1]),
        ([file("a", b"abc"), file("b", b"abc")], ["a", "b"], [1, 1]),
    ],
)
def test_what_is_linked_copied_and_fetched(tmp_path, wanted, fetched, links):
    trees = trees_at(tmp_path)
    build(trees, FIRST, file("small", b"abc"), file("large", LARGE))
    assert build(trees, SECOND, *wanted) == fetched
    assert [(trees.path(SECOND) / entry.path.decode()).stat().st_nlink for entry, _ in wanted] == links


@pytest.mark.parametrize("other", [SECOND._replace(family="model"), SECOND._replace(space="8-team")])
def test_only_trees_of_the_same_name_are_donors(tmp_path, other):
    trees = trees_at(tmp_path)
    build(trees, FIRST, file("f", b"abc"))
    assert build(trees, other, file("f", b"abc")) == ["f"]


def test_a_draft_is_no_donor(tmp_path):
    trees = trees_at(tmp_path)
    build(trees, FIRST, file("f", b"abc"))
    trees.path(FIRST).rename(trees.path(FIRST).with_suffix(".draft"))
    assert trees.donors(SECOND) == []


@pytest.mark.parametrize(
    ("content", "mtime_ns", "boot", "fetched"),
    [
        (b"abcd", TIME, "first", ["f"]),
        (b"xyz", 5, "first", ["f"]),
        (b"xyz", TIME, "second", ["f"]),
        (b"abc", TIME, "second", []),
    ],
)
def test_a_changed_file_and_a_tree_from_before_a_reboot_are_verified(tmp_path, content, mtime_ns, boot, fetched):
    trees = trees_at(tmp_path)
    build(trees, FIRST, file("f", b"abc"))
    (path := trees.path(FIRST) / "f").write_bytes(content)
    os.utime(path, ns=(mtime_ns, mtime_ns))
    assert build(trees_at(tmp_path, boot), SECOND, file("f", b"abc")) == fetched


def test_an_earlier_draft_is_not_written_through_its_links(tmp_path):
    trees = trees_at(tmp_path)
    build(trees, FIRST, file("large", LARGE), file("small", b"abc"))
    (draft := trees.path(SECOND).with_suffix(".draft")).mkdir()
    for name in ("large", "small"):
        (draft / name).hardlink_to(trees.path(FIRST) / "small")
    assert build(trees, SECOND, file("large", LARGE, mtime_ns=5), file("small", b"abc")) == []
    assert (trees.path(FIRST) / "small").read_bytes() == b"abc"


def test_a_donor_that_vanishes_or_has_a_torn_listing_leaves_its_files_to_the_fetch(tmp_path):
    trees = trees_at(tmp_path)
    build(trees, FIRST, file("large", LARGE))
    wanted = file("large", LARGE, mtime_ns=5)
    assert build(trees, SECOND, wanted, after_linking=lambda: shutil.rmtree(trees.path(FIRST))) == ["large"]
    trees.listing(SECOND).write_bytes(trees.listing(SECOND).read_bytes()[:30])
    assert build(trees, SECOND._replace(key="v3"), wanted) == ["large"]


def test_shared_files_count_once_for_a_reader_and_outlast_their_donor(tmp_path):
    trees = trees_at(tmp_path)
    build(trees, FIRST, file("large", LARGE))
    build(trees, SECOND, file("large", LARGE), file("more", b"abc"))

    def mount(alloc_id, reader, tree):
        (tmp_path / "alloc" / alloc_id).mkdir(parents=True, exist_ok=True)
        (tmp_path / "alloc" / alloc_id / ".main.inputs").write_text(f"reader={reader}\n{tree}")
        return [(cache.namespace, cache.size) for cache in trees.mounted()]

    mount("a", "7-team", FIRST)
    mount("b", "7-team", SECOND)
    assert mount("c", "9-other", SECOND) == [("team", len(LARGE)), ("team", 3), ("other", len(LARGE) + 3)]
    assert mount("a", "7-team", SECOND) == [("team", len(LARGE) + 3), ("other", len(LARGE) + 3)]
    trees.free_space(lambda: True)
    assert [path.exists() for path in (trees.path(FIRST), trees.listing(FIRST), trees.listing(SECOND))] == [0, 0, 1]
    assert (trees.path(SECOND) / "large").read_bytes() == LARGE


def test_a_link_from_an_older_donor_beats_a_copy_from_a_newer_donor(tmp_path):
    trees, third = trees_at(tmp_path), SECOND._replace(key="v3")
    build(trees, FIRST, file("large", LARGE))
    build(trees, SECOND, file("large", LARGE, mtime_ns=5))
    os.utime(trees.path(FIRST), (0, 0))
    assert [donor.directory for donor in trees.donors(third)] == [trees.path(SECOND), trees.path(FIRST)]
    assert build(trees, third, file("large", LARGE)) == []
    assert (trees.path(third) / "large").samefile(trees.path(FIRST) / "large")


def test_a_moved_file_is_taken_once_from_equal_files(tmp_path):
    trees = trees_at(tmp_path)
    build(trees, FIRST, file("a", b"abc"), file("b", b"abc"))
    assert build(trees, SECOND, file("moved", b"abc")) == []


@pytest.mark.parametrize("damage", ["deleted", "link", "unlinkable"])
def test_one_damaged_file_of_a_donor_costs_only_that_file(tmp_path, monkeypatch, damage):
    def link(source, *arguments, real=os.link, **settings):
        if damage == "unlinkable" and source == "a":
            raise OSError("too many links")
        real(source, *arguments, **settings)

    trees, files = trees_at(tmp_path), (file("a", b"abc"), file("b", b"other"))
    build(trees, FIRST, *files)
    if damage != "unlinkable":
        (trees.path(FIRST) / "a").rename(tmp_path / "abc")
    if damage == "link":
        (trees.path(FIRST) / "a").symlink_to(tmp_path / "abc")
    monkeypatch.setattr(os, "link", link)
    assert build(trees, SECOND, *files) == ["a"]


@pytest.mark.parametrize(("boot", "checks"), [("first", 1), ("second", 2)])
def test_a_start_can_be_cancelled_at_each_file_and_at_each_verified_block(tmp_path, boot, checks):
    entry, content = file("a", b"abc")
    build(trees_at(tmp_path), FIRST, (entry, content))
    calls = []
    with Cursor(tmp_path) as cursor:
        Donations(cursor, [entry], lambda: calls.append(True)).link(trees_at(tmp_path, boot).donors(SECOND))
    assert len(calls) == checks
