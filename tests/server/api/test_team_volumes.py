"""A member changes or deletes only the host volumes that the member may write to."""

from pathlib import Path

import pytest

from orch.cli.teams.plan import RULES
from tests.support.cluster import until
from tests.support.secured import job_of, secured, shell_task

CREATE = "/v1/volume/host/create"
GRANTS = """
host_volume "own" { policy = "write" }
host_volume "reference" { policy = "read" }
"""


async def created(api, name):
    return (await api.ok("PUT", CREATE, {"Volume": {"Name": name, "PluginID": "mkdir"}}))["Volume"]


async def test_a_member_needs_write_access_to_change_or_delete_a_volume(tmp_path: Path) -> None:
    async with secured(tmp_path, nodes=1) as api:
        member = await api.secret("team-default", RULES % "default" + GRANTS)
        outsider = await api.secret("team-other", RULES % "other" + GRANTS)
        plain = await api.secret("plain", RULES % "default" + GRANTS)
        role = await api.ok("PUT", "/v1/acl/role", {"Name": "staff", "Policies": [{"Name": "team-default"}]})
        by_role = (await api.ok("PUT", "/v1/acl/token", {"Type": "client", "Roles": [{"ID": role["ID"]}]}))["SecretID"]

        async def delete(name, token):
            volume = await created(api, name)
            status = (await api.raw("DELETE", f"/v1/volume/host/{volume['ID']}?namespace=*", token=token))[0]
            assert Path(volume["HostPath"]).exists() == (status != 200)
            return status

        async def put(volume):
            return (await api.raw("PUT", CREATE, {"Volume": volume}, token=member))[0]

        denied = {
            "another team's volume": await delete("own[0]", outsider),
            "no rule": await delete("a", member),
            "no rule, through a role": await delete("b", by_role),
            "read-only through per_alloc": await delete("reference[0]", plain),
            "renamed to a granted name": await put({**await created(api, "c"), "Name": "own"}),
            "namesake of a read-only volume": await put({"Name": "reference", "PluginID": "mkdir"}),
        }
        assert [case for case, status in denied.items() if status != 403] == []
        assert await delete("own[1]", member) == 200
        assert await delete("d", plain) == 200
        assert await put({"Name": "new", "PluginID": "mkdir"}) == 200


@pytest.mark.slow
async def test_a_volume_in_use_keeps_its_name_and_so_its_data(tmp_path: Path) -> None:
    async with secured(tmp_path, nodes=1) as api:
        volume = await created(api, "data")
        group = {"Volumes": {"v": {"Type": "host", "Source": "data"}}}
        await api.ok("PUT", "/v1/jobs", {"Job": job_of("db", shell_task("exec sleep 600"), group=group)})
        await until(lambda: api.state.allocs_by_job("default", "db"))
        await api.ok("PUT", CREATE, {"Volume": volume})
        renaming = await api.raw("PUT", CREATE, {"Volume": {**volume, "Name": "renamed"}}, token=api.root)
        await api.raw("DELETE", f"/v1/volume/host/{volume['ID']}", token=api.root)
        assert Path(volume["HostPath"]).is_dir()
        assert "is still used" in str(renaming)
