"""The stored state of an allocation's tasks, from the node database or from the servers."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from orch.common.interfaces import NodeStore, TaskHandle, Write
from orch.core.lifecycle import events
from orch.formats.node import old_rows
from orch.model.allocs.alloc import TASK_PENDING, TASK_RUNNING, Allocation, TaskState
from orch.model.jobs.job import Job
from orch.model.record import Record


class RunState(Record):
    """States and handles of an allocation's tasks."""

    states: Mapping[str, TaskState] = {}
    handles: Mapping[str, TaskHandle] = {}
    started_at: int = 0
    """When `max_run_duration` started to count."""
    boot_ids: Mapping[str, str] = {}
    """`TaskContext.boot_id` of each task."""

    def boot_id_of(self, task: str) -> str:
        """Empty if it is unknown."""
        return self.boot_ids.get(task) or old_rows.boot_id_in(self.handles.get(task))


def task_id(alloc_id: str, task: str) -> str:
    """The ID by which drivers know a task; stable across the task's restarts on a node."""
    return f"{alloc_id}.{task}"


def job_key(alloc: Allocation) -> str:
    """The database key of an allocation's job. A job that is purged and registered again repeats its versions."""
    return f"{alloc.namespace}/{alloc.job_id}/{alloc.job_version}@{alloc.job_create_index}"


def stored_allocs(database: NodeStore) -> list[tuple[Allocation, Job, RunState]]:
    """The stored allocations whose job is stored too. Jobs move to their present keys, and unused jobs are deleted."""
    jobs, runs = database.read("job", Job), database.read("run", RunState)
    found, used = [], dict[str, Job]()
    for alloc in database.read("alloc", Allocation).values():
        job = jobs.get(job_key(alloc)) or old_rows.job_of(alloc, jobs)
        if job is not None:
            found.append((alloc, job, runs.get(alloc.id, RunState())))
            used[job_key(alloc)] = job
    moved = [Write("job", key, job) for key, job in used.items() if key not in jobs]
    database.put_later(*moved, *(Write("job", key, None) for key in jobs.keys() - used.keys()))
    return found


def remembered_by_servers(alloc: Allocation, job: Job) -> RunState:
    """The state as the servers know it, for a node that lost its database."""
    group = job.group(alloc.task_group)
    tasks = group.tasks if group else ()
    handles = {task.name: TaskHandle(driver=task.driver, id=task_id(alloc.id, task.name)) for task in tasks}
    return RunState(states=alloc.task_states, handles=handles)


def last_boot_id(database: NodeStore) -> str:
    """The host's boot in which the previous agent ran; empty if that is unknown."""
    return database.read("boot", str).get("host", "")


class EarlierStarts:
    """When the tasks of an earlier agent started, by task id, as their supervisors recorded it.

    An agent can die after it has started a task and before it has stored that. Such a task must not run twice.
    """

    def __init__(self, times: Mapping[str, int]) -> None:
        self._times = dict(times)

    def add_to(self, known: RunState, alloc: Allocation, job: Job) -> RunState:
        """`known` with the starts that it lacks. Each start is used once, for the allocation's first runner."""
        group = job.group(alloc.task_group) if self._times else None
        for task in group.tasks if group else ():
            state = known.states.get(task.name) or TaskState(state=TASK_PENDING)
            handle = TaskHandle(driver=task.driver, id=task_id(alloc.id, task.name))
            started_at = self._times.pop(handle.id, 0)
            if state.state == TASK_PENDING and started_at > max(state.started_at, state.last_restart):
                noted = (*state.events, replace(events.started(), time=started_at))
                state = replace(state, state=TASK_RUNNING, started_at=started_at, finished_at=0, events=noted)
                states, handles = {**known.states, task.name: state}, {**known.handles, task.name: handle}
                known = replace(known, states=states, handles=handles)
        return known
