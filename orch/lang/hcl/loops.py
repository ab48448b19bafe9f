"""`for` expressions and splats: one expression evaluated for every element of a collection."""

from __future__ import annotations

from typing import Any, Final, NamedTuple, Protocol

from orch.lang.hcl import tree as n
from orch.lang.hcl.convert import ConversionError, convert
from orch.lang.hcl.diagnostics import Diagnostics
from orch.lang.hcl.scope import Scope
from orch.lang.hcl.types import (
    BOOL,
    EMPTY_TUPLE,
    NUMBER,
    STRING,
    UNKNOWN,
    Kind,
    Type,
    Value,
    list_value,
    object_value,
    string,
    tuple_value,
    unknown_of,
)
from orch.lang.quoting import quoted

ELEMENT: Final = "*"
"""The variable that holds a splat's current element. It is not a valid name in a file."""
ROUND_EFFORT: Final = 16


class Evaluator(Protocol):
    """The callback that evaluates inner expressions."""

    def __call__(self, expression: Any, scope: Scope, *, into: Diagnostics) -> Value: ...


def iterate(value: Value) -> list[tuple[Value, Value]] | None:
    """The elements with their keys; a set's elements are their own keys. None if the value is not iterable."""
    if isinstance(value.raw, dict):
        return [(string(name), one) for name, one in value.raw.items()]
    if not isinstance(value.raw, tuple):
        return None
    if value.type.kind is Kind.SET:
        return [(one, one) for one in value.raw]
    return [(Value(NUMBER, position), one) for position, one in enumerate(value.raw)]


def evaluate_splat(node: n.Splat, scope: Scope, value_of: Evaluator, *, into: Diagnostics) -> Value:
    separate = into.aside()
    source = value_of(node.subject, scope, into=separate)
    into.add(*separate.freeze())
    if separate.has_errors:
        return UNKNOWN
    kind = source.type.kind
    is_sequence = kind in (Kind.TUPLE, Kind.LIST, Kind.SET)
    if source.is_null:
        if not is_sequence:
            return EMPTY_TUPLE
        detail = "The value before * is null. Use a list, which may be empty."
        into.error("Null before *", detail, node.subject.range, node.subject.range.to(node.marker))
        return UNKNOWN
    if not source.is_wholly_known:
        return UNKNOWN
    items = source.raw if is_sequence else (source,)
    if not into.spend(ROUND_EFFORT * len(items), node.range):
        return UNKNOWN
    results = [value_of(node.each, scope.with_names({ELEMENT: one}), into=into) for one in items]
    if kind is Kind.TUPLE or not is_sequence:
        result = tuple_value(results)
        return result if result.is_wholly_known else unknown_of(result.type)
    if results:
        return list_value(results[0].type, results)
    sample = value_of(node.each, scope.with_names({ELEMENT: unknown_of(source.type.of)}), into=into)
    return list_value(sample.type, ())


def evaluate_for(node: n.For, scope: Scope, value_of: Evaluator, *, into: Diagnostics) -> Value:
    collection = value_of(node.collection, scope, into=into)
    pairs = _pairs(node, collection, into=into)
    if pairs is None or not _condition_makes_sense(node, scope, value_of, into=into):
        return UNKNOWN
    values: dict[str, list[Value]] = {}
    items: list[Value] = []
    known = True
    for key, value in pairs:
        if not into.spend(ROUND_EFFORT, node.range):
            return UNKNOWN
        inner = scope.with_names(
            {node.key_name: key, node.value_name: value} if node.key_name else {node.value_name: value}
        )
        wanted = node.condition is None or _ask(
            _CONDITION, node.condition, node, inner, value_of, first=known, into=into
        )
        if wanted is None:
            known = False
        if not wanted:
            continue
        if node.key is None:
            items.append(value_of(node.value, inner, into=into))
            continue
        name = _ask(_KEY, node.key, node, inner, value_of, first=known, into=into)
        if name is None:
            known = False
            continue
        result = value_of(node.value, inner, into=into)
        if name in values and not node.is_grouped:
            _report_duplicate(node, name, into=into)
        else:
            values.setdefault(name, []).append(result)
    if not known:
        return UNKNOWN
    if node.key is None:
        return tuple_value(items)
    if node.is_grouped:
        return object_value({name: tuple_value(held) for name, held in values.items()})
    return object_value({name: held[0] for name, held in values.items()})


def _pairs(node: n.For, collection: Value, *, into: Diagnostics) -> list[tuple[Value, Value]] | None:
    """The keys and elements that the loop iterates over."""
    where = node.collection.range
    if collection.is_null:
        detail = 'The value after "in" is null. Use a list or map, which may be empty.'
        into.error("Loop over null", detail, where, node.range)
    elif collection.type.is_primitive:
        name = collection.type.name()
        detail = f'The value after "in" must be a list, set or map, not {name}.'
        into.error("Loop over a single value", detail, where, node.range)
    return iterate(collection)


def _condition_makes_sense(node: n.For, scope: Scope, value_of: Evaluator, *, into: Diagnostics) -> bool:
    """Evaluate the condition once with an unknown element: an error then would occur for every element."""
    if node.condition is None:
        return True
    names = {name: UNKNOWN for name in (node.key_name, node.value_name) if name}
    separate = into.aside()
    value = value_of(node.condition, scope.with_names(names), into=separate)
    into.add(*separate.freeze())
    where = node.condition.range
    if value.is_null:
        into.error(
            "Condition without a value", 'The condition after "if" is null. Make it true or false.', where, node.range
        )
        return False
    try:
        convert(value, BOOL)
    except ConversionError as error:
        detail = f'The condition after "if" is wrong: {error}.'
        into.error("Wrong loop condition", detail, where, node.range)
        return False
    return not separate.has_errors


class _LoopExpression(NamedTuple):
    """An expression that is evaluated for every element, and the errors to report when its result is invalid."""

    type: Type
    summary: str
    is_null: str
    is_invalid: str


_CONDITION: Final = _LoopExpression(
    BOOL,
    "Wrong loop condition",
    'The condition after "if" is null. Make it true or false.',
    'The condition after "if" is wrong',
)
_KEY: Final = _LoopExpression(
    STRING,
    "Wrong key",
    'The key before "=>" is null. Use a string.',
    'The key before "=>" is wrong',
)


def _ask(
    kind: _LoopExpression,
    expression: n.Expression,
    loop: n.For,
    inner: Scope,
    value_of: Evaluator,
    *,
    first: bool,
    into: Diagnostics,
) -> Any:
    """The result for one element, or None on failure. Only the `first` failure is reported."""
    value = value_of(expression, inner, into=into)
    reason = kind.is_null if value.is_null else ""
    try:
        if value.is_known and not value.is_null:
            return convert(value, kind.type).raw
    except ConversionError as error:
        reason = f"{kind.is_invalid}: {error}."
    if reason and first:
        into.error(kind.summary, reason, expression.range, loop.range)
    return None


def _report_duplicate(node: n.For, name: str, *, into: Diagnostics) -> None:
    assert node.key is not None, "only objects have keys"
    detail = (
        f'This loop gives the key {quoted(name)} twice. Make the keys unique, or put "..." after the value to '
        "collect a list for each key."
    )
    into.error("Repeated key", detail, node.key.range, node.range)
