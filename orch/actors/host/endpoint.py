"""The node's RPC endpoint for servers: files, logs, statistics, and operator actions on allocations.

Methods are named `host.SOMETHING`; requests and responses are plain data in MessagePack.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, final

from orch.actors.host import streams
from orch.actors.host.forwards import Forwards
from orch.actors.host.tails import log_tails, send_log
from orch.actors.recent_log import ReadLog, read_log
from orch.actors.rpc.streams import Flow, Streams
from orch.interfaces import ExecSession
from orch.model.codec import pack, to_json, unpack
from orch.model.errors import NotFound, SystemFailure
from orch.model.shares import (
    NO_NAMESPACE,
    OverShare,
)
from orch.pools.threads import SharedThreads
from orch.runtime import giving_way, usage_history
from orch.runtime.client import Client
from orch.runtime.fs.spool import Spool
from orch.runtime.fs.volume_plugins import HostVolumeRequest
from orch.runtime.operations import Operations
from orch.runtime.workers import fault

Arguments = Mapping[str, Any]

WORKERS: Final = 16
LONGEST_WAIT: Final = 30.0
"""Seconds that a reader may wait for a stream's data in one call."""

CALLS: Final[Mapping[str, Callable[[Operations, Client, Arguments], Any]]] = {
    "host.stats": lambda does, client, a: does.host_stats(),
    "host.metadata": lambda does, client, a: does.metadata(),
    "host.collect": lambda does, client, a: does.collect(a.get("alloc_id", "")),
    "host.usage": lambda does, client, a: does.alloc_stats(a["alloc_id"]),
    "host.checks": lambda does, client, a: does.checks(a["alloc_id"]),
    "host.signal": lambda does, client, a: does.signal(a["alloc_id"], a["signal"], a["task"]),
    "host.restart": lambda does, client, a: does.restart(a["alloc_id"], a["task"], all_tasks=a["all_tasks"]),
    "host.ls": lambda does, client, a: [to_json(one) for one in client.files(a["alloc_id"]).list(a["path"])],
    "host.stat": lambda does, client, a: to_json(client.files(a["alloc_id"]).stat(a["path"])),
    "host.csi": lambda does, client, a: client.storage.ask(a["plugin"], a["method"], a["request"]),
    "host.release_volume": lambda does, client, a: does.release_volume(a["alloc_id"], a["namespace"], a["volume_id"]),
    "host.expand_volume": lambda does, client, a: client.storage_volumes.expand(
        a["alloc_id"], a["namespace"], a["volume_id"], a["least"]
    ),
    "host.tails": lambda does, client, a: log_tails(client, a["alloc_ids"], a["limit"]),
    "host.send_log": lambda does, client, a: send_log(client, a["space"], a["alloc_id"], a["task"], a["kind"]),
    "host.blob_names": lambda does, client, a: Spool(client.data_dir).blob_names(a["key"]),
    "host.blob": lambda does, client, a: Spool(client.data_dir).blob(a["key"], a["name"]),
    "host.measure": lambda does, client, a: does.metrics(),
    "host.history": lambda does, client, a: [to_json(point) for point in does.history.of_host()],
    "host.alloc_history": lambda does, client, a: does.alloc_history(a["alloc_id"]),
    "host.idle_gpus": lambda does, client, a: does.history.idle_gpus(),
}
"""Requests with a single response."""

VOLUME_FIELDS: Final = ("name", "plugin", "parameters", "namespace", "node_pool", "capacity_min", "capacity_max")
"""The fields of a request to create a host volume."""

CHANGES: Final[Mapping[str, Callable[[Operations, Client, Arguments], Any]]] = {
    "host.change_metadata": lambda does, client, a: does.change_metadata(a["meta"]),
    "host.create_volume": lambda does, client, a: client.volumes.create(
        HostVolumeRequest(
            id=a["volume_id"], node_id=client.node_id, **{name: a[name] for name in VOLUME_FIELDS if name in a}
        )
    ),
    "host.register_volume": lambda does, client, a: client.volumes.register(a["volume_id"], a["name"], a["path"]),
    "host.delete_volume": lambda does, client, a: client.volumes.delete(a["volume_id"]),
}
"""Requests that change the node's fingerprint, so that the node must register again."""

STREAMS: Final[Mapping[str, Callable[[Client, Arguments], Flow]]] = {
    "host.logs": streams.logs,
    "host.file": streams.file,
    "host.content": streams.content,
    "host.snapshot": streams.snapshot,
}
"""Requests that return a stream ID, for `host.read` and `host.close`."""


@final
class HostEndpoint:
    """Serves the servers' requests, and holds the open streams."""

    def __init__(self, client: Client, changed: Callable[[], None], ray_devices: Callable[[], Sequence[str]]) -> None:
        """`changed` is called when the node must be fingerprinted and registered again."""
        self._client = client
        self._operations = Operations(client)
        self._changed = changed
        self._flows = Streams()
        self._workers = SharedThreads(WORKERS, "host", spare=WORKERS)
        self._forwards = Forwards(client, self._workers)
        self._sessions: dict[str, ExecSession] = {}
        self._sampling = asyncio.create_task(self._sample_forever(ray_devices))

    async def _sample_forever(self, ray_devices: Callable[[], Sequence[str]]) -> None:
        def sample() -> float:
            started = time.thread_time()
            try:
                self._operations.take_sample(ray_devices())
            except Exception:
                fault("worker", "a sample of resource usage")
            return time.thread_time() - started

        cost = 0.0
        while True:
            await asyncio.sleep(max(usage_history.PERIOD, cost * usage_history.PAUSE_FACTOR))
            cost = await self._work(NO_NAMESPACE, sample)

    def close(self) -> None:
        """Close all streams, and stop sampling."""
        self._sampling.cancel()
        self._flows.close_all()
        self._forwards.close()
        self._workers.shutdown(wait=False, cancel_futures=True)

    async def handle(self, method: str, payload: bytes) -> bytes:
        """Serve one request. Raises: OrchError."""
        if method == "host.log":
            return pack(await read_log(unpack(payload, ReadLog)))
        arguments = unpack(payload, dict[str, Any])
        if method.startswith("forward."):
            return pack(await self._forwards.handle(method, arguments))
        namespace = arguments.get("namespace") or self._client.owner(arguments.get("alloc_id", "")).namespace
        if method in CALLS:
            return pack(await self._work(namespace, CALLS[method], self._operations, self._client, arguments))
        if method in STREAMS:
            return pack(await self._open(arguments, lambda: STREAMS[method](self._client, arguments)))
        if method in CHANGES:
            response = await self._work(namespace, CHANGES[method], self._operations, self._client, arguments)
            self._changed()
            return pack(response)
        match method:
            case "host.exec":
                return pack(await self._exec(arguments))
            case "host.read":
                wait = min(arguments["wait"], LONGEST_WAIT)
                return pack(await self._flows.flow(arguments["flow"]).take(wait))
            case "host.write":
                self._write(arguments["flow"], arguments["text"])
                return pack(None)
            case "host.close":
                self._sessions.pop(arguments["flow"], None)
                self._flows.close(arguments["flow"])
                return pack(None)
        raise NotFound(f"unknown node RPC method {method!r}")

    async def _work(self, namespace: str, function: Callable[..., Any], *arguments: Any) -> Any:
        try:
            work = asyncio.get_running_loop().run_in_executor(self._workers.of(namespace), function, *arguments)
        except RuntimeError:  # the pool is shut down
            raise SystemFailure("the agent of this node is stopping") from None
        return await work

    async def _open(self, arguments: Arguments, flow: Callable[[], Flow]) -> str:
        def tell(reason: OverShare) -> None:
            with suppress(NotFound):
                giving_way.tell(self._client.runner(arguments["alloc_id"]), reason)

        return await self._flows.open(flow, self._client.owner(arguments["alloc_id"]), tell)

    async def _exec(self, arguments: Arguments) -> str:
        started: list[ExecSession] = []

        def begin() -> Flow:
            flow, session = streams.command(self._client, arguments)
            started.append(session)
            return flow

        flow_id = await self._open(arguments, begin)
        self._sessions[flow_id] = started[0]
        return flow_id

    def _write(self, flow_id: str, text: str) -> None:
        session = self._sessions.get(flow_id)
        if session is None:
            raise NotFound("this command has exited")
        with suppress(RuntimeError):  # the stream was evicted, which its next read reports
            self._flows.flow(flow_id).inputs.submit(streams.take_input, session, text)
