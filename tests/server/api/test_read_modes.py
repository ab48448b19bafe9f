"""How fresh each kind of read is, and the index that a read of an empty table gives."""

from __future__ import annotations

import asyncio
import threading
from pathlib import Path

import pytest

from orch.model.errors import NoLeader
from orch.sdk.client.async_client import AsyncClient
from orch.server.api.http.routes import ROUTES, STARTS_AT_ZERO
from orch.server.consensus.read_lease import ReadLease
from tests.support.asking import ask
from tests.support.cluster import LocalCluster, local_cluster, until
from tests.support.secured import secured


async def test_empty_lists_have_the_index_that_nomad_gives(tmp_path: Path) -> None:
    at_zero = ("jobs", "nodes", "allocations", "evaluations", "deployments", "job/web/allocations", "volumes?type=csi")
    at_one = ("acl/policies", "acl/roles", "services", "vars", "scaling/policies", "volumes?type=host", "quotas")
    async with secured(tmp_path) as api, AsyncClient(api.cluster.address, api.root) as client:
        for path in (*at_zero, *at_one):
            async with api.session.get(f"/v1/{path}", headers={"X-Nomad-Token": api.root}) as response:
                assert response.headers["X-Nomad-Index"] == ("0" if path in at_zero else "1"), path
            assert (await client.get(f"/v1/{path}")).meta.index == 1, "the client's next query must block"
        assert STARTS_AT_ZERO.issubset(route.path for route in ROUTES if route.kind == "read")


async def lead_from_first_server(cluster: LocalCluster) -> None:
    """Make the server with the HTTP API the leader."""
    async with AsyncClient(cluster.address) as client:
        await client.put("/v1/operator/raft/transfer-leadership", id="1")
    await until(lambda: cluster.servers[1].replica.is_leader)


@pytest.mark.slow
async def test_a_deposed_leader_serves_only_stale_reads(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with (
        local_cluster(tmp_path, servers=3, nodes=0, schedulers=0, http=True) as cluster,
        AsyncClient(cluster.address) as client,
    ):
        await lead_from_first_server(cluster)
        await client.put("/v1/namespace", {"Name": "ml", "Description": "old"})
        assert (await client.get("/v1/namespace/ml")).data["Description"] == "old"
        old, others = cluster.servers[1], (cluster.servers[2], cluster.servers[3])
        with monkeypatch.context() as paused:  # as after SIGSTOP: no ticks and no messages
            paused.setattr(old.replica.core, "tick", lambda: None)
            paused.setattr(old.replica.core, "step", lambda message: None)
            await until(lambda: any(one.replica.is_leader for one in others))
            await ask(others[0], "namespace.upsert", {"Namespace": {"Name": "ml", "Description": "new"}})
            assert old.replica.is_leader
            assert (await client.get("/v1/namespace/ml", stale=True)).data["Description"] == "old"
            with pytest.raises(NoLeader):
                await client.get("/v1/namespace/ml")
        assert (await client.get("/v1/namespace/ml")).data["Description"] == "new"


async def test_a_single_server_serves_reads_while_its_disk_hangs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    hangs, resumes = threading.Event(), threading.Event()
    async with local_cluster(tmp_path, nodes=0, http=True) as cluster, AsyncClient(cluster.address) as client:
        log = cluster.server.replica._log
        sync = log.sync
        monkeypatch.setattr(log, "sync", lambda: (hangs.set(), resumes.wait(), sync()))
        write = asyncio.create_task(client.put("/v1/namespace", {"Name": "ml"}))
        try:
            await until(hangs.is_set)
            assert [one["Name"] for one in await client.namespaces()] == ["default"]
        finally:
            resumes.set()
            await write


@pytest.mark.slow
async def test_reads_within_the_lease_wait_for_nothing(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        lease = ReadLease(cluster.server.replica)

        async def yields() -> bool:
            turn = asyncio.ensure_future(asyncio.sleep(0))
            await lease.confirm()
            has_yielded = turn.done()
            await turn
            return has_yielded

        checks = [await yields() for _ in range(50)]
        assert checks[0] and checks.count(True) < len(checks) / 2
