"""What depends on the kind of a run. Each `match` covers all kinds, so the type checker finds what a new kind needs."""

from __future__ import annotations

from typing import assert_never

from orch.model.jobs.job import BATCH, SERVICE, Job
from orch.model.jobs.run import (
    ArrayRun,
    EndpointRun,
    FunctionRun,
    KeptWorkerRun,
    Kind,
    RunWithCalls,
    ScriptRun,
    ShellRun,
)
from orch.model.jobs.task import Task
from orch.model.runs.run_json import RUN_PROGRAM


def kind_of(job: Job) -> Kind | None:
    """None for a job that is no run. A schedule is none, but each of its launches is."""
    run = job.run
    return None if run is None or job.is_template else run.kind


def is_schedule(job: Job) -> bool:
    """Whether the job launches runs."""
    return job.run is not None and job.is_periodic


def starts_run_program(task: Task) -> bool:
    """Whether the task starts the program that every run's upload has."""
    arguments = task.config.get("args")
    return isinstance(arguments, tuple) and RUN_PROGRAM in arguments


def job_type_of(kind: Kind) -> str:
    """The type that the job of such a run must have."""
    match kind:
        case ScriptRun() | ShellRun() | FunctionRun() | ArrayRun() | KeptWorkerRun():
            return BATCH
        case EndpointRun():
            return SERVICE
        case _:
            assert_never(kind)


def call_count(job: Job) -> int | None:
    """The calls or items with which the job starts; None for a job whose tasks claim no calls."""
    match kind := kind_of(job):
        case None | ScriptRun() | ShellRun() | EndpointRun():
            return None
        case FunctionRun():
            return kind.calls
        case ArrayRun():
            return kind.items
        case KeptWorkerRun():
            return 0
        case _:
            assert_never(kind)


def has_items(job: Job) -> bool:
    """Whether the job's tasks are workers that share its work: an array, a map of several calls, or a kept worker."""
    match kind := kind_of(job):
        case None | ScriptRun() | ShellRun() | EndpointRun():
            return False
        case FunctionRun():
            return kind.calls != 1
        case ArrayRun() | KeptWorkerRun():
            return True
        case _:
            assert_never(kind)


def has_item_files(job: Job) -> bool:
    """Whether the outcomes of the job's items or calls may name files."""
    return has_items(job) and not keeps_worker(job)


def may_be_silent(kind: Kind) -> bool:
    """Whether a lack of output says nothing about the run. Workers keep their items' output to themselves."""
    match kind:
        case ScriptRun():
            return False
        case FunctionRun():
            return kind.calls != 1
        case ShellRun() | ArrayRun() | KeptWorkerRun() | EndpointRun():
            return True
        case _:
            assert_never(kind)


def has_result(job: Job) -> bool:
    """Whether the job is a run that ends, with attempts and a result to summarize."""
    kind = kind_of(job)
    return kind is not None and job_type_of(kind) == BATCH


def has_calls(job: Job) -> bool:
    """Whether the job's tasks claim calls or items from the leader."""
    return call_count(job) is not None


def item_count(job: Job) -> int:
    """0 unless the job `has_items`."""
    return (call_count(job) or 0) if has_items(job) else 0


def round_of(job: Job) -> int:
    """How often the job's failed calls were retried."""
    kind = kind_of(job)
    return kind.round if isinstance(kind, RunWithCalls) else 0


def is_array(job: Job) -> bool:
    return isinstance(kind_of(job), ArrayRun)


def array_outputs(job: Job) -> tuple[str, ...]:
    """The paths that an array's items may write; none for any other job."""
    kind = kind_of(job)
    return kind.outputs if isinstance(kind, ArrayRun) else ()


def keeps_worker(job: Job) -> bool:
    """Whether the job is that of a function with `keep_warm`."""
    return isinstance(kind_of(job), KeptWorkerRun)


def has_upload(job: Job) -> bool:
    """Whether the node writes an upload into the directories of the job's tasks."""
    return job.run is not None and not job.run.fetches_upload


def owns_secrets(job: Job) -> bool:
    """Whether the variable at `variable_path` was written for this run or release, and is deleted with it."""
    return job.run is not None and job.run.owns_secrets


def commit_of(job: Job) -> str:
    """The git commit that a run has uploaded, if any."""
    return "" if job.run is None else job.run.commit


def can_resume(job: Job, group: str) -> bool:
    """Whether a replacement continues the group's work: from a checkpoint, or with the calls that have no result."""
    found = job.group(group)
    return has_calls(job) or any(task.orch and task.orch.checkpoint for task in (found.tasks if found else ()))
