"""Assembles a run's summary. Each part needs the capability of its source, and a part that fails becomes a note."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.job_history import collected_job
from orch.model.errors import NotFound, OrchError
from orch.model.jobs.job import DEAD, Job
from orch.model.jobs.job_history import FinalRecord
from orch.model.run_data.stored import JobKey, Owner
from orch.model.runs.calls import OutcomePage
from orch.model.runs.kinds import array_outputs, has_calls, has_item_files, has_items, has_result, is_array
from orch.model.runs.summary import Calls, Checkpoint, Outputs, RunSummary, Times
from orch.server.api.http.history import last_state
from orch.server.api.http.permissions import may_read_upload
from orch.server.api.http.query import Query
from orch.server.api.runs import failures, files, item_files, nodes
from orch.server.api.runs.labels import label_of, may_read_command
from orch.server.api.runs.times import times_of
from orch.server.server import Server
from orch.task.pasting import shell_command

PART_SECONDS: Final = 10.0


class Run(NamedTuple):
    """A run, and the state that has its allocations. `record` is set for a garbage-collected run."""

    job: Job
    state: Callable[[], Snapshot]
    record: FinalRecord | None = None

    @property
    def owner(self) -> Owner:
        return self.job.namespace, self.job.id, self.job.create_index


async def find_run(server: Server, key: JobKey) -> Run:
    """Raises: NotFound."""
    run = await find_job(server, key)
    if not has_result(run.job):
        raise NotFound("the job is no run of a script, a command or a function")
    return run


async def find_job(server: Server, key: JobKey) -> Run:
    """Any job, also from history. Raises: NotFound."""
    await server.run_data.catch_up()
    state: Callable[[], Snapshot] = server.state
    record = None
    if (row := collected_job(state(), *key)) is not None and (past := await last_state(server, row)) is not None:
        state = past.snapshot
        record = await server.history.record(row)
    job = state().job(*key)
    if job is None:
        raise NotFound("job not found")
    return Run(job, state, record)


async def calls_of(server: Server, run: Run) -> Calls | None:
    """None for a run without calls or items. Raises: OrchError."""
    if not has_calls(run.job) or run.job.is_gang:
        return None
    if run.record is not None:
        return await failures.collected_calls(run.job, run.record.calls or OutcomePage())
    return await failures.current_calls(server, run.job)


async def _files(server: Server, query: Query, run: Run) -> tuple[Checkpoint | None, Outputs | None]:
    if has_item_files(run.job) and (outputs := await item_files.item_outputs(server, run.job)):
        return None, outputs
    if array_outputs(run.job):
        return None, None
    return await files.stored_files(server, run.owner, sees_upload=may_read_upload(query))


def _times(state: Snapshot, job: Job, now: int) -> Times | None:
    """None for a map or an array, whose workers run side by side."""
    if has_items(job):
        return None
    submitted = min(one.submit_time for one in (job, *state.job_versions(job.namespace, job.id)))
    allocs = state.allocs_by_job(job.namespace, job.id, any_create_index=False)
    return times_of(allocs, submitted, job.submit_time if job.status == DEAD else None, now)


async def summarize[T](server: Server, query: Query, run: Run) -> RunSummary:
    """For a caller who may read the job."""
    job = run.job
    notes = []

    async def part(what: str, reading: Awaitable[T]) -> T | None:
        try:
            return await asyncio.wait_for(reading, PART_SECONDS)
        except TimeoutError:
            notes.append(f"Cannot read {what} within {PART_SECONDS:g} s.")
        except OrchError as error:
            notes.append(f"Cannot read {what}: {error}.")
        return None

    label = label_of(run.state(), query, job)
    command, times = label.command, _times(run.state(), job, server.clock.now())
    if not may_read_command(query, job):
        notes.append(f"The command line needs the read-fs capability in namespace {job.namespace}.")
    elif run.record is not None:
        command = run.record.command
    usage = part("the usage", nodes.resources_of(server, run.state, job))
    if not query.principal.acl.allows(job.namespace, "read-logs", "read-fs"):
        notes.append(f"The log, the files and the failures need the read-logs capability in namespace {job.namespace}.")
        return RunSummary(command=command, commit=label.commit, resources=await usage, notes=tuple(notes), times=times)
    resources, log, stored, calls = await asyncio.gather(
        usage,
        part("the log", nodes.log_end(server, run.state, job)),
        part("the stored files", _files(server, query, run)),
        part("the items" if is_array(job) else "the calls", calls_of(server, run)),
    )
    checkpoint, outputs = stored or (None, None)
    if stored and outputs is None and run.record is not None and _declares_outputs(job):
        notes.append(
            "The servers list no outputs. If the archive has some, "
            f"`{shell_command('orch job outputs', job.id)}` gets them."
        )
    return RunSummary(
        command=command,
        commit=label.commit,
        log=log,
        checkpoint=checkpoint,
        outputs=outputs,
        resources=resources,
        calls=calls,
        notes=tuple(notes),
        times=times,
    )


def _declares_outputs(job: Job) -> bool:
    tasks = (task for group in job.task_groups for task in group.tasks)
    return bool(array_outputs(job)) or any(task.orch and task.orch.outputs for task in tasks)
