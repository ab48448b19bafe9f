"""Backups with run data, and what a restore says about run data."""

import random
from pathlib import Path

import pytest

from orch.common.run_data.backup import BackupChunks
from orch.common.run_data.remote import Remote
from orch.core.state.run_data import stored
from orch.core.watchers import nodes
from orch.model.errors import DiskFull, NotFound
from orch.model.values import HOUR
from tests.support.backups import command as command
from tests.support.backups import lose_copies
from tests.support.history import batch, world_of
from tests.support.wait import wait_until


@pytest.fixture
def world(tmp_path):
    with world_of(tmp_path / "cluster", {}, is_started=False) as made:
        yield made


def queue(world, job, blob="part-0", size=1 << 20, namespace="default"):
    """A job that waits for a node, with a blob."""
    data = random.Random(job + blob).randbytes(size)
    world.submit(batch(job, "true", Datacenters=["nowhere"], Namespace=namespace))
    world.client.put(f"/v1/blob/{blob}", data, job=job, namespace=namespace)
    return data


def read(world, job, blob="part-0", namespace="default"):
    return b"".join(world.client.read(f"/v1/blob/{blob}", job=job, namespace=namespace))


def chunk_files(directory):
    return sorted(directory.glob("chunks/*/*/*"))


@pytest.mark.slow
@pytest.mark.parametrize("has_bucket", [(False, True), (True, False), (True, True)])
def test_a_backup_moves_to_new_hosts_and_the_other_store(tmp_path, command, has_bucket):
    backup = tmp_path / "backup"
    bucket = {"run_data.url": str(tmp_path / "bucket")}
    source, target = ({"acl_enabled": "1", **(bucket if wanted else {})} for wanted in has_bucket)
    with world_of(tmp_path / "old", source) as old:
        old.client.put("/v1/namespace/team", {"Name": "team"})
        data = queue(old, "train", namespace="team")
        [alloc] = old.finish(batch("night", "seq 5000"))
        old.collect("night")
        [lost_node] = old.client.nodes()
        command(old, "operator backup save", backup)
    assert not any(path.stat().st_mode & 0o077 for path in (backup, *backup.rglob("*")))
    with world_of(tmp_path / "new", target, servers=3) as new:
        warnings = command(new, "operator snapshot restore", "-dry-run", backup / "state.snap").err
        assert ("missing for job 'train' in namespace 'team'" in warnings) != all(has_bucket)
        amount = "0 B" if all(has_bucket) else "1.0 MiB"
        assert f"would send {amount}" in command(new, "operator backup restore", "-dry-run", backup).out
        assert not new.cluster.read(stored.chunks)
        assert "another cluster" in command(new, "operator backup save", backup, code=1).err
        if all(has_bucket):
            assert "run-data take-over" in warnings
            command(new, "operator run-data take-over")
        warnings = command(new, "operator backup restore", backup).err
        assert "missing" not in warnings and "take-over" not in warnings
        new.client = type(new.client)(new.address, token=old.token)
        assert read(new, "train", namespace="team") == data
        assert new.log(alloc).endswith(b"4999\n5000\n")
        assert new.client.get(f"/v1/node/{lost_node['ID']}").data["Status"] == "initializing"
        assert len(new.finish(batch("next", "true", group={"Count": 2}))) == 2


def test_a_save_copies_only_what_is_new_or_damaged(world, tmp_path, command):
    backup = tmp_path / "backup"
    queue(world, "first")
    command(world, "operator backup save", backup)
    [first] = chunk_files(backup)
    queue(world, "second")
    assert "2.0 MiB of run data, 1.0 MiB of it new" in command(world, "operator backup save", backup).out
    first.write_bytes(first.read_bytes()[::-1])
    assert "1.0 MiB of it new" in command(world, "operator backup save", backup).out
    world.client.delete("/v1/job/first", purge=True)
    assert "0 B of it new" in command(world, "operator backup save", backup).out
    assert not first.exists()
    assert "neither empty nor a backup" in command(world, "operator backup save", tmp_path, code=1).err
    assert "no finished backup" in command(world, "operator backup restore", tmp_path, code=1).err


def test_a_failed_save_keeps_the_backup_and_a_slow_save_pins(world, tmp_path, command, monkeypatch):
    backup = tmp_path / "backup"
    queue(world, "first")
    command(world, "operator backup save", backup)
    before = {path: path.read_bytes() for path in (backup / "state.snap", *chunk_files(backup))}
    world.client.delete("/v1/job/first", purge=True)
    queue(world, "second")
    errors = [NotFound("replaced"), DiskFull("full")]
    download = BackupChunks.download

    def interrupted(*arguments):
        lost = download(*arguments)
        assert "another command" in command(world, "operator backup save", backup, code=1).err
        if errors:
            raise errors.pop()
        return lost

    monkeypatch.setattr(BackupChunks, "download", interrupted)
    command(world, "operator backup save", backup, code=1)
    assert before == {path: path.read_bytes() for path in before}
    monkeypatch.setattr(Remote, "get", lambda *_: pytest.fail("the interrupted save has copied the chunk"))
    command(world, "operator backup save", backup)
    assert all(chunk.pin_clock is not None for chunk in world.cluster.read(stored.chunks).values() if chunk.references)


def test_a_restore_replaces_lost_copies_and_names_what_stays_lost(world, tmp_path, command):
    backup = tmp_path / "backup"
    data = queue(world, "train")
    queue(world, "unlucky", size=5000)
    command(world, "operator backup save", backup)
    queue(world, "train", "part-1")
    lose_copies(world)
    assert "previous backup" in command(world, "operator backup save", backup, code=1).err
    assert "missing for job 'train'" in command(world, "operator backup save", tmp_path / "partial", code=2).err
    min(chunk_files(backup), key=lambda path: path.stat().st_size).write_bytes(b"damaged")
    warnings = command(world, "operator backup restore", backup, code=2).err
    assert "missing for job 'unlucky'" in warnings
    assert "missing for job 'train'" not in warnings
    assert "newer run data of job 'train' in namespace 'default' is lost" in warnings
    assert read(world, "train") == data
    assert world.client.get("/v1/blobs", job="train").data == ["part-0"]


@pytest.mark.slow
@pytest.mark.skipif(not Path("/proc/self/mem").exists(), reason="needs a file whose reads fail with EIO")
def test_a_bad_sector_in_a_backup_costs_only_its_chunk(world, tmp_path, command):
    def damage_smallest():
        path = min(chunk_files(backup), key=lambda path: path.stat().st_size)
        path.unlink()
        path.symlink_to("/proc/self/mem")

    backup = tmp_path / "backup"
    data = queue(world, "train")
    queue(world, "unlucky", size=5000)
    command(world, "operator backup save", backup)
    damage_smallest()
    command(world, "operator backup save", backup)
    assert not any(path.is_symlink() for path in chunk_files(backup))
    damage_smallest()
    lose_copies(world)
    assert "missing for job 'unlucky'" in command(world, "operator backup restore", backup, code=2).err
    assert read(world, "train") == data


@pytest.mark.slow
def test_a_restore_names_newer_data_and_can_be_undone(world, tmp_path, command):
    queue(world, "train")
    printed = command(world, "operator snapshot save", tmp_path / "a")
    assert printed.out == f"Saved the snapshot as {tmp_path / 'a'}\n"
    assert "no run data" in printed.err
    progress = queue(world, "train", "part-1")
    data = queue(world, "newer")
    command(world, "operator snapshot save", tmp_path / "b")
    job, duration = command(world, "operator snapshot restore", tmp_path / "a").err.splitlines()
    assert job.startswith("1.0 MiB of run data of job 'newer'")
    assert "stays for 24h" in duration
    assert read(world, "train", "part-1") == progress
    wait_until(lambda: world.parts.server.replica.is_leader)
    world.do(world.parts.server.run_data.upkeep.round(23 * 3600))
    assert not command(world, "operator snapshot restore", tmp_path / "b").err
    assert read(world, "newer") == data


@pytest.mark.slow
def test_a_restored_node_is_ready_at_its_heartbeat_and_keeps_its_single_copy_task(world, tmp_path, command):
    disconnect = {"Disconnect": {"LostAfter": HOUR, "Replace": False}}
    world.submit(batch("single", "sleep 60", group=disconnect))
    [alloc] = wait_until(lambda: world.client.get("/v1/allocations").data)
    command(world, "operator snapshot save", tmp_path / "saved")
    world.client.delete("/v1/job/single")
    with world_of(tmp_path / "new", {}, is_started=False) as new:
        command(new, "operator snapshot restore", tmp_path / "saved")
        node = new.cluster.read(lambda state: state.node(alloc["NodeID"]))
        assert not node.is_ready
        context = {"now": 0, "ids": new.parts.server.ids}
        missed = new.cluster.read(lambda state: nodes.miss_heartbeats(state, [node.id], **context))
        heard = new.cluster.read(lambda state: nodes.update_status(state, node.id, "ready", **context))
        assert (missed[0].status, heard[0].status) == ("disconnected", "ready")


@pytest.mark.slow
def test_a_snapshot_of_an_earlier_release_says_that_it_has_no_records(world, command):
    snapshot = Path(__file__).parents[2] / "compat/0.3.0/cluster.snap"
    assert "has no records of run data" in command(world, "operator snapshot restore", "-dry-run", snapshot).err
