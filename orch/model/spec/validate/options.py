"""Checks of a job's `orch` block. The server checks that the jobs in `after` exist and form no cycle."""

from __future__ import annotations

import re
from collections.abc import Sequence
from posixpath import normpath
from typing import Final

from orch.model.jobs.job import BATCH, SERVICE, Job, JobOptions, Task
from orch.model.jobs.webhook import parse_notify
from orch.model.lang.quoting import quoted
from orch.model.run_data.data_refs import stored_paths, tasks_of
from orch.model.runs.kinds import has_items
from orch.model.runs.stalls import watched_tasks
from orch.model.spec.faults import Faults
from orch.model.spec.files.durations import format_duration
from orch.model.spec.validate.endpoint import check_endpoint
from orch.model.spec.validate.named_data import check_named_data
from orch.model.values import SECOND

MAX_NAMES: Final = 1000
MAX_EXIT_CODE: Final = 2**32 - 1
"""Exit codes on Windows have 32 bits."""
_ATTRIBUTE: Final = re.compile(r"\$\{((attr|meta)\.[^{}\s]+|node\.(datacenter|class|pool|unique\.id|unique\.name))\}")


def check_options(job: Job, *, into: Faults) -> None:
    """Check each field, and that the fields suit the job's type and each other."""
    for at, group in enumerate(job.task_groups):
        for place, task in enumerate(group.tasks):
            if task.orch is not None or task.driver == "python":
                inner = into.inside(f"TaskGroups[{at}].Tasks[{place}]")
                _check_run_data(task, job, into=inner)
                check_named_data(task, job, into=inner)
                into.head(f"In task {quoted(task.name)}: ", inner)
    options = job.orch
    if options is None:
        return
    for name, field, value in (
        ("gang", "Gang", options.gang),
        ("max_parallel", "MaxParallel", options.max_parallel),
        ("min_run_duration", "MinRunDuration", options.min_run_duration),
        ("stall_timeout", "StallTimeout", options.stall_timeout),
        ("fail_on_exit_codes", "FailOnExitCodes", options.fail_on_exit_codes),
        ("requeue_on_exit_codes", "RequeueOnExitCodes", options.requeue_on_exit_codes),
        ("requeue_at_time_limit", "RequeueAtTimeLimit", options.requeue_at_time_limit),
        ("yield_to_endpoints", "YieldToEndpoints", options.yield_to_endpoints),
    ):
        if value and job.type != BATCH:
            into.add(f"{name} needs a batch job, but the job's type is {quoted(job.type)}", f"Orch.{field}")
    if options.after and job.type not in (BATCH, SERVICE):
        into.add(f"after needs a batch or service job, but the job's type is {quoted(job.type)}", "Orch.After")
    if options.max_parallel and job.periodic is not None and job.parameterized_job is not None:
        into.add("max_parallel cannot limit a job that is both periodic and parameterized", "Orch.MaxParallel")
    if options.requeue_at_time_limit and not any(group.max_run_duration for group in job.task_groups):
        advice = "Set max_run_duration in a group, or the time limit of the run."
        into.add("requeue_at_time_limit needs a time limit", "Orch.RequeueAtTimeLimit", advice)
    if options.endpoint is not None:
        check_endpoint(job, options.endpoint, into=into)
    _check_gang(job, options, into=into)
    _check_min_run(job, options.min_run_duration, into=into)
    _check_stall_timeout(job, options.stall_timeout, into=into)
    _check_exit_codes(options, into=into)
    _check_notify(options, into=into)
    _check_nodes(job, options.nodes, into=into)
    _check_names("after", "Orch.After", options.after, into=into)
    _check_names("regions", "Orch.Regions", options.regions, into=into)
    if job.id in options.after:
        into.add(f"job {quoted(job.id)} cannot run after itself", "Orch.After")
    if options.max_parallel < 0:
        into.add(f"max_parallel must not be negative; got {options.max_parallel}", "Orch.MaxParallel")


def _check_min_run(job: Job, least: int, *, into: Faults) -> None:
    if least < 0:
        into.add("min_run_duration must not be negative", "Orch.MinRunDuration")
    for group in job.task_groups:
        if group.max_run_duration and least > group.max_run_duration > 0:
            into.add(
                f"min_run_duration {format_duration(least)} is longer than the max_run_duration "
                f"{format_duration(group.max_run_duration)} of group {quoted(group.name)}",
                "Orch.MinRunDuration",
            )


def _check_stall_timeout(job: Job, timeout: int, *, into: Faults) -> None:
    if not timeout:
        return
    field = "Orch.StallTimeout"
    if timeout < SECOND:
        into.add(f"stall_timeout must be at least 1s; got {format_duration(timeout)}", field)
    if has_items(job):
        into.add("stall_timeout cannot watch the items of an array or a map: use timeout to limit each item", field)
    for task in (task for group in job.task_groups for task in watched_tasks(group)):
        if task.log_config is not None and task.log_config.disabled:
            into.add(f"stall_timeout needs the logs of task {quoted(task.name)}, but they are disabled", field)


def _check_exit_codes(options: JobOptions, *, into: Faults) -> None:
    for name, field, codes in (
        ("fail_on_exit_codes", "Orch.FailOnExitCodes", options.fail_on_exit_codes),
        ("requeue_on_exit_codes", "Orch.RequeueOnExitCodes", options.requeue_on_exit_codes),
    ):
        if len(codes) > MAX_NAMES:
            into.add(f"{name} has {len(codes)} entries; the limit is {MAX_NAMES}", field)
        elif wrong := [code for code in codes if not 0 < code <= MAX_EXIT_CODE]:
            into.add(f"{name} takes the exit codes of failures, from 1 to {MAX_EXIT_CODE}; got {wrong[0]}", field)
    if both := set(options.fail_on_exit_codes) & set(options.requeue_on_exit_codes):
        into.add(
            f"exit code {min(both)} is in both fail_on_exit_codes and requeue_on_exit_codes",
            "Orch.RequeueOnExitCodes",
            "Remove it from one of the lists.",
        )


def _check_notify(options: JobOptions, *, into: Faults) -> None:
    if len(options.notify) > MAX_NAMES:
        into.add(f"notify has {len(options.notify)} entries; the limit is {MAX_NAMES}", "Orch.Notify")
        return
    for number, entry in enumerate(options.notify, 1):
        try:
            parse_notify(entry)
        except ValueError as error:
            into.add(f"entry {number} of notify: {error}", "Orch.Notify")


def _check_gang(job: Job, options: JobOptions, *, into: Faults) -> None:
    if options.gang_within and not options.gang:
        into.add("gang_within needs gang = true", "Orch.GangWithin", "A run becomes a gang with -nodes or nodes=.")
    if options.gang_within and not _ATTRIBUTE.fullmatch(options.gang_within):
        into.add(
            f"gang_within must be a node attribute; got {quoted(options.gang_within)}",
            "Orch.GangWithin",
            'Write it as in a constraint, such as "${meta.rack}" or "${node.datacenter}".',
        )
    if options.restore_own_files and not (options.gang and any(map(stored_paths, tasks_of(job)))):
        advice = "A run becomes a gang with -nodes, and gets a checkpoint with -checkpoint."
        into.add("restore_own_files needs a gang with a checkpoint or outputs", "Orch.RestoreOwnFiles", advice)
    if options.gang and options.max_parallel and job.parameterized_job is None:
        into.add("a gang runs all of its allocations at once, so max_parallel cannot limit them", "Orch.MaxParallel")
    for at, group in enumerate(job.task_groups if options.gang else ()):
        if group.disconnect is not None:
            into.add(
                "a gang restarts when the node of a member disconnects, so its groups cannot have a disconnect block",
                f"TaskGroups[{at}].Disconnect",
            )


def _check_nodes(job: Job, nodes: int, *, into: Faults) -> None:
    if nodes < 0:
        into.add(f"nodes must not be negative; got {nodes}", "Orch.Nodes")
    elif nodes and len(job.task_groups) != 1:
        into.add(
            "nodes needs a job with one group", "Orch.Nodes", "For several groups, set gang = true and the counts."
        )
    elif nodes and job.task_groups[0].count != nodes:
        into.add(f"nodes is {nodes}, but the group's count is {job.task_groups[0].count}: set only nodes", "Orch.Nodes")


def _check_run_data(task: Task, job: Job, *, into: Faults) -> None:
    """Check the paths of a task's outputs and checkpoint, and what a private Ray cluster needs."""
    if task.driver == "python" and task.config.get("ray") in (True, "true", "1"):
        if not job.is_gang:
            into.add("ray needs a gang: add orch { nodes = 1 }, or more nodes, to the job", "Config")
        if task.identity is None or not task.identity.env:
            into.add("ray needs the task's workload identity: add identity { env = true } to the task", "Config")
    if task.orch is None:
        return
    _check_names("outputs", "Orch.Outputs", task.orch.outputs, into=into)
    paths = [*(("Outputs", one) for one in task.orch.outputs), ("Checkpoint", task.orch.checkpoint)]
    for field, path in paths:
        if path and (not normpath(path).startswith("local/") or ".." in path.split("/") or "${" in path):
            into.add(
                f"{field.lower()}: {quoted(path)} is not a path below local/",
                f"Orch.{field}",
                'Write it relative to the task directory and without references, such as "local/model".',
            )


def _check_names(name: str, field: str, values: Sequence[str], *, into: Faults) -> None:
    if len(values) > MAX_NAMES:
        into.add(f"{name} has {len(values)} entries; the limit is {MAX_NAMES}", field)
    seen = set[str]()
    for at, value in enumerate(values):
        if not value:
            into.add(f"{name} has an empty entry", f"{field}[{at}]")
        elif value in seen:
            into.add(f"{name} lists {quoted(value)} twice", f"{field}[{at}]")
        seen.add(value)
