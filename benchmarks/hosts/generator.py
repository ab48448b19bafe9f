"""A generator: one Ray actor with many hollow hosts. `python -m benchmarks.hosts.generator` starts a region's.

One Ray driver cannot join several regions, so the benchmark controls its generators over HTTP on loopback.
"""

from __future__ import annotations

import asyncio
import gc
import logging
import os
import resource
import sys
import tempfile
import uuid
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any, final
from unittest.mock import create_autospec

import msgspec
import psutil
from aiohttp import web
from msgspec.structs import replace

from benchmarks.hosts import probe
from benchmarks.hosts.hollow import HollowHost, Machine, StubEndpoint
from benchmarks.hosts.plan import Plan
from benchmarks.hosts.region import NODE_OPTIONS, host_ip, host_name
from benchmarks.hosts.runtime import Shared
from orch import cluster
from orch.actors import node as node_agent
from orch.actors import supervisor
from orch.actors.entry import SCHEDULER_NICENESS
from orch.cluster.agent.settings import AgentSettings
from orch.common.interfaces import Servers
from orch.common.platform.memory_tuning import LARGEST_KEPT, keep_buffers
from orch.common.rpc.transport import Receiver
from orch.config.settings.node_options import limits
from orch.drivers.catalog import open_client
from orch.model.encoding.codec import pack, unpack
from orch.model.nodes.node import Node
from orch.model.run_data.names import NodeCache
from orch.model.values import DEFAULT_NAMESPACE
from orch.node.config import ClientConfig
from orch.node.run_data.host.cache import UploadCache


class _Inline(ThreadPoolExecutor):
    """The node agent calls its runtime on a thread, but the stub runtime never blocks."""

    def submit(self, function: Callable[..., Any], /, *arguments: Any, **keywords: Any) -> Future[Any]:
        result: Future[Any] = Future()
        try:
            result.set_result(function(*arguments, **keywords))
        except Exception as error:  # the caller receives it
            result.set_exception(error)
        return result


@final
class Generator:
    """Starts its hosts when the benchmark asks."""

    def __init__(self, plan: Plan, node: Node, servers: tuple[str, ...]) -> None:
        self._plan = plan
        self._node = node
        self._token = Path(plan.token_file).read_bytes()
        self._hosts: dict[int, HollowHost] = {}
        directory = UploadCache(Path(), 0).directory(DEFAULT_NAMESPACE, plan.namespace_index)
        cache = NodeCache(
            name=directory.name, namespace=DEFAULT_NAMESPACE, namespace_index=plan.namespace_index, size=0
        )
        self._shared = Shared((cache,))
        self._machine = Machine(servers, self._shared)
        self._shared.spawn(self._machine.watch_exits())
        self._shared.spawn(self._listen())

    async def handle(self, method: str, payload: bytes) -> bytes:
        """Pass a server's message to the host that its tag names."""
        number, _, method = method.partition(probe.TAG_END)
        if int(number) not in self._hosts:
            await asyncio.Future()  # a dead host never responds
        return await self._hosts[int(number)].handle(method, payload)

    async def _listen(self) -> None:
        app = web.Application()
        app.add_routes([web.get("/status", self._status), web.put("/join", self._join), web.put("/kill", self._kill)])
        runner = web.AppRunner(app, access_log=None)
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", self._plan.port).start()

    async def _join(self, request: web.Request) -> web.Response:
        self._shared.spawn(self._start_hosts(int(request.query["at_once"])))
        return web.json_response({})

    async def _start_hosts(self, at_once: int) -> None:
        for number in range(self._plan.hosts):
            self._hosts[number] = self._start_host(number)
            while number >= at_once and not self._hosts[number - at_once].peers.polls:
                await asyncio.sleep(0.02)
        gc.freeze()  # a full collection of all hosts would delay their heartbeats

    def _start_host(self, number: int) -> HollowHost:
        plan = self._plan
        name = host_name(probe.HOLLOW, plan.number, number)
        ip = host_ip(plan.region_number, plan.number, number)
        node = replace(
            self._node,
            id=str(uuid.uuid5(uuid.NAMESPACE_DNS, ip)),  # the same in a generator's successor on a new Ray
            secret_id=str(uuid.uuid5(uuid.NAMESPACE_URL, ip)),
            name=name,
            http_addr=f"{ip}:{plan.port}",
            attributes={**self._node.attributes, "unique.hostname": name},
        )
        settings = AgentSettings(
            name=name,
            ip=ip,
            port=plan.join[0][1],
            is_server=False,
            servers=1,
            join=plan.join,
            config_paths=(),
            data_dir=Path(plan.token_file).parent / name,
            ray_dir=Path(plan.token_file).parent / name,
            ray_port=0,
            object_store_mb=0,
            labels={},
            head_timeout=30.0,
            token_file=Path(plan.token_file),
            token=self._token,
            is_dedicated=True,
        )
        return HollowHost(node, settings, self._machine)

    async def _kill(self, _: web.Request) -> web.Response:
        """The victim is the host that has just begun a poll, and so has the latest deadline."""
        number = max(self._hosts, key=lambda number: self._hosts[number].peers.polled_at)
        host = self._hosts.pop(number)
        host.power_off()
        return web.json_response({"node_id": host.runtime.node_id})

    async def _status(self, _: web.Request) -> web.Response:
        hosts = self._hosts.values()
        counts = {
            **self._shared.counts,
            "faults": int(self._shared.background.error is not None),
            "joined": sum(host.peers.polls > 0 for host in hosts),
            "failing": sum(host.peers.is_failing for host in hosts),
            "polls": sum(host.peers.polls for host in hosts),
            "ray calls": sum(host.peers.ray_calls for host in hosts),
            "merged": sum(host.peers.ray_calls < host.peers.polls for host in hosts),
        }
        status = {
            "pid": os.getpid(),
            "counts": counts,
            "oldest_poll": min((host.peers.polled_at for host in hosts), default=0.0),
            "last_recovery": max((host.peers.recovered_at for host in hosts), default=0.0),
        }
        return web.json_response(status)


def make_generator(config: bytes) -> Receiver:
    """The actor's entry point."""
    asyncio.get_running_loop().set_default_executor(_Inline())
    node_agent.HostRPC = StubEndpoint
    with suppress(OSError):  # the servers raise their priority, and would starve the hosts' heartbeats
        for thread in psutil.Process().threads():
            os.setpriority(os.PRIO_PROCESS, thread.id, SCHEDULER_NICENESS)
    keep_buffers(2 * LARGEST_KEPT)  # the downloads of all hosts share the cores with the servers
    gc.set_threshold(50_000, 20, 100)
    logging.getLogger("orch").setLevel(logging.ERROR)
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    return Generator(*unpack(config, tuple[Plan, Node, tuple[str, ...]]))


def fingerprint(region: str) -> Node:
    """This machine as a real node agent describes it, which is the pattern of every hollow host."""
    with tempfile.TemporaryDirectory(prefix="orch-benchmark-") as directory:
        config = ClientConfig(
            data_dir=Path(directory),
            region=region,
            node_pool=probe.HOLLOW,
            network_interface="lo",
            options=NODE_OPTIONS,
            **limits(NODE_OPTIONS),
        )
        client = open_client(config, servers=create_autospec(Servers), on_updates=lambda _: None)
        try:
            return client.fingerprint()
        finally:
            client.shutdown(stop_tasks=True)


def main(address: str, region: str, plans: str) -> None:
    """Start the generators that the JSON `plans` describes on the server hosts of a Ray cluster."""
    node = fingerprint(region)
    cluster.connect(address)
    servers = tuple(name for name in supervisor.actor_names() if name.startswith("server-"))
    hosts = [host for host in supervisor.hosts() if not probe.kind_of(host.label)]
    hosts = [host for host in hosts if not address.startswith(f"{host.address}:")] or hosts  # the head's may be lost
    for plan in msgspec.json.decode(plans, type=list[Plan]):
        name = f"{probe.HOLLOW}-{plan.number}"
        entry = "benchmarks.hosts.generator:make_generator"
        actor = supervisor.ensure_actor(name, hosts[plan.number % len(hosts)], entry, pack((plan, node, servers)))
        actor.pulse.remote().future().result()


if __name__ == "__main__":
    main(*sys.argv[1:])
