"""Script runs that only history still has."""

import pytest

import orch
from orch.model.errors import BadRequest
from tests.support.history import cli, world_of
from tests.support.wait import wait_until


@pytest.mark.slow
def test_collected_runs_are_listed_by_prefix_and_not_run_again_without_their_code(tmp_path, short_rounds):
    (code := tmp_path / "code").mkdir()
    (code / "train.py").write_text("open('model', 'w').write('weights')")
    with world_of(tmp_path, {}) as world:
        settings = {"cluster": orch.Cluster(world.client), "working_dir": code, "outputs": ["model"], "memory": 100}
        jobs = [orch.run_script(code / "train.py", **settings) for _ in range(2)]
        for job in jobs:
            job.wait("complete", 60)
        for job in jobs:
            world.collect(job.id)
        with pytest.raises(BadRequest, match="garbage-collected together with its upload"):
            jobs[0].rerun()
        assert [path.read_text() for path in jobs[0].download(tmp_path / "out")] == ["weights"]
        with pytest.raises(AssertionError, match="2 garbage-collected jobs have this prefix"):
            cli(world, "job", "status", "train")


def test_a_collected_map_keeps_its_counts_and_says_where_its_results_went(tmp_path, short_rounds):
    with world_of(tmp_path, {}) as world:
        invert = orch.function(cluster=orch.Cluster(world.client), memory=100)(lambda number: 1 / number)
        job = invert.map([1, 0, 2], max_parallel=1)
        assert job.results(60, return_errors=True)[2] == 0.5
        wait_until(lambda: job.describe()["Status"] == "dead")
        world.collect(job.id)
        assert (job.progress().succeeded, job.progress().failed) == (2, 1)
        for read in (job.results, job.retry_failed):
            with pytest.raises(orch.NotFound, match="end with its garbage collection"):
                read(60)
