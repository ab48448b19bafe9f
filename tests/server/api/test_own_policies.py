"""A task reads the policies that are attached to it, and no others."""

from __future__ import annotations

from pathlib import Path

from tests.support.cluster import until
from tests.support.secured import job_of, secured, shell_task


async def test_a_task_reads_only_its_own_policies(tmp_path: Path) -> None:
    saved = tmp_path / "token"
    async with secured(tmp_path / "cluster", nodes=1) as api:
        for name in ("web", "other"):
            attached = {"Namespace": "default", "JobID": name}
            policy = {"Name": name, "Rules": 'node { policy = "read" }', "JobACL": attached}
            await api.ok("PUT", f"/v1/acl/policy/{name}", policy)
        task = shell_task(f"echo $NOMAD_TOKEN >{saved}; exec sleep 600", Identity={"Env": True})
        await api.ok("PUT", "/v1/jobs", {"Job": job_of("web", task)})
        await until(lambda: saved.exists() and saved.read_text().endswith("\n"))
        token = saved.read_text().strip()
        assert (await api.ok("GET", "/v1/acl/policy/web", token=token))["Rules"] == policy["Rules"]
        assert [own["Name"] for own in await api.ok("GET", "/v1/acl/policy/self", token=token)] == ["web"]
        assert (await api.raw("GET", "/v1/acl/policy/other", token=token))[0] == 403
