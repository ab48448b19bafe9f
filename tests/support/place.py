"""A cluster of pretended nodes on real Ray, to give jobs to."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final, NamedTuple

from orch import cluster
from orch.agent.settings import ClusterSettings, FakeNodeSettings
from orch.client.sync_client import Client
from orch.model.errors import OrchError
from orch.model.values import MILLISECOND
from tests.support.ports import free_port
from tests.support.wait import wait_until

NODES: Final = 60
CAPACITY: Final = 40
"""Allocations of 100 MHz that fit on a pretended node."""
SCHEDULERS: Final = 4
TIMEOUT: Final = 300.0


class Place(NamedTuple):
    """A cluster that runs, by its API."""

    client: Client

    def submit(self, job_id: str, *, count: int, command: str = "first", **job: Any) -> str:
        """Have a service run; returns its evaluation."""
        task = {
            "Name": "t",
            "Driver": "mock_driver",
            "Config": {"command": command},
            "Resources": {"CPU": 100, "MemoryMB": 32},
        }
        group = {"Name": "g", "Count": count, "Tasks": [task]}
        document = {"ID": job_id, "Type": "service", "NodePool": "pretended", "TaskGroups": [group], **job}
        return str(self.client.put("/v1/jobs", {"Job": document}).data["EvalID"])

    def ask(self, path: str) -> Any:
        """An answer of the API, from the next leader if this one is gone."""

        def respond() -> Any:
            try:
                return (self.client.get(path).data,)
            except OrchError:
                return None

        return wait_until(respond, f"an answer to {path}", TIMEOUT)[0]

    def live(self, job_id: str) -> list[dict[str, Any]]:
        """Allocations of a job that the servers want and that did not end."""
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
    """It has one server, `SCHEDULERS` and `NODES`; `options` are those of the server."""
    settings = ClusterSettings(http_port=free_port(), schedulers=SCHEDULERS, server_options=options)
    with cluster.dev(settings) as alive:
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
