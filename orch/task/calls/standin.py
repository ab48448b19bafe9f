"""What a call sees of a decorated function that has travelled by value, and of orch in a task that lacks orch.

In a task without orch, this module is imported as `orch`, so that a project's modules import unchanged.
"""

from __future__ import annotations

import functools
import importlib
import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from typing import Any, NoReturn

IN_CALL = "ORCH_CALL"
"""An environment variable that is set in the processes of calls."""
LEFT_BEHIND = ...
"""The value of a setting that has not travelled with its function. Unpickling keeps this object's identity."""


class OrchError(Exception):
    """For `except` clauses and annotations."""


RemoteError = JobFileError = OrchError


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

    def __init__(
        self,
        function: Callable[..., Any],
        setup: Callable[[], Any] | None = None,
        settings: Mapping[str, Any] | None = None,
    ) -> None:
        functools.update_wrapper(self, function, updated=())
        self._function = function
        self._setup = setup
        self._settings: Any = settings or {}
        self._real: Any = None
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
        """For `pickle`: the function with the settings that may travel. A run's children use the run's cluster.

        The settings are state, because the program of an earlier release passes the arguments to its own class.
        """
        settings = {
            name: value if _travels(name, value) else LEFT_BEHIND
            for name, value in self._settings.items()
            if name not in ("cluster", "setup")
        }
        return LocalFunction, (self._function, self._setup), {"_settings": settings}

    def options(self, **settings: Any) -> LocalFunction:
        return LocalFunction(self._function, settings.get("setup", self._setup), {**self._settings, **settings})

    def submit(self, *args: Any, **kwargs: Any) -> Any:
        return self._decorated("submit").submit(*args, **kwargs)

    def map(self, *iterables: Any, **settings: Any) -> Any:
        return self._decorated("map").map(*iterables, **settings)

    def _decorated(self, method: str) -> Any:
        """The function as the task's orch decorates it. Raises: RuntimeError."""
        if self._real is None:
            orch = importlib.import_module("orch")
            if not hasattr(orch, "__path__"):  # this module stands in for orch
                raise RuntimeError(_lacks_orch(f"{method}()"))
            missing = [name for name, value in self._settings.items() if value is LEFT_BEHIND]
            if missing:
                given = ", ".join(f"{name}=..." for name in missing)
                raise RuntimeError(
                    f"{method}() inside a call lacks settings that may hold secrets, local paths or objects, and so "
                    f"have stayed with the caller: pass them again with .options({given})"
                )
            self._real = orch.function(self._function, **{**self._settings, "setup": self._setup})
        return self._real


def _travels(name: str, value: object) -> bool:
    """An upload is stored in clear, and a task without orch must be able to unpickle it."""
    if isinstance(value, (list, tuple)):
        return type(value) in (list, tuple) and all(_travels(name, item) for item in value)
    if type(value) is dict:
        return name not in ("env", "secrets") and all(_travels(name, item) for item in value.items())
    if type(value) is str:
        return "://" not in value and name not in ("working_dir", "project", "env_file")
    return type(value) in (type(None), bool, int, float)


def _lacks_orch(what: str) -> str:
    return f"orch is not installed in this task, so a call cannot use {what}: add orch to the run's project or image"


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
    raise RuntimeError(_lacks_orch(f"orch.{name}()"))
