"""Responses that have what the operation stored."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple, NotRequired, TypeVar, get_args

from orch.core.operations.base import Operation
from orch.core.state.rows.stamps import stamped
from orch.model.command_base import IdempotencyRecord
from orch.model.encoding.codec import pack, unpack
from orch.model.record import Record
from orch.model.responses.write_responses import WriteResponse
from orch.model.tenants.security import ACLAuthMethod, ACLBindingRule, ACLRole, ACLToken, OneTimeToken, RootKey

T = TypeVar("T", bound=Record)

_KEYS: Final[Mapping[type, str]] = {
    ACLToken: "Token", OneTimeToken: "OneTimeToken", ACLRole: "Role", ACLAuthMethod: "Method", ACLBindingRule: "Rule",
    RootKey: "Key",
}  # fmt: skip
"""The key under which an idempotency record has a packed record of each type."""


class Stored[T: Record](NamedTuple):
    """A record, and the index of its write."""

    write_index: int
    record: T


def stored[T: Record](record: T, existing: T | None = None) -> Callable[[int], Stored[T]]:
    """A response that has the record as it is after replacing `existing`."""
    return lambda index: Stored(index, stamped(record, existing, index))


class RecordOperation(Operation[Stored[T]]):
    """An operation that responds with a record of type `T`."""

    @classmethod
    def pack_response(cls, response: Stored[T]) -> bytes:
        return pack({"Index": response.write_index, _KEYS[type(response.record)]: pack(response.record)})

    @classmethod
    def unpack_response(cls, data: bytes) -> Stored[T]:
        (kind,) = get_args(vars(cls)["__orig_bases__"][0])
        response: Any = unpack(data, Any)
        return Stored(response["Index"], unpack(response[_KEYS[kind]], kind))


class ResultResponse(WriteResponse):
    """The index of a write, and the packed result that was taken while it was applied (`core/state/results.py`)."""

    Result: NotRequired[bytes]


def recorded_response(record: IdempotencyRecord) -> bytes:
    """The packed response to an applied write. If the write has a result, that is a `ResultResponse`."""
    if not record.result:
        return record.answer
    return pack({**unpack(record.answer, WriteResponse), "Result": record.result})
