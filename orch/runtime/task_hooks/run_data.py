"""A task's upload, checkpoint and outputs: written before the first start, stored while it runs and when it exits."""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from functools import cached_property, partial
from typing import Final, final

from msgspec.structs import replace

from orch.lifecycle import events
from orch.lifecycle.restart import ExitResult
from orch.model.errors import BadRequest, DataLost, OrchError
from orch.model.job import SYSTEM
from orch.model.run_data import INPUT_KEY
from orch.model.termination import Reason, reason_of
from orch.rundata.core.saves import Ending
from orch.rundata.core.tree import shown
from orch.runtime.context import SetupFailed, TaskContext, TaskControl
from orch.runtime.run_data import storer
from orch.runtime.run_data.baseline import has_baseline
from orch.runtime.run_data.declared import must_write_outputs, paths_of, state_file
from orch.runtime.run_data.polls import StorePolls
from orch.runtime.run_data.restore import Restore, recycle_upload
from orch.runtime.run_data.scanner import Scanner
from orch.runtime.run_data.transfers import Notices, Transfer
from orch.runtime.task_hooks.base import TaskHook, Watch

CHECKPOINT_VARIABLE: Final = "ORCH_CHECKPOINT_DIR"
STOPPED_SECONDS = 10.0
"""How long a task that was stopped on request waits for a failing store."""
DISPLACED_SECONDS: Final = 600.0
"""The same for a task that must make way, as in a drain or a preemption."""
KILLED: Final = 9
VERDICT: Final = "interrupted-save"
"""The state file with what the agent found at the task's exit. A later agent could not tell."""


def gives_up_storing(context: TaskContext, seconds: float) -> bool:
    """Whether a task that has exited stops waiting for a store that has failed for this long."""
    if not context.alloc.cancellation.is_set():
        return False
    is_requested = reason_of(context.alloc.alloc) in (None, Reason.STOPPED) or context.alloc.fills_disk
    return seconds >= (STOPPED_SECONDS if is_requested else DISPLACED_SECONDS)


def ending_of(result: ExitResult, *, is_watching: bool) -> Ending:
    """`is_watching`: this agent has started or adopted the task."""
    if result.error or KILLED in (result.signal, result.exit_code - 128):
        return "killed" if is_watching else "unobserved"
    return "signalled" if result.signal or result.exit_code > 128 else "failed"


def open_files(context: TaskContext, roots: Iterable[bytes]) -> list[bytes]:
    """The files that a process has open for writing."""
    with suppress(OSError):
        return [path for path, probe in Scanner(context.directory, roots).scan({}).probes.items() if probe.is_open]
    return []


@final
class RunDataHook(TaskHook):
    """Also learns the identity of the namespace, by which the `python` driver keys its caches."""

    def __init__(self, context: TaskContext) -> None:
        super().__init__(context)
        self._lock = threading.Lock()
        self._storer: storer.Storer | None = None
        self._has_restored = False
        """Whether this agent has filled the task directory."""
        self._is_intact = False
        """Whether this agent has filled or checked the task directory, so that no power loss came since."""
        self._is_watching = False
        """Whether this agent has started or adopted the task, and so learns of the exit at once."""
        self._open_at_stop: list[bytes] = []

    @cached_property
    def _notices(self) -> Notices:
        return Notices(self.context)

    def _load_storer(self) -> storer.Storer:
        if self._storer is None:
            self._storer = storer.Storer(self.context, self._notices)
        return self._storer

    @property
    def may_block(self) -> bool:
        """Whether the task has any run data."""
        return self.works_at_exit or INPUT_KEY in self.context.alloc.job.meta

    def prestart(self) -> None:
        """Waits for the store: a task that started without its checkpoint would overwrite that checkpoint."""
        context = self.context
        self.restore()
        self._open_at_stop = []
        may_be_torn = False
        if self.works_at_exit:
            verdict = state_file(context, VERDICT)
            may_be_torn = not verdict.exists() or bool(verdict.read_bytes())
            verdict.unlink(missing_ok=True)
        needs_files = self.may_block and not has_baseline(context)
        # A system job restarts even without servers.
        needs_repair = self.may_block and not self._is_intact and context.alloc.job.type != SYSTEM
        needs_index = context.task.driver == "python" and context.namespace_index is None
        if not (needs_files or needs_repair or needs_index):
            return
        cancellation = context.cancellation

        def check() -> None:
            if cancellation.is_set():
                raise SetupFailed(None)

        try:
            with Transfer(
                context, self._notices, "The task waits for its run data", lambda _: False, check
            ) as transfer:
                if needs_files:
                    Restore(context, self._notices, transfer).run()
                    self._has_restored = True
                else:
                    context.namespace_index = transfer.remote.describe().namespace_index
                    if needs_repair:
                        self._repair(transfer, may_be_torn=may_be_torn)
            self._is_intact = True
        except (OrchError, OSError) as error:
            check()
            event = events.setup_failure(f"cannot restore the run's files: {error}")
            raise SetupFailed(event, recoverable=not isinstance(error, DataLost | BadRequest)) from None
        self._notices.resolve("The task has its run data")

    def _repair(self, transfer: Transfer, *, may_be_torn: bool) -> None:
        """The files stay in doubt until the task saves again: the repair is no save, and a power loss may have erased
        the record of the task's start, so that no exit was examined.
        """
        try:
            Restore(self.context, self._notices, transfer).repair()
        except (DataLost, BadRequest) as error:  # the node may have the only copy
            self._notices.tell(f"The task restarts with the files on the node, which cannot be checked: {error}")
        if may_be_torn:
            with self._lock, suppress(OSError):  # the polls report files that cannot be listed
                self._load_storer().interrupted_save("unobserved", (), time.monotonic())

    def restore(self) -> None:
        """Name the checkpoint directory."""
        self._is_watching = True
        if checkpoint := os.fsdecode(paths_of(self.context.task).checkpoint):
            self.context.hook_env[CHECKPOINT_VARIABLE] = "${NOMAD_TASK_DIR}" + checkpoint.removeprefix("local")

    # --- while the task runs ---------------------------------------------------------------------------------------

    def poststart(self, control: TaskControl, *, is_restored: bool) -> Watch | None:
        """Store changes from now on, so that the loss of the node costs little."""
        if not self.works_at_exit:
            return None
        return StorePolls(self.context, "run data", self._notices, self._lock, self._poll)

    def _poll(self, is_over: threading.Event) -> float:
        return self._load_storer().poll(is_over)

    def stopping(self) -> None:
        """Note the files whose writing the signal may interrupt."""
        if self.works_at_exit and not self.context.cancellation.is_set():
            self._open_at_stop = open_files(self.context, paths_of(self.context.task).roots)

    # --- after the task --------------------------------------------------------------------------------------------

    @property
    def works_at_exit(self) -> bool:
        """Whether the task has a checkpoint or outputs."""
        options = self.context.task.orch
        return options is not None and bool(options.checkpoint or options.outputs)

    def exited(self, result: ExitResult, *, was_stopped: bool) -> ExitResult:
        """A task that succeeded fails if its outputs are missing or cannot be stored."""
        exited_at = time.monotonic()
        problem = ""
        with self._lock:
            try:
                is_torn = self._is_torn(result, exited_at)
                gives_up = partial(gives_up_storing, self.context)
                self._load_storer().store_final(gives_up, is_torn=is_torn, may_skip=self._has_restored)
                if must_write_outputs(self.context) and (missing := self._load_storer().missing_outputs()):
                    problem = f"the task did not write its output {shown(missing[0])}"
            except (OrchError, OSError) as error:
                problem = f"{storer.CANNOT_STORE}: {error}. `orch alloc fs` still reads the files on the node"
                self._notices.problem("exit", problem)
        if problem and result.is_successful and not was_stopped and paths_of(self.context.task).outputs:
            return replace(result, error=problem)
        return result

    def _is_torn(self, result: ExitResult, exited_at: float) -> bool:
        if result.is_successful:
            return False
        verdict = state_file(self.context, VERDICT)
        if verdict.exists():
            return bool(verdict.read_bytes())
        evidence = self._load_storer().interrupted_save(self._ending(result), self._open_at_stop, exited_at)
        with suppress(OSError):  # the disk may be full
            verdict.write_bytes(evidence.encode())
        if evidence:
            self._notices.tell(f"The task ended during a save ({evidence}): no other node will continue from that save")
        return bool(evidence)

    def _ending(self, result: ExitResult) -> Ending:
        options = self.context.alloc.job.orch
        is_deliberate = options is not None and result.exit_code in options.requeue_on_exit_codes
        ending = ending_of(result, is_watching=self._is_watching)
        return "deliberate" if ending == "failed" and is_deliberate else ending

    def close(self) -> None:
        """Free the listings, and give the upload's large files to later runs."""
        self._storer = None
        if self._has_restored:
            self._has_restored = False
            with suppress(OSError):
                recycle_upload(self.context)
