"""The life of one allocation on this node: start, update, stop and destroy.

The runner assembles the parts that do the work:

- `alloc_state.AllocState` steps the state machine under a lock, and stores each step;
- `alloc_hooks.chain.HookChain` sets up and tears down what the tasks share;
- `task_coordinator.TaskCoordinator` executes the machine's effects with one `task_runner.TaskRunner` for each task;
- `alloc_control.AllocControl` restarts tasks, signals them and runs commands in them;
- `alloc_recovery.AllocRecovery` takes over after an agent restart.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from contextlib import suppress
from typing import final

from msgspec.structs import replace

from orch.common.interfaces import Driver, TaskHandle, Write
from orch.common.limits.prepare_lock import hold_prepare_lock
from orch.core.lifecycle.alloc import AllocMachine
from orch.core.lifecycle.effects import Effect
from orch.model.allocs.alloc import COMPLETE, EVICT, FAILED, Allocation, CheckState, NetworkStatus
from orch.model.errors import NotFound
from orch.model.jobs.job import BATCH, SYSBATCH, Job
from orch.node.allocs.alloc_recovery import AllocRecovery
from orch.node.allocs.hook_chain import HookChain
from orch.node.allocs.setup import TaskSetup
from orch.node.allocs.task_coordinator import TaskCoordinator
from orch.node.allocs.task_runner import TaskRunner
from orch.node.config import Shared
from orch.node.fs.alloc_dir import AllocDir
from orch.node.fs.spool import Spool
from orch.node.health.checks import CheckResult
from orch.node.state.alloc_control import AllocControl
from orch.node.state.alloc_state import AllocState
from orch.node.state.run_state import RunState, job_key


@final
class AllocRunner:
    """One allocation on this node, from its arrival to its removal.

    `known` is the state of an earlier agent, and `last_boot_id` stands for the boot IDs that this state lacks.
    """

    def __init__(
        self, alloc: Allocation, job: Job, shared: Shared, known: RunState | None = None, last_boot_id: str = ""
    ) -> None:
        group = job.group(alloc.task_group)
        if group is None:
            raise NotFound(f"job {job.id} version {job.version} has no group {alloc.task_group}")
        self.folders = AllocDir(shared.config.data_dir / "alloc" / alloc.id)
        self.tasks = tuple(task.name for task in group.tasks)
        self.is_blocked = False
        """Whether the allocation waits for the allocations that it replaces or preempts."""
        self._shared = shared = shared.of(alloc.namespace)
        self._finished: Future[None] = Future()
        self._setup = setup = TaskSetup(alloc, job, group, self.folders, shared)
        self.task_contexts = setup.tasks
        self.context = context = setup.context
        for name, state in known.states.items() if known else ():
            if state.started_at:
                context.has_run = setup.tasks[name].has_run = True
                setup.tasks[name].is_held = bool(state.held_since)
        for name, task in setup.tasks.items():
            task.boot_id = (known and known.boot_id_of(name)) or last_boot_id or shared.boot_id
        runners: dict[str, TaskRunner] = {}  # filled last: task runners report to the parts that control them
        self._runners = runners
        self.state = AllocState(
            context,
            known,
            handles=lambda: {name: task.handle for name, task in runners.items() if task.handle is not None},
            boot_ids=lambda: {name: task.boot_id for name, task in setup.tasks.items()},
            after_step=lambda effects, is_starter: coordinator.execute(effects, is_starter),
        )
        self.control = AllocControl(alloc.id, self.state, runners)
        self._hooks = HookChain(setup, self.control)
        self.network = self._hooks.network
        self.recovery = AllocRecovery(context, setup.tasks, self.state, self._hooks, runners)
        coordinator: TaskCoordinator = TaskCoordinator(context, self.state, self._hooks, runners, self._finish)
        runners.update((name, TaskRunner(name, setup, coordinator)) for name in self.tasks)
        for name, handle in known.handles.items() if known else ():
            runners[name].handle = handle

    def start_after(
        self, others: Sequence[AllocRunner], admit: Callable[[Callable[[], None]], None] | None = None
    ) -> None:
        """Run once these allocations have released their resources, and `admit` has called its argument."""
        left = {other.alloc.id for other in others}
        self.is_blocked = bool(left)
        intact = (one for one in others if not one.recovery.has_lost_files)
        predecessor = next((one.folders for one in intact if one.alloc.id == self.alloc.previous_allocation), None)

        def start() -> None:
            (self._shared.workers if self._hooks.may_block else self._shared.starters).submit(self.run, predecessor)

        def finished(alloc_id: str) -> None:
            with self.state.lock:
                left.discard(alloc_id)
                is_last, self.is_blocked = not left, bool(left)
            if is_last:
                start() if admit is None else admit(start)

        for other in others:
            if other.alloc.id in self.alloc.preempted_allocations and other.alloc.desired_status != EVICT:
                other.stop(is_forced=True)  # it was already stopping, so the servers did not mark it as preempted
            other.when_finished(finished)
        if not others:
            finished("")

    def run(self, predecessor: AllocDir | None = None) -> None:
        """Run the hooks and start the tasks. A sticky disk is taken from `predecessor`."""
        self.context.predecessor = predecessor
        with hold_prepare_lock():
            if not self.state.is_terminal and self._hooks.prerun():
                self.state.step(AllocMachine.begin, is_starter=True)

    def update(self, alloc: Allocation, job: Job | None) -> None:
        """The servers changed the allocation: it has to stop or be held, has more time, or has a newer job version."""
        must_stop = alloc.is_server_terminal or (
            alloc.is_client_terminal and alloc.desired_transition.no_shutdown_delay
        )
        with self.state.lock:
            # The node's own reports come back as updates. Stopping again would cause another report, forever.
            is_echo = self.alloc.is_terminal and alloc.alloc_modify_index == self.alloc.alloc_modify_index
            is_promoted = self.alloc.is_canary and not alloc.is_canary  # its services change tags
            is_newer = alloc.job_version != self.alloc.job_version or is_promoted
            group = job.group(alloc.task_group) if job is not None and is_newer and not (is_echo or must_stop) else None
            if job is not None and group is not None:  # at once, so that no thread sees the allocation with its old job
                self._setup.change_job(alloc, job, group)
            has_new_terms = _terms(alloc) != _terms(self.alloc)
            self.context.alloc = alloc
        if alloc.client_status in (COMPLETE, FAILED):
            self.state.restore_ends(alloc.task_states)
        if is_echo:
            return
        if must_stop:
            self._hooks.health.postrun()
            self.stop(
                no_delay=bool(alloc.desired_transition.no_shutdown_delay), is_forced=alloc.desired_status == EVICT
            )
            return
        if job is not None and group is not None:
            self._shared.database.put_later(Write("job", job_key(alloc), job), Write("alloc", alloc.id, alloc))
            self.state.step(lambda machine, now: machine.change_group(group, now))
            self._hooks.services.refresh()
        elif has_new_terms:  # stored, because the next agent keeps time before it hears from the servers
            self._shared.database.put_later(Write("alloc", alloc.id, alloc))
            self.state.step(AllocMachine.tick)
        self._hooks.health.update()

    def stop(self, *, no_delay: bool = False, is_forced: bool = False) -> None:
        """Stop all tasks, in order. Poststop tasks run only if the allocation was ever set up."""
        self.context.cancellation.set()

        def stop(machine: AllocMachine, now: int) -> list[Effect]:
            never_ran = not (self._hooks.is_set_up or self.context.has_run)
            return machine.stop(now, no_delay=no_delay, skip_poststop=never_ran, is_forced=is_forced)

        self.state.step(stop)
        self.recovery.confirm()

    def refresh_services(self) -> None:
        """The node's address has changed, which services advertise."""
        if self._hooks.is_set_up:
            self._hooks.services.refresh()

    def _finish(self) -> None:
        for task in self._runners.values():
            task.destroy()
        self._hooks.postrun()
        self._setup.close()
        if self.alloc.is_server_terminal:  # the next agent must tell a stop from completed work
            stopped = replace(self.alloc, job_version=self.job.version)  # the version that is stored
            self._shared.database.put_later(Write("alloc", stopped.id, stopped))
        self.state.store()
        self._finished.set_result(None)

    def destroy(self) -> None:
        """Remove all of a terminal allocation's resources and state from this host. Logs for history are spooled."""
        for task in self._runners.values():
            task.destroy()
        with hold_prepare_lock():
            if self.job.type in (BATCH, SYSBATCH) or self.job.endpoint is not None:
                Spool(self._shared.config.data_dir).keep_logs(self.alloc, self.tasks, self.folders.logs)
            self.folders.destroy()
        self._shared.database.put_later(Write("alloc", self.alloc.id, None), Write("run", self.alloc.id, None))

    def report(self) -> Allocation:
        """The allocation with its client-side state, to report to the servers."""
        with self.state.lock:
            status, description = self.state.status
            return replace(
                self.alloc,
                client_status=status,
                client_description=description,
                task_states=self.state.reported_tasks,
                deployment_status=self._hooks.health.status(),
                network_status=self.context.network_status or self.alloc.network_status or NetworkStatus(),
                modify_time=time.time_ns(),
            )

    def acknowledge(self, status: str) -> None:
        """The servers accepted the terminal status; they echo it only with the node's next change."""
        with self.state.lock:
            self.context.alloc = replace(self.alloc, client_status=status)

    @property
    def alloc(self) -> Allocation:
        """The allocation as the servers last sent it."""
        return self.context.alloc

    @property
    def job(self) -> Job:
        """The job version that the allocation runs."""
        return self.context.job

    @property
    def checks(self) -> Mapping[str, CheckResult]:
        """The latest result of each health check."""
        return self._hooks.services.results

    @property
    def check_states(self) -> tuple[CheckState, ...]:
        """The state of every check, whether the node or Consul runs it."""
        return self._hooks.services.check_states

    def running_tasks(self) -> tuple[str, ...]:
        """The names of the running tasks."""
        return self.state.running_tasks()

    def running(self, task: str) -> tuple[Driver, TaskHandle]:
        """The driver and handle of a running task. Raises: NotFound, DriverError if the task is not running."""
        return self.control.running(task)

    @property
    def is_finished(self) -> bool:
        """Whether all tasks are dead and only their files are left."""
        return self._finished.done()

    def when_finished(self, callback: Callable[[str], None]) -> None:
        """Call back with the allocation's ID once `is_finished`."""
        self._finished.add_done_callback(lambda _: callback(self.alloc.id))

    def wait_until_finished(self, timeout: float) -> bool:
        """Wait up to `timeout` seconds for `is_finished`."""
        with suppress(TimeoutError):
            self._finished.result(timeout)
        return self.is_finished


def _terms(alloc: Allocation) -> tuple[object, ...]:
    """What the servers may change about a running allocation without a new job version."""
    transition = alloc.desired_transition
    return transition.hold, transition.time_limit, transition.hold_time
