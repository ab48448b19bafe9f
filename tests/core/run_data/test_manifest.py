"""The stored form of a manifest, its limits, and the merge of a gang's manifests."""

from functools import partial

import msgspec
import pytest
from blake3 import blake3

from orch.core.run_data.manifest import (
    WITH_CONTENT,
    Entry,
    FileRole,
    Kind,
    Manifest,
    Role,
    conflicting,
    contested,
    decode,
    encode,
    file_digest,
    local_path,
    merge,
)
from orch.model.errors import BadRequest
from tests.support.manifests import from_stored, paths_in


def with_entry(**fields):
    return Manifest.plain([Entry(b"a", **fields)])


def test_stored_manifests_keep_the_meaning_of_their_omitted_fields():
    manifest = decode(msgspec.msgpack.encode({"version": 1, "entries": [[b"f"], [b"d", 1], [b"l", 2]]}))
    assert [entry.kind for entry in manifest.entries] == [Kind.FILE, Kind.DIRECTORY, Kind.SYMLINK]
    assert manifest.entries[0] == Entry(b"f", 0, 0o644, 0, 0, b"", b"", 0, 0, 0, b"", b"", False, 0)
    assert not (manifest.omitted or manifest.declares)


def test_each_stored_list_has_its_role_and_is_written_back_unchanged():
    stored = {
        "version": 1,
        "entries": [Entry(b"out/new")],
        "removed": [Entry(b"out/old")],
        "checkpoint": b"c",
        "outputs": [b"out"],
        "left": [b"../large"],
        "left_count": 3,
        "unchanged": [Entry(b"out/readme")],
        "edited": [Entry(b"plot")],
        "hidden_edits": 4,
        "unstored": [b"data"],
        "unstored_count": 6,
        "local_directories": [b"/local"],
        "declares": True,
        "awaited": [[b"c/N"]],
        "has_only_published": True,
    }
    manifest = from_stored(**stored)
    assert {role: paths_in(manifest, role) for role in FileRole} == {
        FileRole.WRITTEN: (b"out/new",),
        FileRole.DELETED: (b"out/old",),
        FileRole.UNCHANGED: (b"out/readme",),
        FileRole.UNDECLARED: (b"plot",),
        FileRole.LEFT_NEW: (b"../large",),
        FileRole.LEFT_CHANGED: (b"data",),
    }
    assert manifest.omitted == {FileRole.LEFT_NEW: 2, FileRole.UNDECLARED: 4, FileRole.LEFT_CHANGED: 5}
    assert encode(manifest) == msgspec.msgpack.encode(stored)


def test_the_digest_of_a_single_block_is_that_of_the_file():
    assert file_digest([b"a"]) == b"a"
    assert file_digest([b"a", b"b"]) == blake3(b"ab").digest()
    assert file_digest([]) == blake3().digest()


@pytest.mark.parametrize(
    ("valid", "invalid"),
    [
        ({"mode": 0}, {"mode": -1}),
        ({"mode": 0o7777}, {"mode": 0o10000}),
        ({"uid": 0}, {"uid": -1}),
        ({"uid": 2**32 - 1, "gid": 2**32 - 1}, {"gid": 2**32}),
        ({"size": 0}, {"size": -1}),
        ({"offset": 0}, {"offset": -1}),
        ({"target": b"../x"}, {"target": b"x\0"}),
        ({"size": 8 << 20, "chunks": bytes(32)}, {"size": 8 << 20, "chunks": bytes(64)}),
        ({"size": 8 << 20, "offset": 1, "chunks": bytes(64)}, {"size": 8 << 20, "offset": 1, "chunks": bytes(32)}),
    ],
)
def test_the_limits_of_an_entry(valid, invalid):
    assert decode(encode(with_entry(**valid))) == with_entry(**valid)
    with pytest.raises(BadRequest):
        decode(encode(with_entry(**invalid)))


@pytest.mark.parametrize("version", [0, 2])
def test_another_format_is_rejected(version):
    with pytest.raises(BadRequest, match=f"has format {version}"):
        from_stored(version=version)


def test_a_download_names_a_file_from_the_working_directory():
    assert list(map(local_path, (b"local/code/d/a", b"local/d/a", b"alloc/d/a"))) == [b"d/a", b"d/a", b"a"]


@pytest.mark.parametrize(
    ("actions", "creator", "winner"),
    [
        ("write write write write", 0, 1),
        ("write keep write write", 0, 2),
        ("write keep keep write", 0, 3),
        ("write write write", 1, 0),
        ("write write write", 3, 2),
        ("keep write keep", 3, 1),
        ("write delete", 0, 0),
        ("keep delete", 0, None),
    ],
)
def test_which_rank_decides_about_a_path(actions, creator, winner):
    ranks = [
        Manifest(files={FileRole.DELETED: (Entry(b"a"),)})
        if action == "delete"
        else with_entry(size=rank, digest=bytes([rank]), is_restored=action == "keep", creator=creator)
        for rank, action in enumerate(actions.split())
    ]
    merged = merge(ranks)
    kept = [(entry.size, entry.creator) for entry in merged.entries]
    assert kept == ([] if winner is None else [(winner, creator or winner + 1)])
    assert bool(merged.of(FileRole.DELETED)) == (winner is None)
    assert contested(ranks) == [b"a"] * (actions.count("write") > 1)


def test_an_upload_is_unchanged_only_if_no_rank_has_touched_the_file():
    written, deleted, kept = map(Entry, (b"a", b"b", b"c"))
    first = Manifest(
        files={FileRole.UNCHANGED: (written, deleted, kept), FileRole.UNDECLARED: (Entry(b"e", size=1),)},
        checkpoint=b"first",
    )
    merged = merge(
        [
            first,
            Manifest(
                files={
                    FileRole.WRITTEN: (written,),
                    FileRole.DELETED: (deleted,),
                    FileRole.UNDECLARED: (Entry(b"e", size=2),),
                }
            ),
        ]
    )
    assert (merged.checkpoint, merged.of(FileRole.UNCHANGED), merged.of(FileRole.UNDECLARED)) == (
        b"first",
        (kept,),
        first.of(FileRole.UNDECLARED),
    )


@pytest.mark.parametrize("role", [*WITH_CONTENT, FileRole.DELETED])
def test_no_entry_of_a_manifest_leaves_its_directory_or_misstates_a_size(role):
    for entry in [Entry(b"../up")] + [Entry(b"a", size=1)] * (role is not FileRole.DELETED):
        with pytest.raises(BadRequest):
            decode(encode(Manifest(files={role: (entry,)})))


def test_a_merge_keeps_what_each_rank_says_about_its_files():
    a, b, c = map(Entry, (b"a", b"b", b"c"))
    first = Manifest(
        files={FileRole.LEFT_CHANGED: (a, b)},
        omitted={FileRole.LEFT_NEW: 1, FileRole.LEFT_CHANGED: 2},
        awaited=((b"a",),),
        local_directories=(b"/a",),
    )
    second = Manifest(
        files={FileRole.LEFT_CHANGED: (b, c), FileRole.UNDECLARED: (a,)},
        omitted={FileRole.LEFT_NEW: 2, FileRole.LEFT_CHANGED: 7, FileRole.UNDECLARED: 4},
        awaited=((b"a",), (b"b",)),
        local_directories=(b"/b",),
    )
    assert merge([first, second]) == Manifest(
        files={FileRole.LEFT_CHANGED: (a, b, c), FileRole.UNDECLARED: (a,)},
        omitted={FileRole.LEFT_NEW: 3, FileRole.LEFT_CHANGED: 7, FileRole.UNDECLARED: 4},
        awaited=second.awaited,
        local_directories=(b"/a", b"/b"),
    )


def test_a_directory_with_the_name_of_a_database_displaces_no_file():
    ranks = [Manifest.plain([Entry(b"a", Kind.DIRECTORY)]), Manifest.plain([Entry(b"a-wal")])]
    assert {entry.path for entry in merge(ranks).entries} == {b"a", b"a-wal"}


@pytest.mark.parametrize("creator", [0, 1])
def test_ranks_conflict_unless_they_have_opened_a_restored_database(creator):
    paths = (b"db", b"db-wal", b"rows")
    ranks = [Manifest.plain(Entry(path, digest=text, creator=creator) for path in paths) for text in (b"a", b"b")]
    assert conflicting(ranks) == list(paths[2:] if creator else paths)


def files(manifest, role):
    return [*manifest.written(role), *manifest.left_alone(role)]


def paths_by_role(read):
    return {role: [entry.path for entry in read(role)] for role in (Role.CHECKPOINT, Role.OUTPUTS, Role.CHANGES)}


def test_each_file_of_a_generation_has_a_role():
    generation = Manifest(
        files={
            FileRole.WRITTEN: (Entry(b"c/step"), Entry(b"out/score")),
            FileRole.UNCHANGED: (Entry(b"c/base"), Entry(b"out/readme")),
            FileRole.DELETED: (Entry(b"out/old"),),
            FileRole.UNDECLARED: (Entry(b"plot"),),
        },
        checkpoint=b"c",
        outputs=(b"out",),
    )
    assert paths_by_role(partial(files, generation)) == {
        "checkpoint": [b"c/step", b"c/base"],
        "outputs": [b"out/score", b"out/readme"],
        "changes": [b"plot"],
    }
    assert paths_by_role(generation.written)[Role.OUTPUTS] == [b"out/score"]
    assert paths_by_role(generation.deleted) == {"checkpoint": [], "outputs": [b"out/old"], "changes": []}
    results = generation.without_checkpoint()
    assert paths_by_role(partial(files, results)) == paths_by_role(partial(files, generation)) | {"checkpoint": []}


def test_without_declared_outputs_all_new_and_changed_files_are_outputs():
    plain = Manifest(files={FileRole.UNDECLARED: (Entry(b"plot"),)})
    assert paths_by_role(partial(files, plain)) == {"checkpoint": [], "outputs": [b"plot"], "changes": []}
    publishing = Manifest(
        files={FileRole.WRITTEN: (Entry(b"m"),), FileRole.UNDECLARED: plain.of(FileRole.UNDECLARED)},
        outputs=(b"m",),
        has_only_published=True,
    )
    assert paths_by_role(partial(files, publishing)) == {"checkpoint": [], "outputs": [b"m", b"plot"], "changes": []}
