"""A real Ray cluster on loopback, started by `ray start` as its users do, and killed by process id."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import psutil

from orch.agent.own_ray import RAY_ENVIRONMENT, private_home
from tests.support.network import Network
from tests.support.ports import free_port
from tests.support.wait import wait_until

BIN = Path(sys.executable).parent


class RayCluster:
    """One head and any number of further raylets, each with a resource of its own: `orch_host_<name>`."""

    def __init__(self, directory: Path, *, hosts: int = 1, network: Network | None = None) -> None:
        """With a `network` each raylet runs on the host of its name there, the head on its first."""
        self.folder = directory  # short: Ray puts sockets there, whose paths have at most 107 bytes
        self.port = free_port()
        self.environment = {
            **os.environ,
            **RAY_ENVIRONMENT,
            **private_home(directory),
            "RAY_gcs_rpc_server_reconnect_timeout_s": "3600",  # as docs/deployment.md tells those who start Ray
            "ORCH_CONFIG": "",  # ignore /etc/orch
            "RAY_AUTH_TOKEN": os.environ.get("RAY_AUTH_TOKEN", "t" * 40),
        }
        self.environment.pop("RAY_ADDRESS", None)
        self.network = network
        self.host_address = "127.0.0.1"
        if hosts > 1:  # Ray joins no hosts on 127.0.0.1, but does on the next address of the loopback interface
            self.host_address = network.address(network.hosts[0]) if network else "127.0.0.2"
            self.environment["RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER"] = "1"
        self.hosts: dict[str, subprocess.Popen[bytes]] = {}

    @property
    def address(self) -> str:
        """Where drivers join."""
        return f"{self.host_address}:{self.port}"

    def start(self, name: str) -> None:
        """Start the head, or one more host. Returns when Ray says that it runs.

        One after the other: several raylets that start together on a small machine keep one another from it.
        """
        head = not self.hosts
        address = self.network.address(name) if self.network else self.host_address
        command = [
            *self._inside(name), str(BIN / "ray"), "start", "--block", "--disable-usage-stats", "--num-cpus=2",
            "--resources", json.dumps({f"orch_host_{name}": 1}),
            "--object-store-memory=80000000", f"--node-ip-address={address}",
        ]  # fmt: skip
        if head:
            command += ["--head", f"--port={self.port}", "--include-dashboard=false", f"--temp-dir={self.folder}"]
        else:
            command += [f"--address={self.address}"]
        path = self.folder / f"{name}.log"

        def runs() -> bool:
            """Ray gives up after half a minute, which a busy machine may need."""
            if name not in self.hosts or self.hosts[name].poll() is not None:
                with path.open("wb") as log:
                    self.hosts[name] = subprocess.Popen(
                        command, env=self.environment, stdout=log, stderr=log, stdin=subprocess.DEVNULL,
                        start_new_session=True,
                    )  # fmt: skip
            return b"Ray runtime started" in path.read_bytes()

        wait_until(runs, f"raylet {name} to start", timeout=180)

    def revive(self) -> None:
        """Start Ray again where it ended by itself, as systemd does: it gives up a host that its head did not reach."""
        for name, process in tuple(self.hosts.items()):
            if process.poll() is not None:
                self.start(name)

    def _inside(self, name: str) -> tuple[str, ...]:
        return self.network.inside(name) if self.network and name else ()

    def processes(self, name: str | None = None) -> list[psutil.Process]:
        """Every process of one host, or of all."""
        found = []
        for host, process in self.hosts.items():
            if name in (None, host) and psutil.pid_exists(process.pid):
                parent = psutil.Process(process.pid)
                found += [parent, *parent.children(recursive=True)]
        return found

    def kill(self, name: str | None = None) -> None:
        """kill -9 of everything of a host, or of the whole cluster, at once."""
        victims = self.processes(name)
        for victim in victims:
            try:
                victim.send_signal(signal.SIGKILL)
            except psutil.NoSuchProcess:
                continue
        psutil.wait_procs(victims, timeout=10)
        for host in [host for host in self.hosts if name in (None, host)]:
            self.hosts.pop(host).wait()

    def orch(self, *arguments: str, timeout: float = 120.0) -> subprocess.CompletedProcess[str]:
        """Run the `orch` program as a user of this cluster."""
        return subprocess.run(
            [*self._inside(next(iter(self.hosts), "")), str(BIN / "orch"), *arguments],
            env={**self.environment, "RAY_ADDRESS": self.address},
            capture_output=True,
            text=True,
            timeout=timeout,
            check=False,
        )


def worker_of(cluster: RayCluster, actor: str) -> int:
    """Process id of the Ray worker that runs an orch actor, as the worker itself tells; 0: it does not answer."""
    script = (
        "import sys, ray, json; from orch import cluster; cluster.connect(sys.argv[1]); "
        "print(json.dumps(cluster.ask_actor(sys.argv[2], 'ping')))"
    )
    response = subprocess.run(
        [sys.executable, "-c", script, cluster.address, actor],
        env=cluster.environment, capture_output=True, text=True, check=False,
    )  # fmt: skip
    return json.loads(response.stdout.splitlines()[-1])["pid"] if response.returncode == 0 else 0
