"""A real Ray cluster on loopback, started by `ray start` as its users do, and killed by process id."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

import psutil

from orch.cluster.dev_ray.own_ray import RAY_ENVIRONMENT, private_home
from orch.common.owner import owner_secret
from tests.support.network import Network
from tests.support.owner import RAY_TOKEN
from tests.support.ports import free_port
from tests.support.wait import wait_until

BIN = Path(sys.executable).parent


class RayCluster:
    """One head and any number of additional raylets, each with its own custom resource `orch_host_<name>`."""

    def __init__(self, directory: Path, *, hosts: int = 1, network: Network | None = None) -> None:
        """With a `network`, each raylet runs on the network's host of the same name, and the head on the first host."""
        self.folder = directory  # keep it short: Ray's socket paths in it are limited to 107 bytes
        self.port = free_port()
        self.environment = {
            **os.environ,
            **RAY_ENVIRONMENT,
            **private_home(directory),
            "RAY_gcs_rpc_server_reconnect_timeout_s": "3600",  # as docs/deployment.md tells those who start Ray
            "ORCH_CONFIG": "",  # ignore /etc/orch
            "RAY_AUTH_TOKEN": os.environ.setdefault("RAY_AUTH_TOKEN", RAY_TOKEN),  # so this process is an owner
        }
        self.token = owner_secret(self.environment["RAY_AUTH_TOKEN"])
        """The owner's secret, for a client on another host, or one that is not orch's."""
        self.environment.pop("RAY_ADDRESS", None)
        self.network = network
        self.host_address = "127.0.0.1"
        if hosts > 1:  # Ray cannot join hosts on 127.0.0.1, but can on the next loopback address
            self.host_address = network.address(network.hosts[0]) if network else "127.0.0.2"
            self.environment["RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER"] = "1"
        self.hosts: dict[str, subprocess.Popen[bytes]] = {}

    @property
    def address(self) -> str:
        """The address to which Ray drivers connect."""
        return f"{self.host_address}:{self.port}"

    def start(self, name: str, program: Sequence[str] = (str(BIN / "ray"),)) -> None:
        """Start the head or one more host. Returns when Ray reports that it is running.

        Start hosts one at a time: raylets that start together on a small machine starve each other.
        """
        address = self.network.address(name) if self.network else self.host_address
        flags = [
            "--num-cpus=2", "--resources", json.dumps({f"orch_host_{name}": 1}),
            "--object-store-memory=80000000", f"--node-ip-address={address}",
        ]  # fmt: skip
        self.start_with(name, flags, {}, is_head=not self.hosts, program=program)

    def start_with(
        self,
        name: str,
        flags: Sequence[str],
        variables: Mapping[str, str],
        *,
        is_head: bool,
        program: Sequence[str] = (str(BIN / "ray"),),
    ) -> None:
        """Like `start`, for a host with its own flags of `ray start` and its own environment variables."""
        command = [*self._inside(name), *program, "start", "--block", "--disable-usage-stats", *flags]
        if is_head:
            command += ["--head", f"--port={self.port}", "--include-dashboard=false", f"--temp-dir={self.folder}"]
        else:
            command += [f"--address={self.address}"]
        path = self.folder / f"{name}.log"

        def runs() -> bool:
            """Ray's startup times out after 30 seconds, which a busy machine may exceed."""
            if name not in self.hosts or self.hosts[name].poll() is not None:
                with path.open("wb") as log:
                    self.hosts[name] = subprocess.Popen(
                        command, env={**self.environment, **variables}, stdout=log, stderr=log,
                        stdin=subprocess.DEVNULL, start_new_session=True,
                    )  # fmt: skip
            return b"Ray runtime started" in path.read_bytes()

        wait_until(runs, f"raylet {name} to start", timeout=180)

    def revive(self) -> None:
        """Restart Ray where it has exited, as systemd would: Ray exits on a host that the head could not reach."""
        for name, process in tuple(self.hosts.items()):
            if process.poll() is not None:
                self.start(name)

    def _inside(self, name: str) -> tuple[str, ...]:
        return self.network.inside(name) if self.network and name else ()

    def processes(self, name: str | None = None) -> list[psutil.Process]:
        """All processes of one host, or of all hosts."""
        found = []
        for host, process in self.hosts.items():
            if name in (None, host) and psutil.pid_exists(process.pid):
                parent = psutil.Process(process.pid)
                found += [parent, *parent.children(recursive=True)]
        return found

    def kill(self, name: str | None = None) -> None:
        """kill -9 all processes of a host, or of the whole cluster, at once."""
        victims = self.processes(name)
        for victim in victims:
            try:
                victim.send_signal(signal.SIGKILL)
            except psutil.NoSuchProcess:
                continue
        psutil.wait_procs(victims, timeout=10)
        for host in [host for host in self.hosts if name in (None, host)]:
            self.hosts.pop(host).wait()

    def orch(self, *arguments: str, timeout: float = 400.0) -> subprocess.CompletedProcess[str]:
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
    """Process id that the Ray worker of an orch actor reports; 0 if the worker does not respond."""
    script = (
        "import sys, ray, json; from orch import cluster; cluster.connect(sys.argv[1]); "
        "from orch.actors.hosts.running import call_actor; from orch.common.protocols.to_any import PING; "
        "print(json.dumps(call_actor(sys.argv[2], PING, None)))"
    )
    response = subprocess.run(
        [sys.executable, "-c", script, cluster.address, actor],
        env=cluster.environment, capture_output=True, text=True, check=False,
    )  # fmt: skip
    return json.loads(response.stdout.splitlines()[-1])["pid"] if response.returncode == 0 else 0
