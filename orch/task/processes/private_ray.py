"""A Ray cluster inside the allocations of a gang. Rank 0 runs the head and the program.

Rank 0 stores the address and the token in a blob that only the job's tasks can read, and listens on the gang's port.
Each other member connects, receives the blob's name, and reports when its raylet runs. The member ends when that
connection closes. Between nodes, Ray speaks TLS with certificates that the servers derive from that token.
"""

from __future__ import annotations

import contextlib
import json
import os
import secrets
import select
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from .. import entering, environment
from ..layout import OWN
from ..node_api import get, put
from .certificates import fetch_certificate
from .children import POLL_SECONDS, run_all

LOOPBACK = "127.0.0.1"
START_SECONDS = 300.0
STARTED = b"Ray runtime started"
OBJECT_STORE_SHARE = 0.3
MIN_OBJECT_STORE = 80 << 20
GANG_VARIABLES = ("RANK", "WORLD_SIZE", "MASTER_", "NODE_RANK", "LOCAL_RANK", "LOCAL_WORLD_SIZE", "PET_", "JAX_COORD")
"""Prefixes of the variables that would make each Ray worker take itself for a rank."""
QUIET = {"RAY_USAGE_STATS_ENABLED": "0", "RAY_USAGE_STATS_REPORT_URL": "off"}
_VERSIONS = "import importlib.metadata as m, platform; print('Ray', m.version('ray'), 'on', platform.python_version())"


def run_with_ray(python: str, command: Sequence[str]) -> int:
    """Returns the program's exit code on rank 0, and 0 on the other members once rank 0 has ended."""
    found = subprocess.run([python, "-c", _VERSIONS], capture_output=True, text=True)
    if found.returncode:
        sys.exit("-ray needs Ray in the task's Python: add ray to the image, the project or the requirements")
    rank, size = int(os.environ["RANK"]), int(os.environ["WORLD_SIZE"])
    rendezvous = os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"])
    for name in [name for name in os.environ if name.startswith(GANG_VARIABLES)]:
        del os.environ[name]
    for number in (signal.SIGINT, signal.SIGTERM):  # until the program runs
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    ray = _Ray(python, found.stdout.strip(), _host(size))
    if rank:
        return _follow(ray, rendezvous, rank)
    with reserved_port() as port, reserved_port() as client_port:
        return _lead(ray, command, rendezvous, size, (port, client_port))


def _host(size: int) -> str:
    """The address of this node's Ray. Ray replaces 127.0.0.1 by the host's address, unless it runs on one node."""
    own = os.environ.get(f"NOMAD_IP_{environment.PORT_LABEL}") or LOOPBACK
    if size == 1:
        os.environ["RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER"] = "0"  # the only setting that listens on loopback alone
        return LOOPBACK
    return "127.0.0.2" if own == LOOPBACK else own


@contextlib.contextmanager
def reserved_port() -> Iterator[int]:
    """A port that is free on every address, because Ray may listen on all of them.

    Ray binds the port only seconds later. Linux assigns a bound port to no other socket, yet lets a server with
    SO_REUSEADDR listen there.
    """
    is_dual = socket.has_dualstack_ipv6()
    with socket.socket(socket.AF_INET6 if is_dual else socket.AF_INET) as holder:
        if is_dual:
            holder.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("", 0))
        port = holder.getsockname()[1]
        if sys.platform != "linux":
            holder.close()
        yield port


def _use_tls(token: str, host: str) -> bool:
    """Set Ray's variables for this node's certificate. False during an upgrade from servers that issue none."""
    files = fetch_certificate(token, host)
    if files is None:
        return False
    os.environ["RAY_TLS_CA_CERT"] = files["ca"]
    os.environ["RAY_TLS_SERVER_CERT"] = files["certificate"]
    os.environ["RAY_TLS_SERVER_KEY"] = files["key"]
    os.environ["RAY_USE_TLS"] = "1"
    return True


def _lead(ray: _Ray, command: Sequence[str], rendezvous: tuple[str, int], size: int, ports: tuple[int, int]) -> int:
    family = socket.AF_INET6 if ":" in rendezvous[0] else socket.AF_INET
    port, client_port = ports
    address = f"[{ray.host}]:{port}" if ":" in ray.host else f"{ray.host}:{port}"
    token, name = secrets.token_hex(32), f"private-ray-{os.environ['NOMAD_ALLOC_ID']}"
    has_tls = size > 1 and "RAY_USE_TLS" not in os.environ and _use_tls(token, ray.host)
    if size > 1:  # a blob is written once, and a hold starts another Ray in the same allocation
        described = {"address": address, "token": token, "versions": ray.versions, "has_tls": has_tls}
        put(name, json.dumps(described).encode())
    head = ["--head", f"--port={port}", "--include-dashboard=false", "--disable-usage-stats"]
    head.append(f"--ray-client-server-port={client_port}")  # the default port may be in use by the host's Ray
    with (
        socket.create_server(rendezvous, family=family, backlog=size) as listener,
        ray.running(head, token, is_head=True),
        contextlib.ExitStack() as members,
    ):
        waiting: list[socket.socket] = []
        joined = 1
        while joined < size:
            for ready in select.select([listener, *waiting], [], [], 1.0)[0]:
                with contextlib.suppress(ConnectionError):
                    if ready is listener:
                        waiting.append(members.enter_context(listener.accept()[0]))
                        waiting[-1].sendall(name.encode() + b"\n")
                    else:
                        waiting.remove(ready)
                        joined += ready.recv(1) == b"+"
            if problem := ray.check():
                sys.exit(problem)
        ray.admit_commands(address)
        return run_all(command, [{**os.environ, "RAY_ADDRESS": address}], ray.check)


def _follow(ray: _Ray, rendezvous: tuple[str, int], rank: int) -> int:
    while True:  # rank 0 may still be installing packages; if it fails, the gang is stopped
        with contextlib.suppress(OSError):
            connection = socket.create_connection(rendezvous, timeout=10)
            break
        time.sleep(0.5)
    connection.settimeout(None)
    with connection, contextlib.suppress(ConnectionError):
        if not (name := connection.makefile().readline().strip()):
            return 0
        head = json.loads(get(name))
        if head["versions"] != ray.versions:
            sys.exit(
                f"rank {rank} has {ray.versions}, but rank 0 has {head['versions']}. A Ray cluster needs one version "
                "of each: pin ray in the requirements, or run in an image"
            )
        if head.get("has_tls") and not _use_tls(head["token"], ray.host):
            sys.exit(f"rank {rank} got no certificate for this job's Ray, although rank 0 did: start the run again")
        with ray.running([f"--address={head['address']}"], head["token"], is_head=False):
            connection.sendall(b"+")
            ray.admit_commands(head["address"])
            for number in (signal.SIGINT, signal.SIGTERM):  # the program on rank 0 needs its workers to save its work
                signal.signal(number, signal.SIG_IGN)
            while not select.select([connection], [], [], 1.0)[0]:
                if problem := ray.check():
                    sys.exit(problem)
    return 0


class _Ray:
    """`ray start` on this node, advertising the resources of this task."""

    def __init__(self, python: str, versions: str, host: str) -> None:
        self.host = host
        self.versions = versions
        self._python = python
        self._log = Path(os.environ["NOMAD_TASK_DIR"], OWN, "ray-start.log")
        self._process: subprocess.Popen[bytes] | None = None

    @contextlib.contextmanager
    def running(self, arguments: Sequence[str], token: str, *, is_head: bool) -> Iterator[None]:
        if sys.platform == "win32":
            raise NotImplementedError
        os.environ.update(QUIET, RAY_AUTH_MODE="token", RAY_AUTH_TOKEN=token)
        with tempfile.TemporaryDirectory(prefix="ray", dir="/tmp") as directory, self._log.open("wb") as log:
            command = [
                self._python, "-m", "ray.scripts.scripts", "start", "--block", *arguments, *_resources(),
                f"--node-ip-address={self.host}", "--min-worker-port=0", "--max-worker-port=0",
                "--dashboard-agent-listen-port=0", *([f"--temp-dir={directory}"] if is_head else []),
            ]  # fmt: skip
            self._process = subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)
            try:
                self._await_start()
                yield
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(self._process.pid, signal.SIGKILL)
                self._process.wait()

    def _await_start(self) -> None:
        deadline = time.monotonic() + START_SECONDS
        while STARTED not in self._log.read_bytes():
            if problem := self.check():
                sys.exit(problem)
            if time.monotonic() > deadline:
                sys.exit(f"this job's Ray did not start within {START_SECONDS:g} s:\n{self._tail()}")
            time.sleep(POLL_SECONDS)

    def admit_commands(self, address: str) -> None:
        """Let the commands that enter this task use the Ray at this address.

        The record then has the Ray's token. That token opens only this Ray and ends with it, so it needs no more
        protection than the key of the Ray's certificate, which is in the same private directory.
        """
        entering.publish(self._python, {"RAY_ADDRESS": address})

    def check(self) -> str:
        """Why Ray no longer runs on this node; empty while it runs."""
        if self._process is None or self._process.poll() is None:
            return ""
        return f"this job's Ray has exited on this node; it may need more than {_memory() >> 20} MiB:\n{self._tail()}"

    def _tail(self) -> str:
        return self._log.read_bytes()[-2000:].decode(errors="replace")


def _memory() -> int:
    return int(os.environ["NOMAD_MEMORY_LIMIT"]) << 20


def _resources() -> list[str]:
    store = max(int(_memory() * OBJECT_STORE_SHARE), MIN_OBJECT_STORE)
    has_cores = bool(os.environ.get("NOMAD_CPU_CORES", "").strip())
    least = 1 if has_cores else environment.gpus()  # a task with a GPU also takes a CPU
    return [
        f"--num-cpus={max(environment.cpus(), least)}",
        f"--num-gpus={environment.gpus()}",
        f"--object-store-memory={store}",
        f"--memory={max(_memory() - store, 0)}",
    ]
