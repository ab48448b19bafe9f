"""One region of real hosts: each runs `orch agent` in the dedicated mode, on its own loopback address."""

from __future__ import annotations

import ctypes
import json
import os
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final, final

import psutil

from benchmarks.clusters import poll
from benchmarks.hosts import probe
from benchmarks.support import note, progress
from orch.cluster.dev_ray.own_ray import QUICK_START, RAY_ENVIRONMENT
from orch.model.errors import SystemFailure, Unavailable
from orch.sdk.client.sync_client import Client
from tests.support.owner import OWNER, RAY_TOKEN
from tests.support.ports import free_port, refusing_address

ROOT: Final = Path(__file__).parents[2]
FIRST_REGION: Final = "r1"
MAX_REGIONS: Final = 15
MAX_GENERATORS: Final = 14
"""In one region. Both limits come from `host_ip`."""
NODE_OPTIONS: Final = {
    "cloud.metadata_url": "off",
    "driver.allowlist": "raw_exec",
    "driver.raw_exec.enable": "1",
    "cpu_total_compute": "8000",
    "memory_total_mb": "8192",
}
_PR_SET_CHILD_SUBREAPER: Final = 36
_CONFIG: Final = """
name      = "{name}"
region    = "{region}"
data_dir  = "{home}"
bind_addr = "{ip}"
ports {{
  http = {http_port}
  serf = {serf_port}
}}
acl {{ replication_token = "{owner}" }}
ray {{
  token_file = "{token_file}"
  port       = {ray_port}
  dedicated  = true
}}
"""
_SERVER: Final = """
server {{
  enabled              = true
  bootstrap_expect     = {servers}
  authoritative_region = "{first_region}"
  server_join {{ retry_join = {join} }}
}}
"""
_CLIENT: Final = """
client {{
  enabled           = true
  servers           = {join}
  node_pool         = "{pool}"
  network_interface = "lo"
  options {{
{options}  }}
}}
"""


@contextmanager
def workplace() -> Iterator[Path]:
    """A directory for regions. At the end, all processes that were started meanwhile are killed, tasks included."""
    if sys.platform != "linux":
        sys.exit("this benchmark needs Linux, where every address of 127.0.0.0/8 is a loopback address")
    ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1)  # tasks outlive their agents, and then become our children
    own = psutil.Process()
    earlier = set(own.children(recursive=True))
    with tempfile.TemporaryDirectory(prefix="r", dir="/tmp", ignore_cleanup_errors=True) as name:
        try:
            yield Path(name)
        except Exception:
            show_logs(Path(name))
            raise
        finally:
            while started := set(own.children(recursive=True)) - earlier:
                for process in started:
                    with suppress(psutil.Error):
                        process.kill()
                psutil.wait_procs(started, timeout=1)


def show_logs(directory: Path) -> None:
    """Print the last lines of the agents and of their actors, without those that are only information."""
    for pattern in ("*/agent.log", "*/ray/session_latest/logs/worker-*.err"):
        for path in sorted(directory.glob(pattern)):
            lines = path.read_text(errors="replace").splitlines()
            if problems := [line for line in lines if "[INFO]" not in line and not line.startswith(":")]:
                note("\n".join((f"--- {path.relative_to(directory)}", *problems[-12:])))


@final
class Region:
    """The hosts of region `number`, which counts from 1."""

    def __init__(self, directory: Path, number: int, servers: int) -> None:
        self.name = f"r{number}"
        self.number = number
        self.servers = {f"{self.name}s{host}": f"127.{number}.0.{host}" for host in range(1, servers + 1)}
        """The IP address of each server host, by name."""
        self.directory = directory
        self.serf_port = free_port()
        self.token_file = directory / f"{self.name}.token"
        self.token_file.write_text(RAY_TOKEN)
        self._http_port = free_port()
        self._ray_ports: dict[str, int] = {}
        """A head listens on all addresses: on a shared port, a new head would get the calls to the lost head."""
        self._counts = directory / f"{self.name}.counts"
        self._counts.mkdir()
        self._agents: dict[str, psutil.Popen] = {}
        self.clients = {
            name: Client(f"http://{ip}:{self._http_port}", OWNER, timeout=60) for name, ip in self.servers.items()
        }
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("RAY_", "XDG_"))}
        self.environment = {
            **inherited,
            **RAY_ENVIRONMENT,
            **QUICK_START,
            "HOME": str(directory),
            "ORCH_TOKEN": OWNER,
            "PYTHONPATH": str(ROOT),
            "ORCH_CONSUL_ADDR": refusing_address(),
            "RAY_preload_python_modules": "benchmarks.hosts.preload",
            probe.DIRECTORY_VARIABLE: str(self._counts),
        }

    def start_servers(self) -> None:
        """Start the server hosts, which run no tasks."""
        for name, ip in self.servers.items():
            role = _SERVER.format(servers=len(self.servers), first_region=FIRST_REGION, join=self._join)
            self._start(name, ip, role)

    def await_servers(self) -> None:
        """Wait until all servers vote, and `orch up` has ended."""
        progress(f"starting the servers of region {self.name}")

        def is_up() -> bool:
            self.check_agents()
            return any("orch is up" in (self.directory / name / "agent.log").read_text() for name in self.servers)

        poll(is_up, f"`orch up` in region {self.name}", 0.5)
        poll(lambda: len(self.get("/v1/status/peers")) == len(self.servers), "all servers to vote", 0.5)

    def check_agents(self) -> None:
        """Raises: AssertionError if an agent has exited."""
        for name, agent in self._agents.items():
            assert agent.poll() is None, f"the agent of host {name} has exited"

    def start_real_host(self, number: int) -> None:
        """Start a client host in the node pool `probe.REAL`."""
        options = "".join(f'    "{name}" = "{value}"\n' for name, value in NODE_OPTIONS.items())
        role = _CLIENT.format(join=self._join, pool=probe.REAL, options=options)
        self._start(host_name(probe.REAL, 0, number), host_ip(self.number, 0, number), role)

    @property
    def _join(self) -> str:
        return json.dumps(list(self.servers.values()))

    def _start(self, name: str, ip: str, role: str) -> None:
        home = self.directory / name.replace(f"{probe.REAL}-0", "c")  # Ray's sockets need a short path
        home.mkdir()
        self._ray_ports[name] = free_port()
        ports = {"http_port": self._http_port, "serf_port": self.serf_port, "ray_port": self._ray_ports[name]}
        config = _CONFIG.format(
            name=name, region=self.name, home=home, ip=ip, token_file=self.token_file, owner=OWNER, **ports
        )
        (home / "agent.hcl").write_text(config + role)
        with (home / "agent.log").open("wb") as log:
            self._agents[name] = psutil.Popen(
                [sys.executable, "-m", probe.__name__, "agent", "-config", str(home / "agent.hcl")],
                env={**self.environment, "HOME": str(home), probe.HOST_VARIABLE: name},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def get(self, path: str, **params: Any) -> Any:
        """Read from the first server that responds."""
        for client in self.clients.values():
            with suppress(SystemFailure):
                return client.get(path, **params).data
        raise Unavailable(f"no server of region {self.name} responds to {path}")

    def leader(self) -> str:
        """The name of the leader's host."""
        ip = poll(lambda: self.get("/v1/status/leader"), "a leader", 0.2).rpartition(":")[0]
        return next(name for name in self.servers if self.servers[name] == ip)

    def term(self) -> int:
        """The Raft term."""
        return int(self.get("/v1/agent/self")["stats"]["raft"]["term"])

    def follower(self) -> Client:
        """A client of a server that does not lead, unless there is only the leader."""
        leader = self.leader()
        return next((client for name, client in self.clients.items() if name != leader), self.clients[leader])

    def head_host(self) -> str:
        """The name of the host with Ray's head."""
        return next(name for name in self.servers if self.processes(name, "gcs_server"))

    def head_address(self) -> str:
        """The address of Ray's head."""
        host = self.head_host()
        return f"{self.servers[host]}:{self._ray_ports[host]}"

    def power_off(self, host: str) -> None:
        """Kill all processes of a server host, and forget the host."""
        agent = self._agents.pop(host)
        del self.servers[host], self.clients[host]
        for process in (agent, *agent.children(recursive=True)):
            with suppress(psutil.Error):
                process.kill()

    def processes(self, host: str, title: str) -> list[psutil.Process]:
        """A host's processes whose command line starts with a program or an actor of this name."""
        matching = []
        for process in self._agents[host].children(recursive=True):
            with suppress(psutil.Error):
                if any(Path(word).name.startswith(title) for word in process.cmdline()[:1]):
                    matching.append(process)
        return matching

    def central_processes(self) -> dict[tuple[str, str], psutil.Process]:
        """The processes of the server hosts whose work grows with the region, by role and a unique name."""
        leader = self.leader()
        processes = {}
        for host in self.servers:
            server_role = "leader" if host == leader else "follower"
            titles = {server_role: "ray::OrchServer", "gcs": "gcs_server", "scheduler": "ray::OrchScheduler"}
            processes["discovery", host] = self._agents[host]
            for role, title in titles.items():
                for process in self.processes(host, title):
                    processes[role, f"{host}.{process.pid}"] = process
        return processes

    def real_host_processes(self, number: int) -> dict[str, psutil.Process]:
        """The processes of a real client host, by role."""
        host = host_name(probe.REAL, 0, number)
        return {
            "agent": self._agents[host],
            "raylet": self.processes(host, "raylet")[0],
            "node_agent": self.processes(host, "ray::OrchNode")[0],
        }

    def counts(self, host: str = "*") -> Counter[str]:
        """What the probes of one server host, or of all, have counted."""
        return probe.read_counts(self._counts, host)


def host_name(kind: str, generator: int, number: int) -> str:
    """Real hosts belong to generator 0. The names of both kinds have one length, which keeps messages comparable."""
    return f"{kind}-{generator}-{number:0{11 - len(kind)}}"


def host_ip(region: int, generator: int, number: int) -> str:
    """A loopback address for each host."""
    return f"127.{region + 16 * (1 + generator)}.{number // 250}.{number % 250 + 1}"
