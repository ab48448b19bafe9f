"""A team that reads and publishes named data."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import orch
from orch.cli.teams.plan import RULES
from orch.sdk.client.sync_client import Client
from tests.support.history import batch
from tests.support.transfer_progress import without_progress
from tests.support.wait import wait_until


class Team:
    """A namespace, a member's token, and a working directory."""

    def __init__(self, world, directory):
        self.name = f"t{os.urandom(4).hex()}"
        self.directory = directory / self.name
        self.directory.mkdir()
        world.client.put(f"/v1/namespace/{self.name}", {"Name": self.name})
        self.token = world.client_with(self.name, RULES % self.name).token
        self.connect(world)

    def connect(self, world):
        self.world = world
        self.cluster = orch.Cluster(Client(world.address, token=self.token, namespace=self.name))
        self.data = self.cluster.data

    def write(self, files, top=""):
        for name, content in files.items():
            (path := self.directory / top / name).parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content.encode() if isinstance(content, str) else content)
        return self.directory / top

    def put(self, name, files):
        return self.data.put(name, self.write(files, f"../put-{os.urandom(4).hex()}")).ref

    def read(self, ref):
        target = self.directory.parent / f"get-{os.urandom(4).hex()}"
        return {path.relative_to(target).as_posix(): path.read_bytes() for path in self.data.get(ref, target)}

    def run(self, script, **settings):
        settings = {"cluster": self.cluster, "working_dir": self.directory, "memory": 100, "cpu": 20, **settings}
        return orch.run_command("sh", "-ec", script, **settings)

    def submit(self, name, script, options, **fields):
        """A job file's task without isolation, which starts in `local`."""
        job = batch(name, f"cd local; set -e; {script}", task={"Orch": options}, Namespace=self.name, **fields)
        self.world.submit(job)
        return orch.Cluster(self.world.client).job(name, self.name)

    def cli(self, *arguments, code=0, text=""):
        names = {"NOMAD_ADDR": self.world.address, "NOMAD_TOKEN": self.token, "NOMAD_NAMESPACE": self.name}
        command = [Path(sys.executable).with_name("orch"), *arguments]
        done = subprocess.run(
            command,
            env={**os.environ, **names},
            cwd=self.directory,
            input=text,
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == code, done.stderr
        return done.stdout + without_progress(done.stderr)

    def trees(self):
        return sorted(path for node in self.world.parts.nodes.values() for path in self.trees_of(node))

    def trees_of(self, node):
        return list(node.client.data_dir.glob(f"inputs/*-{self.name}/*"))


def output(job):
    return "\n".join(job.wait("complete", 60).logs())


def failure(job):
    wait_until(lambda: job.status() == "dead")
    assert job.outcome()["Status"] == "failed"
    return job.outcome()["Message"]


def stderr(team, job):
    allocs = job.wait("complete", 60).allocations()
    return b"".join(team.world.log(alloc["ID"], "stderr", namespace=team.name) for alloc in allocs).decode()
