"""Pickles the calls of an executor, and decides whether its present workers can make them.

A call's function travels like an argument, and the job's own function only calls it (`task/calls/kept_state.py`). So
installed code, lambdas and closures need nothing of the job. The job has the own modules and the part of `__main__`
that the calls so far have used. A further function of `__main__` is added to the running workers. Anything else that
is new or changed needs another job.
"""

from __future__ import annotations

import hashlib
import logging
import pickle
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, final

from orch.model.run_data.names import PART_BYTES, argument_part
from orch.model.spec.python.run_settings import FunctionSettings
from orch.sdk.function import function_runs
from orch.sdk.function.function_runs import PoolRun
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.kept_worker.kept_workers import why_outdated
from orch.sdk.launch.functions import bundle
from orch.sdk.launch.functions.argument_parts import LargeArguments
from orch.sdk.launch.functions.bindings import WorkerBindings, prefix_calling
from orch.sdk.launch.functions.bundle import ArgumentUses, Bundle
from orch.sdk.launch.functions.code_watch import CodeWatch
from orch.sdk.launch.functions.fingerprint import depends_only_on_objects
from orch.sdk.launch.functions.modules import FirstSources
from orch.task.calls import kept_state, program, withheld

log: Final = logging.getLogger("orch.sdk")

_FUNCTION: Final = f"lib/{program.DIRECTORY}/function"
_SOURCES: Final = f"lib/{program.DIRECTORY}/sources"
_GAPS: Final = f"lib/{program.DIRECTORY}/{withheld.GAPS}"


class Addition(NamedTuple):
    """Definitions of `__main__` that a job gets as a blob after its start. `prefix` has a call's process load them."""

    blob: str
    data: bytes
    prefix: bytes


@dataclass(eq=False)
class WorkerCode:
    """What the workers of one job have. A job that has ended is started again from the same object."""

    start: Callable[[], JobHandle]
    uses: ArgumentUses
    bindings: WorkerBindings
    fingerprint: str
    without_main: str
    """The fingerprint of all but the definitions of `__main__`."""
    watch: CodeWatch
    has_files: bool
    additions: dict[str, Addition] = field(default_factory=dict)
    """By the name of a definition."""
    prefix: bytes = b""


class PickledCall(NamedTuple):
    """A call's arguments, and what the call needs of its job."""

    code: WorkerCode
    arguments: bytes | LargeArguments
    additions: list[Addition]


@final
class ExecutorCode:
    """Of one executor. Its settings have `keep_warm`."""

    def __init__(self, settings: FunctionSettings, max_workers: int) -> None:
        self._settings = settings
        self._max_workers = max_workers
        self._pickler = bundle.ArgumentPickler()
        self._first: FirstSources = {}
        self._code: WorkerCode | None = None
        self._lock = threading.RLock()

    def pickle(
        self, function: Callable[..., Any], args: tuple[Any, ...], kwargs: Mapping[str, Any], *, checks_files: bool
    ) -> PickledCall:
        """Raises: whatever pickling raises, OrchError."""
        pickled, uses = self._pickler.dump((((function, args, kwargs),), {}))
        with self._lock:
            code = self._code_for(uses, function, checks_files=checks_files)
            self._code = code
            additions = [code.additions[name] for name in uses.definitions if name in code.additions]
            prefix = b"".join(addition.prefix for addition in additions) + code.prefix
        return PickledCall(code, pickled.arguments(prefix), additions)

    def _code_for(self, uses: ArgumentUses, function: Callable[..., Any], *, checks_files: bool) -> WorkerCode:
        code = self._code
        if code is None:
            return self._new_code(uses, function)
        reason = ""
        if (checks_files and (code.has_files or code.watch.has_new_names())) or not code.watch.is_unchanged():
            reason = self._compare(code)
        if not reason and not code.uses.covers(uses):
            reason = self._extend(code, uses)
        if not reason:
            return code
        new_code = self._new_code(code.uses | uses, function)
        log.warning("the executor starts new workers, without the state of earlier calls: %s", reason)
        return new_code

    def _pool_run(self, uses: ArgumentUses, name: str = "") -> PoolRun:
        run = function_runs.checked_options(self._settings)
        code, _ = bundle.pickle_kept_call(
            kept_state.dispatch,
            ((), {}),
            setup=self._settings.get("setup"),
            working_dir=run.root if run.uploads_directory else None,
            environment=function_runs.environment_of(run, self._settings),
            first=self._first,
            earlier=uses,
        )
        return function_runs.pool_run(run, self._settings, code, name, self._max_workers)

    def _watch(self, code: Bundle, uses: ArgumentUses) -> CodeWatch:
        return CodeWatch(code, uses.definitions, self._settings.get("setup"))

    def _has_files(self, code: Bundle) -> bool:
        return not (code.needs_no_files and depends_only_on_objects(self._settings))

    def _new_code(self, uses: ArgumentUses, function: Callable[..., Any]) -> WorkerCode:
        pool = self._pool_run(uses, getattr(function, "__name__", "executor"))
        return WorkerCode(
            start=pool.start,
            uses=uses,
            bindings=WorkerBindings(pool.code.bindings),
            fingerprint=pool.identify(pool.code),
            without_main=_without_main(pool),
            watch=self._watch(pool.code, uses),
            has_files=self._has_files(pool.code),
        )

    def _compare(self, code: WorkerCode) -> str:
        """Why the workers are outdated; empty if they are not, or if the next call can bring what has changed."""
        pool = self._pool_run(code.uses)
        reason = why_outdated(code.fingerprint, code.bindings, pool.identify(pool.code), pool.code.bindings)
        if not reason:
            code.watch = self._watch(pool.code, code.uses)
            code.prefix = code.bindings.assigning_prefix
        return reason

    def _extend(self, code: WorkerCode, uses: ArgumentUses) -> str:
        """Let the workers have what a call uses besides. Returns why they cannot; empty if they can."""
        all_uses = code.uses | uses
        pool = self._pool_run(all_uses)
        if _without_main(pool) != code.without_main:
            return "a call uses further modules or globals of yours, or a file has changed"
        if new_names := uses.definitions - code.uses.definitions:
            entries = self._pool_run(uses).code.entries
            data = pickle.dumps((entries[_FUNCTION], entries[_SOURCES]))
            if _GAPS in entries or len(data) > PART_BYTES:  # a blob is not encrypted
                return "a call's function uses large globals, or values of your environment"
            blob = argument_part(f"main{hashlib.sha256(data).hexdigest()[:32]}", 0)
            code.additions |= dict.fromkeys(new_names, Addition(blob, data, prefix_calling(kept_state.define, blob)))
        code.uses = all_uses
        code.has_files = self._has_files(pool.code)
        code.fingerprint = pool.identify(pool.code)
        code.bindings.extend(pool.code.bindings)
        code.watch = self._watch(pool.code, all_uses)
        return ""


def _without_main(pool: PoolRun) -> str:
    entries = {name: content for name, content in pool.code.entries.items() if name not in (_FUNCTION, _GAPS)}
    return pool.identify(pool.code._replace(entries=entries))
