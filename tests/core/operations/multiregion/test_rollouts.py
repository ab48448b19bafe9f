"""Multi-region jobs through the CLI, the SDK and the API, with real tasks."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from operator import itemgetter
from pathlib import Path
from typing import Any

import pytest

from orch.model.errors import BadRequest, Forbidden, OrchError
from orch.sdk.client.sync_client import Client
from orch.sdk.jobs.handle import register
from tests.core.operations.multiregion.federation import Federation, Ran, found
from tests.support.wait import TIMEOUT, wait_until

pytestmark = pytest.mark.slow

Run = Callable[..., Ran]

JOB = """
job "%(id)s" {
  meta { site = "none" }
  multiregion {
    strategy {
      max_parallel = 1
      on_failure   = "%(on_failure)s"
    }
    region "eu" {
      count = 2
      meta { site = "paris" }
    }
    region "%(second)s" {
      datacenters = ["dc1"]
    }
  }
  update {
    max_parallel      = 2
    health_check      = "%(health)s"
    min_healthy_time  = "100ms"
    auto_revert       = true
  }
  group "g" {
    count = 0
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "echo ${NOMAD_META_site} %(text)s; exec sleep 600"]
      }
      resources {
        cpu    = 1
        memory = 10
      }
    }
  }
}
"""


def source(job_id: str, **settings: str) -> str:
    return JOB % {"id": job_id, "on_failure": "", "second": "us", "health": "task_states", "text": "v0", **settings}


def write(directory: Path, job_id: str, **settings: str) -> Path:
    (path := directory / f"{job_id}.hcl").write_text(source(job_id, **settings))
    return path


def document(client: Client, job_id: str, **settings: str) -> dict[str, Any]:
    return client.put("/v1/jobs/parse", {"JobHCL": source(job_id, **settings), "Canonicalize": True}).data


def rollout(client: Client, job_id: str) -> dict[str, Any]:
    return client.get(f"/v1/multiregion/job/{job_id}").data


def states(client: Client, job_id: str) -> tuple[str, ...]:
    status = rollout(client, job_id)
    return status["Status"], *(row["Status"] for row in status["Regions"])


def mark(client: Client, job_id: str, version: int, count: int, *, healthy: bool = True) -> str:
    """Set the health of a version's allocations in one region; returns the deployment's ID."""

    def placed() -> list[dict[str, Any]]:
        allocs = client.get(f"/v1/job/{job_id}/allocations").data
        running = [one for one in allocs if (one["JobVersion"], one["ClientStatus"]) == (version, "running")]
        return running if len(running) == count else []

    ids = [one["ID"] for one in wait_until(placed, "allocations")]
    deployment = client.get(f"/v1/job/{job_id}/deployment").data["ID"]
    body = {"DeploymentID": deployment, "HealthyAllocationIDs" if healthy else "UnhealthyAllocationIDs": ids}
    client.put(f"/v1/deployment/allocation-health/{deployment}", body)
    return deployment


def test_run_status_scale_stop_and_start(federation: Federation, run: Run, tmp_path: Path) -> None:
    eu, us = federation.eu, federation.us
    assert "+ Job" in run("job", "plan", write(tmp_path, "web")).out
    ran = run("job", "run", write(tmp_path, "web"))
    assert ran.code == 0 and "Multiregion deployment successful" in ran.out, ran

    def copies() -> list[tuple[object, ...]]:
        jobs = [client.get("/v1/job/web").data for client in (eu, us)]
        return [(one["Region"], one["TaskGroups"][0]["Count"], one["Meta"]["site"], one["Datacenters"]) for one in jobs]

    wanted = [("eu", 2, "paris", ["*"]), ("us", 1, "none", ["dc1"])]
    assert copies() == wanted
    wait_until(lambda: "paris v0" in run("job", "logs", "web").out, "the task's output")
    rows = re.compile(r"eu +\w{8} +successful +0 +2 +2 +2 .*\nus +\w{8} +successful +0 +1 +1 +1 ")
    wait_until(lambda: rows.search(run("job", "status", "web").out), "the status in eu")
    wait_until(lambda: rows.search(run("job", "status", "-region", "us", "web").out), "the status in us")

    assert run("job", "run", write(tmp_path, "web")).code == 0
    assert [one.get("/v1/job/web").data["Version"] for one in (eu, us)] == [0, 0], "an unchanged job keeps its version"

    assert run("job", "scale", "-detach", "-region", "us", "web", 2).code == 0
    wait_until(
        lambda: itemgetter("JobVersion", "Status")(us.get("/v1/job/web/deployment").data) == (1, "successful"),
        "a local change to succeed without a rollout",
    )

    assert 'stopped only in region "eu"' in run("job", "stop", "-detach", "web").err
    assert run("job", "stop", "-global", "web").code == 0
    wait_until(lambda: all(client.get("/v1/job/web").data["Status"] == "dead" for client in (eu, us)), "the stop")
    assert run("job", "start", "web").code == 0
    assert copies() == wanted, "eu's count and metadata do not spread"
    assert [one.get("/v1/job/web").data["Version"] for one in (eu, us)] == [3, 3]

    federation.cut()
    ran = run("job", "stop", "-global", "-purge", "-detach", "web")
    assert ran.code == 0 and 'Region "us" is unreachable' in ran.err, ran
    assert not us.get("/v1/job/web").data["Stop"]
    federation.heal()
    wait_until(lambda: not found(eu, "/v1/job/web") and not found(us, "/v1/job/web"), "the purge")


def test_failure_blocks_earlier_regions_or_reverts_all(federation: Federation, run: Run, tmp_path: Path) -> None:
    eu, us = federation.eu, federation.us
    assert run("job", "run", "-detach", write(tmp_path, "api", health="manual")).code == 0
    wait_until(
        lambda: states(us, "api") == ("running", "running", "pending") if found(us, "/v1/multiregion/job/api") else 0
    )
    assert found(us, "/v1/job/api") is None and "pending" in run("job", "status", "-region", "us", "api").out
    assert (
        "is not blocked"
        in run("deployment", "unblock", wait_until(lambda: found(eu, "/v1/job/api/deployment"))["ID"]).err
    )
    blocked = mark(eu, "api", 0, 2)
    mark(us, "api", 0, 1, healthy=False)
    wait_until(lambda: states(eu, "api") == ("failed", "blocked", "failed"), "the failure")

    assert run("deployment", "unblock", blocked).code == 0
    assert eu.get("/v1/job/api").data["Stable"]

    handle, _ = register(us, document(us, "api", health="manual", on_failure="fail_all", text="v1"))
    mark(eu, "api", 1, 2)
    mark(us, "api", 1, 1, healthy=False)
    with pytest.raises(OrchError, match='Failed in region "us"'):
        handle.wait("healthy", TIMEOUT)
    wait_until(lambda: states(eu, "api") == ("failed",) * 3, "the failure of both regions")
    assert "v0" in eu.get("/v1/job/api").data["TaskGroups"][0]["Tasks"][0]["Config"]["args"][1], "eu reverted"
    handle.stop(purge=True)


def test_a_rollout_resumes_after_a_partition_and_a_restart(federation: Federation, run: Run, tmp_path: Path) -> None:
    eu, us = federation.eu, federation.us
    assert run("job", "run", "-detach", write(tmp_path, "cut", health="manual")).code == 0
    wait_until(lambda: states(eu, "cut")[:2] == ("running", "running"), "the first region to start")
    federation.cut()
    mark(eu, "cut", 0, 2)
    wait_until(lambda: states(eu, "cut") == ("running", "blocked", "unreachable"), "the first region to finish")
    ran = run("job", "run", write(tmp_path, "other"))
    assert ran.code == 1 and 'region "us" must check the job' in ran.err, ran
    assert found(eu, "/v1/multiregion/job/other") is None
    federation.restart("eu")
    eu = federation.eu
    federation.heal()
    mark(us, "cut", 0, 1)
    wait_until(lambda: states(us, "cut") == ("successful",) * 3, "the rollout")
    assert [len(client.get("/v1/job/cut/versions").data["Versions"]) for client in (eu, us)] == [1, 1]
    run("job", "stop", "-global", "-purge", "-detach", "cut")


def test_concurrent_submissions_end_with_one_version(federation: Federation, run: Run) -> None:
    clients = federation.eu, federation.us
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda one: one.put("/v1/jobs", {"Job": document(one, "race", text=one.address)}), clients))
    wait_until(lambda: all(states(one, "race") == ("successful",) * 3 for one in clients), "the newer rollout")
    jobs = [one.get("/v1/job/race").data for one in clients]
    assert len({(job["Version"], job["TaskGroups"][0]["Tasks"][0]["Config"]["args"][1]) for job in jobs}) == 1
    run("job", "stop", "-global", "-purge", "-detach", "race")


def test_every_region_checks_the_submission(federation: Federation, run: Run, tmp_path: Path) -> None:
    eu, us = federation.eu, federation.us
    ran = run("job", "run", write(tmp_path, "acl", second="mars"))
    assert ran.code == 1 and 'unknown region "mars"; the regions are eu, us' in ran.err, ran
    assert "on_failure must be" in run("job", "run", write(tmp_path, "acl", on_failure="retry")).err

    eu.put("/v1/acl/policy/deploy", {"Name": "deploy", "Rules": 'namespace "default" { policy = "write" }'})
    local, everywhere = (
        Client(
            eu.address,
            eu.put("/v1/acl/token", {"Type": "client", "Policies": ["deploy"], "Global": is_global}).data["SecretID"],
        )
        for is_global in (False, True)
    )
    job = document(eu, "acl")
    with pytest.raises(Forbidden, match=r'region "us" rejected .* use a global token'):
        local.put("/v1/jobs", {"Job": job})
    assert not any(found(one, f"/v1/{path}/acl") for one in (eu, us) for path in ("job", "multiregion/job"))
    with pytest.raises(Forbidden):
        eu.put("/v1/multiregion/call", {"Operation": "multiregion.ping"})

    accessor = everywhere.get("/v1/acl/token/self").data["AccessorID"]
    wait_until(lambda: accessor in {one["AccessorID"] for one in us.get("/v1/acl/tokens").data}, "replication")
    register(everywhere, job)[0].wait("healthy", TIMEOUT)
    assert rollout(local, "acl")["Regions"][1]["DeploymentID"] == "", "us does not show its state to this token"
    with pytest.raises(Forbidden, match='region "us"'):
        local.delete("/v1/job/acl", **{"global": True})
    with pytest.raises(BadRequest, match="if_match checks only this region"):
        everywhere.delete("/v1/job/acl", if_match=eu.get("/v1/job/acl").data["JobModifyIndex"], **{"global": True})
    assert not eu.get("/v1/job/acl").data["Stop"]
    everywhere.delete("/v1/job/acl", purge=True, **{"global": True})


def versions(client: Client, job_id: str) -> list[int]:
    allocs = client.get(f"/v1/job/{job_id}/allocations").data
    return sorted(one["JobVersion"] for one in allocs if one["DesiredStatus"] == "run")


def test_scaling_continues_a_rollout_and_spreads_no_failed_release(federation: Federation, run: Run) -> None:
    eu, us = federation.eu, federation.us

    def submit(text: str) -> None:
        job = document(eu, "scaled", health="manual", text=text)
        for update in (job["Update"], job["TaskGroups"][0]["Update"]):
            update.update(AutoRevert=False, MaxParallel=1)
        eu.put("/v1/jobs", {"Job": job})

    submit("good")
    wait_until(lambda: found(eu, "/v1/job/scaled") and len(versions(eu, "scaled")) == 2, "the first region to start")
    assert run("job", "scale", "-detach", "scaled", 1).code == 0
    mark(eu, "scaled", 1, 1)
    wait_until(lambda: states(eu, "scaled") == ("running", "blocked", "running"), "the second region to start")
    mark(us, "scaled", 0, 1)
    wait_until(lambda: states(eu, "scaled") == ("successful",) * 3, "the rollout")

    submit("sick")
    failed = wait_until(lambda: 2 in versions(eu, "scaled") and eu.get("/v1/job/scaled/deployment").data["ID"])
    assert run("deployment", "fail", "-detach", failed).code == 0
    assert run("job", "scale", "-detach", "scaled", 4).code == 0
    wait_until(lambda: versions(eu, "scaled") == [1, 1, 1, 2], "the stable version to fill the added slots")
    wait_until(lambda: states(eu, "scaled")[:2] == ("failed", "failed"), "the failure")

    submit("sick")
    wait_until(lambda: states(eu, "scaled")[:2] == ("running", "running"), "a submission to try the release again")
    run("job", "stop", "-global", "-purge", "-detach", "scaled")


@pytest.mark.parametrize(("on_failure", "second"), [("fail_all", "pending"), ("fail_local", "blocked")])
def test_clients_return_while_a_rollout_waits_for_capacity(
    federation: Federation, run: Run, tmp_path: Path, on_failure: str, second: str
) -> None:
    eu, name = federation.eu, f"short-{second}"
    job = document(eu, name)
    job["Multiregion"]["Strategy"]["OnFailure"] = on_failure
    job["TaskGroups"][0]["Constraints"] = [{"Operand": "distinct_hosts"}]
    job["TaskGroups"][0]["Tasks"][0]["KillTimeout"] = "1s"
    for update in (job["Update"], job["TaskGroups"][0]["Update"]):
        update.update(HealthyDeadline="3s", ProgressDeadline="3100ms")
    path = tmp_path / "short.json"
    path.write_text(json.dumps({"Job": job | {"Region": "eu"}}))
    result = run("job", "run", "-json", path)
    assert result.code == 2 and "resumes when there is capacity" in result.out
    assert states(eu, name) == ("failed", "running", second)
    assert run("job", "scale", "-detach", name, 1).code == 0
    wait_until(lambda: states(eu, name) == ("successful",) * 3, "the rollout")
    run("job", "stop", "-global", "-purge", "-detach", name)
