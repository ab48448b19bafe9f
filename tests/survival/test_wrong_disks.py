"""Damaged or mismatched disks and files are reported, and the healthy servers keep every write."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.group import Group, three_servers
from tests.support.wait import wait_until
from tests.support.writes import Writers

pytestmark = [pytest.mark.slow, pytest.mark.extended]


@pytest.fixture(scope="module")
def group(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Group]:
    with three_servers(tmp_path_factory.mktemp("data")) as group:
        yield group


def flip(path: Path) -> None:
    """Change one bit in the middle of a file."""
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)


def test_each_disk_fault_is_reported_and_no_write_is_lost(group: Group, tmp_path: Path) -> None:
    def orch(*arguments: str) -> tuple[int, str]:
        done = group.ray.orch(*arguments)
        return done.returncode, done.stdout + done.stderr

    def down() -> None:
        assert group.ray.orch("down", "--address", group.ray.address).returncode == 0

    writers = Writers(group.addresses)
    wait_until(lambda: len(writers.acks) > 100, "writes", timeout=120)
    writers.stop()
    saved = tmp_path / "state.snap"
    assert orch("operator", "snapshot", "save", str(saved))[0] == 0
    assert orch("operator", "snapshot", "restore", str(saved))[0] == 0  # makes each server write its own snapshot
    snapshots = group.data / "server-c" / "snapshots"
    wait_until(lambda: list(snapshots.glob("*.snapshot")), "a snapshot on disk")
    flip(saved)
    for what in ("restore", "inspect"):
        code, said = orch("operator", "snapshot", what, str(saved))
        assert code == 1 and "Traceback" not in said, said
    group.check(writers)

    down()
    peers = tmp_path / "peers.json"
    peers.write_text(json.dumps([{"id": "2"}, {"id": "9"}]))
    done = group.ray.orch("operator", "raft", "recover", "-yes", "-address", group.ray.address,
                          "-data-dir", str(group.data), str(peers))  # fmt: skip
    assert done.returncode == 1
    assert "no disk here holds server 9; there are: 1 on a, 2 on b, 3 on c" in done.stderr

    identity = group.data / "server-b" / "identity.json"
    own = identity.read_text()
    identity.write_text(own.replace(json.loads(own)["ClusterID"], "another"))
    done = group.up()
    assert done.returncode == 1 and "hold servers of two clusters" in done.stderr, done.stderr
    identity.write_text(own)

    flip(max(snapshots.glob("*.snapshot")))
    done = group.up()
    assert done.returncode == 0 and "is damaged: remove this server from the cluster" in done.stdout + done.stderr
    assert "is damaged" in orch("status")[1]
    code, said = orch("operator", "raft", "remove-peer", "-peer-id=3")
    assert code == 0, said
    code, said = orch("operator", "raft", "add-peer", "-host=c")
    assert code == 0, said
    group.check(writers)
