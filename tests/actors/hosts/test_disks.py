"""Server data directories: creation, detection of a lost disk, and recovery with a new Raft peer set."""

from __future__ import annotations

import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from orch.actors.hosts.disks import (
    DiskLost,
    archive_directory,
    check_prepared,
    finish_founding,
    inspect_directories,
    prepare,
    recover,
)
from orch.common.storage.data_dir import LOCK_FILE, Identity
from orch.common.storage.wal import WriteAheadLog
from orch.core.raft.messages import ConfState
from orch.model.errors import StorageError
from tests.support.asking import ask
from tests.support.cluster import LocalCluster, local_cluster, until
from tests.support.forgetful_disk import forgetful_disk
from tests.support.small_jobs import sleeper


def test_two_concurrent_bootstraps_create_one_cluster(tmp_path: Path) -> None:
    directory = str(tmp_path / "server-a")
    first = Identity(server_id=1, cluster_id="x", voters=(1, 2), hosts=("a", "b"))
    assert prepare(directory, first, True) == first
    assert prepare(directory, Identity(server_id=1, cluster_id="y", voters=(1, 2, 3)), True) == first
    assert inspect_directories(directory, str(tmp_path / "node-a")).is_founding
    finish_founding(directory)
    found = inspect_directories(directory, str(tmp_path / "node-a"))
    assert (found.server, found.is_founding, found.was_node) == (first, False, False)


def test_an_empty_directory_is_a_lost_disk_and_another_identity_is_rejected(tmp_path: Path) -> None:
    directory = str(tmp_path / "server-a")
    with pytest.raises(DiskLost):
        check_prepared(directory, 1, "x")
    prepare(directory, Identity(server_id=1, cluster_id="x"))
    check_prepared(directory, 1, "x")
    with pytest.raises(StorageError, match="belongs to server 1, and this is server 2"):
        check_prepared(directory, 2, "x")
    with pytest.raises(StorageError, match="belongs to cluster x, and this is cluster y"):
        check_prepared(directory, 1, "y")
    shutil.rmtree(tmp_path / "server-a" / "log")
    with pytest.raises(DiskLost):
        check_prepared(directory, 1, "x")


def test_a_data_directory_is_archived_whole_and_never_while_in_use(tmp_path: Path) -> None:
    directory = tmp_path / "server-a"
    prepare(str(directory), Identity(server_id=7))
    with WriteAheadLog(directory / "log"), pytest.raises(StorageError, match="in use"):
        archive_directory(str(directory), patience=0.1)
    assert archive_directory(str(directory)) == str(tmp_path / "server-a.left-7")
    assert not directory.exists()
    prepare(str(directory), Identity(server_id=7))
    assert archive_directory(str(directory)) == str(tmp_path / "server-a.left-7-2")


def test_each_step_of_a_servers_directory_survives_a_power_loss(tmp_path: Path) -> None:
    directory = str(tmp_path / "server-a")
    with forgetful_disk(tmp_path, unsynced=[LOCK_FILE]) as disk:
        prepare(directory, Identity(server_id=1, voters=(1, 2)), True)
        assert disk.at_risk() == []
        finish_founding(directory)
        assert disk.at_risk() == []
        recover(directory, 1, ConfState(voters=(1,)))
        assert disk.at_risk() == []
        archive_directory(directory)
        assert disk.at_risk() == []


def test_archiving_waits_for_a_server_that_is_shutting_down(tmp_path: Path) -> None:
    directory = tmp_path / "server-a"
    prepare(str(directory), Identity(server_id=7))
    with ThreadPoolExecutor(1) as pool:
        with WriteAheadLog(directory / "log"):
            moved = pool.submit(archive_directory, str(directory))
            with pytest.raises(TimeoutError):
                moved.result(timeout=0.2)
            assert directory.exists()
        assert moved.result(timeout=30) == str(tmp_path / "server-a.left-7")


@pytest.mark.parametrize("with_snapshot", [False, True])
async def test_one_server_of_three_is_recovered_alone_with_all_data(tmp_path: Path, with_snapshot: bool) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        await ask(cluster.server, "job.register", {"Job": sleeper("first")})
        if with_snapshot:
            for server in cluster.servers.values():
                await server.replica.need_snapshot()
        await ask(cluster.server, "job.register", {"Job": sleeper("second")})
        await until(lambda: all(one.state().job("default", "second") for one in cluster.servers.values()))
        with pytest.raises(StorageError, match="in use"):
            recover(cluster.server_dir(2), 2, ConfState(voters=(2,)))
    term, index = recover(cluster.server_dir(2), 2, ConfState(voters=(2,)))
    assert term >= 1 and index > 5
    alone = LocalCluster(tmp_path)
    server = alone.start_server(2)
    try:
        await until(lambda: server.replica.is_leader and server.state().job("default", "second") is not None)
        assert server.state().job("default", "first") is not None
        await ask(server, "job.register", {"Job": sleeper("third")})
        assert server.replica.core.status().conf == ConfState(voters=(2,))
    finally:
        await alone.close()
