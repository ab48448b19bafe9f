"""Hosts in network namespaces that run `orch agent`, and a client that keeps writing to them."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from http.client import HTTPException
from itertools import count, cycle
from pathlib import Path
from typing import Any

import psutil

from tests.support.network import Network, network
from tests.support.owner import OWNER, RAY_TOKEN
from tests.support.wait import wait_until

ORCH = str(Path(sys.executable).parent / "orch")
WEB = urllib.request.build_opener(urllib.request.ProxyHandler({}))
WEB.addheaders.append(("X-Nomad-Token", OWNER))
CONFIG = """
name      = "{name}"
data_dir  = "{home}/{name}"
bind_addr = "{address}"
server {{
  enabled          = {is_server}
  bootstrap_expect = {servers}
  heartbeat_grace  = "{grace}"
}}
client {{
  enabled = true
  servers = ["{first}", "{second}"]
}}
plugin "raw_exec" {{
  config {{ enabled = true }}
}}
ray {{
  token_file = "{home}/token"
  {ray}
}}
"""


class Agents:
    """The first hosts are servers. The join list names only two of them. `ray` has more keys of that block."""

    def __init__(self, home: Path, net: Network, grace: str, servers: int = 3, ray: str = "") -> None:
        self.home, self.net = home, net
        self.servers = net.hosts[:servers]
        self.environment = {**os.environ, "HOME": str(home), "ORCH_TOKEN": OWNER}
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        (home / "token").write_text(RAY_TOKEN + "\n")
        first, second = map(net.address, (self.servers * 2)[:2])
        for name in net.hosts:
            values = {"name": name, "home": home, "address": net.address(name), "first": first, "second": second}
            is_server = json.dumps(name in self.servers)
            (home / f"{name}.hcl").write_text(
                CONFIG.format(is_server=is_server, servers=len(self.servers), grace=grace, ray=ray, **values)
            )

    def start(self, *names: str, flags: Sequence[str] = ()) -> None:
        for name in names:
            with (self.home / f"{name}.log").open("ab") as log:
                command = [*self.net.inside(name), ORCH, "agent", "-config", str(self.home / f"{name}.hcl"), *flags]
                self.running[name] = subprocess.Popen(
                    command, env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
                )

    def power_off(self, *names: str) -> None:
        """Kill every process of these hosts, tasks included, without any of them seeing another one exit."""
        for name in names:
            self.net.signal(name, signal.SIGSTOP)
        for name in names:
            wait_until(lambda name=name: not self.net.signal(name, signal.SIGKILL), f"the processes of {name} to exit")
            if name in self.running:
                self.running.pop(name).wait()

    def daemon(self, name: str, program: str) -> psutil.Process | None:
        """A Ray daemon of a host: `raylet` or `gcs_server`."""
        for pid in self.net.pids(name):
            with suppress(psutil.Error):
                if (process := psutil.Process(pid)).name() == program:
                    return process
        return None

    def heads(self) -> list[str]:
        return [name for name in self.running if self.daemon(name, "gcs_server")]

    def orch(self, name: str, *words: str) -> subprocess.CompletedProcess[str]:
        """Run a command on a host."""
        variables = {"ORCH_ADDR": f"http://{self.net.address(name)}:4646", "ORCH_CONFIG": f"{self.home}/{name}.hcl"}
        command = [*self.net.inside(name), ORCH, *words]
        return subprocess.run(command, env=self.environment | variables, capture_output=True, text=True, timeout=400)

    def api(self, name: str, path: str, body: Any = None) -> Any:
        """The response of a host's API; None if the request failed."""
        data = None if body is None else json.dumps(body).encode()
        url = f"http://{self.net.address(name)}:4646/v1/{path}"
        try:
            with WEB.open(urllib.request.Request(url, data, method="PUT" if data else "GET"), timeout=3) as response:
                return json.load(response)
        except OSError, HTTPException:
            time.sleep(0.2)
            return None

    def is_healthy(self, *names: str) -> bool:
        """Whether there is one head, and the servers and node agents of these hosts respond through one another."""
        time.sleep(0.5)
        nodes = {one["Name"]: one for one in self.api(names[0], "nodes") or ()}
        members = (self.api(names[0], "agent/members") or {}).get("Members", ())
        return (
            sum(one["Status"] == "alive" for one in members) == len(set(names) & set(self.servers))
            and all(nodes.get(name, {}).get("Status") == "ready" for name in names)
            and all(self.api(names[0], f"client/stats?node_id={nodes[name]['ID']}") for name in names)
            and len(self.heads()) == 1
        )

    def run_service(self, via: str) -> None:
        """One task per host, each of which records its start."""
        script = f"echo $$ >> {self.home}/starts; exec sleep 3000"
        task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/sh", "args": ["-c", script]},
                "Resources": {"CPU": 20, "MemoryMB": 32}}  # fmt: skip
        group = {"Name": "g", "Count": len(self.net.hosts), "Tasks": [task], "RestartPolicy": {"Delay": 10**9}}
        spread = [{"Attribute": "${node.unique.id}", "Weight": 100}]
        job = {"ID": "steady", "TaskGroups": [group], "Spreads": spread, "Update": {"MaxParallel": 0}}
        wait_until(lambda: self.api(via, "jobs", {"Job": job}), "the job to be registered")
        wait_until(lambda: all(self.tasks(name) for name in self.net.hosts), "a task on each host")

    def starts(self) -> list[int]:
        path = self.home / "starts"
        return [int(pid) for pid in path.read_text().split()] if path.exists() else []

    def tasks(self, *names: str) -> set[int]:
        """The service's processes that run on these hosts."""
        return self.pids(*names) & set(self.starts())

    def pids(self, *names: str) -> set[int]:
        """All processes of these hosts."""
        time.sleep(0.1)
        return {pid for name in names for pid in self.net.pids(name)}


class Writer(threading.Thread):
    """Writes numbered variables to the hosts in turn, and records which writes were acknowledged."""

    def __init__(self, agents: Agents) -> None:
        super().__init__(daemon=True)
        self._agents = agents
        self.acknowledged: list[tuple[str, str]] = []
        """Path and host."""
        self.done = threading.Event()

    def run(self) -> None:
        for number, name in zip(count(), cycle(self._agents.net.hosts)):
            if self.done.wait(0.1):
                return
            if name in self._agents.running and self._agents.api(name, f"var/w/{number}", {"Items": {"k": "v"}}):
                self.acknowledged.append((f"w/{number}", name))

    def wait_for_a_write(self) -> None:
        before = len(self.acknowledged)
        wait_until(lambda: len(self.acknowledged) > before + 1, "an acknowledged write")

    def lost(self, via: str) -> set[str]:
        acknowledged = {path for path, _ in self.acknowledged}
        stored = wait_until(lambda: self._agents.api(via, "vars?prefix=w/&consistent"), "the list of variables")
        return acknowledged - {one["Path"] for one in stored}


@contextmanager
def agents(*names: str, grace: str = "10s", servers: int = 3, ray: str = "") -> Iterator[tuple[Agents, Writer]]:
    """A healthy cluster with one task per host, under a steady stream of writes."""
    with network(*names) as net:
        home = Path(tempfile.mkdtemp(prefix="oa"))  # short, for Ray's socket paths
        home.chmod(0o711)
        cluster = Agents(home, net, grace, servers, ray)
        writer = Writer(cluster)
        try:
            cluster.start(*names)
            wait_until(lambda: cluster.is_healthy(*names), "the cluster to come up", timeout=240)
            cluster.run_service(names[0])
            writer.start()
            writer.wait_for_a_write()
            yield cluster, writer
        finally:
            writer.done.set()
            cluster.power_off(*names)
            for log in sorted(
                (*home.glob("*.log"), *home.glob("*/ray/orch-up.log"), *home.glob("*/ray/node-start.log"))
            ):
                print(f"--- {log}\n{log.read_text()}")
            shutil.rmtree(home, ignore_errors=True)
