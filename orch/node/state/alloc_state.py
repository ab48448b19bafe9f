"""The state machine of one allocation, made thread-safe and durable.

Events come from many threads (workers, the exit watcher, timers), and each is one step of the machine under a lock.
A started task's handle is on disk before the task is reported as running, so an agent that dies at any moment finds
the task again.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from typing import final

from orch.common.interfaces import TaskHandle, Write
from orch.common.platform.jitter import JITTER
from orch.core.lifecycle.alloc import AllocMachine
from orch.core.lifecycle.effects import Effect
from orch.core.lifecycle.restart import ExitResult
from orch.model.allocs.alloc import TASK_DEAD, TaskEvent, TaskState
from orch.model.jobs.job import BATCH, SERVICE
from orch.model.jobs.policies import EphemeralDisk
from orch.model.options.node import max_run_kill_timeout, stop_limits
from orch.model.runs.usage import Usage
from orch.model.util.sizes import MIB
from orch.node.fs.disk_health import cause_of_full_disk
from orch.node.host.task_counters import group_key
from orch.node.state.context import AllocContext
from orch.node.state.run_state import RunState


@final
class AllocState:
    """Runs one allocation's state machine, and stores each step.

    `handles` and `boot_ids` return what is stored about the tasks with each step, besides their states.

    `after_step` is called outside the lock with the step's effects, and whether the caller is a starter thread.
    """

    def __init__(
        self,
        context: AllocContext,
        known: RunState | None,
        handles: Callable[[], Mapping[str, TaskHandle]],
        boot_ids: Callable[[], Mapping[str, str]],
        after_step: Callable[[Sequence[Effect], bool], None],
    ) -> None:
        self.lock = threading.RLock()
        """Guards the machine, and the replacement of `context.alloc`."""
        self._context = context
        self._shared = context.shared
        self._handles = handles
        self._boot_ids = boot_ids
        self._after_step = after_step
        config = context.shared.config
        self._machine = AllocMachine(
            context.group,
            context.job.type,
            now=time.time_ns(),
            draw=JITTER.random,
            states=known.states if known else None,
            max_kill_timeout=max_run_kill_timeout(config.options) if context.job.run else config.max_kill_timeout,
            redact=context.redactor.event,
            started_at=known.started_at if known else 0,
            is_gang=context.job.is_gang,
            stop_limits=stop_limits(config.options),
        )

    @property
    def tasks(self) -> Mapping[str, TaskState]:
        """The state of each task."""
        with self.lock:
            return self._machine.states

    @property
    def reported_tasks(self) -> Mapping[str, TaskState]:
        """The state of each task, for the servers."""
        with self.lock:
            return self._machine.reported_states

    @property
    def status(self) -> tuple[str, str]:
        """The allocation's client status and its description."""
        with self.lock:
            return self._machine.status

    @property
    def is_terminal(self) -> bool:
        """Whether all tasks are dead. Their resources may still be in teardown."""
        return self._machine.is_finished

    @property
    def is_delayed(self) -> bool:
        """Whether the group's shutdown delay is passing."""
        with self.lock:
            return self._machine.is_delayed

    @property
    def is_stopping(self) -> bool:
        """Whether the allocation's outcome is decided."""
        return self._machine.is_stopping

    @property
    def is_held(self) -> bool:
        """Whether the run has failed, and its task only waits."""
        return self._machine.is_held

    @property
    def finished_at(self) -> int:
        """When the last task finished."""
        return max((state.finished_at for state in self._machine.states.values()), default=0)

    def is_dead(self, task: str) -> bool:
        """Whether a task will not restart."""
        return self._machine.states[task].state == TASK_DEAD

    def is_success(self, task: str, result: ExitResult) -> bool:
        """Exit code 0 is no success for a service, or for a task that is stopped for a stall or a failed check."""
        return result.is_successful and self._machine.ends_on_success(task)

    def is_serving(self, task: str) -> bool:
        """Whether the services of a task, or ("") of the group, should be registered now."""
        with self.lock:
            return self._machine.is_serving(task)

    def running_tasks(self) -> tuple[str, ...]:
        """The names of the running tasks."""
        with self.lock:
            return self._machine.running_tasks()

    def note(self, task: str, event: TaskEvent) -> None:
        """Add an event to a task, or ("") to all tasks."""
        with self.lock:
            for name in [task] if task else self._machine.states:
                self._machine.note(name, event, time.time_ns())
        self._shared.changed(self._context.alloc.id)

    def measured(self, task: str, usage: Usage) -> None:
        """Raise a task's peak usage. The peak is stored and reported with the next change, and causes no write."""
        with self.lock:
            self._machine.measured(task, usage)

    def resuming(self, task: str, checkpoint_time: int) -> None:
        """Note the checkpoint from which a task starts. The note is stored and reported with the start."""
        with self.lock:
            self._machine.resuming(task, checkpoint_time, time.time_ns())

    def restart(self, task: str, event: TaskEvent, *, is_failure: bool = False) -> None:
        """Restart a task, or ("") all running tasks. A failure uses up a restart attempt."""
        self.step(lambda machine, now: machine.restart(event, now, task=task, is_failure=is_failure))

    def fail(self, task: str, event: TaskEvent, *, is_forced: bool = False) -> None:
        """Fail a running task that cannot continue on this node; the job may reschedule it."""
        self.step(lambda machine, now: machine.fail(task, event, now, is_forced=is_forced))

    def fail_or_requeue(self, task: str, event: TaskEvent) -> None:
        """`fail`, after an error that a faulty disk may have caused. May block."""
        cause = self._fault_of_disk()
        if not (cause and self.host_failed(cause)):
            self.fail(task, event)

    def host_failed(self, cause: str, ended: tuple[str, TaskEvent] | None = None) -> bool:
        """Requeue the allocation, as `AllocMachine.host_failed`. False for a job that belongs to its node."""
        job = self._context.job
        if job.type not in (BATCH, SERVICE) or job.is_storage_plugin:
            return False
        self._context.cancellation.set()
        self.step(lambda machine, now: machine.host_failed(cause, ended, now))
        return True

    def blames_host(self, task: str, failure: TaskEvent) -> bool:
        """Requeue the allocation if a task, or ("") the set-up, has failed on a faulty disk. May block."""
        if self.is_stopping:
            return False
        cause = self._fault_of_disk()
        return bool(cause) and self.host_failed(cause, (task, failure))

    def _fault_of_disk(self) -> str:
        """Empty unless the disk is broken, or is full through no fault of this run. May block."""
        context = self._context
        data_dir = self._shared.config.data_dir
        fault = self._shared.disk.cause_of_failure(data_dir)
        if fault or context.job.run is None or context.fills_disk:
            return fault
        requested = (context.group.ephemeral_disk or EphemeralDisk()).size_mb * MIB
        return cause_of_full_disk(data_dir, context.alloc.id, requested=requested, requeues=context.alloc.requeues)

    def adopt(self, alive: Sequence[str]) -> list[str]:
        """Mark the tasks that survived an agent restart as running. Returns the tasks that exited meanwhile."""
        with self.lock:
            lost = [name for name in self._machine.running_tasks() if name not in alive]
            for name in alive:
                self._machine.adopt(name, time.time_ns())
        return lost

    def restore_ends(self, reported: Mapping[str, TaskState]) -> None:
        """Take from the servers' record the ends of tasks that the node's disk has lost."""
        with self.lock:
            forgotten = self._machine.forgotten_ends(reported)
        if forgotten:
            self.step(lambda machine, now: machine.restore_ends(reported, now))

    def step(
        self,
        action: Callable[[AllocMachine, int], list[Effect]],
        *,
        if_not_stored: Callable[[BaseException], None] | None = None,
        is_starter: bool = False,
    ) -> None:
        """One step of the machine, then its effects. The new state is reported once it is on disk.

        If the write fails, the state is reported anyway, unless `if_not_stored` handles the failure.
        """
        context, shared = self._context, self._shared

        def report(written: Future[None]) -> None:
            problem = written.exception()
            if problem is not None and if_not_stored is not None:
                if_not_stored(problem)
            else:
                shared.changed(context.alloc.id)

        with self.lock:
            before = self._machine.states
            self._machine.follow_record(context.alloc, context.job)  # an update may have changed either
            effects = action(self._machine, time.time_ns())
            shared.counters.step(group_key(context.alloc, context.job), before, self._machine.states)
            shared.timers.set(context.alloc.id, self._machine.deadline, lambda: self.step(AllocMachine.tick))
            written = self.store()
        written.add_done_callback(report)
        self._after_step(effects, is_starter)

    def store(self) -> Future[None]:
        """Queue a write of the task states and handles. The lock makes the newest state the last write."""
        with self.lock:
            state = RunState(
                states=self._machine.states,
                handles=self._handles(),
                started_at=self._machine.started_at,
                boot_ids=self._boot_ids(),
            )
            return self._shared.database.put_later(Write("run", self._context.alloc.id, state))
