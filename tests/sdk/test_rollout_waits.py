"""A wait for a rollout follows the deployment, whose success changes no allocation."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from orch.sdk.client.sync_client import Client
from orch.sdk.jobs import handle
from tests.support.cluster import local_cluster, until
from tests.support.secured import job_of, shell_task


async def test_a_wait_for_health_ends_without_a_poll(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An outstanding report delays the last evaluation, so that the wait has read the last change of an allocation."""
    monkeypatch.setattr(handle, "POLL_SECONDS", 600)
    monkeypatch.setattr("orch.core.watchers.rollout.lacks_health", lambda alloc: True)
    async with local_cluster(tmp_path, http=True) as cluster:
        job = job_of("web", shell_task("exec sleep 600"), Type="service", Update={"MinHealthyTime": 1})
        web = handle.JobHandle(Client(cluster.address), "web")
        await asyncio.to_thread(web.client.put, "/v1/jobs", {"Job": job})
        waiting = asyncio.create_task(asyncio.to_thread(web.wait, "healthy", 120))
        await until(waiting.done)
        assert waiting.result() is web
