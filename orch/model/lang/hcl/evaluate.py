"""Evaluates expressions to values.

Each node class has one function. An error is reported once, where it occurs, and the value there is `UNKNOWN`. Anything
computed from an unknown value is unknown too, without a further error.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from typing import Final

from orch.model.lang.hcl import tree as n
from orch.model.lang.hcl.calls import Function, Parameter, count_fits, guarded, run_function
from orch.model.lang.hcl.conditionals import choose_type
from orch.model.lang.hcl.convert import ConversionError, convert
from orch.model.lang.hcl.diagnostics import Diagnostic, Diagnostics, Range
from orch.model.lang.hcl.limits import MAX_NESTING, TooDeep
from orch.model.lang.hcl.loops import ELEMENT, evaluate_for, evaluate_splat
from orch.model.lang.hcl.operators import OperationError, apply, apply_unary, operand_type
from orch.model.lang.hcl.parse import parse_template
from orch.model.lang.hcl.scope import Scope
from orch.model.lang.hcl.source import Source
from orch.model.lang.hcl.start_ranges import start_range
from orch.model.lang.hcl.suggest import did_you_mean
from orch.model.lang.hcl.traverse import get_index, take_steps
from orch.model.lang.hcl.type_expressions import read_type
from orch.model.lang.hcl.types import (
    BOOL,
    DYNAMIC,
    NUMBER,
    STRING,
    TEXT_UNIT,
    UNKNOWN,
    Kind,
    Value,
    object_value,
    string,
    tuple_value,
    unknown_of,
)
from orch.model.lang.quoting import quoted

_SPACES_AND_BRACES: Final = re.compile("[ }]*")
SMALL: Final = 100
"""Values of up to this many items are not charged to the budget."""


def evaluate(expression: n.Expression, scope: Scope, *, into: Diagnostics) -> Value:
    """The value of an expression. Errors go into the diagnostics, and the value is then `UNKNOWN`."""
    try:
        return _value(expression, scope, into=into)
    except RecursionError, TooDeep:
        detail = f"This value is nested too deeply; {MAX_NESTING} levels are allowed."
        into.error("Nested too deeply", detail, expression.range)
        return UNKNOWN


def _value(expression: n.Expression, scope: Scope, *, into: Diagnostics) -> Value:
    if (observe := scope.host.observe) is None:
        return _EVALUATORS[type(expression)](expression, scope, into=into)
    observe(expression, None)
    value = _EVALUATORS[type(expression)](expression, scope, into=into)
    observe(expression, value)
    return value


# -- literals and references


def _literal(node: n.Literal, scope: Scope, *, into: Diagnostics) -> Value:
    return node.value


def _unparsable(node: n.Unparsable, scope: Scope, *, into: Diagnostics) -> Value:
    return UNKNOWN


def _reference(node: n.Reference, scope: Scope, *, into: Diagnostics) -> Value:
    found = scope.find(node.root.name)
    if found is not None:
        return take_steps(found, node.steps, into=into) if node.steps else found
    if scope.keeps_unknown:
        if not node.steps:
            _doubt_word(node, into=into)
        return string(runtime_text(node.range))
    if not scope.has_names:
        into.error(
            "Variable in a constant", "This value cannot depend on variables. Write a constant.", node.root.range
        )
    else:
        detail = f"The name {quoted(node.root.name)} is not defined.{scope.suggest(node.root.name)}"
        into.error("Undefined name", detail, node.root.range)
    return UNKNOWN


def _doubt_word(node: n.Reference, *, into: Diagnostics) -> None:
    """A bare word, as in `driver = docker`, nearly always lacks quotes: one-word node variables are all `NOMAD_...`."""
    name = node.root.name
    if _opening(node.range) is None and not name.startswith("NOMAD_"):
        detail = f'Without quotes, this is a name that the node fills in: "${{{name}}}". For the text write "{name}".'
        into.warning("Word without quotes", detail, node.range)


def _opening(where: Range) -> int | None:
    """The offset of the `${` that precedes a reference; None if the reference is not inside a string."""
    text, opening = where.source.text, where.first
    while opening > 1 and text[opening - 1] == " ":
        opening -= 1
    return opening - 2 if opening > 1 and text[opening - 2 : opening] == "${" else None


def runtime_text(where: Range) -> str:
    """A reference for the node to interpolate, as `${...}`, keeping the spaces inside the braces."""
    text, first, last, opening = where.source.text, where.first, where.last, _opening(where)
    if opening is None:
        return "${" + text[first:last] + "}"
    tail = _SPACES_AND_BRACES.match(text, last + 1)  # the character at `last` is taken to be the brace
    end = tail.end() if tail else last
    padding = "".join(text[last:at] for at in range(last + 1, end) if text[at] == "}")
    return text[opening:last] + padding + ("}" if end < len(text) else "")


def _traverse(node: n.Traverse, scope: Scope, *, into: Diagnostics) -> Value:
    return take_steps(_value(node.subject, scope, into=into), node.steps, into=into)


def _index(node: n.Index, scope: Scope, *, into: Diagnostics) -> Value:
    subject = _value(node.subject, scope, into=into)
    key = _value(node.key, scope, into=into)
    return get_index(subject, key, node.brackets, into=into)


# -- operators


def _binary(node: n.Binary, scope: Scope, *, into: Diagnostics) -> Value:
    """Long chains are left-associative, so they are evaluated in a loop instead of recursively."""
    chain = [node]
    while isinstance(inner := chain[-1].left, n.Binary):
        chain.append(inner)
    separate = into.aside()
    left = _value(chain[-1].left, scope, into=separate)
    for link in reversed(chain):
        right = _value(link.right, scope, into=separate)
        left = _operate(link, left, right, failed=separate.has_errors, into=separate)
    into.add(*separate.freeze())
    return left


def _operate(node: n.Binary, left: Value, right: Value, *, failed: bool, into: Diagnostics) -> Value:
    """The result of one operator; after a failure the types are still checked, but nothing is computed."""
    wanted = operand_type(node.operator)
    sides = []
    for side, value, expression in (("left", left, node.left), ("right", right, node.right)):
        try:
            sides.append(convert(value, wanted))
        except ConversionError as error:
            detail = f"The {side} side of the operator is wrong: {error}."
            into.error("Wrong operand", detail, expression.range, node.range)
    if not failed and len(sides) == 2 and sides[0].is_wholly_known and sides[1].is_wholly_known:
        try:
            return apply(node.operator, *sides)
        except OperationError as error:
            into.error("Undefined result", f"This calculation has no result: {error}.", node.range)
    return unknown_of(NUMBER if node.operator in "+-*/%" else BOOL)


def _unary(node: n.Unary, scope: Scope, *, into: Diagnostics) -> Value:
    separate = into.aside()
    operand = _value(node.operand, scope, into=separate)
    into.add(*separate.freeze())
    wanted = NUMBER if node.operator == "-" else BOOL
    try:
        operand = convert(operand, wanted)
        if operand.is_known and not separate.has_errors:
            return apply_unary(node.operator, operand)
    except ConversionError as error:
        detail = f"The value after the operator is wrong: {error}."
        into.error("Wrong operand", detail, node.operand.range, node.range)
    except OperationError as error:
        into.error("Undefined result", f"This calculation has no result: {error}.", node.range)
    return unknown_of(wanted)


def _conditional(node: n.Conditional, scope: Scope, *, into: Diagnostics) -> Value:
    """Both results are evaluated, to find their common type. Only the chosen result reports errors."""
    ledgers = into.aside(), into.aside()
    results = _value(node.yes, scope, into=ledgers[0]), _value(node.no, scope, into=ledgers[1])
    common, mismatch = choose_type(results[0], results[1])
    if mismatch:
        detail = f"Give both branches of this conditional the same type. {mismatch}."
        where = node.yes.range.to(node.no.range)
        into.error("Branches differ in type", detail, where, node.range)
        return UNKNOWN
    condition = _value(node.condition, scope, into=into)
    if condition.is_null:
        detail = 'The condition before "?" is null. Make it true or false.'
        into.error("Condition without a value", detail, node.condition.range, node.range)
        return unknown_of(common)
    if not condition.is_known:
        return unknown_of(common)
    try:
        chosen = 0 if convert(condition, BOOL).raw else 1
    except ConversionError:
        detail = 'The condition before "?" is not true or false. Use a comparison.'
        into.error("Condition is not a bool", detail, node.condition.range, node.range)
        return unknown_of(common)
    into.add(*ledgers[chosen].freeze())
    try:
        return convert(results[chosen], common)
    except ConversionError as error:
        which, where = ("true", node.yes.range) if chosen == 0 else ("false", node.no.range)
        detail = f"The {which} branch cannot be converted: {error}."
        into.error("Branches differ in type", detail, where, node.range)
        return unknown_of(common)


# -- calls


def _call(node: n.Call, scope: Scope, *, into: Diagnostics) -> Value:
    function = _find_function(node, scope, into=into)
    if function is None:
        return UNKNOWN
    expressions = node.arguments[:-1] if node.expands else node.arguments
    starts = [start_range(one) for one in expressions]
    expanded: tuple[Value, ...] = ()
    if node.expands:
        last = node.arguments[-1]
        items = _expansion(node, _value(last, scope, into=into), into=into)
        if items is None:
            return UNKNOWN
        expanded = items
        starts += [last.range] * len(items)
    if not count_fits(node, function, starts, into=into):
        return UNKNOWN
    if function.is_lazy:
        attempts = [_attempt(one, scope, into) for one in expressions]
        attempts += [partial(_settled, value) for value in expanded]
        return guarded(node, function, starts, lambda: function.run(scope.host, *attempts), into=into)
    separate = into.aside()
    values = [_argument(one, function.parameter(i), scope, into=separate) for i, one in enumerate(expressions)]
    into.add(*separate.freeze())
    result = run_function(node, function, (*values, *expanded), starts, scope.host, separate.has_errors, into=into)
    return _charge(result, node, into=into)


def _settled(value: Value) -> tuple[Value, tuple[Diagnostic, ...]]:
    return value, ()


def _argument(expression: n.Expression, parameter: Parameter | None, scope: Scope, *, into: Diagnostics) -> Value:
    if parameter is None or not parameter.is_type:
        return _value(expression, scope, into=into)
    wanted = read_type(expression, exact=False, into=into)
    return UNKNOWN if wanted is None else Value(DYNAMIC, wanted)


def _attempt(
    expression: n.Expression, scope: Scope, ledger: Diagnostics
) -> Callable[[], tuple[Value, tuple[Diagnostic, ...]]]:
    def attempt() -> tuple[Value, tuple[Diagnostic, ...]]:
        separate = ledger.aside()
        value = _value(expression, scope, into=separate)
        return value, separate.freeze()

    return attempt


def _expansion(node: n.Call, value: Value, *, into: Diagnostics) -> tuple[Value, ...] | None:
    """The values that `last...` expands to."""
    problem = ""
    if value.is_null:
        problem = "is null"
    elif value.type.kind not in (Kind.TUPLE, Kind.LIST, Kind.SET, Kind.DYNAMIC):
        problem = "has another type"
    if problem:
        detail = f'Only a list, set or tuple can be expanded with "...", but this value {problem}.'
        into.error("Wrong expanded argument", detail, node.arguments[-1].range, node.range)
        return None
    return value.raw if value.is_known else None


# -- collections


def _tuple(node: n.Tuple, scope: Scope, *, into: Diagnostics) -> Value:
    return _charge(tuple_value([_value(one, scope, into=into) for one in node.items]), node, into=into)


def _charge(value: Value, node: n.Expression, *, into: Diagnostics) -> Value:
    """Reject a value whose shared parts expand beyond the budget. Small values are bounded by the file's size."""
    if value.size < SMALL or into.spend(value.size * TEXT_UNIT, node.range):
        return value
    return UNKNOWN


def _object(node: n.Object | n.JsonObject, scope: Scope, *, into: Diagnostics) -> Value:
    """A repeated key replaces the earlier key, but is an error in JSON syntax."""
    is_json = isinstance(node, n.JsonObject)
    pairs = []
    places: dict[str, Range] = {}
    for key_node, value_node in node.items:
        key = _value(key_node, scope, into=into)
        value = _value(value_node, scope, into=into)
        if key.is_null:
            into.error("Null key", "This key is null. Use a string.", (key_node if is_json else value_node).range)
        elif (name := _key_name(key, key_node.range, into=into)) is not None:
            pairs.append((name, value))
            if is_json and places.setdefault(name, key_node.range) != key_node.range:
                detail = f"The key {quoted(name)} is also set at {places[name]}. Remove one of them."
                into.error("Repeated key", detail, key_node.range)
    if len(pairs) < len(node.items):
        return UNKNOWN
    result = object_value(dict(pairs))
    return result if is_json else _charge(result, node, into=into)


def _key_name(key: Value, where: Range, *, into: Diagnostics) -> str | None:
    try:
        name = convert(key, STRING)
    except ConversionError as error:
        into.error("Wrong key", f"A key must be a string: {error}.", where)
        return None
    return name.raw if name.is_known else None


def _object_key(node: n.ObjectKey, scope: Scope, *, into: Diagnostics) -> Value:
    """A bare name is a literal key, including `true` and `null`."""
    key = node.key
    if not node.is_forced:
        if isinstance(key, n.Reference):
            if not key.steps:
                return string(key.root.name)
            detail = 'A key with dots is ambiguous. Write "a.b" for that text, or (a.b) for the value of the reference.'
            into.error("Key with dots", detail, key.range)
            return UNKNOWN
        if type(key) is n.Literal and key.value.type != NUMBER:
            return string(key.range.text)
    return _value(key, scope, into=into)


def _splat(node: n.Splat, scope: Scope, *, into: Diagnostics) -> Value:
    return _charge(evaluate_splat(node, scope, _value, into=into), node, into=into)


def _each(node: n.Each, scope: Scope, *, into: Diagnostics) -> Value:
    return scope.find(ELEMENT) or UNKNOWN


def _for(node: n.For, scope: Scope, *, into: Diagnostics) -> Value:
    return _charge(evaluate_for(node, scope, _value, into=into), node, into=into)


# -- templates


def _template(node: n.Template, scope: Scope, *, into: Diagnostics) -> Value:
    """All parts as one string. Evaluation stops at the first error, so that one error gives one message."""
    separate = into.aside()
    strings: list[str] = []
    known = True
    for part in node.parts:
        value = _value(part, scope, into=separate)
        known = known and value.is_known
        text = _as_text(value, part.range, node.range, into=separate)
        if known and not separate.has_errors:
            strings.append(text)
    into.add(*separate.freeze())
    if not known or not into.spend(sum(map(len, strings)), node.range):
        return unknown_of(STRING)
    return string("".join(strings))


def _as_text(value: Value, where: Range, context: Range, *, into: Diagnostics) -> str:
    """A value as a string inside a template; empty after an error."""
    problem = ""
    if value.is_null:
        problem = "This value is null and cannot be part of a string. Give it a default, for example with coalesce()."
    elif value.is_known:
        try:
            return str(convert(value, STRING).raw)
        except ConversionError as error:
            problem = f"This value cannot be part of a string: {error}."
    if problem:
        into.error("Wrong interpolation", problem, where, context)
    return ""


def _join(node: n.Join, scope: Scope, *, into: Diagnostics) -> Value:
    """Join the tuple of strings that a `%{for}` directive produces."""
    pieces = _value(node.pieces, scope, into=into)
    if not pieces.is_wholly_known:
        return unknown_of(STRING)
    strings = [str(one.raw) for one in pieces.raw]
    return string("".join(strings)) if into.spend(sum(map(len, strings)), node.range) else unknown_of(STRING)


def _inner(node: n.Wrap | n.Parentheses, scope: Scope, *, into: Diagnostics) -> Value:
    return _value(node.inner, scope, into=into)


def _bound(node: n.Bound, scope: Scope, *, into: Diagnostics) -> Value:
    return _value(node.inner, scope.with_names(node.iterators), into=into)


# -- HCL's JSON syntax


def _json_text(node: n.JsonText, scope: Scope, *, into: Diagnostics) -> Value:
    """Evaluate a JSON string as a template, or as a literal if the scope allows no function calls."""
    if not scope.allows_calls:
        return string(node.text)
    source = node.range.source
    start = source.position(node.range.first + 1)
    expression, problems = parse_template(Source(source.name, node.text, start))
    into.add(*problems)
    return UNKNOWN if problems else _value(expression, scope, into=into)


_EVALUATORS: Final[dict[type[n.Expression], Callable[..., Value]]] = {
    n.Literal: _literal,
    n.Text: _literal,
    n.Reference: _reference,
    n.Template: _template,
    n.Wrap: _inner,
    n.Object: _object,
    n.ObjectKey: _object_key,
    n.Tuple: _tuple,
    n.Call: _call,
    n.Traverse: _traverse,
    n.Index: _index,
    n.Binary: _binary,
    n.Unary: _unary,
    n.Conditional: _conditional,
    n.Parentheses: _inner,
    n.For: _for,
    n.Splat: _splat,
    n.Each: _each,
    n.Join: _join,
    n.Bound: _bound,
    n.JsonText: _json_text,
    n.JsonObject: _object,
    n.Unparsable: _unparsable,
}


def _find_function(call: n.Call, scope: Scope, *, into: Diagnostics) -> Function | None:
    """The function that a call names. An unknown function is reported."""
    if not scope.allows_calls:
        into.error("Function in a constant", "This value cannot call functions. Write a constant.", call.range)
        return None
    from orch.model.lang.hcl.functions import FUNCTIONS  # imported lazily: most files call no function

    found = FUNCTIONS.get(call.name)
    if found is not None:
        return found
    space, separator, _ = call.name.rpartition("::")
    if separator:
        detail = f"Functions have no prefix such as {quoted(space + separator)}. Remove the prefix."
    else:
        detail = f"The function {quoted(call.name)} does not exist.{did_you_mean(call.name, sorted(FUNCTIONS))}"
    into.error("Undefined function", detail, call.name_range, call.range)
    return None
