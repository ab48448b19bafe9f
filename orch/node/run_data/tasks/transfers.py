"""A task's transfers: waiting for the store, and telling the user about progress and problems."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Collection, Iterable
from contextlib import AbstractContextManager, closing, nullcontext, suppress
from pathlib import Path
from typing import Final, Self, final

from orch.common.platform.jitter import JITTER
from orch.common.run_data.remote import Remote
from orch.common.run_data.transfer import Source
from orch.core.lifecycle import events
from orch.core.run_data.manifest import Entry
from orch.core.run_data.tracker import topic_of
from orch.model.errors import BadRequest, DiskFull, SystemFailure
from orch.model.run_data.stored import DataRecord
from orch.model.util.sizes import MIB
from orch.node.host.task_counters import group_key
from orch.node.run_data.tasks.declared import state_file
from orch.node.run_data.tasks.shared_tree import SharedTree
from orch.node.state.context import TaskContext
from orch.node.supervisor.rotate import RotatingFile

PROGRESS_SECONDS: Final = 10.0
"""The time until a transfer first shows its progress. Each further line takes twice as long."""
TOLERATED_SECONDS = 5.0
"""A shorter failure of the store, such as an election, is not reported."""
MAX_BACKOFF_SECONDS: Final = 5.0
REMINDER_SECONDS: Final = 1800.0
SHARED_FROM_BYTES = 32 * MIB
"""Less comes from the store alone, so a small run costs the leader no announcement."""


class AgentClosing(BaseException):
    """Ends a worker thread without an outcome for its task, so that the next agent continues the work."""


@final
class Notices:
    """Writes to a task's stderr and events. The newest event tells the servers whether there is a problem."""

    def __init__(self, context: TaskContext) -> None:
        self._context = context
        self._lock = threading.Lock()
        self._marker = state_file(context, "store-problem")
        """Tells the next agent that there is a problem to resolve."""
        self._reported_at: dict[str, float] = {}

    def print(self, text: str) -> None:
        """Add a line to the task's stderr. Rotation is left to the task's supervisor."""
        context = self._context
        if context.task.log_config is not None and context.task.log_config.disabled:
            return
        directory = str(context.alloc.directories.logs)
        with closing(RotatingFile(directory, f"{context.name}.stderr", max_files=1 << 30, max_bytes=1 << 62)) as log:
            log.write(f"orch: {context.alloc.redactor.text(text)}\n".encode(errors="replace"))

    def tell(self, text: str) -> None:
        self.print(text)
        self._context.note(events.hook_message(text))

    def problem(self, kind: str, text: str) -> None:
        """Mark the task as degraded. A problem of the same kind is repeated only rarely."""
        context = self._context
        with self._lock:
            if kind in self._reported_at and time.monotonic() - self._reported_at[kind] < REMINDER_SECONDS:
                return
            self._reported_at[kind] = time.monotonic()
            with suppress(OSError):
                self._marker.touch()
            context.shared.counters.add(group_key(context.alloc.alloc, context.alloc.job), context.name, "store_failed")
            self.print(text)
            context.note(events.store_failure(text))

    def resolve(self, text: str) -> None:
        """End the problem, if there is a problem, unless another transfer of the task still waits."""
        with self._lock:
            if (self._reported_at or self._marker.exists()) and not self._context.waiting_steps:
                self._reported_at.clear()
                self._marker.unlink(missing_ok=True)
                self.print(text)
                self._context.note(events.store_recovered(text))


@final
class Transfer:
    """One restore or upload. A step of `remote` that fails is repeated until `gives_up`.

    `gives_up` receives the seconds for which the step has failed. `check` raises to cancel the transfer.
    A transfer that `is_optional` does not wait for space. One that `only_adds` replaces no earlier generation.
    `namespace` owns the chunks, if another team shares them with the task.
    """

    def __init__(
        self,
        context: TaskContext,
        notices: Notices,
        waiting_text: str,
        gives_up: Callable[[float], bool],
        check: Callable[[], None] = lambda: None,
        *,
        is_optional: bool = False,
        waits_for_quota: bool = True,
        only_adds: bool = False,
        namespace: str = "",
    ) -> None:
        job = (namespace or context.alloc.alloc.namespace, context.alloc.alloc.job_id)
        control = context.shared.servers.ask_store
        self.remote = Remote(control, job, is_node=True, only_adds=only_adds, retry=self._retry)
        self._closing = context.shared.closing
        self._notices = notices
        self._waiting_text = waiting_text
        self._gives_up = gives_up
        self._check = check
        self._is_optional = is_optional
        self._waits_for_quota = waits_for_quota
        self._context = context
        self._is_over = False
        self.begin("", 0)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over = True
        self.remote.__exit__()

    def begin(self, activity: str, total: int, *, is_background: bool = False) -> None:
        """Count progress from here. A transfer beside a running task shows its progress later, and adds no event."""
        self._activity = activity
        self._total = total
        self._done = 0
        self._period = PROGRESS_SECONDS * (6 if is_background else 1)
        self._shown_at = time.monotonic()
        self._show = self._notices.print if is_background else self._notices.tell

    def advance(self, size: int) -> None:
        """Count bytes that are done. Raises: what `check` raises, AgentClosing."""
        self._raise_if_cancelled()
        self._done += size
        self._context.transfer_steps += bool(size)
        if size and time.monotonic() - self._shown_at >= self._period and self._done < self._total:
            self._show(f"{self._activity}: {self._done // MIB} of {-(-self._total // MIB)} MiB")
            self._show = self._notices.print
            self._shown_at = time.monotonic()
            self._period *= 2

    def sharing(
        self,
        records: Iterable[DataRecord],
        entries: Collection[Entry],
        *directories: Path,
        selection: str = "",
        cached: Callable[[bytes], bytes | None] = lambda _: None,
    ) -> AbstractContextManager[Source]:
        """The source for writing these entries of the records' manifests. See `topic_of` and `SharedTree`."""
        if sum(entry.size for entry in entries) < SHARED_FROM_BYTES:
            return nullcontext(self.remote)
        tree = SharedTree(entries, *directories, cached=cached)
        topic = topic_of(records, selection)
        return self._context.shared.peers.sharing(topic, tree, self.remote, self._raise_if_cancelled)

    def pause(self, seconds: float) -> None:
        """Wait. Raises: what `check` raises, AgentClosing."""
        self._closing.wait(seconds)
        self._raise_if_cancelled()

    def _raise_if_cancelled(self) -> None:
        if self._closing.is_set():
            raise AgentClosing
        self._check()

    def _retry[T](self, step: Callable[[], T]) -> T:
        try:
            return self._repeat(step)
        finally:
            self._context.waiting_steps.discard(step)

    def _repeat[T](self, step: Callable[[], T]) -> T:
        began = time.monotonic()
        while True:
            self._raise_if_cancelled()
            try:
                return step()
            except (SystemFailure, BadRequest) as error:  # the latter is the namespace's limit
                seconds = time.monotonic() - began
                self._context.transfer_steps += 1
                if (
                    self._is_over
                    or self._gives_up(seconds)
                    or (isinstance(error, BadRequest) and not self._waits_for_quota)
                ):
                    raise
                if self._is_optional and isinstance(error, BadRequest | DiskFull):
                    raise
                if seconds >= TOLERATED_SECONDS:
                    self._context.waiting_steps.add(step)
                    self._notices.problem(self._waiting_text, f"{self._waiting_text}: {error}")
            jitter = JITTER.uniform(0.5, 1.0)  # all ranks of a gang fail at the same moment
            self.pause(jitter * min(0.2 + seconds / 4, MAX_BACKOFF_SECONDS))
