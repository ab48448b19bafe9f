"""With ACLs, a task reads only its own variables and those a policy grants its job, whatever its node requests."""

from __future__ import annotations

import asyncio

import pytest

import orch
from orch.common.clock import Clock, Ids
from orch.common.protocols.messages import ReadVariables
from orch.common.storage.keyring import Keyring
from orch.model.command import ACLPolicyUpsert, ApplyPlanResults, RootKeyUpsert, VarApplyState
from orch.model.errors import Forbidden
from orch.model.tenants.security import ACLPolicy
from orch.server.secrets import Secrets
from tests.support.asking import ask
from tests.support.broker_cluster import Cluster, make_alloc, make_node
from tests.support.cluster import local_cluster, until

SHARED = """namespace "default" { variables { path "shared/*" { capabilities = ["read", "list"] } } }"""


class Harness(Cluster):
    """A node with one allocation of the job `web`, and variables of several owners."""

    def __init__(self, *, has_acl: bool) -> None:
        super().__init__(make_node("n1"), make_node("n2"))
        self.apply(
            ApplyPlanResults(job=self.store.snapshot().job("default", "web"), allocs_updated=(make_alloc("a1", "n1"),))
        )
        self.secrets = Secrets(Keyring(), region="global", has_acl=has_acl, clock=Clock(), ids=Ids())
        key = self.secrets.keyring.make("k", now=1)
        self.apply(RootKeyUpsert(root_key=key))
        for namespace, path in (("default", "nomad/jobs/web/g"), ("default", "shared/db"), ("other", "nomad/jobs/web")):
            encrypted = self.secrets.seal(key, namespace, path, {"from": namespace})
            self.apply(VarApplyState(op="set", var=encrypted))

    def ask(self, **wanted: str) -> object:
        who = {"node_id": "n1", "secret_id": "secret-n1", "alloc_id": "a1", "task": "t", "namespace": "default"}
        return self.secrets.read(ReadVariables(**{**who, **wanted}), self.store.snapshot())


def test_a_task_reads_its_own_variables_and_no_others() -> None:
    harness = Harness(has_acl=True)
    assert harness.ask(path="nomad/jobs/web/g") == {"from": "default"}
    assert harness.ask(prefix="") == ["nomad/jobs/web/g"]
    assert harness.ask(prefix="", namespace="other") == []
    for wanted in ({"path": "shared/db"}, {"path": "nomad/jobs/web", "namespace": "other"}):
        with pytest.raises(Forbidden, match='task "t" may not read variable'):
            harness.ask(**wanted)
    policy = ACLPolicy(name="db", rules=SHARED, job_acl={"Namespace": "default", "JobID": "web"})
    harness.apply(ACLPolicyUpsert(policies=(policy,)))
    assert harness.ask(path="shared/db") == {"from": "default"}


def test_a_node_reads_variables_only_for_its_own_allocations() -> None:
    harness = Harness(has_acl=True)
    for wanted in ({"node_id": "n2", "secret_id": "secret-n2"}, {"alloc_id": "a2"}, {"secret_id": "x"}):
        with pytest.raises(Forbidden):
            harness.ask(path="nomad/jobs/web/g", **wanted)


def test_without_acls_tasks_read_all_variables() -> None:
    assert Harness(has_acl=False).ask(path="nomad/jobs/web", namespace="other") == {"from": "other"}


async def test_an_identity_waits_for_the_first_root_key(tmp_path, monkeypatch) -> None:
    asked = asyncio.Event()
    make_key, response = Secrets.make_key, Secrets.key

    async def late_key(self, *arguments):
        await asked.wait()
        return await make_key(self, *arguments)

    async def noted(self, *arguments):
        asked.set()
        return await response(self, *arguments)

    monkeypatch.setattr(Secrets, "make_key", late_key)
    monkeypatch.setattr(Secrets, "key", noted)
    task = orch.Task("t", orch.raw_exec("/bin/true"), identity={"env": True}, restart={"attempts": 0, "mode": "fail"})
    async with local_cluster(tmp_path) as cluster:
        await ask(cluster.server, "job.register", orch.Job("early", task, type="batch").to_json())
        await until(lambda: any(one.is_client_terminal for one in cluster.server.state().allocs()))
        assert [one.client_status for one in cluster.server.state().allocs()] == ["complete"]
