"""The picklers for all that is more than plain data. `pickling` reads what they write."""

from __future__ import annotations

import contextlib
import functools
import io
import marshal
import os
import random
import sys
import types
import zlib
from pathlib import Path
from typing import Any

import cloudpickle

from .pickling import WARNINGS, Pieces, cached, exception, global_generator, trailer, undecorated
from .standin import LocalFunction, by_name, is_named

CACHED = type(functools.cache(abs))
UPLOADED = tuple(f"{Path(__file__).parents[3] / name}{os.sep}" for name in ("code", "lib/own"))
"""Where a task has the caller's modules."""
MAX_DEFINITION_BYTES = 256 << 10
_ANNOTATED = ("__annotations__", "__annotate_func__", "__annotations_cache__")
"""A class with annotations has one of these, depending on the Python and on whether they are evaluated."""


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
                return (LocalFunction, *value.by_value()[1:])
            if kind is CACHED and (module == "__main__" or not is_named(value)):
                return cached, (value.__wrapped__, value.cache_parameters())
            if module == "__main__" and isinstance(value, type):
                annotations_of(value)  # cloudpickle sends a class's annotations only once they are evaluated
        return super().reducer_override(value)


def annotations_of(value: type | types.FunctionType) -> dict[str, Any]:
    """Empty if they name what only a type checker imports. A class without annotations is left unchanged."""
    if isinstance(value, type) and not any(map(vars(value).get, _ANNOTATED)):
        return {}
    try:
        return value.__annotations__
    except Exception:  # from Python 3.14, this evaluates the user's expressions
        return {}


def is_decorated(value: object) -> bool:
    """`isinstance` does not do: the node's orch has its own copy of this package, which may be of another release."""
    bases = type(value).__mro__
    return any(base.__name__ == "LocalFunction" and base.__module__.endswith(".standin") for base in bases)


class LimitedBuffer(io.BytesIO):
    """Stops a pickler before it has copied a large value."""

    def __init__(self, limit: int) -> None:
        super().__init__()
        self._limit = limit

    def write(self, data: Any) -> int:
        if self.tell() + memoryview(data).nbytes > self._limit:
            raise OverflowError(f"larger than {self._limit >> 20} MiB")
        return super().write(data)


def dumps(value: object) -> bytes:
    buffer = io.BytesIO()
    Pickler(buffer).dump(value)
    return buffer.getvalue()


def dumps_result(value: object) -> list[bytes | memoryview]:
    """A pickle, and if needed a trailer with warnings and definitions, which a plain unpickler does not read.

    The pieces refer to the large buffers of the value.
    """
    buffer = Pieces()
    pickler = _ResultPickler(buffer)
    pickler.dump(value)
    if WARNINGS or pickler.uploaded:
        buffer.write(trailer(_definitions(frozenset(pickler.uploaded))))
    return buffer.pieces


class _Exception:
    """Stands for an exception of a class with an `__init__` of its own, which `pickle` would call with `args`."""

    def __init__(self, error: BaseException) -> None:
        self._error = error

    def __reduce__(self) -> tuple[Any, ...]:
        return exception, (type(self._error), self._error.args, vars(self._error))


def dumps_exception(error: BaseException) -> bytes:
    """As `dumps_result`, in one piece."""
    kind: Any = type(error)
    pickles_itself = kind.__reduce__ is not BaseException.__reduce__ or kind.__reduce_ex__ is not object.__reduce_ex__
    has_own_init = isinstance(kind.__init__, types.FunctionType)
    return b"".join(dumps_result(_Exception(error) if has_own_init and not pickles_itself else error))


def _is_uploaded(module: object) -> bool:
    """Whether a task has this module from the caller."""
    path = getattr(sys.modules.get(str(module)), "__dict__", {}).get("__file__")
    return module not in ("__main__", "__mp_main__") and isinstance(path, str) and path.startswith(UPLOADED)


class _ResultPickler(Pickler):
    """Notes the classes and functions of uploaded modules, which it pickles by name."""

    def __init__(self, file: Pieces) -> None:
        super().__init__(file)
        self.uploaded: set[tuple[str, str]] = set()

    def reducer_override(self, value: Any) -> Any:
        if isinstance(value, (type, types.FunctionType)) and _is_uploaded(value.__module__) and is_named(value):
            self.uploaded.add((value.__module__, value.__qualname__))
        return super().reducer_override(value)


class _DefinitionPickler(Pickler):
    """Identifies a class by its source, so that the results of all calls share one class in their reader."""

    def reducer_override(self, value: Any) -> Any:
        if isinstance(value, type) and _is_uploaded(value.__module__) and is_named(value):
            checksum = zlib.crc32(Path(by_name(value.__module__, "__file__")).read_bytes())
            identity = f"{value.__module__}:{value.__qualname__}:{checksum}"
            cloudpickle.cloudpickle._DYNAMIC_CLASS_TRACKER_BY_CLASS[value] = identity
        return super().reducer_override(value)


@functools.cache
def _definitions(names: frozenset[tuple[str, str]]) -> bytes:
    """These classes and functions by value, for a reader without their modules. Empty if they cannot travel."""
    registered = cloudpickle.list_registry_pickle_by_value()
    modules = {module for name, module in sys.modules.copy().items() if _is_uploaded(name) and name not in registered}
    buffer = LimitedBuffer(MAX_DEFINITION_BYTES)
    try:
        with contextlib.ExitStack() as registrations:
            for module in modules:
                cloudpickle.register_pickle_by_value(module)
                registrations.callback(cloudpickle.unregister_pickle_by_value, module)
            _DefinitionPickler(buffer).dump({name: by_name(*name) for name in names})
    except Exception:  # a global that a method uses may raise anything; a reader with the modules needs no copy
        return b""
    return zlib.compress(buffer.getvalue())
