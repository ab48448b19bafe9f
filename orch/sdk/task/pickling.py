"""How values travel between a caller and its calls. Both sides use this module."""

from __future__ import annotations

import functools
import importlib
import io
import marshal
import pickle
import random
import sys
import types
from collections.abc import Callable
from typing import Any

import cloudpickle

from .standin import LocalFunction, by_name, is_named

PACKAGES = ("orch.sdk.task.", "orch_task.")
"""The names of this package in a caller and in a task."""
CACHED = type(functools.cache(abs))
TRACKER_POSITIONS = {"_make_skeleton_class": 4, "_make_skeleton_enum": 5}
"""cloudpickle's class constructors, and which argument identifies the class across processes."""


def namespace(module: str) -> dict[str, object]:
    return vars(importlib.import_module(module))


def undecorated(module: str, qualname: str) -> Any:
    """The function behind an `@orch.function` of a module."""
    importlib.import_module(module)
    return by_name(module, qualname).__wrapped__


def cached(function: Callable[..., Any], parameters: dict[str, Any]) -> Any:
    return functools.lru_cache(**parameters)(function)


def global_generator(module: str, name: str) -> Any:
    return namespace(module)[name]


class Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    """cloudpickle, which also keeps file names, and knows decorated functions and the global random generators."""

    def reducer_override(self, value: Any) -> Any:
        kind = type(value)
        if kind is types.CodeType:
            return marshal.loads, (marshal.dumps(value),)
        if kind is random.Random or kind.__name__ == "RandomState":  # as in `from random import random`
            for module, name in (("random", "_inst"), ("numpy.random.mtrand", "_rand")):
                if by_name(module, name) is value:
                    return global_generator, (module, name)
        if callable(value):
            module, name = getattr(value, "__module__", ""), getattr(value, "__qualname__", "")
            named: Any = by_name(module, name) if module != "__main__" else None
            if is_decorated(named) and named.__wrapped__ is value:
                return undecorated, (module, name)
            if is_decorated(value) and named is not value:
                return LocalFunction, value.by_value()[1]
            if kind is CACHED and (module == "__main__" or not is_named(value)):
                return cached, (value.__wrapped__, value.cache_parameters())
        return super().reducer_override(value)


def is_decorated(value: object) -> bool:
    """A task that has orch has this package twice, so `isinstance` does not do."""
    return any(one.__name__ == "LocalFunction" and one.__module__.startswith(PACKAGES) for one in type(value).__mro__)


class Unpickler(pickle.Unpickler):
    """Leaves the classes of this process as they are: cloudpickle would overwrite them with the pickled copies."""

    def __init__(self, data: bytes) -> None:
        super().__init__(io.BytesIO(data))
        self._known: list[type] = []

    def find_class(self, module: str, name: str) -> Any:
        if module.startswith(PACKAGES):
            module = f"{__package__}.{module.rpartition('.')[2]}"
        found = super().find_class(module, name)
        if module.startswith("cloudpickle") and name in TRACKER_POSITIONS:
            return functools.partial(self._make_class, found, TRACKER_POSITIONS[name])
        if module.startswith("cloudpickle") and name == "_class_setstate":
            return lambda made, state: made if any(made is one for one in self._known) else found(made, state)
        return found

    def _make_class(self, make: Callable[..., type], position: int, *arguments: Any) -> type:
        known: type | None = sys.modules[make.__module__]._DYNAMIC_CLASS_TRACKER_BY_ID.get(arguments[position])
        if known is None:
            return make(*arguments)
        self._known.append(known)
        return known


def dumps(value: object) -> bytes:
    buffer = io.BytesIO()
    Pickler(buffer).dump(value)
    return buffer.getvalue()


def loads(data: bytes) -> Any:
    return Unpickler(data).load()


def is_literal(value: object, literal: object) -> bool:
    """Whether a module's variable still has the value that its source gives it."""
    try:
        return type(value) is type(literal) and bool(value == literal)
    except Exception:  # an element's comparison may raise anything
        return False
