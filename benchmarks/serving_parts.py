"""The processes of `benchmarks.serving` that need no cluster. They run on a host without a route out."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import socket
import ssl
import sys
import tempfile
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, closing, contextmanager, redirect_stdout
from pathlib import Path
from typing import Any, Final, NamedTuple

import aiohttp
import psutil
from msgspec import msgpack
from msgspec.structs import replace

from benchmarks import serving_program
from benchmarks.clusters import started
from benchmarks.support import report
from orch.cluster.dev_ray.own_ray import private_home
from orch.model.serving.endpoints import token_digest
from orch.model.serving.routes import Route, Target, Update
from orch.node.networking.network import in_namespace
from orch.node.processes.detached import start_detached
from orch.node.serving.relay import wire
from orch.server.serving.ingress import control, messages
from tests.support import certificates
from tests.support.network import Network, network
from tests.support.team_cluster import INGRESS, RELAY, processes
from tests.support.wait import TIMEOUT, wait_until

HOST: Final = "proxies"
TOKEN: Final = "orch_" + "benchmark" * 5
SERVE_PORT: Final = 8001
HTTP_PORT: Final = 8002
HTTPS_PORT: Final = 8003
RELAY_PORT: Final = 8005


def judge(name: str, value: float, unit: str, at_most: float, **config: Any) -> bool:
    """Report a figure with its verdict."""
    verdict = "met" if value <= at_most else "missed"
    report(f"serving.{name}", value, unit, **config, at_most=round(at_most, 3), verdict=verdict)
    return value <= at_most


def caller(token: str, trust: ssl.SSLContext) -> aiohttp.ClientSession:
    return aiohttp.ClientSession(
        headers={"Authorization": f"Bearer {token}"},
        connector=aiohttp.TCPConnector(limit=0, ssl=trust),
        timeout=aiohttp.ClientTimeout(total=None, sock_read=TIMEOUT),
        raise_for_status=True,
    )


class Backend(NamedTuple):
    """The program and its relay on `HOST`, and a directory with a certificate for that host."""

    net: Network
    directory: Path
    trust: ssl.SSLContext
    target: Target
    relay: psutil.Process


def _start_relay(target: Target, directory: Path) -> None:
    address = (target.host, target.port)
    with socket.create_server(address) as listener:
        place = {"addresses": ["127.0.0.1"], "port": serving_program.PORT, "check": "/", "directory": str(directory)}
        settings = json.dumps({"listener": listener.fileno(), "key": target.key.hex(), **place})
        start_detached(RELAY, settings.encode(), directory / "relay.log", [listener.fileno()])
    wait_until(lambda: wire.ask(address, target.key, wire.Order.OPEN, TIMEOUT) is wire.State.READY)


@contextmanager
def backend() -> Iterator[Backend]:
    with network(HOST) as net, tempfile.TemporaryDirectory(prefix="orch-benchmark-") as name:
        directory, address = Path(name), net.address(HOST)
        with redirect_stdout(sys.stderr):
            certificates.make(directory, "-server", f"-additional-ipaddress={address}")
        trust = ssl.create_default_context(cafile=certificates.client_tls(directory).ca)
        try:
            with started([*net.inside(HOST), sys.executable, "-P", serving_program.__file__], "listening"):
                # For the ingress, another loopback address is another host, to which it speaks TLS.
                target = Target("127.0.0.2", RELAY_PORT, os.urandom(2 * wire.HALF), has_tls=True)
                in_namespace(net.path(HOST), lambda: _start_relay(target, directory))
                yield Backend(net, directory, trust, target, *processes(net, HOST, RELAY))
        finally:
            net.signal(HOST, signal.SIGKILL)


@asynccontextmanager
async def ingress(behind: Backend, *, has_tls: bool, sleeping: int = 0) -> AsyncIterator[tuple[str, psutil.Process]]:
    """The endpoint's URL and the ingress. This process sends the routes and takes the reports, as a server does."""
    net, directory = behind.net, Path(tempfile.mkdtemp(dir=behind.directory))
    config = messages.Config(str(directory), net.address(HOST), HTTP_PORT, needs_token=True)
    if has_tls:
        files = certificates.server_options(behind.directory)
        config = replace(config, port=HTTPS_PORT, cert_file=files["tls.cert_file"], key_file=files["tls.key_file"])
    earlier = processes(net, HOST, INGRESS)
    in_namespace(net.path(HOST), lambda: start_detached(INGRESS, msgpack.encode(config), directory / messages.ERRORS))
    wait_until((directory / messages.SOCKET).exists, "the ingress to start")
    (process,) = set(processes(net, HOST, INGRESS)).difference(earlier)
    reader, writer = await control.connect(str(directory))

    def route(path: str, token: str, *targets: Target) -> Route:
        return Route(path, 10_000, 1 << 30, TIMEOUT, targets=targets, digests=frozenset({token_digest(token)}))

    routes = [route(f"/team/asleep-{number}", str(number)) for number in range(sleeping)]
    with closing(writer):
        messages.send(writer, Update((*routes, route("/team/chat", TOKEN, behind.target)), is_whole=True))
        while not isinstance(await messages.receive(reader), messages.Done):
            pass
        reports = asyncio.create_task(reader.read())
        try:
            yield f"{'https' if has_tls else 'http'}://{config.host}:{config.port}/team/chat", process
        finally:
            reports.cancel()
            process.kill()


@contextmanager
def ray_serve(net: Network, python: str, min_replicas: int) -> Iterator[str]:
    """The URL of Ray Serve on `HOST`."""
    with tempfile.TemporaryDirectory(prefix="s", dir="/tmp", ignore_cleanup_errors=True) as directory:
        environment = {
            **private_home(Path(directory)),
            "PATH": os.environ["PATH"],
            "RAY_TMPDIR": directory,
            "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0",
            "RAY_USAGE_STATS_ENABLED": "0",
            "RAY_USAGE_STATS_REPORT_URL": "off",
        }
        peer = [python, "-m", "benchmarks.serving_ray_peer", str(SERVE_PORT), TOKEN, str(min_replicas)]
        with started([*net.inside(HOST), *peer], "the peer is up", environment):
            yield f"http://{net.address(HOST)}:{SERVE_PORT}"
