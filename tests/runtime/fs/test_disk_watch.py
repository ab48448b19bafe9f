"""Allocations that use more disk space than they requested."""

from __future__ import annotations

from pathlib import Path

from orch.runtime.fs.disk_space import used_bytes
from tests.support.node import TestNode, job
from tests.support.wait import wait_until


def test_sparse_files_and_symlinks_count_by_their_disk_usage(tmp_path: Path) -> None:
    (tmp_path / "a" / "b").mkdir(parents=True)
    empty = used_bytes(str(tmp_path))
    (tmp_path / "a" / "b" / "full").write_bytes(b"x" * 1_000_000)
    with (tmp_path / "sparse").open("wb") as file:
        file.truncate(1 << 30)
    (tmp_path / "loop").symlink_to(tmp_path)
    assert 1_000_000 <= used_bytes(str(tmp_path)) - empty < 1_100_000


def test_an_allocation_over_its_ephemeral_disk_size_gets_one_event(tmp_path: Path) -> None:
    node = TestNode(tmp_path)
    try:
        script = "head -c 3000000 /dev/zero > ../alloc/data/large; echo up; exec sleep 100"
        alloc = node.submit(job({"script": script}, EphemeralDisk={"SizeMB": 1}))
        modest = node.submit(job({"script": "echo up; exec sleep 100"}, EphemeralDisk={"SizeMB": 1}))
        for one in (alloc, modest):
            node.wait(one, "running")
        wait_until(lambda: "up" in node.log(alloc) and "up" in node.log(modest))
        node.client._disk_watch.look()
        node.client._disk_watch.look()
        states = {one.id: one.task_states["main"].events for one in node.client.allocs()}
        told = [event.display_message for event in states[alloc.id] if "disk, but requested" in event.display_message]
        assert told == ["This allocation uses 2 MB of its node's disk, but requested 1 MB"]
        assert not any("disk, but requested" in event.display_message for event in states[modest.id])
    finally:
        node.close()
