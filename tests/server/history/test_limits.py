"""What history keeps and what it gives up at each of its limits, and while the archive fails."""

import pytest

import orch
from orch.core.state.workloads.job_history import saved_allocs
from orch.model.errors import NotFound
from orch.model.values import DAY, HOUR
from orch.node.fs import spool
from orch.node.watchers.disk import gc
from tests.server.history.archive_state import MODEL, collected, files, is_archived, outage, trim
from tests.support.history import LONG, OUTPUT, batch, cli, maintain, stored, world_of
from tests.support.wait import wait_until

pytestmark = pytest.mark.extended

NOISE = "head -c 400000 /dev/urandom"


def test_the_budget_takes_outputs_first_and_then_the_oldest_jobs(tmp_path, monkeypatch):
    monkeypatch.setattr("orch.server.history.keeper.TAIL_BYTES", 512 << 10)
    with world_of(
        tmp_path, {"history.max_mb": "1", "history.max_jobs": "3", "history.output_retention": "1ms"}
    ) as world:
        first = collected(world, "first", f"{NOISE}; {MODEL}", task=OUTPUT)
        trim(world)
        assert len(world.log(first)) == 400_000
        with pytest.raises(NotFound, match=r"outputs were evicted.*history\.max_mb"):
            world.generations("first")

        kept = [collected(world, name, NOISE) for name in ("second", "third")]
        wait_until(lambda: world.row("first") is None)
        with pytest.raises(NotFound):
            world.log(first)
        assert [len(world.log(one)) for one in kept] == [400_000] * 2
        maintain(world, later=600)
        assert 800_000 < stored(world, "default")[0] <= 1 << 20

        for name in ("fourth", "fifth"):
            collected(world, name, "echo small")
        trim(world, later=365 * DAY)  # without an archive, age is no limit
        assert [one["ID"] for one in world.client.get("/v1/history/jobs").data] == ["fifth", "fourth", "third"]


def test_the_archive_keeps_a_job_for_its_retention(tmp_path):
    archive = tmp_path / "archive"
    options = {"archive.url": str(archive), "archive.retention": "48h"}
    with world_of(tmp_path, options) as world:
        alloc = collected(world, "old", "seq 5000; echo weights > local/model", task=OUTPUT)
        wait_until(lambda: is_archived(world, "old"))
        trim(world, later=47 * HOUR)
        assert world.log(alloc) == LONG
        assert files(archive)

        trim(world, later=49 * HOUR)
        for read in (lambda: world.log(alloc), lambda: world.client.get("/v1/outcome/job/old")):
            with pytest.raises(NotFound):
                read()
        wait_until(lambda: world.row("old") is None)
        maintain(world, later=7200)
        assert (files(archive), stored(world, "default")) == ([], [0])


def test_a_failing_archive_loses_nothing_and_the_servers_copy_stays_readable(tmp_path):
    archive = tmp_path / "archive"
    with world_of(tmp_path, {"archive.url": str(archive), "history.max_mb": "1"}) as world:
        early = collected(world, "early", f"seq 5000; {MODEL}", task=OUTPUT)
        wait_until(lambda: is_archived(world, "early") and not world.row("early").output_bytes)
        with outage(archive):
            late = collected(world, "long", "seq 5000")
            collected(world, "late", MODEL, task=OUTPUT)
            trim(world)
            maintain(world, later=7200)
            assert world.client.get("/v1/outcome/job/late").data["Status"] == "complete"
            assert world.generations("late")
            assert world.log(late) == LONG
            marker, _, rest = world.log(early).partition(b"\n")
            assert (marker, rest) == (
                b"[orch: earlier output is in the archive, which cannot be read now]",
                LONG[-4096:],
            )
            with pytest.raises(AssertionError, match="could not be read: their start is in the archive"):
                cli(world, "job", "logs", "early")
            lines = []
            with pytest.raises(orch.Unavailable, match="incomplete: their start is in the archive"):
                lines.extend(orch.Cluster(world.client).job("early").logs())
            assert (lines[0], lines[-1]) == (marker.decode(), "5000")
        wait_until(lambda: is_archived(world, "late") and not world.row("late").output_bytes)
        maintain(world, later=7200)
        assert stored(world, "default")[0] < 1 << 20
        assert "1500000" in cli(world, "job", "outputs", "-list", "late")
        assert world.log(late) == world.log(early) == LONG


def test_a_job_that_runs_again_leaves_no_partial_logs_in_the_archive(tmp_path):
    archive, end = tmp_path / "archive", tmp_path / "end"
    with world_of(tmp_path, {"archive.url": str(archive)}) as world:
        world.finish(batch("again", "echo once"))
        wait_until(lambda: (row := world.row("again")) and row.record and row.logs and is_archived(world, "again"))
        world.submit(batch("again", f"for _ in $(seq 600); do test -e {end} && exit; date +%N; sleep 0.1; done"))
        partial = set()
        wait_until(
            lambda: partial.update(one.name for one in world.row("again").logs if one.is_partial) or len(partial) > 2
        )
        assert not partial & {one.name for one in files(archive)}
        end.touch()


def test_a_node_whose_disk_is_nearly_full_keeps_logs_until_they_are_stored(tmp_path, monkeypatch):
    monkeypatch.setattr(gc, "measure_disk", lambda _: gc.DiskUse(bytes=101, inodes=0))
    monkeypatch.setattr(spool, "GRACE", HOUR)
    with world_of(tmp_path, {}, is_started=False) as world:
        [alloc] = world.finish(batch("full", "echo no space left"))
        client = world.parts.nodes["n1"].client
        wait_until(lambda: client._collector.collect() or not client.runners())
        world.do(world.start())
        wait_until(lambda: saved_allocs(world.row("full")))
        wait_until(lambda: not spool.Spool(client.data_dir).entries())
        assert world.log(alloc) == b"no space left\n"

        world.collect("full")
        with pytest.raises(NotFound, match='has no task "mian"'):
            list(world.client.read(f"/v1/client/fs/logs/{alloc}", task="mian", type="stdout"))
