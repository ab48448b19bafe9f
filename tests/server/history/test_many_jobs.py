"""History stays within its limits however many small jobs finish."""

import time

from orch.core.state.workloads.job_history import SavedLogs
from orch.core.watchers import history
from orch.model.jobs.job_history import JobHistory
from tests.support.history import batch, world_of


def test_one_round_purges_more_jobs_than_one_command_holds(tmp_path, monkeypatch):
    monkeypatch.setattr(history, "MAX_KEYS", 1)
    with world_of(tmp_path, {"history.max_jobs": "1"}) as world:
        for name in ("first", "second", "third"):
            world.finish(batch(name, "echo small"))
            world.collect(name)
        world.do(world.keeper().trim(time.time_ns()))
        assert [job["ID"] for job in world.client.get("/v1/history/jobs").data] == ["third"]


def test_the_rows_of_small_jobs_are_not_cached():
    logs = SavedLogs()
    row = JobHistory(namespace="default", job_id="small", job_index=1)
    assert logs.of(row) == (set(), set())
    assert logs._known.get(row.key) is None
