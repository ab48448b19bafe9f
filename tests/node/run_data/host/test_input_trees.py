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


def add(trees, space, key, used_at):
    tree = TreeID(space, key, "123")
    with trees.holding(tree):
        os.utime(trees.obtain(tree, lambda _: None, lambda: None), (used_at, used_at))
    return tree


def keys(trees):
    return trees.attributes().get(NODE_ATTRIBUTE, "")


def lease(directory, *lines):
    (directory / "alloc/a").mkdir(parents=True, exist_ok=True)
    (directory / "alloc/a/.main.inputs").write_text("\n".join(map(str, lines)))


@pytest.fixture
def trees(tmp_path):
    """The oldest tree is the only tree of its namespace."""
    made = trees_at(tmp_path)
    for used_at, (space, key) in enumerate((("8-small", "s"), ("7-team", "c"), ("7-team", "a"), ("7-team", "b"))):
        add(made, space, key, used_at)
    return made


def test_the_namespace_with_the_most_trees_loses_its_oldest_until_the_disk_has_room(trees, tmp_path):
    trees.free_space(lambda: keys(trees).count(",") > 2)
    assert (keys(trees), list(tmp_path.glob("inputs/.deleted*"))) == ("a,b,s", [])


def test_only_the_last_used_trees_are_advertised_and_each_change_is_announced(trees, monkeypatch):
    monkeypatch.setattr("orch.node.run_data.host.input_trees.ADVERTISED", 2)
    announced, oldest = [], TreeID("8-small", "s", "123")
    trees.on_change = lambda: announced.append(keys(trees))
    with trees.holding(oldest):
        trees.obtain(oldest, None, None)
    assert (keys(trees), announced) == ("b,s", [])
    trees.retire(["inputs.9-unknown"])
    trees.retire(["another cache", "inputs.8-small"])
    obtain(trees, lambda _: None)
    assert announced == ["a,b", "abc,b"]


def test_only_expired_trees_without_a_reader_are_trimmed_and_so_is_an_interrupted_deletion(trees, tmp_path):
    lease(tmp_path, "reader=8-small", TreeID("8-small", "s", "123"))
    (tmp_path / "inputs/.deleted-1/file").mkdir(parents=True)
    trees.trim(IDLE_SECONDS + 2)
    assert (keys(trees), list(tmp_path.glob("inputs/.deleted*"))) == ("a,b,s", [])


def test_a_lease_that_cannot_be_read_protects_all_trees(trees, tmp_path):
    (tmp_path / "alloc/a/.main.inputs").mkdir(parents=True)
    trees.free_space(lambda: True)
    assert keys(trees) == "a,b,c,s"


def test_a_tree_is_held_until_its_last_holder_has_finished_or_failed(trees):
    tree = TreeID("7-team", "a", "123")
    with pytest.raises(InterruptedError), trees.holding(tree):
        with trees.holding(tree):
            pass
        trees.free_space(lambda: True)
        assert keys(trees) == "a"
        raise InterruptedError
    trees.free_space(lambda: True)
    assert keys(trees) == ""


def test_without_a_boot_id_each_agent_verifies_the_trees(tmp_path):
    fills = []
    for _ in range(2):
        obtain(trees_at(tmp_path, ""), fills.append)
    assert len(fills) == 2


def test_only_the_agent_reaches_the_trees_but_any_user_can_enter_a_mounted_tree(tmp_path):
    (tmp_path / "inputs").mkdir(0o755)
    draft = trees_at(tmp_path).path(TREE).with_suffix(".draft")
    draft.mkdir(0o700, parents=True)
    tree = obtain(trees_at(tmp_path), lambda _: None)
    assert [path.stat().st_mode & 0o777 for path in (tmp_path / "inputs", tree)] == [0o700, 0o755]


def test_a_mounted_tree_takes_no_room_under_a_limit_and_a_lease_without_a_reader_counts_for_nobody(tmp_path):
    trees = trees_at(tmp_path)
    for lines in ((), (TREE, TREE)):
        lease(tmp_path, *lines)
        assert trees.mounted() == ()
    lease(tmp_path, "reader=7-team", TREE)
    assert [cache.size for cache in trees.mounted()] == [0]
    obtain(trees, lambda draft: (draft / "file").write_bytes(b"abc"))
    assert [(cache.size, cache.is_retired) for cache in trees.mounted()] == [(3, True)]


def test_a_file_that_two_mounted_trees_share_is_measured_once(trees, tmp_path):
    first, second = (TreeID("7-team", key, "123") for key in "ab")
    (trees.path(first) / "file").write_bytes(b"abc")
    (trees.path(second) / "file").hardlink_to(trees.path(first) / "file")
    lease(tmp_path, "reader=7-team", first, second)
    assert [use.apparent_bytes for use, _ in trees.measure_mounted()] == [3, 0]
