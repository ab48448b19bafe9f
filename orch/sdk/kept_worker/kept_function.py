"""Pickles a call of a function with `keep_warm`, and the function again only if that may have changed."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any

from orch.model.spec.python.run_settings import FunctionSettings
from orch.sdk.client.sync_client import Client
from orch.sdk.function import function_runs
from orch.sdk.function.function_runs import PoolRun
from orch.sdk.function.owner import Owner
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.kept_worker.kept_call import KeptCall
from orch.sdk.kept_worker.kept_workers import KeptWorker, KnownCode
from orch.sdk.launch.functions import bundle
from orch.sdk.launch.functions.arguments import Call
from orch.sdk.launch.functions.bundle import Bundle
from orch.sdk.launch.functions.code_watch import CodeWatch
from orch.sdk.launch.functions.fingerprint import (
    CodeDigest,
    code_digest,
    depends_only_on_objects,
    fingerprint,
    settings_key,
)
from orch.sdk.launch.import_guard import check_not_importing
from orch.sdk.launch.settings.run_options import RunOptions
from orch.task.calls.picklers import is_decorated


def submit(function: Callable[..., Any], settings: FunctionSettings, owner: Owner, call: Call) -> KeptCall:
    """Raises: OrchError."""
    check_not_importing()
    name, setup = getattr(function, "__name__", "function"), settings.get("setup")
    client = function_runs.client_of(settings)
    worker = owner.worker_for(settings_key(function_runs.with_pinned_pip(settings), client), setup, KeptWorker)

    def build(run: RunOptions) -> tuple[PoolRun, bytes | memoryview]:
        code, arguments = bundle.pickle_kept_call(
            function,
            call,
            setup=setup,
            working_dir=run.root if run.uploads_directory else None,
            environment=function_runs.environment_of(run, settings),
            first=owner.first_sources,
            earlier=worker.argument_uses,
        )
        return function_runs.pool_run(run, settings, code, name, workers=1), arguments

    def start() -> JobHandle:
        return build(function_runs.checked_options(settings))[0].start()

    def identify(code: CodeDigest) -> str:
        return fingerprint(function_runs.checked_options(settings), code, client)

    known = worker.known_code
    if known is not None and _holds(known, client):
        arguments, uses = bundle.pickle_arguments(call)
        if known.uses.covers(uses):
            again = functools.partial(identify, known.digest)
            return worker.submit(name, arguments, known.bindings, known.fingerprint, again, start)
    worker.known_code = None
    uses = worker.argument_uses.copy()  # another thread's call may add what this bundle lacks
    run = function_runs.checked_options(settings)
    pool, arguments = build(run)
    watch = CodeWatch(pool.code, uses.definitions, function, setup) if _can_be_watched(pool.code) else None
    digest = code_digest(run, pool.code)
    present = fingerprint(run, digest, client)
    if watch is not None:
        worker.known_code = KnownCode(watch, uses, run, digest, present, pool.code.bindings)
    return worker.submit(name, arguments, pool.code.bindings, present, lambda: pool.identify(pool.code), pool.start)


def _holds(known: KnownCode, client: Client) -> bool:
    """Whether a new bundle would give the known fingerprint."""
    if known.watch.has_new_names() or not known.watch.is_unchanged():
        return False
    if depends_only_on_objects(known.run.settings):
        return True
    return fingerprint(known.run.for_next_submission(), known.digest, client) == known.fingerprint


def _can_be_watched(code: Bundle) -> bool:
    """A watch sees no files. It would also keep a decorated function, and so that function's worker."""
    return code.needs_no_files and not any(is_decorated(binding.value) for binding in code.bindings)
