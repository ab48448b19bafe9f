"""Decodes request bodies into records as Go does: keys ignore case, unknown keys are ignored, and types are strict.

A body is a `Record` named after Nomad's request. Besides plain types, its fields may be `Duration` (nanoseconds, or a
string such as `5s`), `Unsigned`, `Blob` (base64), and `Any` for documents that are decoded elsewhere.
"""

from __future__ import annotations

import types
import typing
from base64 import b64decode
from collections.abc import Callable, Mapping
from functools import cache
from typing import Annotated, Any, Final, NamedTuple, TypeAlias, cast

import msgspec

from orch.core.operations.type_errors import base64_problem, wrong_type
from orch.model.errors import BadRequest
from orch.model.record import Record
from orch.model.spec.files.durations import parse_duration

Duration: TypeAlias = Annotated[int, "time.Duration"]
Unsigned: TypeAlias = Annotated[int, "uint64"]
Blob: TypeAlias = bytes

Reader: TypeAlias = Callable[[Any, str], Any]
"""Converts JSON to a value. The string is the field's path, for errors."""


class _Field(NamedTuple):
    attribute: str
    name: str
    read: Reader


def read_body[R: Record](value: Any, kind: type[R]) -> R:
    """Convert a decoded body to a record; omitted fields get the record's defaults.

    Raises: BadRequest that names the invalid field.
    """
    if not isinstance(value, Mapping):
        raise BadRequest(wrong_type(value, "the body", "an object"))
    return cast(R, _read_record(kind, value, ""))


def _read_record(kind: type[Record], value: Mapping[str, Any], path: str) -> Record:
    fields = _fields(kind)
    found: dict[str, Any] = {}
    for key, item in value.items():
        field = fields.get(key.lower())
        if field is not None and item is not None:
            found[field.attribute] = field.read(item, f"{path}.{field.name}" if path else field.name)
    return kind(**found)


@cache
def _fields(kind: type[Record]) -> Mapping[str, _Field]:
    hints = typing.get_type_hints(kind, include_extras=True)
    return {
        field.encode_name.lower(): _Field(field.name, field.encode_name, _reader(hints[field.name]))
        for field in msgspec.structs.fields(kind)
    }


def _reader(kind: Any) -> Reader:
    """The decoder for an annotated type."""
    if kind in _PLAIN:
        return _PLAIN[kind]
    origin, inner = typing.get_origin(kind), typing.get_args(kind)
    if origin in (types.UnionType, typing.Union):
        return _reader(next(one for one in inner if one is not types.NoneType))
    if origin is tuple:
        return _list(_reader(inner[0]))
    if origin is Mapping:
        return _map(_reader(inner[1]))
    assert isinstance(kind, type) and issubclass(kind, Record), f"bodies cannot hold {kind}"
    return _object(kind)


def _list(read: Reader) -> Reader:
    def items(value: Any, place: str) -> Any:
        if not isinstance(value, list):
            raise _wrong(value, place, "a list")
        return tuple(read(item, place) for item in value)

    return items


def _map(read: Reader) -> Reader:
    def items(value: Any, place: str) -> Any:
        if not isinstance(value, dict):
            raise _wrong(value, place, "an object")
        return {key: read(item, place) for key, item in value.items() if item is not None}

    return items


def _object(kind: type[Record]) -> Reader:
    def record(value: Any, place: str) -> Any:
        if not isinstance(value, dict):
            raise _wrong(value, place, "an object")
        return _read_record(kind, value, place)

    return record


def _text(value: Any, place: str) -> str:
    if not isinstance(value, str):
        raise _wrong(value, place, "a string")
    return value


def _flag(value: Any, place: str) -> bool:
    if not isinstance(value, bool):
        raise _wrong(value, place, "true or false")
    return value


def _whole(least: int, most: int) -> Reader:
    def number(value: Any, place: str) -> int:
        if isinstance(value, bool) or not isinstance(value, int):
            raise _wrong(value, place, "an integer")
        if not least <= value <= most:
            raise _wrong(value, place, f"an integer from {least} to {most}")
        return value

    return number


def _duration(value: Any, place: str) -> int:
    if isinstance(value, str):
        try:
            return parse_duration(value) if value else 0
        except ValueError as error:
            raise BadRequest(f"{place}: {error}") from None
    return cast(int, _whole(-(2**63), 2**63 - 1)(value, place))


def _decimal(value: Any, place: str) -> float:
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise _wrong(value, place, "a number")
    return float(value)


def _blob(value: Any, place: str) -> bytes:
    text = _text(value, place)
    if problem := base64_problem(text):
        raise BadRequest(f"{place}: {problem}")
    return b64decode(text)


_PLAIN: Final[Mapping[Any, Reader]] = {
    str: _text,
    bool: _flag,
    int: _whole(-(2**63), 2**63 - 1),
    float: _decimal,
    Unsigned: _whole(0, 2**64 - 1),
    Duration: _duration,
    Blob: _blob,
    Any: lambda value, place: value,
}


def _wrong(value: Any, place: str, wanted: str) -> BadRequest:
    return BadRequest(wrong_type(value, place, wanted))
