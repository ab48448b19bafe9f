"""A server and a node with small pools on one small disk, and two teams that use them."""

from __future__ import annotations

import asyncio
import socket
import sys
from collections.abc import Callable
from contextlib import ExitStack
from itertools import count
from pathlib import Path
from typing import Any

import pytest
import requests

import orch
from orch.actors.wiring.duties import start_duties
from orch.common.run_data.remote import Remote
from orch.model.allocs.termination import Termination, termination_of
from orch.node.allocs.alloc_runner import AllocRunner
from tests.support.secured import job_of, shell_task
from tests.support.threaded_cluster import ThreadedCluster
from tests.support.wait import wait_until

DISK_MB = 200
SLOTS = 8
CLIENT_SLOTS = 40
WAIT = 30
SLEEP = "exec sleep 300"
_numbers = count()


class Site:
    """What `held` holds, and what `patch` changes, lasts until team B's run has succeeded."""

    held: ExitStack
    patch: pytest.MonkeyPatch

    def __init__(self, cluster: ThreadedCluster, disk: Path) -> None:
        self.cluster = cluster
        self.disk = disk
        self.server = cluster.parts.server
        self.agent = cluster.parts.nodes["n1"]
        self.node = self.agent.client
        cluster.loop.call_soon_threadsafe(start_duties, self.server)
        token = orch.Client(cluster.address).put("/v1/acl/bootstrap").data["SecretID"]
        self.operator = orch.Client(cluster.address, token=token)
        self.a = Team(self, "a")
        self.b = Team(self, "b")

    def do(self, work: Any) -> Any:
        return asyncio.run_coroutine_threadsafe(work, self.cluster.loop).result(WAIT)

    def purge(self) -> None:
        for job in self.operator.get("/v1/jobs", namespace="*").data:
            self.operator.delete(f"/v1/job/{job['ID']}", namespace=job["Namespace"], purge=True)
        until(lambda: all(runner.is_finished for runner in self.node.runners()))
        self.node.collect()


class Team:
    def __init__(self, site: Site, name: str) -> None:
        self.site = site
        self.name = name
        rules = f'namespace "{name}" {{\n policy = "write"\n capabilities = ["alloc-node-exec"]\n}}'
        rules += f'\nhost_volume "{name}-*" {{ policy = "write" }}'
        site.operator.put(f"/v1/namespace/{name}", {"Name": name})
        site.operator.put(f"/v1/acl/policy/{name}", {"Name": name, "Rules": rules})
        self.token = self.new_token()

    def new_token(self) -> str:
        return self.site.operator.put("/v1/acl/token", {"Type": "client", "Policies": [self.name]}).data["SecretID"]

    def client(self) -> orch.Client:
        return orch.Client(self.site.cluster.address, token=self.token)

    def request(self, method: str, path: str, body: Any = None, token: str = "", **options: Any) -> requests.Response:
        with requests.Session() as session:
            session.trust_env = False
            session.headers["X-Nomad-Token"] = token or self.token
            session.headers["Connection"] = "close"
            session.params = {"namespace": self.name}
            return session.request(method, self.site.cluster.address + path, json=body, timeout=WAIT, **options)

    def job(self, script: str = SLEEP, *, disk_mb: int = 10, group: Any = None, **task: Any) -> dict[str, Any]:
        group = {"EphemeralDisk": {"SizeMB": disk_mb}, **(group or {})}
        task["Resources"] = {"CPU": 1000, "MemoryMB": 256}  # files on a tmpfs count as memory
        main = shell_task(script, LogConfig={"MaxFiles": 1, "MaxFileSizeMB": 2}, KillSignal="SIGKILL", **task)
        return job_of(f"job-{next(_numbers)}", main, group=group, Type="batch", Namespace=self.name)

    def submit(self, script: str = SLEEP, **fields: Any) -> AllocRunner:
        job = self.job(script, **fields)
        response = self.request("PUT", "/v1/jobs", {"Job": job})
        assert response.ok, response.text
        return until(lambda: [runner for runner in self.site.node.runners() if runner.job.id == job["ID"]])[0]

    def start(self, script: str = "true", **fields: Any) -> AllocRunner:
        """An allocation that has run the script, and keeps running."""
        runner = self.submit(f"{script}\necho ready; {SLEEP}", **fields)
        log = runner.folders.logs / "t.stdout.0"
        until(lambda: log.exists() and "ready" in log.read_text())
        until(lambda: self.site.cluster.read(lambda state: state.alloc(runner.alloc.id).client_status == "running"))
        return runner

    def outcome(self, runner: AllocRunner) -> Termination:
        """As the servers have recorded it."""
        return until(lambda: self.site.cluster.read(lambda state: termination_of(state.alloc(runner.alloc.id))))

    def finish(self, script: str = "true", **fields: Any) -> AllocRunner:
        runner = self.submit(script, **fields)
        assert (outcome := self.outcome(runner)).reason == "success", outcome
        until(lambda: runner.is_finished and runner.alloc.is_client_terminal)
        return runner

    def run(self) -> None:
        """A run that uses the Task API, starts processes, stores outputs and has its log read."""
        request = 'curl -sf --unix-socket secrets/api.sock -H "X-Nomad-Token: $NOMAD_TOKEN" localhost/v1/services'
        script = f"{request} && head -c 300000 /dev/urandom > local/out && echo done"
        runner = self.finish(script, Identity={"Env": True}, Orch={"Outputs": ["local/out"]})
        assert "done" in self.log(runner)

    def log(self, runner: AllocRunner) -> str:
        return self.request("GET", f"/v1/client/fs/logs/{runner.alloc.id}?task=t&type=stdout&plain=true").text

    def send(self, line: str, token: str = "", rest: bytes = b"\r\n") -> socket.socket:
        """A request on a connection that stays open."""
        port = int(self.site.cluster.address.rpartition(":")[2])
        connection = self.site.held.enter_context(socket.create_connection(("127.0.0.1", port), WAIT))
        head = f"{line} HTTP/1.1\r\nHost: localhost\r\nX-Nomad-Token: {token or self.token}\r\n"
        connection.sendall(head.encode() + rest)
        return connection

    def store(self) -> Remote:
        return self.site.held.enter_context(Remote(self.site.node.servers.ask_store, (self.name, "upload")))


def until(condition: Callable[[], Any]) -> Any:
    return wait_until(condition, timeout=WAIT)


def events(runner: AllocRunner) -> str:
    return "\n".join(event.display_message for event in runner.state.tasks["t"].events)


def python(code: str) -> str:
    """A shell command."""
    return f"{sys.executable} -IS -c '{code}'"
