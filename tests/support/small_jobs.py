"""Small jobs and fake nodes for in-process clusters."""

from __future__ import annotations

from collections import Counter
from typing import Any

from orch.actors.fake_nodes import FakeNodeAgent
from orch.actors.wiring.fake_nodes import open_fake_nodes
from orch.config.settings.records import FakeNodeSettings
from orch.model.values import MILLISECOND
from tests.support.cluster import LocalCluster

JOB = {
    "ID": "web",
    "Type": "service",
    "TaskGroups": [
        {"Name": "g", "Count": 1, "Tasks": [{"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/true"}}]}
    ],
}


def sleeper(job_id: str, *, count: int = 1, **group: Any) -> dict[str, Any]:
    """A service job whose `raw_exec` tasks sleep."""
    task = {
        "Name": "main",
        "Driver": "raw_exec",
        "Config": {"command": "/bin/sleep", "args": ["600"]},
        "Resources": {"CPU": 20, "MemoryMB": 16},
    }
    return {"ID": job_id, "Type": "service", "TaskGroups": [{"Name": "g", "Count": count, "Tasks": [task], **group}]}


def start_fake_nodes(cluster: LocalCluster, size: int = 30, **settings: Any) -> FakeNodeAgent:
    names = tuple(f"server-{server_id}" for server_id in cluster.servers)
    fleet = FakeNodeSettings(actor="fleet", servers=names, size=size, start_after=MILLISECOND, **settings)
    agent = open_fake_nodes(fleet, cluster.peers.seen_from("fleet"))
    cluster.peers.add("fleet", agent)
    return agent


def mock_job(job_id: str, kind: str, count: int, **config: Any) -> dict[str, Any]:
    task = {"Name": "t", "Driver": "mock_driver", "Config": config, "Resources": {"CPU": 100, "MemoryMB": 10}}
    update = {"MinHealthyTime": 1, "MaxParallel": 5, "HealthyDeadline": 10**10, "ProgressDeadline": 2 * 10**10}
    group = {"Name": "g", "Count": count, "Tasks": [task], "RestartPolicy": {"Attempts": 0, "Mode": "fail"}}
    group["Networks"] = [{"Mode": "bridge", "DynamicPorts": [{"Label": "http"}]}]
    group["Services"] = [{"Name": job_id, "Provider": "nomad", "PortLabel": "http"}]
    group |= {"Update": update} if kind == "service" else {"ReschedulePolicy": {"Attempts": 0}}
    return {"ID": job_id, "Type": kind, "TaskGroups": [group]}


def statuses(cluster: LocalCluster, job_id: str) -> Counter[str]:
    return Counter(alloc.client_status for alloc in cluster.server.state().allocs_by_job("default", job_id))


def ready(cluster: LocalCluster) -> int:
    return sum(node.status == "ready" for node in cluster.server.state().nodes())
