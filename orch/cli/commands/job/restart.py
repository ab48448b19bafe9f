"""`job restart`: restart or replace the allocations of a job, a few at a time."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final

from orch.cli.command import VERBOSE, Call, command, option, switch
from orch.cli.commands.node.drain import duration_of
from orch.cli.display.monitor import POLL
from orch.cli.display.render import moment, short
from orch.cli.display.restart_progress import OVER, has_restarted, has_started, starts
from orch.cli.display.terminal import is_terminal
from orch.cli.failure import Failure, said
from orch.cli.lookup import find_job, read_or_none
from orch.cli.prompts import confirm
from orch.model import responses
from orch.model.errors import OrchError, UserError
from orch.sdk.client import api
from orch.sdk.client.request import Request

OUTAGE: Final = 60.0
"""Seconds for which the servers may be unavailable, as during an election, while the command waits."""
PAUSE: Final = 0.5


@command(
    "[options] <job>",
    option("batch-size", "Allocations per batch, as a number or a percentage, which is rounded up.", "1", "n|n%"),
    option("batch-wait", "Pause between batches; `ask` prompts before each batch.", "0", "duration|ask"),
    option("group", "Restart only this task group's allocations. Repeatable.", (), "name"),
    option("task", "Restart only this task. Repeatable.", (), "name"),
    switch("all-tasks", "Restart every task in lifecycle order, including tasks that have finished."),
    switch("reschedule", "Replace the allocations, possibly on other nodes, instead of restarting their tasks."),
    switch(
        "no-shutdown-delay", "With -reschedule, skip the shutdown_delay of task groups and tasks.", needs="reschedule"
    ),
    option("on-error", "After a failed restart, `ask` whether to continue, or `fail` immediately.", "ask", "ask|fail"),
    switch("yes", "Skip the confirmation prompts."),
    VERBOSE,
    takes=(1, 1),
)
def restart(call: Call) -> None:
    """Restart a job's allocations in batches.

    A batch is over when its tasks, or with -reschedule its replacements, run again; health checks are not awaited.
    A job with a running deployment is not restarted: wait with `orch deployment status -monitor ID` first.
    """
    if call.texts("task") and call.on("all-tasks"):
        raise Failure("-task and -all-tasks cannot be combined")
    if call.text("batch-wait") != "ask":
        duration_of(call, "batch-wait")  # an invalid value must fail before the first batch
    if call.on("reschedule") and (call.texts("task") or call.on("all-tasks")):
        raise Failure("-reschedule replaces whole allocations, so -task and -all-tasks do not apply")
    if call.text("on-error") not in ("ask", "fail"):
        raise Failure(f'Invalid -on-error value "{call.text("on-error")}": use ask or fail')
    if call.text("on-error") == "ask" and not call.on("yes") and not is_terminal(sys.stdin):
        raise call.usage_error("-on-error=ask needs a terminal: pass -on-error=fail or -yes")
    job_id, namespace = find_job(call, call.args[0])
    if job_id != call.args[0] and not call.on("yes"):
        confirm(call, f'Restart job "{job_id}"? [y/N]')
    problems: list[str] = []
    with call.trying("Error: cannot get the job"):
        deployment = read_or_none(call, api.get_job_deployment(job_id, namespace=namespace))
        if deployment and deployment["Status"] == "running":
            problems.append(f'Deployment "{short(deployment["ID"], call.on("verbose"))}" is "running"')
        else:
            problems += _restart_all(call, job_id, namespace)
    if problems:
        count = f"The restart had {len(problems)} error{'s' if len(problems) > 1 else ''}:"
        raise Failure("\n" + call.bold(count) + "".join(f"\n* {one}" for one in problems))
    _say(call, "Finished the restart")
    call.say("\nRestarted the job.")


def _say(call: Call, text: str) -> None:
    call.say(f"==> {moment(time.time_ns())}: {text}")


def _note(call: Call, text: str) -> None:
    call.say(f"    {moment(time.time_ns())}: {text}")


def _restart_all(call: Call, job_id: str, namespace: str) -> list[str]:
    """Restart the allocations in batches, and return the errors."""
    job = call.read(api.get_job(job_id, namespace=namespace))
    groups = _groups(call, job)
    found = call.read(api.get_job_allocations(job_id, namespace=namespace))
    allocs = [a for a in found if (a["ClientStatus"], a["DesiredStatus"]) == ("running", "run")]
    if not (allocs := [alloc for alloc in allocs if alloc["TaskGroup"] in groups]):
        raise Failure(f"No allocations to restart: job {job_id!r} has no running allocations")
    size = _batch_size(call, len(allocs))
    if _is_gang(job):
        _say(call, "Restarting the whole gang")
        _replace(call, allocs[0], job)()  # stopping one member replaces all members
        return []
    if call.on("reschedule") and job["Type"] == "sysbatch":
        raise Failure("The allocations of a sysbatch job are not replaced: restart them without -reschedule")
    _say(call, f"Restarting {len(allocs)} allocations")
    problems: list[str] = []
    for first in range(0, len(allocs), size):
        if first:
            _pause(call)
        failed = list(_restart_batch(call, allocs[first : first + size], job, groups))
        problems += failed
        if failed and first + size < len(allocs):
            if call.text("on-error") == "fail" or call.on("yes"):
                break
            confirm(call, "\n".join((*failed, "Continue with the other allocations? [y/N]")))
    return problems


def _is_gang(job: responses.Job) -> bool:
    return bool((job.get("Orch") or {}).get("Gang"))


def _groups(call: Call, job: responses.Job) -> dict[str, list[str]]:
    """The task groups to restart, each with those of its tasks that -task names. Raises: Failure."""
    known = {group["Name"]: [task["Name"] for task in group["Tasks"]] for group in job["TaskGroups"]}
    for name in call.texts("group"):
        if name not in known:
            raise Failure(f'The job has no group "{name}"; its groups are {", ".join(known)}')
    wanted = call.texts("task")
    chosen = {name: [task for task in known[name] if task in wanted] for name in call.texts("group") or known}
    for name in wanted:
        if not any(name in tasks for tasks in chosen.values()):
            raise Failure(f'There is no task "{name}" in the groups {", ".join(chosen)}')
    return {name: tasks for name, tasks in chosen.items() if tasks or not wanted}


def _restart_batch(
    call: Call, batch: Sequence[responses.AllocationListStub], job: responses.Job, tasks: Mapping[str, list[str]]
) -> Iterator[str]:
    """Begin all restarts, then wait for each. Yields the errors."""
    waits: dict[str, Callable[[], None]] = {}
    for alloc in batch:
        name, group = short(alloc["ID"], call.on("verbose")), alloc["TaskGroup"]
        doing = "Rescheduling" if call.on("reschedule") else "Restarting the running tasks of"
        _note(call, f'{doing} allocation "{name}" for group "{group}"')
        try:
            waits[name] = _replace(call, alloc, job) if call.on("reschedule") else _restart(call, alloc, tasks[group])
        except OrchError as error:
            yield f'Error: cannot restart allocation "{name}": {said(error)}'
    for name, wait in waits.items():
        try:
            wait()
        except OrchError as error:
            yield f'Error: cannot restart allocation "{name}": {said(error)}'


def _batch_size(call: Call, count: int) -> int:
    text = call.text("batch-size")
    if not text.removesuffix("%").isdecimal() or int(text.removesuffix("%")) < 1:
        raise Failure(f'Invalid -batch-size value "{text}": use a number such as 2, or a percentage such as 25%')
    return -(-count * int(text[:-1]) // 100) if text.endswith("%") else int(text)


def _pause(call: Call) -> None:
    if call.text("batch-wait") == "ask":
        if not call.on("yes"):
            confirm(call, "Restart the next batch? [y/N]")
        return
    time.sleep(duration_of(call, "batch-wait") / 10**9)


def _read[T](call: Call, request: Request[T], index: int = 0) -> tuple[T, int]:
    """A blocking query that outlasts the loss of a leader; returns the data and its index."""
    deadline = time.monotonic() + OUTAGE
    while True:
        try:
            found, meta = request.exchange(call.client, index=index, wait=POLL)
            return found, meta.index
        except OrchError as error:
            if isinstance(error, UserError) or time.monotonic() > deadline:
                raise
        time.sleep(PAUSE)


def _watch(call: Call, alloc_id: str, namespace: str) -> Iterator[responses.Allocation]:
    """An allocation at each change, and at least once for each poll."""
    index = 0
    while True:
        found, index = _read(call, api.get_allocation(alloc_id, namespace=namespace), index)
        yield found


def _restart(call: Call, alloc: responses.AllocationListStub, tasks: Sequence[str]) -> Callable[[], None]:
    """Restart tasks in place. The result waits until they run again."""
    states = _watch(call, alloc["ID"], alloc["Namespace"])
    before = starts(next(states), tasks)
    for task in tasks or ("",):
        body = {"TaskName": task, "AllTasks": call.on("all-tasks")}
        call.send(api.put_client_allocation_restart(alloc["ID"], body, namespace=alloc["Namespace"]))

    def wait() -> None:
        while not has_restarted(next(states), before):
            continue

    return wait


def _replace(call: Call, alloc: responses.AllocationListStub, job: responses.Job) -> Callable[[], None]:
    """Stop an allocation. The result waits until its replacement is running."""
    skip = call.on("no-shutdown-delay")
    call.send(api.put_allocation_stop(alloc["ID"], no_shutdown_delay=skip, namespace=alloc["Namespace"]))
    return partial(_await_replacement, call, alloc["ID"], job)


def _await_replacement(call: Call, stopped: str, job: responses.Job) -> None:
    current = _successor(call, stopped, job)
    old, new = short(stopped, call.on("verbose")), short(current, call.on("verbose"))
    _note(call, f'Allocation "{old}" replaced by "{new}"; waiting until it runs')
    for found in _watch(call, current, job["Namespace"]):
        if found.get("NextAllocation"):
            return _await_replacement(call, current, job)
        if has_started(found):
            break
    return _note(call, f'Allocation "{new}" is "running"')


def _successor(call: Call, stopped: str, job: responses.Job) -> str:
    """The ID of the allocation that replaces a stopped allocation. Raises: Failure if the scheduler places none."""
    namespace, is_evaluated, is_settled = job["Namespace"], job["Type"] != "system", False
    states = _watch(call, stopped, namespace)
    while not (found := next(states)).get("NextAllocation"):
        if is_settled:
            raise Failure(
                f"it has stopped, but has no replacement; `{call.command_for('job status', job['ID'])}` says why"
            )
        if found["ClientStatus"] not in OVER or _is_gang(job):  # a gang is placed when its last member has stopped
            continue
        if not is_evaluated:  # only an evaluation replaces the stopped allocation of a system job
            call.send(api.put_job_evaluate(job["ID"], {"JobID": job["ID"]}, namespace=namespace))
            is_evaluated = True
        evaluations, _ = _read(call, api.get_job_evaluations(job["ID"], namespace=namespace))
        is_settled = all(evaluation["Status"] != "pending" for evaluation in evaluations)
    return found["NextAllocation"]
