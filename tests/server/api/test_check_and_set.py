"""`if_match`: every write that takes it is rejected for an outdated value, and applied for the current value."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator
from typing import Any, Final
from urllib.parse import quote

import pytest
import pytest_asyncio

from orch.model.command import CSIVolumeRegister, DeploymentStatusUpdateRequest, NodeRegister, NodeUpdateEligibility
from orch.model.errors import PreconditionFailed
from orch.model.scheduling.deployment import DeploymentStatusUpdate
from orch.model.volumes.volume import CSIVolume
from orch.server.api.http.routes import ROUTES
from tests.support.asking import ask
from tests.support.broker_cluster import make_node
from tests.support.cluster import until
from tests.support.secured import CONSTANT_GC, Secured, job_of, secured, shell_task

pytestmark = [pytest.mark.slow, pytest.mark.asyncio(loop_scope="module")]
RULES: Final = 'node { policy = "read" }'
CANARY: Final = {"Update": {"Canary": 1, "MinHealthyTime": 10**6}}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def api(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Secured]:
    async with secured(tmp_path_factory.mktemp("cas"), nodes=1, **CONSTANT_GC) as started:
        yield started


async def check_and_set(api: Secured, read: str, field: str, method: str, path: str, body: Any = None) -> None:
    """The write is rejected for another value than `field` of the object at `read`, and then applied."""
    current = (await api.ok("GET", read))[field]
    path += "&if_match=" if "?" in path else "?if_match="
    status, text = await api.raw(method, f"{path}1", body)
    assert status == 409 and f"its {field} is {current}, not 1. Nothing was written" in text, (path, text)
    await api.ok(method, path + quote(str(current), safe=""), body)  # so the rejected write left the object as it was


async def register(api: Secured, job: dict[str, Any]) -> int:
    return int((await api.ok("PUT", "/v1/jobs", {"Job": job}))["JobModifyIndex"])


async def canary_deployment(api: Secured, job_id: str) -> str:
    """The ID of a deployment whose canary is healthy."""
    await register(api, job_of(job_id, shell_task("exec sleep 3000"), group=CANARY))
    await until(lambda: api.state.job("default", job_id).stable)
    await register(api, job_of(job_id, shell_task("exec sleep 3001"), group=CANARY))

    def is_healthy() -> bool:
        found = api.state.latest_deployment("default", job_id)
        return bool(found.job_version == 1 and found.task_groups["g"].healthy_allocs)

    await until(is_healthy)
    return str(api.state.latest_deployment("default", job_id).id)


async def test_check_and_set_on_jobs(api: Secured) -> None:
    await register(api, job_of("cron", shell_task("true"), Type="batch", Periodic={"Spec": "0 0 29 2 *"}))
    await register(api, job_of("form", shell_task("true"), Type="batch", ParameterizedJob={"Payload": "optional"}))
    for job_id, method, verb, body in (
        ("cron", "PUT", "/periodic/force", None),
        ("form", "PUT", "/dispatch", {}),
        ("form", "PUT", "/dispatch/payload", {}),
        ("form", "PUT", "/scale", {"Count": 2, "Target": {"Group": "g"}}),
        ("form", "PUT", "/revert", {"JobID": "form", "JobVersion": 0}),
        ("form", "DELETE", "", None),
        ("form", "DELETE", "?purge=true", None),
    ):
        await check_and_set(api, f"/v1/job/{job_id}", "JobModifyIndex", method, f"/v1/job/{job_id}{verb}", body)
    assert sorted(job.parent_id for job in api.state.jobs() if job.parent_id) == ["cron", "form", "form"]
    assert api.state.job("default", "form") is None
    assert await api.raw("DELETE", "/v1/job/form?if_match=7") == (
        409,
        'job "form" no longer exists. Nothing was written',
    )


async def test_a_job_that_was_purged_and_registered_again_is_another_job(api: Secured) -> None:
    job = job_of("again", shell_task("true"), Type="batch", ParameterizedJob={})
    seen = await register(api, job)
    await api.ok("DELETE", "/v1/job/again?purge=true")
    await register(api, job)
    assert (await api.raw("DELETE", f"/v1/job/again?if_match={seen}"))[0] == 409
    status, text = await api.raw("DELETE", "/v1/job/again?if_match=")
    assert status == 400 and "send the JobModifyIndex of the job" in text
    assert not api.state.job("default", "again").stop


async def test_check_and_set_on_deployments_and_allocations(api: Secured) -> None:
    key = await canary_deployment(api, "web")
    for verb, body in (("pause", {"Pause": True}), ("pause", {"Pause": False}), ("promote", {"All": True})):
        path = f"/v1/deployment/{verb}/{key}"
        await check_and_set(api, f"/v1/deployment/{key}", "Status", "PUT", path, {"DeploymentID": key, **body})
    await until(lambda: api.state.deployment(key).status == "successful")
    (alloc_id,) = api.state.deployment(key).task_groups["g"].placed_canaries
    for path, body in (
        (f"/v1/client/allocation/{alloc_id}/signal", {"Signal": "SIGCONT"}),
        (f"/v1/client/allocation/{alloc_id}/restart", {}),
        (f"/v1/allocation/{alloc_id}/stop", {}),
    ):
        await check_and_set(api, f"/v1/allocation/{alloc_id}", "AllocModifyIndex", "PUT", path, body)
    key = await canary_deployment(api, "bad")
    await check_and_set(api, f"/v1/deployment/{key}", "Status", "PUT", f"/v1/deployment/fail/{key}")
    assert api.state.deployment(key).status == "failed"


async def test_volumes(api: Secured) -> None:
    created = await api.ok("PUT", "/v1/volume/host/create", {"Volume": {"Name": "data", "PluginID": "mkdir"}})
    key = created["Volume"]["ID"]
    await until(lambda: api.state.host_volume("default", key).state == "ready")
    data = api.cluster.folder / created["Volume"]["HostPath"]
    assert (await api.raw("DELETE", f"/v1/volume/host/{key}?if_match=1"))[0] == 409 and data.is_dir()
    volume = CSIVolume(id="disk", namespace="default", name="disk", plugin_id="p")
    await api.cluster.server.replica.propose(CSIVolumeRegister(volumes=(volume,)))
    for path in (f"/v1/volume/host/{key}", "/v1/volume/csi/disk"):
        await check_and_set(api, path, "ModifyIndex", "DELETE", path)
    assert not data.exists() and api.state.csi_volume("default", "disk") is None


async def test_check_and_set_on_policies_roles_and_tokens(api: Secured) -> None:
    policy = {"Name": "ops", "Rules": RULES}
    await api.ok("PUT", "/v1/acl/policy/ops?if_match=none", policy)
    status, text = await api.raw("PUT", "/v1/acl/policy/ops?if_match=none", policy)
    assert status == 409 and 'ACL policy "ops" already exists' in text
    role = await api.ok("PUT", "/v1/acl/role", {"Name": "ops", "Policies": [{"Name": "ops"}]})
    token = await api.ok("PUT", "/v1/acl/token", {"Type": "client", "Policies": ["ops"]})
    for path, body in (
        (f"/v1/acl/token/{token['AccessorID']}", {**token, "Name": "renamed"}),
        (f"/v1/acl/role/{role['ID']}", {**role, "Description": "new"}),
        ("/v1/acl/policy/ops", {**policy, "Description": "new"}),
    ):
        await check_and_set(api, path, "Hash", "PUT", path, body)
        await check_and_set(api, path, "Hash", "DELETE", path)
        assert (await api.raw("GET", path))[0] == 404


async def test_one_of_many_concurrent_writes_wins(api: Secured) -> None:
    writes = [{"Name": "race", "Description": str(number), "Rules": RULES} for number in range(20)]
    replies = await asyncio.gather(*(api.raw("PUT", "/v1/acl/policy/race?if_match=none", one) for one in writes))
    statuses = [status for status, _ in replies]
    assert sorted(statuses) == [200] + [409] * 19
    assert api.state.acl_policy("race").description == str(statuses.index(200))


async def test_the_check_sees_a_write_of_the_leader_that_is_not_yet_applied(api: Secured) -> None:
    """`offer` returns before the write is applied, and the request that follows does not yield before its check."""
    server = api.cluster.server
    key = await canary_deployment(api, "auto")
    job = api.state.job("default", "auto")
    failed = DeploymentStatusUpdate(deployment_id=key, status="failed")
    reverted = api.state.job_version("default", "auto", 0)
    server.replica.offer(DeploymentStatusUpdateRequest(deployment_update=failed, job=reverted))
    seen = {"Kind": "job", "ID": "auto", "Namespace": "default", "Expected": str(job.job_modify_index)}
    with pytest.raises(PreconditionFailed):
        await ask(server, "job.deregister", {"Namespace": "default", "JobID": "auto", "IfMatch": seen})
    assert not api.state.job("default", "auto").stop

    node = api.state.node(api.cluster.nodes["n1"].client.node_id)
    server.replica.offer(NodeUpdateEligibility(node_id=node.id, eligibility="eligible"))
    seen = {"Kind": "node", "ID": node.id, "Expected": str(node.modify_index)}
    with pytest.raises(PreconditionFailed):
        await ask(server, "node.drain", {"NodeID": node.id, "DrainSpec": {}, "IfMatch": seen})


async def test_check_and_set_on_nodes(api: Secured) -> None:
    """The node has no agent and is down, so neither a fingerprint nor a missed heartbeat changes it."""
    node = make_node("00000000-0000-4000-8000-000000000001", status="down", status_updated_at=int(time.time()))
    await api.cluster.server.replica.propose(NodeRegister(node=node))
    path = f"/v1/node/{node.id}"
    await check_and_set(api, path, "ModifyIndex", "PUT", f"{path}/eligibility", {"Eligibility": "ineligible"})
    await check_and_set(api, path, "ModifyIndex", "PUT", f"{path}/drain", {"DrainSpec": {"Deadline": -1}})
    assert api.state.node(node.id).last_drain is not None


async def test_the_openapi_document_describes_the_parameter(api: Secured) -> None:
    stop = (await api.ok("GET", "/v1/openapi.json"))["paths"]["/v1/job/{job_id}"]["delete"]
    (parameter,) = (one for one in stop["parameters"] if one["name"] == "if_match")
    assert "JobModifyIndex" in parameter["schema"]["description"]
    assert all("GET" not in route.methods for route in ROUTES if "if_match" in route.params)
