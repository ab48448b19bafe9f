"""Pickles a call of a function with `keep_warm`, and the function again only if that may have changed."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from orch.model.spec.python.run_settings import FunctionSettings
from orch.sdk.function import function_runs
from orch.sdk.function.function_runs import PoolRun
from orch.sdk.function.owner import Owner
from orch.sdk.kept_worker.kept_call import KeptCall
from orch.sdk.kept_worker.kept_workers import KeptWorker, KnownCode
from orch.sdk.launch.functions import bundle
from orch.sdk.launch.functions.arguments import Call
from orch.sdk.launch.functions.bundle import Bundle
from orch.sdk.launch.functions.code_watch import CodeWatch
from orch.sdk.launch.functions.fingerprint import depends_only_on_objects, settings_key
from orch.task.calls.picklers import is_decorated


def submit(function: Callable[..., Any], settings: FunctionSettings, owner: Owner, call: Call) -> KeptCall:
    """Raises: OrchError."""
    run, environment = function_runs.prepare(settings)
    name, setup = getattr(function, "__name__", "function"), settings.get("setup")
    worker = owner.worker_for(settings_key(run, function_runs.client_of(settings)), setup, KeptWorker)

    def build() -> tuple[PoolRun, bytes]:
        code, arguments = bundle.pickle_kept_call(
            function,
            call,
            setup=setup,
            working_dir=run.root if run.uploads_directory else None,
            environment=environment,
            first=owner.first_sources,
            earlier=worker.argument_uses,
        )
        return function_runs.pool_run(run, settings, code, name, workers=1), arguments

    known = worker.known_code
    if known is not None and not known.watch.has_new_names() and known.watch.is_unchanged():
        arguments, uses = bundle.pickle_arguments(call)
        if known.uses.covers(uses):
            return worker.submit(name, arguments, known.bindings, lambda: known.fingerprint, lambda: build()[0].start())
    worker.known_code = None
    uses = worker.argument_uses.copy()  # another thread's call may add what this bundle lacks
    pool, arguments = build()
    if not (depends_only_on_objects(settings, pool.code) and _can_be_watched(pool.code)):
        return worker.submit(name, arguments, pool.code.bindings, lambda: pool.identify(pool.code), pool.start)
    watch = CodeWatch(pool.code, uses.definitions, function, setup)
    fingerprint = pool.identify(pool.code)
    worker.known_code = KnownCode(watch, uses, fingerprint, pool.code.bindings)
    return worker.submit(name, arguments, pool.code.bindings, lambda: fingerprint, pool.start)


def _can_be_watched(code: Bundle) -> bool:
    """A watch would keep a decorated function, and so that function's worker."""
    return not any(is_decorated(binding.value) for binding in code.bindings)
