"""Two regions under `orch agent` in network namespaces: two Ray clusters with their own tokens, and one CA."""

from __future__ import annotations

import os
import secrets
import shutil
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import count, cycle, product
from pathlib import Path
from typing import Any

from orch.common.owner import owner_secret
from orch.model.errors import OrchError
from orch.sdk.client.base import TLS
from orch.sdk.client.sync_client import Client
from tests.support import certificates
from tests.support.group import listener
from tests.support.host_agents import ORCH
from tests.support.network import Network, network
from tests.support.wait import wait_until

HOSTS = {"eu": ("eu1", "eu2", "eu3"), "us": ("us1",)}
PORT = 4646
CONFIG = """
name      = "{host}"
region    = "{region}"
data_dir  = "{home}/{host}"
bind_addr = "{address}"
server {{
  enabled              = true
  bootstrap_expect     = {servers}
  authoritative_region = "eu"
  heartbeat_grace      = "120s"
}}
client {{
  enabled = true
  servers = ["{first}"]
}}
tls {{
  http                = true
  verify_https_client = true
  ca_file             = "{home}/tls/nomad-agent-ca.pem"
  cert_file           = "{home}/tls/{region}-server-nomad.pem"
  key_file            = "{home}/tls/{region}-server-nomad-key.pem"
}}
plugin "raw_exec" {{
  config {{ enabled = true }}
}}
ray {{ token_file = "{home}/{region}.token" }}
"""


def eventually(request: Callable[[], Any], what: str, timeout: float = 180) -> Any:
    """Repeat a request through errors until its result is true."""

    def attempt() -> Any:
        try:
            result = request()
        except OrchError as error:
            print(f"waiting for {what}: {error}")
            result = None
        if not result:
            time.sleep(0.3)
        return result

    result = wait_until(attempt, what, timeout)
    print(f"{time.strftime('%X')} {what}")
    return result


class TwoRegions:
    """By default `eu` has three servers, and `us` has one. Every host is also a node."""

    def __init__(
        self, home: Path, net: Network, more_config: str = "", hosts: dict[str, tuple[str, ...]] = HOSTS
    ) -> None:
        self.hosts = hosts
        self.home, self.net, self._more_config = home, net, more_config
        self.token = ""
        """The ACL token of clients and commands. By default they act as the owner of their host's region."""
        self._agents: dict[str, subprocess.Popen[bytes]] = {}
        self._environment = {**os.environ, "HOME": str(home)}
        certificates.make(home / "tls", "-cli")

    def start(self, region: str) -> None:
        certificates.make(self.home / "tls", "-server", "-region", region)
        (self.home / f"{region}.token").write_text(secrets.token_hex(32))
        shared = {"region": region, "home": self.home, "servers": len(self.hosts[region])}
        first = self.net.address(self.hosts[region][0])
        for host in self.hosts[region]:
            config = self.home / f"{host}.hcl"
            text = CONFIG.format(host=host, address=self.net.address(host), first=first, **shared)
            config.write_text(text + self._more_config)
            self.start_agent(host)

    def start_agent(self, host: str) -> None:
        """Start the host's agent with the host's file. An agent that runs is stopped first."""
        if (running := self._agents.get(host)) is not None:
            running.terminate()
            running.wait(180)
        with (self.home / f"{host}.log").open("ab") as log:
            command = [*self.net.inside(host), ORCH, "agent", "-config", str(self.home / f"{host}.hcl")]
            self._agents[host] = subprocess.Popen(
                command, env=self._environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def kill(self, region: str) -> None:
        """kill -9 of all processes of a region."""
        for host in self.hosts[region]:
            self.net.signal(host, signal.SIGSTOP)
        wait_until(
            lambda: not [host for host in self.hosts[region] if self.net.signal(host, signal.SIGKILL)], "the end"
        )

    def tls(self, host: str) -> TLS:
        directory = self.home / "tls"
        return TLS(
            ca=str(directory / "nomad-agent-ca.pem"),
            cert=str(directory / f"{certificates.CLIENT}.pem"),
            key=str(directory / f"{certificates.CLIENT}-key.pem"),
            server_name=f"server.{host[:2]}.nomad",
        )

    def owner(self, host: str) -> str:
        return owner_secret((self.home / f"{host[:2]}.token").read_text())

    def bootstrap(self) -> dict[str, Any]:
        """Create the first global token, and use it from now on."""
        root = self.client("eu1").put("/v1/acl/bootstrap").data
        self.token = root["SecretID"]
        return root

    def join(self, through: str) -> bool:
        """The owner of `us` joins `eu`, with the token of the clients if there is one."""
        tokens = (f"-token={self.owner('us1')}", f"-peer-token={self.token or self.owner('us1')}")
        return self.orch("us1", "server", "join", *tokens, f"{self.net.address(through)}:{PORT}").returncode == 0

    def client(self, host: str, region: str = "") -> Client:
        return Client(
            f"https://{self.net.address(host)}:{PORT}",
            self.token or self.owner(host),
            region=region,
            tls=self.tls(host),
            timeout=60.0,
        )

    def orch(self, host: str, *words: str) -> subprocess.CompletedProcess[str]:
        """Run a command against a host's API."""
        tls = self.tls(host)
        variables = {
            "ORCH_ADDR": self.client(host).address,
            "ORCH_TOKEN": self.token or self.owner(host),
            "ORCH_CACERT": tls.ca,
            "ORCH_CLIENT_CERT": tls.cert,
            "ORCH_CLIENT_KEY": tls.key,
            "ORCH_TLS_SERVER_NAME": tls.server_name,
        }
        done = subprocess.run(
            [ORCH, *words], env=self._environment | variables, capture_output=True, text=True, timeout=180
        )
        print(f"$ orch {' '.join(words)}\n{done.stdout}{done.stderr}")
        return done

    def is_ready(self, region: str) -> bool:
        client = self.client(self.hosts[region][0])
        voters = sum(one["Voter"] for one in client.get("/v1/operator/raft/configuration").data["Servers"])
        return (
            voters == sum(one["Status"] == "ready" for one in client.get("/v1/nodes").data) == len(self.hosts[region])
        )

    def partition(self) -> None:
        """Silently drop all packets between the regions."""
        for one, other in product(*self.hosts.values()):
            self.net.cut(one, other)
            self.net.cut(other, one)

    def kill_leader(self, region: str) -> str:
        """kill -9 of the leader's process; returns its host."""

        def leads(host: str) -> bool:
            return self.client(host).get("/v1/agent/self").data["stats"]["nomad"]["leader"] == "true"

        host = eventually(lambda: next(filter(leads, self.hosts[region]), ""), f"a leader in {region}")
        pid = listener(PORT, self.net.inside(host))
        assert pid in self.net.pids(host)
        os.kill(pid, signal.SIGKILL)
        return host

    def close(self) -> None:
        for region in self.hosts:
            self.kill(region)
        for agent in self._agents.values():
            agent.wait()


class Dispatcher(threading.Thread):
    """Dispatches numbered jobs through other regions' servers. A dispatch that was executed twice makes two jobs."""

    def __init__(self, clients: list[Client]) -> None:
        super().__init__(daemon=True)
        self._clients = clients
        self.acknowledged: list[str] = []
        self.done = threading.Event()

    def run(self) -> None:
        for number, client in zip(count(), cycle(self._clients)):
            if self.done.wait(0.25):
                return
            try:
                client.put("/v1/job/ledger/dispatch", {"Meta": {"number": str(number)}})
            except OrchError:
                continue
            self.acknowledged.append(str(number))

    def wait_for_writes(self) -> None:
        before = len(self.acknowledged)
        eventually(lambda: len(self.acknowledged) >= before + 3, "forwarded writes")


@contextmanager
def two_regions(
    more_config: str = "",
    is_ready: Callable[[TwoRegions, str], bool] = TwoRegions.is_ready,
    hosts: dict[str, tuple[str, ...]] = HOSTS,
) -> Iterator[TwoRegions]:
    """Both regions are running, and have not joined."""
    with network(*hosts["eu"], *hosts["us"]) as net:
        home = Path(tempfile.mkdtemp(prefix="or", dir="/tmp"))  # short, for Ray's socket paths
        home.chmod(0o711)
        regions = TwoRegions(home, net, more_config, hosts)
        try:
            for region in hosts:  # one after the other: Ray's start-up deadlines are short for a small machine
                regions.start(region)
                eventually(lambda region=region: is_ready(regions, region), f"{region} to start", timeout=300)
            yield regions
        finally:
            regions.close()
            for log in sorted((*home.glob("*.log"), *home.glob("*/ray/orch-up.log"))):
                print(f"--- {log}\n{log.read_text()}")
            shutil.rmtree(home, ignore_errors=True)


def has_all_servers(regions: TwoRegions, region: str) -> bool:
    """Needs no token."""
    clients = [regions.client(host) for host in regions.hosts[region]]
    return all(
        len(one.get("/v1/status/peers").data) == len(clients) and one.get("/v1/status/leader").data for one in clients
    )
