"""The state machine of one allocation: the order in which tasks start and stop, and the client status.

Start order: prestart tasks; the main tasks once the prestart tasks have succeeded and the sidecars are running; the
poststart tasks once the main tasks have started; the poststop tasks once all other tasks are dead.

Stop order: services are deregistered, the group's `shutdown_delay` passes, then the leader stops, then the other tasks
together, then the sidecars. Poststop tasks clean up, so a stop lets them run. `StopLimits` cap the delays and the
poststop tasks of a stop. A restart of all tasks follows the stop order and then the start order.

The allocation stops when a task fails permanently, when the leader is dead, or when only sidecars are left.
A held task has failed, but the allocation runs until the hold or the time limit ends.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, final

from orch.core.lifecycle import events
from orch.core.lifecycle.effects import Deregister, Effect, Finish
from orch.core.lifecycle.hold import hold_terms
from orch.core.lifecycle.restart import ExitResult
from orch.core.lifecycle.task import TaskMachine
from orch.model.allocs.alloc import (
    COMPLETE,
    FAILED,
    PENDING,
    RUNNING,
    TASK_DEAD,
    TASK_PENDING,
    TASK_RUNNING,
    Allocation,
    TaskEvent,
    TaskState,
)
from orch.model.allocs.exit_rules import MAX_REQUEUES
from orch.model.allocs.stopping import DEFAULT_STOP_LIMITS, Notice, StopLimits
from orch.model.allocs.termination import OUT_OF_TIME
from orch.model.jobs.job import Job, JobOptions, TaskGroup
from orch.model.options.node import MAX_KILL_TIMEOUT
from orch.model.runs.usage import Usage

POSTSTOP_TOO_LONG: Final = "The poststop task ran past the time that this node allows for a stop"


@final
class AllocMachine:
    """Feed the machine events, execute the effects that it returns, and call `tick` at `deadline`."""

    def __init__(
        self,
        group: TaskGroup,
        job_type: str,
        *,
        now: int,
        draw: Callable[[], float],
        states: Mapping[str, TaskState] | None = None,
        max_kill_timeout: int = MAX_KILL_TIMEOUT.default,
        redact: Callable[[TaskEvent], TaskEvent] = lambda event: event,
        started_at: int = 0,
        is_gang: bool = False,
        stop_limits: StopLimits = DEFAULT_STOP_LIMITS,
    ) -> None:
        self._group = group
        known = states or {}
        self._tasks = {
            task.name: TaskMachine(
                task,
                job_type,
                known.get(task.name, TaskState(state=TASK_PENDING)),
                now=now,
                draw=draw,
                max_kill_timeout=max_kill_timeout,
                redact=redact,
                is_gang=is_gang,
            )
            for task in group.tasks
        }
        self.started_at = started_at
        """When `max_run_duration` started to count; 0 before `begin`."""
        self._extended_limit = 0
        self._is_new = not known
        self._has_begun = False
        self._is_stopping = False
        self._no_delay = False
        self._limits = stop_limits
        self._longest_delay: int | None = None
        self._forced_poststop = max(stop_limits.forced, max_kill_timeout)
        self._delays_end: int | None = None
        """When the shutdown delays end at the latest; None until a stop or a failure."""
        self._poststop_time: int | None = None
        """How long the poststop tasks may still run; None if they are not capped."""
        self._poststop_end: int | None = None
        self._group_deadline: int | None = None
        self._restarting: dict[str, TaskEvent] = {}
        """The tasks that a restart of all tasks has yet to see exit."""
        self._storing: set[str] = set()
        """The tasks whose programs have succeeded, and whose files the node is still storing."""
        self._forced_status: tuple[str, str] | None = None
        self._is_past_limit = False
        self._is_finished = False
        self._may_requeue = False
        """Whether the time limit returns the allocation to the queue."""
        self._out_of_time = {
            name for name, state in known.items() if any(one.type == events.MAX_RUN_DURATION for one in state.events)
        }
        """The tasks that the time limit has stopped, until all tasks are dead."""
        if all(state.state == TASK_DEAD for state in known.values()):
            self._out_of_time.clear()

    # --- state ---------------------------------------------------------------------------------------------

    @property
    def states(self) -> dict[str, TaskState]:
        """The state of each task."""
        return {name: task.state for name, task in self._tasks.items()}

    @property
    def reported_states(self) -> dict[str, TaskState]:
        """The state of each task, for the servers."""
        return {name: task.reported_state for name, task in self._tasks.items()}

    @property
    def status(self) -> tuple[str, str]:
        """The client status of the allocation, and its description."""
        states = [task.state for task in self._tasks.values()]
        is_dead = all(state.state == TASK_DEAD for state in states)
        if self._forced_status is not None and is_dead:
            return self._forced_status
        if self.is_held:
            return RUNNING, "The run has failed, and is held"
        if any(state.failed for state in states):
            return FAILED, "Failed tasks"
        if any(state.state == TASK_RUNNING for state in states):
            return RUNNING, "Tasks are running"
        if is_dead:
            return COMPLETE, "All tasks have completed"
        is_backing_off = any(task.is_backing_off for task in self._tasks.values())
        if any(state.started_at for state in states) and not is_backing_off:  # between two lifecycle stages
            return RUNNING, "Tasks are running"
        return PENDING, "No tasks have started"

    @property
    def is_finished(self) -> bool:
        """Whether every task is dead and none will start again."""
        return self._is_finished

    @property
    def is_stopping(self) -> bool:
        """Whether the allocation's outcome is decided, so that a further failure changes nothing."""
        has_failed = any(task.state.failed or task.is_held for task in self._tasks.values())
        return self._is_stopping or self._is_finished or has_failed

    @property
    def is_held(self) -> bool:
        """Whether the run has failed, and the allocation stays for inspection."""
        return any(task.is_held for task in self._tasks.values())

    @property
    def is_delayed(self) -> bool:
        """Whether the group's shutdown delay is passing."""
        return self._group_deadline is not None

    def ends_on_success(self, task: str) -> bool:
        """As `TaskMachine.ends_on_success`."""
        return self._tasks[task].ends_on_success

    @property
    def deadline(self) -> int | None:
        """When `tick` must be called next."""
        times = [task.deadline for task in self._tasks.values()] + [
            self._group_deadline,
            self._end_of_run,
            self._end_of_hold,
            self._poststop_end,
        ]
        return min((time for time in times if time is not None), default=None)

    @property
    def _time_limit(self) -> int:
        own = self._group.max_run_duration
        return max(own, self._extended_limit) if own else 0

    @property
    def _end_of_hold(self) -> int | None:
        ends = [task.state.held_since + task.hold_terms.duration for task in self._tasks.values() if task.is_held]
        if not ends or self._is_stopping:
            return None
        return min(*ends, self.started_at + self._time_limit) if self._time_limit else min(ends)

    @property
    def _end_of_run(self) -> int | None:
        limit = self._time_limit
        if not limit or not self.started_at or self._is_past_limit or self._is_finished or self.is_held:
            return None
        if self._storing and all(task.name in self._storing for task in self._living()):
            return None
        return self.started_at + limit

    def running_tasks(self) -> tuple[str, ...]:
        """The names of the running tasks."""
        return tuple(name for name, task in self._tasks.items() if task.phase == "running")

    def is_serving(self, name: str) -> bool:
        """Whether the services of a task, or ("") of the group, should be registered now."""
        if not name:
            return not self._is_stopping and self._group_deadline is None and bool(self._living())
        task = self._tasks[name]
        is_leaving = task.is_killed or task.is_restarting or self._group_deadline is not None
        return task.phase == "running" and not is_leaving and (not self._is_stopping or task.hook == "poststop")

    # --- events --------------------------------------------------------------------------------------------

    def begin(self, now: int) -> list[Effect]:
        """The allocation is set up: start the first tasks."""
        if self._is_new:
            for task in self._tasks.values():
                task.note(events.received(), now)
        self._has_begun = True
        self.started_at = self.started_at or now
        return self._settle([], now)

    def adopt(self, task: str, now: int = 0) -> None:
        """The task was found running after an agent restart; call before `begin`."""
        self._tasks[task].adopt(now)

    def forgotten_ends(self, reported: Mapping[str, TaskState]) -> dict[str, TaskState]:
        """The ends of tasks that an earlier agent has reported, but could not store. There are none after `begin`."""
        unfinished = () if self._has_begun else [name for name, task in self._tasks.items() if not task.is_dead]
        return {name: reported[name] for name in unfinished if name in reported and reported[name].state == TASK_DEAD}

    def restore_ends(self, reported: Mapping[str, TaskState], now: int) -> list[Effect]:
        """Apply the `forgotten_ends`, so that no task runs again or gets another result."""
        for name, state in self.forgotten_ends(reported).items():
            self._tasks[name].restore_end(state)
            self._out_of_time.discard(name)
        return self._settle([], now)

    def host_rebooted(self, now: int) -> list[Effect]:
        """End all tasks, as the loss of the node would. The allocation is requeued, unless it was being stopped."""
        event = events.host_rebooted(is_requeued=not (self._is_stopping or self.is_held))
        self._is_past_limit = True  # the time may have run out while the host was off
        for task in self._tasks.values():
            if not task.is_dead:
                task.abandon(event, now)
        return self._settle([], now)

    def host_failed(self, cause: str, ended: tuple[str, TaskEvent] | None, now: int) -> list[Effect]:
        """Stop the allocation for a fault of its host. The allocation is requeued, unless it was being stopped.

        `ended` is the task whose start or process has just failed, or "" for the set-up, with that failure.
        """
        name, failure = ended or ("", None)
        is_requeued = not self.is_stopping
        for task in self._tasks.values():
            if failure is not None and name in ("", task.name) and not task.is_dead:
                task.note(failure, now)
            if task.name == name:
                task.abandon(events.host_fault(cause, is_requeued=is_requeued), now)
            elif is_requeued and not name and not task.is_dead:
                task.note(events.host_fault(cause, is_requeued=True), now)
        has_run = any(task.state.started_at for task in self._tasks.values())
        return self.stop(now, skip_poststop=not has_run)

    def setup_failed(self, message: str, now: int) -> list[Effect]:
        """An allocation hook failed, so no task can run. That is no failure if the allocation is stopping."""
        for task in self._tasks.values():
            if not self._is_stopping:
                task.note(events.setup_failure(message), now)
            task.is_killed = True
            task.start_failed(None, now, recoverable=False)
        if not self._is_stopping:
            self._forced_status = (FAILED, f"cannot set up the allocation: {message}")
        return self._settle([], now)

    def change_group(self, group: TaskGroup, now: int = 0) -> list[Effect]:
        """Apply an in-place update."""
        self._group = group
        for task in group.tasks:
            if task.name in self._tasks:
                self._tasks[task.name].change_task(task)
        return self._settle([], now)

    def follow_rules(self, options: JobOptions | None, requeues: int = 0) -> None:
        """Apply the rules of the job's `orch` block to an allocation that follows so many requeues."""
        self._may_requeue = options is not None and options.requeue_at_time_limit and requeues < MAX_REQUEUES
        for task in self._tasks.values():
            task.follow_rules(options)

    def follow_record(self, alloc: Allocation, job: Job) -> None:
        """Apply the job's rules, and the extensions and requests in the servers' latest record of the allocation."""
        self.follow_rules(job.orch, alloc.requeues)
        self._extended_limit = alloc.desired_transition.time_limit or 0
        for task in self._tasks.values():
            task.hold_terms = hold_terms(alloc, job)

    def note(self, task: str, event: TaskEvent, now: int) -> None:
        """Record a task event that causes no transition."""
        self._tasks[task].note(event, now)

    def resuming(self, task: str, checkpoint_time: int, now: int) -> None:
        """A run's task is about to start from a checkpoint of that time."""
        self._tasks[task].resuming(checkpoint_time, now)

    def measured(self, task: str, usage: Usage) -> None:
        """Raise a task's peak usage."""
        self._tasks[task].measured(usage)

    def task_started(self, task: str, now: int) -> list[Effect]:
        """A task is running."""
        return self._settle(self._tasks[task].started(now), now)

    def task_start_failed(self, task: str, event: TaskEvent | None, now: int, *, recoverable: bool) -> list[Effect]:
        """A task could not be started; None means that the start was cancelled."""
        return self._settle(self._tasks[task].start_failed(event, now, recoverable=recoverable), now)

    def task_storing(self, task: str, now: int) -> list[Effect]:
        """A task's program has succeeded. `task_exited` follows once the task's files are stored."""
        self._storing.add(task)
        return self._settle([], now)

    def task_exited(self, task: str, result: ExitResult, now: int) -> list[Effect]:
        """A task's process exited."""
        self._storing.discard(task)
        self._restarting.pop(task, None)
        return self._settle(self._tasks[task].exited(result, now), now)

    def stop(
        self, now: int, *, no_delay: bool = False, skip_poststop: bool = False, is_forced: bool = False
    ) -> list[Effect]:
        """Stop the allocation, or hurry a stop that is under way. `no_delay` implies `is_forced`."""
        self._no_delay = self._no_delay or no_delay
        self._cap(now, is_forced=is_forced or no_delay)
        if skip_poststop:
            self._skip_poststop(now)
        return self._settle(self._begin_stopping(now), now)

    def give_notice(self, notice: Notice, now: int) -> list[Effect]:
        """The host is about to end, so a stop must fit into the notice. This starts no stop."""
        self._longest_delay = notice.delay
        for task in self._tasks.values():
            task.cap_kill_timeout(notice.kill_timeout)
        if self._is_stopping:
            self._cap(now, is_forced=False)
        return self._settle([], now)

    def restart(self, event: TaskEvent, now: int, *, task: str = "", is_failure: bool = False) -> list[Effect]:
        """Restart one running task, or all running tasks. After a failure each task follows its restart policy."""
        if task or is_failure or self._is_stopping or self.is_held:
            tasks = [self._tasks[task]] if task else self._tasks.values()
            return self._settle([one for each in tasks for one in each.restart(event, now, is_failure=is_failure)], now)
        effects: list[Effect] = []
        running = [one.name for one in self._living() if one.phase == "running"]
        if running and self._group.shutdown_delay and not self._restarting:
            self._group_deadline = now + self._group.shutdown_delay
            effects.append(Deregister())
        self._restarting |= dict.fromkeys(running, event)
        return self._settle(effects, now)

    def fail(self, task: str, event: TaskEvent, now: int, *, is_forced: bool = False) -> list[Effect]:
        """Stop a running task that cannot continue on this node; `event` marks it failed."""
        if self._tasks[task].phase != "running" or self._tasks[task].is_killed:
            return []
        self._tasks[task].note(event, now)
        self._cap(now, is_forced=is_forced)
        return self._settle(self._tasks[task].kill(now), now)

    def restart_everything(self, event: TaskEvent, now: int) -> list[Effect]:
        """Run the whole lifecycle again, including tasks that have finished. Ignored once the allocation stops."""
        if self._is_stopping or self.is_held or not self._living():
            return []
        for task in self._tasks.values():
            if task.phase in ("dead", "delayed"):
                task.revive()
        self._delays_end = self._poststop_time = None
        return self.restart(event, now)

    def end_delay(self, now: int) -> list[Effect]:
        """A replica of an endpoint has finished its requests, so the group's shutdown delay has no further use."""
        self._group_deadline = None
        return self._settle([], now)

    def tick(self, now: int) -> list[Effect]:
        """A deadline may have passed."""
        effects = [effect for task in self._tasks.values() for effect in task.tick(now)]
        if self._group_deadline is not None and now >= self._group_deadline:
            self._group_deadline = None
        return self._settle(effects, now)

    # --- decisions -----------------------------------------------------------------------------------------

    def _living(self) -> list[TaskMachine]:
        return [task for task in self._tasks.values() if task.hook != "poststop" and not task.is_dead]

    def _settle(self, effects: list[Effect], now: int) -> list[Effect]:
        """After every event: stop what must stop, start what may start, and finish if all tasks are dead."""
        living = self._living()
        if any(task.state.failed for task in self._tasks.values()):  # the servers give its capacity to others
            self._cap(now, is_forced=False)
        is_timed_out = (end := self._end_of_run) is not None and now >= end
        if is_timed_out:
            self._is_past_limit = True
            self._cap(now, is_forced=True)
        if not living:
            self._requeue_at_time_limit(now)
            return effects + self._end_poststop(now) + self._cut_delays(now) + self._clean_up()
        reason = None if self._is_stopping else self._reason_to_stop(living, now)
        if is_timed_out and not self._is_stopping:
            self._forced_status = (COMPLETE, OUT_OF_TIME)
            reason = events.run_duration_exceeded(self._time_limit)
            self._out_of_time = {task.name for task in living}
            self._skip_poststop(now)
        if reason is not None:
            for task in living:
                task.note(reason, now)
            effects += self._begin_stopping(now)
        if self._is_stopping:
            if self._group_deadline is not None and self._delays_end is not None:
                self._group_deadline = None if now >= self._delays_end else min(self._group_deadline, self._delays_end)
            effects += [one for task in self._next_to_stop(living) for one in task.kill(now, no_delay=self._no_delay)]
        elif self._restarting:
            for task in self._next_to_stop([self._tasks[name] for name in self._restarting]):
                effects += task.restart(self._restarting[task.name], now, is_failure=False, then_wait=True)
        elif self._has_begun:
            effects += self._next_starts()
            effects += [one for task in living for one in task.join_hold(now)]
        effects += self._cut_delays(now)
        return effects if not any(task.is_dead for task in living) else self._settle(effects, now)

    def _requeue_at_time_limit(self, now: int) -> None:
        """The servers replace a failed allocation at once. So the tasks fail only when all have stored their files."""
        names, self._out_of_time = self._out_of_time, set()
        if names and self._may_requeue:
            self._forced_status = None
            for name in names:
                self._tasks[name].note(events.requeued_at_time_limit(), now)

    def _cap(self, now: int, *, is_forced: bool) -> None:
        """Bound the rest of the stop. A later call can only shorten it."""
        delay = 0 if self._no_delay else self._limits.forced if is_forced else self._limits.ordinary
        poststop = self._forced_poststop if is_forced else self._limits.ordinary
        self._delays_end = _least(self._delays_end, now + _least(self._longest_delay, delay))
        self._poststop_time = _least(self._poststop_time, poststop)

    def _cut_delays(self, now: int) -> list[Effect]:
        end = self._delays_end
        return [] if end is None else [one for task in self._tasks.values() for one in task.cut_delay(end, now)]

    def _end_poststop(self, now: int) -> list[Effect]:
        """Time the poststop tasks of a capped stop, and kill those that have had their time."""
        last = [task for task in self._tasks.values() if not task.is_dead and not task.is_killed]
        if self._poststop_time is None or not last:
            self._poststop_end = None
            return []
        self._poststop_end = _least(self._poststop_end, now + self._poststop_time)
        if now < self._poststop_end:
            return []
        self._poststop_end = None
        return [one for task in last for one in task.kill(now, reason=POSTSTOP_TOO_LONG, no_delay=True)]

    def _reason_to_stop(self, living: list[TaskMachine], now: int) -> TaskEvent | None:
        end_of_hold = self._end_of_hold
        if end_of_hold is not None and now >= end_of_hold:
            return events.hold_ended()
        dead = [task for task in self._tasks.values() if task.hook != "poststop" and task.is_dead]
        if any(task.task.leader for task in dead):
            return events.leader_dead()
        failed = next((task for task in dead if task.state.failed), None)
        if failed is not None:
            return events.sibling_failed(failed.name)
        if all(task.is_sidecar for task in living):
            return events.main_tasks_dead()
        return None

    def _begin_stopping(self, now: int) -> list[Effect]:
        if self._no_delay:
            self._group_deadline = None
        if self._is_stopping:
            return []
        self._is_stopping = True
        if self._group.shutdown_delay and not self._no_delay and self.running_tasks():
            self._group_deadline = now + self._group.shutdown_delay
        return [Deregister()]

    def _skip_poststop(self, now: int) -> None:
        for task in self._tasks.values():
            if task.hook == "poststop" and task.phase == "waiting":
                task.kill(now)

    def _next_to_stop(self, tasks: list[TaskMachine]) -> list[TaskMachine]:
        """After the group's shutdown delay: the leader first, then the other tasks, sidecars last."""
        if self._group_deadline is not None:
            return []
        return [task for task in tasks if task.task.leader] or [task for task in tasks if not task.is_sidecar] or tasks

    def _next_starts(self) -> list[Effect]:
        for hook in ("prestart", "", "poststart"):
            tasks = [task for task in self._tasks.values() if task.hook == hook]
            waiting = [task for task in tasks if task.phase == "waiting"]
            if waiting:
                return [effect for task in waiting for effect in task.start()]
            if not all(_lets_others_start(task) for task in tasks):
                break
        return []

    def _clean_up(self) -> list[Effect]:
        """All tasks except poststop tasks are dead."""
        self._group_deadline = None
        last = [task for task in self._tasks.values() if task.hook == "poststop" and not task.is_dead]
        if last:
            waiting = [task for task in last if task.phase == "waiting" and self._has_begun]
            starts = [effect for task in waiting for effect in task.start()]
            return [Deregister(), *starts] if starts and not self._is_stopping else starts
        if self._is_finished:
            return []
        self._is_finished = True
        return [Deregister(), Finish()]


def _least(known: int | None, other: int) -> int:
    return other if known is None else min(known, other)


def _lets_others_start(task: TaskMachine) -> bool:
    """Whether this task allows the next lifecycle stage to start."""
    if task.hook == "prestart" and not task.is_sidecar:
        return task.is_dead
    return task.is_dead or task.phase == "running"
