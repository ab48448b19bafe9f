"""The function of a run and its arguments, in the process of a call.

The function's part of the caller's `__main__` becomes this process's `__main__`, so that `pickle` finds it by name.
"""

from __future__ import annotations

import importlib
import json
import linecache
import os
import struct
import sys
import types
from collections.abc import Callable
from importlib.machinery import ModuleSpec
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .pickling import Unpickler, is_literal, loads
from .standin import leading_arguments

if TYPE_CHECKING:
    import asyncio

DIRECTORY = "orch_calls"
"""Below `lib`: the files `function`, `sources`, `arguments` and `offsets`."""
OFFSET = struct.Struct("<Q")
LOCAL = Path(__file__).parents[2]
DATA = LOCAL / "lib" / DIRECTORY


def load(main: types.ModuleType) -> tuple[Callable[..., Any], Callable[[], Any] | None]:
    """The function and its set-up; `main` receives what they use of the caller's `__main__`."""
    sys.modules["__main__"] = sys.modules["__mp_main__"] = main
    for name, lines in json.loads((DATA / "sources").read_bytes()).items():
        linecache.cache[name] = (0, None, lines, name)
    stream = Unpickler((DATA / "function").read_bytes())
    function, setup, _ = stream.load()
    definitions, script, variables = stream.load()
    vars(main).update(definitions)
    if script:
        main.__file__ = str(LOCAL / script)
    for module, name, literal, data in variables:
        try:
            imported = importlib.import_module(module)
        except ImportError:  # the function may not need this module of its package; if it does, its own import fails
            continue
        restore(vars(imported), name, literal, data)
    return function, setup


def restore(variables: dict[str, object], name: str, literal: object, data: bytes) -> None:
    """Give a module's variable the caller's value, unless the import itself has changed the variable here."""
    if not is_literal(variables.get(name), literal):
        return
    value, present = loads(data), variables[name]
    if not is_literal(present, literal):
        return
    if isinstance(present, (dict, list, set)) and type(value) is type(present):  # other modules may have imported it
        present.clear()
        (present.extend if isinstance(present, list) else present.update)(value)
    else:
        variables[name] = value


class Program:
    """Makes calls, after running the set-up once."""

    def __init__(self) -> None:
        main = types.ModuleType("__main__")
        main.__spec__ = ModuleSpec(f"{__package__}.spawned", None)
        self._loop: asyncio.AbstractEventLoop | None = None
        self._arguments, self._offsets = (os.open(DATA / name, os.O_RDONLY) for name in ("arguments", "offsets"))
        self.function, setup = load(main)
        self.state = leading_arguments(self.awaited(setup()) if setup else None)

    def arguments(self, number: int) -> Any:
        """The positional and the keyword arguments of a call."""
        if sys.platform == "win32":
            raise NotImplementedError
        (start,), (end,) = OFFSET.iter_unpack(os.pread(self._offsets, 2 * OFFSET.size, number * OFFSET.size))
        return loads(os.pread(self._arguments, end - start, start))

    def awaited(self, value: Any) -> Any:
        """One event loop serves the set-up and all calls, so that they can share connections."""
        if not isinstance(value, types.CoroutineType):
            return value
        import asyncio  # slow, and most functions do without

        if self._loop is None:
            self._loop = asyncio.new_event_loop()
        asyncio.set_event_loop(self._loop)
        return self._loop.run_until_complete(value)
