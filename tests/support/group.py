"""Three servers as Ray actors on three local raylets, for tests that kill, pause and partition them."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from orch.model.errors import OrchError
from orch.sdk.client.sync_client import Client
from tests.support.network import Network
from tests.support.ports import free_port
from tests.support.ray_cluster import RayCluster, worker_of
from tests.support.wait import wait_until
from tests.support.writes import Writers, check_writes

HOSTS = ("a", "b", "c")


class Group:
    """Servers by position, starting at 1. Each has its own HTTP API address."""

    def __init__(self, ray: RayCluster, data: Path) -> None:
        self.ray = ray
        self.data = data
        self._port = free_port()
        self.addresses = [f"http://127.0.0.1:{self._port + place}" for place in range(3)]
        if ray.network:
            self.addresses = [f"http://{ray.network.address(host)}:{self._port}" for host in HOSTS]
        ray.environment["ORCH_ADDR"] = self.addresses[0]
        self.clients = [Client(address, ray.token, timeout=30.0) for address in self.addresses]

    def up(self, *options: str) -> subprocess.CompletedProcess[str]:
        """Run `orch up`, which may reuse existing data."""
        return self.ray.orch(
            "up", "--address", self.ray.address, "--servers", "3", "--raw-exec", "--data-dir", str(self.data),
            "--http-port", str(self._port), "--http-host", "0.0.0.0" if self.ray.network else "127.0.0.1",
            *options,
        )  # fmt: skip

    def leader(self) -> int:
        """Position of the leader; 0 if there is no leader."""
        for place, address in enumerate(self.addresses, 1):
            try:
                found = Client(address, self.ray.token, timeout=1.0).get("/v1/agent/self").data
            except OrchError:
                continue
            if found["stats"]["nomad"]["leader"] == "true":
                return place
        return 0

    def term(self) -> int:
        """The highest Raft term of any server."""
        return max(int(client.get("/v1/agent/self").data["stats"]["raft"]["term"]) for client in self.clients)

    def pid(self, place: int) -> int:
        """Process id of a server, once its API is listening."""
        port = self.clients[place - 1].url.port or 0
        inside = self.ray.network.inside(HOSTS[place - 1]) if self.ray.network else ()
        return wait_until(lambda: listener(port, inside), f"server {place} to listen", timeout=120)

    def restart(self, place: int) -> None:
        """kill -9 a server; returns once it has rejoined in a new process.

        An open port does not prove that, because the host's node serves the port in the meantime.
        """
        before = wait_until(lambda: worker_of(self.ray, f"server-{place}"), f"server {place} to answer", timeout=60)
        os.kill(before, signal.SIGKILL)
        wait_until(lambda: worker_of(self.ray, f"server-{place}") not in (0, before), "a new server", timeout=120)

    def kill_leader(self, writers: Writers) -> float:
        """kill -9 the leader; returns the seconds until a write sent after the kill was acknowledged."""
        pid = self.pid(wait_until(self.leader, "a leader", timeout=60))
        os.kill(pid, signal.SIGKILL)
        killed = time.monotonic()
        return wait_until(lambda: writers.first_after(killed), "the next leader to write", timeout=60)

    def check(self, writers: Writers) -> None:
        """Every server has every acknowledged write, exactly once and in order."""
        for place, client in enumerate(self.clients, 1):
            wait_until(lambda place=place: self.is_back(place), f"server {place} to be back", timeout=120)
            check_writes(writers.acks, client)

    def is_back(self, place: int) -> bool:
        """Whether a server follows a leader. Restarts Ray on the server's host if Ray has exited there."""
        self.ray.revive()
        return is_responding(self.clients[place - 1])


def listener(port: int, inside: Sequence[str] = ()) -> int:
    """Id of the process listening on a port of this machine, or of the host that `inside` enters; 0 if none."""
    command = [*inside, "ss", "--tcp", "--listening", "--numeric", "--processes", "--no-header", f"sport = :{port}"]
    found = re.search(r"pid=(\d+)", subprocess.run(command, capture_output=True, text=True, check=True).stdout)
    return int(found[1]) if found else 0


def is_responding(client: Client) -> bool:
    """Whether a server follows a leader."""
    try:
        client.get("/v1/namespaces")
    except OrchError:
        return False
    return True


@contextmanager
def three_servers(data: Path, network: Network | None = None, *, founders: int = 1) -> Iterator[Group]:
    """Three servers that accept writes, on the hosts of `network` if given; everything is removed afterwards.

    `founders` is the number of concurrent `orch up` commands.
    """
    directory = Path(tempfile.mkdtemp(prefix="r", dir="/tmp"))
    ray = RayCluster(directory, hosts=3, network=network)
    group = Group(ray, data)
    try:
        for host in HOSTS:
            ray.start(host)
        with ThreadPoolExecutor(founders) as pool:
            wait_until(
                lambda: not any(done.returncode for done in pool.map(lambda _: group.up(), range(founders))),
                "three servers to come up",
                timeout=240,
            )
        yield group
    finally:
        try:
            ray.revive()
            ray.orch("down", "--address", ray.address, "--stop-tasks", timeout=240)
        finally:
            ray.kill()
            shutil.rmtree(directory, ignore_errors=True)
