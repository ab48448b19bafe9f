"""Type convertibility and unification."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from graphlib import CycleError, TopologicalSorter
from itertools import combinations, permutations
from typing import Final

from orch.lang.hcl.types import DYNAMIC, STRING, Kind, Type, list_of, map_of

_SEQUENCES: Final = (Kind.LIST, Kind.SET)
_BETTER: Final = frozenset({
    *combinations((Kind.LIST, Kind.TUPLE, Kind.SET), 2),
    (Kind.MAP, Kind.OBJECT), (Kind.STRING, Kind.NUMBER), (Kind.STRING, Kind.BOOL),
    *((kind, Kind.DYNAMIC) for kind in Kind),
})  # fmt: skip
"""Pairs of kinds in which the first makes the better common type."""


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


def _by_preference(types: tuple[Type, ...]) -> Iterator[Type]:
    """Sort topologically with more general types first. Equally preferred types keep their order."""
    sorter = TopologicalSorter[Type](dict.fromkeys(types, ()))
    for better, worse in permutations(types, 2):
        if _preference(better, worse) > 0:
            sorter.add(worse, better)
    with suppress(CycleError):  # the types before a cycle are still candidates
        sorter.prepare()
    while ready := sorter.get_ready():
        yield from ready
        sorter.done(*ready)


def _preference(first: Type, second: Type) -> int:
    """1 if `first` is the better common type, -1 if `second` is, or 0. Parts that disagree cancel out."""
    if first.kind is not second.kind:
        return ((first.kind, second.kind) in _BETTER) - ((second.kind, first.kind) in _BETTER)
    own = _parts(first)
    other = _parts(second)
    if own.keys() != other.keys():
        return 0
    return sum({_preference(part, other[key]) for key, part in own.items()})


def _parts(whole: Type) -> dict[object, Type]:
    return {None: whole.of} if whole.is_collection else dict((*enumerate(whole.items), *whole.attributes))
