"""In-process clusters whose servers keep history and deliver notifications, in short rounds."""

from __future__ import annotations

import os
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from orch.actors.wiring.duties import start_duties
from orch.core.state.workloads.job_history import histories
from orch.model.levels import FORMAT_VERSION
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.transfers import open_store
from tests.support.threaded_cluster import OperatedCluster, threaded_cluster
from tests.support.wait import wait_until

SHORT = {
    "orch.server.history.keeper.ROUND_SECONDS": 0.05,
    "orch.server.history.keeper.RUNNING_SECONDS": 0.3,
    "orch.server.history.keeper.TAIL_BYTES": 4096,
    "orch.server.history.uploads.ROUND_SECONDS": 0.05,
    "orch.node.rpc.spool_keeper.ROUND_SECONDS": 0.05,
    "orch.server.history.notifier.POLL_SECONDS": 0.02,
    "orch.server.history.notifier.HEALTH_SECONDS": 0.1,
    "orch.server.history.notifier.FIRST_BACKOFF": 0.02,
    "orch.common.integrations.webhooks.SEND_SECONDS": 2.0,
}


@pytest.fixture(scope="module", autouse=True)
def short_rounds():
    with pytest.MonkeyPatch.context() as patch:
        for name, value in SHORT.items():
            patch.setattr(name, value)
        yield


def batch(name, script, *, task=None, group=None, **job):
    config = {"command": "/bin/sh", "args": ["-c", script]}
    main = {"Name": "main", "Driver": "raw_exec", "Config": config, "Resources": {"CPU": 20, "MemoryMB": 16}}
    once = {"RestartPolicy": {"Attempts": 0, "Mode": "fail"}, "ReschedulePolicy": {"Attempts": 0, "Unlimited": False}}
    groups = [{"Name": "g", "Tasks": [main | (task or {})], **once, **(group or {})}]
    return {"ID": name, "Type": "batch", "TaskGroups": groups, **job}


class HistoryCluster(OperatedCluster):
    """Runs jobs to their end, and reads what history keeps of them."""

    async def start(self):
        for server in self.parts.servers.values():
            start_duties(server)

    def keeper(self):
        return self.parts.server.rpc.dispatcher.find("history.flush").handler.__self__

    def submit(self, job):
        self.client.put("/v1/jobs", {"Job": job}, namespace=job.get("Namespace"))

    def finish(self, job):
        """Run the job; returns the IDs of its allocations."""
        self.submit(job)
        path, space = f"/v1/job/{job['ID']}", job.get("Namespace")
        wait_until(lambda: self.client.get(path, namespace=space).data["Status"] == "dead")
        return [one["ID"] for one in self.client.get(f"{path}/allocations", namespace=space).data]

    def collect(self, name, namespace="default"):
        def is_gone():
            self.client.put("/v1/system/gc")
            return self.cluster.read(lambda state: state.job(namespace, name)) is None

        wait_until(is_gone)

    def row(self, name):
        return self.cluster.read(lambda state: next((r for r in histories(state).values() if r.job_id == name), None))

    def generations(self, name, namespace="default", client=None):
        """The job's stored outputs, as a download finds them. Evicted outputs are recalled."""
        with open_store(client or self.client, (namespace, name), 0) as remote:
            return remote.describe().generations

    def log(self, alloc_id, kind="stdout", client=None, **params):
        path = f"/v1/client/fs/logs/{alloc_id}"
        return b"".join((client or self.client).read(path, task="main", type=kind, plain=True, **params))

    def client_with(self, name, rules):
        self.client.put(f"/v1/acl/policy/{name}", {"Name": name, "Rules": rules})
        token = self.client.put("/v1/acl/token", {"Type": "client", "Policies": [name]}).data
        return Client(self.address, token=token["SecretID"])


@contextmanager
def world_of(directory, options, *, is_started=True, node=None, **settings):
    node = {"cpu_total_compute": "20000", "network_interface": "lo", "gc_disk_usage_threshold": "100", **(node or {})}
    with threaded_cluster(directory, server_options=options, options=node, **settings) as cluster:
        world = HistoryCluster(cluster, "acl_enabled" in options)
        if is_started:
            world.do(world.start())
        yield world


OUTPUT = {"Orch": {"Outputs": ["local/model"]}}
LONG = b"".join(b"%d\n" % number for number in range(1, 5001))


def cli(world, *arguments):
    env = {**os.environ, "NOMAD_ADDR": world.address, "NOMAD_TOKEN": world.token}
    done = subprocess.run(
        [Path(sys.executable).with_name("orch"), *arguments], env=env, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def maintain(world, later=0):
    """Let the store's clock advance, first for unused records and then for their chunks."""
    for _ in range(2):
        world.do(world.parts.server.run_data.upkeep.round(later))
    for server in world.parts.servers.values():
        world.do(server.run_data.upkeep.round(0))


def stored(world, namespace):
    """The bytes of the namespace's chunks on each server's disk."""
    directories = (Path(server.settings["data_dir"]) for server in world.parts.servers.values())
    return [sum(file.stat().st_size for file in path.glob(f"chunks/*-{namespace}/*/*")) for path in directories]


def keep_only_tails(monkeypatch):
    """Store logs as at the previous feature level, where a long log waits on its node for the archive."""
    monkeypatch.setattr("orch.server.history.keeper.WHOLE_RESULTS_LEVEL", FORMAT_VERSION + 1)
    monkeypatch.setattr("orch.server.history.keeper.TAIL_BYTES", 4096)
