"""The state machine of one task.

    waiting ─▶ starting ─▶ running ─▶ dead
                  ▲           │ exited, may restart
                  └─ delayed ◀┘

Killing is a flag (`is_killed`), not a phase: in any phase, the task's next transition is to dead.

A hold is a flag too (`is_held`): the task starts once more, with a program that only waits. That program leaves no
trace in the task's state, which thus keeps the cause of the failure.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, Literal, final

from msgspec.structs import replace

from orch.core.lifecycle import events
from orch.core.lifecycle.effects import Abort, Deregister, Effect, Start, Stop
from orch.core.lifecycle.hold import MAX_HOLDER_STARTS, NO_HOLD
from orch.core.lifecycle.restart import ExitResult, RestartTracker, restarts_on_success
from orch.model.allocs.alloc import TASK_DEAD, TASK_PENDING, TASK_RUNNING, StartHistory, TaskEvent, TaskState
from orch.model.jobs.job import JobOptions, Task
from orch.model.jobs.policies import RestartPolicy
from orch.model.runs.stalls import STALLED
from orch.model.runs.usage import Usage, highest
from orch.model.values import SECOND

Phase = Literal["waiting", "starting", "running", "delayed", "dead"]
PHASES: Final[Mapping[str, Phase]] = {TASK_PENDING: "waiting", TASK_RUNNING: "running", TASK_DEAD: "dead"}
"""The phase of a task that is taken over from an earlier agent."""
DEFAULT_KILL_TIMEOUT = 5 * SECOND
PEER_FAILED: Final = "Another member of the gang has failed, and the gang is held"


@final
class TaskMachine:
    """The state of one task. Each method takes an event and returns the effects."""

    def __init__(
        self,
        task: Task,
        job_type: str,
        state: TaskState,
        *,
        now: int,
        draw: Callable[[], float],
        max_kill_timeout: int,
        redact: Callable[[TaskEvent], TaskEvent] = lambda event: event,
        is_gang: bool = False,
    ) -> None:
        self.task = task
        self.state = state
        self.phase: Phase = PHASES[state.state]
        self.is_killed = False
        self.is_restarting = False
        """Whether the running task is being stopped for a restart."""
        self.is_backing_off = state.state == TASK_PENDING and state.restarts > 0
        """Whether the task has failed and has not started again."""
        self.deadline: int | None = None
        self.hold_terms = NO_HOLD
        self._is_joining_hold = False
        """Whether the program is being stopped for the hold of its gang."""
        self._holder_starts = 1 if state.held_since else 0
        self._waits_after_exit = False
        self._job_type = job_type
        self._draw = draw
        self._redact = redact
        self._max_kill_timeout = max_kill_timeout
        self._restarts = RestartTracker(
            task.restart_policy or RestartPolicy(),
            restarts_on_success=restarts_on_success(job_type, task.lifecycle),
            now=now,
            is_gang=is_gang,
        )

    @property
    def name(self) -> str:
        """The task's name."""
        return self.task.name

    @property
    def is_dead(self) -> bool:
        """Whether the task will not restart."""
        return self.phase == "dead"

    @property
    def is_held(self) -> bool:
        """Whether the program has ended for good, and the task is kept for inspection."""
        return bool(self.state.held_since) and not self.is_dead

    @property
    def reported_state(self) -> TaskState:
        """The servers learn of a hold only once a command can enter the task."""
        is_preparing = self.is_held and self.phase == "starting" and self._holder_starts == 1
        return replace(self.state, held_since=0) if is_preparing else self.state

    @property
    def ends_on_success(self) -> bool:
        """Whether exit code 0 would end the task now, and so could use no restart attempt."""
        return self.is_killed or not (self.is_restarting or self._restarts.restarts_on_success)

    @property
    def hook(self) -> str:
        """`prestart`, `poststart`, `poststop`; "" for a main task."""
        return self.task.lifecycle.hook if self.task.lifecycle else ""

    @property
    def is_sidecar(self) -> bool:
        """Whether the task keeps running beside the main tasks."""
        return self.task.lifecycle is not None and self.task.lifecycle.sidecar

    @property
    def _kill_timeout(self) -> int:
        return min(self.task.kill_timeout or DEFAULT_KILL_TIMEOUT, self._max_kill_timeout)

    def cap_kill_timeout(self, longest: int) -> None:
        """Shorten the wait between the stop signal and the kill, for the stops that begin from now on."""
        self._max_kill_timeout = min(self._max_kill_timeout, longest)

    def change_task(self, task: Task) -> None:
        """Apply an in-place update."""
        self.task = task
        self._restarts.change_policy(task.restart_policy or RestartPolicy())
        self._restarts.restarts_on_success = restarts_on_success(self._job_type, task.lifecycle)

    def follow_rules(self, options: JobOptions | None) -> None:
        """Apply the exit-code rules of the job's `orch` block."""
        self._restarts.options = options

    def note(self, event: TaskEvent, now: int) -> None:
        """Record an event. Every task event passes through here, and is redacted here."""
        known = (*self.state.events, replace(self._redact(event), time=now))
        pinned = next((number for number, one in enumerate(known, 1) if one.type == events.HELD), 0)
        kept = (*known[:pinned], *known[pinned:][-events.MAX_EVENTS :])
        self.state = replace(self.state, events=kept, failed=self.state.failed or event.fails_task)

    def resuming(self, checkpoint_time: int, now: int) -> None:
        """The task is about to start from a checkpoint of that time."""
        first = StartHistory(first_start=now, last_start=now, resumed_from=checkpoint_time)
        history = self.state.history.restarted(checkpoint_time, now) if self.state.history else first
        self.state = replace(self.state, history=history)

    def measured(self, usage: Usage) -> None:
        """Raise the peak of a task that is running."""
        if self.phase == "running" and not self.is_held:
            self.state = replace(self.state, peak=highest((self.state.peak, usage)))

    # --- events --------------------------------------------------------------------------------------------

    def start(self) -> list[Effect]:
        """The task may start."""
        assert self.phase in ("waiting", "delayed"), self.phase
        self.phase = "starting"
        self.deadline = None
        return [Start(task=self.name)]

    def adopt(self, now: int) -> None:
        """The task was found running after an agent restart, possibly before its start was recorded."""
        if self.phase == "waiting":
            self.started(now)

    def started(self, now: int) -> list[Effect]:
        """The driver started the task."""
        self.phase = "running"
        self.is_backing_off = False
        if not self.is_held:
            self.state = replace(self.state, state=TASK_RUNNING, started_at=now, finished_at=0)
            self.note(events.started(), now)
        return [self._stop()] if self.is_killed else []

    def start_failed(self, event: TaskEvent | None, now: int, *, recoverable: bool) -> list[Effect]:
        """The task could not be prepared or started; `event` says why (None: the start was cancelled)."""
        if event is not None:
            self.note(event, now)
        if self.is_killed or self.is_held or event is None or event.type == "Killing":
            self._end(now)
            return []
        self._restarts.start_failed(recoverable=recoverable)
        return self._decide(now)

    def exited(self, result: ExitResult, now: int) -> list[Effect]:
        """The task's process exited."""
        self.deadline = None
        if self.is_held:
            return self._holder_exited(now)
        self.note(events.terminated(result), now)
        self.state = replace(self.state, exception=result.exception)
        self._restarts.exited(result)
        effects = self._begin_hold(now) if self.hold_terms.is_asked and not self.is_killed else self._decide(now)
        self.is_restarting = self._waits_after_exit = False
        return effects

    def join_hold(self, now: int) -> list[Effect]:
        """Stop the running program if the gang is held. The task's own hold begins at the program's exit."""
        is_due = self.hold_terms.is_asked and self.phase == "running" and not (self.is_killed or self.is_held)
        if not is_due or self._is_joining_hold:
            return []
        self._is_joining_hold = True
        self.note(events.killing(self._kill_timeout, reason=PEER_FAILED), now)
        return self._shut_down(now, no_delay=True)

    def abandon(self, event: TaskEvent, now: int) -> None:
        """The task's process is gone, and its exit does not count."""
        self.note(event, now)
        self.is_killed = True
        self._end(now)

    def restore_end(self, state: TaskState) -> None:
        """The task ended under an earlier agent, with this state."""
        self._end(state.finished_at)
        self.state = state

    def kill(self, now: int, *, reason: str = "", no_delay: bool = False) -> list[Effect]:
        """Stop the task permanently."""
        if self.is_killed or self.phase == "dead":
            return []
        self.is_killed = True
        self._restarts.killed()
        self.note(events.killing(self._kill_timeout, reason=reason), now)
        if self.phase == "starting":
            return [Abort(task=self.name)]
        if self.phase != "running":
            self._end(now)
            return []
        return self._shut_down(now, no_delay=no_delay)

    def restart(self, event: TaskEvent, now: int, *, is_failure: bool, then_wait: bool = False) -> list[Effect]:
        """Stop the task and start it again, at once or (`then_wait`) in lifecycle order.

        Only a failure uses up an attempt of the restart policy.
        """
        if self.phase != "running" or self.is_killed or self.is_held:
            return []
        self._waits_after_exit = self._waits_after_exit or then_wait
        if self.is_restarting and is_failure:
            return []
        if event.type == STALLED:
            self._restarts.stalled()
        elif is_failure:
            self._restarts.check_failed()
        else:
            self._restarts.restart_asked()
        if self.is_restarting:
            return []
        self.is_restarting = True
        self.note(event, now)
        return self._shut_down(now, no_delay=False)

    def cut_delay(self, end: int, now: int) -> list[Effect]:
        """End the shutdown delay of a killed task at `end`, unless the delay ends earlier."""
        if not self.is_killed or self.phase != "running" or self.deadline is None:
            return []
        self.deadline = min(self.deadline, end)
        return self.tick(now)

    def revive(self) -> None:
        """Make a task that is dead, or in its restart delay, start again in lifecycle order."""
        assert self.phase in ("dead", "delayed")
        self.phase = "waiting"
        self.deadline = None
        self.is_killed = False
        self.state = replace(self.state, state=TASK_PENDING, failed=False, finished_at=0)

    def tick(self, now: int) -> list[Effect]:
        """A shutdown delay or a restart delay may have passed."""
        if self.deadline is None or now < self.deadline:
            return []
        self.deadline = None
        return self.start() if self.phase == "delayed" else [self._stop()]

    # --- transitions ---------------------------------------------------------------------------------------

    def _shut_down(self, now: int, *, no_delay: bool) -> list[Effect]:
        """Deregister the services, wait for `shutdown_delay`, then send the signal."""
        if self.task.shutdown_delay and not no_delay:
            self.note(events.shutdown_delay(self.task.shutdown_delay), now)
            self.deadline = now + self.task.shutdown_delay
            return [Deregister(task=self.name)]
        self.deadline = None
        return [Deregister(task=self.name), self._stop()]

    def _stop(self) -> Stop:
        return Stop(task=self.name, signal=self.task.kill_signal, timeout=self._kill_timeout)

    def _decide(self, now: int) -> list[Effect]:
        was_running = self.phase == "running"
        decision, reason, delay = self._restarts.decide(now=now, fraction=self._draw())
        match decision:
            case "Restarting":
                self.note(events.restarting(reason, delay), now)
                restarts = self.state.restarts + 1
                self.state = replace(self.state, state=TASK_PENDING, restarts=restarts, last_restart=now)
                self.is_backing_off = bool(reason)  # a requested restart has no reason
                if self._waits_after_exit:
                    self.phase = "waiting"
                    return []
                self.phase = "delayed"
                self.deadline = now + delay
                return self.tick(now)
            case "Not Restarting":
                event = events.not_restarting(reason)
                self.note(event, now)
                if was_running and self.hold_terms.covers(event.restart_reason, self._restarts.policy, now):
                    return self._begin_hold(now)
            case "Killed" if was_running:
                self.note(events.killed(), now)
        self._end(now)
        return []

    def _begin_hold(self, now: int) -> list[Effect]:
        self.note(events.held(self.hold_terms.duration), now)
        self.state = replace(self.state, held_since=now)
        return self._start_holder()

    def _start_holder(self) -> list[Effect]:
        self._holder_starts += 1
        self.phase = "starting"
        return [Start(task=self.name)]

    def _holder_exited(self, now: int) -> list[Effect]:
        if not self.is_killed and self._holder_starts < MAX_HOLDER_STARTS:
            return self._start_holder()
        self.note(events.killed(), now)
        self._end(now)
        return []

    def _end(self, now: int) -> None:
        self.phase = "dead"
        self.deadline = None
        self.is_backing_off = False
        self.state = replace(self.state, state=TASK_DEAD, finished_at=now)
