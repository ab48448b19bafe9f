"""Tells in microseconds that a bundle's code and globals are as they were, so that a call need not build it again.

The watch may report a change that is none. The fingerprint (`fingerprint.py`) then decides.
"""

from __future__ import annotations

import abc
import operator
import os
import pickle
import sys
import types
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any, final

from blake3 import blake3

from orch.sdk.launch.functions.bindings import Binding, watched_objects
from orch.sdk.launch.functions.bundle import Bundle
from orch.task.calls.picklers import CACHED, annotations_of, is_decorated
from orch.task.calls.standin import is_named

_ATOMS = frozenset({str, bytes, int, float, bool, complex, type(None), types.ModuleType})
_METHODS = frozenset({types.FunctionType, staticmethod, classmethod, property, CACHED})
_DERIVED = (
    "__annotat", "__slotnames__", "_abc_", "__dataclass_", "__pydantic_", "__attrs_", "__signature__", "__orig_bases__",
    "__parameters__", "__type_params__",
)  # fmt: skip
"""Starts of the attributes that Python and libraries derive from a class's definition, some of them at first use."""
_LARGE_BYTES = 1 << 20
_BLOCK_BYTES = 4 << 20
_MAX_THREADS = 4
"""A few cores read as fast as the memory can deliver."""
_KEY = os.urandom(16)


class _Digest:
    """A pickler's file."""

    def __init__(self) -> None:
        self.hash = blake3()

    def write(self, data: bytes | pickle.PickleBuffer) -> None:
        view = pickle.PickleBuffer(data).raw()
        if len(view) < _LARGE_BYTES:
            self.hash.update(view)
            return
        blocks = [view[start : start + _BLOCK_BYTES] for start in range(0, len(view), _BLOCK_BYTES)]
        threads = min(len(blocks), os.process_cpu_count() or 1, _MAX_THREADS)
        with ThreadPoolExecutor(threads, "orch-watch") as pool:
            for tag in (pool.map if threads > 1 else map)(_tag, blocks):
                self.hash.update(tag)


def _tag(data: memoryview) -> bytes:
    """GMAC, which is twice as fast as BLAKE3. No data can depend on the key, since no tag leaves the watch."""
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM  # slow, and most functions do without

    return AESGCM(_KEY).encrypt(bytes(12), b"", data)


class _Outliner(pickle.Pickler):
    """Writes code as its identity, with the values that a program can change in that code."""

    def __init__(self, file: _Digest) -> None:
        super().__init__(file, pickle.HIGHEST_PROTOCOL)
        self.identified: list[object] = []
        """A watch holds these objects, because a new object often gets the `id` of one that was freed."""

    def reducer_override(self, value: Any) -> Any:
        parts: list[object]
        if value is list:
            return NotImplemented
        if isinstance(value, types.FunctionType):
            parts = [self._identity(value.__code__), value.__defaults__, value.__kwdefaults__, vars(value)]
            parts += self._description(value)
            for cell in value.__closure__ or ():
                with suppress(ValueError):  # the variable has no value yet
                    parts.append(cell.cell_contents)
        elif isinstance(value, type | types.ModuleType):
            parts = [self._identity(value)]
            if isinstance(value, type) and (value.__module__ == "__main__" or not is_named(value)):
                parts += [type(value), value.__bases__, *self._description(value)]
                if isinstance(value, abc.ABCMeta):
                    parts.append(abc.get_cache_token())  # which each `register` changes
                members = ((name, member) for name, member in vars(value).items() if not name.startswith(_DERIVED))
                parts += [(name, self._member(member)) for name, member in members]
        elif is_decorated(value) or type(value) in (CACHED, staticmethod, classmethod):
            parts = [value.__wrapped__]
        elif type(value) is property:
            parts = [value.fget, value.fset, value.fdel]
        else:
            return NotImplemented
        return list, (), None, iter(parts)  # as items, which may refer to the value itself

    def _description(self, value: type | types.FunctionType) -> list[object]:
        """The names, the docstring and the annotations, from which programs make tools and schemas."""
        parts: list[object] = [value.__name__, value.__qualname__, value.__module__, value.__doc__]
        return parts + [(name, self._identity(annotation)) for name, annotation in annotations_of(value).items()]

    def _identity(self, value: object) -> int:
        self.identified.append(value)
        return id(value)

    def _member(self, member: object) -> object:
        """A built-in descriptor, such as a slot's, has no state and may not be picklable."""
        is_built_in = hasattr(type(member), "__get__") and not hasattr(member, "__dict__")
        return self._identity(member) if is_built_in and type(member) not in _METHODS else member


def _names_now() -> tuple[list[str], int]:
    return list(getattr(sys.modules.get("__main__"), "__dict__", ())), len(sys.modules)


@final
class CodeWatch:
    """Of a bundle that was just built with these `definitions` of `__main__`, for these `callables`."""

    def __init__(self, bundle: Bundle, definitions: Iterable[str], *callables: object) -> None:
        self._bindings = [*bundle.bindings, *(Binding(name, None, place=("__main__", [name])) for name in definitions)]
        self._callables = callables
        self._modules = bundle.modules
        self._objects, self._digest = self._observe()
        self._names = _names_now()

    def has_new_names(self) -> bool:
        """Whether a global or a module that the code has lacked may exist now."""
        return _names_now() != self._names

    def is_unchanged(self) -> bool:
        objects, digest = self._observe()
        is_same = len(objects) == len(self._objects) and all(map(operator.is_, objects, self._objects, strict=True))
        return is_same and digest is not None and digest == self._digest

    def _observe(self) -> tuple[list[object], bytes | None]:
        """The objects whose identities count, and a digest of their contents; None if they cannot be pickled."""
        values = [binding.present_value() for binding in self._bindings]
        objects = [*values, *(vars(module).get("__spec__") for module in self._modules)]  # a reload replaces a spec
        mutable = [value for value in (*values, *self._callables) if type(value) not in _ATOMS]
        if not mutable:
            return objects, b""
        for value in mutable:
            if type(value) is not types.FunctionType:
                objects += watched_objects(value)
        digest = _Digest()
        outliner = _Outliner(digest)
        try:
            outliner.dump(mutable)
        except Exception:  # any class may raise anything while it is pickled
            return objects, None
        return objects + outliner.identified, digest.hash.digest()
