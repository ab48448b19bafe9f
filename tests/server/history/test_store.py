"""History in the run data store: checkpoints of collected jobs, and bad or lost data that costs no other job."""

import pytest

from orch.common.run_data.transfer import read_generation
from orch.core.run_data import log_segments
from orch.model.errors import DataLost, DiskFull, NotFound
from orch.node.rpc import tails
from orch.sdk.client.run_data import open_remote, resume
from tests.server.history.archive_state import collected, files, health, is_archived, outage
from tests.support.backups import lose_copies
from tests.support.history import batch, cli, maintain, stored, world_of
from tests.support.wait import wait_until

TRAIN = "mkdir -p local/state; head -c 3000000 /dev/urandom > local/state/weights; echo 0.9 > local/score"
TASK = {"Orch": {"Outputs": ["local/score"], "Checkpoint": "local/state"}}
LOG = "$NOMAD_ALLOC_DIR/logs/main.stdout"


def sizes(world, name):
    with open_remote(world.client, ("default", name), lambda step: step()) as remote:
        [generation] = remote.describe().generations
        return {entry.path: entry.size for entry in read_generation(remote, generation).entries if entry.size}


def check_resume(world, source):
    resume(world.client, ("default", "next"), source)
    [alloc] = world.finish(batch("next", "wc -c < local/state/weights", task=TASK))
    assert world.log(alloc).split() == [b"3000000"]


def test_an_evicted_checkpoint_leaves_the_outputs_and_no_run_resumes_from_nothing(tmp_path):
    with world_of(tmp_path, {"history.max_mb": "1", "history.output_retention": "1ms"}) as world:
        world.finish(batch("train", TRAIN, task=TASK))
        cli(world, "operator", "backup", "save", str(tmp_path / "backup"))
        world.collect("train")
        wait_until(lambda: world.row("train").output_bytes < 1 << 20)
        maintain(world, later=300)
        assert stored(world, "default")[0] < 1 << 20
        assert sizes(world, "train") == {b"local/score": 4}
        cli(world, "job", "outputs", "-o", str(tmp_path / "out"), "train")
        assert (tmp_path / "out/score").read_text() == "0.9\n"
        with pytest.raises(NotFound, match="checkpoint of job 'train' was evicted"):
            resume(world.client, ("default", "next"), "train")
        cli(world, "operator", "backup", "restore", str(tmp_path / "backup"))
        check_resume(world, "train")


def test_a_run_resumes_from_the_archive_whose_chunks_are_verified(tmp_path):
    with world_of(tmp_path, {"history.max_mb": "1", "archive.url": str(tmp_path / "archive")}) as world:
        collected(world, "train", TRAIN, task=TASK)
        wait_until(lambda: not world.row("train").output_bytes)
        maintain(world, later=300)
        chunk = max(files(tmp_path / "archive"), key=lambda path: path.stat().st_size)
        chunk.write_bytes(chunk.read_bytes()[::-1])
        with pytest.raises(DataLost, match="damaged in the archive"):
            sizes(world, "train")
        chunk.write_bytes(chunk.read_bytes()[::-1])
        check_resume(world, "train")


@pytest.mark.slow
def test_a_checkpoint_outlives_its_job_although_history_cannot_be_written(tmp_path, monkeypatch):
    async def reject(*_):
        raise DiskFull("full")

    with world_of(tmp_path, {}) as world:
        monkeypatch.setattr(world.parts.server.run_data.contents, "write", reject)
        world.finish(batch("train", TRAIN, task=TASK))
        wait_until(lambda: world.row("train"))
        world.collect("train")
        maintain(world, later=2 * 86400)
        check_resume(world, "train")


@pytest.mark.slow
def test_bad_logs_cost_only_themselves(tmp_path, monkeypatch):
    monkeypatch.setattr(log_segments, "MAX_LOG_BYTES", 20 << 20)
    scripts = {
        "link": f"ln -sf /dev/null {LOG}.0; echo kept >&2",
        "sparse": f"echo start > {LOG}.0; dd if=/dev/null of={LOG}.1 bs=1048576 seek=100000; echo end >> {LOG}.1",
        "plain": "echo kept",
    }
    with world_of(tmp_path, {"archive.url": str(tmp_path / "archive")}, is_started=False) as world:
        allocs = {name: world.finish(batch(name, script))[0] for name, script in scripts.items()}
        world.do(world.start())
        for name in scripts:
            world.collect(name)
        wait_until(lambda: all(is_archived(world, name) for name in scripts))
        assert world.log(allocs["plain"]) == world.log(allocs["link"], "stderr") == b"kept\n"
        assert world.log(allocs["link"]) == tails.UNREADABLE
        sparse = world.log(allocs["sparse"])
        assert log_segments.GAP in sparse and sparse.endswith(b"end\n")
        assert 1 << 20 < len(sparse) < 64 << 20


def test_lost_pieces_are_reported_and_do_not_stop_the_archive(tmp_path):
    archive = tmp_path / "archive"
    with world_of(tmp_path, {"archive.url": str(archive)}) as world:
        early = collected(world, "early", "seq 500")
        wait_until(lambda: is_archived(world, "early"))
        with outage(archive):
            lost = collected(world, "lost", f"seq 5000; {TRAIN}", task=TASK)
            lose_copies(world)
            late = collected(world, "late", "seq 500")
        wait_until(lambda: not health(world)["PendingJobs"] and not health(world)["FailingSince"])
        assert [loss["JobID"] for loss in health(world)["Losses"]] == ["lost"]
        assert world.log(early) == world.log(late) != b""
        with pytest.raises(DataLost):
            world.log(lost)
