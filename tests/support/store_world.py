"""Real servers without nodes, and the store as a node and as a client see it."""

import io
from contextlib import contextmanager
from pathlib import Path
from random import Random

import msgspec

from orch.common.run_data import wire
from orch.common.run_data.packing import Packer, unpack
from orch.common.run_data.remote import Remote
from orch.common.run_data.transfer import Sender, read_generation
from orch.core.run_data.chunks import CHUNK_BYTES
from orch.core.run_data.manifest import Entry, FileRole, Manifest
from orch.core.state.run_data import stored
from orch.model.run_data.stored import INPUT_NAME, Part
from orch.sdk.client.run_data import open_remote
from orch.sdk.launch.retries import patiently
from tests.support.history import batch
from tests.support.threaded_cluster import OperatedCluster, threaded_cluster
from tests.support.wait import wait_until

MIB = 1 << 20
DAY = 86_400


def noise(size, seed=0):
    return Random(seed).randbytes(size)


def send(remote, files, part=None):
    """Returns the record to commit, and the bytes that were sent."""
    with Sender(remote) as sender:
        packer = Packer(sender)
        for name, data in files.items():
            packer.add_file(Entry(f"local/out/{name}".encode(), size=len(data)), io.BytesIO(data).read)
        manifest = Manifest(files={FileRole.WRITTEN: packer.entries()}, outputs=(b"local/out",))
        if part is None:
            return sender.finish(manifest, "input", INPUT_NAME), sender.sent_bytes
        return sender.finish(manifest, "generation", part.name, part), sender.sent_bytes


def files_of(remote, generation):
    files = unpack(remote, read_generation(remote, generation).entries)
    return {entry.path.decode().removeprefix("local/out/"): b"".join(parts) for entry, parts in files}


def flip(path):
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)


class StoreCluster(OperatedCluster):
    """Stores and reads run data as a node or a user would, and stops and starts servers."""

    def register(self, job="run", namespace="default", **fields):
        self.client.put("/v1/jobs", {"Job": batch(job, "true", Namespace=namespace, **fields)}, namespace=namespace)

    def purge(self, job="run"):
        self.client.delete(f"/v1/job/{job}", purge=True)

    def node(self, job="run", namespace="default", **settings):
        def control(method, request):
            return self.do(self.parts.server.run_data.ask(method, request))

        return Remote(control, (namespace, job), is_node=True, **settings)

    def user(self, job="run", namespace="default", client=None):
        return open_remote(client or self.client, (namespace, job), patiently)

    def store(self, files, number=1, *, job="run", namespace="default", **part):
        with self.node(job, namespace) as remote:
            record, sent = send(remote, files, Part(slot="0" * 8, **{"attempt": 1, "number": number, **part}))
            remote.commit(record)
        return sent

    def generations(self, job="run"):
        with self.node(job, retry=patiently) as remote:
            return [files_of(remote, generation) for generation in remote.describe().generations]

    def copies(self, server):
        return sorted(Path(self.parts.server_dir(server)).glob("chunks/*/*/*-*"))

    def usage(self):
        return self.cluster.read(stored.usage)

    def rounds(self, seconds=0):
        for server in sorted(self.parts.servers.values(), key=lambda server: not server.replica.is_leader):
            self.do(server.run_data.upkeep.round(seconds))

    def stop(self, server):
        self.do(self.parts.end_server(server))

    def start(self, server, **settings):
        async def start():
            self.parts.start_server(server, **settings)

        self.do(start())

    def elect(self, server):
        async def transfer():
            self.parts.server.replica.core.transfer_leader(server)
            self.parts.server.replica.wake()
            return self.parts.servers[server].replica.is_established

        wait_until(lambda: self.do(transfer()), interval=0.05)


@contextmanager
def world_of(directory, servers=1, options=None):
    with threaded_cluster(directory, servers=servers, nodes=0, schedulers=0, server_options=options or {}) as cluster:
        world = StoreCluster(cluster)
        world.elect(1)
        yield world


def saved(world):
    """Returns the function that restores the present state."""
    snapshot = b"".join(world.client.read("/v1/operator/snapshot"))
    return lambda: world.client.request("PUT", "/v1/operator/snapshot", snapshot, {})


def start_chunk(address, access):
    link = wire.connect(address, access)
    header = link.cipher.encrypt(msgspec.msgpack.encode(wire.Header(bytes(32))))
    link.socket.sendall(len(header).to_bytes(4) + header + CHUNK_BYTES.to_bytes(4))
    return link.socket
