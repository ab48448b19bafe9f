"""The node's RPC receiver for servers: files, logs, statistics, and operator actions on allocations."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final, TypeVar, final

from orch.common.limits.threads import SharedThreads
from orch.common.logs.recent_log import read_log
from orch.common.protocols import to_node
from orch.common.rpc.stream_tickets import Dialer
from orch.common.workers import fault
from orch.formats.node import spooled_blobs
from orch.model.encoding.codec import to_json
from orch.model.errors import SystemFailure
from orch.model.method import Binding, Method, R
from orch.model.tenants.shares import NO_NAMESPACE
from orch.model.values import DEFAULT_NAMESPACE
from orch.node.allocs.stacks import read_stacks
from orch.node.fs.volume_plugins import HostVolumeRequest
from orch.node.metering import usage_history
from orch.node.operations import Operations
from orch.node.rpc.stream_rpc import StreamRPC
from orch.node.rpc.tails import log_tails, send_log, send_segment
from orch.node.runtime import NodeRuntime
from orch.node.watchers.quiet_watch import end_stalled

Q = TypeVar("Q", bound=Mapping[str, object])

WORKERS: Final = 16


@final
class HostRPC:
    """Serves the servers' requests."""

    def __init__(
        self,
        runtime: NodeRuntime,
        changed: Callable[[], None],
        ray_devices: Callable[[], Sequence[str]],
        dialer: Dialer,
    ) -> None:
        """`changed` is called when the node must be fingerprinted and registered again."""
        self._runtime = runtime
        self._operations = Operations(runtime)
        self._changed = changed
        self._workers = SharedThreads(WORKERS, "host", spare=WORKERS)
        self.streams = StreamRPC(runtime, self._workers, dialer)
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
        self.streams.close()
        self._workers.shutdown(wait=False, cancel_futures=True)

    def bindings(self) -> Iterator[Binding]:
        """The handlers of the servers' requests."""
        runtime = self._runtime
        operations = self._operations
        blocking = self._blocking
        yield to_node.READ_LOG.bind(read_log)

        yield blocking(to_node.HOST_STATS, lambda _: operations.host_stats())
        yield blocking(to_node.HOST_HISTORY, lambda _: [to_json(point) for point in operations.history.of_host()])
        yield blocking(to_node.METRICS, lambda _: operations.metrics())
        yield blocking(to_node.IDLE_GPUS, lambda _: operations.history.idle_gpus())
        yield blocking(to_node.METADATA, lambda _: operations.metadata())
        yield self._changing(to_node.CHANGE_METADATA, lambda request: operations.change_metadata(request["meta"]))

        yield blocking(to_node.ALLOC_STATS, lambda request: operations.alloc_stats(**request))
        yield blocking(to_node.ALLOC_HISTORY, lambda request: operations.alloc_history(**request))
        yield blocking(to_node.RUN_USAGE, lambda request: operations.run_usage(**request))
        yield blocking(to_node.CHECKS, lambda request: operations.checks(**request))
        yield blocking(to_node.SIGNAL, lambda request: operations.signal(**request))
        yield blocking(to_node.RESTART, lambda request: operations.restart(**request))
        yield blocking(
            to_node.STACKS, lambda request: read_stacks(runtime.runner(request["alloc_id"]), request["task"])
        )
        yield blocking(
            to_node.END_STALLED, lambda one: end_stalled(runtime.runner(one["alloc_id"]), one["message"], one["stacks"])
        )
        yield blocking(to_node.COLLECT, lambda request: operations.collect(**request))
        yield blocking(to_node.LIST_FILES, self._list_files)
        yield blocking(to_node.STAT_FILE, lambda file: to_json(runtime.files(file["alloc_id"]).stat(file["path"])))

        yield from self.streams.bindings()

        yield self._changing(to_node.CREATE_VOLUME, self._create_volume)
        yield self._changing(to_node.REGISTER_VOLUME, lambda request: runtime.volumes.register(**request))
        yield self._changing(to_node.DELETE_VOLUME, lambda request: runtime.volumes.delete(**request))
        yield blocking(
            to_node.CALL_PLUGIN, lambda call: runtime.storage.ask(call["plugin"], call["method"], call["request"])
        )
        yield blocking(to_node.RELEASE_VOLUME, lambda request: operations.release_volume(**request))
        yield blocking(to_node.EXPAND_VOLUME, lambda request: runtime.storage_volumes.expand(**request))

        yield blocking(to_node.LOG_TAILS, lambda request: log_tails(runtime, request))
        yield blocking(to_node.SEND_LOG_SEGMENT, lambda request: send_segment(runtime, request))
        yield blocking(to_node.SEND_LOG, lambda request: send_log(runtime, **request))
        yield blocking(to_node.LIST_BLOBS, lambda request: spooled_blobs.names(runtime.data_dir, **request))
        yield blocking(to_node.READ_BLOB, lambda request: spooled_blobs.read(runtime.data_dir, **request))

    def _blocking(self, method: Method[Q, R], handler: Callable[[Q], R]) -> Binding:
        """Run the handler on a worker thread."""
        return method.bind(lambda request: self._work(self._namespace_of(request), handler, request))

    def _changing(self, method: Method[Q, R], handler: Callable[[Q], R]) -> Binding:
        """As `_blocking`, for a request that changes the node's fingerprint, so that the node must register again."""

        async def serve(request: Q) -> R:
            response: R = await self._work(self._namespace_of(request), handler, request)
            self._changed()
            return response

        return method.bind(serve)

    def _namespace_of(self, request: Mapping[str, Any]) -> str:
        return request.get("namespace") or self._runtime.owner(request.get("alloc_id", "")).namespace

    def _list_files(self, request: to_node.OfFile) -> list[to_node.Json]:
        return [to_json(file) for file in self._runtime.files(request["alloc_id"]).list(request["path"])]

    def _create_volume(self, request: to_node.CreateVolume) -> str:
        volume = HostVolumeRequest(
            id=request["volume_id"],
            node_id=self._runtime.node_id,
            name=request["name"],
            plugin=request["plugin"],
            parameters=request.get("parameters", {}),
            namespace=request.get("namespace", DEFAULT_NAMESPACE),
            node_pool=request.get("node_pool", ""),
            capacity_min=request.get("capacity_min", 0),
            capacity_max=request.get("capacity_max", 0),
        )
        return self._runtime.volumes.create(volume)

    async def _work(self, namespace: str, function: Callable[..., Any], *arguments: Any) -> Any:
        try:
            work = asyncio.get_running_loop().run_in_executor(self._workers.of(namespace), function, *arguments)
        except RuntimeError:  # the pool is shut down
            raise SystemFailure("the agent of this node is stopping") from None
        return await work
