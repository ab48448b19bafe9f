"""A task's upload, checkpoint and outputs: written before the first start, stored while it runs and when it exits."""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property, partial
from typing import Final, final

from msgspec.structs import replace

from orch.core.lifecycle import events
from orch.core.lifecycle.restart import ExitResult
from orch.core.run_data import lineage as lineages
from orch.core.run_data.lineage import Ending, Lineage
from orch.core.run_data.manifest import Manifest
from orch.core.run_data.tree import shown
from orch.model.allocs.termination import Reason, reason_of
from orch.model.errors import BadRequest, DataLost, OrchError
from orch.model.jobs.job import BATCH, SYSTEM
from orch.model.run_data.data_refs import stored_paths
from orch.model.runs.kinds import array_outputs, has_items, has_upload
from orch.node.fs.task_overlay import TaskOverlay
from orch.node.processes.freezer import Freezer
from orch.node.run_data.tasks import declarations, earlier_attempt, storer, upload_tree
from orch.node.run_data.tasks.baseline import (
    has_baseline,
    load_baseline,
    load_good_files,
    load_lineage,
    save_good_files,
    save_lineage,
)
from orch.node.run_data.tasks.declared import (
    declared_outputs,
    keeps_all,
    keeps_written_files,
    must_write_outputs,
    part_of,
    paths_of,
    published_paths,
)
from orch.node.run_data.tasks.polls import StorePolls
from orch.node.run_data.tasks.restore import Restore, recycle_upload
from orch.node.run_data.tasks.transfers import Notices, Transfer
from orch.node.run_data.tasks.undeclared import CODE
from orch.node.run_data.tasks.uploader import Subject
from orch.node.state.context import SetupFailed, TaskContext, TaskControl
from orch.node.task_hooks.base import TaskHook, Watch

CHECKPOINT_VARIABLE: Final = "ORCH_CHECKPOINT_DIR"
STOPPED_SECONDS = 10.0
"""How long a task that was stopped on request waits for a failing store."""
DISPLACED_SECONDS: Final = 600.0
"""The same for a task that must make way, as in a drain or a preemption."""
_ON_THE_NODE: Final = "`orch alloc fs` still reads the files on the node"
KILLED: Final = 9
SIGNAL_CODES: Final = range(129, 193)
"""How a shell or a container reports a signal."""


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
    return "signalled" if result.signal or result.exit_code in SIGNAL_CODES else "failed"


@final
class RunDataHook(TaskHook):
    """Also learns the identity of the namespace, by which the `python` driver keys its caches."""

    def __init__(self, context: TaskContext) -> None:
        super().__init__(context)
        self._lock = threading.Lock()
        self._storer: storer.Storer | None = None
        self._has_restored = False
        """Whether this agent has filled the task directory."""
        self._has_recyclable_files = False
        self._has_dropped_files = False
        """Whether the store's newest files are not the task's, so that even an exit without files must be stored."""
        self._is_watching = False
        """Whether this agent has started or adopted the task, and so learns of the exit at once."""
        self._polls: StorePolls | None = None

    @cached_property
    def _notices(self) -> Notices:
        return Notices(self.context)

    def _load_storer(self) -> storer.Storer:
        if self._storer is None:
            context = self.context
            subject = Subject(
                paths_of(context.task),
                part_of(context),
                load_baseline(context),
                load_lineage(context),
                partial(save_lineage, context),
                load_good_files(context),
                partial(save_good_files, context),
                self._for_downloads,
            )
            self._storer = storer.Storer(context, self._notices, subject, self._freezer)
        return self._storer

    def _for_downloads(self, manifest: Manifest) -> Manifest:
        """A download of a run's small outputs must not bring the model that the run publishes."""
        context = self.context
        of_items = tuple(CODE + b"/" + os.fsencode(name) for name in array_outputs(context.alloc.job))
        outputs = declared_outputs(context.task) or of_items or manifest.outputs
        return replace(manifest, outputs=outputs, has_only_published=bool(outputs) and keeps_all(context))

    def _freezer(self) -> Freezer | None:
        return self._polls.freezer() if self._polls else None

    @property
    def may_block(self) -> bool:
        """Whether the task has any run data."""
        return self.works_at_exit or has_upload(self.context.alloc.job)

    def prestart(self) -> None:
        """Waits for the store: a task that started without its checkpoint would overwrite that checkpoint."""
        context = self.context
        self.restore()
        if self.may_block and has_baseline(context):
            TaskOverlay(context.directory).mount()
        if not context.is_held:
            self._prepare_files()
        elif context.task.driver == "python" and context.namespace_index is None:
            self._with_store(Restore.identify_namespace)
        if self._takes_saves:
            declarations.Declarations(context.files).prepare()
        if self.works_at_exit and not self._is_held_rank:
            with self._lock:
                self._note_start()

    def _prepare_files(self) -> None:
        context = self.context
        lineage = load_lineage(context) if self.works_at_exit else Lineage()
        # A system job restarts even without servers.
        may_wait = self.may_block and context.alloc.job.type != SYSTEM
        if self.may_block and not has_baseline(context):
            self._with_store(Restore.run)
            self._has_restored = True
        elif self._lacks_checkpoint(lineage):
            self._with_store(Restore.start_over)
            with self._lock:
                self._storer = None  # which has the earlier baseline
        elif may_wait and context.has_rebooted:
            self._with_store(Restore.run if lineage.is_exit_stored else Restore.rewrite_upload)
        elif may_wait and lineage.should_go_back:
            self._with_store(Restore.go_back)
        elif context.task.driver == "python" and context.namespace_index is None:
            self._with_store(Restore.identify_namespace)

    def _lacks_checkpoint(self, lineage: Lineage) -> bool:
        """Whether a batch task is about to restart, and to do all of its work again. A worker of items never does."""
        context = self.context
        if has_items(context.alloc.job):
            return False
        has_started = context.has_run or lineage.exit is not None
        if not (self.works_at_exit and has_started) or context.alloc.job.type != BATCH or lineage.declares:
            return False
        try:
            return not earlier_attempt.has_checkpoint(context)
        except OSError as error:
            raise SetupFailed(events.setup_failure(f"cannot list the checkpoint: {error}"), recoverable=True) from None

    def _with_store(self, step: Callable[[Restore], None]) -> None:
        context = self.context
        cancellation = context.cancellation

        def check() -> None:
            if cancellation.is_set():
                raise SetupFailed(None)

        try:
            with Transfer(
                context, self._notices, "The task waits for its run data", lambda _: False, check
            ) as transfer:
                step(restore := Restore(context, self._notices, transfer))
        except (OrchError, OSError) as error:
            check()
            event = events.setup_failure(f"cannot restore the run's files: {error}")
            raise SetupFailed(event, recoverable=not isinstance(error, DataLost | BadRequest)) from None
        self._has_dropped_files |= restore.has_dropped_files
        self._has_recyclable_files |= restore.has_recyclable_files
        self._notices.resolve("The task has its run data")

    def _note_start(self) -> None:
        """A restore has changed the lineage on disk, and with that what the storer knows."""
        lineage = load_lineage(self.context)
        known = self._storer.lineage if self._storer else lineage
        has_gone_back = known.base != lineage.base or (lineage.is_exit_stored and not known.is_exit_stored)
        if self._storer is not None and not has_gone_back and not self.context.has_rebooted:
            self._storer.note_start()
            return
        self._storer = None
        if lineage != Lineage():
            save_lineage(self.context, lineages.started(lineage, time.time_ns()))

    def restore(self) -> None:
        """Name the checkpoint directory, and the script that declares a save."""
        self._is_watching = True
        if checkpoint := os.fsdecode(paths_of(self.context.task).checkpoint):
            self.context.hook_env[CHECKPOINT_VARIABLE] = "${NOMAD_TASK_DIR}" + checkpoint.removeprefix("local")
        if self._takes_saves:
            self.context.hook_env[declarations.VARIABLE] = declarations.SCRIPT_PATH
        else:
            self.context.hook_env.pop(declarations.VARIABLE, None)

    # --- while the task runs ---------------------------------------------------------------------------------------

    def poststart(self, control: TaskControl, *, is_restored: bool) -> Watch | None:
        """Store changes from now on, so that the loss of the node costs little."""
        if not self._takes_saves:
            self._polls = None
            return None
        self._polls = StorePolls(self.context, control, "run data", self._notices, self._lock, self._poll)
        return self._polls

    def _poll(self, is_over: threading.Event, may_have_ended: Callable[[], bool]) -> float:
        return self._load_storer().poll(is_over, may_have_ended)

    def stopping(self, kill_seconds: float) -> None:
        """Note the files whose writing the signal may interrupt."""
        if self._polls is not None:
            self._polls.note_stop(paths_of(self.context.task).roots, kill_seconds)

    # --- after the task --------------------------------------------------------------------------------------------

    @property
    def works_at_exit(self) -> bool:
        """Whether the task may have files to store."""
        return self._declares_paths or keeps_written_files(self.context)

    @property
    def _declares_paths(self) -> bool:
        return bool(stored_paths(self.context.task))

    @property
    def _is_held_rank(self) -> bool:
        """For the store, such a rank has exited. It takes part in no round, and only repeats its last commit."""
        return self.context.is_held and self.context.alloc.job.is_gang

    @property
    def _takes_saves(self) -> bool:
        """Whether files are stored while the task runs."""
        return self._declares_paths and not self._is_held_rank

    def exited(self, result: ExitResult, *, was_stopped: bool) -> ExitResult:
        """A task that succeeded fails if its outputs are missing or cannot be stored."""
        exited_at = time.monotonic()
        problem = ""
        missing: list[bytes] = []
        with self._lock:
            try:
                TaskOverlay(self.context.directory).mount()  # a new agent may have a mount namespace of its own
                self._note_exit(result, exited_at, was_stopped=was_stopped)
                gives_up = partial(gives_up_storing, self.context)
                may_skip = self._has_restored and not self._has_dropped_files
                shortfall = self._load_storer().store_final(gives_up, may_skip=may_skip)
                if shortfall and keeps_all(self.context):
                    problem = f"Cannot store all outputs: {shortfall}. {_ON_THE_NODE}, and -scratch omits files"
                    self._notices.problem("exit", problem)
                elif shortfall:
                    self._notices.tell(f"Not all other files are stored: {shortfall}. {_ON_THE_NODE}")
                if must_write_outputs(self.context) and (missing := self._load_storer().missing_outputs()):
                    problem = f"the task did not write its output {shown(missing[0])}"
            except (OrchError, OSError) as error:
                problem = f"{storer.CANNOT_STORE}: {error}. {_ON_THE_NODE}"
                self._notices.problem("exit", problem)
        if self.context.has_rebooted:  # a batch task starts again instead
            problem = problem or "the host rebooted before the outputs were stored, so they may be incomplete"
        has_outputs = bool(paths_of(self.context.task).outputs) or keeps_all(self.context)
        if not result.is_successful or was_stopped or not has_outputs:
            return result
        if problem:
            lacks_published = not set(missing).isdisjoint(published_paths(self.context.task).values())
            return replace(result, error=problem, cannot_publish=lacks_published and not self.context.has_rebooted)
        return self._publish(result)

    def _publish(self, result: ExitResult) -> ExitResult:
        """A store that fails is awaited, so any other error would only recur after another run of the program."""
        try:
            with self._lock:
                self._load_storer().publish(partial(gives_up_storing, self.context))
        except (OrchError, OSError) as error:
            is_interrupted = self.context.alloc.cancellation.is_set()
            action = "publish" if published_paths(self.context.task) else "complete the outputs"
            return replace(result, error=f"cannot {action}: {error}", cannot_publish=not is_interrupted)
        return result

    def _note_exit(self, result: ExitResult, exited_at: float, *, was_stopped: bool) -> None:
        ending = self._ending(result)
        if self._polls and ending == "killed":
            exited_at = min(exited_at, self._polls.last_seen_alive())
        open_at_end = self._polls.open_at_end(ending, exited_at) if self._polls else ()
        stop = self._polls.signal if self._polls and not result.signal else None
        if evidence := self._load_storer().note_exit(ending, open_at_end, exited_at, stop, was_stopped=was_stopped):
            self._notices.tell(f"The task ended during a save ({evidence}): the next attempt prefers an earlier save")

    def _ending(self, result: ExitResult) -> Ending:
        if self.context.has_rebooted:  # whatever the exit code, the disk may have lost the last writes
            return "unobserved"
        if result.is_successful:
            return "deliberate"
        options = self.context.alloc.job.orch
        is_deliberate = options is not None and result.exit_code in options.requeue_on_exit_codes
        ending = ending_of(result, is_watching=self._is_watching)
        return "deliberate" if ending == "failed" and is_deliberate else ending

    def close(self) -> None:
        """Free the listings and the upload's tree, and give the upload's large files to later runs."""
        self._storer = None
        if has_upload(self.context.alloc.job):
            with suppress(OSError):
                upload_tree.release(self.context)
        if self._has_restored and self._has_recyclable_files:
            self._has_recyclable_files = False
            with suppress(OSError):
                recycle_upload(self.context)
