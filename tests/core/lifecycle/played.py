"""Plays events to an allocation's lifecycle."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from orch.core.lifecycle.alloc import AllocMachine
from orch.core.lifecycle.effects import Abort, Effect, Start, Stop
from orch.core.lifecycle.restart import ExitResult
from orch.model.allocs.alloc import TaskState
from orch.model.jobs.job import TaskGroup
from orch.model.values import SECOND

NO_RESTARTS = {"Attempts": 0, "Mode": "fail"}


class Played:
    """An allocation state machine with a fake clock; records the effects that the machine requests."""

    def __init__(
        self,
        *tasks: dict[str, Any],
        job_type: str = "service",
        states: Mapping[str, TaskState] | None = None,
        is_gang: bool = False,
        **group: Any,
    ) -> None:
        defaults = {"RestartPolicy": NO_RESTARTS, "KillTimeout": SECOND}
        document = {"Name": "g", **group, "Tasks": [{**defaults, **task} for task in tasks]}
        self.now = 1_000 * SECOND
        made = TaskGroup.model_validate(document)
        self.machine = AllocMachine(made, job_type, now=self.now, draw=lambda: 0.0, states=states, is_gang=is_gang)
        self.asked: list[Effect] = []

    def take(self, effects: list[Effect]) -> list[str]:
        """Names of the tasks to start (+) and stop (-), in order."""
        self.asked += effects
        signs = {Start: "+", Stop: "-", Abort: "!"}
        return [signs[type(one)] + one.task for one in effects if isinstance(one, Start | Stop | Abort)]

    def begin(self) -> list[str]:
        return self.take(self.machine.begin(self.now))

    def started(self, task: str) -> list[str]:
        return self.take(self.machine.task_started(task, self.now))

    def exited(self, task: str, code: int = 0) -> list[str]:
        return self.take(self.machine.task_exited(task, ExitResult(exit_code=code), self.now))

    def stop(self, **how: bool) -> list[str]:
        return self.take(self.machine.stop(self.now, **how))

    def wait(self, seconds: float) -> list[str]:
        self.now += int(seconds * SECOND)
        return self.take(self.machine.tick(self.now))

    def types(self, task: str) -> list[str]:
        return [event.type for event in self.machine.states[task].events]
