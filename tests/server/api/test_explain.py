"""`GET /v1/evaluation/:id/explain` reports the reasons for the scheduler's decisions."""

from __future__ import annotations

import asyncio
from pathlib import Path

from orch.sdk.client.sync_client import Client
from tests.support.asking import ask
from tests.support.cluster import local_cluster, until
from tests.support.small_jobs import sleeper


async def test_explain_suggests_fixes_for_a_group_that_cannot_be_placed(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, http=True) as cluster:
        job = sleeper("huge")
        job["TaskGroups"][0]["Tasks"][0]["Resources"]["MemoryMB"] = 10_000_000
        response = await ask(cluster.server, "job.register", {"Job": job})
        await until(lambda: cluster.server.state().eval(response["EvalID"]).status == "complete")
        client = Client(cluster.address)
        (node,) = cluster.server.state().nodes()
        where = f"/v1/evaluation/{response['EvalID']}/explain"
        account = (await asyncio.to_thread(client.get, where, node=node.id)).data
        (group,), (read,) = account["Groups"], account["Node"]
        assert (group["Fits"], group["Missing"]) == (0, 1)
        assert any("instead of 10000000 MiB memory" in suggestion["Text"] for suggestion in group["Remedies"])
        assert read["NodeID"] == node.id and read["Obstacles"][0].endswith("MiB memory short")
        planned = (await asyncio.to_thread(client.put, "/v1/job/huge/plan", {"Job": job, "Explain": True})).data
        assert planned["Explanations"] == account["Groups"]


async def test_explain_gives_a_rule_for_every_allocation(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, http=True) as cluster:
        response = await ask(cluster.server, "job.register", {"Job": sleeper("web", count=2)})
        await until(lambda: len(cluster.server.state().allocs_by_job("default", "web")) == 2)
        client = Client(cluster.address)
        account = (await asyncio.to_thread(client.get, f"/v1/evaluation/{response['EvalID']}/explain")).data
        assert len(account["Reasons"]) == 2
        assert all(reason["Rule"] and reason["Decisions"] for reason in account["Reasons"])
