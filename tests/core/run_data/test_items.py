"""A node's decisions about the run data of items."""

import pytest

from orch.core.run_data import items
from orch.core.run_data.lineage import Lineage, Moment
from orch.core.run_data.manifest import Entry, Kind, Manifest
from orch.core.run_data.tree import Status


@pytest.mark.parametrize("path", ["local", "local/", "/local/a", "secrets/a", "local/../a", "local/./a", "local/a\0"])
def test_a_worker_names_only_plain_paths_below_local(path):
    assert items.is_below_local("local/a/..b")
    assert not items.is_below_local(path)


@pytest.mark.parametrize(
    ("keys", "has_own_root", "is_private"),
    [(["image"], True, True), ([], False, False)]
    + [(["image", key], True, False) for key in ("ipc_mode", "volumes", "mount", "mounts")],
)
def test_shared_memory_is_private_only_without_a_way_to_share_it(keys, has_own_root, is_private):
    assert items.has_private_ipc(keys, has_own_root=has_own_root) == is_private


@pytest.mark.parametrize(("path", "covers"), [("/dev", True), ("dev/shm/", True), ("/dev/shm/a", False), ("/d", False)])
def test_which_mounts_supply_the_shared_memory(path, covers):
    assert items.covers_shared_memory(["/data", path]) == covers


@pytest.mark.parametrize(
    ("signal", "exit_code", "was_stopped", "is_kill"),
    [(9, 0, False, True), (0, 137, False, True), (0, 128, False, False), (0, 1, False, False), (9, 137, True, False)],
)
def test_only_a_signal_from_outside_is_a_kill(signal, exit_code, was_stopped, is_kill):
    assert items.is_kill(signal, exit_code, was_stopped=was_stopped) == is_kill


@pytest.mark.parametrize(
    ("lineage", "is_stored"),
    [
        (Lineage(), False),
        (Lineage(exit=Moment()), False),
        (Lineage(exit=Moment(), base="earlier"), True),
        (Lineage(exit=Moment(reason_not_to_restore="a save was cut off")), True),
    ],
)
def test_a_retry_stores_only_files_that_it_may_replace(lineage, is_stored):
    assert items.must_store_before_retry(lineage) == is_stored


def test_an_item_without_a_stored_checkpoint_has_started_with_the_uploaded_files():
    files = [b"c/sub/same", b"c/resized", b"c/touched", b"c/new/file"]
    listing = {path: Status(size=1, mtime_ns=1) for path in files}
    listing |= {path: Status(kind=Kind.DIRECTORY) for path in (b"c", b"c/sub", b"c/new")}
    uploaded = {b"c/sub/same": (1, 1), b"c/resized": (2, 1), b"c/touched": (1, 2), b"c/deleted": (1, 1)}
    assert items.initial_listing(listing, uploaded, b"c").keys() == {b"c", b"c/sub", b"c/sub/same"}
    assert items.initial_listing(listing, {}, b"c").keys() == {b"c"}


def test_a_generation_has_the_files_under_the_items_index():
    paths = [b"local/code/ckpt/step", b"local/code/ckpt2", b"local/code/out/a", b"local/code/out/uploaded"]
    files = Manifest.plain(map(Entry, paths))
    stored = items.item_generation(files, items.Item(2, 7, b"local/code/ckpt"), [b"local/code/out/a"])
    names = [entry.path for entry in stored.entries if not entry.target]
    assert names == [b"local/checkpoint/item-7/step", b"interrupted/7/out/a"]
    assert stored.checkpoint == b"local/checkpoint"


@pytest.mark.parametrize("rivals", [(), (b"local/code/home/a", b"local/code/parent", b"local/code/parent_/a")])
def test_an_attempts_files_return_to_their_paths(rivals):
    paths = [b"local/code/out/a", b"local/home/a", b"local/a", b"local/results/a", *rivals]
    item = items.Item(2, 7, b"local/code/ckpt")
    stored = items.item_generation(Manifest.plain(map(Entry, paths)), item, paths)
    assert len({entry.path for entry in stored.entries}) == len(stored.entries)
    assert [entry.path for entry in items.attempt_files(stored, item)] == paths
