"""Type convertibility and unification."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from orch.lang.hcl.types import DYNAMIC, STRING, Kind, Type, list_of, map_of

_SEQUENCES: Final = (Kind.LIST, Kind.SET)


def is_convertible(given: Type, wanted: Type, *, unsafe: bool) -> bool:
    """Whether one type converts to the other. `unsafe` allows conversions that may fail on the value."""
    if given == wanted or wanted.kind is Kind.DYNAMIC:
        return True
    if given.kind is Kind.DYNAMIC:
        return unsafe
    if given.is_primitive or wanted.is_primitive:
        if not (given.is_primitive and wanted.is_primitive):
            return False
        return wanted == STRING or (unsafe and given == STRING)
    if wanted.kind in _SEQUENCES:
        return _to_sequence(given, wanted, unsafe=unsafe)
    if wanted.kind is Kind.MAP:
        if given.kind is Kind.MAP:
            return is_convertible(given.of, wanted.of, unsafe=unsafe)
        return given.kind is Kind.OBJECT and _all_fit([one for _, one in given.attributes], wanted.of, unsafe=unsafe)
    if wanted.kind is Kind.TUPLE:
        return (
            given.kind is Kind.TUPLE
            and len(given.items) == len(wanted.items)
            and all(map(lambda one, to: is_convertible(one, to, unsafe=unsafe), given.items, wanted.items))
        )
    return _to_object(given, wanted, unsafe=unsafe)


def _to_sequence(given: Type, wanted: Type, *, unsafe: bool) -> bool:
    if given.kind is Kind.TUPLE:
        return _all_fit(given.items, wanted.of, unsafe=unsafe)
    if given.kind not in _SEQUENCES:
        return False
    if given.kind is Kind.LIST and wanted.kind is Kind.SET and not unsafe:
        return False  # a set loses order and duplicates
    return is_convertible(given.of, wanted.of, unsafe=unsafe)


def _all_fit(types: Iterable[Type], element: Type, *, unsafe: bool) -> bool:
    """Whether all types convert to one element type, which is unified here if it is `any`."""
    held = tuple(types)
    if held and element.kind is Kind.DYNAMIC:
        found = unify(held, unsafe=unsafe)
        if found is None or (found.kind is Kind.DYNAMIC and any(one.kind is not Kind.DYNAMIC for one in held)):
            return False
        element = found
    return all(is_convertible(one, element, unsafe=unsafe) for one in held)


def _to_object(given: Type, wanted: Type, *, unsafe: bool) -> bool:
    if given.kind is Kind.MAP:
        return unsafe and all(is_convertible(given.of, to, unsafe=True) for _, to in wanted.attributes)
    if given.kind is not Kind.OBJECT:
        return False
    have = dict(given.attributes)
    return all(name in have and is_convertible(have[name], to, unsafe=unsafe) for name, to in wanted.attributes)


def unify(types: tuple[Type, ...], *, unsafe: bool) -> Type | None:
    """The most specific type that all the given types convert to; None if there is none."""
    if not types:
        return None
    types = tuple(dict.fromkeys(types))  # a long list has few different types
    if len(types) == 1:
        return types[0]
    kinds = {one.kind for one in types}
    known = kinds - {Kind.DYNAMIC}
    if len(known) == 1 and not known <= {Kind.STRING, Kind.NUMBER, Kind.BOOL}:
        return _unify_same_kind(next(iter(known)), types, unsafe=unsafe) if known == kinds else DYNAMIC
    for collection, literal in ((Kind.MAP, Kind.OBJECT), (Kind.LIST, Kind.TUPLE)):
        if known == {collection, literal}:
            found = _unify_mixed(collection, literal, types, unsafe=unsafe)
            if found is not None:
                return found
    if {Kind.OBJECT, Kind.TUPLE} <= known:
        return None
    for wanted in _by_preference(types):
        if all(is_convertible(one, wanted, unsafe=unsafe) for one in types):
            return wanted
    return None


def _unify_same_kind(kind: Kind, types: tuple[Type, ...], *, unsafe: bool) -> Type | None:
    """Unify types of the same kind, such as all lists or all objects, by their parts."""
    if all(one == types[0] for one in types):
        return types[0]
    if types[0].is_collection:
        element = unify(tuple(one.of for one in types), unsafe=unsafe)
        return None if element is None else Type(kind, element)
    if kind is Kind.TUPLE:
        if any(len(one.items) != len(types[0].items) for one in types):
            return _as_collection(types, unsafe=unsafe)
        columns = [unify(column, unsafe=unsafe) for column in zip(*(one.items for one in types), strict=True)]
        found = [one for one in columns if one is not None]
        return Type(Kind.TUPLE, items=tuple(found)) if len(found) == len(columns) else None
    names = [tuple(name for name, _ in one.attributes) for one in types]
    if any(one != names[0] for one in names):
        return _as_collection(types, unsafe=unsafe)
    attributes: list[tuple[str, Type]] = []
    for i, name in enumerate(names[0]):
        common = unify(tuple(one.attributes[i][1] for one in types), unsafe=unsafe)
        if common is None:
            return None
        attributes.append((name, common))
    return Type(Kind.OBJECT, attributes=tuple(attributes))


def _as_collection(types: Iterable[Type], *, unsafe: bool) -> Type | None:
    """Unify tuples of different lengths as a list, or objects with different attributes as a map."""
    held = tuple(types)
    inner = tuple(part for one in held for part in (*one.items, *(type for _, type in one.attributes)))
    element = unify(inner, unsafe=unsafe)
    if element is None:
        return None
    wanted = map_of(element) if held[0].kind is Kind.OBJECT else list_of(element)
    return wanted if all(is_convertible(one, wanted, unsafe=unsafe) for one in held) else None


def _unify_mixed(collection: Kind, literal: Kind, types: tuple[Type, ...], *, unsafe: bool) -> Type | None:
    """Unify maps with objects, or lists with tuples, by treating the literals as collections."""
    disguised = _as_collection((one for one in types if one.kind is literal), unsafe=unsafe)
    if disguised is None:
        return None
    found = unify(tuple(disguised if one.kind is literal else one for one in types), unsafe=unsafe)
    return found if found is not None and found.kind is collection else None


def _by_preference(types: tuple[Type, ...]) -> list[Type]:
    """Sort topologically with more general types first. Equally preferred types keep their order."""
    count = len(types)
    behind: list[list[int]] = [[] for _ in types]
    waits = [0] * count
    for i in range(count):
        for j in range(i + 1, count):
            order = _compare(types[i], types[j])
            if order:
                first, then = (i, j) if order < 0 else (j, i)
                behind[first].append(then)
                waits[then] += 1
    ready = [i for i in range(count) if not waits[i]]
    for i in ready:  # the list grows during iteration
        for j in behind[i]:
            waits[j] -= 1
            if not waits[j]:
                ready.append(j)
    return [types[i] for i in ready]


def _compare(one: Type, other: Type) -> int:
    """Negative if `one` is the better common type, positive if `other` is, and 0 if neither is preferred."""
    if one.kind is Kind.DYNAMIC or other.kind is Kind.DYNAMIC:
        return (one.kind is Kind.DYNAMIC) - (other.kind is Kind.DYNAMIC)
    if one.is_primitive and other.is_primitive:
        return (other == STRING) - (one == STRING)
    if one.kind is other.kind and one.is_collection:
        return _compare(one.of, other.of)
    rank = {Kind.SET: 0, Kind.LIST: 1, Kind.TUPLE: 2}
    if one.kind in rank and other.kind in rank and one.kind is not other.kind:
        # a list or tuple is preferred to a set, a list to a tuple
        if Kind.SET in (one.kind, other.kind):
            return 1 if one.kind is Kind.SET else -1
        return rank[one.kind] - rank[other.kind]
    if {one.kind, other.kind} == {Kind.MAP, Kind.OBJECT}:
        return -1 if one.kind is Kind.MAP else 1
    return _compare_parts(one, other)


def _compare_parts(one: Type, other: Type) -> int:
    if one.kind is Kind.TUPLE and other.kind is Kind.TUPLE and len(one.items) == len(other.items):
        orders = [_compare(a, b) for a, b in zip(one.items, other.items, strict=True)]
    elif (
        one.kind is Kind.OBJECT
        and other.kind is Kind.OBJECT
        and [n for n, _ in one.attributes] == [n for n, _ in other.attributes]
    ):
        orders = [_compare(a, b) for (_, a), (_, b) in zip(one.attributes, other.attributes, strict=True)]
    else:
        return 0
    better, worse = any(order < 0 for order in orders), any(order > 0 for order in orders)
    return 0 if better and worse else -1 if better else 1 if worse else 0
