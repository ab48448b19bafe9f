"""Keeps an object shared that several globals contain. Each global has its own pickle, and so its own copy."""

from __future__ import annotations

import types
from collections import OrderedDict

from .values import has_only_attributes, is_same

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping
    from typing import Any

    Place = tuple[str, tuple[int, ...]]
    """A variable's name, and the position of a member at each level below that variable."""

_ATOMS = frozenset({str, bytes, int, float, bool, complex, type(None)})
_DEFINITIONS = (type, types.FunctionType, types.BuiltinFunctionType, types.ModuleType)


def shared_places(values: Mapping[str, object]) -> Iterator[tuple[Place, Place]]:
    """Each further place of a mutable object, with that object's first place, which is nearest to a variable."""
    first: dict[int, Place] = {}
    level: list[tuple[Place, object]] = [((name, ()), value) for name, value in values.items()]
    while level:
        below: list[tuple[Place, object]] = []
        for place, value in level:
            if type(value) in _ATOMS or isinstance(value, _DEFINITIONS):
                continue
            if type(value).__hash__ in (None, object.__hash__):
                if id(value) in first:
                    yield place, first[id(value)]
                    continue
                first[id(value)] = place
            holder = _holder(value)
            for position, member in enumerate(_order(holder).values(holder) if isinstance(holder, dict) else holder):
                if type(member) not in _ATOMS:
                    below.append(((place[0], (*place[1], position)), member))
        level = below


def origin(place: Place, firsts: Mapping[Place, Place]) -> Place:
    """The first place of the object at `place`. `firsts` has the results of `shared_places`."""
    found: Place = firsts.get((place[0], ()), (place[0], ()))
    for position in place[1]:
        found = (found[0], (*found[1], position))
        found = firsts.get(found, found)
    return found


def _order(holder: object) -> Any:
    """The class that lists a dictionary's items as its pickle does, without running a subclass's code."""
    return OrderedDict if isinstance(holder, OrderedDict) else dict


def _holder(value: Any) -> Any:
    """The dictionary or sequence with a value's members. A class that pickles itself may change their order."""
    if isinstance(value, (dict, list, tuple)):
        return value
    kind: Any = type(value)
    is_plain = has_only_attributes(value) and kind.__reduce__ is object.__reduce__ and not hasattr(kind, "__setstate__")
    is_plain = is_plain and kind.__getstate__ is object.__getstate__
    return vars(value) if is_plain or kind is types.SimpleNamespace else ()


class Sharer:
    """Makes places of these values hold one object again, or separate objects."""

    def __init__(self, values: dict[str, object]) -> None:
        self.values = values
        self._keys: dict[int, tuple[object, list[object]]] = {}

    def share(self, place: Place, first: Place) -> bool:
        """Returns whether both places now hold one object."""
        try:
            holder, key = self._slot(place)
            other_holder, other_key = self._slot(first)
            value = other_holder[other_key]
            if holder[key] is not value and is_same(holder[key], value):
                holder[key] = value
            return holder[key] is value
        except (LookupError, TypeError):  # a tuple, or a structure that unpickling has changed
            return False

    def separate(self, place: Place, copies: Sharer) -> None:
        """Give the place the object that `copies` has there. Below a tuple, the whole variable is replaced."""
        try:
            holder, key = self._slot(place)
            other_holder, other_key = copies._slot(place)
            value = other_holder[other_key]
        except (LookupError, TypeError):  # a structure that unpickling has changed
            return
        if type(holder) is type(other_holder) and is_same(key, other_key):
            if isinstance(holder, tuple):
                self.values[place[0]] = copies.values[place[0]]
            else:
                holder[key] = value

    def _slot(self, place: Place) -> tuple[Any, Any]:
        holder: Any = self.values
        key: Any = place[0]
        for position in place[1]:
            holder = _holder(holder[key])
            key = position
            if isinstance(holder, dict):
                if id(holder) not in self._keys:
                    self._keys[id(holder)] = holder, list(_order(holder).keys(holder))
                key = self._keys[id(holder)][1][position]
        return holder, key
