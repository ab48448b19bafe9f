"""Hosts that run `orch agent`. Each has its own network namespace, with no route out, its own cgroups and ext4 disk."""

from __future__ import annotations

import fcntl
import json
import os
import random
import re
import shutil
import signal
import struct
import subprocess
import sys
import time
import urllib.request
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from http.client import HTTPException
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.error import HTTPError

import psutil

from benchmarks.campaign.host_cgroups import HostCgroups
from orch.sdk.client.base import TLS
from tests.support import certificates
from tests.support.network import Network, run
from tests.support.owner import OWNER, RAY_TOKEN

HOSTS: Final = ("a", "b", "c")
FAR: Final = "d"
"""The only host of the second region, if there is one."""
REGION, FAR_REGION = "global", "far"
PROGRAMS: Final = {
    "server": "ray::OrchServer",
    "broker": "ray::OrchBroker",
    "scheduler": "ray::OrchSched",
    "node": "ray::OrchNode",
    "raylet": "raylet",
    "gcs": "gcs_server",
    "agent": "orch",
}
"""How the names of a host's processes start."""
TRACEBACK: Final = re.compile(r"^Traceback .*\n(?: .*\n)+.*", re.MULTILINE)
DISK_BYTES: Final = 3 << 30
DELETION_DELAY: Final = "24h"
PEER_PORT: Final = 4650
LOOP_MAJOR: Final = 7
EXT4_IOC_SHUTDOWN: Final = 0x8004587D
FIFREEZE, FITHAW = 0xC0045877, 0xC0045878
NO_LOG_FLUSH: Final = struct.pack("I", 2)
CONFIG: Final = """
region    = "{region}"
data_dir  = "{home}/disk"
bind_addr = "{address}"
server {{
  enabled          = true
  bootstrap_expect = {servers}
  server_join {{ retry_join = {peers} }}
  "run_data.deletion_delay" = "{deletion_delay}"
}}
client {{
  enabled           = true
  network_interface = "eth0"
  options {{
    "cloud.metadata_url" = "off"
    "run_data.peer_port" = "{peer_port}"
  }}
  host_volume "records" {{ path = "{root}/records" }}
  host_volume "shared" {{ path = "{home}/shared" }}
}}
acl {{ replication_token = "{owner}" }}
ray {{
  token_file = "{root}/token"
  dedicated  = {dedicated}
}}
"""
TLS_CONFIG: Final = """
tls {{
  http      = true
  ca_file   = "{directory}/nomad-agent-ca.pem"
  cert_file = "{directory}/{region}-server-nomad.pem"
  key_file  = "{directory}/{region}-server-nomad-key.pem"
}}
"""
"""Regions on different hosts federate only with TLS."""
INIT: Final = """
hostname {host}; mount --bind ../hosts /etc/hosts; mount --bind boot_id /proc/sys/kernel/random/boot_id
{mount_cgroups}
mount -o loop disk.img disk; echo ready
exec >>agent.log 2>&1
while :; do orch agent -config agent.hcl || :; sleep 2; done
"""
"""Restarts the agent as the systemd unit does."""


def until[T](condition: Callable[[], T], seconds: float) -> T:
    """The first truthy result of `condition`, or its last result when the time is up."""
    deadline = time.monotonic() + seconds
    while not (result := condition()) and time.monotonic() < deadline:
        time.sleep(0.5)
    return result


class Response(NamedTuple):
    """`status` is 0 if no response arrived."""

    status: int
    body: Any


class Hosts:
    """`root` holds the disk images, the logs and the records of a run."""

    def __init__(self, root: Path, net: Network) -> None:
        self.root, self.net = root, net
        self._inits: dict[str, subprocess.Popen[bytes]] = {}
        self.records = root / "records"
        """The host volume in which all tasks write their logs."""
        self._cgroups = {host: HostCgroups(f"{root.name}-{os.getpid()}-{host}") for host in net.hosts}
        self.has_far = FAR in net.hosts
        self.tls: TLS | None = None
        self._web = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def _make_certificates(self) -> None:
        addresses = [f"-additional-ipaddress={self.net.address(host)}" for host in self.net.hosts]
        for region in (REGION, FAR_REGION):
            certificates.make(self.root / "tls", "-server", f"-region={region}", *addresses)
        self.tls = TLS(ca=str(self.root / "tls/nomad-agent-ca.pem"))
        self._web = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=self.tls.context())
        )

    def install(self, *, is_dedicated: bool = False, deletion_delay: str = DELETION_DELAY) -> None:
        """Format the disks and write the configuration."""
        (self.root / "token").write_text(RAY_TOKEN)
        self.records.mkdir(exist_ok=True)
        self.records.chmod(0o777)
        names = "".join(f"{self.net.address(host)} {host}\n" for host in self.net.hosts)
        (self.root / "hosts").write_text(f"127.0.0.1 localhost\n{names}")
        if self.has_far:
            self._make_certificates()
        for host in self.net.hosts:
            region, servers = (FAR_REGION, (FAR,)) if host == FAR else (REGION, HOSTS)
            peers = [*map(self.net.address, servers), *([self.url(HOSTS[0])] if host == FAR else [])]
            home = self.root / host
            (home / "disk").mkdir(parents=True)
            self.shared(host).mkdir()
            with (home / "disk.img").open("wb") as image:
                image.truncate(DISK_BYTES)
            run("mkfs.ext4", "-q", "-m", "0", "-b", "4096", str(home / "disk.img"))
            text = (CONFIG + TLS_CONFIG * self.has_far).format(
                home=home, root=self.root, directory=self.root / "tls", address=self.net.address(host),
                region=region, servers=len(servers), peers=json.dumps(peers), dedicated=json.dumps(is_dedicated),
                peer_port=PEER_PORT, deletion_delay=deletion_delay, owner=OWNER,
            )  # fmt: skip
            (home / "agent.hcl").write_text(text)

    def boot(self, *hosts: str) -> None:
        """Give each host a new boot ID, mount its cgroups and its disk, and start its agent."""
        for host in hosts:
            home = self.root / host
            (home / "boot_id").write_text(f"{uuid.uuid4()}\n")
            cgroups = self._cgroups[host]
            cgroups.create()
            script = INIT.format(host=host, mount_cgroups=cgroups.mounting())
            self._inits[host] = init = subprocess.Popen(
                [*cgroups.entering(), *self.net.inside(host), "unshare", "--mount", "--uts", "sh", "-ec", script],
                cwd=home,
                env={"HOME": str(home), "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"},
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                start_new_session=True,
            )
            with init.stdout as output:
                if output.readline() != b"ready\n":
                    del self._inits[host]
                    raise OSError(f"cannot boot host {host}: the campaign needs cgroups, loop devices and ext4")

    def power_off(self, *hosts: str) -> None:
        """Kill every process of these hosts, and discard all that their disks have not synced."""
        running = self._inits.keys() & hosts
        try:
            for host in running:
                self._cgroups[host].freeze()
            for host in running:
                self.thaw_disk(host)  # a process that waits for a frozen disk cannot be killed
                self._save_logs(host)
                self._control_disk(host, EXT4_IOC_SHUTDOWN, NO_LOG_FLUSH)
        finally:
            for host in hosts:
                until(self._cgroups[host].remove, 60)
                until(lambda host=host: not self.net.signal(host, signal.SIGKILL), 60)
                if host in self._inits:
                    self._inits.pop(host).wait()
        for host in hosts:  # the kernel unmounts a disk some time after its last process has exited
            command = ["losetup", "--associated", str(self.root / host / "disk.img")]
            until(lambda command=command: not subprocess.check_output(command), 30)

    def disk(self, host: str) -> Path:
        """The data directory of a running host, which is mounted only in the host's own namespace."""
        return Path(f"/proc/{self._inits[host].pid}/root{self.root}/{host}/disk")

    def shared(self, host: str) -> Path:
        """A host volume that stands for a file server's mount."""
        return self.root / host / "shared"

    def among_mounts(self, host: str) -> list[str]:
        """The command prefix that runs a program in a running host's mount namespace."""
        return ["nsenter", f"--target={self._inits[host].pid}", "--mount"]

    def limit_disk(self, host: str, writes_per_second: int) -> None:
        """Throttle the host's writes to its own disk; 0 ends the limit."""
        self._cgroups[host].limit_writes(self.disk(host).stat().st_dev, writes_per_second)

    def chunks(self, host: str) -> Path:
        """Where a running host's server keeps run data."""
        return self.disk(host) / f"server-{host}" / "chunks"

    def freeze_disk(self, host: str) -> None:
        """Make every write to a host's disk wait."""
        self._control_disk(host, FIFREEZE)

    def thaw_disk(self, host: str) -> None:
        """Let writes continue, if the disk is frozen."""
        with suppress(OSError):
            self._control_disk(host, FITHAW)

    def _control_disk(self, host: str, request: int, argument: bytes | int = 0) -> None:
        directory = os.open(self.disk(host), os.O_RDONLY)
        try:
            device = os.fstat(directory).st_dev
            if os.major(device) != LOOP_MAJOR or device == self.root.stat().st_dev:
                raise OSError(f"the disk of host {host} is not mounted")  # never touch another file system
            fcntl.ioctl(directory, request, argument)
        finally:
            os.close(directory)

    def _save_logs(self, host: str) -> None:
        ray_dir = self.disk(host) / "ray"
        for pattern in ("*.log", "session_2*/logs/*.err", "session_2*/logs/raylet.out", "session_2*/logs/gcs*.out"):
            for path in ray_dir.glob(pattern):
                copy = self.root / host / "logs" / path.relative_to(ray_dir)
                copy.parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(path, copy)

    def tracebacks(self) -> list[str]:
        """The distinct tracebacks through orch's code in the logs of hosts that are powered off."""
        logs = [*self.root.glob("*/logs/session_2*/logs/worker-*.err"), *self.root.glob("*/agent.log")]
        found = {
            match[0]: path
            for path in logs
            for match in TRACEBACK.finditer(path.read_text(errors="replace"))
            if "/orch/" in match[0]
        }
        return [f"a traceback in {path}: {text.splitlines()[-1]}" for text, path in found.items()]

    def processes(self, host: str, program: str = "") -> list[psutil.Process]:
        """All processes of a host, or those of one of `PROGRAMS`."""
        return self.programs(host)[program]

    def programs(self, host: str) -> dict[str, list[psutil.Process]]:
        """A host's processes for each of `PROGRAMS`, and all of them under the empty name."""
        names = {}
        for pid in self.net.pids(host):
            with suppress(psutil.Error):
                process = psutil.Process(pid)
                names[process] = process.name()
        return {
            program: [process for process, name in names.items() if name.startswith(prefix)]
            for program, prefix in {"": "", **PROGRAMS}.items()
        }

    def heads(self) -> list[str]:
        """The hosts that run a Ray head."""
        return [host for host in HOSTS if self.processes(host, "gcs")]

    def url(self, host: str) -> str:
        """The address of a host's API."""
        return f"{'https' if self.has_far else 'http'}://{self.net.address(host)}:4646"

    def request(
        self,
        host: str,
        path: str,
        body: Any = None,
        *,
        key: str = "",
        timeout: float = 5,
        region: str = REGION,
        method: str = "",
    ) -> Response:
        """By default a GET, or a PUT of `body`. `key` is the idempotency key. A host of another region forwards."""
        if self.has_far:
            path += f"{'&' if '?' in path else '?'}region={region}"
        request = urllib.request.Request(
            f"{self.url(host)}/v1/{path}",
            None if body is None else json.dumps(body).encode(),
            {"X-Nomad-Token": OWNER} | ({"Idempotency-Key": key} if key else {}),
            method=method or ("GET" if body is None else "PUT"),
        )
        try:
            try:
                response = self._web.open(request, timeout=timeout)
            except HTTPError as error:
                response = error
            with response:
                status, text = response.status, response.read().decode()
        except (OSError, HTTPException) as error:
            return Response(0, str(error))
        try:
            return Response(status, json.loads(text))
        except ValueError:
            return Response(status, text)

    def write(self, path: str, body: Any, method: str = "PUT") -> None:
        """Repeat an idempotent write until it is acknowledged. Raises: TimeoutError."""
        if not until(lambda: self.request("a", path, body, method=method).status == 200, 60):
            raise TimeoutError(f"cannot write /v1/{path}: {self.request('a', path, body, method=method).body}")

    def api(self, path: str, body: Any = None, **options: Any) -> Any:
        """The body of the first successful response of any host; None if there is none."""
        responses = (self.request(host, path, body, **options) for host in random.sample(HOSTS, 3))
        return next((response.body for response in responses if response.status == 200), None)


@contextmanager
def running_hosts(
    root: Path, regions: int = 1, *, is_dedicated: bool = False, deletion_delay: str = DELETION_DELAY
) -> Iterator[Hosts]:
    """Booted hosts. Their processes, disks and namespaces are removed afterwards, and their logs stay in `root`."""
    net = Network(HOSTS if regions == 1 else (*HOSTS, FAR))
    hosts = Hosts(root, net)
    try:
        net.start()
        hosts.install(is_dedicated=is_dedicated, deletion_delay=deletion_delay)
        try:
            hosts.boot(*net.hosts)
            yield hosts
        finally:
            hosts.power_off(*net.hosts)
    finally:
        net.close()
        for image in root.glob("*/disk.img"):
            image.unlink()
