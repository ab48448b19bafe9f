"""CSI plugins end to end: a real plugin runs as a job, and jobs keep their data in its volumes."""

from __future__ import annotations

import os
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from orch.client.async_client import AsyncClient
from orch.model.volume import CSIVolume
from orch.runtime.fs.mounts import mount_points
from tests.support.cluster import LocalCluster, local_cluster, until

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.getuid() != 0, reason="only root may mount")]
ROOT = Path(__file__).parents[2]
SECOND = 1_000_000_000
VOLUME = {
    "ID": "data",
    "PluginID": "hostpath",
    "RequestedCapabilities": [{"AccessMode": "single-node-writer", "AttachmentMode": "file-system"}],
    "Secrets": {"password": "xyzzy"},
}

LARGER = {**VOLUME, "RequestedCapacityMin": 5 << 20}


def plugin_job(state: Path) -> dict[str, Any]:
    """A system job for the plugin. All nodes share one backing directory, which stands in for remote storage."""
    task = {
        "Name": "plugin",
        "Driver": "raw_exec",
        "Config": {
            "command": sys.executable,
            "args": ["-m", "tests.support.csi_plugin", str(state), "${node.unique.name}@here"],
        },
        "Env": {"PYTHONPATH": str(ROOT)},
        "CSIPluginConfig": {"ID": "hostpath", "Type": "monolith"},
        "RestartPolicy": {"Attempts": 3, "Delay": SECOND // 10, "Interval": 60 * SECOND, "Mode": "delay"},
        "KillTimeout": SECOND,
    }
    return {"ID": "plugin", "Type": "system", "Datacenters": ["dc1"], "TaskGroups": [{"Name": "g", "Tasks": [task]}]}


def user_job(name: str) -> dict[str, Any]:
    """A service that appends its name to a file in the volume."""
    wanted = {"Type": "csi", "Source": "data", "AccessMode": "single-node-writer", "AttachmentMode": "file-system"}
    task = {
        "Name": "main",
        "Driver": "exec",
        "Config": {"command": "/bin/sh", "args": ["-c", f"echo {name} >> /data/log; exec sleep 1000"]},
        "VolumeMounts": [{"Volume": "mine", "Destination": "/data"}],
        "KillTimeout": SECOND,
    }
    group = {"Name": "g", "Count": 1, "Volumes": {"mine": wanted}, "Tasks": [task]}
    return {"ID": name, "Type": "service", "Datacenters": ["dc1"], "TaskGroups": [group]}


class World:
    """A cluster whose nodes have the plugin, with a volume."""

    def __init__(self, cluster: LocalCluster, client: AsyncClient) -> None:
        self.cluster = cluster
        self.client = client
        self.storage = cluster.folder / "storage"

    async def prepare(self) -> None:
        await self.run(plugin_job(self.storage))
        await until(lambda: [one.nodes_healthy for one in self.cluster.server.state().csi_plugins()] == [2])
        made = (await self.client.put("/v1/volume/csi/data/create", {"Volumes": [VOLUME]})).data
        self.log = self.storage / "data" / made["Volumes"][0]["ExternalID"] / "log"

    async def run(self, job: dict[str, Any]) -> None:
        await self.client.put("/v1/jobs", {"Job": job})

    def written(self) -> list[str]:
        return self.log.read_text().split() if self.log.exists() else []

    def volume(self) -> CSIVolume:
        volume = self.cluster.server.state().csi_volume("default", "data")
        assert volume is not None
        return volume


@asynccontextmanager
async def world(**options: str) -> AsyncIterator[World]:
    with tempfile.TemporaryDirectory(prefix="csi", dir="/tmp") as directory:  # Unix socket paths must be short
        async with local_cluster(Path(directory), nodes=2, http=True, server_options=options) as cluster:
            client = AsyncClient(cluster.address)
            try:
                found = World(cluster, client)
                await found.prepare()
                yield found
            finally:
                await client.close()
        assert mount_points(Path(directory)) == ()


async def test_volume_data_outlives_its_allocations() -> None:
    async with world() as here:
        client = here.client
        await here.run(user_job("first"))
        await until(lambda: here.written() == ["first"])
        await here.run(user_job("second"))
        state = here.cluster.server.state
        await until(lambda: any(one.failed_tg_allocs for one in state().evals_by_job("default", "second")))
        (rejected,) = [one for one in state().evals_by_job("default", "second") if one.failed_tg_allocs][:1]
        reasons = rejected.failed_tg_allocs["g"].constraint_filtered
        assert reasons == {"CSI volume data has exhausted its available writer claims": 2}

        plugins = (await client.get("/v1/job/plugin/allocations")).data
        for plugin in plugins:
            where = f"/v1/client/allocation/{plugin['ID']}/signal"
            await client.put(where, {"Signal": "SIGKILL", "Task": "plugin"})
        await client.delete("/v1/job/first")
        await until(lambda: here.written() == ["first", "second"])

        shown = (await client.get("/v1/volume/csi/data")).data
        assert [one["JobID"] for one in shown["Allocations"]] == ["second"]
        assert shown["Secrets"] == {"password": "[REDACTED]"}
        larger = (await client.put("/v1/volume/csi/data/create", {"Volumes": [LARGER]})).data["Volumes"][0]
        assert (larger["Capacity"], larger["ExternalID"]) == (5 << 20, shown["ExternalID"])
        await client.delete("/v1/job/second")
        await until(lambda: not here.volume().write_allocs)
        await client.delete("/v1/volume/csi/data/delete")
        assert not here.log.parent.exists()


async def test_plugin_that_is_stopped_with_its_users_leaves_nothing_mounted() -> None:
    async with world() as here:
        await here.run(user_job("app"))
        await until(lambda: here.written() == ["app"])
        await here.client.delete("/v1/job/app")
        await here.client.delete("/v1/job/plugin")
        await until(lambda: not list(here.cluster.server.state().csi_plugins()))
        await until(lambda: mount_points(here.cluster.folder) == ())


async def test_volume_of_a_lost_node_moves_to_another_node() -> None:
    async with world(min_heartbeat_ttl="1s", heartbeat_grace="1s") as here:
        await here.run(user_job("app"))
        await until(lambda: here.written() == ["app"])
        (claim,) = here.volume().write_allocs.values()
        lost = next(name for name, node in here.cluster.nodes.items() if node.client.node_id == claim.node_id)
        await here.cluster.nodes.pop(lost).close()
        here.cluster.peers.remove(f"node-{lost}")
        await until(lambda: here.written() == ["app", "app"])
        (newer,) = here.volume().write_allocs.values()
        assert newer.node_id != claim.node_id
        here.cluster.start_node(lost)  # the node finds its old tasks, which it must now stop
        of_the_plugin = ("/plugin/secrets", "/plugin/private")  # the plugin runs on that node again
        await until(lambda: all(str(one).endswith(of_the_plugin) for one in mount_points(here.cluster.folder / lost)))
