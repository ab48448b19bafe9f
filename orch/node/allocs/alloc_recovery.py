"""Takes an allocation over from an earlier agent."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from typing import final

from orch.core.lifecycle import events
from orch.core.lifecycle.alloc import AllocMachine
from orch.model.allocs.alloc import TASK_DEAD, TASK_RUNNING
from orch.model.allocs.exit_rules import ended_by_reboot
from orch.model.jobs.job import BATCH, SYSTEM
from orch.model.runs.kinds import has_upload
from orch.node.allocs.hook_chain import HookChain
from orch.node.allocs.task_runner import TaskRunner
from orch.node.run_data.tasks.declared import paths_of
from orch.node.state.alloc_state import AllocState
from orch.node.state.context import AllocContext, TaskContext


@final
class AllocRecovery:
    """Adopts the tasks that are still running. Tasks that have exited meanwhile do not restart before `confirm`.

    The servers may have replaced the allocation long ago. They never replace the allocation of a system job.

    After a reboot, an unfinished batch task with run data ends its allocation instead, whatever its exit was: its
    files may have lost writes. The next allocation starts from the store, as after the loss of the node.
    """

    def __init__(
        self,
        context: AllocContext,
        tasks: Mapping[str, TaskContext],
        state: AllocState,
        hooks: HookChain,
        runners: Mapping[str, TaskRunner],
    ) -> None:
        self._context = context
        self._tasks = tasks
        self._state = state
        self._hooks = hooks
        self._runners = runners
        self._confirmed: Future[None] = Future()

    @property
    def has_run(self) -> bool:
        """Whether an earlier agent started any task of the allocation."""
        return self._context.has_run or any(task.handle for task in self._runners.values())

    @property
    def has_lost_files(self) -> bool:
        """Whether a reboot has ended the allocation, so that no other allocation may take its files."""
        return ended_by_reboot(self._state.tasks.values())

    def _must_start_from_store(self, unfinished: Iterable[str]) -> bool:
        job = self._context.job
        rebooted = (task for task in map(self._tasks.__getitem__, unfinished) if task.has_rebooted)
        return job.type == BATCH and any(has_upload(job) or paths_of(one.task).roots for one in rebooted)

    def _abandon(self) -> None:
        for runner in self._runners.values():
            runner.call_off()  # first, because the step lets another thread finish the allocation
        self._state.step(AllocMachine.host_rebooted)
        for runner in self._runners.values():
            runner.abandon()

    def run(self) -> None:
        """Reattach to the tasks, run the hooks again, and resume the state machine."""
        state, runners = self._state, self._runners
        was_running = {name: one.state == TASK_RUNNING for name, one in state.tasks.items() if one.state != TASK_DEAD}
        if not was_running:
            state.step(AllocMachine.begin)  # all tasks are dead: only to clean up
            return
        alive = [name for name in was_running if runners[name].recover(was_running=was_running[name])]
        if self._must_start_from_store(was_running):
            self._confirmed.add_done_callback(lambda _: self._context.shared.workers.submit(self._abandon))
            return
        lost = state.adopt(alive)

        def resume() -> None:
            if alive or (not state.is_terminal and self._hooks.prerun()):
                for name in lost:
                    if not state.is_dead(name):  # otherwise the servers have known the exit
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
