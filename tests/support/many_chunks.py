"""Records with enough chunks for a segment, and few bytes: each file is a chunk of its own."""

from orch.common.run_data.packing import unpack
from orch.common.run_data.transfer import Sender, read_manifest
from orch.core.run_data.manifest import Entry, FileRole, Manifest
from orch.model.run_data.stored import INPUT_NAME
from orch.sdk.client.run_data import open_remote
from orch.sdk.launch.retries import patiently


def shards(numbers):
    return {f"shard-{number:05}": b"%d," % number * (1 + number % 7) for number in numbers}


def send_apart(remote, files, part=None):
    """Returns the record to commit, and the bytes that were sent."""
    with Sender(remote) as sender:
        entries = (
            Entry(f"local/out/{name}".encode(), size=len(data), chunks=sender.add(data)) for name, data in files.items()
        )
        manifest = Manifest(files={FileRole.WRITTEN: tuple(entries)}, outputs=(b"local/out",))
        kind, name = ("input", INPUT_NAME) if part is None else ("generation", part.name)
        return sender.finish(manifest, kind, name, part), sender.sent_bytes


def queue_with_upload(client, job, files):
    """Register a job that waits for a node."""
    with open_remote(client, ("default", job), patiently) as remote:
        remote.commit(send_apart(remote, files)[0])
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/true"}}
    groups = [{"Name": "g", "Tasks": [task]}]
    client.register_job({"ID": job, "Type": "batch", "Datacenters": ["nowhere"], "TaskGroups": groups})


def uploaded_files(client, job):
    with open_remote(client, ("default", job), patiently) as remote:
        files = unpack(remote, read_manifest(remote, remote.describe().input).entries)
        return {entry.path.decode().removeprefix("local/out/"): b"".join(parts) for entry, parts in files}
