"""Two Ray clusters with TLS: join, forwarding, and a rollout through a partition and the death of its coordinator."""

from __future__ import annotations

from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from orch.model.errors import OrchError
from orch.sdk.client.sync_client import Client
from tests.cluster.two_regions import HOSTS, Dispatcher, TwoRegions, eventually, two_regions

pytestmark = [pytest.mark.slow, pytest.mark.extended]


def job(job_id: str, script: str, count: int, **more: Any) -> dict[str, Any]:
    config = {"command": "/bin/sh", "args": ["-c", script]}
    task = {"Name": "t", "Driver": "raw_exec", "Config": config, "Resources": {"CPU": 20, "MemoryMB": 32}}
    return {"ID": job_id, "TaskGroups": [{"Name": "g", "Count": count, "Tasks": [task]}], **more}


def submit(client: Client, document: dict[str, Any]) -> None:
    eventually(lambda: client.put("/v1/jobs", {"Job": document}, idempotency_token="once"), f"job {document['ID']}")


def starts(path: Path) -> Counter[str]:
    return Counter(path.read_text().split() if path.exists() else ())


def wait_for_rollout(client: Client, *wanted: str) -> None:
    def states() -> tuple[str, ...]:
        status = client.get("/v1/multiregion/job/web").data
        return status["Status"], *(row["Status"] for row in status["Regions"])

    eventually(lambda: states() == wanted, f"the rollout to be {wanted}")


def mark_healthy(client: Client, count: int) -> None:
    def attempt() -> bool:
        allocs = client.get("/v1/job/web/allocations").data
        running = [one for one in allocs if one["ClientStatus"] == "running"]
        if len(running) == count and not all((one["DeploymentStatus"] or {}).get("Healthy") for one in running):
            deployment = client.get("/v1/job/web/deployment").data["ID"]
            body = {"DeploymentID": deployment, "HealthyAllocationIDs": [one["ID"] for one in running]}
            client.put(f"/v1/deployment/allocation-health/{deployment}", body)
        return len(running) == count

    eventually(attempt, "healthy allocations")


def join(regions: TwoRegions) -> None:
    regions.bootstrap()
    eventually(lambda: regions.join("eu2"), "the join")
    eventually(lambda: regions.client("us1").get("/v1/nodes").data, "the replication of the token")
    for host in regions.net.hosts:
        eventually(lambda host=host: regions.client(host).get("/v1/regions").data == ["eu", "us"], "the membership")
    assert "us1" in eventually(lambda: regions.orch("eu1", "node", "status", "-region", "us").stdout, "forwarding")


def test_a_rollout_and_forwarded_writes_survive_a_partition_and_a_leader_kill() -> None:
    with two_regions() as regions:
        join(regions)
        eu, us, log = regions.client("eu1"), regions.client("us1"), regions.home / "starts"
        writers = {
            "us": Dispatcher([regions.client(host, "us") for host in HOSTS["eu"]]),
            "eu": Dispatcher([regions.client("us1", "eu")]),
        }
        for client in (regions.client("eu1", "us"), regions.client("us1", "eu")):
            submit(client, job("ledger", "true", 0, Type="batch", ParameterizedJob={"MetaRequired": ["number"]}))
        try:
            for writer in writers.values():
                writer.start()
                writer.wait_for_writes()

            block = {"Strategy": {"MaxParallel": 1}, "Regions": [{"Name": "eu", "Count": 2}, {"Name": "us"}]}
            script = f"echo web-$NOMAD_REGION >> {log}; exec sleep 3000"
            update = {"HealthCheck": "manual", "HealthyDeadline": 1800 * 10**9, "ProgressDeadline": 3600 * 10**9}
            submit(eu, job("web", script, 0, Multiregion=block, Update=update))
            wait_for_rollout(us, "running", "running", "pending")

            regions.partition()
            mark_healthy(eu, 2)
            wait_for_rollout(eu, "running", "blocked", "unreachable")
            with pytest.raises(OrchError, match='region "us"'):
                regions.client("eu1", "us").get("/v1/jobs")
            submit(us, job("local", f"echo local-$NOMAD_REGION >> {log}", 1, Type="batch"))
            script = f"echo spill-$NOMAD_REGION >> {log}"
            submit(eu, job("spill", script, 1, Type="batch", Orch={"Regions": ["us", "eu"]}))
            before = {"web-eu": 2, "local-us": 1, "spill-eu": 1}
            eventually(lambda: starts(log) == before, "both regions to run jobs during the partition")

            dead = regions.kill_leader("eu")
            eu = regions.client(next(host for host in HOSTS["eu"] if host != dead))
            regions.net.heal()
            mark_healthy(us, 1)
            wait_for_rollout(us, "successful", "successful", "successful")
            for writer in writers.values():
                writer.wait_for_writes()
        finally:
            for writer in writers.values():
                writer.done.set()

        eventually(lambda: starts(log) == {**before, "web-us": 1}, "each task to have started once")
        for region, client in (("eu", eu), ("us", us)):
            writers[region].join()
            versions = eventually(lambda client=client: client.get("/v1/job/web/versions").data, "the versions")
            assert [(one["Version"], one["Stable"]) for one in versions["Versions"]] == [(0, True)]
            listed = eventually(lambda client=client: client.get("/v1/jobs", prefix="ledger/", meta=True), "the jobs")
            stored = Counter(one["Meta"]["number"] for one in listed.data)
            assert set(writers[region].acknowledged) <= set(stored), f"{region} lost a write"
            assert set(stored.values()) == {1}, f"{region} doubled a write"

        eventually(lambda: regions.orch("us1", "job", "stop", "-global", "-detach", "web").returncode == 0, "the stop")
        eventually(lambda: all(one.get("/v1/job/web").data["Status"] == "dead" for one in (eu, us)), "web to stop")
