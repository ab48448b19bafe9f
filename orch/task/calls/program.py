"""The function of a run and its arguments, in the process of a call.

The function's part of the caller's `__main__` becomes this process's `__main__`, so that `pickle` finds it by name.
"""

from __future__ import annotations

import contextlib
import importlib
import io
import json
import linecache
import os
import pickle
import struct
import sys
import types
from collections.abc import Callable, Iterable
from importlib.machinery import ModuleSpec

from . import late_imports, withheld
from .pickling import WARNINGS, Unpickler, dumps_plain, loads
from .standin import leading_arguments

TYPE_CHECKING = False
if TYPE_CHECKING:
    import asyncio
    from typing import Any

DIRECTORY = "orch_calls"
"""Below `lib`: the files `function`, `variables`, `sources`, `arguments`, `offsets`, `pieces` and `gaps`."""
OFFSET = struct.Struct("<Q")
"""Where a call's record starts in `arguments`. A record is a pickle, or else a count of pickles and their spans."""
SPAN = struct.Struct("<QQ")
"""The start and the length of some bytes in `pieces`."""
COPIED_BYTES = 1 << 20
"""A longer pickle is not read whole."""
LOCAL = os.path.normpath(f"{__file__}/../../../..")
DATA = f"{LOCAL}/lib/{DIRECTORY}"


def _read(name: str) -> bytes:
    with open(f"{DATA}/{name}", "rb") as file:
        return withheld.filled(file.read(), name, DATA)


def load(main: types.ModuleType) -> tuple[Callable[..., Any], Callable[[], Any] | None]:
    """The function and its set-up; `main` receives what they use of the caller's `__main__`."""
    sys.modules["__main__"] = sys.modules["__mp_main__"] = main
    for name, lines in json.loads(_read("sources")).items():
        linecache.cache[name] = (0, None, lines, name)
    with _restoring_globals():
        stream = Unpickler(_read("function"))
        function, setup, _ = stream.load()
        definitions, script = stream.load()
        vars(main).update(definitions)
        if script:
            main.__file__ = f"{LOCAL}/{script}"
    return function, setup


def _restoring_globals() -> contextlib.AbstractContextManager[None]:
    """Surrounds the import of the caller's modules."""
    submodules, variables, inputs, watched = loads(_read("variables"))
    for name in submodules:
        with contextlib.suppress(ImportError):  # a module of the caller's system
            importlib.import_module(name)
    if not variables and not inputs:
        return contextlib.nullcontext()
    from .import_reads import ImportReads
    from .variables import Restorer

    return Restorer(variables, inputs, ImportReads(*watched)).importing()


class _Spans(io.RawIOBase):
    """Ranges of a file as one stream, so that an unpickler reads a large buffer straight into its object."""

    def __init__(self, file: io.FileIO, spans: Iterable[tuple[int, ...]]) -> None:
        self._file = file
        self._spans = iter(spans)
        self._left = 0

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        while not self._left:
            if (span := next(self._spans, None)) is None:
                return 0
            self._file.seek(span[0])
            self._left = span[1]
        count = self._file.readinto(memoryview(buffer)[: self._left]) or 0
        self._left -= count
        return count


def _load_last(name: str, spans: Iterable[tuple[int, ...]], pickles: int) -> Any:
    with open(f"{DATA}/{name}", "rb", buffering=0) as file:
        stream = Unpickler(io.BufferedReader(_Spans(file, spans)))
        for _ in range(pickles - 1):
            stream.load()  # shared objects, which the call's own pickle finds in the memo
        return stream.load()


class Program:
    """Makes calls, after running the set-up once."""

    def __init__(self) -> None:
        main = types.ModuleType("__main__")
        main.__spec__ = ModuleSpec(f"{__package__}.spawned", None)
        self._loop: asyncio.AbstractEventLoop | None = None
        self._arguments = os.open(f"{DATA}/arguments", os.O_RDONLY)
        self._offsets = os.open(f"{DATA}/offsets", os.O_RDONLY)
        self.function, setup = load(main)
        self.state = leading_arguments(self.awaited(setup()) if setup else None)

    def arguments(self, number: int) -> Any:
        """The positional and the keyword arguments of a call."""
        if sys.platform == "win32":
            raise NotImplementedError
        (start,), (end,) = OFFSET.iter_unpack(os.pread(self._offsets, 2 * OFFSET.size, number * OFFSET.size))
        if end - start > COPIED_BYTES and os.pread(self._arguments, 1, start) == pickle.PROTO:
            return _load_last("arguments", [(start, end - start)], 1)
        record = os.pread(self._arguments, end - start, start)
        if record.startswith(pickle.PROTO):
            return loads(record)
        return _load_last("pieces", SPAN.iter_unpack(record[1:]), record[0])

    def pickled(self, value: object) -> list[bytes | memoryview]:
        """The pieces of a call's result. Only the first result of a process has the warnings."""
        data = dumps_plain(value)
        if data is None:
            with late_imports.importing():
                from .picklers import dumps_result
            data = dumps_result(value)
        WARNINGS.clear()
        return data

    def awaited(self, value: Any) -> Any:
        """One event loop serves the set-up and all calls, so that they can share connections."""
        if not isinstance(value, types.CoroutineType):
            return value
        import asyncio  # slow, and most functions do without

        if self._loop is None:
            self._loop = asyncio.new_event_loop()
        asyncio.set_event_loop(self._loop)
        return self._loop.run_until_complete(value)
