"""History keeps the exit codes, logs and outputs of an array's items."""

import pytest

import orch
from tests.server.history.archive_state import is_archived, trim
from tests.support.history import maintain, world_of
from tests.support.wait import wait_until

SCRIPT = 'i=$ORCH_ARRAY_INDEX; echo "log $i"; head -c 900000 /dev/urandom > out; exit $((i == 1))'


@pytest.mark.parametrize("is_evicted", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_the_items_outlive_garbage_collection(tmp_path, short_rounds, is_evicted):
    (code := tmp_path / "code").mkdir()
    options = {"archive.url": str(tmp_path / "archive"), "history.max_mb": "1"} if is_evicted else {}
    with world_of(tmp_path, options) as world:
        settings = {"cluster": orch.Cluster(world.client), "working_dir": code, "outputs": ["out"], "memory": 100}
        job = orch.run_command("sh", "-c", SCRIPT, array="0-2", max_parallel=1, **settings)
        before = [path.read_bytes() for path in job.download(tmp_path / "before", timeout=120)]
        assert list(map(len, before)) == [900_000] * 3
        world.collect(job.id)
        if is_evicted:
            wait_until(lambda: is_archived(world, job.id))
            trim(world)
            wait_until(lambda: not world.row(job.id).output_bytes)
        maintain(world, later=7200)
        assert [(item.exit_code, item.log()) for item in job.items()] == [
            (0, "log 0\n"),
            (1, "log 1\n"),
            (0, "log 2\n"),
        ]
        assert [path.read_bytes() for path in job.download(tmp_path / "after", timeout=120)] == before
        assert world.client.get("/v1/runs/summary", job=job.id).data["Outputs"]["Size"] == 3 * 900_000
        with pytest.raises(orch.BadRequest, match="garbage-collected: `orch retry "):
            job.retry_failed(60)
