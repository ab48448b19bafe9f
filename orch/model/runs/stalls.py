"""When a run counts as stalled.

A node adds a task event when a task has been quiet for one of its `thresholds`, and another when the task is active
again. Often only one rank prints, so a gang has stalled only when all of its members are quiet.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from orch.model.allocs.alloc import RUNNING, TASK_DEAD, TASK_RUNNING, Allocation, TaskState
from orch.model.jobs.job import BATCH, Job, Task, TaskGroup
from orch.model.runs.kinds import has_upload, kind_of, may_be_silent
from orch.model.values import MINUTE

REPORT_AFTER = 30 * MINUTE
"""The quiet time after which a job is degraded."""
QUIET: Final = "Quiet"
ACTIVE: Final = "Active"
STALLED: Final = "Stalled"
"""The types of the task events."""
QUIET_FOR: Final = "quiet_for"
"""The detail of a `QUIET` event that has the threshold in ns."""
_STOPPING: Final = (STALLED, "Killing", "Restart Signaled", "Terminated")


def stall_timeout(job: Job) -> int:
    """The quiet time after which the job's attempt is restarted; 0 for never."""
    return job.orch.stall_timeout if job.orch is not None else 0


def is_watched(job: Job) -> bool:
    """Runs and gangs are watched, and other batch jobs on request."""
    kind = kind_of(job)
    if job.type != BATCH or (kind is not None and may_be_silent(kind)):
        return False
    return has_upload(job) or job.is_gang or bool(stall_timeout(job))


def watched_tasks(group: TaskGroup) -> list[Task]:
    """The main tasks. A sidecar that keeps logging says nothing about the work."""
    return [task for task in group.tasks if task.lifecycle is None]


def is_stopping(task: TaskState) -> bool:
    """Whether the task's present run is being ended."""
    return next((one.type for one in reversed(task.events) if one.type in ("Started", *_STOPPING)), "") in _STOPPING


def quiet_time(task: TaskState) -> int:
    """The threshold that the task has reached, as its node last reported; 0 if the task is not quiet."""
    for event in reversed(task.events) if task.state == TASK_RUNNING else ():
        if event.type == QUIET:
            text = event.details.get(QUIET_FOR, "")
            return int(text) if text.isdecimal() else 0  # a node redacts whatever looks like a secret
        if event.type in (ACTIVE, "Started", *_STOPPING):
            break
    return 0


def stalled(job: Job, allocs: Iterable[Allocation], least: int) -> list[list[Allocation]]:
    """The sets of allocations that have been quiet together for this long: a whole gang, or single allocations."""
    live = sorted((one for one in allocs if not one.is_terminal), key=lambda one: (len(one.name), one.name))
    units = [live] if job.is_gang else [[alloc] for alloc in live]
    return [unit for unit in units if _least_quiet_time(job, unit) >= least]


def _least_quiet_time(job: Job, allocs: Sequence[Allocation]) -> int:
    times = []
    for alloc in allocs:
        group = job.group(alloc.task_group)
        if group is None or alloc.client_status != RUNNING:
            return 0
        states = (alloc.task_states.get(task.name, TaskState()) for task in watched_tasks(group))
        times += [quiet_time(state) for state in states if state.state != TASK_DEAD]
        if 0 in times:
            return 0
    return min(times, default=0)


def describe_quiet(count: int, duration: str) -> str:
    """A sentence on this many allocations that are quiet together."""
    who = "no rank has" if count > 1 else "the program has not"
    return f"{who} written to its log, checkpoint or outputs for {duration}"
