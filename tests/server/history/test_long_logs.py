"""History has the whole log, which it stores while the log grows."""

import pytest

import orch
from orch.core.run_data import log_segments
from orch.core.state.workloads.job_history import saved_allocs
from orch.model.errors import Forbidden
from orch.model.jobs.job_history import CUT, SEGMENT_PREFIX
from orch.model.values import DAY
from tests.server.history.archive_state import collected, trim
from tests.support.history import LONG, batch, cli, keep_only_tails, maintain, world_of
from tests.support.wait import wait_until

LINE = b"x" * 999 + b"\n"


def segments(world, name):
    row = world.row(name)
    records = world.cluster.read(lambda state: state.data_records(row.key)) if row else ()
    return [record.content.size for record in records if record.name.startswith(SEGMENT_PREFIX)]


def waiting_for(path):
    return f"for _ in $(seq 600); do test -e {path} && break; sleep 0.1; done"


def test_a_log_outlives_its_rotation_and_its_job_under_the_jobs_permissions(tmp_path):
    with world_of(tmp_path, {"acl_enabled": "1", "history.max_mb": "1"}) as world:
        burst = f"yes {LINE.decode().strip()} | head -n 900"
        script = "; ".join(f"{burst}; {waiting_for(tmp_path / str(step))}" for step in range(3))
        world.submit(batch("long", f"{script}; seq 5000", task={"LogConfig": {"MaxFiles": 2, "MaxFileSizeMB": 1}}))
        for step in range(3):
            wait_until(lambda step=step: sum(segments(world, "long")) > (step + 1) * 900_000 - 4097)
            (tmp_path / str(step)).touch()
        [alloc] = [one["ID"] for one in world.client.get("/v1/job/long/allocations").data]
        world.collect("long")
        trim(world, later=6 * DAY)
        maintain(world, later=2 * 86400)
        printed = LINE * 2700 + LONG
        assert world.log(alloc) == printed
        assert world.log(alloc, offset=10_000, origin="end") == printed[-10_000:]
        assert len(segments(world, "long")) == 3, "one for each file"
        with pytest.raises(Forbidden):
            world.log(alloc, client=world.client_with("viewer", 'namespace "default" { capabilities = ["read-job"] }'))


def test_at_the_limit_a_runs_log_waits_on_its_node_and_delays_garbage_collection(tmp_path):
    (code := tmp_path / "code").mkdir()
    with world_of(tmp_path, {}, is_started=False) as world:
        settings = {"cluster": orch.Cluster(world.client), "working_dir": code, "memory": 100}
        job = orch.run_command("seq", "5000", **settings).wait("complete")
        assert world.client.get("/v1/history/expiry", job=job.id).data["Time"], "the date shows before the record"
        world.client.put("/v1/namespace/default", {"Name": "default", "Policy": {"MaxStoredBytes": 1}})
        world.do(world.start())
        wait_until(lambda: (row := world.row(job.id)) and row.record and row.logs)
        world.client.put("/v1/system/gc")
        assert world.client.get(f"/v1/job/{job.id}").data and not saved_allocs(world.row(job.id))
        world.client.put("/v1/namespace/default", {"Name": "default", "Policy": {"MaxStoredBytes": 0}})
        world.collect(job.id)
        assert "\n".join(job.logs()).encode() + b"\n" == LONG


def test_keep_names_a_log_that_is_not_whole(tmp_path, monkeypatch):
    with world_of(tmp_path, {}) as world:
        monkeypatch.setattr(log_segments, "MAX_LOG_BYTES", 1)
        alloc = collected(world, "huge", "seq 5000")
        assert world.log(alloc) == CUT + LONG[-4096:]
        assert "Not kept: a part of its history, because a log exceeded" in cli(world, "job", "keep", "huge")
        keep_only_tails(monkeypatch)
        collected(world, "old", "seq 5000")
        assert world.client.get("/v1/history/expiry", job="old").data["Gone"] == ["the start of long logs"]


@pytest.mark.slow
def test_rotation_removes_nothing_of_a_run_that_prints_faster_than_history_stores(tmp_path):
    (code := tmp_path / "code").mkdir()
    with world_of(tmp_path, {}, is_started=False) as world:
        settings = {"cluster": orch.Cluster(world.client), "working_dir": code, "memory": 100}
        script = f"yes {LINE.decode().strip()} | head -n 120000"
        job = orch.run_command("sh", "-c", script, **settings).wait("complete")
        world.do(world.start())
        wait_until(lambda: saved_allocs(world.row(job.id)))
        world.collect(job.id)
        assert sum(map(len, job.output())) == 120_000 * len(LINE)
