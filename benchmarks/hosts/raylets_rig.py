"""A real Ray head with orch's server, and one real host whose calls to the head are recorded.

Each run is a child process in network and PID namespaces of its own. There all of 10.0.0.0/8 is on the loopback device,
so that every hollow host has its own address, and every process ends with the run.
"""

from __future__ import annotations

import argparse
import asyncio
import importlib
import json
import os
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, final

import psutil

from benchmarks.clusters import NO_METADATA, ORCH, poll
from benchmarks.hosts.raylets_trace import Call, Recorder
from benchmarks.support import note
from orch.cluster.dev_ray.own_ray import RAY_ENVIRONMENT
from orch.config.settings.ray_settings import LOAD_PERIOD, load_period_ms, ray_variables
from orch.sdk.client.sync_client import Client
from tests.support.owner import OWNER, RAY_TOKEN
from tests.support.ray_cluster import RayCluster

HEAD_IP: Final = "10.0.0.1"
HOST_IP: Final = "10.0.0.2"
REAL_HOST: Final = "host-00000"
"""Hollow hosts have names of the same length."""
RAY_PORT: Final = 26379
HTTP_PORT: Final = 24646
AGENT_PORT: Final = 24648
SETTLE_SECONDS: Final = 5.0
"""After the node is ready, the host's short-lived processes exit within this time."""
CYCLE_SECONDS: Final = 60
"""The longest period of an idle raylet's calls."""
NETWORK: Final = (
    "link set lo up",
    f"address add {HEAD_IP}/32 dev lo",
    f"address add {HOST_IP}/32 dev lo",
    "route add local 10.0.0.0/8 dev lo",
)
"""With this route a connection's source address is its destination, which tells the hollow hosts apart."""
MODULE: Final = "benchmarks.hosts.raylets_rig"


def run_isolated(run: Callable[[Rig, int, int], Awaitable[None]], hosts: int, wanted: argparse.Namespace) -> None:
    """Call `run(rig, hosts, seconds)` in new namespaces. Raises: CalledProcessError."""
    namespaces = ["setpriv", "--pdeathsig=KILL", "unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    if os.getuid():
        namespaces.append("--map-root-user")
    environment = os.environ | RAY_ENVIRONMENT | ray_variables()  # Ray reads its settings when it is imported
    environment |= {"RAY_AUTH_TOKEN": RAY_TOKEN, "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "1"}
    environment["GRPC_ENABLE_FORK_SUPPORT"] = "0"
    environment["RAY_USE_TLS"] = "0"  # the proxy and the hollow raylets speak plain gRPC
    with tempfile.TemporaryDirectory(prefix="r", dir="/tmp") as directory:
        arguments = ["run", run.__module__, run.__name__, directory, str(hosts), str(wanted.seconds)]
        subprocess.run([*namespaces, sys.executable, "-m", MODULE, *arguments], env=environment, check=True)


@final
class Rig:
    """Starts the real processes in one of orch's two modes."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.address = f"{HEAD_IP}:{RAY_PORT}"
        self.recorder = Recorder(self.address)
        self.head_seconds = 0.0
        """From the start of the head's host until its Ray accepts other hosts."""
        self.host_seconds = 0.0
        """From the start of the real host until its node is ready."""
        self._api = Client(f"http://{HEAD_IP}:{HTTP_PORT}", OWNER)
        self._start_calls = 0
        self._started_at = 0.0

    async def start_dedicated(self) -> None:
        """`orch agent` on a server host and on a client host, both dedicated."""
        (self.directory / "token").write_text(RAY_TOKEN)
        began = time.monotonic()
        log = self._start_agent("head", HEAD_IP, [ORCH])
        await self._until(lambda: b"Ray is running" in log.read_bytes(), "Ray's head")
        self.head_seconds = time.monotonic() - began
        await self._until(lambda: b"orch is up" in log.read_bytes(), "orch's server")
        await self.recorder.start()
        self._start_agent(REAL_HOST, HOST_IP, [sys.executable, "-m", MODULE, "redirect", self.recorder.address])
        await self._wait_for_host()

    def _start_agent(self, name: str, ip: str, program: Sequence[str]) -> Path:
        config: dict[str, Any] = {
            "name": name,
            "data_dir": str(self.directory / name),
            "bind_addr": ip,
            "ports": {"http": HTTP_PORT, "serf": AGENT_PORT},
            "ray": {"token_file": str(self.directory / "token"), "port": RAY_PORT, "dedicated": True},
        }
        if ip == HEAD_IP:
            config["server"] = {"enabled": True, "bootstrap_expect": 1}
        else:
            config["client"] = {"enabled": True, "servers": [HEAD_IP], "network_interface": "lo"}
        path = self.directory / f"{name}.json"
        path.write_text(json.dumps(config))
        log = path.with_suffix(".log")
        with log.open("wb") as output:
            command = [*program, "agent", "-config", str(path)]
            environment = os.environ | {"HOME": str(self.directory)}
            subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        return log

    async def start_shared(self, hosts: int, *, has_ledger: bool) -> None:
        """`ray start` and `orch up` on the head's host, and `ray start` on a second host, of `hosts` in all."""
        ray = RayCluster(self.directory, hosts=2)
        ray.host_address = HEAD_IP
        ray.port = RAY_PORT
        own = ("--num-cpus=2", '--resources={"orch_host_head": 1}', "--object-store-memory=80000000", "--no-monitor")
        period = {f"RAY_{LOAD_PERIOD}": str(load_period_ms(hosts))}
        await asyncio.to_thread(ray.start_with, "head", (*own, f"--node-ip-address={HEAD_IP}"), period, is_head=True)
        flags = (f"-http-port={HTTP_PORT}", f"-http-host={HEAD_IP}", f"-data-dir={self.directory}/data", NO_METADATA)
        result = await asyncio.to_thread(ray.orch, "up", *flags, f"-option=ray.ledger={int(has_ledger)}")
        assert not result.returncode, result.stderr
        await self.recorder.start()
        ray.port = int(self.recorder.address.rpartition(":")[2])
        await asyncio.to_thread(ray.start, REAL_HOST)
        await self._wait_for_host(nodes=2)

    async def _wait_for_host(self, nodes: int = 1) -> None:
        def is_ready() -> bool:
            return sum(node["Status"] == "ready" for node in self._api.get("/v1/nodes").data) == nodes

        began = time.monotonic()
        await self._until(is_ready, "the real host's node")
        self.host_seconds = time.monotonic() - began
        await asyncio.sleep(SETTLE_SECONDS)
        self._start_calls = len(self.recorder.calls)
        self._started_at = time.monotonic()

    async def _until(self, condition: Callable[[], bool], what: str) -> None:
        note(f"waiting for {what}")
        await asyncio.to_thread(poll, condition, what, 0.2)

    @property
    def start_calls(self) -> list[Call]:
        """What the real host sent from its start until its node had been ready for a few seconds."""
        return self.recorder.calls[: self._start_calls]

    async def idle_calls(self, seconds: float) -> list[Call]:
        """What the real host sends in this time after its start."""
        end = self._started_at + seconds
        await asyncio.sleep(end - time.monotonic())
        return [call for call in self.recorder.calls[self._start_calls :] if call.at < end]

    def processes(self) -> dict[str, psutil.Process]:
        """The GCS, orch's server, the real host's raylet, and this process, with the hollow hosts."""
        processes = {"generator": psutil.Process()}
        for process in psutil.process_iter():
            with suppress(psutil.Error):
                words = " ".join(process.cmdline())
                if process.name() == "gcs_server":
                    processes["gcs"] = process
                elif process.name() == "raylet" and REAL_HOST in words:
                    processes["raylet"] = process
                elif words.startswith("ray::OrchServer"):
                    processes["server"] = process
        return processes


async def _run(module: str, function: str, directory: str, hosts: str, seconds: str) -> None:
    import resource

    status = 1
    try:
        for words in NETWORK:
            subprocess.run(["ip", *words.split()], check=True)
        _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
        await getattr(importlib.import_module(module), function)(Rig(Path(directory)), int(hosts), int(seconds))
        status = 0
    except Exception:  # whatever failed, the hosts' logs may say why
        for log in Path(directory).glob("*.log"):
            note(f"{log.name}:\n{log.read_text(errors='replace')[-1500:]}")
        note(traceback.format_exc())
    finally:
        os._exit(status)  # this is the namespace's first process, so the kernel ends all others


def _run_agent_through(proxy: str, arguments: Sequence[str]) -> None:
    """Run `orch agent`, whose children get the proxy's address in place of the head's."""
    from orch.cli.main import run

    def redirected(text: Any) -> Any:
        return text.replace(f"{HEAD_IP}:{RAY_PORT}", proxy) if isinstance(text, str) else text

    class Redirected(subprocess.Popen[bytes]):
        def __init__(self, command: Sequence[Any], **options: Any) -> None:
            if options.get("env"):
                options["env"] = {name: redirected(value) for name, value in options["env"].items()}
            super().__init__([redirected(word) for word in command], **options)

    subprocess.Popen = Redirected  # type: ignore[misc, assignment]  # only this process is affected
    sys.argv[1:] = arguments
    run()


if __name__ == "__main__":
    if sys.argv[1] == "redirect":
        _run_agent_through(sys.argv[2], sys.argv[3:])
    else:
        asyncio.run(_run(*sys.argv[2:]))
