"""The common type of the two results of `condition ? yes : no`."""

from __future__ import annotations

from orch.lang.hcl.types import DYNAMIC, Kind, Type, Value
from orch.lang.hcl.unify import unify
from orch.lang.quoting import quoted


def choose_type(yes: Value, no: Value) -> tuple[Type, str]:
    """The type that both results convert to, or a message fragment that describes their difference."""
    if yes.is_null and yes.type == DYNAMIC:
        return no.type, ""
    if no.is_null and no.type == DYNAMIC:
        return yes.type, ""
    if yes.type == no.type:
        return yes.type, ""
    if DYNAMIC in (yes.type, no.type):
        return DYNAMIC, ""
    common = unify((yes.type, no.type), unsafe=True)
    return (DYNAMIC, _difference(yes.type, no.type)) if common is None else (common, "")


def _difference(yes: Type, no: Type) -> str:
    """Describe the first difference between two types."""
    if yes.kind is no.kind:
        inner = ""
        if yes.kind is Kind.OBJECT:
            inner = _object_difference(dict(yes.attributes), dict(no.attributes))
        elif yes.kind is Kind.TUPLE:
            inner = _tuple_difference(yes.items, no.items)
        elif yes.is_collection and yes.of.kind is no.of.kind and yes.of.kind in (Kind.OBJECT, Kind.TUPLE):
            inner = f"The {yes.kind.value} elements differ: {_difference(yes.of, no.of)}"
        if inner:
            return inner
    if yes.name() == no.name():
        return "The branches differ in a nested attribute or element"
    return f"The first branch is {yes.name()} and the second branch is {no.name()}"


def _object_difference(yes: dict[str, Type], no: dict[str, Type]) -> str:
    for name, one in yes.items():
        if name not in no:
            return f"Only the first branch has the attribute {quoted(name)}"
        if one != no[name]:
            return f"The attribute {quoted(name)} differs: {_difference(one, no[name])}"
    for name in no:
        if name not in yes:
            return f"Only the second branch has the attribute {quoted(name)}"
    return ""


def _tuple_difference(yes: tuple[Type, ...], no: tuple[Type, ...]) -> str:
    if len(yes) != len(no):
        return f"The first branch has {len(yes)} elements and the second branch has {len(no)}"
    for position, (one, other) in enumerate(zip(yes, no, strict=True)):
        if one != other:
            return f"Element {position} differs: {_difference(one, other)}"
    return ""
