"""Quotas on a real cluster: the API with ACLs, the commands, racing schedulers, and reclaiming from a real task."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from orch.cli.main import main
from orch.model.allocs.alloc import Allocation
from orch.model.nodes.fit import capacity_of
from orch.model.values import SECOND
from tests.support.cluster import until
from tests.support.secured import Secured, job_of, secured, shell_task


async def limit(api: Secured, name: str, *, borrow: bool = False, **limits: Any) -> None:
    await api.ok("PUT", "/v1/quota", {"Name": name, "Limits": [{"RegionLimit": limits, "Borrow": borrow}]})
    await api.ok("PUT", "/v1/namespace", {"Name": name, "Quota": name})


async def submit(api: Secured, namespace: str, job_id: str, task: dict[str, Any], **fields: Any) -> None:
    await api.ok("PUT", f"/v1/jobs?namespace={namespace}", {"Job": job_of(job_id, task, Namespace=namespace, **fields)})


async def test_tokens_see_the_quotas_and_usage_of_their_namespaces(tmp_path: Path) -> None:
    async with secured(tmp_path) as api:
        await limit(api, "ml", CPU=100)
        await limit(api, "web", CPU=200)
        member = await api.secret("member", 'namespace "ml" { policy = "read" }')
        reader = await api.secret("reader", 'quota { policy = "read" }')
        writer = await api.secret("writer", 'quota { policy = "write" }')
        for token, names in ((member, ["ml"]), (reader, ["ml", "web"])):
            for path in ("/v1/quotas", "/v1/quota-usages"):
                assert [one["Name"] for one in await api.ok("GET", path, token=token)] == names
            found = await api.ok("POST", "/v1/search", {"Context": "quotas"}, token=token)
            assert found["Matches"] == {"quotas": names}
            report = await api.ok("GET", "/v1/usage", token=token)
            assert [one["Namespace"] for one in report["Namespaces"] if one["Quota"]] == names
        for path in ("/v1/quota/", "/v1/quota/usage/"):
            statuses = [(await api.raw("GET", path + name, token=member))[0] for name in ("ml", "web", "none")]
            assert statuses == [200, 403, 403]
            assert (await api.raw("GET", path + "none", token=reader))[0] == 404
        for token, status in (("", 403), (member, 403), (reader, 403), (writer, 200)):
            assert (await api.raw("PUT", "/v1/quota/new", {"Name": "new"}, token=token))[0] == status
            assert (await api.raw("DELETE", "/v1/quota/new", token=token))[0] == status
        status, text = await api.raw("PUT", "/v1/quota", {"Name": "x", "Limits": [{"Region": "eu", "RegionLimit": {}}]})
        assert status == 400 and 'region "eu" does not exist' in text
        assert (await api.raw("PUT", "/v1/namespace", {"Name": "x", "FairShareWeight": 0}))[0] == 500


@pytest.mark.slow
async def test_racing_schedulers_never_exceed_the_quota(tmp_path: Path) -> None:
    async with secured(tmp_path, nodes=1) as api:
        api.cluster.start_scheduler("second")
        await limit(api, "ml", MemoryMB=3 * 32)
        held: list[int] = []
        api.cluster.server.observe(lambda *_: held.append(api.state.reserved("ml").get("memory", 0)))
        index = (await api.ok("GET", "/v1/quota/usage/ml"))["ModifyIndex"]
        changed = asyncio.create_task(api.ok("GET", f"/v1/quota/usage/ml?index={index}&wait=2m"))
        task = shell_task(f"until [ -e {tmp_path}/go ]; do sleep 0.1; done")
        await asyncio.gather(*(submit(api, "ml", f"job-{number}", task, Type="batch") for number in range(12)))
        (used,) = (await changed)["Used"].values()
        assert used["RegionLimit"]["MemoryMB"] in (32, 64, 96)
        await until(lambda: sum(one.status == "blocked" for one in api.state.evals()) == 9)
        (tmp_path / "go").touch()
        await until(lambda: sum(alloc.client_status == "complete" for alloc in api.state.allocs()) == 12)
        assert max(held) == 96
        (account,) = (await api.ok("GET", "/v1/usage?namespace=ml"))["Namespaces"]
        assert account["Current"] == {"CPUs": 0, "GPUs": 0, "MemoryMB": 0}
        assert api.state.namespace_usage("ml").decayed.memory > 0  # type: ignore[union-attr]


@pytest.mark.slow
async def test_a_borrower_saves_its_checkpoint_before_the_owner_starts(tmp_path: Path) -> None:
    async with secured(tmp_path, nodes=1) as api:
        (node,) = api.state.nodes()
        large = {"CPU": 10, "MemoryMB": capacity_of(node).memory * 2 // 3}
        await limit(api, "guest", borrow=True, MemoryMB=32)
        await limit(api, "owner", MemoryMB=large["MemoryMB"])
        saves = (
            f"trap 'sleep 0.5; touch {tmp_path}/saved; exit' USR1; touch {tmp_path}/ready; while :; do sleep 0.1; done"
        )
        borrower = shell_task(saves, Resources=large, KillSignal="SIGUSR1", KillTimeout=30 * SECOND)
        await submit(api, "guest", "borrower", borrower, Priority=90)
        await until((tmp_path / "ready").exists)
        await submit(api, "owner", "owner", shell_task(f"test -e {tmp_path}/saved", Resources=large), Type="batch")

        def allocs(job_id: str, wanted: Callable[[Allocation], bool]) -> list[Allocation]:
            return [alloc for alloc in api.state.allocs() if alloc.job_id == job_id and wanted(alloc)]

        await until(lambda: allocs("owner", lambda alloc: alloc.is_client_terminal))
        assert [alloc.client_status for alloc in allocs("owner", bool)] == ["complete"]
        await until(lambda: allocs("borrower", lambda alloc: not alloc.is_terminal))
        (victim,) = allocs("borrower", lambda alloc: alloc.is_terminal)
        assert victim.desired_description.endswith("to reclaim borrowed capacity")


@pytest.mark.slow
async def test_quota_commands(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    async with secured(tmp_path) as api:

        async def run(command: str, *words: str, code: int = 0) -> str:
            line = (*command.split(), f"-address={api.cluster.address}", f"-token={api.root}", *words)
            assert await asyncio.to_thread(main, line) == code
            return "".join(capfd.readouterr())

        spec = tmp_path / "spec.hcl"
        assert main(("quota", "init", str(spec))) == 0
        spec.write_text(spec.read_text().replace('# device "gpu" {', 'device "gpu" { count = 0 }\n#'))
        assert 'Applied quota "team"' in await run("quota apply", str(spec))
        await run("namespace apply", "-quota=team", "-weight=2.5", "ml")
        for shown in (await run("quota status", "te"), await run("namespace status", "ml")):
            assert "global 0 / 4000 0 / inf 0 / 8192 0 / inf no" in " ".join(shown.split())
            assert "global gpu 0 / 0" in " ".join(shown.split())
        inspected = await run("quota inspect", "team")
        spec.write_text(inspected)
        await run("quota apply", str(spec))
        assert json.loads(await run("quota list", "-json"))[0]["Hash"] == json.loads(inspected)["Spec"]["Hash"]
        row = ["ml", *["0.00"] * 3, "0", "0", "2.5", "team", "0", "B", "0", "B"]
        assert (await run("usage", "-since=7d")).split()[-12:] == row
        assert "since must be a date" in await run("usage", "-since=soon", code=1)
        assert "in use by these namespaces: ml" in await run("quota delete", "team", code=1)
        await run("namespace apply", "-quota=", "ml")
        await run("quota delete", "team")
        assert await run("quota list") == "There are no quotas\n"


@pytest.mark.slow
@pytest.mark.parametrize("form", [(), ("-json",)])
async def test_the_example_spec_applies_in_any_region(tmp_path: Path, form: tuple[str, ...]) -> None:
    async with secured(tmp_path, region="eu") as api:
        spec, at = str(tmp_path / "starter"), (f"-address={api.cluster.address}", f"-token={api.root}")
        assert main(("quota", "init", *form, spec)) == 0
        assert await asyncio.to_thread(main, ("quota", "apply", *at, *form, spec)) == 0
        assert [one["Region"] for one in (await api.ok("GET", "/v1/quota/team"))["Limits"]] == ["eu"]
