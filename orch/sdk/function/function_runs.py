"""Starts the run of an `@orch.function`."""

from __future__ import annotations

import math
import os
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from orch.model.errors import BadRequest
from orch.model.runs.calls import MAX_CALLS, MAX_KEEP_SECONDS
from orch.model.spec.python.run_settings import FunctionSettings, rejected_by
from orch.sdk import cluster, runs
from orch.sdk.client.sync_client import Client
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.launch.functions import bundle, global_sides
from orch.sdk.launch.functions.arguments import Call
from orch.sdk.launch.functions.module_state import TaskEnvironment
from orch.sdk.launch.functions.withholding import withhold
from orch.sdk.launch.import_guard import check_not_importing
from orch.sdk.launch.settings.array_items import check_max_parallel
from orch.sdk.launch.settings.run_checks import item_stop, timeout_seconds
from orch.sdk.launch.settings.run_inputs import Volume
from orch.sdk.launch.settings.run_options import RunOptions
from orch.task.plan import Plan

if TYPE_CHECKING:
    from orch.sdk.function.owner import Owner


def options_of(settings: FunctionSettings) -> RunOptions:
    """Raises: TypeError for a wrong setting."""
    setup = settings.get("setup")
    reuse = settings.get("reuse")
    if setup is not None and not callable(setup):
        raise TypeError(f"setup is a function or a class, such as setup=load, not {setup!r:.60}")
    if not isinstance(reuse, bool | None):
        raise TypeError(f"reuse is True or False, not {reuse!r:.60}")
    if setup is not None and reuse is False:
        raise TypeError("setup keeps a worker's process between calls, so it cannot be combined with reuse=False")
    timeout_seconds(settings.get("timeout"))
    global_sides.check_form(settings.get("globals"))
    if settings.get("keep_warm") is not None:
        _check_keep_warm(settings)
    return RunOptions(settings, declared=FunctionSettings)


def check_function(settings: FunctionSettings) -> None:
    """As `options_of`, with a rule that an executor does not have."""
    options_of(settings)
    if settings.get("keep_warm") is not None and settings.get("reuse") is False:
        raise TypeError("keep_warm keeps a worker's process between calls, so it cannot be combined with reuse=False")


def _keep_seconds(settings: FunctionSettings) -> float:
    """Raises: TypeError."""
    given = settings.get("keep_warm")
    if isinstance(given, bool):
        raise TypeError(f'keep_warm is a duration such as "60s", or None, not {given}')
    seconds = timeout_seconds(given, "keep_warm") or 0
    if seconds > MAX_KEEP_SECONDS:
        raise TypeError(f"keep_warm is at most 24h, not {given!r}; `orch serve` keeps a program for longer")
    return seconds


def _check_keep_warm(settings: FunctionSettings) -> None:
    _keep_seconds(settings)
    for name in rejected_by("kept worker"):
        if settings.get(name):
            raise TypeError(
                f"{name} cannot be combined with keep_warm, whose calls share one worker and return only values: "
                "omit one of the two settings"
            )


def start_call(function: Callable[..., Any], settings: FunctionSettings, owner: Owner, call: Call) -> JobHandle:
    return _start(function, settings, owner, [call], 1)


def start_map(
    function: Callable[..., Any],
    settings: FunctionSettings,
    owner: Owner,
    iterables: Iterable[Iterable[Any]],
    max_parallel: int,
) -> JobHandle:
    check_max_parallel(max_parallel)
    if settings.get("nodes") is not None or settings.get("ray"):
        raise BadRequest("a function with nodes or ray makes one call for each run: use submit() for each item")
    calls: list[Call] = []
    for args in zip(*iterables, strict=True):
        if len(calls) == MAX_CALLS:
            raise BadRequest(f"map takes at most {MAX_CALLS} items; let each call handle a batch")
        calls.append((args, {}))
    return _start(function, settings, owner, calls, min(max_parallel, len(calls)))


def with_pinned_pip(settings: FunctionSettings) -> FunctionSettings:
    """The settings with the versions of the `pip` packages that the caller has installed."""
    if not settings.get("pip") or settings.get("requirements"):
        return settings
    from orch.sdk.launch.pins.caller_versions import with_caller_versions  # slow, and most functions do without

    return {**settings, "pip": with_caller_versions(settings["pip"])}


def checked_options(settings: FunctionSettings) -> RunOptions:
    """For a submission. Raises: BadRequest, TypeError."""
    check_not_importing()
    return options_of(with_pinned_pip(settings))


def environment_of(run: RunOptions, settings: FunctionSettings) -> TaskEnvironment:
    """What the function's modules will find in the task. `run` has the same `settings`."""
    global_sides.check_names(settings.get("globals"))
    return TaskEnvironment(
        names=run.variables.public,
        secrets=run.variables.secrets,
        volumes=[Volume.parse(text).destination for text in settings.get("volumes", ())],
        sides=settings.get("globals"),
    )


def _plan(settings: FunctionSettings, paths: Sequence[str], calls: int, workers: int) -> Plan:
    keeps_process = settings.get("setup") is not None or settings.get("keep_warm") is not None
    plan: Plan = {
        "calls": calls,
        "workers": workers,
        "paths": paths,
        "timeout": timeout_seconds(settings.get("timeout")),
        "reuse": keeps_process if settings.get("reuse") is None else bool(settings.get("reuse")),
    }
    if calls != 1:
        plan["stop"] = item_stop(settings)
    return plan


def _start(
    function: Callable[..., Any],
    settings: FunctionSettings,
    owner: Owner,
    calls: Sequence[Call],
    workers: int,
) -> JobHandle:
    run = checked_options(settings)
    environment = environment_of(run, settings)
    uploaded = run.root if run.uploads_directory else None
    setup = settings.get("setup")
    code = bundle.pickle_calls(
        function, calls, setup=setup, working_dir=uploaded, environment=environment, first=owner.first_sources
    )
    code, run.variables = withhold(code, run.variables, os.environ)
    plan = _plan(settings, code.paths, len(calls), workers)
    run.kind = {"function": {"calls": len(calls)}}
    return runs.start(run, getattr(function, "__name__", "function"), plan, code.entries)


class PoolRun(NamedTuple):
    """The job of a pool, ready to be started any number of times."""

    code: bundle.Bundle
    identify: Callable[[bundle.Bundle], str]
    """The fingerprint that the job would have with this bundle."""
    start: Callable[[], JobHandle]


def client_of(settings: FunctionSettings) -> Client:
    return (settings.get("cluster") or cluster.current()).client


def pool_run(run: RunOptions, settings: FunctionSettings, code: bundle.Bundle, name: str, workers: int) -> PoolRun:
    """For `keep_warm` and for an executor. `run` has the same `settings`."""
    from orch.sdk.launch.functions.fingerprint import code_digest, fingerprint  # most programs do without

    client = client_of(settings)
    code, run.variables = withhold(code, run.variables, os.environ)
    run.kind = {"kept_worker": {"keep_warm": f"{math.ceil(_keep_seconds(settings) * 1000)}ms"}}
    plan: Plan = {**_plan(settings, code.paths, calls=0, workers=workers), "keep_warm": True}
    return PoolRun(
        code,
        lambda given: fingerprint(run, code_digest(run, given), client),
        lambda: runs.start(run, name, plan, code.entries),
    )
