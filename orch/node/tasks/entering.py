"""Takes the command of an exec session into a run's environment. `orch/task/enter.py` does the rest in the task."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from orch.common.interfaces import Driver, TaskHandle
from orch.model.jobs.job import Job
from orch.model.jobs.task import Task
from orch.model.runs.kinds import has_upload, starts_run_program
from orch.task import entry, layout


def in_environment(
    command: Sequence[str], job: Job, task: Task | None, directory: Path, driver: Driver, handle: TaskHandle
) -> Sequence[str]:
    """What the driver runs for `command`. Unchanged for the task of a job file, and for an upload of 0.6.0."""
    local = directory / layout.LOCAL
    is_run = task is not None and has_upload(job) and starts_run_program(task)
    if not (is_run and os.path.lexists(local / layout.OWN)):
        return command
    inside = f"/{layout.LOCAL}" if driver.has_own_root else str(local)
    python = handle.state.get("python", "python3")  # as an image's launcher starts
    return [python, "-S", f"{inside}/lib/{entry.PACKAGE}/entry.py", "enter", *command]
