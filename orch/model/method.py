"""The declaration of an actor message: its name on the wire, and the types of its request and its response.

Callers and handlers both refer to the declaration, so mypy checks both. `common/protocols/` has the declarations.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from dataclasses import dataclass, replace
from functools import cache, cached_property
from types import ModuleType
from typing import TYPE_CHECKING, Any, Final, NamedTuple, NewType, TypeVar

from msgspec import msgpack

from orch.model.work import WorkClass

if TYPE_CHECKING:
    from typing_extensions import TypeForm

Q = TypeVar("Q")
R = TypeVar("R")

Packed = NewType("Packed", bytes)
"""A response that is encoded already, and travels unchanged."""


@cache
def _codec() -> ModuleType:
    """Loaded for the first message with a document, so that the broker and the client need no job model."""
    from orch.model.encoding import codec

    return codec


_encode: Final = msgpack.Encoder(enc_hook=lambda value: _codec().encode_hook(value)).encode


def _decoder(kind: object) -> Callable[[bytes], Any]:
    return msgpack.Decoder(kind, dec_hook=lambda wanted, value: _codec().decode_hook(wanted, value)).decode


@dataclass(frozen=True)
class Method[Q, R]:
    """Requests and responses travel as MessagePack. The request type None stands for an empty payload."""

    name: str
    request: TypeForm[Q]
    response: TypeForm[R]
    for_leader: bool = False
    """A follower forwards the message to the leader."""
    is_secret: bool = False
    """The response is encrypted, and the message has no unencrypted form."""
    omits_none: bool = False
    """The response None travels as an empty payload, instead of MessagePack's nil."""
    is_bulk: bool = False
    """The message has much content, which must not cross a server's event loop (`common/rpc/bulk.py`)."""
    work: WorkClass = WorkClass.CLUSTER
    """Decides the message's place in queues, and how long it may wait for the leader."""

    @cached_property
    def as_bulk(self) -> Method[Q, R]:
        """The same message, for a caller that sends or expects much content."""
        return replace(self, is_bulk=True)

    def bind(self, handler: Callable[[Q], R | Coroutine[Any, Any, R]]) -> Binding:
        """Pair the message with the function or coroutine function that serves the message."""
        return Binding(self, handler)

    def narrowed[N](self, response: TypeForm[N]) -> Method[Q, N]:
        """The same message, for a caller whose request selects one of several response types."""
        return Method(
            self.name, self.request, response, self.for_leader, self.is_secret, self.omits_none, self.is_bulk, self.work
        )

    def encode_request(self, request: Q) -> bytes:
        return b"" if self.request is None else _encode(request)

    def decode_request(self, payload: bytes) -> Q:
        request: Q = self._request_decoder(payload)
        return request

    def encode_response(self, response: R) -> bytes:
        if response is None and self.omits_none:
            return b""
        if self.response is Packed and isinstance(response, bytes):
            return response
        return _encode(response)

    def decode_response(self, payload: bytes) -> R:
        response: R = self._response_decoder(payload)
        return response

    @cached_property
    def _request_decoder(self) -> Callable[[bytes], Any]:
        if self.request is None:
            return lambda _: None
        return _decoder(self.request)

    @cached_property
    def _response_decoder(self) -> Callable[[bytes], Any]:
        if self.response is Packed:
            return Packed
        decode = _decoder(self.response)
        if self.omits_none:
            return lambda payload: decode(payload) if payload else None
        return decode


class Binding(NamedTuple):
    """A message with its handler. `Method.bind` has checked that their types agree."""

    method: Method[Any, Any]
    handler: Callable[[Any], Any]
