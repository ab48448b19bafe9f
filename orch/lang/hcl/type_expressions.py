"""Type expressions: `string`, `list(number)`, `object({ a = string })`."""

from __future__ import annotations

from typing import Final

from orch.lang.hcl import tree as n
from orch.lang.hcl.diagnostics import Diagnostics, Range
from orch.lang.hcl.parse import parse_expression
from orch.lang.hcl.source import Source
from orch.lang.hcl.types import BOOL, DYNAMIC, NUMBER, STRING, Kind, Type, tuple_of
from orch.lang.quoting import quoted

_SUMMARY: Final = "Wrong type"
_PRIMITIVES: Final = {"bool": BOOL, "string": STRING, "number": NUMBER}
_COLLECTIONS: Final = {"list": Kind.LIST, "set": Kind.SET, "map": Kind.MAP}
_ELEMENT: Final = "Give {} the type of its elements, such as (string)."
_ONE_ARGUMENT: Final = {
    **{name: _ELEMENT.format(name) for name in _COLLECTIONS},
    "object": "Give object the types of its attributes, as in object({ name = string }).",
    "tuple": "Give tuple the types of its elements, as in tuple([string, number]).",
}
_NO_TYPE: Final = "Write a type without quotes: string, number, bool, or a collection such as list(string)."


def keyword(expression: n.Expression) -> str:
    """The expression's name if it is a single bare name; otherwise empty."""
    if isinstance(expression, n.ObjectKey):
        return "" if expression.is_forced else keyword(expression.key)
    if isinstance(expression, n.Reference):
        return "" if expression.steps else expression.root.name
    if type(expression) is n.Literal and expression.value.type != NUMBER:
        return expression.range.text
    return ""


def read_type(expression: n.Expression, *, exact: bool, into: Diagnostics) -> Type | None:
    """The type that an expression names; None after an error. With `exact`, `any` and `optional()` are not allowed."""
    if isinstance(expression, n.JsonText):
        where = expression.range
        inside = Source(where.source.name, expression.text, where.source.position(where.first + 1))
        parsed, problems = parse_expression(inside)
        into.add(*problems)
        return None if problems else read_type(parsed, exact=exact, into=into)
    name = keyword(expression)
    if name in _PRIMITIVES:
        return _PRIMITIVES[name]
    if name == "any" and not exact:
        return DYNAMIC
    if name:
        detail = _ONE_ARGUMENT.get(
            name, f"The type {quoted(name)} does not exist. Use string, number, bool, list, set, map, object or tuple."
        )
        if name == "any":
            detail = 'Replace "any" with an exact type here.'
        into.error(_SUMMARY, detail, expression.range)
        return None
    if not isinstance(expression, n.Call):
        into.error(_SUMMARY, _NO_TYPE, expression.range)
        return None
    return _constructed(expression, exact=exact, into=into)


def _constructed(call: n.Call, *, exact: bool, into: Diagnostics) -> Type | None:
    """A type constructor, such as `list(...)`."""
    arguments = call.open_range.to(call.close_range)
    name = call.name
    if name in _PRIMITIVES or name == "any":
        into.error(_SUMMARY, f"The type {quoted(name)} takes no arguments. Remove the parentheses.", arguments)
        return None
    if name in _ONE_ARGUMENT and len(call.arguments) != 1:
        extra = call.arguments[1:]
        subject = extra[0].range.to(extra[-1].range) if extra else arguments
        into.error(_SUMMARY, _ONE_ARGUMENT[name], subject, arguments)
        return None
    if name in _COLLECTIONS:
        element = read_type(call.arguments[0], exact=exact, into=into)
        return None if element is None else Type(_COLLECTIONS[name], element)
    if name == "object":
        return _object(call, exact=exact, into=into)
    if name == "tuple":
        return _tuple(call, exact=exact, into=into)
    if name == "optional":
        detail = "optional() can only wrap the type of an attribute in object({ ... })."
        into.error(_SUMMARY, detail, call.name_range)
    else:
        into.error(
            _SUMMARY, f"The type {quoted(name)} does not exist. Use list, set, map, object or tuple.", call.range
        )
    return None


def _tuple(call: n.Call, *, exact: bool, into: Diagnostics) -> Type | None:
    given = call.arguments[0]
    if not isinstance(given, n.Tuple):
        into.error(
            _SUMMARY, "Put the element types in brackets, as in tuple([string, number]).", given.range, call.range
        )
        return None
    items = [read_type(one, exact=exact, into=into) for one in given.items]
    known = [one for one in items if one is not None]
    return tuple_of(known) if len(known) == len(items) else None


def _object(call: n.Call, *, exact: bool, into: Diagnostics) -> Type | None:
    given = call.arguments[0]
    if not isinstance(given, n.Object):
        detail = "Put the attribute types in braces, as in object({ name = string })."
        into.error(_SUMMARY, detail, given.range, call.range)
        return None
    attributes: dict[str, Type] = {}
    complete = True
    for key, value in given.items:
        name = keyword(key)
        if not name or name in attributes:
            reason = "repeats an earlier key" if name else "is not a bare name"
            into.error(_SUMMARY, f"This key of the object type {reason}.", key.range, call.range)
            complete = False
            continue
        if isinstance(value, n.Call) and value.name == "optional":
            inner = _optional(value, exact=exact, into=into)
            complete = complete and inner is not None and not exact
            value = inner if inner is not None else n.Unparsable(value.range)
            if inner is None:
                continue
        type = read_type(value, exact=exact, into=into)
        if type is None:
            complete = False
        else:
            attributes[name] = type
    if not complete:
        return None
    return Type(Kind.OBJECT, attributes=tuple(sorted(attributes.items())))


def _optional(call: n.Call, *, exact: bool, into: Diagnostics) -> n.Expression | None:
    """The type inside `optional(...)`. The modifier has no effect: `convert` still requires the attribute."""
    arguments: Range = call.open_range.to(call.close_range)
    if not call.arguments:
        detail = "Give optional a type, as in optional(string)."
        into.error(_SUMMARY, detail, arguments, call.range)
        return None
    if exact:
        detail = "optional() is not supported here. Use the attribute's type alone."
        into.error(_SUMMARY, detail, call.name_range, call.range)
    elif len(call.arguments) > 1:
        detail = "optional() takes a type and no default."
        into.error(_SUMMARY, detail, arguments, call.range)
        return None
    return call.arguments[0]
