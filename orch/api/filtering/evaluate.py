"""Filter expressions over records: `Status == "running" and Meta.team contains "red"`.

A filter sees the whole record as Nomad's server holds it, by its JSON names, not the stub that a list shows. Keys
missing from a map compare as absent. An unknown field, or a path through a missing value, is an error that fails the
request.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from functools import cache, lru_cache
from typing import Any, Final, final

import msgspec

from orch.api.encoding.wire import FORMS
from orch.api.filtering.grammar import Both, Each, Expression, Match, Not, Selector, parse_filter
from orch.lang.quoting import quoted
from orch.lang.regexp import BadPattern, compile_pattern
from orch.model.document import Document
from orch.model.errors import BadRequest
from orch.model.node import DrainStrategy, Node, NodeReserved, NodeResources
from orch.spec.validate.syntax import check_regexp

TRUE: Final = frozenset({"1", "t", "T", "TRUE", "true", "True"})
FALSE: Final = frozenset({"0", "f", "F", "FALSE", "false", "False"})
_UNSIGNED: Final = re.compile(r"(?:.*Index|Version|JobVersion|Restarts)\Z")
"""Names of the unsigned integer fields; all other integers are signed."""
_UNSET: Final[Mapping[tuple[type, str], Any]] = {
    (Node, "NodeResources"): NodeResources(),
    (Node, "ReservedResources"): NodeReserved(),
}
"""Fields that are pointers in Nomad. Filters treat them as nil when they have these default values."""
_NULLS: Final[Mapping[str, Any]] = {"Payload": "", "QueuedAllocations": {}}
"""Strings and maps that are null when they are empty."""


class _Absent(Exception):
    """A selector ends with a key that is missing from a map."""


class _Moment:
    """A time value, which supports no operators of its own."""


@final
class Filter:
    """A compiled expression, reusable for any number of records."""

    __slots__ = ("_expression",)

    def __init__(self, text: str) -> None:
        """Raises: BadRequest with the error and its position."""
        self._expression = parse_filter(text)

    def matches(self, record: Any, extra: Mapping[str, Any] | None = None) -> bool:
        """Whether the record matches. `extra`: additional fields of the record.

        Raises: BadRequest when the expression is invalid for the record.
        """
        return _holds(self._expression, record, extra or {})


@lru_cache(maxsize=256)
def compile_filter(text: str) -> Filter:
    """Compile a filter expression, with caching. Raises: BadRequest."""
    return Filter(text)


def _holds(expression: Expression, record: Any, names: Mapping[str, Any]) -> bool:
    match expression:
        case Both(left, right, either):
            first = _holds(left, record, names)
            return first if first == either else _holds(right, record, names)
        case Not(inner):
            return not _holds(inner, record, names)
        case Each():
            return _holds_each(expression, record, names)
        case Match():
            return _match(expression, record, names)


def _holds_each(expression: Each, record: Any, names: Mapping[str, Any]) -> bool:
    try:
        value, _ = _find(expression.selector, record, names)
    except _Absent:
        value = ()
    if isinstance(value, Mapping):
        items = list(value.items())
    elif isinstance(value, tuple | list):
        items = list(enumerate(value))
    elif value is None:
        items = []
    else:
        raise BadRequest(f"{expression.selector.text} is not a list or a map, so it cannot be iterated")
    alone = 0 if isinstance(value, Mapping) else 1  # a single name binds the key of a map, or the item of a list
    for item in items:
        local = dict(zip(expression.names, item if len(expression.names) > 1 else (item[alone],), strict=False))
        if _holds(expression.inner, record, {**names, **local}) != expression.every:
            return not expression.every
    return expression.every


def _match(match: Match, record: Any, names: Mapping[str, Any]) -> bool:
    try:
        value, name = _find(match.selector, record, names)
    except _Absent:
        return match.negated == (match.operator not in ("empty", "nil"))
    return _OPERATORS[match.operator](match, value, name) != match.negated


# --- values ----------------------------------------------------------------------------------------------------------


def _find(selector: Selector, record: Any, names: Mapping[str, Any]) -> tuple[Any, str]:
    """The value at the end of a path, and the path's last name.

    Raises: _Absent when the path ends with a key that a map lacks; BadRequest for an invalid path.
    """
    value, path = record, selector.path
    shown = "/" + "/".join(path)
    for at, part in enumerate(path):
        if at == 0 and part in names:
            value = names[part]
            continue
        if isinstance(value, Mapping):
            if part in value:
                value = value[part]
                continue
            if at == len(path) - 1 and at > 0:
                raise _Absent
            raise _lost(f'{shown}: part {at}, "{part}", does not exist')
        if isinstance(value, tuple | list):
            value = _item(value, part, f"{shown} at part {at}")
        elif isinstance(value, msgspec.Struct | Document):
            fields = _fields(type(value))
            if part not in fields:
                raise _lost(f'{shown}: part {at}, "{part}", does not exist')
            value = _field(value, part, fields[part])
        else:
            raise _lost(f"{shown}: part {at} selects from a value without fields ({_kind(value, path[at - 1])})")
    return value, path[-1] if path else ""


def _lost(what: str) -> BadRequest:
    return BadRequest(f"cannot follow the selector {what}")


def _item(value: tuple[Any, ...] | list[Any], part: str, place: str) -> Any:
    if not part.isdecimal():
        raise _lost(f'{place}: a list takes an integer index, not "{part}"')
    if int(part) >= len(value):
        raise _lost(f"{place}: the list has {len(value)} elements, so no index {int(part)}")
    return value[int(part)]


@cache
def _fields(kind: type) -> Mapping[str, str]:
    """Attributes of a record by their JSON names."""
    if issubclass(kind, Document):
        return {str(field.alias): name for name, field in kind.model_fields.items()}
    assert issubclass(kind, msgspec.Struct), "a record is a struct or a document"
    named = {field.encode_name: field.name for field in msgspec.structs.fields(kind)}
    return {**named, "DrainSpec": ""} if kind is DrainStrategy else named


def _field(record: Any, name: str, attribute: str) -> Any:
    if not attribute:
        return record  # fields that Nomad keeps in a nested struct
    value = getattr(record, attribute)
    if (type(record), name) in FORMS:
        return _Moment()
    if value is None and name in _NULLS:
        return _NULLS[name]
    if isinstance(value, msgspec.Struct) and _UNSET.get((type(record), name)) == value:
        return None
    return value


def _kind(value: Any, name: str) -> str:
    """Go's name for the type of a value."""
    match value:
        case None:
            return "invalid"
        case bool():
            return "bool"
        case int():
            return "uint64" if _UNSIGNED.match(name) else "int"
        case float():
            return "float64"
        case str():
            return "string"
        case Mapping():
            return "map"
        case tuple() | list():
            return "slice"
        case _:
            return "struct"


# --- operators -------------------------------------------------------------------------------------------------------


def _equal(match: Match, value: Any, name: str) -> bool:
    kind = _kind(value, name)
    if kind not in _READ:
        raise BadRequest("== and != compare only strings, numbers and booleans")
    return bool(_wanted(match.value, kind) == value)


def _wanted(text: str, kind: str) -> Any:
    """Convert a literal to the type of the field that it is compared with."""
    try:
        return _READ[kind](text)
    except ValueError:
        raise BadRequest(f"the value {quoted(text)} cannot be compared with a field of type {kind}") from None


def _truth(text: str) -> bool:
    if text not in TRUE | FALSE:
        raise ValueError(text)
    return text in TRUE


def _whole(text: str) -> int:
    return int(text, 0)


def _natural(text: str) -> int:
    if text[:1] in ("-", "+"):
        raise ValueError(text)
    return int(text, 0)


_READ: Final[Mapping[str, Callable[[str], Any]]] = {
    "string": str,
    "bool": _truth,
    "int": _whole,
    "uint64": _natural,
    "float64": float,
}


def _in(match: Match, value: Any, name: str) -> bool:
    if isinstance(value, str):
        return match.value in value
    if isinstance(value, Mapping):
        return match.value in value
    if isinstance(value, tuple | list):
        for item in value:
            kind = _kind(item, name)
            if kind not in _READ:
                raise BadRequest('"in" searches only lists of strings, numbers and booleans')
            if _wanted(match.value, kind) == item:
                return True
        return False
    kind = _kind(value, name)
    raise BadRequest(f'"in" and "contains" need a string, list or map, but "{match.selector.text}" is a {kind}')


def _matches(match: Match, value: Any, name: str) -> bool:
    if not isinstance(value, str):
        raise BadRequest(f'"matches" needs a string, not a {_kind(value, name)}')
    try:
        return compile_pattern(match.value).search(value)
    except BadPattern as error:
        reason = check_regexp(match.value) or f"{error}"
        raise BadRequest(f"{quoted(match.value)} is not a regular expression: {reason}") from None


def _empty(match: Match, value: Any, name: str) -> bool:
    if not isinstance(value, str | Mapping | tuple | list):
        kind = _kind(value, name)
        raise BadRequest(f'"is empty" needs a string, list or map, but "{match.selector.text}" is a {kind}')
    return len(value) == 0


def _nil(match: Match, value: Any, name: str) -> bool:
    if isinstance(value, str | int | float):
        kind = _kind(value, name)
        raise BadRequest(f'"is nil" does not apply to "{match.selector.text}", which is a {kind}')
    return value is None or (isinstance(value, Mapping | tuple | list) and not value)


_OPERATORS: Final = {"equal": _equal, "in": _in, "matches": _matches, "empty": _empty, "nil": _nil}
