"""Python as the workload: functions and scripts that run as ordinary batch jobs.

@orch.function(cpus=2, gpus=1, memory="8GiB", pip=["scikit-learn"], retries=2)
def train(rate): ...

train.submit(0.01).result(timeout=600)
train.map(rates, max_parallel=8).results()

A call imports this module with the module of its function, so all that starts a run is imported only when it is used.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Coroutine, Iterable
from typing import TYPE_CHECKING, Any, ParamSpec, TypeVar, Unpack, cast, overload

from orch.formats.decorated import RecognizedFunction
from orch.model.values import DEFAULT_PARALLEL
from orch.sdk.function.owner import Owner
from orch.task.calls.standin import IN_CALL

if TYPE_CHECKING:
    from orch.model.spec.python.run_settings import CallSettings, FunctionSettings
    from orch.sdk.jobs.handle import JobHandle

P = ParamSpec("P")
R = TypeVar("R")
T = TypeVar("T")


class Function[**P, R](RecognizedFunction):
    """A function that can run on the cluster. Calling it directly runs it here."""

    def __init__(self, function: Callable[P, R], settings: FunctionSettings, owner: Owner | None = None) -> None:
        super().__init__(function, settings.get("setup"))
        self._settings = settings
        self._owner = owner or Owner()

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R:
        return cast(R, super().__call__(*args, **kwargs))

    def __getattr__(self, name: str) -> Any:
        try:
            return super().__getattr__(name)
        except AttributeError:
            if name.startswith("_"):
                raise
        from orch.sdk.jobs import habits

        own_name = self.__dict__.get("__name__", "f")
        raise habits.missing(f"the orch function {own_name}", name, habits.OF_FUNCTIONS, own_name)

    def options(self, **settings: Unpack[FunctionSettings]) -> Function[P, R]:  # type: ignore[override]
        """The same function with other settings. Copies with equal settings share a kept worker."""
        return Function(self._function, _checked({**self._settings, **settings}), self._owner.for_copy())

    @overload
    def submit(self: Function[P, Coroutine[Any, Any, T]], *args: P.args, **kwargs: P.kwargs) -> JobHandle[T]: ...
    @overload
    def submit(self, *args: P.args, **kwargs: P.kwargs) -> JobHandle[R]: ...
    def submit(self, *args: P.args, **kwargs: P.kwargs) -> JobHandle:
        """Start one call; `result()` of the job returns its value. With `keep_warm`, calls share a job and a worker."""
        from orch.sdk.function.function_runs import start_call
        from orch.sdk.launch.project.defaults import with_defaults

        settings = with_defaults(self._settings, "call")
        if settings.get("keep_warm") is None:
            return start_call(self._function, settings, self._owner, (args, kwargs))
        from orch.sdk.kept_worker import kept_function  # most programs do without

        return kept_function.submit(self._function, settings, self._owner, (args, kwargs))

    @overload
    def map(
        self: Function[P, Coroutine[Any, Any, T]], *iterables: Iterable[Any], max_parallel: int = DEFAULT_PARALLEL
    ) -> JobHandle[T]: ...
    @overload
    def map(self, *iterables: Iterable[Any], max_parallel: int = DEFAULT_PARALLEL) -> JobHandle[R]: ...
    def map(self, *iterables: Iterable[Any], max_parallel: int = DEFAULT_PARALLEL) -> JobHandle:
        """Start a call for each item, at most `max_parallel` at a time; iterating the job gives the values."""
        from orch.sdk.function.function_runs import start_map
        from orch.sdk.launch.project.defaults import with_defaults

        return start_map(self._function, with_defaults(self._settings, "map"), self._owner, iterables, max_parallel)


def _checked(settings: FunctionSettings) -> FunctionSettings:
    """A wrong setting is reported where it is written; a call that imports the module does not check it again."""
    if IN_CALL not in os.environ:
        from orch.sdk.function.function_runs import check_function

        check_function(settings)
    return settings


@overload
def function[R](
    target: Callable[..., R], /, *, setup: Callable[[], Any], **settings: Unpack[CallSettings]
) -> Function[..., R]: ...
@overload
def function[**P, R](
    target: Callable[P, R], /, *, setup: None = None, **settings: Unpack[CallSettings]
) -> Function[P, R]: ...
@overload
def function(
    *, setup: Callable[[], Any], **settings: Unpack[CallSettings]
) -> Callable[[Callable[..., R]], Function[..., R]]: ...
@overload
def function(*, setup: None = None, **settings: Unpack[CallSettings]) -> Callable[[Callable[P, R]], Function[P, R]]: ...
def function(target: Callable[..., Any] | None = None, /, **settings: Unpack[FunctionSettings]) -> Any:
    """Decorate a function so that it can run on the cluster.

    The result is a `Function`, which has `submit`, `map` and `options`. The reference lists the run settings.
    """
    _checked(settings)
    return Function(target, settings) if target is not None else lambda later: Function(later, settings)
