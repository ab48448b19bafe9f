"""Policies, exit-code rules and the forecast through the CLI and the API, with real tasks."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from orch.model.errors import Forbidden
from orch.model.values import HOUR
from orch.sdk.client.sync_client import Client
from tests.cli.site import Site
from tests.support.cli import Ran, Run
from tests.support.cli import run as run
from tests.support.cluster import local_cluster
from tests.support.forecasts import prompt_forecasts as prompt_forecasts
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow

NAMESPACE = """name = "default"
node_pool_config { allowed = [] }
policy {
  max_priority     = 60
  max_run_duration = "48h"
  max_stored_bytes = "10GiB"
}
"""


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with local_cluster(tmp_path, http=True, server_options={"acl_enabled": "1"}) as cluster:
        yield await asyncio.to_thread(Site, cluster.address, tmp_path)


def command(site: Site, run: Run, name: str, *words: str) -> Ran:
    return run(*name.split(), f"-address={site.address}", f"-token={site.token}", *words)


async def test_a_policy_is_tried_applied_kept_and_removed(site: Site, run: Run) -> None:
    def scenario() -> None:
        (path := site.directory / "ns.hcl").write_text(NAMESPACE)
        site.submit("eager", 200, Priority=90)
        site.submit("modest", 200)
        tried = command(site, run, "namespace apply", "-dry-run", str(path)).out
        assert "would reject 1 of its 2" in tried and "eager" in tried and "modest" not in tried
        assert "Policy" not in site.client.get("/v1/namespace/default").data
        assert command(site, run, "namespace apply", str(path)).code == 0
        command(site, run, "namespace apply", "-description=kept", "default")
        shown = command(site, run, "namespace inspect", "default").out
        assert json.loads(shown)["NodePoolConfiguration"]["Allowed"] == []
        site.client.put("/v1/namespace", {"Name": "default"})  # as Nomad's clients send it
        assert site.client.get("/v1/namespace/default").data["Policy"]["MaxStoredBytes"] == 10 << 30
        assert "48h0m0s" in command(site, run, "namespace status", "default").out
        path.write_text('name = "default"\npolicy {}')
        command(site, run, "namespace apply", str(path))
        assert "Policy" not in site.client.get("/v1/namespace/default").data
        (copy := site.directory / "ns.json").write_text(shown)
        assert command(site, run, "namespace apply", str(copy))[::2] == (0, "")
        assert site.client.get("/v1/namespace/default").data["Policy"] == json.loads(shown)["Policy"]

    await asyncio.to_thread(scenario)


async def test_exit_code_rules(site: Site) -> None:
    def scenario() -> None:
        script = f"cd {site.directory}; [ -e ran ] && exit 2; touch ran; exit 75"
        task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/sh", "args": ["-c", script]}}
        rules = {"FailOnExitCodes": [2], "RequeueOnExitCodes": [75]}
        job = {"ID": "j", "Type": "batch", "Orch": rules, "TaskGroups": [{"Name": "g", "Tasks": [task]}]}
        site.client.put("/v1/jobs", {"Job": job})
        wait_until(lambda: site.client.get("/v1/job/j").data["Status"] == "dead", "the job to fail", timeout=60)
        allocs = sorted(site.client.get("/v1/job/j/allocations").data, key=lambda one: one["CreateIndex"])
        events = [event for alloc in allocs for event in alloc["TaskStates"]["t"]["Events"]]
        assert [event["ExitCode"] for event in events if event["Type"] == "Terminated"] == [75, 2]

    await asyncio.to_thread(scenario)


async def test_the_forecast_and_who_may_ask_for_it(site: Site, run: Run) -> None:
    def scenario() -> None:
        site.client.put("/v1/namespace/team", {"Name": "team"})
        site.submit("running", 60, limit=HOUR)
        site.await_status("running", "running")
        site.submit("next", 60, limit=2 * HOUR, Priority=60)
        site.submit("last", 60, Namespace="team")
        site.await_queue(("next", "resources"), ("last", "resources"))
        (alloc,) = site.client.get("/v1/job/running/allocations").data
        ran = command(site, run, "queue", "-forecast", "-json", "-namespace=*")
        assert ran.code == 0, ran.err
        found = json.loads(ran.out)
        first, second = (one["Start"] for one in found["Jobs"])
        assert alloc["CreateTime"] + HOUR < first < found["Time"] + HOUR and second == first + 2 * HOUR
        shown = command(site, run, "queue", f"-add-nodes=1:{alloc['NodeName']}").out
        assert shown.splitlines()[1].split()[1::3] == ["next", "now"] and "1 more node(s)" in shown
        site.client.put("/v1/quota", {"Name": "q", "Limits": [{"RegionLimit": {"CPU": 1000}}]})
        site.client.put("/v1/namespace/team", {"Name": "team", "Quota": "q"})
        (quota := site.directory / "q.hcl").write_text('name = "q"\nlimit {\n region_limit { memory = 1 }\n}')
        shown = command(site, run, "queue", f"-quota={quota}", "-namespace=team").out
        assert "unknown" in shown and 'quota "q": memory exhausted' in shown
        site.client.put("/v1/acl/policy/team", {"Name": "team", "Rules": 'namespace "team" { policy = "read" }'})
        token = site.client.put("/v1/acl/token", {"Type": "client", "Policies": ["team"]}).data["SecretID"]
        member = Client(site.address, token=token)
        assert [one["JobID"] for one in member.put("/v1/queue/forecast", {}, namespace="*").data["Jobs"]] == ["last"]
        with pytest.raises(Forbidden, match="operator:read"):
            member.put("/v1/queue/forecast", {"AddNodes": [{"Count": 1, "Like": "n1"}]}, namespace="team")
        site.finish("running")

    await asyncio.to_thread(scenario)


async def test_a_long_shutdown_delay_holds_the_quota_until_an_operator_ends_it(site: Site) -> None:
    def submit(name: str, version: str = "1") -> None:
        config = {"command": "/bin/sh", "args": ["-c", f"touch {site.directory}/{name}-{version}; exec sleep 600"]}
        task = {"Name": "t", "Driver": "raw_exec", "Config": config, "Resources": {"CPU": 10, "MemoryMB": 100}}
        group = {"Name": "g", "ShutdownDelay": 87_600 * HOUR, "Tasks": [task]}
        site.client.put("/v1/jobs", {"Job": {"ID": name, "Type": "batch", "TaskGroups": [group]}})

    def allocs(name: str) -> list[dict[str, object]]:
        found = sorted(site.client.get(f"/v1/job/{name}/allocations").data, key=lambda one: one["CreateIndex"])
        return [site.client.get(f"/v1/allocation/{one['ID']}").data for one in found]

    def scenario() -> None:
        site.client.put("/v1/quota", {"Name": "q", "Limits": [{"RegionLimit": {"MemoryMB": 100}}]})
        site.client.put("/v1/namespace", {"Name": "default", "Quota": "q"})
        submit("first")
        site.await_status("first", "running")
        site.client.delete("/v1/job/first")
        wait_until(lambda: allocs("first")[0]["DesiredStatus"] == "stop", "the stop")
        submit("second")
        site.await_queue(("second", "quota"))
        site.client.delete("/v1/job/first", no_shutdown_delay=True)
        site.await_status("second", "running")
        for version in "23":  # version 3 replaces an allocation that never started, and must still wait for version 1
            submit("second", version)
            wait_until(lambda count=int(version): len(allocs("second")) == count, "the replacement")
        wait_until(lambda: allocs("second")[1]["ClientStatus"] == "complete", "version 2 to end")
        assert allocs("second")[2]["AwaitsQuota"] and allocs("second")[2]["ClientStatus"] == "pending"
        site.client.put(f"/v1/allocation/{allocs('second')[0]['ID']}/stop", None, no_shutdown_delay=True)
        wait_until((site.directory / "second-3").exists, "version 3 to start")
        assert not (site.directory / "second-2").exists()
        site.client.delete("/v1/job/second", no_shutdown_delay=True)

    await asyncio.to_thread(scenario)
