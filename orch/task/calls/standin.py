"""What a call sees of orch: decorated functions are plain functions there.

In a task without orch, this module is imported as `orch`, so that a project's modules import unchanged.
"""

from __future__ import annotations

import functools
import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any, NoReturn

IN_CALL = "ORCH_CALL"
"""An environment variable that is set in the processes of calls."""


class OrchError(Exception):
    """For `except` clauses and annotations."""


RemoteError = JobFileError = OrchError


def nested_run_error(name: str) -> str:
    return (
        f"{name} cannot start a run from inside a call. Call the function directly, or start the run from the "
        'submitting program; in a module that calls import, put that code under `if __name__ == "__main__":`'
    )


def by_name(module: object, qualname: object) -> Any:
    """What an imported module has under this dotted name, or None."""
    if not isinstance(module, str) or not isinstance(qualname, str):
        return None
    found: Any = sys.modules.get(module)
    for name in qualname.split("."):
        found = getattr(found, name, None)
    return found


def is_named(value: object) -> bool:
    """Whether `pickle` can refer to a function or class by its name."""
    return by_name(getattr(value, "__module__", None), getattr(value, "__qualname__", None)) is value


class LocalFunction:
    """A decorated function, as far as it runs in this process."""

    def __init__(self, function: Callable[..., Any], setup: Callable[[], Any] | None = None) -> None:
        functools.update_wrapper(self, function, updated=())
        self._function = function
        self._setup = setup
        self._state: tuple[Any, ...] | None = None

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        if self._state is None:
            self._state = leading_arguments(self._setup() if self._setup else None)
        return self._function(*self._state, *args, **kwargs)

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return getattr(self._function, name)

    def __reduce__(self) -> str | tuple[Any, ...]:
        return self.__dict__["__qualname__"] if is_named(self) else self.by_value()

    def by_value(self) -> tuple[Any, ...]:
        """For `pickle`: the function without its settings."""
        return LocalFunction, (self._function, self._setup)

    def options(self, **settings: Any) -> LocalFunction:
        return LocalFunction(self._function, settings.get("setup", self._setup))

    def submit(self, *args: Any, **kwargs: Any) -> Any:
        raise RuntimeError(nested_run_error("submit()"))

    def map(self, *iterables: Any, **settings: Any) -> Any:
        raise RuntimeError(nested_run_error("map()"))


def leading_arguments(state: object) -> tuple[Any, ...]:
    """What a function receives of the value of its `setup`."""
    return () if state is None else (state,)


def function(target: Callable[..., Any] | None = None, /, **settings: Any) -> Any:
    """As `orch.function`."""
    setup = settings.get("setup")
    return LocalFunction(target, setup) if target is not None else lambda later: LocalFunction(later, setup)


def save_complete(*, wait: bool = False) -> None:
    """As `orch.save_complete`."""
    from .. import saving

    saving.save_complete(wait=wait)


class _Unavailable:
    """Any other name of orch. A module may build settings with it, but nothing can be done with them."""

    def __init__(self, *args: object, **kwargs: object) -> None:
        pass

    def __getattr__(self, name: str) -> NoReturn:
        raise AttributeError(f"orch is not installed in this task, so orch.{type(self).__name__}(...) has no {name}")


def __getattr__(name: str) -> Any:
    if name.startswith("_") or IN_CALL not in os.environ:
        raise AttributeError(name)
    if name in ("submit", "submit_async", "run_script", "job"):
        return functools.partial(_reject, name)
    return type(name, (_Unavailable,), {})


def _reject(name: str, *args: object, **kwargs: object) -> NoReturn:
    raise RuntimeError(f"orch is not installed in this task, so a call cannot use orch.{name}()")
