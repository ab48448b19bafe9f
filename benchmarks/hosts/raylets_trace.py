"""Records the calls that a host sends to Ray's head (the GCS), through a proxy that forwards them unchanged."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Any, Final, final

import grpc

POLL: Final = "GcsSubscriberPoll"
SUBSCRIBE: Final = "GcsSubscriberCommandBatch"
SYNC: Final = "StartSync"
UNLIMITED: Final = (("grpc.max_receive_message_length", -1), ("grpc.max_send_message_length", -1))
OWN_CONNECTION: Final = (("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0))
HEAD_LOG: Final = b"autoscaler"
"""The real host shares the head's directory, and so publishes this log of the head. A separate host would not."""
Metadata = tuple[tuple[str, str], ...]


def connect(address: str) -> grpc.aio.Channel:
    """A channel with a TCP connection of its own."""
    return grpc.aio.insecure_channel(address, (*UNLIMITED, *OWN_CONNECTION))


@dataclass(slots=True)
class Call:
    """One call, or one stream. `peer` identifies the caller's connection."""

    at: float
    peer: str
    path: str
    metadata: Metadata
    request: bytes = b""
    sent: int = 0
    """The messages that the caller has sent on a stream."""
    response_bytes: int = 0
    is_open: bool = True

    @property
    def method(self) -> str:
        """The method's name without its service."""
        return self.path.rpartition("/")[2]


@final
class Recorder(grpc.GenericRpcHandler):
    """The proxy in front of one host. `calls` are in the order of their arrival."""

    def __init__(self, gcs: str) -> None:
        self.calls: list[Call] = []
        self._gcs = connect(gcs)
        self._server = grpc.aio.server(handlers=[self], options=UNLIMITED)
        ip = gcs.rpartition(":")[0]
        self.address = f"{ip}:{self._server.add_insecure_port(f'{ip}:0')}"

    async def start(self) -> None:
        """Accept calls."""
        await self._server.start()

    def service(self, details: Any) -> Any:
        """gRPC's lookup of a handler."""

        def begin(context: Any) -> Call:
            metadata = tuple((key, value) for key, value in details.invocation_metadata if key != "user-agent")
            self.calls.append(Call(time.monotonic(), context.peer(), details.method, metadata))
            return self.calls[-1]

        async def unary(request: bytes, context: Any) -> bytes:
            return await self._forward(begin(context), request, context)

        async def stream(messages: AsyncIterator[bytes], context: Any) -> None:
            await self._relay(begin(context), messages, context)

        if details.method.endswith(SYNC):
            return grpc.stream_stream_rpc_method_handler(stream)
        return grpc.unary_unary_rpc_method_handler(unary)

    async def _forward(self, call: Call, request: bytes, context: Any) -> bytes:
        call.request = request
        if call.method == "GcsPublish" and HEAD_LOG in request:
            self.calls.remove(call)
        try:
            response: bytes = await self._gcs.unary_unary(call.path)(request, metadata=call.metadata)
        except grpc.aio.AioRpcError as error:
            await context.abort(error.code(), error.details())
        finally:
            call.is_open = False
        call.response_bytes = len(response)
        return response

    async def _relay(self, call: Call, messages: AsyncIterator[bytes], context: Any) -> None:
        async def counted() -> AsyncIterator[bytes]:
            async for message in messages:
                call.sent += 1
                yield message

        async for message in self._gcs.stream_stream(call.path)(counted(), metadata=call.metadata):
            call.response_bytes += len(message)
            await context.write(message)
