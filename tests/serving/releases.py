"""An endpoint whose replicas run an uploaded shell script, and whose count a test sets."""

import os
import sys

from orch.core.state.run_data import stored
from orch.model.run_data.names import variable_path
from orch.model.run_data.stored import release_in
from orch.sdk.launch.uploads.project_files import survey
from orch.sdk.launch.uploads.upload import Upload
from tests.support import run_blocks
from tests.support.wait import wait_until

LISTENER = """
import contextlib, os, socket
server = socket.create_server(("127.0.0.1", int(os.environ["PORT"])))
while True:
    with contextlib.suppress(OSError), server.accept()[0] as caller:
        if caller.recv(65536):
            caller.sendall(b"HTTP/1.0 204 No Content\\r\\n\\r\\n")
"""
SERVE = f"exec {sys.executable} -S local/listen.py"


class Service:
    """A job in a namespace of its own."""

    def __init__(self, world, directory):
        self.world, self.client, self.directory = world, world.client, directory
        self.key = self.namespace, self.name = f"n{os.urandom(4).hex()}", "chat-3.1"
        self.client.put(f"/v1/namespace/{self.namespace}", {"Name": self.namespace})

    def get(self, path, **params):
        return self.client.get(f"/v1/{path.format(self.name)}", namespace=self.namespace, **params).data

    def put(self, path, body=None):
        return self.client.put(f"/v1/{path.format(self.name)}", body, namespace=self.namespace).data

    def upload(self, word, then=SERVE, plan=None):
        """Returns a new release, which prints the word and its secret."""
        release = os.urandom(8).hex()
        files = {"main.sh": f"echo {word} $KEY; {then}".encode(), "listen.py": LISTENER.encode()}
        tree = survey(self.directory, (), whole=False, include=(), exclude=())
        Upload(plan or {}, files, tree, f"serve {word}").store(self.client, self.key, release)
        self.put(f"var/{variable_path(self.name, release)}", {"Items": {"KEY": word.upper()}})
        return release

    def submit(self, release, *, task=None, **job):
        main = {
            "Name": "main",
            "Driver": "raw_exec",
            "KillSignal": "SIGTERM",
            "Config": {"command": "/bin/sh", "args": ["local/main.sh"]},
            "Resources": {"CPU": 20, "MemoryMB": 200},
            "Identity": {"Env": True, "File": True},
            "Secrets": [{"Name": "run", "Provider": "nomad", "Path": variable_path(self.name, release)}],
            "Env": {"KEY": "${secret.run.KEY}"},
        }
        group = {
            "Name": "main",
            "Tasks": [main | (task or {})],
            "Networks": [{"Mode": "host"}],
            "ShutdownDelay": 0,
            "RestartPolicy": {"Attempts": 0, "Mode": "fail"},
            "Update": {"MinHealthyTime": 300_000_000},
        }
        fields = {
            "Orch": {
                "Endpoint": {"MinReplicas": 0, "MaxReplicas": 4},
                **run_blocks.endpoint(release, OwnsSecrets=True),
            },
        }
        self.world.submit({"ID": self.name, "Namespace": self.namespace, "TaskGroups": [group], **fields, **job})

    def roll_out(self, release, **fields):
        self.submit(release, **fields)
        wait_until(lambda: self.get("job/{}")["Stable"])
        return release

    def allocs(self):
        return sorted(self.get("job/{}/allocations"), key=lambda alloc: alloc["CreateIndex"])

    def live(self):
        return [alloc for alloc in self.allocs() if alloc["ClientStatus"] in ("pending", "running")]

    def scale(self, count):
        self.put("job/{}/scale", {"Count": count, "Target": {"Group": "main"}})
        wait_until(lambda: [alloc["ClientStatus"] for alloc in self.live()] == ["running"] * count)

    def runner(self, alloc):
        return self.world.parts.nodes[alloc["NodeName"]].client.runner(alloc["ID"])

    def log(self, alloc, kind="stdout"):
        return self.world.log(alloc["ID"], kind, namespace=self.namespace).decode()

    def outputs(self):
        return [self.log(alloc) for alloc in self.live() if alloc["ClientStatus"] == "running"]

    def records(self):
        return self.world.cluster.read(lambda state: [k[3] for k in stored.records(state) if k[:2] == self.key])

    def stored(self):
        """The releases with an upload, which must be those with a variable."""
        variables = self.world.cluster.read(lambda state: list(state.variables(self.namespace)))
        uploads = set(map(release_in, self.records())) - {""}
        assert {variable.path for variable in variables} == {variable_path(self.name, one) for one in uploads}
        return uploads

    def purge(self):
        if self.world.cluster.read(lambda state: state.job(*self.key)):
            self.client.delete(f"/v1/job/{self.name}", namespace=self.namespace, purge=True)
