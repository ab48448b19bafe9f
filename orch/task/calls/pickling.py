"""How values travel between a caller and its calls. Both sides use this module.

Pickles name its functions. Importing cloudpickle takes longer than a small call, so all that needs it is in `picklers`.
"""

from __future__ import annotations

import builtins
import functools
import importlib
import io
import pickle
import struct
import sys
import types

from .buffers import LARGE_BYTES, large_buffer
from .standin import by_name

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any, NoReturn

PACKAGES = ("orch.task.", "orch_task.")
"""The names of the task package in a caller and in a task."""
_OWN_PACKAGE = __name__.removesuffix("calls.pickling")
TRACKER_POSITIONS = {"_make_skeleton_class": 4, "_make_skeleton_enum": 5}
"""cloudpickle's class constructors, and which argument identifies the class across processes."""
TRAILER_MARK = b"orch"
"""No pickle ends with these bytes."""
TRAILER_END = struct.Struct("<I4s")
WARNINGS: list[str] = []
"""What this process of a task tells the readers of its results."""


def imported(module: str) -> types.ModuleType:
    return importlib.import_module(module)


def namespace(module: str) -> dict[str, object]:
    return vars(importlib.import_module(module))


def undecorated(module: str, qualname: str) -> Any:
    """The function behind an `@orch.function` of a module."""
    importlib.import_module(module)
    return by_name(module, qualname).__wrapped__


def cached(function: Callable[..., Any], parameters: dict[str, Any]) -> Any:
    return functools.lru_cache(**parameters)(function)


def exception(kind: type[BaseException], args: tuple[Any, ...], attributes: dict[str, Any]) -> BaseException:
    """An exception whose `__init__` is not called again, because that may take other parameters than `args`."""
    error = kind.__new__(kind, *args)
    object.__setattr__(error, "args", args)  # the class may be frozen
    vars(error).update(attributes)
    return error


def global_generator(module: str, name: str) -> Any:
    return namespace(module)[name]


def blank_function(code: types.CodeType, variables: dict[str, Any]) -> types.FunctionType:
    """A function that `fill_function` completes. The values that it uses may refer to the function itself."""
    variables["__builtins__"] = vars(builtins)
    return types.FunctionType(code, variables, closure=tuple(types.CellType() for _ in code.co_freevars))


def fill_function(function: types.FunctionType, state: dict[str, Any]) -> None:
    vars(function).update(state["attributes"])
    function.__globals__.update(state["globals"])
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        if name in state["closure"]:
            cell.cell_contents = state["closure"][name]
    for name, value in state["slots"].items():
        setattr(function, name, value)


class Unpickler(pickle.Unpickler):
    """Leaves the classes of this process as they are: cloudpickle would overwrite them with the pickled copies."""

    def __init__(self, data: bytes | io.BufferedReader, definitions: bytes = b"") -> None:
        super().__init__(data if isinstance(data, io.BufferedReader) else io.BytesIO(data))
        self._definitions = definitions
        self._known: list[type] = []

    def find_class(self, module: str, name: str) -> Any:
        for package in PACKAGES:
            if module.startswith(package):
                module = _OWN_PACKAGE + module.removeprefix(package)
        try:
            found = super().find_class(module, name)
        except (Exception, SystemExit):  # the module is missing, or its import needs the submitter's files
            import zlib

            copies = loads(zlib.decompress(self._definitions)) if self._definitions else {}
            if (module, name) not in copies:
                raise
            return copies[module, name]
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


class Pieces:
    """A pickler's file. A pickler writes each large buffer separately, without copying the buffer."""

    def __init__(self) -> None:
        self.pieces: list[bytes | memoryview] = []
        self.size = 0

    def write(self, data: bytes | bytearray | pickle.PickleBuffer) -> None:
        piece = data if isinstance(data, bytes) else pickle.PickleBuffer(data).raw()
        self.pieces.append(piece)
        self.size += len(piece)

    def joined(self) -> bytes | memoryview:
        """A copy, which later changes to the pickled objects leave alone."""
        if self.size <= LARGE_BYTES:
            return b"".join(self.pieces)
        buffer = large_buffer(self.size)
        start = 0
        for piece in self.pieces:
            buffer[start : start + len(piece)] = piece
            start += len(piece)
        return buffer


class _PlainPickler(pickle.Pickler):
    """`pickle` handles numbers, text, bytes and the built-in containers without asking for a reducer."""

    def reducer_override(self, value: object) -> NoReturn:
        raise pickle.PicklingError


def dumps_plain(value: object) -> list[bytes | memoryview] | None:
    """What `picklers.dumps_result` returns for plain data; None if the result needs that function."""
    buffer = Pieces()
    try:
        _PlainPickler(buffer, pickle.HIGHEST_PROTOCOL).dump(value)
    except (pickle.PicklingError, RecursionError):
        return None
    if WARNINGS:
        buffer.write(trailer(b""))
    return buffer.pieces


def trailer(definitions: bytes) -> bytes:
    """What follows the pickle of a result."""
    data = pickle.dumps((WARNINGS, definitions))
    return data + TRAILER_END.pack(len(data), TRAILER_MARK)


def loads(data: bytes) -> Any:
    """The value of a pickle, which may have the trailer of a result. Logs the trailer's warnings."""
    if not data.endswith(TRAILER_MARK):
        return Unpickler(data).load()
    size, _ = TRAILER_END.unpack(data[-TRAILER_END.size :])
    warnings, definitions = pickle.loads(data[-TRAILER_END.size - size : -TRAILER_END.size])
    for warning in warnings:
        log_once(warning)
    return Unpickler(data, definitions).load()


@functools.cache
def log_once(warning: str) -> None:
    import logging  # slow, and a task does without

    logging.getLogger("orch.sdk").warning("%s", warning)
