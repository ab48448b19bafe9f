"""The part of `orch.joblib_backend` that runs in a worker."""

from __future__ import annotations

import functools
import importlib
import time
from collections.abc import Callable


def timed(batch: Callable[[], list[object]]) -> tuple[list[object], float]:
    """The results of a batch, and the seconds that it has taken."""
    began = time.perf_counter()
    results = batch()
    return results, time.perf_counter() - began


def warning_class(module: str, name: str) -> object:
    """The class that a filter names. If this Python lacks it, no code here can raise it, and a stand-in will do."""
    try:
        return functools.reduce(getattr, name.split("."), importlib.import_module(module))
    except (ImportError, AttributeError):
        return type(name, (Warning,), {})
