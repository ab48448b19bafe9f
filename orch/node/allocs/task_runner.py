"""Executes the effects for one task: prepare and start it, wait for it, stop it, clean up.

The task runner decides nothing. It reports each outcome to its owner, whose state machine chooses the next effect.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from signal import SIGINT
from typing import Final, Protocol, final

from msgspec.structs import replace

from orch.common.interfaces import Driver, TaskHandle, TellsProgress, WatchesExits
from orch.common.workers import guarded
from orch.core.lifecycle import events
from orch.core.lifecycle.restart import ExitResult
from orch.model.allocs.alloc import TaskEvent
from orch.model.errors import DriverError, OrchError
from orch.model.jobs.job import Task
from orch.model.runs.kinds import has_items, has_upload
from orch.model.values import SECOND
from orch.node.allocs.run_files import checkpoint_time, with_report
from orch.node.allocs.setup import TaskSetup, problem_list
from orch.node.state.alloc_state import AllocState
from orch.node.state.context import SetupFailed
from orch.node.task_hooks.base import TaskHook, Watch
from orch.node.task_hooks.own_services import awaits_services
from orch.node.tasks.task_paths import await_paths, launch_when_responsive
from orch.task import entering
from orch.task.holding import HOLD_VARIABLE

log: Final = logging.getLogger("orch.runtime")
LOST: Final = ExitResult(error="the task exited while the node agent was down, and its exit code is lost")
HOLD_STOPPED: Final = ExitResult(signal=int(SIGINT))
STOP_AGAIN: Final = 5 * SECOND
"""The delay before another attempt to stop, or reattach to, a task whose driver did not respond."""


class Owner(Protocol):
    """The task coordinator, as a task runner sees it."""

    state: AllocState

    def task_started(self, name: str) -> None:
        """The task is running."""

    def task_changed(self, name: str) -> None:
        """The environment of the running task was restored or has changed."""

    def task_start_failed(self, name: str, event: TaskEvent | None, *, recoverable: bool) -> None:
        """The task could not be started; None means that the start was cancelled."""

    def task_exited(self, name: str, result: ExitResult) -> None:
        """The task exited."""


@final
class TaskRunner:
    """One task of an allocation. `handle` is set while the driver holds anything for the task."""

    def __init__(self, name: str, setup: TaskSetup, owner: Owner) -> None:
        self.handle: TaskHandle | None = None
        self._name = name
        self._setup = setup
        self._context = setup.tasks[name]
        self._hooks = setup.hooks[name]
        self._alloc_id = setup.context.alloc.id
        self._shared = setup.context.shared
        self._owner = owner
        self._state = owner.state
        self._lock = threading.Lock()
        self._watches: list[Watch] = []
        self._exit: ExitResult | None = None
        """How the task exited while no agent was running, until that is reported."""
        self._was_stopped = False
        self._unreachable = ""
        """Why the driver cannot reattach to the task after an agent restart."""
        self._context.note = self._note

    @property
    def task(self) -> Task:
        """The task in the allocation's current job version."""
        return self._context.task

    @property
    def _driver(self) -> Driver | None:
        return self._context.driver

    @property
    def starts_quickly(self) -> bool:
        """Whether the driver needs nothing from outside this host."""
        return self._driver is not None and self._driver.starts_quickly

    # --- starting ------------------------------------------------------------------------------------------

    def begin(self, *, is_starter: bool = False) -> None:
        """Start the task: in the small starter pool if nothing can block, else in a worker.

        A caller that is itself a starter thread (`is_starter`) does a quick start inline.
        """
        self._context.cancellation = threading.Event()
        waits = self.task.templates or self.task.artifacts or self.task.vault or self.task.secrets or self.task.kind
        is_quick = not waits and self.starts_quickly and not awaits_services(self.task, self._context.alloc.group)
        is_quick = is_quick and not any(hook.may_block for hook in self._hooks)
        if is_starter and is_quick:
            self._start()
        else:
            (self._shared.starters if is_quick else self._shared.workers).submit(self._start)

    def call_off(self) -> None:
        """Cancel a start in progress, if that is still possible."""
        self._context.cancellation.set()

    def _start(self) -> None:
        cancellation = self._context.cancellation
        event: TaskEvent | None
        try:
            self.handle = launch_when_responsive(self._context, lambda: self._launch(cancellation))
        except SetupFailed as failure:
            event, recoverable = failure.event, failure.recoverable
        except DriverError as error:
            event, recoverable = None if cancellation.is_set() else events.driver_failure(str(error)), error.recoverable
        except (OSError, OrchError) as error:
            event, recoverable = events.setup_failure(str(error)), True
        except Exception as error:  # a bug must not leave the task pending forever
            log.exception("failed to start task %s of allocation %s", self._name, self._alloc_id)
            event, recoverable = events.setup_failure(f"internal error: {error!r}"), False
        else:
            self._context.has_run = True
            self._context.boot_id = self._shared.boot_id
            self._owner.task_started(self._name)
            for hook in self._hooks:
                guarded(self._poststart, hook, cancellation, False)
            self._wait_for_exit()
            return
        self._owner.task_start_failed(self._name, event, recoverable=recoverable)
        self._release_if_dead()

    def _launch(self, cancellation: threading.Event) -> TaskHandle:
        driver = self._shared.drivers.get(self.task.driver)
        if driver is None:
            raise SetupFailed(events.driver_failure(f'driver "{self.task.driver}" is not enabled on this node'))
        self.destroy()
        if self._state.is_held:
            self._context.is_held = True
            self._context.hook_env[HOLD_VARIABLE] = "1"
            self._context.files.remove(f"secrets/{entering.FILE}")  # so that commands wait for the new environment
        config = self._setup.prepare(self.task, self._note, cancellation)
        if problems := driver.validate(config.config):
            raise SetupFailed(events.failed_validation(problem_list(problems)))
        await_paths(self._context, driver, config)
        if has_upload(self._context.alloc.job) and not (has_items(self._context.alloc.job) or self._context.is_held):
            self._state.resuming(self._name, checkpoint_time(self._context))
        if not driver.starts_quickly and isinstance(driver, TellsProgress):
            return driver.start_telling(config, lambda text: self._note(events.driver_message(text)), cancellation)
        return driver.start_task(config)

    def _poststart(self, hook: TaskHook, is_over: threading.Event, is_restored: bool) -> None:
        watch = None if is_over.is_set() else hook.poststart(self, is_restored=is_restored)
        if watch is None:
            return
        with self._lock:
            if not is_over.is_set():
                self._watches.append(watch)
                return
        watch.stop()

    # --- after an agent restart ----------------------------------------------------------------------------

    def recover(self, *, was_running: bool) -> bool:
        """Whether the task that an earlier agent started may still be running.

        Only the driver can say that a task is gone. While the driver is missing or fails, the task counts as running.
        """
        if self.handle is None:
            self._exit = LOST if was_running else None
            return False
        try:
            is_found = self._reattach()
            driver, handle = self.running()
            with self._calling_driver():
                status = driver.inspect(handle) if is_found else None
        except DriverError as error:
            self._unreachable = str(error) if was_running else ""
            return was_running
        if status is not None and status.state != "exited":
            return True
        self._exit = ((status and status.exit) or LOST) if was_running else None
        return False

    def report_exit(self) -> None:
        """Report to the owner the exit that `recover` found."""
        result, self._exit = self._exit, None
        if result is not None:
            self._exited(result)

    def abandon(self) -> None:
        """The task has ended with its host's earlier boot. No hook may take its files for a result."""
        self._release_if_dead()

    def _reattach(self) -> bool:
        driver, handle = self._driver, self.handle
        if driver is None or handle is None:
            raise DriverError(f'driver "{self.task.driver}" is not installed on this node')
        with self._calling_driver():
            return driver.recover_task(handle)

    @contextmanager
    def _calling_driver(self) -> Iterator[None]:
        """Raise every failure of a driver as DriverError, so that none leaves the task unsupervised."""
        try:
            yield
        except DriverError:
            raise
        except (OSError, OrchError) as error:
            raise DriverError(str(error) or repr(error)) from error
        except Exception as error:
            log.exception("the driver of task %s of allocation %s failed", self._name, self._alloc_id)
            raise DriverError(f"internal error: {error!r}") from error

    def adopted(self) -> None:
        """Resume supervising a recovered task."""
        self._context.has_run = True  # even if the start was not stored
        if self._unreachable:
            text = f"Cannot reattach to the task: {self._unreachable}. The task keeps its resources meanwhile."
            self._note(events.driver_message(text))
            self._retry("reattach", self._try_reattach)
            return
        if self.task.driver not in self._shared.drivers:
            text = f'Driver "{self.task.driver}" is disabled on this node: the task keeps running but cannot restart.'
            self._note(events.driver_message(text))
        self._shared.workers.submit(self._restore, self._context.cancellation)  # hooks may wait for the servers
        self._wait_for_exit()

    def _try_reattach(self) -> None:
        try:
            is_found = self._reattach()
        except DriverError:
            if self.handle is not None:
                self._retry("reattach", self._try_reattach)
            return
        self._unreachable = ""
        if is_found:
            self.adopted()
        else:
            self._exited(LOST)

    def _retry(self, kind: str, work: Callable[[], None]) -> None:
        def submit() -> None:
            self._shared.workers.submit(work)

        self._shared.timers.set(self._context.timer(kind), time.time_ns() + STOP_AGAIN, submit)

    def _restore(self, is_over: threading.Event) -> None:
        for hook in self._hooks:
            if is_over.is_set():
                return
            try:
                hook.restore()
            except (SetupFailed, OSError, OrchError) as error:
                text = self._context.alloc.redactor.text(str(error))
                log.warning("task %s of allocation %s is not fully restored: %s", self._name, self._alloc_id, text)
            guarded(self._poststart, hook, is_over, True)
        self.environment_changed()

    # --- what hooks may do ---------------------------------------------------------------------------------

    def running(self) -> tuple[Driver, TaskHandle]:
        """The task's driver and handle. Raises: DriverError if the task is not running."""
        driver, handle = self._driver, self.handle
        if self._unreachable:
            raise DriverError(f'Cannot reach task "{self._name}": {self._unreachable}')
        if driver is None or handle is None:
            raise DriverError(f'task "{self._name}" is not running: see `orch alloc status`')
        return driver, handle

    def restart(self, event: TaskEvent) -> None:
        """Restart the task without using up a restart attempt."""
        self._state.restart(self._name, event)

    def fail(self, event: TaskEvent) -> None:
        """Stop the task and mark it failed, or requeue the allocation on a faulty disk. May block."""
        self._state.fail_or_requeue(self._name, event)

    def environment_changed(self) -> None:
        """Interpolate the task's services again."""
        self._owner.task_changed(self._name)

    def _note(self, event: TaskEvent) -> None:
        self._state.note(self._name, event)

    # --- exiting -------------------------------------------------------------------------------------------

    def _wait_for_exit(self) -> None:
        driver, handle = self.running()
        if isinstance(driver, WatchesExits):
            driver.watch_task(handle, self._exited)
        else:
            self._shared.workers.submit(self._wait, driver, handle)

    def _wait(self, driver: Driver, handle: TaskHandle) -> None:
        try:
            with self._calling_driver():
                result = driver.wait_task(handle) or LOST
        except DriverError as error:
            result = ExitResult(error=str(error))
        self._exited(result)

    def _exited(self, result: ExitResult) -> None:
        with self._lock:
            self._context.cancellation.set()
            watches, self._watches = self._watches, []
        for watch in watches:
            watch.stop()
        self._shared.timers.set(self._context.timer("stop"), None, self.call_off)
        if result.lost_output:
            self._note(events.lost_output(result.lost_output))
        if hooks := [hook for hook in self._hooks if hook.works_at_exit]:
            if result.is_successful and self._context.alloc.group.max_run_duration:
                self._state.step(lambda machine, now: machine.task_storing(self._name, now))
            self._shared.workers.submit(self._finish, result, hooks)
        elif self._state.is_success(self._name, result) or self._state.is_stopping or self._shared.closing.is_set():
            self._finish(result, ())
        else:  # a failure checks the disk, and the caller may watch all tasks
            self._shared.workers.submit(self._finish, result, ())

    def _finish(self, result: ExitResult, hooks: Sequence[TaskHook]) -> None:
        if self._context.is_held:  # what ran in the hold was cut off, and must not pass for the run's success
            result, self._was_stopped = HOLD_STOPPED, True
        elif has_upload(self._context.alloc.job):
            result = with_report(result, self._context, was_stopped=self._was_stopped)
        for hook in hooks:
            try:
                result = hook.exited(result, was_stopped=self._was_stopped)
            except Exception as error:  # a bug must not leave the task running forever
                log.exception("a hook failed after task %s of allocation %s exited", self._name, self._alloc_id)
                result = replace(result, error=f"internal error: {error!r}")
        self._was_stopped = False
        self._owner.task_exited(self._name, result)
        self._release_if_dead()

    def _release_if_dead(self) -> None:
        if self._state.is_dead(self._name):
            for hook in reversed(self._hooks):
                hook.dead()

    def stop(self, signal: str, timeout: int, reported: str = "") -> None:
        """Send a signal and kill the task after `timeout` ns. Retries while the driver does not respond."""
        if self.handle is None or self._exit is not None:
            return  # the task has exited
        self._was_stopped = True
        for hook in self._hooks:
            guarded(hook.stopping, timeout / SECOND)
        if self.task.csi_plugin_config is not None:
            self._shared.volumes.wait_until_given_back(self.task.csi_plugin_config.id)
        try:
            driver, handle = self.running()
            with self._calling_driver():
                driver.stop_task(handle, signal, timeout / SECOND)
        except DriverError as error:
            problem = str(error)
            if self.handle is None:
                return
            if problem != reported:
                self._note(events.driver_message(f"cannot stop the task yet: {problem}"))
            self._retry("stop", lambda: self.stop(signal, timeout, problem))

    def destroy(self) -> None:
        """Remove everything of the task from the host except its files."""
        handle, self.handle = self.handle, None
        driver = self._driver
        if handle is not None and driver is not None:
            try:
                with self._calling_driver():
                    driver.destroy_task(handle)
            except DriverError as error:  # the periodic search for orphans removes the rest
                log.warning("task %s of allocation %s is not cleaned up yet: %s", self._name, self._alloc_id, error)
