"""A task's `orch { checkpoint, outputs }`: restored before the first start, stored while it runs and when it exits."""

from __future__ import annotations

import hashlib
import posixpath
import tarfile
import threading
import time
from collections.abc import Callable
from functools import cached_property
from typing import Final, final

import msgspec
from msgspec.structs import replace

from orch.lifecycle import events
from orch.lifecycle.restart import ExitResult
from orch.model.errors import DiskFull, NotFound, OrchError, SystemFailure
from orch.model.run_data import Kind, archive_of
from orch.model.values import SECOND
from orch.runtime.context import SetupFailed, TaskContext, TaskControl
from orch.runtime.fs.stored_tree import Listing, StoredTree
from orch.runtime.task_hooks.base import TaskHook, Watch

CHECKPOINT_VARIABLE: Final = "ORCH_CHECKPOINT_DIR"
POLL_SECONDS = 5.0
"""A running task's files are stored once they have been unchanged for this long."""
STORE_SECONDS = 60.0
"""The shortest time between two stores while the task runs."""
RETRY_SECONDS: Final = 600.0
"""How long a task that has exited waits for the servers."""
KILLED: Final = 9
WORDS: Final = {"checkpoint": "checkpoint", "output": "outputs"}
_FAILURES: Final = (OrchError, OSError, tarfile.TarError, msgspec.DecodeError)


@final
class RunDataHook(TaskHook):
    """Also learns the identity of the namespace, by which the `python` driver keys its caches."""

    def __init__(self, context: TaskContext) -> None:
        super().__init__(context)
        self._lock = threading.Lock()
        self._seen: dict[str, Listing] = {}
        self._stored_at: dict[str, float] = {}
        self._problems: dict[str, str] = {}

    @cached_property
    def _trees(self) -> list[StoredTree]:
        context, options = self.context, self.context.task.orch
        if options is None:
            return []
        alloc, job, task = context.alloc.alloc, context.alloc.job, context.task
        outputs, checkpoint = [posixpath.normpath(one) for one in options.outputs], self._checkpoint
        wanted: dict[Kind, list[str]] = {"output": outputs}
        if checkpoint and not any(f"{checkpoint}/".startswith(f"{one}/") for one in outputs):
            wanted["checkpoint"] = [checkpoint]
        what = task.to_short_json()
        described = [dict(job.meta), [what.get(key) for key in ("Config", "Env", "Meta", "Templates", "Artifacts")]]
        return [
            StoredTree(
                servers=context.shared.servers,
                job=(alloc.namespace, alloc.job_id),
                archive=archive_of(kind, job, alloc, task.name),
                work=hashlib.sha256(msgspec.json.encode([described, paths], order="sorted")).hexdigest(),
                root=context.directory,
                paths=paths,
                baseline=context.alloc.directories.root / f".{task.name}.{kind}.json",
            )
            for kind, paths in wanted.items()
            if paths
        ]

    @property
    def _checkpoint(self) -> str:
        options = self.context.task.orch
        return posixpath.normpath(options.checkpoint) if options is not None and options.checkpoint else ""

    def prestart(self) -> None:
        """Waits for the servers: a task that started without its checkpoint would overwrite it."""
        context = self.context
        self.restore()
        if all(tree.baseline.exists() for tree in self._trees) and (
            context.task.driver != "python" or context.namespace_index is not None
        ):
            return
        try:
            self._retrying(self._restore_trees, context.cancellation.wait, float("inf"))
        except _FAILURES as error:
            event = events.setup_failure(f"cannot restore the checkpoint and the outputs: {error}")
            raise SetupFailed(None if context.cancellation.is_set() else event, recoverable=True) from None

    def restore(self) -> None:
        """Name the checkpoint directory."""
        if self._checkpoint:
            self.context.hook_env[CHECKPOINT_VARIABLE] = "${NOMAD_TASK_DIR}" + self._checkpoint.removeprefix("local")

    def _restore_trees(self) -> None:
        context, alloc = self.context, self.context.alloc.alloc
        found = context.shared.servers.run_data((alloc.namespace, alloc.job_id), alloc.id if self._trees else "")
        if not found.is_final:
            raise SystemFailure("the previous attempt is still stopping, and may store a newer checkpoint")
        context.namespace_index = found.namespace_index
        for tree in [tree for tree in self._trees if not tree.baseline.exists()]:
            try:
                is_restored = tree.restore(found.names)
            except NotFound as error:  # superseded while it was read
                raise SystemFailure(str(error)) from None
            for path in (self._checkpoint, *(map(posixpath.dirname, tree.paths) if is_restored else ())):
                self._open_up(path)
            tree.record_baseline()
            if is_restored:
                context.note(events.hook_message(f"Restored the {WORDS[tree.archive.kind]} of the previous attempt"))

    def _open_up(self, path: str) -> None:
        """Create the directories of a path with the owner and mode of `local`, so that the task may write there."""
        files, parts = self.context.files, path.split("/")
        local = files.stat("local")
        for depth in range(2, len(parts) + 1):
            with files.directory("/".join(parts[:depth]), create=True) as directory:
                directory.chown((local.st_uid, local.st_gid))
                directory.chmod(local.st_mode & 0o777)

    def _retrying(self, work: Callable[[], object], wait: Callable[[float], bool], seconds: float) -> None:
        deadline, is_noted = time.monotonic() + seconds, False
        while True:
            try:
                work()
                return
            except SystemFailure as error:
                if isinstance(error, DiskFull) or time.monotonic() > deadline or wait(1.0):
                    raise
                if not is_noted:
                    self.context.note(events.hook_message(f"The task waits for its run data: {error}"))
                is_noted = True

    # --- while the task runs ---------------------------------------------------------------------------------------

    def poststart(self, control: TaskControl, *, is_restored: bool) -> Watch | None:
        """Store changes from now on, so that the loss of the node costs little."""
        if not self._trees:
            return None
        self._schedule(self.context.cancellation)
        return self

    def stop(self) -> None:
        """The task has exited."""
        self.context.shared.timers.set(self.context.timer("run data"), None, self.stop)

    def _schedule(self, is_over: threading.Event) -> None:
        def submit() -> None:
            shared.workers.submit(self._poll, is_over)

        shared = self.context.shared
        shared.timers.set(self.context.timer("run data"), time.time_ns() + int(POLL_SECONDS * SECOND), submit)

    def _poll(self, is_over: threading.Event) -> None:
        for tree in self._trees:
            kind = tree.archive.kind
            with self._lock:
                if is_over.is_set():
                    return
                if time.monotonic() < self._stored_at.get(kind, 0) + STORE_SECONDS - POLL_SECONDS:
                    continue
                try:
                    listing, before, stored = tree.listing(), self._seen.get(kind), tree.stored
                    self._seen[kind] = listing
                    if listing == before and tree.store(listing) and tree.stored is not stored:
                        self._stored_at[kind] = time.monotonic()
                except _FAILURES as error:
                    self._stored_at[kind] = time.monotonic()
                    self._report(tree, error)
        self._schedule(is_over)

    def _report(self, tree: StoredTree, error: Exception) -> str:
        text = f"cannot store the {WORDS[tree.archive.kind]} ({', '.join(tree.paths)}): {error}"
        if self._problems.get(tree.archive.kind) != type(error).__name__:
            self._problems[tree.archive.kind] = type(error).__name__
            self.context.note(events.hook_message(text))
        return text

    # --- after the task --------------------------------------------------------------------------------------------

    @property
    def works_at_exit(self) -> bool:
        """Whether the task has a checkpoint or outputs."""
        return bool(self._trees)

    def exited(self, result: ExitResult, *, was_stopped: bool) -> ExitResult:
        """A task that succeeded fails if its outputs are missing or cannot be stored."""
        problems = []
        with self._lock:
            for tree in self._trees:
                if problem := self._store_last(tree, is_killed=KILLED in (result.signal, result.exit_code - 128)):
                    problems += [problem] * (tree.archive.kind == "output")
        if problems and result.is_successful and not was_stopped:
            return replace(result, error=problems[0])
        return result

    def _store_last(self, tree: StoredTree, *, is_killed: bool) -> str:
        try:
            listing = tree.listing()
            newest = max((modified for _, modified, _ in listing.values()), default=0.0)
            if is_killed and time.time() - newest < 1.0:
                kind = WORDS[tree.archive.kind]
                self.context.note(events.hook_message(f"The task was killed while writing its {kind}: not stored"))
                return ""

            def store() -> None:
                if not tree.store(tree.listing()):
                    raise OrchError("another process still writes there")

            self._retrying(store, threading.Event().wait, RETRY_SECONDS)
        except _FAILURES as error:
            return f"{self._report(tree, error)}. `orch alloc fs` still reads the files on the node"
        missing = [path for path in tree.paths if path not in listing and tree.archive.rank == 0]
        return f"the task did not write its output {missing[0].removeprefix('local/code/')}" if missing else ""
