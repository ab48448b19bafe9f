"""A node's shared trees, and local directories that are put."""

import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from orch.model.errors import BadRequest
from orch.model.run_data.data_refs import NODE_ATTRIBUTE
from orch.node.run_data.host.input_trees import IDLE_SECONDS, InputTrees, TreeID
from orch.sdk.launch.uploads.data_upload import DataUpload

TREE = TreeID("7-team", "abc", "123")


def trees_at(directory, boot="first"):
    return InputTrees(directory / "inputs", directory / "alloc", boot)


def obtain(trees, fill, wait=lambda: None):
    with trees.holding(TREE):
        return trees.obtain(TREE, fill, wait)


def test_parallel_readers_wait_for_one_download_and_see_no_partial_tree(tmp_path):
    trees, waiting, fills = trees_at(tmp_path), threading.Event(), []

    def fill(draft):
        fills.append(draft)
        (draft / "first").touch()
        assert waiting.wait(30)
        trees.free_space(lambda: True)
        assert not trees.path(TREE).exists() and trees.attributes() == {}
        (draft / "second").touch()

    with ThreadPoolExecutor(8) as pool:
        seen = pool.map(lambda _: sorted(path.name for path in obtain(trees, fill, waiting.set).iterdir()), range(8))
        assert list(seen) == [["first", "second"]] * 8
    assert (len(fills), trees.attributes()) == (1, {NODE_ATTRIBUTE: "abc"})


def test_a_failed_download_continues_and_a_reboot_has_the_tree_verified(tmp_path):
    found = []

    def fail(draft):
        (draft / "part").touch()
        raise OSError

    def fill(draft):
        found.append([path.name for path in draft.iterdir()])

    with pytest.raises(OSError):
        obtain(trees_at(tmp_path), fail)
    for boot in ("first", "first", "second"):
        obtain(trees_at(tmp_path, boot), fill)
    assert found == [["part"], ["part"]]
    assert len(list(tmp_path.glob("inputs/*/*"))) == 1


def test_an_unused_tree_ends_with_its_namespace_or_after_a_week(tmp_path):
    trees = trees_at(tmp_path)
    path = obtain(trees, lambda _: None)
    (cache,) = trees.trim(time.time())
    assert (cache.namespace, cache.namespace_index, path.exists()) == ("team", 7, True)
    trees.retire([cache.name])
    assert not path.exists()
    obtain(trees, lambda _: None)
    assert trees.trim(time.time() + IDLE_SECONDS + 1) == ()


@pytest.mark.parametrize(
    ("make", "message"),
    [
        (lambda top: None, "has no data"),
        (lambda top: top.rmdir(), "cannot read .*data: No such file"),
        (lambda top: (top / "gone").symlink_to("nowhere"), "cannot read .*: No such file"),
        (lambda top: (top / "up").symlink_to(".."), "leads to a directory that contains it"),
        (lambda top: os.mkfifo(top / "pipe"), "a socket, a pipe or a device"),
    ],
)
def test_what_cannot_be_put_is_named(tmp_path, make, message):
    (top := tmp_path / "data").mkdir()
    make(top)
    with pytest.raises(BadRequest, match=message):
        DataUpload(top)


def test_a_mounted_tree_counts_once_for_each_namespace_that_reads_it(tmp_path):
    trees = trees_at(tmp_path)
    obtain(trees, lambda draft: (draft / "file").write_bytes(bytes(100_000)))
    assert trees.mounted() == ()
    for alloc_id, reader in (("a", "9-my-team"), ("b", "9-my-team"), ("c", "7-team")):
        (tmp_path / "alloc" / alloc_id).mkdir(parents=True)
        (tmp_path / "alloc" / alloc_id / ".main.inputs").write_text(f"reader={reader}\n{TREE}")
    found = [(one.namespace, one.namespace_index, one.size) for one in trees.mounted()]
    assert found == [("team", 7, 100_000), ("my-team", 9, 100_000)]


def test_a_mounted_tree_is_measured_once_with_all_its_allocations(tmp_path):
    trees = trees_at(tmp_path)
    obtain(trees, lambda draft: (draft / "file").write_bytes(b"x" * 100_000))
    assert trees.measure_mounted() == []
    for alloc_id, lease in (("a", f"reader=9-team\n{TREE}"), ("of-release-0.5.0", str(TREE))):
        (tmp_path / "alloc" / alloc_id).mkdir(parents=True)
        (tmp_path / "alloc" / alloc_id / ".main.inputs").write_text(lease)
    found = [(use.apparent_bytes, readers) for use, readers in trees.measure_mounted()]
    assert found == [(100_000, {"a", "of-release-0.5.0"})]
