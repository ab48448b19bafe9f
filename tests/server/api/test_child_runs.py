"""What a run may do with its workload identity, on a real server with ACLs and a node."""

from dataclasses import dataclass
from pathlib import Path

import pytest

from orch.actors.wiring.duties import keep_history, start_duties
from orch.core.serving.routes import Routes
from orch.core.state.workloads.job_history import history_of_job
from orch.model.command import JobBatchDeregister, JobRef
from orch.model.serving.endpoints import token_digest
from orch.model.values import HOUR
from orch.server.api.http.routes import ROUTES
from orch.server.api.http.run_scopes import SCOPES
from orch.server.api.http.server import import_routes
from tests.support.cluster import until
from tests.support.secured import Secured, job_of, secured, shell_task

MEMBER = """
namespace "*" {
  policy = "write"
  variables {
    path "*" { capabilities = ["write", "read", "destroy", "list"] }
  }
}
"""
RUN = {"Run": {"Script": {}, "FetchesUpload": True}}


@dataclass
class Family:
    api: Secured
    directory: Path
    member: dict

    def document(self, job_id, script="sleep 300", orch=RUN, **fields):
        path = self.directory / f"{job_id}.token"
        task = shell_task(f"echo $NOMAD_TOKEN > {path}.new; mv {path}.new {path}; {script}", Identity={"Env": True})
        return {"Job": job_of(job_id, task, Type="batch", Orch=orch, **fields)}

    async def start(self, job_id, token, *arguments, **fields):
        """Submit a run, and return its task's identity."""
        await self.api.ok("PUT", "/v1/jobs", self.document(job_id, *arguments, **fields), token)
        path = self.directory / f"{job_id}.token"
        await until(path.exists)
        return path.read_text().strip()

    async def status(self, token, method, path, body=None):
        return (await self.api.raw(method, path, body, token))[0]

    def job(self, job_id):
        return self.api.state.job("default", job_id)


@pytest.fixture
async def family(tmp_path):
    async with secured(tmp_path / "cluster", nodes=1) as api:
        await api.ok("PUT", "/v1/acl/policy/team-default", {"Name": "team-default", "Rules": MEMBER})
        member = await api.ok(
            "PUT", "/v1/acl/token", {"Type": "client", "Name": "default/ann", "Policies": ["team-default"]}
        )
        yield Family(api, tmp_path, member)


def test_every_scope_names_a_route():
    import_routes()
    routes = {(method, route.path) for route in ROUTES for method in route.methods}
    assert {(method, path) for method, path in SCOPES if method != "POST"} - routes == set()


async def test_a_run_reads_and_changes_its_children_and_no_other_job(family):
    api, member = family.api, family.member["SecretID"]
    parent = await family.start("parent", member)
    await family.start("other", member, ParentRuns=["parent"], OwnerAccessor="forged")
    child = await family.start("child", parent)
    await family.start("grandchild", child)
    stored = {name: family.job(name) for name in ("other", "child", "grandchild")}
    assert [job.parent_runs for job in stored.values()] == [(), ("parent",), ("parent", "child")]
    owners = {(job.owner, job.owner_accessor, job.nomad_token_id) for job in stored.values()}
    assert owners == {("default/ann", family.member["AccessorID"], family.member["AccessorID"])}

    for name, expected in (("grandchild", 200), ("other", 403)):
        alloc = await api.alloc(name)
        for path in (
            f"/v1/job/{name}",
            f"/v1/job/{name}/allocations",
            f"/v1/state/job/{name}",
            f"/v1/allocation/{alloc.id}",
            f"/v1/client/fs/logs/{alloc.id}?task=t&type=stdout&plain=true",
            f"/v1/blobs?job={name}",
            f"/v1/run-data/describe?job={name}",
            f"/v1/runs/summary?job={name}",
        ):
            assert (path, await family.status(parent, "GET", path)) == (path, expected)
        secret = {"Items": {"KEY": "value"}}
        assert await family.status(parent, "PUT", f"/v1/var/nomad/jobs/{name}", secret) == expected
    assert await family.status(parent, "GET", f"/v1/evaluation/{(await api.alloc('other')).eval_id}") == 404
    assert {job["ID"] for job in await api.ok("GET", "/v1/jobs?namespace=*", token=child)} == {"child", "grandchild"}
    assert {alloc["JobID"] for alloc in await api.ok("GET", "/v1/allocations", token=child)} == {"child", "grandchild"}
    matches = (await api.ok("PUT", "/v1/search", {"Prefix": "", "Context": "all"}, child))["Matches"]
    assert (matches["jobs"], len(matches["allocs"]), matches.get("vars") or []) == (["child", "grandchild"], 2, [])
    listing = await api.ok("GET", "/v1/runs/list", token=parent)
    assert ([job["ID"] for job in listing["Jobs"]], sum(listing["Counts"].values())) == (["grandchild", "child"], 2)

    await api.ok("PUT", "/v1/namespace/second", {"Name": "second"})
    for token, method, path, body in (
        (parent, "DELETE", "/v1/job/other", None),
        (parent, "PUT", "/v1/jobs", family.document("other", "true")),
        (parent, "PUT", "/v1/jobs", family.document("parent", "true")),
        (child, "DELETE", "/v1/job/parent", None),
        (child, "GET", "/v1/job/parent", None),
        (parent, "PUT", "/v1/run-data/resume?job=new&source=other", None),
        (parent, "PUT", "/v1/jobs", family.document("elsewhere", Namespace="second")),
        (parent, "PUT", "/v1/var/nomad/jobs/new", {"Namespace": "second", "Items": {"KEY": "value"}}),
        (parent, "PUT", "/v1/var/nomad/jobs", {"Items": {"KEY": "value"}}),
        (parent, "GET", "/v1/var/nomad/jobs/other", None),
        (parent, "GET", f"/v1/acl/token/{family.member['AccessorID']}", None),
    ):
        assert (method, path, await family.status(token, method, path, body)) == (method, path, 403)
    await api.ok("DELETE", "/v1/job/child", token=parent)
    assert [family.job(name).stop for name in ("parent", "other", "child", "grandchild")] == [False, False, True, True]


async def test_a_run_loses_what_its_owner_loses(family):
    api = family.api
    parent = await family.start("parent", family.member["SecretID"])
    await family.start("child", parent)
    await api.ok(
        "PUT", "/v1/acl/policy/team-default", {"Name": "team-default", "Rules": MEMBER.replace('"write"\n', '"read"\n')}
    )
    assert await family.status(parent, "GET", "/v1/job/child") == 200
    assert await family.status(parent, "DELETE", "/v1/job/child") == 403
    assert await family.status(parent, "PUT", "/v1/jobs", family.document("second")) == 403
    assert await family.status(parent, "GET", "/v1/runs/endpoint-token") == 403
    await api.ok("DELETE", f"/v1/acl/token/{family.member['AccessorID']}")
    status, text = await api.raw("GET", "/v1/job/child", token=parent)
    assert (status, "has expired or was revoked" in text) == (403, True)
    assert await family.status(parent, "GET", "/v1/blobs?job=parent") == 200


async def test_no_run_gets_an_operators_rights(family):
    api = family.api
    parent = await family.start("parent", family.member["SecretID"])
    await api.ok("PUT", "/v1/jobs", family.document("parent", Priority=60))
    assert (family.job("parent").version, family.job("parent").owner_accessor) == (1, family.member["AccessorID"])
    operators = await family.start("operators", api.root)
    await family.start("allowed", operators)
    with_volume = family.document("mounts", group={"Volumes": {"v": {"Type": "host", "Source": "private"}}})
    assert [await family.status(token, "PUT", "/v1/jobs", with_volume) for token in (parent, operators)] == [403, 403]
    service = await family.start("plain", family.member["SecretID"], orch=None)
    assert await family.status(service, "PUT", "/v1/jobs", family.document("denied")) == 403


async def test_children_outlast_their_parents_end_but_not_its_stop(family, monkeypatch):
    api, flag = family.api, family.directory / "fail"
    monkeypatch.setattr("orch.server.history.keeper.ROUND_SECONDS", 0.05)
    start_duties(api.cluster.server, [keep_history])
    member = family.member["SecretID"]
    root = await family.start("root", member)
    middle = await family.start("middle", root, f"until [ -e {flag} ]; do sleep 0.05; done; exit 3")
    await family.start("leaf", middle)
    flag.touch()
    await until(lambda: (row := history_of_job(api.state, "default", "middle")) and row.outcome == "failed")
    assert not family.job("leaf").stop
    listing = await api.ok("GET", "/v1/runs/list?finished=0")
    rows = {job["ID"]: (job.get("ParentRuns"), job.get("UnfinishedChildren")) for job in listing["Jobs"]}
    assert rows == {"root": (None, 1), "middle": (["root"], 1), "leaf": (["root", "middle"], None)}

    assert (await api.ok("GET", "/v1/runs/list?mine=true&runs=true", token=member))["Counts"] == {"running": 2}
    assert {row["ID"] for row in (await api.ok("GET", "/v1/ui/jobs?parent=root"))["Items"]} == {"middle", "leaf"}

    collection = JobBatchDeregister(jobs=(JobRef(namespace="default", id="middle", purge=True),))
    await api.cluster.server.replica.propose(collection)
    assert (await api.ok("GET", "/v1/state/job/middle", token=root))["State"] == "failed"
    assert {row["ID"] for row in (await api.ok("GET", "/v1/ui/jobs?parent=root"))["Items"]} == {"middle", "leaf"}
    stranger = await family.start("stranger", member)
    assert await family.status(stranger, "GET", "/v1/state/job/middle") == 403
    assert await api.ok("GET", "/v1/history/jobs", token=stranger) in ([], None)

    await api.ok("DELETE", "/v1/job/root?keep_children=true")
    assert not family.job("leaf").stop
    await api.ok("DELETE", "/v1/job/root")
    await api.alloc("leaf", "complete")


async def test_a_parent_is_told_that_it_holds_the_quota_or_the_node(family):
    api = family.api
    parent = await family.start("parent", family.member["SecretID"])

    async def warning(job_id, memory):
        document = family.document(job_id)
        document["Job"]["TaskGroups"][0]["Tasks"][0]["Resources"]["MemoryMB"] = memory
        return (await api.ok("PUT", "/v1/jobs", document, parent))["Warnings"]

    (node,) = api.state.nodes()
    total = node.node_resources.memory.memory_mb - node.reserved_resources.memory.memory_mb
    assert f"the parent holds 32 MiB of memory of its node's {total} MiB" in await warning("large", total - 31)
    await until(lambda: api.state.blocked_evals_by_job("default", "large"))
    assert 'while its parent "parent" runs' in (await api.ok("GET", "/v1/state/job/large"))["Cause"]
    assert not (await api.ok("GET", "/v1/state/job/large"))["Deadlock"]
    assert "the parent holds 32 MiB" in (await api.ok("GET", "/v1/state/job/large", token=parent))["Deadlock"]
    assert "parent" not in await warning("too-large", total + 1)
    assert "parent" not in await warning("fitting", total - 32)
    limit = {"Region": "global", "RegionLimit": {"MemoryMB": 100}}
    await api.ok("PUT", "/v1/quota", {"Name": "small", "Limits": [limit]})
    await api.ok("PUT", "/v1/namespace/default", {"Name": "default", "Quota": "small"})
    assert 'holds 32 MiB of memory of the 100 MiB of memory of quota "small"' in await warning("above", 69)
    assert "parent" not in await warning("within", 68)


async def test_a_run_is_told_what_the_runs_above_it_hold(family):
    api = family.api
    middle = await family.start("middle", await family.start("top", family.member["SecretID"]))
    await api.ok("PUT", "/v1/quota", {"Name": "two", "Limits": [{"Region": "global", "RegionLimit": {"MemoryMB": 64}}]})
    await api.ok("PUT", "/v1/namespace/default", {"Name": "default", "Quota": "two"})
    await api.ok("PUT", "/v1/jobs", family.document("leaf"), middle)
    await until(lambda: api.state.blocked_evals_by_job("default", "leaf"))
    assert 'parent "top", "middle" runs' in (await api.ok("GET", "/v1/state/job/leaf", token=middle))["Deadlock"]


async def test_the_ingress_accepts_a_runs_token_while_the_run_and_its_owner_last(family):
    api, server = family.api, family.api.cluster.server
    request = {"Type": "client", "Policies": ["team-default"], "ExpirationTTL": HOUR}
    owner = await api.ok("PUT", "/v1/acl/token", request)
    endpoint = job_of("chat", shell_task("sleep 300"), Type="service", Orch={"Endpoint": {"MinReplicas": 0}})
    await api.ok("PUT", "/v1/jobs", {"Job": endpoint})
    digests = []
    for name, token in (("first", owner), ("second", family.member)):
        run = await family.start(name, token["SecretID"])
        digests.append(token_digest((await api.ok("GET", "/v1/runs/endpoint-token", token=run))["Token"]))
    assert await family.status(run, "PUT", "/v1/endpoint/chat/token/lasting", {"Digest": "0" * 64}) == 403
    assert await family.status(run, "DELETE", "/v1/job/chat") == 403
    routes, now = Routes(), server.clock.now()
    assert routes.changes(api.state, now).routes[0].digests == set(digests)
    assert routes.changes(api.state, now + HOUR).routes[0].digests == {digests[1]}
    await api.ok("DELETE", "/v1/job/second")
    assert routes.changes(api.state, now + HOUR).routes[0].digests == set()
