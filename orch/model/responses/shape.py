"""Shapes a response to its type: every required field is present, and fields that the type lacks are kept."""

from __future__ import annotations

import types
import typing
from collections.abc import Callable
from functools import cache
from typing import TYPE_CHECKING, Annotated, Any, Final, NamedTuple, Optional, TypeAlias, TypeVar, cast

T = TypeVar("T")

if TYPE_CHECKING:
    Sent: TypeAlias = Annotated[T, "sent"]
    """A field that is set in every stored object, although the API allows null, as in a job that was only parsed."""
else:
    Sent = Optional[T]  # noqa: UP045  (`T | None` takes no argument)

_EMPTY: Final[dict[Any, Any]] = {str: "", int: 0, float: 0, bool: False}


class _Field(NamedTuple):
    name: str
    empty: Callable[[], Any]
    shape: Callable[[Any], Any] | None


class _Blocks:
    """Stands for the types that annotations name as `blocks.X`: they stay as they are, and so need no import."""

    def __getattr__(self, name: str) -> type:
        return dict


def shaped[T](kind: type[T], data: Any) -> T:
    """Response data as a value of a type of `objects`, or a list or map of such; null stays null.

    An object whose type has `total=False` stays as it is. Without the fields of a newer server, an object that is read
    and written back would lose them.
    """
    shape = _shape_of(cast(Any, kind))
    return cast(T, data if data is None or shape is None else shape(data))


@cache
def _shape_of(kind: Any) -> Callable[[Any], Any] | None:
    """The converter for a type; None if its values need no conversion."""
    origin, inner = typing.get_origin(kind), typing.get_args(kind)
    if typing.is_typeddict(kind):
        return (lambda value: _object(kind, value)) if kind.__total__ else None
    if origin in (types.UnionType, typing.Union):
        return _shape_of(inner[0])
    shape = _shape_of(inner[-1]) if origin in (list, dict) else None
    if shape is None:
        return None
    if origin is list:
        return lambda value: [shape(one) for one in value]
    return lambda value: {key: shape(one) for key, one in value.items()}


def _object(kind: Any, value: Any) -> Any:
    if not isinstance(value, dict):
        return value
    result = {}
    for name, empty, shape in _fields(kind):
        found = value.get(name)
        if found is not None:
            result[name] = found if shape is None else shape(found)
        elif name not in kind.__optional_keys__:
            result[name] = empty()
    return result | {name: found for name, found in value.items() if name not in result}


@cache
def _fields(kind: Any) -> tuple[_Field, ...]:
    hints = typing.get_type_hints(kind, localns={"blocks": _Blocks()})
    return tuple(_Field(name, _empty_of(hint), _shape_of(hint)) for name, hint in hints.items())


def _empty_of(hint: Any) -> Callable[[], Any]:
    """The value for an absent field; an object that is never null gets all its fields."""
    if typing.is_typeddict(hint):
        return lambda: _object(hint, {})
    return lambda: _EMPTY.get(hint)
