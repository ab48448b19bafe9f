"""Reading chunks back from written files."""

from orch.core.run_data.chunks import digest_of
from orch.core.run_data.manifest import Entry
from orch.node.run_data.tasks.shared_tree import SharedTree

PACK = digest_of(b"onetwo")


def test_a_pack_is_read_back_from_files_in_any_order_unless_it_has_other_files(tmp_path):
    entries = []
    for path, content, offset in (("a", b"two", 3), ("b", b"one", 0), ("c", b"two", 3), ("d", b"two", 3)):
        (tmp_path / path).write_bytes(content)
        entries.append(Entry(path.encode(), size=3, chunks=PACK, offset=offset))
    assert SharedTree(entries, tmp_path).read(PACK) == b"onetwo"
    assert SharedTree(entries[:1], tmp_path).read(PACK) is None
    assert SharedTree(entries, tmp_path).read(digest_of(b"other")) is None


def test_a_changed_or_missing_file_leaves_only_the_cache(tmp_path):
    entries = [Entry(b"a", size=6, chunks=PACK)]
    for _ in range(2):
        assert SharedTree(entries, tmp_path).read(PACK) is None
        assert SharedTree(entries, tmp_path, cached={PACK: b"onetwo"}.get).read(PACK) == b"onetwo"
        (tmp_path / "a").write_bytes(b"edited")
    assert SharedTree([], tmp_path, cached={PACK: b"onetwo"}.get).read(PACK) is None


def test_a_manifest_cannot_make_the_node_read_more_than_a_chunk(tmp_path, monkeypatch):
    monkeypatch.setattr("orch.node.run_data.tasks.shared_tree.CHUNK_BYTES", 5)
    (tmp_path / "a").write_bytes(b"one")
    (tmp_path / "b").write_bytes(b"two")
    entries = [Entry(b"a", size=3, chunks=PACK), Entry(b"b", size=3, chunks=PACK, offset=3)]
    assert SharedTree(entries, tmp_path).read(PACK) is None


def test_a_tree_exists_while_one_of_its_directories_does(tmp_path):
    assert [SharedTree([], tmp_path / "draft", *others).exists() for others in ([], [tmp_path])] == [False, True]
