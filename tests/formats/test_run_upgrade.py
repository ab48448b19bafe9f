"""Runs and plain jobs on a real server, before and after the level rises to 7."""

from functools import partial

import pytest

from orch.common.clock import Sources
from orch.model.levels import Release
from orch.model.runs.run_json import RUN_PROGRAM
from orch.sdk.client.async_client import AsyncClient
from tests.support import run_blocks
from tests.support.cluster import local_cluster, until

KEYS = {"orch_input": "manifest", "orch_calls": "3", "orch_array": "true", "orch_secrets": "true"}


def job_of(name, *args, **fields):
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "true", "args": args}}
    group = {"Name": "g", "Tasks": [task], "RestartPolicy": {"Attempts": 0}}
    return {"Job": {"ID": name, "Type": "batch", "TaskGroups": [group], **fields}}


async def test_a_run_goes_to_the_leader_as_keys_until_finalize(tmp_path, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr("orch.actors.server.Sources", partial(Sources, release=Release(oldest=6, newest=6)))
        async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
            await until(lambda: cluster.server.state().cluster_id)
    async with (
        local_cluster(tmp_path, nodes=0, schedulers=0, http=True) as cluster,
        AsyncClient(cluster.address) as api,
    ):
        execute, sent = cluster.server.execute, []
        monkeypatch.setattr(
            cluster.server, "execute", lambda request, **more: sent.append(request) or execute(request, **more)
        )
        run = {"Array": {"Items": 3}, "OwnsSecrets": True}
        await api.put("/v1/jobs", job_of("array", RUN_PROGRAM, Orch={"Run": run}))
        assert (sent[0].job["Meta"], sent[0].job["Orch"]) == (KEYS, {})
        before = (await api.get("/v1/job/array")).data
        assert (before["Meta"], before["Orch"]["Run"]) == (KEYS, run)

        await api.put("/v1/operator/upgrade/finalize")
        later = (await api.get("/v1/job/array")).data
        assert later == {**before, "Meta": None}
        for shown in (before, later):
            await api.put("/v1/jobs", {"Job": shown})
            assert (await api.get("/v1/job/array")).data["Version"] == 0


@pytest.mark.parametrize("meta", [{"orch_input": "3"}, KEYS])
async def test_a_job_with_the_keys_is_a_plain_job_at_level_7(tmp_path, meta):
    async with local_cluster(tmp_path, nodes=0, http=True) as cluster, AsyncClient(cluster.address) as api:
        await api.put("/v1/jobs", job_of("plain", Meta=meta))
        await api.put("/v1/jobs", job_of("run", Orch=run_blocks.script()))
    async with local_cluster(tmp_path, nodes=1) as cluster:

        def statuses():
            return {alloc.job_id: alloc.client_status for alloc in cluster.server.state().allocs()}

        await until(lambda: statuses() == {"plain": "complete", "run": "failed"})  # the run has no upload
        job = cluster.server.state().job("default", "plain")
        assert (job.meta, job.orch) == (meta, None)
