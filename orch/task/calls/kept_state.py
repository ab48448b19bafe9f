"""Prepares a kept worker's process for a call. The pickle of each call's arguments starts with a call of `prepare`.

A process applies each global that its caller has set again once (`sdk/launch/functions/bindings.py`). Each later call
repeats the assignment, because an earlier call may be cancelled.
"""

from __future__ import annotations

import json
import linecache
import os
import sys
import time

from .. import node_api
from .pickling import WARNINGS, Unpickler, loads

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from typing import Any

_newest: int | None = None
"""The number of the last assignment that this process has applied; None before its first call."""
_defined: set[str] = set()
"""The blobs that `define` has loaded."""


def dispatch(*arguments: Any) -> Any:
    """The function of an executor's job. The last argument has the call's function, after any value of `setup`."""
    function, args, kwargs = arguments[-1]
    return function(*arguments[:-1], *args, **kwargs)


def initialize(initializer: Callable[..., object], arguments: Sequence[object]) -> None:
    """The `setup` of an executor with an `initializer`."""
    initializer(*arguments)


def define(blob: str) -> None:
    """Add the functions and classes that a later call of an executor has brought. `__main__` keeps what it has."""
    if blob in _defined:
        return
    function, sources = loads(node_api.get(blob))
    for name, lines in json.loads(sources).items():
        linecache.cache[name] = (0, None, lines, name)
    main = vars(sys.modules["__main__"])
    earlier = dict(main)
    try:
        stream = Unpickler(function)
        stream.load()
        main.update(stream.load()[0])
    finally:
        main.update(earlier)
    _defined.add(blob)


def prepare(is_first: bool, assignments: Sequence[tuple[int, bytes]]) -> None:
    """`is_first` in its job. Each assignment has a number from 1, and a pickle of values by module and name."""
    global _newest
    if _newest is None:
        _newest = 0
        if not is_first:
            job, now = os.environ.get("NOMAD_JOB_ID", ""), time.strftime("%H:%M:%S %Z")
            WARNINGS.append(f"the worker of job {job} got a new process at {now}, without the state of earlier calls")
    for number, values in assignments:
        if number > _newest:
            for (module, name), value in loads(values).items():
                if module in sys.modules:  # a later import sets the global itself
                    setattr(sys.modules[module], name, value)
            _newest = number
