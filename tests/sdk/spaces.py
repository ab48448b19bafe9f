"""A namespace on a real server, in which a test stores what a run's tasks would store."""

import io
import json
import os
from contextlib import contextmanager

from msgspec.structs import replace

import orch
from orch.common.protocols.messages import CallRequest
from orch.common.run_data.packing import Packer, unpack
from orch.common.run_data.transfer import Sender, read_manifest
from orch.core.run_data.manifest import Entry
from orch.model.run_data.generations import id_of
from orch.model.run_data.stored import Part
from orch.model.runs.calls import Exchange
from orch.sdk.jobs.handle import JobHandle
from orch.task.entry import PLAN
from tests.support.history import batch
from tests.support.manifests import from_stored
from tests.support.store_world import StoreCluster
from tests.support.threaded_cluster import threaded_cluster
from tests.support.wait import wait_until

CODE = "local/code/"


@contextmanager
def small_world(directory, **settings):
    with threaded_cluster(directory, **settings) as cluster:
        yield StoreCluster(cluster)


def in_code(*names):
    """Paths in a run's working directory, as a manifest has them."""
    return tuple(f"{CODE}{name}".encode() for name in names)


def texts_below(root):
    return {path.relative_to(root).as_posix(): path.read_text() for path in root.rglob("*") if path.is_file()}


def packed(sender, files, top=CODE):
    """The entries of files that are given as texts by name."""
    packer = Packer(sender)
    for name, text in files.items():
        packer.add_file(Entry(f"{top}{name}".encode(), size=len(text)), io.BytesIO(text.encode()).read)
    return packer.entries()


class Space:
    """`client` stays in the default namespace, so a request that omits this namespace fails. `cluster` works here."""

    def __init__(self, world):
        self.world, self.client, self.name = world, world.client, f"n{os.urandom(4).hex()}"
        self.key = (self.name, "run")
        self.client.put(f"/v1/namespace/{self.name}", {"Name": self.name})
        self.cluster = orch.Cluster(orch.Client(self.client.address, namespace=self.name))
        self._generations = 0

    def register(self, job_id="run", script="true", **fields):
        self.client.put("/v1/jobs", {"Job": batch(job_id, script, Namespace=self.name, **fields)}, namespace=self.name)
        return JobHandle(self.client, job_id, self.name)

    def stop(self, job):
        job.stop()
        wait_until(lambda: job.status() == "dead")

    def store(self, files=None, *, job_id="run", edits=None, new=None, unchanged=None, part=None, **fields):
        """Commit a generation with the output `out` and the checkpoint `ckpt`, and return its ID."""
        self._generations += 1
        part = Part(**{"slot": "0" * 8, "attempt": 1, "number": self._generations, "is_final": True, **(part or {})})
        with self.world.node(job_id, self.name) as remote, Sender(remote) as sender:
            edited = [replace(entry, uploaded_digest=bytes(32)) for entry in packed(sender, edits or {})]
            fields = {
                "entries": packed(sender, files or {}),
                "unchanged": packed(sender, unchanged or {}),
                "edited": (*edited, *packed(sender, new or {})),
                "outputs": in_code("out"),
                "checkpoint": in_code("ckpt")[0],
                **fields,
            }
            remote.commit(sender.finish(from_stored(**fields), "generation", part.name, part))
        return id_of(part)

    def report(self, *outcomes, job_id="run"):
        request = CallRequest(job=(self.name, job_id), exchange=Exchange(worker="w", outcomes=outcomes))
        self.world.do(self.world.parts.server.call_logs.serve(request))

    def upload(self, job_id, release=""):
        """The uploaded files by their paths below `local`. Empty files and the directory `lib` are left out."""
        with self.world.node(job_id, self.name) as remote:
            entries = read_manifest(remote, remote.describe(release=release).input).entries
            files = {
                entry.path.decode().removeprefix("local/"): b"".join(parts)
                for entry, parts in unpack(remote, [entry for entry in entries if entry.size])
            }
        return {name: content for name, content in files.items() if not name.startswith("lib/")}

    def plan(self, job_id, release=""):
        return json.loads(self.upload(job_id, release)[PLAN])

    def variables(self):
        paths = [stub["Path"] for stub in self.client.get("/v1/vars", namespace=self.name).data]
        return {path: self.client.get(f"/v1/var/{path}", namespace=self.name).data["Items"] for path in paths}
