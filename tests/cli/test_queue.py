"""The queue as a user sees it: real tasks, the HTTP API with ACLs, `orch queue` and `job status`."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest

from orch.model.errors import Forbidden, UserError
from orch.model.values import SECOND
from orch.sdk.client.sync_client import Client
from tests.cli.site import Site
from tests.support.cli import Run
from tests.support.cluster import local_cluster

pytestmark = pytest.mark.slow
HOUR = 3600 * SECOND


def check_commands(site: Site, run: Run) -> None:
    flags = (f"-address={site.address}", f"-token={site.token}")
    header, large, small, _, others = run("queue", *flags).out.splitlines()
    assert others.startswith("1 waiting job in other namespaces")
    assert header.split()[:3] == ["Position", "Job", "ID"]
    assert large.split()[:4] == ["1", "large", "default", "90"] and "reserved for this job on 1 node" in large
    assert small.split()[:2] == ["3", "small"] and "max_run_duration" in small
    (entry,) = json.loads(run("queue", *flags, "-json", "-job=large").out)
    assert (entry["MemoryMB"], entry["ReservedNodes"]) == (site.memory * 90 // 100, 1)
    assert entry["ExpectedStart"] > entry["WaitingSince"] == entry["SubmitTime"]
    assert "-page-token=3" in run("queue", *flags, "-per-page=1").out
    assert "Expected Start" in run("job", "status", *flags, "large").out
    assert "reserved for a job ahead in the queue" in run("job", "status", *flags, "small").out


def check_api(site: Site) -> None:
    site.client.put("/v1/acl/policy/team", {"Name": "team", "Rules": 'namespace "team" { policy = "read" }'})
    token = site.client.put("/v1/acl/token", {"Type": "client", "Policies": ["team"]}).data["SecretID"]
    member = Client(site.address, token=token)
    assert [(one["Position"], one["JobID"]) for one in member.get("/v1/queue", namespace="*").data] == [(2, "huge")]
    with pytest.raises(Forbidden):
        member.get("/v1/queue", namespace="default")
    assert [one["JobID"] for one in site.client.get("/v1/queue", filter='Reason == "reserved"').data] == ["small"]
    assert [one["JobID"] for one in site.client.get("/v1/queue", next_token="2").data] == ["small"]
    with pytest.raises(UserError, match="next_token must be a queue position"):
        site.client.get("/v1/queue", next_token="x")


def scenario(site: Site, run: Run) -> None:
    site.client.put("/v1/namespace/team", {"Name": "team"})
    site.submit("running", 40, limit=HOUR, Priority=90)
    site.await_status("running", "running")
    site.submit("large", 90, Priority=90)
    site.await_queue(("large", "resources"))
    site.submit("small", 40, Priority=10)
    site.submit("huge", 200, Namespace="team")
    site.await_queue(("large", "resources"), ("huge", "infeasible"), ("small", "reserved"))
    check_commands(site, run)
    check_api(site)
    site.finish("short")
    site.submit("short", 40, limit=HOUR // 6, Priority=10)
    site.await_status("short", "complete")
    site.finish("running")
    site.await_status("large", "running")
    assert site.client.get("/v1/job/small/allocations").data == []
    site.finish("large")
    site.finish("small")
    site.await_status("small", "complete")
    site.await_queue(("huge", "infeasible"))


def test_a_large_job_starts_next_and_the_queue_shows_why(tmp_path: Path, run: Run) -> None:
    async def play() -> None:
        async with local_cluster(tmp_path, http=True, schedulers=2, server_options={"acl_enabled": "1"}) as cluster:
            await asyncio.to_thread(lambda: scenario(Site(cluster.address, tmp_path), run))

    try:
        asyncio.run(play())
    finally:
        for name in ("running", "large", "small"):
            (tmp_path / name).touch()
