"""Opens a stream of a node for a handler (`common/rpc/streams.py`)."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Sequence
from contextlib import asynccontextmanager
from copy import copy
from typing import final

from orch.common.protocols import to_node
from orch.common.rpc.streams import WAIT_SECONDS, Carrier
from orch.model.errors import OrchError
from orch.model.method import Method
from orch.server.api.http.node_proxy import ask_host
from orch.server.server import Server


@asynccontextmanager
async def opened[A: to_node.OpenStream](
    server: Server, node_id: str, method: Method[A, str], wanted: A
) -> AsyncIterator[Carrier]:
    """Open a node's stream for the duration of the block. Raises: OrchError when the stream cannot start."""
    request = copy(wanted)
    request["ticket"], arrival = server.run_data.gateway.stream_tickets.issue()
    try:
        stream_id = await ask_host(server, node_id, method, request)
    except BaseException:
        arrival.cancel()
        raise
    stream: Carrier
    if stream_id == to_node.CONNECTED:
        stream = await arrival.accept(WAIT_SECONDS)
    else:
        arrival.cancel()
        kind = _ForwardInMessages if method.name == to_node.OPEN_FORWARD.name else _FlowInMessages
        stream = kind(server, node_id, stream_id)
    try:
        yield stream
    finally:
        stream.close()


class _InMessages:
    """The part of a `Carrier` that is the same for both sets of messages."""

    def __init__(self, server: Server, node_id: str, stream_id: str) -> None:
        self._server = server
        self._node_id = node_id
        self._id = stream_id

    def finish(self, error: OrchError | None = None) -> None:
        """Each write has arrived already."""

    def _ask[Q, R](self, method: Method[Q, R], request: Q) -> Awaitable[R]:
        return ask_host(self._server, self._node_id, method, request)

    def _tell[Q](self, method: Method[Q, None], request: Q) -> None:
        telling = asyncio.ensure_future(self._ask(method, request))
        telling.add_done_callback(lambda done: done.cancelled() or done.exception())


@final
class _FlowInMessages(_InMessages):
    _is_over = False

    async def read(self) -> Sequence[bytes]:
        request = to_node.ReadStream(flow=self._id, wait=WAIT_SECONDS)
        while not self._is_over:
            response = await self._ask(to_node.READ_STREAM, request)
            self._is_over = response.is_over
            if response.parts:
                return response.parts
        return ()

    async def write(self, parts: Sequence[bytes]) -> None:
        for part in parts:
            await self._ask(to_node.WRITE_STREAM, to_node.WriteStream(flow=self._id, text=part.decode()))

    async def write_eof(self) -> None:
        """See `Flow.write_eof`."""

    async def watch(self) -> None:
        """The stream ends with its output, so a read finds each error."""
        await asyncio.Event().wait()

    def close(self) -> None:
        self._tell(to_node.CLOSE_STREAM, to_node.OfStream(flow=self._id))


@final
class _ForwardInMessages(_InMessages):
    async def read(self) -> Sequence[bytes]:
        while True:
            data = await self._ask(to_node.READ_FORWARD, to_node.OfForward(key=self._id))
            if data is not None:
                return (data,) if data else ()

    async def write(self, parts: Sequence[bytes]) -> None:
        data = b"".join(parts)
        while not await self._ask(to_node.WRITE_FORWARD, to_node.WriteForward(key=self._id, data=data)):
            data = b""

    async def write_eof(self) -> None:
        await self._ask(to_node.HALF_CLOSE_FORWARD, to_node.OfForward(key=self._id))

    async def watch(self) -> None:
        """Also tells the node that the connection is in use while neither side reads."""
        while True:
            await asyncio.sleep(WAIT_SECONDS)
            await self._ask(to_node.KEEP_FORWARD, to_node.OfForward(key=self._id))

    def close(self) -> None:
        self._tell(to_node.CLOSE_FORWARD, to_node.OfForward(key=self._id))
