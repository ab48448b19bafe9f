"""Explains why one type cannot be converted to another."""

from __future__ import annotations

from orch.lang.hcl.types import BOOL, NUMBER, STRING, Kind, Type
from orch.lang.hcl.unify import is_convertible
from orch.lang.quoting import quoted

_SEQUENCES = (Kind.LIST, Kind.SET)


def mismatch(given: Type, wanted: Type) -> str:
    """A phrase such as `expected string, got tuple`."""
    if given.kind is Kind.OBJECT and wanted.kind is Kind.OBJECT:
        return _objects(given, wanted)
    if wanted.is_collection and not given.is_primitive and given.kind is not Kind.DYNAMIC:
        literal = Kind.OBJECT if wanted.kind is Kind.MAP else Kind.TUPLE
        if given.kind is literal and wanted.of.kind is Kind.DYNAMIC:
            return f"the elements of a {wanted.kind.value} need one common type"
        return _collections(given, wanted) if given.is_collection else _literals(given, wanted, literal)
    if _is_plain(given, wanted):
        return f"expected {wanted.name()}, got {given.name()}"
    return f"expected {wanted.name(constraint=True)}"


def _is_plain(given: Type, wanted: Type) -> bool:
    """Whether naming both types helps. For a string that may contain a number, that would mislead."""
    if given.is_primitive != wanted.is_primitive or wanted == STRING:
        return True
    if {given, wanted} == {BOOL, NUMBER}:
        return True
    return given.kind is Kind.TUPLE and wanted.kind is Kind.OBJECT


def _objects(given: Type, wanted: Type) -> str:
    have = dict(given.attributes)
    missing = [quoted(name) for name, _ in wanted.attributes if name not in have]
    if len(missing) == 1:
        return f"the object lacks {missing[0]}"
    if missing:
        return f"the object lacks {', '.join(missing[:-1])} and {missing[-1]}"
    for unsafe in (True, False):
        for name, to in wanted.attributes:
            if have[name] != to and not is_convertible(have[name], to, unsafe=unsafe):
                return f"attribute {quoted(name)}: {mismatch(have[name], to)}"
    return "the object has the wrong attributes"


def _literals(given: Type, wanted: Type, literal: Kind) -> str:
    """Explain why a tuple or object does not convert to a collection, naming the first mismatched element."""
    if given.kind is not literal:
        return f"expected {wanted.name(constraint=True)}"
    parts = [(quoted(name), one) for name, one in given.attributes] or [(str(i), t) for i, t in enumerate(given.items)]
    for label, one in parts:
        if one != wanted.of and not is_convertible(one, wanted.of, unsafe=True):
            return f"element {label}: {mismatch(one, wanted.of)}"
    return f"expected {wanted.of.name(constraint=True)} for every element"


def _collections(given: Type, wanted: Type) -> str:
    fits = given.kind is Kind.MAP if wanted.kind is Kind.MAP else given.kind in _SEQUENCES
    if not fits:
        return f"expected {wanted.name(constraint=True)}"
    return f"in the elements of the {wanted.kind.value}: {mismatch(given.of, wanted.of)}"
