"""A run with a real task, which a test steers and inspects."""

import io
import os
import sys
import textwrap

from orch.common.run_data.packing import Packer, unpack
from orch.common.run_data.transfer import Sender, read_generation
from orch.core.run_data.manifest import Entry, Kind, Manifest
from orch.model.run_data.stored import upload_name
from orch.sdk.client.run_data import open_remote
from orch.sdk.jobs.stored_files import list_generations
from tests.support import run_blocks
from tests.support.history import batch
from tests.support.wait import wait_until

RELEASE = "0123456789abcdef"
PRELUDE = """
import os, pathlib, shutil, signal, sys, time
os.chdir("local/code")
rank = int(os.environ["NOMAD_ALLOC_INDEX"])
def write(name, text="x"):
    pathlib.Path(name).parent.mkdir(parents=True, exist_ok=True)
    pathlib.Path(name).write_text(text)
def read(name):
    return pathlib.Path(name).read_text()
def wait(name):
    while not os.path.exists(os.path.join(sys.argv[1], name)):
        time.sleep(0.02)
"""


class Run:
    """A job in a namespace of its own, with the checkpoint directory `c`. `release` ends a `wait` of the program."""

    def __init__(self, world, directory):
        self.world, self.client, self.directory = world, world.client, directory
        self.namespace, self.name = f"n{os.urandom(4).hex()}", "run"
        self.limit(0)

    def limit(self, size):
        self.client.put(f"/v1/namespace/{self.namespace}", {"Name": self.namespace, "Policy": {"MaxStoredBytes": size}})

    def remote(self):
        return open_remote(self.client, (self.namespace, self.name), lambda step: step())

    def job(self, code, *, outputs=(), checkpoint="c", **fields):
        arguments = ["-uSc", PRELUDE + textwrap.dedent(code), str(self.directory)]
        task = {
            "Config": {"command": sys.executable, "args": arguments},
            "Resources": {"CPU": 20, "MemoryMB": 100},
            "KillSignal": "SIGKILL",
            "Orch": {"Checkpoint": f"local/code/{checkpoint}", "Outputs": [f"local/code/{path}" for path in outputs]},
        }
        return batch(self.name, "", task=task, Namespace=self.namespace, **fields)

    def start(self, code, upload=None, **settings):
        if upload is not None:
            release = RELEASE if settings.get("Type") == "service" else ""
            block = run_blocks.endpoint(release) if release else run_blocks.script()
            settings["Orch"] = {**block, **settings.get("Orch", {})}
            with self.remote() as remote, Sender(remote) as sender:
                packer = Packer(sender)
                for name, content in upload.items():
                    if content is None:
                        packer.add(Entry(f"local/code/{name}".encode(), Kind.DIRECTORY, 0o755))
                        continue
                    entry = Entry(f"local/code/{name}".encode(), mode=0o4750, mtime_ns=7, size=len(content), uid=4321)
                    packer.add_file(entry, io.BytesIO(content).read)
                remote.commit(sender.finish(Manifest.plain(packer.entries()), "input", upload_name(release)))
        self.world.submit(self.job(code, **settings))

    def get(self, path):
        return self.client.get(f"/v1/{path.format(self.name)}", namespace=self.namespace).data

    def allocs(self):
        return sorted(self.get("job/{}/allocations"), key=lambda alloc: (-alloc["CreateIndex"], alloc["Name"]))

    def runner(self, rank=0):
        alloc = self.allocs()[rank]
        return self.world.parts.nodes[alloc["NodeName"]].client.runner(alloc["ID"])

    def log(self, kind="stdout"):
        return (self.runner().folders.logs / f"main.{kind}.0").read_text()

    def release(self, name):
        (self.directory / name).touch()

    def move(self):
        old = self.allocs()[0]["ID"]
        self.client.put(f"/v1/allocation/{old}/stop", namespace=self.namespace, reschedule=False)
        wait_until(lambda: self.allocs()[0]["ID"] != old)

    def stop(self):
        self.client.delete(f"/v1/job/{self.name}", namespace=self.namespace)
        wait_until(lambda: all(alloc["ClientStatus"] not in ("pending", "running") for alloc in self.allocs()))

    def end(self, status="complete"):
        wait_until(lambda: self.get("job/{}")["Status"] == "dead" and self.runner().is_finished)
        outcome = self.get("outcome/job/{}")
        assert outcome["Status"] == status, (outcome, self.log("stderr"))
        return outcome["Message"]

    def manifest(self):
        with self.remote() as remote:
            generations = remote.describe().generations
            return read_generation(remote, generations[0]) if generations else Manifest()

    def files(self):
        with self.remote() as remote:
            contents = unpack(remote, self.manifest().entries)
            return {entry.path.decode().removeprefix("local/code/"): b"".join(parts) for entry, parts in contents}

    def generations(self):
        return list_generations(self.client, (self.namespace, self.name))

    def problem(self):
        wait_until(lambda: self.get("health/job/{}")["Problems"])
        return self.get("health/job/{}")["Problems"][0]["Message"]

    def restart_agent(self, meanwhile=lambda: None):
        parts, name = self.world.parts, self.allocs()[0]["NodeName"]
        options = dict(self.runner().context.shared.config.options)

        async def restart():
            await parts.nodes[name].close()
            meanwhile()
            parts.start_node(name, options=options)

        self.world.do(restart())


GANG = {"group": {"Count": 2}, "Orch": {"Nodes": 2}}
PINNED = {"Constraints": [{"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": "n1"}]}
