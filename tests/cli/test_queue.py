"""The queue as a user sees it: real tasks, the HTTP API with ACLs, `orch queue` and `job status`."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from typing import Any

import pytest

from orch.client.sync_client import Client
from orch.model.errors import Forbidden, UserError
from orch.model.values import SECOND
from tests.cli.conftest import Run
from tests.support.cluster import local_cluster
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow
HOUR = 3600 * SECOND


class Site:
    """A one-node cluster on which a job asks for a percentage of the memory and runs until its file exists."""

    def __init__(self, address: str, directory: Path) -> None:
        self.address, self.directory = address, directory
        self.token = Client(address).put("/v1/acl/bootstrap", {}).data["SecretID"]
        self.client = Client(address, token=self.token)
        node = self.client.get(f"/v1/node/{self.client.get('/v1/nodes').data[0]['ID']}").data
        self.memory = node["NodeResources"]["Memory"]["MemoryMB"] - node["ReservedResources"]["Memory"]["MemoryMB"]

    def submit(self, name: str, percent: int, *, limit: int | None = None, **fields: Any) -> None:
        script = f"until [ -e {self.directory / name} ]; do sleep 0.05; done"
        task = {
            "Name": "t",
            "Driver": "raw_exec",
            "Config": {"command": "/bin/sh", "args": ["-c", script]},
            "Resources": {"CPU": 10, "MemoryMB": self.memory * percent // 100},
        }
        group = {"Name": "g", "Tasks": [task], "MaxRunDuration": limit}
        self.client.put("/v1/jobs", {"Job": {"ID": name, "Type": "batch", "TaskGroups": [group], **fields}})

    def finish(self, name: str) -> None:
        (self.directory / name).touch()

    def await_queue(self, *expected: tuple[str, str]) -> None:
        def queue() -> tuple[tuple[str, str], ...]:
            return tuple((one["JobID"], one["Reason"]) for one in self.client.get("/v1/queue", namespace="*").data)

        wait_until(lambda: queue() == expected, f"the queue to be {expected}", timeout=90)

    def await_status(self, name: str, status: str) -> None:
        path = f"/v1/job/{name}/allocations"
        wait_until(
            lambda: [one["ClientStatus"] for one in self.client.get(path).data] == [status],
            f"{name} to be {status}",
            timeout=90,
        )


def check_commands(site: Site, run: Run) -> None:
    flags = (f"-address={site.address}", f"-token={site.token}")
    header, large, small = run("queue", *flags).out.splitlines()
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
