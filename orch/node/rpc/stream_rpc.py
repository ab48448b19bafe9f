"""The node's RPC receiver for streams: logs, files, exec sessions and forwarded ports."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, Final, final

from orch.common.limits.threads import SharedThreads
from orch.common.protocols import to_node
from orch.common.rpc.stream_tickets import Dialer
from orch.common.rpc.streams import PART_BYTES, SocketStream, Streams
from orch.model.errors import Conflict, NotFound
from orch.model.method import Binding, Method
from orch.model.tenants.shares import OverShare, Pool
from orch.node.networking.dial import dial
from orch.node.rpc import streams
from orch.node.rpc.flow import Flow
from orch.node.runtime import NodeRuntime
from orch.node.watchers import giving_way

MAX_FLOWS: Final = 256
"""Maximum logs, files and exec sessions that one host streams at once. Each uses a thread."""
MAX_FORWARDS: Final = 512


@final
class StreamRPC:
    """Opens streams for the servers, and holds the open streams."""

    def __init__(self, runtime: NodeRuntime, threads: SharedThreads, dialer: Dialer) -> None:
        self._runtime = runtime
        self._threads = threads
        self._dialer = dialer
        self.flows: Streams[Flow] = Streams(Pool.STREAMS, MAX_FLOWS)
        self.forwards: Streams[SocketStream] = Streams(Pool.FORWARDS, MAX_FORWARDS, has_half_close=True)

    def close(self) -> None:
        """Close all streams."""
        self.flows.close_all()
        self.forwards.close_all()

    def bindings(self) -> Iterator[Binding]:
        """The handlers of the servers' requests."""
        yield self._opening(to_node.OPEN_LOGS, streams.logs)
        yield self._opening(to_node.OPEN_FILE, streams.file)
        yield self._opening(to_node.OPEN_CONTENT, streams.content)
        yield self._opening(to_node.OPEN_SNAPSHOT, streams.snapshot)
        yield self._opening(to_node.OPEN_EXEC, streams.command)
        yield to_node.OPEN_FORWARD.bind(self._open_forward)

        yield to_node.READ_STREAM.bind(lambda request: self.flows.read(request["flow"], request["wait"]))
        yield to_node.WRITE_STREAM.bind(self._write_flow)
        yield to_node.CLOSE_STREAM.bind(lambda request: self.flows.close(request["flow"]))
        yield to_node.READ_FORWARD.bind(self._read_forward)
        yield to_node.WRITE_FORWARD.bind(lambda request: self.forwards.write(request["key"], request["data"]))
        yield to_node.HALF_CLOSE_FORWARD.bind(lambda request: self.forwards.write(request["key"], None))
        yield to_node.KEEP_FORWARD.bind(lambda request: bool(self.forwards.find(request["key"])))
        yield to_node.CLOSE_FORWARD.bind(lambda request: self.forwards.close(request["key"]))

    def _opening[A: to_node.OpenStream](
        self, method: Method[A, str], source: Callable[[NodeRuntime, A], Flow]
    ) -> Binding:
        async def open_flow(request: A) -> str:
            def tell(reason: OverShare) -> None:
                with suppress(NotFound):
                    giving_way.tell(self._runtime.runner(request["alloc_id"]), reason)

            owner = self._runtime.owner(request["alloc_id"])
            stream_id = await self.flows.open(lambda: source(self._runtime, request).start(), owner, tell)
            return await self._connect(self.flows, stream_id, request)

        return method.bind(open_flow)

    async def _open_forward(self, request: to_node.OfPort) -> str:
        runner = self._runtime.runner(request["alloc_id"])
        if runner.state.is_terminal:  # its port may belong to another allocation by now
            raise Conflict("the allocation has finished")
        owner = self._runtime.owner(request["alloc_id"])

        async def connect_to_task() -> SocketStream:
            port = runner.context.network, runner.context.group, request["label"], runner.running
            connected = await asyncio.get_running_loop().run_in_executor(self._threads.of(owner.namespace), dial, *port)
            reader, writer = await asyncio.open_connection(sock=connected, limit=PART_BYTES)
            return SocketStream(reader, writer, "the task")

        try:
            stream_id = await self.forwards.open(connect_to_task, owner)
        except OverShare as reason:
            raise Conflict(f"too many forwarded connections: {reason}") from None
        return await self._connect(self.forwards, stream_id, request)

    async def _connect(self, table: Streams[Any], stream_id: str, request: to_node.OpenStream) -> str:
        """The response to the request that has opened the stream."""
        connection = await self._dialer.connect(request.get("ticket"))
        if connection is None:
            return stream_id
        table.attach(stream_id, connection)
        return to_node.CONNECTED

    async def _write_flow(self, request: to_node.WriteStream) -> None:
        await self.flows.write(request["flow"], request["text"].encode())

    async def _read_forward(self, request: to_node.OfForward) -> bytes | None:
        response = await self.forwards.read(request["key"])
        return b"".join(response.parts) if response.parts or response.is_over else None
