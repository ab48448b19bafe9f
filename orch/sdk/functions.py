"""Python as the workload: functions and scripts that run as ordinary batch jobs.

@orch.function(cpus=2, gpus=1, memory="8GiB", pip=["scikit-learn"], retries=2)
def train(rate): ...

train.submit(0.01).result(timeout=600)
train.map(rates, max_parallel=8).results()
"""

from __future__ import annotations

import math
import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, fields
from datetime import timedelta
from typing import Any, Final, Generic, ParamSpec, TypeVar, cast, overload

from orch.model.calls import MAX_CALLS
from orch.model.errors import BadRequest
from orch.model.values import SECOND
from orch.sdk import bundle, cluster
from orch.sdk.arguments import Call
from orch.sdk.handle import JobHandle
from orch.sdk.module_state import TaskEnvironment
from orch.sdk.run_inputs import secret_values
from orch.sdk.runs import RunOptions
from orch.sdk.sweeps import check_max_parallel
from orch.sdk.task.plan import Plan
from orch.sdk.task.standin import IN_CALL, LocalFunction, nested_run_error
from orch.spec.durations import parse_duration

P = ParamSpec("P")
R = TypeVar("R")

DEFAULT_PARALLEL: Final = 100


@dataclass(frozen=True, kw_only=True)
class CallOptions:
    """How a worker makes calls."""

    setup: Callable[[], Any] | None = None
    reuse: bool | None = None
    timeout: float | str | timedelta | None = None

    def __post_init__(self) -> None:
        if self.setup is not None and not callable(self.setup):
            raise TypeError(f"setup is a function or a class, such as setup=load, not {self.setup!r:.60}")
        if not isinstance(self.reuse, bool | None):
            raise TypeError(f"reuse is True or False, not {self.reuse!r:.60}")
        if self.setup is not None and self.reuse is False:
            raise TypeError("setup keeps a worker's process between calls, so it cannot be combined with reuse=False")
        if self.timeout is not None and not 0 < self.seconds < math.inf:
            raise TypeError(f'timeout is a positive number of seconds or a string such as "10m", not {self.timeout!r}')

    @property
    def seconds(self) -> float:
        """The timeout; 0 if there is none, or if it is invalid."""
        if isinstance(self.timeout, timedelta):
            return self.timeout.total_seconds()
        try:
            return parse_duration(self.timeout) / SECOND if isinstance(self.timeout, str) else float(self.timeout or 0)
        except (TypeError, ValueError):
            return 0


def _options_of(settings: Mapping[str, Any]) -> tuple[CallOptions, RunOptions]:
    """Raises: TypeError for a wrong setting."""
    own = {one.name: settings[one.name] for one in fields(CallOptions) if one.name in settings}
    return CallOptions(**own), RunOptions().changed({name: one for name, one in settings.items() if name not in own})


class Function(LocalFunction, Generic[P, R]):
    """A function that can run on the cluster. Calling it directly runs it here."""

    def __init__(self, function: Callable[P, R], settings: Mapping[str, Any]) -> None:
        super().__init__(function, settings.get("setup"))
        self._settings = settings

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R:
        return cast(R, super().__call__(*args, **kwargs))

    def options(self, **settings: Any) -> Function[P, R]:
        """The same function with other settings."""
        return Function(self._function, _checked({**self._settings, **settings}))

    def submit(self, *args: P.args, **kwargs: P.kwargs) -> JobHandle:
        """Start one call; `result()` of the job returns its value."""
        return self._start("submit()", [(args, kwargs)], 1)

    def map(self, *iterables: Iterable[Any], max_parallel: int = DEFAULT_PARALLEL) -> JobHandle:
        """Start a call for each item, at most `max_parallel` at a time; `results()` returns the values in order."""
        check_max_parallel(max_parallel)
        if self._settings.get("nodes") is not None or self._settings.get("ray"):
            raise BadRequest("a function with nodes or ray makes one call for each run: use submit() for each item")
        calls: list[Call] = []
        for args in zip(*iterables, strict=True):
            if len(calls) == MAX_CALLS:
                raise BadRequest(f"map takes at most {MAX_CALLS} items; let each call handle a batch")
            calls.append((args, {}))
        return self._start("map()", calls, min(max_parallel, len(calls)))

    def _start(self, method: str, calls: Sequence[Call], workers: int) -> JobHandle:
        if IN_CALL in os.environ and self._settings.get("cluster") is None and not cluster.is_named():
            raise BadRequest(nested_run_error(method))
        own, run = _options_of(self._settings)
        uploaded = None if run.working_dir is None and run.project is None else run.root
        environment = TaskEnvironment(run.task.get("env") or (), secret_values(run.secrets))
        entries, paths = bundle.pickle_calls(
            self._function, calls, setup=own.setup, working_dir=uploaded, environment=environment
        )
        plan: Plan = {"calls": len(calls), "workers": workers, "paths": paths, "timeout": own.seconds or None}
        name = getattr(self._function, "__name__", "function")
        return run.start(name, {**plan, "reuse": bool(own.reuse) or own.setup is not None}, entries)


def _checked(settings: Mapping[str, Any]) -> Mapping[str, Any]:
    """A wrong setting is reported where it is written; a call that imports the module does not check it again."""
    if IN_CALL not in os.environ:
        _options_of(settings)
    return settings


@overload
def function(target: Callable[..., R], /, *, setup: Callable[[], Any], **settings: Any) -> Function[..., R]: ...
@overload
def function(target: Callable[P, R], /, **settings: Any) -> Function[P, R]: ...
@overload
def function(*, setup: Callable[[], Any], **settings: Any) -> Callable[[Callable[..., R]], Function[..., R]]: ...
@overload
def function(**settings: Any) -> Callable[[Callable[P, R]], Function[P, R]]: ...
def function(target: Callable[..., Any] | None = None, /, **settings: Any) -> Any:
    """Decorate a function so that it can run on the cluster.

    setup: a function or class that each worker calls once; a value other than None is each call's first argument.
    reuse: a worker keeps its process between calls, as with `setup`. timeout: for each call, in seconds or as `"10m"`.
    pip: requirements to install, cached on each node. image: a container image with the caller's Python version.
    requirements: requirements files. project: a directory with a pyproject.toml, and maybe a uv.lock.
    secrets: names of environment variables, or a mapping. volumes: such as `["data:/data:ro"]`.
    outputs: paths that `download()` fetches. checkpoint: a directory that the next attempt finds.
    resume: an earlier run, or its ID, whose checkpoint this run starts from.
    include, exclude: paths or globs to add to the upload, and to omit.
    nodes: make one call on this many nodes at once. ray: give the call a Ray cluster on those nodes.
    retries: further attempts after an exception or a crash. working_dir: a directory to upload.
    requirements, project, secrets, volumes, outputs, checkpoint, nodes, ray: as the flags of `orch run`.
    time_limit: for each worker, such as `"2h"`.
    namespace, priority, node_pool, datacenters, after, regions, notify: as for a job.
    cluster: where to run. Any other setting is one of `orch.Task`: cpus, gpus, gpu_memory, memory (1 GiB), env, ...
    """
    _checked(settings)
    return Function(target, settings) if target is not None else lambda later: Function(later, settings)
