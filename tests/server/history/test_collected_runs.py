"""Script runs that only history still has."""

import subprocess

import pytest

import orch
from orch.model.errors import BadRequest
from orch.model.values import DAY
from tests.server.history.archive_state import trim
from tests.support.history import cli, maintain, world_of


@pytest.mark.slow
def test_collected_runs_are_listed_by_prefix_and_not_run_again_as_the_same_job(tmp_path, short_rounds):
    (code := tmp_path / "code").mkdir()
    (code / "train.py").write_text("open('model', 'w').write('weights')")
    with world_of(tmp_path, {}) as world:
        settings = {"cluster": orch.Cluster(world.client), "working_dir": code, "outputs": ["model"], "memory": 100}
        jobs = [orch.run_script(code / "train.py", **settings) for _ in range(2)]
        for job in jobs:
            job.wait("complete", 60)
        for job in jobs:
            world.collect(job.id)
        with pytest.raises(BadRequest, match="garbage-collected: `orch retry "):
            jobs[0].rerun()
        assert [path.read_text() for path in jobs[0].download(tmp_path / "out")] == ["weights"]
        with pytest.raises(AssertionError, match="2 garbage-collected jobs have this prefix"):
            cli(world, "job", "status", "train")


def test_a_collected_map_keeps_its_results_until_its_date(tmp_path, short_rounds, monkeypatch):
    monkeypatch.setattr("orch.server.run_data.call_pages.PAGE_BYTES", 1)
    with world_of(tmp_path, {"history.max_jobs": "1"}) as world:
        repeat = orch.function(cluster=orch.Cluster(world.client), memory=100)(lambda size: b"x" * (10**7 // size))
        job = repeat.map([1, 0, 10**7, 1000, 2000], max_parallel=1)

        def results():
            values = orch.Cluster(world.client).job(job.id).results(60, return_errors=True)
            return [len(value) if isinstance(value, bytes) else value.traceback for value in values]

        before = results()
        assert (before[0], before[2:]) == (10**7, [1, 10_000, 5000]) and "ZeroDivisionError" in before[1]
        world.collect(job.id)
        maintain(world, later=2 * 86400)
        assert results() == before
        assert (job.progress().succeeded, job.progress().failed) == (4, 1)
        key = world.row(job.id).key
        names = world.cluster.read(lambda state: [one.name for one in state.data_records(key)])
        assert not any(name.startswith(("calls-", "part-")) for name in names)
        expiry = world.client.get("/v1/history/expiry", job=job.id).data
        assert expiry["Time"] == world.row(job.id).updated_at + 7 * DAY
        assert "results" in expiry["Stored"] and not expiry.get("Gone")
        with pytest.raises(BadRequest, match="garbage-collected: `orch retry "):
            job.retry_failed(60)
        world.client.put("/v1/namespace/default", {"Name": "default", "Policy": {"MaxStoredBytes": 1}})
        trim(world, later=6 * DAY)
        assert results() == before
        trim(world, later=8 * DAY)
        with pytest.raises(orch.NotFound, match=r"past their date|not found"):
            results()


def test_the_calls_of_a_kept_worker_outlive_garbage_collection(tmp_path, short_rounds):
    with world_of(tmp_path, {}) as world:
        cluster = orch.Cluster(world.client)
        double = orch.function(cluster=cluster, memory=100, keep_warm="1m")(lambda number: print("hi") or 2 * number)
        calls = [double.submit(number) for number in (1, 2)]
        assert [call.result(60) for call in calls] == [2, 4]
        before = world.client.get("/v1/calls", job=calls[0].id, call=1).data
        world.client.put("/v1/calls/close", {}, job=calls[0].id)
        world.collect(calls[0].id)
        assert world.client.get("/v1/calls", job=calls[0].id, call=1).data == before
        assert [cluster.job(call.id, call=call.position).result(60) for call in calls] == [2, 4]


def test_the_state_of_a_collected_run_has_its_command_commit_inputs_and_versions(tmp_path, short_rounds):
    (code := tmp_path / "code").mkdir()
    (code / "text").write_text("words")
    git = ["git", "-C", code, "-c", "user.name=test", "-c", "user.email=test@example.com"]
    for words in (["init", "-q"], ["add", "text"], ["commit", "-qm", "Start"]):
        subprocess.run([*git, *words], check=True)
    commit = subprocess.check_output([*git, "rev-parse", "HEAD"], text=True).strip()
    (corpus := tmp_path / "corpus").mkdir()
    (corpus / "a").write_text("1")
    with world_of(tmp_path, {}) as world:
        cli(world, "data", "put", "corpus", str(corpus))
        settings = {"cluster": orch.Cluster(world.client), "working_dir": code, "memory": 100}
        job = orch.run_command("cp", "-rL", "in", "out", inputs=["corpus:in"], publish=["model:out"], **settings)
        job.wait("complete", 60)
        expected = {"Command": "cp -rL in out", "Commit": commit, "Inputs": ["corpus@1"], "Published": ["model@1"]}

        def lineage():
            state = world.client.get(f"/v1/state/job/{job.id}").data
            return {name: state[name] for name in expected}

        assert lineage() == expected
        world.collect(job.id)
        assert lineage() == expected
