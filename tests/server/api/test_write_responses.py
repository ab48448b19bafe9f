"""A write's response describes that write, and a retry under its idempotency key gets the same response.

Every route that writes to the Raft log is sent by concurrent writers. All requests are then repeated, after the other
writers and the later steps have changed or deleted their objects.
"""

from __future__ import annotations

import asyncio
import json
import tempfile
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import parse_qs, urlsplit

import aiohttp
import pytest

from orch.core.run_data.manifest import Entry, Kind, Manifest, encode
from orch.core.run_data.protocol import COMMIT, Commit
from orch.model.command import CSIVolumeClaim, DeploymentStatusUpdateRequest, NodeRegister
from orch.model.nodes.node import Node
from orch.model.run_data.stored import INPUT_NAME, Content, DataRecord
from orch.model.scheduling.deployment import DeploymentStatusUpdate
from orch.model.serving.endpoints import token_digest
from orch.model.volumes.volume import CSIClaim, CSIInfo
from orch.server.api.http.query import Query
from orch.server.api.http.router import Router
from orch.server.api.http.routes import ROUTES, Route, Undocumented
from orch.server.api.routes.variables import write
from orch.server.leader.csi_rpc import CSIRPC
from orch.server.secrets import active_key
from tests.support.cluster import local_cluster, until
from tests.support.csi_world import VOLUME, plugin_job
from tests.support.issuer import Issuer, new_key, signed
from tests.support.secured import Secured, job_of, shell_task
from tests.support.serving import endpoint_job

WRITERS: Final = range(3)
AUDITED: Final = {"acl_enabled": "1", "audit.enabled": "1"}
NOT_LOGGED: Final = (
    "/v1/client/", "/v1/agent/", "/v1/operator/raft/", "/v1/blob", "/v1/volumes/snapshot", "/v1/system/gc",
    "/v1/validate/", "/v1/jobs/parse", "/v1/job/{job_id:.*}/plan", "/v1/acl/identity/", "/v1/acl/oidc/auth-url",
    "/v1/namespaces/plan", "/v1/queue/forecast", "/v1/operator/upgrade/", "/v1/operator/run-data/",
    "/v1/operator/archive/", "/v1/calls/close", "/v1/runs/certificate", "/v1/run-data/blobs",
)  # fmt: skip
"""Routes that act on a node, a plugin, a bucket, blobs, a call log, the peers or the level, or that change nothing."""
WITHOUT_OBJECT: Final = {
    "/v1/acl/token/onetime", "/v1/evaluations", "/v1/system/reconcile/summaries", "/v1/own-webhook",
    "/v1/operator/autopilot/configuration", "/v1/operator/scheduler/configuration",
}  # fmt: skip
"""Routes whose audit entries name no object, because they act on the caller, on many objects or on the cluster."""


class Sent(NamedTuple):
    """A request with its idempotency key."""

    key: str
    method: str
    path: str
    body: Any
    token: str


class Response(NamedTuple):
    status: int
    position: str | None
    body: Any


@dataclass
class Writers:
    """Sends writes, and remembers the responses of those that were applied."""

    api: Secured
    applied: list[tuple[Sent, Response]] = field(default_factory=list)
    keys: int = 0

    async def send(self, request: Sent) -> Response:
        headers = {"X-Nomad-Token": request.token, "Idempotency-Key": request.key}
        path = f"/v1/{request.path}"
        async with self.api.session.request(request.method, path, json=request.body, headers=headers) as response:
            text = await response.text()
        body = json.loads(text) if text.startswith(("{", "true", "false")) else text
        return Response(response.status, response.headers.get("X-Nomad-Index"), body)

    async def one(self, method: str, path: str, body: Any = None) -> Response:
        self.keys += 1
        request = Sent(str(self.keys), method, path, body, self.api.root)
        response = await self.send(request)
        is_update = response.body is not False and not (
            isinstance(response.body, dict) and response.body.get("Updated") is False
        )
        if response.status < 300 and is_update:
            self.applied.append((request, response))
        return response

    async def race(self, method: str, path: Any, body: Any = None) -> list[Response]:
        """One request from each writer at once. `path` and `body` may be functions of the writer's number."""
        of: Callable[[Any, int], Any] = lambda value, n: value(n) if callable(value) else value  # noqa: E731
        return await asyncio.gather(*(self.one(method, of(path, n), of(body, n)) for n in WRITERS))

    async def all(self, method: str, path: Any, body: Any = None) -> list[Any]:
        """Like `race`, for writes that must all succeed. Returns the bodies."""
        responses = await self.race(method, path, body)
        assert all(one.status < 300 for one in responses), responses
        return [one.body for one in responses]


def own(values: Any) -> bool:
    """Whether each writer got the value that it sent."""
    return list(values) == [f"w{n}" for n in WRITERS]


@asynccontextmanager
async def bootstrapped() -> AsyncIterator[Writers]:
    """The writers of a new cluster, of whom one has won the ACL bootstrap."""
    with tempfile.TemporaryDirectory(prefix="w", dir="/tmp") as directory:  # the path of a plugin's socket is limited
        async with (
            local_cluster(Path(directory), http=True, server_options=AUDITED) as cluster,
            aiohttp.ClientSession(cluster.address) as session,
        ):
            writers = Writers(Secured(cluster, session))
            (won,) = (one.body for one in await writers.race("PUT", "acl/bootstrap") if one.status == 200)
            writers.api.root = won["SecretID"]
            await until(lambda: active_key(cluster.server.state()))
            yield writers


async def write_variables(writers: Writers) -> None:
    written = await writers.all("PUT", "var/shared", lambda n: {"Items": {"by": f"w{n}"}})
    assert own(one["Items"]["by"] for one in written)
    assert len({one["ModifyIndex"] for one in written}) == len(WRITERS)
    assert {one["CreateIndex"] for one in written} == {min(one["ModifyIndex"] for one in written)}
    checked = await writers.race("PUT", "var/checked?cas=0", lambda n: {"Items": {"by": f"w{n}"}})
    assert sorted(one.status for one in checked) == [200, 409, 409]
    locks = set()
    for _ in range(2):
        tried = await writers.race("PUT", "var/shared?lock-acquire", {})
        (held,) = (one.body for one in tried if one.status == 200)
        locks.add(held["Lock"]["ID"])
        assert held["Items"] == max(written, key=lambda one: one["ModifyIndex"])["Items"]
        assert (await writers.one("PUT", "var/shared?lock-release", {"Lock": held["Lock"]})).status == 200
    assert len(locks) == 2
    rotated = await writers.all("PUT", "operator/keyring/rotate")
    assert len({one["Index"] for one in rotated}) == len(WRITERS)
    oldest = min(rotated, key=lambda one: one["Index"])["Key"]["KeyID"]
    assert (await writers.one("DELETE", f"operator/keyring/key/{oldest}")).status == 200
    await writers.all("DELETE", "var/shared")


async def write_settings(writers: Writers) -> None:
    for name, body in (("scheduler", {"PauseEvalBroker": False}), ("autopilot", {"MinQuorum": 1})):
        path = f"operator/{name}/configuration"
        await writers.all("PUT", path, body)
        known = await writers.api.ok("GET", f"/v1/{path}")
        index = known.get("SchedulerConfig", known)["ModifyIndex"]
        tried = await writers.all("PUT", f"{path}?cas={index}", body)
        assert [one if isinstance(one, bool) else one["Updated"] for one in tried].count(True) == 1, name
    for kind, nameless in (("namespace", "namespace"), ("node/pool", "node/pools"), ("quota", "quota")):
        await writers.all("PUT", nameless, lambda n: {"Name": f"w{n}"})
        await writers.all("PUT", lambda n, kind=kind: f"{kind}/w{n}", lambda n: {"Name": f"w{n}"})
        await writers.all("DELETE", lambda n, kind=kind: f"{kind}/w{n}")
    hooks = await writers.all("PUT", "webhook/team", {"URL": "http://127.0.0.1:1"})
    assert sum("Secret" in one for one in hooks) == 1
    await writers.race("DELETE", "webhook/team")
    await writers.one("PUT", "jobs", {"Job": job_of("kept", shell_task("true"), Type="batch", Datacenters=["none"])})
    for method in ("PUT", "DELETE"):
        await writers.all(method, "history/keep?job=kept")
    await writers.all("PUT", "system/reconcile/summaries")


async def write_own_webhook(writers: Writers) -> None:
    await writers.one(
        "PUT", "acl/policy/team-default", {"Name": "team-default", "Rules": 'namespace "*" { policy = "write" }'}
    )
    token = await writers.one(
        "PUT", "acl/token", {"Name": "default/ada", "Type": "client", "Policies": ["team-default"]}
    )
    for method, body in (("PUT", {"URL": "https://hooks.slack.com/unused"}), ("DELETE", None)):  # no run ends meanwhile
        request = Sent(f"own {method}", method, "own-webhook", body, token.body["SecretID"])
        writers.applied.append((request, await writers.send(request)))
        assert writers.applied[-1][1].status == 200


async def write_named_data(writers: Writers) -> None:
    for n in WRITERS:
        file = Entry(b"file", Kind.FILE, 0o644, 0, n, chunks=bytes(32) if n else b"")
        listing = encode(Manifest.plain([file]))
        content = Content(size=len(listing), inline=listing)
        record = DataRecord(name=INPUT_NAME, kind="input", content=content, file_bytes=n)
        await writers.api.cluster.server.run_data.ask(COMMIT, Commit(job=("default", f"upload {n}"), records=(record,)))
    made = await writers.all("PUT", "data/name/d", lambda n: {"Upload": str(n)})
    assert own(f"w{one['Size']}" for one in made) and len({one["Number"] for one in made}) == len(WRITERS)
    await writers.api.ok("PUT", "/v1/namespace/reader", {"Name": "reader"})
    for method in ("PUT", "DELETE"):
        await writers.all(method, lambda n: f"data/tag/d?tag=w{n}")
        await writers.race(method, "data/share/d?reader=reader")
    await writers.all("PUT", "data/note/d", lambda n: {"Meta": {f"w{n}": "1"}})
    assert len((await writers.api.ok("GET", "/v1/data/name/d"))["Versions"][0]["Meta"]) == len(WRITERS)
    await writers.all("DELETE", lambda n: f"data/name/{made[n]['Ref']}")


async def write_endpoint_tokens(writers: Writers) -> None:
    await writers.api.ok("PUT", "/v1/jobs", {"Job": {**endpoint_job("e"), "Datacenters": ["nowhere"]}})
    made = await writers.all("PUT", lambda n: f"endpoint/e/token/w{n}", lambda n: {"Digest": token_digest(f"w{n}")})
    assert len({one["Index"] for one in made}) == len(WRITERS)
    tried = await writers.race("PUT", "endpoint/e/token/shared", lambda n: {"Digest": token_digest(str(n))})
    assert sorted(one.status for one in tried) == [200, 409, 409]
    await writers.all("DELETE", lambda n: f"endpoint/e/token/w{n}")
    assert [one.name for one in writers.api.state.endpoint_tokens("default", "e")] == ["shared"]
    await writers.api.ok("DELETE", "/v1/job/e?purge=true")


async def write_access_control(writers: Writers) -> None:
    await writers.all("PUT", "acl/policy/p", {"Name": "p", "Rules": 'node { policy = "read" }'})
    tokens = await writers.all("PUT", "acl/token", lambda n: {"Name": f"w{n}", "Type": "client", "Policies": ["p"]})
    assert own(one["Name"] for one in tokens)
    renamed = await writers.all("PUT", f"acl/token/{tokens[0]['AccessorID']}", lambda n: {**tokens[0], "Name": f"w{n}"})
    assert own(one["Name"] for one in renamed)
    secret = (await writers.one("PUT", "acl/token/onetime")).body["OneTimeToken"]["OneTimeSecretID"]
    exchanged = await writers.race("PUT", "acl/token/onetime/exchange", {"OneTimeSecretID": secret})
    assert sorted(one.status for one in exchanged) == [200, 403, 403]
    roles = await writers.all("PUT", "acl/role", lambda n: {"Name": f"w{n}", "Policies": [{"Name": "p"}]})
    assert own(one["Name"] for one in roles)
    key = new_key("k")
    config = {"JWTValidationPubKeys": [key.as_pem(private=False).decode()], "BoundAudiences": ["orch"]}
    method = {"Name": "m", "Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": "1h", "Config": config}
    methods = await writers.all("PUT", "acl/auth-method", method)
    assert {one["CreateIndex"] for one in methods} == {min(one["ModifyIndex"] for one in methods)}
    rules = await writers.all("PUT", "acl/binding-rule", {"AuthMethod": "m", "BindType": "policy", "BindName": "p"})
    await writers.all("PUT", "acl/login", {"AuthMethodName": "m", "LoginToken": signed(key, aud="orch")})
    await writers.all("DELETE", lambda n: f"acl/binding-rule/{rules[n]['ID']}")
    await writers.all("DELETE", lambda n: f"acl/role/{roles[n]['ID']}")
    await writers.all("DELETE", lambda n: f"acl/token/{tokens[n]['AccessorID']}")
    await writers.one("PUT", "acl/auth-method", method | {"Name": "other"})  # a repeated login is verified again
    await writers.race("DELETE", "acl/auth-method/other")
    await writers.all("DELETE", "acl/policy/p")


async def log_in_with_oidc(writers: Writers, issuer: Issuer) -> None:
    back = "http://localhost:1/oidc/callback"
    config = {"OIDCDiscoveryURL": issuer.address, "OIDCClientID": "orch", "OIDCClientSecret": "s"}
    config |= {"AllowedRedirectURIs": [back], "ClaimMappings": {"sub": "user"}}
    method = {"Name": "sso", "Type": "OIDC", "TokenLocality": "local", "MaxTokenTTL": "1h", "Config": config}
    await writers.api.ok("PUT", "/v1/acl/auth-method", method | {"TokenNameFormat": "${value.user}"})
    await writers.api.ok("PUT", "/v1/acl/binding-rule", {"AuthMethod": "sso", "BindType": "management"})
    logins = []
    for n in WRITERS:
        begun = {"AuthMethodName": "sso", "RedirectURI": back, "ClientNonce": f"w{n}"}
        asked = parse_qs(urlsplit((await writers.api.ok("PUT", "/v1/acl/oidc/auth-url", begun))["AuthURL"]).query)
        claims = {"iss": issuer.address, "aud": "orch", "sub": f"w{n}", "nonce": asked["nonce"][0]}
        issuer.codes[f"w{n}"] = signed(issuer.keys[0], **claims)
        logins.append(begun | {"State": asked["state"][0], "Code": f"w{n}"})
    assert own(one["Name"] for one in await writers.all("PUT", "acl/oidc/complete-auth", lambda n: logins[n]))


async def write_jobs(writers: Writers) -> None:
    api = writers.api
    nowhere = {"Type": "batch", "Datacenters": ["nowhere"]}
    version = lambda n: {"Job": job_of("j", shell_task("true"), Meta={"by": f"w{n}"}, **nowhere)}  # noqa: E731
    replies = await writers.all("PUT", "jobs", version)
    by_index = {one.job_modify_index: one.meta["by"] for one in api.state.job_versions("default", "j")}
    assert own(by_index[one["JobModifyIndex"]] for one in replies)
    assert own(
        one["Name"] for one in await writers.all("PUT", lambda n: f"job/j/versions/w{n}/tag", lambda n: {"Version": n})
    )
    await writers.all("DELETE", lambda n: f"job/j/versions/w{n}/tag")
    await writers.all("PUT", "job/j/scale", lambda n: {"Target": {"Group": "g"}, "Count": n + 2})
    await writers.all("PUT", "job/j/revert", lambda n: {"JobID": "j", "JobVersion": 2})
    await writers.all("PUT", "job/j/stable", {"JobID": "j", "JobVersion": 5, "Stable": True})
    await writers.all("PUT", "job/j/evaluate")
    limited = job_of("limited", shell_task("exec sleep 600"), group={"MaxRunDuration": 10**12}, Type="batch")
    await api.ok("PUT", "/v1/jobs", {"Job": limited})
    await until(lambda: api.state.allocs_by_job("default", "limited"))
    extended = await writers.all("PUT", "extend/job/limited", {"Duration": 10**9})
    assert len({one["Deadline"] for one in extended}) == len(WRITERS)
    await api.ok("DELETE", "/v1/job/limited?purge=true")
    await until(lambda: all(alloc.is_client_terminal for alloc in api.state.allocs()))
    for job_id, kind in (("p", {"ParameterizedJob": {}}), ("c", {"Periodic": {"Spec": "0 0 1 1 *"}})):
        await writers.one("PUT", f"job/{job_id}", {"Job": job_of(job_id, shell_task("true"), **nowhere, **kind)})
    children = await writers.all("PUT", "job/p/dispatch", {}) + await writers.all("PUT", "job/p/dispatch/payload")
    assert len({one["DispatchedJobID"] for one in children}) == 2 * len(WRITERS)
    await writers.race("PUT", "job/c/periodic/force")
    await writers.all("DELETE", lambda n: f"job/{'jpc'[n]}?purge=true")


async def write_deployments(writers: Writers) -> None:
    api = writers.api
    for canary in (0, 1):
        update = {"MaxParallel": 1, "HealthCheck": "manual", "Canary": canary}
        group = {"Update": update, "Services": [{"Name": "web", "Provider": "nomad"}]}
        await api.ok("PUT", "/v1/jobs", {"Job": job_of("web", shell_task(f"exec sleep 60{canary}"), group=group)})
        await until(lambda: len(tuple(api.state.services("default"))) == canary + 1)  # noqa: B023
    alloc = max(api.state.allocs(), key=lambda one: one.create_index)
    about = {"DeploymentID": alloc.deployment_id, "All": True, "HealthyAllocationIDs": [alloc.id]}
    await writers.all("PUT", f"deployment/pause/{alloc.deployment_id}", about | {"Pause": False})
    await writers.all("PUT", f"deployment/allocation-health/{alloc.deployment_id}", about)
    await writers.race("DELETE", f"service/web/{next(iter(api.state.services('default'))).id}")
    await api.ok("PUT", f"/v1/deployment/pause/{alloc.deployment_id}", about | {"Pause": True})
    await writers.race("PUT", f"deployment/promote/{alloc.deployment_id}", about)
    await api.ok("PUT", "/v1/jobs", {"Job": job_of("stuck", shell_task("true"), Datacenters=["nowhere"])})
    await until(lambda: api.state.latest_deployment("default", "stuck"))
    stuck = api.state.latest_deployment("default", "stuck")
    assert stuck is not None
    await writers.race("PUT", f"deployment/fail/{stuck.id}")
    await api.ok("PUT", "/v1/jobs", {"Job": job_of("held", shell_task("true"), Datacenters=["nowhere"])})
    await until(lambda: api.state.latest_deployment("default", "held"))
    held = api.state.latest_deployment("default", "held")
    assert held is not None
    blocked = DeploymentStatusUpdate(deployment_id=held.id, status="blocked")  # as when another region has failed
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(
            "orch.core.watchers.deployments._is_held", lambda *_: True
        )  # or the leader would unblock it first
        await api.cluster.server.replica.propose(DeploymentStatusUpdateRequest(deployment_update=blocked))
        await writers.race("PUT", f"deployment/unblock/{held.id}", {"DeploymentID": held.id})
    await writers.all("PUT", f"allocation/{alloc.id}/stop")


async def write_claims(writers: Writers) -> None:
    api = writers.api
    await api.ok("PUT", "/v1/volume/host/create", {"Volume": {"Name": "sticky", "PluginID": "mkdir"}})
    volumes = {"Volumes": {"v": {"Type": "host", "Source": "sticky", "Sticky": True}}}
    await api.ok("PUT", "/v1/jobs", {"Job": job_of("db", shell_task("exec sleep 600"), group=volumes)})
    await until(lambda: api.state.rows("task_volume"))
    await writers.race("DELETE", f"volumes/claim/{next(iter(api.state.rows('task_volume')))}")
    await api.ok("DELETE", "/v1/job/db")
    ended = await api.alloc("db", "complete")

    await api.ok("PUT", "/v1/jobs", {"Job": plugin_job(api.cluster.folder / "storage")})
    await until(lambda: any(one.controllers_healthy and one.nodes_healthy for one in api.state.csi_plugins()))
    for volume_id in ("left", "spare"):
        volume = {**VOLUME, "ID": volume_id}
        path = f"volume/csi/{volume_id}/create"
        made = await writers.all("PUT", path, lambda n, volume=volume: {"Volumes": [{**volume, "Name": volume["ID"]}]})
        assert all(one["Volumes"][0]["ModifyIndex"] == one["Index"] for one in made)
    await writers.race("DELETE", "volume/csi/spare/delete")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(CSIRPC, "_poll", lambda self: None)  # or the leader would release the claim first
        claim = CSIClaim(allocation_id=ended.id, node_id=ended.node_id, mode="write", access_mode="single-node-writer")
        await api.cluster.server.replica.propose(CSIVolumeClaim(volume_id="left", namespace="default", claim=claim))
        await writers.one("DELETE", f"volume/csi/left/detach?node={ended.node_id}")  # a second would change nothing
    await api.ok("DELETE", "/v1/volume/csi/left?force=true")


async def write_nodes_and_volumes(writers: Writers, directory: Path) -> None:
    api = writers.api
    node = next(iter(api.state.nodes())).id
    made = await writers.all("PUT", "volume/host/create", lambda n: {"Volume": {"Name": f"w{n}", "PluginID": "mkdir"}})
    assert own(one["Volume"]["Name"] for one in made)
    existing = {"NodeID": node, "HostPath": str(directory)}
    await writers.all("PUT", "volume/host/register", lambda n: {"Volume": {"Name": f"r{n}", **existing}})
    await writers.all("DELETE", lambda n: f"volume/host/{made[n]['Volume']['ID']}")
    other = Node(
        id=api.cluster.server.ids(), status="ready", csi_node_plugins={"disk": CSIInfo(plugin_id="disk", healthy=True)}
    )
    await api.cluster.server.replica.propose(NodeRegister(node=other))
    capability = {"AccessMode": "single-node-writer", "AttachmentMode": "file-system"}
    volume = {"ID": "v", "PluginID": "disk", "ExternalID": "e", "RequestedCapabilities": [capability]}
    stored = await writers.all("PUT", "volume/csi/v", lambda n: {"Volumes": [{**volume, "Name": f"w{n}"}]})
    assert own(one["Volumes"][0]["Name"] for one in stored)
    assert all(one["Volumes"][0]["ModifyIndex"] == one["Index"] for one in stored)
    await writers.race("DELETE", "volume/csi/v")
    await writers.race("PUT", f"node/{other.id}/purge")
    await writers.one("PUT", f"node/{node}/evaluate")
    await writers.one("PUT", f"node/{node}/eligibility", {"Eligibility": "ineligible"})
    await writers.all("PUT", f"node/{node}/drain", {"DrainSpec": {"Deadline": 10**12}})
    await api.ok("PUT", "/v1/operator/scheduler/configuration", {"PauseEvalBroker": True})
    unused = next(one.id for one in api.state.evals() if not api.state.allocs_by_eval(one.id))
    await writers.race("DELETE", "evaluations", {"EvalIDs": [unused]})


def unreached(sent: list[Sent]) -> set[str]:
    """The names of the handlers that write to the log, and that got none of these requests."""
    calls = [route for route in ROUTES if route.kind == "call" and route.gives is not Undocumented]
    router: Router[Route] = Router((route.methods, route.path, route) for route in calls)
    places = ((router.find("/v1/" + one.path.partition("?")[0]), one.method) for one in sent)
    reached = {place.methods[method].handler for place, method in places if place is not None}
    return {
        route.handler.__name__
        for route in calls
        if "GET" not in route.methods and not route.path.startswith(NOT_LOGGED) and route.handler not in reached
    }


@pytest.mark.slow
async def test_every_write_gets_its_own_response_and_a_retry_gets_the_same(tmp_path: Path) -> None:
    async with bootstrapped() as writers:
        api = writers.api
        with closing(Issuer(new_key("k"))) as issuer:
            await log_in_with_oidc(writers, issuer)
        for step in (
            write_variables,
            write_settings,
            write_access_control,
            write_own_webhook,
            write_named_data,
            write_endpoint_tokens,
            write_jobs,
            write_deployments,
            write_claims,
        ):
            await step(writers)
        await write_nodes_and_volumes(writers, tmp_path)
        records = len(api.state.rows("receipts"))
        changed = [
            (sent, first, again) for sent, first in writers.applied if (again := await writers.send(sent)) != first
        ]
        assert changed == []
        assert len(api.state.rows("receipts")) == records, "a retry wrote again"
        assert unreached([sent for sent, _ in writers.applied]) == set()
        unnamed = {one["route"] for one in api.audit() if one["outcome"] == "success" and not one["object"]}
        assert unnamed == WITHOUT_OBJECT


@pytest.mark.slow
@pytest.mark.parametrize("write", ["cas=0", "lock-acquire"])
async def test_a_retry_does_not_get_the_variable_or_lock_of_a_later_writer(write: str) -> None:
    async with bootstrapped() as writers:
        request = Sent("first", "PUT", f"var/v?{write}", {"Items": {"by": "a"}}, writers.api.root)
        first = await writers.send(request)
        if lock := first.body.get("Lock"):
            await writers.one("PUT", "var/v?lock-release", {"Lock": lock})
        later = await writers.one("PUT", "var/v?lock-acquire" if lock else "var/v", {"Items": {"by": "b"}})
        assert (first.status, later.status) == (200, 200)
        assert (await writers.send(request)).body == first.body != later.body


@pytest.mark.slow
async def test_another_clients_key_does_not_give_its_token() -> None:
    async with bootstrapped() as writers:
        api, key = writers.api, new_key("k")
        config = {"JWTValidationPubKeys": [key.as_pem(private=False).decode()], "BoundAudiences": ["orch"]}
        method = {"Name": "m", "Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": "1h", "Config": config}
        await api.ok("PUT", "/v1/acl/auth-method", method)
        await api.ok("PUT", "/v1/acl/binding-rule", {"AuthMethod": "m", "BindType": "management"})
        logins = [{"AuthMethodName": "m", "LoginToken": signed(key, aud="orch", sub=name)} for name in ("ann", "bob")]
        tokens = [(await writers.send(Sent("1", "PUT", "acl/login", login, ""))).body["SecretID"] for login in logins]
        assert tokens[0] != tokens[1]
        secret = (await api.ok("PUT", "/v1/acl/token/onetime"))["OneTimeToken"]["OneTimeSecretID"]
        exchanges = [{"OneTimeSecretID": one} for one in (secret, api.cluster.server.ids())]
        sent = [await writers.send(Sent("2", "PUT", "acl/token/onetime/exchange", one, "")) for one in exchanges]
        assert [one.status for one in sent] == [200, 403]


@pytest.mark.slow
async def test_acquiring_a_lock_on_a_lagging_follower_keeps_the_newest_items(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        leader = cluster.server
        follower = next(one for one in cluster.servers.values() if one is not leader)
        await write(leader, Query(path={"path": "job"}, body={"Items": {"step": "1"}}))
        await until(lambda: follower.state().variable("default", "job"))
        with pytest.MonkeyPatch.context() as lagging:
            lagging.setattr(follower.replica.core, "step", lambda message: None)
            await write(leader, Query(path={"path": "job"}, body={"Items": {"step": "2"}}))
            locked = await write(follower, Query(path={"path": "job"}, values={"lock-acquire": ""}, body={}))
        assert locked.body["Items"] == {"step": "2"}
