"""The exec permission and the hardening check follow what a node reports of a driver's isolation."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from orch.core.acl.acl import ACL
from orch.core.acl.hardening import HostFacts, checklist
from orch.core.acl.policy import read_policy
from orch.model.jobs.job import Job
from orch.model.nodes.node import DriverInfo
from orch.server.api.http.permissions import _may_run_commands
from tests.support.broker_cluster import Cluster, make_node

pytestmark = pytest.mark.parametrize(
    ("driver", "attributes", "is_isolated"),
    [
        ("plugin", {"driver.plugin.isolated": "1"}, True),
        ("plugin", {"driver.plugin.isolated": "0"}, False),
        ("podman", {"driver.podman.isolated": "0"}, False),
        ("python", {"driver.python.isolated": "1"}, True),
        ("python", {"driver.python.isolated": "0"}, False),
        ("plugin", {}, False),
        ("raw_exec", {}, False),
        ("docker", {}, True),
        ("java", {"driver.java.isolated": "1"}, True),
        ("java", {"driver.java.isolated": "0"}, False),
    ],
)


def test_exec_in_an_unisolated_task_needs_alloc_node_exec(driver, attributes, is_isolated):
    job = Job.model_validate({"TaskGroups": [{"Name": "web", "Tasks": [{"Name": "main", "Driver": driver}]}]})
    state = SimpleNamespace(
        alloc=lambda _: SimpleNamespace(namespace="team", task_group="web", node_id="n1"),
        job_of=lambda _: job,
        node=lambda name: make_node(name, attributes=attributes),
    )

    def is_allowed(capabilities):
        acl = ACL([read_policy(f'namespace "team" {{ capabilities = [{capabilities}] }}')])
        return _may_run_commands(acl, state, SimpleNamespace(path={}, text=lambda _: "main"))

    assert is_allowed('"alloc-exec"') == is_isolated
    assert is_allowed('"alloc-exec", "alloc-node-exec"')


def test_the_hardening_check_names_an_unisolated_driver(driver, attributes, is_isolated):
    cluster = Cluster(make_node("n1", attributes=attributes, drivers={driver: DriverInfo(detected=True)}))
    (check,) = (check for check in checklist(cluster.store.snapshot(), {}, HostFacts()) if check.id == "raw-exec")
    assert check.passed == is_isolated
    assert is_isolated or driver in check.fix
