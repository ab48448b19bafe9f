"""A cluster of fake nodes on real Ray, for tests that submit jobs."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final, NamedTuple

from orch import cluster
from orch.config.settings.records import ClusterSettings, FakeNodeSettings
from orch.model.errors import OrchError
from orch.model.values import MILLISECOND
from orch.sdk.client.sync_client import Client
from tests.support.ports import free_port
from tests.support.wait import wait_until

NODES: Final = 60
CAPACITY: Final = 40
"""Number of 100 MHz allocations that fit on a fake node."""
SCHEDULERS: Final = 4
TIMEOUT: Final = 300.0


class Place(NamedTuple):
    """A running cluster, accessed through its API."""

    client: Client

    def submit(self, job_id: str, *, count: int, command: str = "first", **job: Any) -> str:
        """Submit a service job; returns its evaluation."""
        task = {
            "Name": "t",
            "Driver": "mock_driver",
            "Config": {"run_for": "1000h", "stdout_string": command},
            "Resources": {"CPU": 100, "MemoryMB": 32},
        }
        group = {"Name": "g", "Count": count, "Tasks": [task]}
        document = {"ID": job_id, "Type": "service", "NodePool": "pretended", "TaskGroups": [group], **job}
        return str(self.client.put("/v1/jobs", {"Job": document}).data["EvalID"])

    def ask(self, path: str) -> Any:
        """Send an API request, retrying with the next leader if the current leader is gone."""

        def respond() -> Any:
            try:
                return (self.client.get(path).data,)
            except OrchError:
                return None

        return wait_until(respond, f"an answer to {path}", TIMEOUT)[0]

    def live(self, job_id: str) -> list[dict[str, Any]]:
        """The allocations of a job that are neither stopped by the servers nor terminal."""
        return [
            one
            for one in self.ask(f"/v1/job/{job_id}/allocations")
            if one["DesiredStatus"] == "run" and one["ClientStatus"] in ("pending", "running")
        ]

    def deployment(self, job_id: str, version: int) -> dict[str, Any]:
        """The deployment of a version of a job; empty while there is none."""
        found = self.ask(f"/v1/job/{job_id}/deployments") or []
        return next((one for one in found if one["JobVersion"] == version), {})


@contextmanager
def fake_node_cluster(**options: str) -> Iterator[Place]:
    """A cluster with one server, `SCHEDULERS` and `NODES`; `options` are server options."""
    settings = ClusterSettings(http_port=free_port(), schedulers=SCHEDULERS, server_options=options)
    with cluster.dev(settings, temporary=True) as alive:
        client = Client(alive.address, timeout=60.0)
        client.put("/v1/node/pools", {"Name": "pretended"})
        nodes = FakeNodeSettings(
            actor="pretended",
            servers=("server-1",),
            size=NODES,
            node_pool="pretended",
            start_after=20 * MILLISECOND,
        )
        cluster.start_fake_nodes(nodes)
        yield Place(client)
