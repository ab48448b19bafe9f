"""Hollow Ray hosts: each repeats a real host's calls to a real GCS, and responds to the GCS as a raylet does.

A hollow host has its own address, IDs, subscriptions, resource stream and connections. It starts no process, and drops
what it receives. All hollow hosts share one event loop.
"""

from __future__ import annotations

import asyncio
import random
import resource
import socket
import struct
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from itertools import islice
from typing import Any, Final, final

import grpc
from ray.core.generated import gcs_service_pb2 as messages
from ray.core.generated import node_manager_pb2 as raylet

from benchmarks.hosts.background import Background
from benchmarks.hosts.raylets_script import Script, Step
from benchmarks.hosts.raylets_trace import POLL, SYNC, Call, Metadata, connect
from benchmarks.hosts.raylets_wire import Responder
from benchmarks.support import progress

POLLS_AT_ONCE: Final = 5
POLL_PAUSE: Final = 0.01
"""All hosts together poll at most 500 times a second, and less on a busy event loop. Real hosts poll again at once."""
REPORT_SECONDS: Final = 0.1
"""A raylet publishes its changed resources at this period."""
SPARE_FILES: Final = 2000
WORKERS_IP: Final = "10.0.0.3"
SERVING: Final = b"\x08\x01"
PARALLEL_HOSTS: Final = 50
BUNDLE_MARKER: Final = 1000


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + _varint(number >> 7)


def _field(number: int, value: bytes) -> bytes:
    return bytes([number << 3 | 2]) + _varint(len(value)) + value


def _amounts(number: int, amounts: Mapping[str, float]) -> bytes:
    """A protobuf map from strings to doubles."""
    entries = (_field(1, name.encode()) + b"\x11" + struct.pack("<d", amount) for name, amount in amounts.items())
    return b"".join(_field(number, entry) for entry in entries)


@final
class HollowHost:
    """One host. `gcs` is the address that it calls."""

    def __init__(self, fleet: HollowFleet, number: int, gcs: str) -> None:
        self._fleet = fleet
        self._gcs = gcs
        script = fleet.script
        self.name = f"host-{number:05}"
        self.ip = f"10.1.{number // 250}.{number % 250 + 1}"
        self._own = script.new_identifiers(self.name)
        self.node_id = self._own[script.node.node_id]
        totals = script.node.resources_total.items()
        self.totals = {self._own_text(name): amount for name, amount in totals if not name.startswith("node:")}
        self.totals |= {f"node:{self.ip}": 1.0, **fleet.resources}
        self._labels = {name: self._own_text(value) for name, value in script.node.labels.items()}
        self._labels["orch/enabled"] = "false"  # or the real leader would start a node agent here
        self.bundles: dict[str, dict[str, float]] = {}
        """The resources of each placement group, by the group's ID."""
        self._jobs = 0
        self._version = 0
        self._channels: dict[str, grpc.aio.Channel] = {}
        self.unreported = asyncio.Event()
        """Set while the GCS has not been sent the host's current resources."""
        self.unreported.set()
        self._load = b""

    def _own_text(self, text: str) -> str:
        return self._own_bytes(text.encode(), list(self._own)).decode()

    def _own_bytes(self, data: bytes, identifiers: Sequence[bytes]) -> bytes:
        for identifier in identifiers:
            data = data.replace(identifier, self._own.get(identifier, identifier))
        return data

    # --- calls to the GCS ---------------------------------------------------------------------------------------------

    async def replay(self, steps: Sequence[Step]) -> None:
        """Send these calls in order. The polls and the stream of a process that stays continue afterwards."""
        brief_polls: dict[str, asyncio.Task[None]] = {}
        last_steps = {step.call.peer: step for step in steps}
        for step in steps:
            call = step.call
            request = self._registration() if call.method == "RegisterNode" else call.request
            request = self._own_bytes(request, step.identifiers)
            is_resident = call.peer in self._fleet.script.resident_peers
            channel = self._channel(call.peer) if is_resident else self._fleet.common_channel(self._gcs)
            if call.method == SYNC:
                self._fleet.spawn(self._sync(channel, call))
            elif call.method == POLL:
                task = self._fleet.spawn(self._poll(channel.unary_unary(call.path), request, call.metadata))
                if not is_resident:
                    brief_polls[call.peer] = task
            else:
                response = await channel.unary_unary(call.path)(request, metadata=call.metadata)
                if call.method == "GetNextJobID":
                    self._own |= self._fleet.script.job_identifiers(self._jobs, response)
                    self._jobs += 1
            if step is last_steps[call.peer] and call.peer in brief_polls:
                brief_polls[call.peer].cancel()

    async def repeat(self, cycle: Sequence[Step], seconds: float) -> None:
        """Send the calls of the idle real host in every period of this length, from a random point on."""
        began = time.monotonic() - random.uniform(0, seconds)
        first = time.monotonic()
        while cycle:
            for step in cycle:
                due = began + step.call.at - cycle[0].call.at
                if due >= first:
                    await asyncio.sleep(due - time.monotonic())
                    await self.replay([step])
            began += seconds

    def _channel(self, peer: str) -> grpc.aio.Channel:
        if peer not in self._channels:
            self._channels[peer] = self._fleet.new_channel(self._gcs)
        return self._channels[peer]

    def _registration(self) -> bytes:
        request = messages.RegisterNodeRequest(node_info=self._fleet.script.node)
        node = request.node_info
        node.node_manager_address = self.ip
        node.node_manager_port = self._fleet.port
        node.resources_total.clear()
        node.resources_total.update(self.totals)
        node.labels.update(self._labels)
        return bytes(request.SerializeToString())

    async def _poll(self, call: Callable[..., Awaitable[bytes]], first: bytes, metadata: Metadata) -> None:
        request = messages.GcsSubscriberPollRequest.FromString(first)
        while True:
            reply = messages.GcsSubscriberPollReply.FromString(
                await call(request.SerializeToString(), metadata=metadata)
            )
            if reply.pub_messages:
                request.publisher_id = reply.publisher_id
                request.max_processed_sequence_id = reply.pub_messages[-1].sequence_id
                self._fleet.counts["announcements"] += len(reply.pub_messages)
            del reply  # thousands of hosts would each hold a large reply during the pause
            await self._fleet.wait_to_poll()

    async def report_resources(self) -> None:
        """Report once, on a stream that then closes. The GCS keeps the resources, and tells no later host of them."""
        call = next(step.call for step in self._fleet.script.listening if step.call.method == SYNC)
        stream = self._open_stream(self._fleet.common_channel(self._gcs), call)
        self._load = b""
        await self._report(stream)
        await stream.done_writing()
        while await stream.read() is not grpc.aio.EOF:
            pass

    def _open_stream(self, channel: grpc.aio.Channel, call: Call) -> Any:
        metadata = tuple((key, self._own_text(value)) for key, value in call.metadata)
        return channel.stream_stream(call.path)(metadata=metadata)

    async def _sync(self, channel: grpc.aio.Channel, call: Call) -> None:
        stream = self._open_stream(channel, call)
        publisher = self._fleet.spawn(self._publish(stream)) if self._fleet.script.publishes else None
        try:
            while (batch := await stream.read()) is not grpc.aio.EOF:
                self._fleet.counts["broadcast_bytes"] += len(batch)
        finally:
            if publisher is not None:
                publisher.cancel()
            stream.cancel()
        raise ConnectionError(f"the GCS has closed the resource stream of {self.name}")

    async def _publish(self, stream: Any) -> None:
        while True:
            await self.unreported.wait()
            await asyncio.sleep(random.uniform(0, REPORT_SECONDS))
            await self._report(stream)

    async def _report(self, stream: Any) -> None:
        """Ray's Python package lacks the classes of `ray_syncer.proto`, so this writes the fields by their numbers."""
        self._version += 1
        self.unreported.clear()
        available, totals = self._resources()
        labels = (_field(1, name.encode()) + _field(2, value.encode()) for name, value in self._labels.items())
        view = _amounts(1, available) + _amounts(2, totals) + b"".join(_field(8, label) for label in labels)
        await stream.write(_field(1, b"\x08" + _varint(self._version) + _field(3, view) + _field(4, self.node_id)))
        self._fleet.counts["resource_reports"] += 1

    def _resources(self) -> tuple[dict[str, float], dict[str, float]]:
        """The available and the total resources, with those that a raylet adds for each bundle."""
        available, added = dict(self.totals), {}
        for group, amounts in self.bundles.items():
            for name, amount in amounts.items():
                available[name] -= amount
            for name, amount in {**amounts, "bundle": BUNDLE_MARKER}.items():
                added |= {f"{name}_group_{group}": amount, f"{name}_group_0_{group}": amount}
        return {name: amount for name, amount in available.items() if amount > 0} | added, self.totals | added

    # --- calls from the GCS -------------------------------------------------------------------------------------------

    def respond(self, method: str, request: bytes) -> bytes:
        """A raylet's response. An empty response is a success."""
        match method:
            case "Check":
                return SERVING
            case "GetResourceLoad":
                self._load = self._load or self._resource_load()
                return self._load
            case "RequestWorkerLease":
                worker = {"node_id": self.node_id, "ip_address": WORKERS_IP, "port": self._fleet.port}
                worker["worker_id"] = self._own[self._fleet.script.worker.worker_address.worker_id]
                return bytes(raylet.RequestWorkerLeaseReply(worker_address=worker, worker_pid=1).SerializeToString())
            case "PrepareBundleResources":
                return bytes(raylet.PrepareBundleResourcesReply(success=True).SerializeToString())
            case "CommitBundleResources":
                for bundle in raylet.CommitBundleResourcesRequest.FromString(request).bundle_specs:
                    self.reserve(bundle.bundle_id.placement_group_id.hex(), bundle.unit_resources)
            case "RemovePlacementGroupBundles":
                group = raylet.RemovePlacementGroupBundlesRequest.FromString(request).placement_group_id
                self.bundles.pop(group.hex(), None)
            case _:
                return b""
        self._load = b""
        self.unreported.set()
        return b""

    def reserve(self, group: str, amounts: Mapping[str, float]) -> None:
        """Hold the bundle of a placement group."""
        self.bundles = self.bundles | {group: dict(amounts)}  # a keeper's thread may call this during a response
        self._load = b""

    def _resource_load(self) -> bytes:
        available, totals = self._resources()
        load = {"node_id": self.node_id, "resources_available": available, "resources_total": totals}
        return bytes(raylet.GetResourceLoadReply(resources=load | {"labels": self._labels}).SerializeToString())


@final
class HollowFleet:
    """`resources` replace the real host's. The GCS's file limit decides how many connections `size` hosts get."""

    def __init__(self, script: Script, size: int, resources: Mapping[str, float] | None = None) -> None:
        self.script = script
        self.resources = resources or {}
        self.hosts: dict[str, HollowHost] = {}
        """By address."""
        self.counts = Counter[str]()
        self._listener = socket.create_server(("0.0.0.0", 0))  # the namespace has only the loopback device
        self.port: int = self._listener.getsockname()[1]
        self._size = size
        self._accepted = 0
        self.channels: list[grpc.aio.Channel] = []
        self._common: dict[str, grpc.aio.Channel] = {}
        self._poll_turns = asyncio.Semaphore(POLLS_AT_ONCE)
        self._background = Background()
        self.spawn = self._background.spawn

    async def start(self, size: int, gcs: str) -> list[HollowHost]:
        """Make more hosts, which have not called the GCS yet."""
        if not self.hosts:
            loop = asyncio.get_running_loop()
            await loop.create_server(self._accept, sock=self._listener, backlog=socket.SOMAXCONN)
        added = [HollowHost(self, len(self.hosts) + number, gcs) for number in range(1, size + 1)]
        self.hosts |= {host.ip: host for host in added}
        return added

    async def replay(self, steps: Sequence[Step], what: str) -> None:
        """Have all hosts send these calls, a few hosts at a time."""
        hosts = list(self.hosts.values())
        for start in range(0, len(hosts), PARALLEL_HOSTS):
            progress(f"{start} of {len(hosts)} hollow hosts have {what}")
            await asyncio.gather(*(host.replay(steps) for host in hosts[start : start + PARALLEL_HOSTS]))
            self.check()
        progress("")

    def _accept(self) -> Responder:
        self._accepted += 1
        return Responder(self._respond)

    def _respond(self, ip: str, method: str, request: bytes) -> bytes:
        self.counts[method] += 1
        host = self.hosts.get(ip)
        return b"" if host is None else host.respond(method, request)  # without a host, a worker is called

    def new_channel(self, gcs: str) -> grpc.aio.Channel:
        """The connection of a process that stays. Beyond the file limit, processes share connections."""
        files = resource.getrlimit(resource.RLIMIT_NOFILE)[0] - SPARE_FILES
        if len(self.channels) >= max(files - max(self._size, self._accepted), 1):
            return random.choice(self.channels)
        self.channels.append(connect(gcs))
        return self.channels[-1]

    def common_channel(self, gcs: str) -> grpc.aio.Channel:
        """One connection for all short-lived processes."""
        if gcs not in self._common:
            self._common[gcs] = connect(gcs)
        return self._common[gcs]

    async def wait_to_poll(self) -> None:
        """Leave most of the event loop to the hosts that are joining."""
        async with self._poll_turns:
            await asyncio.sleep(POLL_PAUSE)

    def check(self) -> None:
        """Raises: the first error of any host."""
        if self._background.error is not None:
            raise self._background.error

    async def count_alive(self, gcs: str, first: int | None = None) -> int:
        """How many of the first hollow hosts, or of all, the GCS holds to be alive."""
        request = messages.CheckAliveRequest(node_ids=[host.node_id for host in islice(self.hosts.values(), first)])
        call = self.common_channel(gcs).unary_unary("/ray.rpc.NodeInfoGcsService/CheckAlive")
        response = await call(request.SerializeToString(), metadata=self.script.metadata)
        return sum(messages.CheckAliveReply.FromString(response).raylet_alive)
