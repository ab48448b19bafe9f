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
