"""Compares the node's value of a global with the caller's, and merges the caller's value into the node's object.

The caller's value arrives as a copy, but other modules may already refer to the node's object. So a container is
changed in place, and keeps each of its items that equals the caller's item.

Example: the node's import makes `CONFIG = {"rate": 1, "model": Model()}`, and the caller has set `CONFIG["rate"] = 2`.
After `merged`, the node's dict has the rate 2, and still has the node's `Model` object.
"""

from __future__ import annotations

import copyreg
import os
import sys
import types
from collections import ChainMap
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

ABSENT: Any = object()
"""Stands for a variable that does not exist, since None is a value."""
ENVIRONMENT: Any = type(os.environ)
_ATOMS = (str, bytes, bytearray, int, bool, float, complex, types.CodeType)
"""The types that are compared with `==`, and not taken apart."""


def look_up(module: str, path: Sequence[str]) -> Any:
    """The value at a path of attributes, or ABSENT."""
    value: Any = sys.modules.get(module, ABSENT)
    for name in path:
        value = getattr(value, name, ABSENT)
    return value


def is_same(left: object, right: object, is_equivalent: Callable[[object, object], bool] | None = None) -> bool:
    """Whether two values have equal content. `==` does not do for arrays, or for classes that do not define it.

    The values are taken apart, and their parts are compared in pairs. A pair that `is_equivalent` counts as equal.
    """
    compared: dict[tuple[int, int], object] = {}
    pending: list[tuple[Any, Any]] = [(left, right)]
    try:
        while pending:
            pair = pending.pop()
            first, second = pair
            is_known = first is second or (id(first), id(second)) in compared  # a value may contain itself
            if is_known or (is_equivalent and is_equivalent(first, second)):
                continue
            if type(first) is not type(second):
                return False
            equals_only_itself = first is ABSENT or isinstance(first, (type, types.ModuleType))
            if equals_only_itself:
                return False
            if type(first) in _ATOMS:
                if first != second and repr(first) != repr(second):  # NaN differs from itself
                    return False
                continue
            compared[id(first), id(second)] = pair  # keeps the IDs in use
            if type(first) in (set, frozenset):
                if len(first) != len(second):
                    return False
                # Members that are hashed by their addresses are never equal, so their contents are compared.
                first, second = sorted(first - second, key=_outline), sorted(second - first, key=_outline)
            pending.extend(zip(_parts(first), _parts(second), strict=True))
    except Exception:  # any class may raise anything while it is taken apart
        return False
    return True


def _parts(value: Any) -> Sequence[Any]:
    """Take a value apart into the values that it contains, for most classes as pickle would."""
    if type(value) in (list, tuple):
        return list(value)
    if type(value) in (dict, types.MappingProxyType):
        return [*value, *value.values()]
    if isinstance(value, types.FunctionType):
        closure = [cell.cell_contents for cell in value.__closure__ or ()]
        return [value.__code__, value.__defaults__, value.__kwdefaults__, *closure]
    if type(value).__module__ == "torch.storage":  # its pickle contains its address
        storage = getattr(value, "_untyped_storage", value)  # `untyped()` prints a deprecation warning
        torch = sys.modules["torch"]
        return [torch.empty(0, dtype=torch.uint8).set_(storage.cpu()).numpy()]
    reduce = copyreg.dispatch_table.get(type(value))
    reduced = reduce(value) if reduce else value.__reduce_ex__(4)
    return [list(part) if isinstance(part, Iterator) else part for part in reduced]


def _outline(value: object) -> str:
    """A sort key that pairs the members of two sets, which may be hashed by their addresses."""
    parts = [value, *getattr(value, "__dict__", {}).values()]
    return repr([type(value), *(part for part in parts if isinstance(part, (str, bytes, int, float)))])


def merged(present: Any, value: Any) -> Any:
    """Put the content of `value` into the object `present` where possible, and return the object that has the content.

    Other modules may have imported `present`. Equal items stay the node's objects, since code may use `is` on them.
    """
    kind = type(value)
    if kind is ENVIRONMENT:
        return _kept(present, value)
    if type(present) is not kind:
        return value
    if isinstance(value, dict):
        pairs = zip(_kept_keys(present, value), value.values(), strict=True)
        items = {key: _kept(present.get(key, ABSENT), item) for key, item in pairs}
        present.clear()
        present.update(items)
    elif kind is list:
        common_items = list(map(_kept, present, value))
        further_items = value[len(present) :]
        present[:] = common_items + further_items
    elif kind is set:
        members = _kept_keys(present, value)
        present.clear()
        present.update(members)
    elif kind is tuple and len(present) == len(value):
        return tuple(map(_kept, present, value))
    elif has_only_attributes(value):
        merged(vars(present), vars(value))
    else:
        return value
    return present


def _kept(present: Any, value: Any) -> Any:
    """The node's item if it equals the caller's, and otherwise the caller's item."""
    if type(value) is ENVIRONMENT:
        # The caller's copy of `os.environ` only adds to the task's variables.
        return ChainMap(os.environ, dict(value))
    return present if is_same(present, value) else value


def _kept_keys(present: Any, value: Any) -> list[Any]:
    """The keys of `value`. A key that is hashed by its address is replaced with the node's equal object."""
    # The node's keys that `value` lacks, by outline. Each list is reversed, so that `pop` takes the first key.
    unmatched: dict[str, list[object]] = {}
    for key in reversed(list(present)):
        if key not in value:
            unmatched.setdefault(_outline(key), []).append(key)
    keys = []
    for key in value:
        may_have_counterpart = unmatched and key not in present
        candidates = unmatched.get(_outline(key)) if may_have_counterpart else None
        keys.append(_kept(candidates.pop(), key) if candidates else key)
    return keys


def has_only_attributes(value: Any) -> bool:
    """Whether an object's whole state is in its `__dict__`."""
    kind: Any = type(value)
    has_slots = any(vars(base).get("__slots__") for base in kind.__mro__)
    is_plain = kind.__new__ is object.__new__ and kind.__reduce_ex__ is object.__reduce_ex__ and not has_slots
    return kind is types.SimpleNamespace or (is_plain and hasattr(value, "__dict__"))


def scalars(value: object) -> list[object]:
    """The strings, paths and numbers in a value, among which to look for the value of an environment variable.

    A program may have parsed that variable, so the results are equal for `"1"`, `"true"`, `1` and `True`.
    """
    found: list[object] = []
    visited: dict[int, object] = {}
    pending = [value]
    while pending:
        part = pending.pop()
        if isinstance(part, (str, int, float)) or hasattr(type(part), "__fspath__"):
            text = str(part).lower()
            try:
                found.append(float(text))
            except ValueError:
                found.append({"true": 1, "false": 0}.get(text, text))
        elif id(part) not in visited and not callable(part) and not isinstance(part, bytes):
            visited[id(part)] = part
            with suppress(Exception):  # any class may raise anything while it is taken apart
                pending.extend(_parts(part))
    return found
