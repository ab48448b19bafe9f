"""`wait("complete")` returns only when the servers call the job complete."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from orch.model.errors import OrchError
from orch.sdk.client.sync_client import Client
from orch.sdk.jobs.handle import JobHandle
from tests.support.cluster import local_cluster, until
from tests.support.secured import job_of, shell_task

pytestmark = pytest.mark.slow


async def test_a_sysbatch_job_is_not_complete_while_it_waits_for_a_node(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, http=True) as cluster:
        cluster.start_node("small", options={"memory_total_mb": "100"})
        await until(lambda: [one.status for one in cluster.server.state().nodes()] == ["ready"] * 2)
        job = job_of("everywhere", shell_task("true", Resources={"CPU": 20, "MemoryMB": 200}), Type="sysbatch")
        job["TaskGroups"][0].pop("ReschedulePolicy", None)
        handle = JobHandle(Client(cluster.address), "everywhere")
        await asyncio.to_thread(handle.client.put, "/v1/jobs", {"Job": job})
        await until(lambda: [one.client_status for one in cluster.server.state().allocs()] == ["complete"])
        assert (await asyncio.to_thread(handle.outcome))["Status"] == "unfinished"
        with pytest.raises(OrchError, match=r"(?s)was not complete.*not enough memory"):
            await asyncio.to_thread(handle.wait, "complete", 0)
