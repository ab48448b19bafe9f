"""Checks of the `run` block."""

from __future__ import annotations

import re
from posixpath import isabs
from typing import Final, assert_never

from orch.model.jobs.job import Job
from orch.model.jobs.run import (
    KINDS,
    ArrayRun,
    EndpointRun,
    FunctionRun,
    KeptWorkerRun,
    Kind,
    Run,
    RunWithCalls,
    ScriptRun,
    ShellRun,
)
from orch.model.lang.quoting import quoted
from orch.model.run_data.data_refs import tasks_of
from orch.model.run_data.stored import RELEASE
from orch.model.runs.calls import MAX_CALLS, MAX_ITEMS, MAX_KEEP_SECONDS
from orch.model.runs.holding import MAX_DURATION, keep_on_failure
from orch.model.runs.kinds import job_type_of, starts_run_program
from orch.model.spec.faults import Faults
from orch.model.spec.files.durations import format_duration
from orch.model.values import MILLISECOND, SECOND, json_name

MAX_ROUNDS: Final = 1_000_000
NEEDS_RELEASE: Final = (
    "a periodic run needs a release for its launches: submit it with `orch run -cron`, to a cluster at feature level 7"
)
_COMMIT: Final = re.compile(r"[!-~]{0,128}")


def check_run(job: Job, *, into: Faults) -> None:
    """Check the block's kind against the job's type, and the block's fields against their limits."""
    run = job.run
    if run is None:
        _check_needs_no_upload(job, into=into)
        return
    given = run.given_kinds
    if run.kind is None or len(given) > 1:
        found = " and ".join(given) or "none"
        into.add(f"run needs exactly one of the blocks {', '.join(KINDS)}; got {found}", "Orch.Run")
        return
    field = f"Orch.Run.{json_name(given[0])}"
    if job.type != (needed := job_type_of(run.kind)):
        into.add(f"a run of the kind {given[0]} needs a {needed} job, but the job's type is {quoted(job.type)}", field)
    if job.is_parameterized:
        into.add("a run cannot be parameterized, because its children would have no upload", "Orch.Run")
    elif job.is_periodic and not (run.release and isinstance(run.kind, ScriptRun | ArrayRun)):
        into.add(NEEDS_RELEASE, "Orch.Run")
    _check_kind(run.kind, field, into=into)
    _check_shared(run, into=into)
    if duration := keep_on_failure(job):
        _check_hold(job, duration, f"{field}.KeepOnFailure", into=into)


def _check_hold(job: Job, duration: int, field: str, *, into: Faults) -> None:
    """A node decides alone that a failure is the last, so nothing but the restart policy may give further attempts."""
    if not 0 < duration <= MAX_DURATION:
        most, given = format_duration(MAX_DURATION), format_duration(duration)
        into.add(f"keep_on_failure must be from 0 to {most}; got {given}", field)
    group = job.task_groups[0] if len(job.task_groups) == 1 else None
    if group is None or len(group.tasks) != 1 or (group.count > 1 and not job.is_gang):
        into.add("keep_on_failure needs one group with one task, which runs once or as a gang", field)
    elif (policy := group.reschedule_policy) is not None and (policy.attempts or policy.unlimited):
        into.add("keep_on_failure cannot be combined with rescheduling: use restarts for retries", field)


def _check_needs_no_upload(job: Job, *, into: Faults) -> None:
    for task in tasks_of(job):
        if starts_run_program(task):
            into.add(
                f"task {quoted(task.name)} starts a run's program, but the job has no run block: "
                "upgrade orch where the run is submitted, and submit the run again; "
                "for a saved job, take its JSON from `orch job inspect` again",
                "Orch.Run",
            )


def _check_kind(kind: Kind, field: str, *, into: Faults) -> None:
    if isinstance(kind, RunWithCalls):
        _check_range("round", kind.round, 0, MAX_ROUNDS, field, into=into)
    match kind:
        case ScriptRun() | ShellRun():
            pass
        case FunctionRun():
            _check_range("calls", kind.calls, 0, MAX_CALLS, field, into=into)
        case ArrayRun():
            _check_range("items", kind.items, 1, MAX_ITEMS, field, into=into)
            for at, path in enumerate(kind.outputs):
                _check_inside("outputs", path, f"{field}.Outputs[{at}]", into=into)
        case KeptWorkerRun():
            if not MILLISECOND <= kind.keep_warm <= MAX_KEEP_SECONDS * SECOND:
                most, given = format_duration(MAX_KEEP_SECONDS * SECOND), format_duration(kind.keep_warm)
                into.add(f"keep_warm must be from 1ms to {most}; got {given}", f"{field}.KeepWarm")
        case EndpointRun():
            if not RELEASE.fullmatch(kind.release):
                into.add(f"release must be 16 hexadecimal digits; got {quoted(kind.release)}", f"{field}.Release")
        case _:
            assert_never(kind)


def _check_shared(run: Run, *, into: Faults) -> None:
    if not _COMMIT.fullmatch(run.commit):
        into.add("commit must be one word of at most 128 ASCII characters", "Orch.Run.Commit")
    if run.release and not RELEASE.fullmatch(run.release):
        into.add(f"release must be 16 hexadecimal digits; got {quoted(run.release)}", "Orch.Run.Release")
    if run.directory:
        _check_inside("directory", run.directory, "Orch.Run.Directory", into=into)


def _check_range(name: str, value: int, least: int, most: int, block: str, *, into: Faults) -> None:
    if not least <= value <= most:
        into.add(f"{name} must be from {least} to {most}; got {value}", f"{block}.{json_name(name)}")


def _check_inside(name: str, path: str, field: str, *, into: Faults) -> None:
    if not path or isabs(path) or ".." in path.split("/"):
        into.add(f"{name}: {quoted(path)} is not a relative path inside the upload", field)
