"""An in-process cluster that runs the CSI plugin of the tests."""

from __future__ import annotations

import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from orch.model.volumes.volume import CSIVolume
from orch.node.fs.mounts import mount_points
from orch.sdk.client.async_client import AsyncClient
from tests.support.cluster import LocalCluster, local_cluster, until

ROOT = Path(__file__).parents[2]
SECOND = 1_000_000_000
VOLUME = {
    "ID": "data",
    "PluginID": "hostpath",
    "RequestedCapabilities": [{"AccessMode": "single-node-writer", "AttachmentMode": "file-system"}],
    "Secrets": {"password": "xyzzy"},
}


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


class CsiCluster:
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
async def world(**options: str) -> AsyncIterator[CsiCluster]:
    with tempfile.TemporaryDirectory(prefix="csi", dir="/tmp") as directory:  # Unix socket paths must be short
        async with local_cluster(Path(directory), nodes=2, http=True, server_options=options) as cluster:
            client = AsyncClient(cluster.address)
            try:
                found = CsiCluster(cluster, client)
                await found.prepare()
                yield found
            finally:
                await client.close()
        assert mount_points(Path(directory)) == ()
