"""While the archive fails, the servers and the nodes keep what waits, and every loss is reported."""

import pytest

from orch.core.state.workloads.job_history import histories, saved_allocs
from orch.model.values import DAY
from orch.node.fs import spool
from orch.node.watchers.disk import gc
from tests.server.history.archive_state import MODEL, attention, collected, files, health, is_archived, outage, trim
from tests.support.history import LONG, OUTPUT, batch, cli, keep_only_tails, maintain, world_of
from tests.support.wait import wait_until


def spooled(world):
    return spool.Spool(world.parts.nodes["n1"].client.data_dir).entries()


@pytest.mark.extended
@pytest.mark.parametrize("limit", ["max_stored_bytes", "disk"])
def test_what_the_archive_lacks_outlasts_the_limits_of_history(tmp_path, monkeypatch, limit):
    if limit == "disk":
        monkeypatch.setattr("orch.server.run_data.upkeep.LOW_BYTES", 1 << 60)
    archive = tmp_path / "archive"
    options = {"archive.url": str(archive), "history.max_mb": "1", "history.max_jobs": "1"}
    with world_of(tmp_path, options, node={"gc_max_allocs": "0"}, servers=3) as world:
        with outage(archive):
            allocs = {name: collected(world, name, f"seq 5000; {MODEL}", task=OUTPUT) for name in ("one", "two")}
            if limit == "max_stored_bytes":
                world.client.put("/v1/namespace/default", {"Name": "default", "Policy": {"MaxStoredBytes": 1}})
            trim(world, later=10 * DAY)
            maintain(world, later=7200)
            assert not world.parts.nodes["n1"].client.runners()
            for name, alloc in allocs.items():
                assert world.log(alloc) == LONG
                assert world.log(alloc, offset=len(LONG) - 5) == b"5000\n"
                assert world.client.get(f"/v1/outcome/job/{name}").data["Status"] == "complete"
            assert "1500000" in cli(world, "job", "outputs", "-list", "one")
            assert "history of 2 jobs is waiting: the archive" in attention(world)
        wait_until(lambda: all(is_archived(world, name) for name in allocs) and not spooled(world))
        assert world.do(world.parts.nodes["n1"]._spool.may_park())
        for name, alloc in allocs.items():
            assert world.log(alloc) == LONG
            cli(world, "job", "outputs", "-o", str(tmp_path / name), name)
            assert (tmp_path / name / "model").stat().st_size == 1_500_000
        wait_until(lambda: not health(world)["FailingSince"])
        assert "Needs attention" not in attention(world)


def indexed_jobs(state):
    return sum(bool(row.record and saved_allocs(row)) for row in histories(state).values())


@pytest.mark.extended
def test_a_new_job_with_the_same_id_does_not_cost_the_waiting_outputs(tmp_path):
    archive = tmp_path / "archive"
    with world_of(tmp_path, {"archive.url": str(archive)}) as world:
        with outage(archive):
            collected(world, "nightly", MODEL, task=OUTPUT)
            world.finish(batch("nightly", "echo small > local/model", task=OUTPUT))
            # Maintenance two hours ahead would delete a piece that is written but not yet in the index.
            wait_until(lambda: world.cluster.read(indexed_jobs) == 2)
            maintain(world, later=7200)
        wait_until(lambda: not health(world)["PendingJobs"])
        assert sum(one.stat().st_size for one in files(archive)) > 1_500_000
        assert not health(world)["Losses"]


@pytest.mark.extended
def test_a_full_disk_costs_the_oldest_logs_and_says_so(tmp_path, monkeypatch):
    keep_only_tails(monkeypatch)
    archive = tmp_path / "archive"
    with world_of(tmp_path, {"archive.url": str(archive), "acl_enabled": "1"}) as world:
        with outage(archive):
            old, new = (collected(world, name, "seq 5000") for name in ("old", "new"))
            wait_until(lambda: len(spooled(world)) == 2)

            def measure(_):
                return gc.DiskUse(bytes=99 + sum(not one.is_dropped for one in spooled(world)), inodes=0)

            monkeypatch.setattr(spool, "GRACE", 0)
            monkeypatch.setattr(gc, "measure_disk", measure)
            [loss] = wait_until(lambda: health(world)["Losses"])
            assert (loss["JobID"], loss["Reason"]) == ("old", "the disk of node n1 was nearly full")
            assert "old lost a part of its history" in attention(world)
            stranger = health(world, world.client_with("stranger", 'namespace "other" { policy = "read" }'))
            assert stranger.pop("FailingSince") and not any(stranger.values())
        wait_until(lambda: is_archived(world, "old") and is_archived(world, "new"))
        assert world.log(old) == b"[orch: earlier output was not kept]\n" + LONG[-4096:]
        assert world.log(new) == LONG


@pytest.mark.extended
def test_a_purge_empties_the_spool(tmp_path, monkeypatch):
    keep_only_tails(monkeypatch)
    archive = tmp_path / "archive"
    with world_of(tmp_path, {"archive.url": str(archive)}) as world, outage(archive):
        collected(world, "private", f"seq 5000; {MODEL}", task=OUTPUT)
        wait_until(lambda: spooled(world))
        world.client.delete("/v1/job/private", purge=True)
        wait_until(lambda: not spooled(world))
        assert not files(world.parts.nodes["n1"].client.data_dir / "spool")
