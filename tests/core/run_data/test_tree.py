"""What a restore makes of an upload and a generation, and what a generation makes of a task's files."""

import pytest
from msgspec.structs import replace

from orch.core.run_data import tree
from orch.core.run_data.manifest import Entry, FileRole, Kind, Manifest
from orch.core.run_data.tree import Baseline, Paths, Status
from orch.model.errors import BadRequest

FILE = Status(mode=0o666, size=3, mtime_ns=5, ctime_ns=5, inode=1)
DIRECTORY = Status(Kind.DIRECTORY, mode=0o755)
ORIGIN = Entry(b"a", mode=0o600, size=3, digest=b"old", chunks=b"pack", offset=7, creator=2)


def entries(*paths, **fields):
    return tuple(Entry(path, **fields) for path in paths)


def test_roots_are_the_outermost_declared_paths():
    assert Paths(b"out/c", (b"out", b"outer", b"a")).roots == (b"a", b"out", b"outer")
    assert Paths().roots == ()
    assert list(map(Paths(b"c").in_checkpoint, (b"c", b"c/x", b"cc"))) == [True, True, False]


def test_a_message_names_a_few_printable_paths():
    paths = [b"local/code/a", b"b\n", b"\xff", b"d", b"e", b"f", b"g", b"h"]
    assert tree.listed(paths[:1]) == "a"
    assert tree.listed(paths[:3]) == "a, b\\n, \ufffd"
    assert tree.listed(paths) == "a, b\\n, \ufffd and 5 more"


def test_only_untouched_uploads_do_not_count_as_written():
    before = dict.fromkeys((b"same", b"edited", b"restored"), FILE)
    before |= dict.fromkeys((b"filled", b"closed", b"opened", b"flattened"), DIRECTORY)
    baseline = Baseline(listing=before, uploaded=dict.fromkeys(before, ORIGIN), restored={b"restored": ORIGIN})
    after = before | {
        b"new": FILE,
        b"edited": replace(FILE, ctime_ns=6),
        b"filled": replace(DIRECTORY, mtime_ns=6),
        b"closed": replace(DIRECTORY, mode=0o700),
        b"opened": replace(DIRECTORY, mode=0o777),
        b"flattened": replace(DIRECTORY, kind=Kind.FILE),
    }
    assert after.keys() - baseline.written(after).keys() == {b"same", b"filled"}


def test_a_generation_moves_to_the_checkpoint_directory_of_the_new_task():
    generation = Manifest(
        files={
            FileRole.WRITTEN: entries(b"c1", b"c1/w", b"new/x", b"out/y", b"undeclared"),
            FileRole.DELETED: entries(b"c1/gone"),
        },
        checkpoint=b"c1",
        awaited=((b"cN/w", b"out/y"),),
    )
    assert tree.mapped(generation, Paths(b"new", (b"out",))) == Manifest(
        files={FileRole.WRITTEN: entries(b"new", b"new/w", b"new/x", b"out/y"), FileRole.DELETED: entries(b"new/gone")},
        checkpoint=b"new",
        awaited=((b"new/w", b"out/y"),),
    )
    assert tree.mapped(generation, Paths(outputs=(b"out",))).entries == entries(b"out/y")


@pytest.mark.parametrize(
    ("kind", "target", "moves"),
    [
        (Kind.SYMLINK, b"/old/w", True),
        (Kind.SYMLINK, b"/older/w", False),
        (Kind.SYMLINK, b"/old/../w", False),
        (Kind.FILE, b"/old/w", False),
    ],
)
def test_only_an_absolute_link_into_local_follows_the_task(kind, target, moves):
    generation = Manifest(
        files={FileRole.WRITTEN: entries(b"l", kind=kind, target=target)}, local_directories=(b"/other", b"/old")
    )
    assert tree.relinked(generation, b"/new").entries[0].target == (b"/new/w" if moves else target)


@pytest.mark.parametrize(("digest", "stays"), [(b"1", True), (b"2", False), (b"3", True)])
def test_a_deletion_applies_only_to_the_content_that_was_deleted(digest, stays):
    upload = Manifest.plain(entries(b"local", b"local/a", digest=digest))
    generation = Manifest(files={FileRole.DELETED: entries(b"local/a", b"local/unknown", uploaded_digest=b"2")})
    assert list(tree.overlay(upload, generation)) == [b"local/a"] * stays


@pytest.mark.parametrize("kind", Kind)
def test_a_file_or_link_replaces_an_uploaded_directory_and_a_directory_merges(kind):
    upload = Manifest.plain(entries(b"local/d/x", b"local/dd"))
    merged = tree.overlay(upload, Manifest.plain(entries(b"local/d", kind=kind)))
    assert merged.keys() - {b"local/d/x"} == {b"local/d", b"local/dd"}
    assert (b"local/d/x" in merged) == (kind is Kind.DIRECTORY)


@pytest.mark.parametrize("path", [b"alloc/x", b"secrets/x", b"locals"])
def test_an_upload_stays_below_local(path):
    with pytest.raises(BadRequest, match="not below local/"):
        tree.overlay(Manifest.plain(entries(path)), Manifest())


@pytest.mark.parametrize(
    ("change", "digest", "mode", "is_untouched"),
    [
        ({}, b"old", 0o600, True),
        ({"ctime_ns": 6}, b"old", 0o600, True),
        ({"ctime_ns": 6}, b"new", 0o600, False),
        ({"mtime_ns": 6}, b"old", 0o600, False),
        ({"mode": 0o755}, b"old", 0o755, False),
        ({"mode": 0o400}, b"old", 0o400, False),
    ],
)
def test_neither_a_widened_mode_nor_a_new_ctime_is_a_write(change, digest, mode, is_untouched):
    def stored(**origin):
        baseline = Baseline(listing={b"a": FILE}, **origin)
        found = tree.generation_entries({b"a": replace(FILE, **change)}, {b"a": Entry(b"a", digest=digest)}, baseline)
        return [(entry.mode, entry.is_restored, entry.creator, entry.uploaded_digest) for entry in found]

    assert stored(restored={b"a": ORIGIN}) == [(mode, is_untouched, 2, b"")]
    assert stored(uploaded={b"a": ORIGIN}) == ([] if is_untouched else [(mode, False, 0, b"old")])


def test_hard_links_share_their_first_name_and_an_untouched_upload_is_left_out():
    linked = replace(FILE, inode=2, links=2)
    listing = {b"a": FILE, b"c": linked, b"b": linked, b"d": replace(DIRECTORY, links=2), b"e": Status()}
    found = tree.generation_entries(listing, {}, Baseline(listing={b"a": FILE}, uploaded={b"a": ORIGIN}))
    assert {entry.path: entry.target for entry in found} == {b"b": b"b", b"c": b"b", b"d": b"", b"e": b""}


def test_unchanged_and_edited_uploads_get_chunks_of_their_own():
    contents = {b"a": Entry(b"", size=3, digest=b"old", chunks=b"own")}
    baseline = Baseline(uploaded={b"a": ORIGIN}, watched={b"a": (b"uploaded", FILE)})
    assert list(tree.unchanged_entries([b"a"], contents, baseline)) == [replace(ORIGIN, chunks=b"own", offset=0)]
    (edited,) = tree.edited_entries({b"a": FILE}, contents, baseline)
    assert (edited.chunks, edited.uploaded_digest) == (b"own", b"uploaded")


def test_removed_entries_name_their_origin_and_no_chunks():
    baseline = Baseline(
        listing={b"b": FILE, b"d": DIRECTORY, b"e": FILE, b"kept": FILE},
        uploaded={b"a": ORIGIN, b"e": Entry(b"e")},
        restored={b"b": replace(ORIGIN, path=b"b")},
    )
    bare = replace(ORIGIN, chunks=b"", offset=0)
    assert list(tree.removed_entries({b"kept": FILE, b"new": FILE}, baseline)) == [
        replace(bare, uploaded_digest=b"old"),
        replace(bare, path=b"b", is_restored=True),
        Entry(b"d", Kind.DIRECTORY, is_restored=True),
        Entry(b"e"),
    ]


def test_a_moved_generation_keeps_its_edits_and_its_declarations():
    generation = Manifest(files={FileRole.UNDECLARED: entries(b"local/code/train.py")}, declares=True)
    assert tree.mapped(generation, Paths()) == generation


def test_a_new_file_has_no_uploaded_digest_and_a_journal_has_either_separator():
    assert [entry.uploaded_digest for entry in tree.edited_entries({b"new": FILE}, {}, Baseline())] == [b""]
    assert tree.companion_prefixes([b"db"]) == (b"db-", b"db.")
