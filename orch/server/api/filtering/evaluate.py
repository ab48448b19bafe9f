"""Filter expressions over records: `Status == "running" and Meta.team contains "red"`.

A filter sees the whole record as Nomad's server holds it, by its JSON names, not the stub that a list shows. Keys
missing from a map compare as absent. An unknown field, or a path through a missing value, is an error that fails the
request.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cache, lru_cache
from typing import Any, Final, final

import msgspec

from orch.model.allocs.packed_metric import PackedMetric
from orch.model.document import Document
from orch.model.errors import BadRequest
from orch.model.lang.quoting import quoted
from orch.model.lang.regexp import BadPattern, Pattern, compile_pattern
from orch.model.lang.regexp_cost import PatternCost, cost_of
from orch.model.nodes.node import DrainStrategy, Node, NodeReserved, NodeResources
from orch.server.api.encoding.wire import FORMS
from orch.server.api.filtering.grammar import Both, Each, Expression, Match, Not, Selector, parse_filter

MAX_STEPS: Final = 25_000
"""The work budget for one record. A step is an operator, a part of a selector, or an item that `in` compares."""
CHARACTERS_PER_STEP: Final = 128
TRUE: Final = frozenset({"1", "t", "T", "TRUE", "true", "True"})
FALSE: Final = frozenset({"0", "f", "F", "FALSE", "false", "False"})
_UNSIGNED: Final = frozenset({"Version", "JobVersion", "Restarts"})
"""The unsigned integer fields, besides those whose name ends with `Index`; all other integers are signed."""
_UNSET: Final[Mapping[tuple[type, str], Any]] = {
    (Node, "NodeResources"): NodeResources(),
    (Node, "ReservedResources"): NodeReserved(),
}
"""Fields that are pointers in Nomad. Filters treat them as nil when they have these default values."""
_NULLS: Final[Mapping[str, object]] = {"Payload": "", "QueuedAllocations": {}}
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

    def matches(self, record: Any, extra: Mapping[str, object] | None = None) -> bool:
        """Whether the record matches. `extra`: additional fields of the record.

        Raises: BadRequest when the expression is invalid for the record, or takes more than `MAX_STEPS`.
        """
        return self.evaluate(record, extra)[0]

    def evaluate(self, record: Any, extra: Mapping[str, object] | None = None) -> tuple[bool, int]:
        """Like `matches`, and also the number of steps taken."""
        run = _Evaluation(record)
        return run.holds(self._expression, extra or {}), run.steps


@lru_cache(maxsize=256)
def compile_filter(text: str) -> Filter:
    """Compile a filter expression, with caching. Raises: BadRequest."""
    return Filter(text)


@final
class _Evaluation:
    """The evaluation of a filter for one record, which counts its steps."""

    __slots__ = ("_patterns", "_record", "steps")

    def __init__(self, record: Any) -> None:
        self._record = record
        self._patterns: dict[str, tuple[Pattern, PatternCost]] = {}
        self.steps = 0

    def _spend(self, steps: int) -> None:
        self.steps += steps
        if self.steps > MAX_STEPS:
            raise BadRequest(
                f"the expression takes more than {MAX_STEPS} steps for one object, which is the limit: nest fewer "
                '"any" and "all", or use simpler regular expressions'
            )

    def holds(self, expression: Expression, names: Mapping[str, object]) -> bool:
        self._spend(1)
        if isinstance(expression, Match):
            return self._match(expression, names)
        if isinstance(expression, Both):
            for term in expression.terms:
                if self.holds(term, names) == expression.either:
                    return expression.either
            return not expression.either
        if isinstance(expression, Not):
            return not self.holds(expression.inner, names)
        return self._each(expression, names)

    def _each(self, expression: Each, names: Mapping[str, object]) -> bool:
        self._spend(len(expression.selector.path) + len(names) // 16)
        try:
            value, _ = _find(expression.selector, self._record, names)
        except _Absent:
            value = ()
        if not isinstance(value, Mapping | tuple | list | None):
            raise BadRequest(f"{expression.selector.text} is not a list or a map, so it cannot be iterated")
        alone = 0 if isinstance(value, Mapping) else 1  # a single name binds the key of a map, or the item of a list
        local, (first, *second) = dict(names), expression.names
        for item in value.items() if isinstance(value, Mapping) else enumerate(value or ()):
            local[first] = item[0 if second else alone]
            if second:
                local[second[0]] = item[1]
            if self.holds(expression.inner, local) != expression.every:
                return not expression.every
        return expression.every

    def _match(self, match: Match, names: Mapping[str, object]) -> bool:
        self._spend(len(match.selector.path))
        try:
            value, name = _find(match.selector, self._record, names)
        except _Absent:
            return match.negated == (match.operator not in ("empty", "nil"))
        if match.operator == "matches":
            return self._matches(match.value, value, name) != match.negated
        if match.operator == "equal" and type(value) is str and len(match.value) < CHARACTERS_PER_STEP:
            return (value == match.value) != match.negated
        weight = 1 + len(match.value) // CHARACTERS_PER_STEP
        if match.operator == "in" and isinstance(value, str | tuple | list):
            weight *= 1 + len(value) // (CHARACTERS_PER_STEP if isinstance(value, str) else 1)
        self._spend(weight - 1)
        return _OPERATORS[match.operator](match, value, name) != match.negated

    def _matches(self, text: str, value: Any, name: str) -> bool:
        if not isinstance(value, str):
            raise BadRequest(f'"matches" needs a string, not a {_kind(value, name)}')
        try:
            if text not in self._patterns:
                cost = cost_of(text)
                self._spend(len(text) + cost.compile_steps)  # also when it is cached, so that a retry changes nothing
                self._patterns[text] = compile_pattern(text), cost
            pattern, cost = self._patterns[text]
            self._spend(cost.search_steps(len(value)))
            return pattern.search(value)
        except BadPattern as error:
            raise BadRequest(f"{quoted(text)} is not a regular expression: {error}") from None


# --- values ----------------------------------------------------------------------------------------------------------


def _find(selector: Selector, record: Any, names: Mapping[str, object]) -> tuple[Any, str]:
    """The value at the end of a path, and the path's last name.

    Raises: _Absent when the path ends with a key that a map lacks; BadRequest for an invalid path.
    """
    value, path = record, selector.path
    for at, part in enumerate(path):
        if at == 0 and part in names:
            value = names[part]
        elif fields := _fields(value.__class__):
            if part not in fields:
                raise _lost(f'{_shown(path)}: part {at}, "{part}", does not exist')
            value = _field(value, part, fields[part])
        elif isinstance(value, Mapping):
            if part not in value and at == len(path) - 1 and at > 0:
                raise _Absent
            if part not in value:
                raise _lost(f'{_shown(path)}: part {at}, "{part}", does not exist')
            value = value[part]
        elif isinstance(value, tuple | list):
            value = _item(value, path, at)
        else:
            raise _lost(f"{_shown(path)}: part {at} selects from a value without fields ({_kind(value, path[at - 1])})")
    return value, path[-1] if path else ""


def _lost(what: str) -> BadRequest:
    return BadRequest(f"cannot follow the selector {what}")


def _shown(path: tuple[str, ...]) -> str:
    return "/" + "/".join(path)


def _item(value: tuple[Any, ...] | list[Any], path: tuple[str, ...], at: int) -> Any:
    part = path[at]
    if not part.isdecimal() or len(part) > 20:
        raise _lost(f'{_shown(path)} at part {at}: a list takes an integer index, not "{part}"')
    if int(part) >= len(value):
        raise _lost(f"{_shown(path)} at part {at}: the list has {len(value)} elements, so no index {int(part)}")
    return value[int(part)]


@cache
def _fields(kind: type) -> Mapping[str, str]:
    """Attributes of a record by their JSON names; empty for any other type."""
    if issubclass(kind, Document):
        return {str(field.alias): name for name, field in kind.model_fields.items()}
    if not issubclass(kind, msgspec.Struct):
        return {}
    named = {field.encode_name: field.name for field in msgspec.structs.fields(kind)}
    return {**named, "DrainSpec": ""} if kind is DrainStrategy else named


def _field(record: Any, name: str, attribute: str) -> Any:
    if not attribute:
        return record  # fields that Nomad keeps in a nested struct
    value = getattr(record, attribute)
    if type(value) is PackedMetric:
        return value.unpacked()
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
            return "uint64" if name in _UNSIGNED or name.endswith("Index") else "int"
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


_OPERATORS: Final = {"equal": _equal, "in": _in, "empty": _empty, "nil": _nil}
