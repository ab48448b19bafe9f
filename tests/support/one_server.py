"""One server on a real Ray cluster, started as users start it, for tests that kill its components."""

from __future__ import annotations

import json
import shutil
import tempfile
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.support.ports import free_port
from tests.support.ray_cluster import RayCluster
from tests.support.wait import TIMEOUT


class Cluster:
    """orch on a real Ray cluster, seen through its HTTP API."""

    def __init__(self, ray: RayCluster, data_dir: Path) -> None:
        self.ray = ray
        self.data_dir = data_dir
        self.port = free_port()

    def up(self, *flags: str) -> None:
        response = self.ray.orch(
            "up", "--address", self.ray.address, "--raw-exec",
            "--data-dir", str(self.data_dir), "--http-port", str(self.port), *flags,
        )  # fmt: skip
        assert response.returncode == 0, response.stdout + response.stderr

    def call(self, path: str, body: Any = None) -> Any:
        """Send an API request; None while the API does not respond."""
        request = urllib.request.Request(
            f"http://127.0.0.1:{self.port}{path}",
            method="GET" if body is None else "PUT",
            headers={"X-Nomad-Token": self.ray.token},
            data=None if body is None else json.dumps(body).encode(),
        )
        try:
            with urllib.request.urlopen(request, timeout=TIMEOUT) as response:
                return json.load(response)
        except urllib.error.URLError, OSError:
            return None

    def running(self, job: str) -> dict[str, str]:
        """The running allocations of a job, with their ids."""
        found = self.call(f"/v1/job/{job}/allocations") or []
        return {one["Name"]: one["ID"] for one in found if one["ClientStatus"] == "running"}


@contextmanager
def one_server(data: Path, *hosts: str, flags: tuple[str, ...] = ()) -> Iterator[Cluster]:
    """orch with one raylet per host; everything is removed afterwards."""
    directory = Path(tempfile.mkdtemp(prefix="r", dir="/tmp"))
    ray = RayCluster(directory, hosts=len(hosts))
    try:
        for host in hosts:
            ray.start(host)
        cluster = Cluster(ray, data)
        cluster.up(*flags)
        yield cluster
    finally:
        ray.orch("down", "--address", ray.address, "--stop-tasks")
        ray.kill()
        shutil.rmtree(directory, ignore_errors=True)
