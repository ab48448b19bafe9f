"""Takes an allocation over from an earlier agent."""

from __future__ import annotations

from collections.abc import Mapping
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from typing import final

from orch.lifecycle import events
from orch.lifecycle.alloc import AllocMachine
from orch.model.alloc import TASK_DEAD, TASK_RUNNING
from orch.model.job import SYSTEM
from orch.runtime.alloc_hooks.chain import HookChain
from orch.runtime.alloc_state import AllocState
from orch.runtime.context import AllocContext
from orch.runtime.task_runner import TaskRunner


@final
class AllocRecovery:
    """Adopts the tasks that are still running. Tasks that have exited meanwhile do not restart before `confirm`.

    The servers may have replaced the allocation long ago. They never replace the allocation of a system job.
    """

    def __init__(
        self, context: AllocContext, state: AllocState, hooks: HookChain, runners: Mapping[str, TaskRunner]
    ) -> None:
        self._context = context
        self._state = state
        self._hooks = hooks
        self._runners = runners
        self._confirmed: Future[None] = Future()

    @property
    def has_run(self) -> bool:
        """Whether an earlier agent started any task of the allocation."""
        return self._context.has_run or any(task.handle for task in self._runners.values())

    def run(self) -> None:
        """Reattach to the tasks, run the hooks again, and resume the state machine."""
        state, runners = self._state, self._runners
        was_running = {name: one.state == TASK_RUNNING for name, one in state.tasks.items() if one.state != TASK_DEAD}
        if not was_running:
            state.step(AllocMachine.begin)  # all tasks are dead: only to clean up
            return
        alive = [name for name in was_running if runners[name].recover(was_running=was_running[name])]
        lost = state.adopt(alive)

        def resume() -> None:
            if alive or self._hooks.prerun():
                for name in lost:
                    runners[name].report_exit()
                state.step(AllocMachine.begin)

        if alive and not self._hooks.prerun():
            return
        for name in alive:
            runners[name].adopted()
        if (alive and not lost) or self._context.job.type == SYSTEM:
            resume()
        else:
            for name in () if self._confirmed.done() else lost:
                state.note(name, events.waiting_for_servers())
            self._confirmed.add_done_callback(lambda _: self._context.shared.workers.submit(resume))

    def confirm(self) -> None:
        """The servers' current view of the allocation has been applied."""
        with suppress(InvalidStateError):
            self._confirmed.set_result(None)
