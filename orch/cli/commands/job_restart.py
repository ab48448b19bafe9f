"""`job restart`: restart or replace the allocations of a job, a few at a time."""

from __future__ import annotations

import sys
import time
from collections.abc import Mapping
from typing import Any, Final

from orch.cli.command import VERBOSE, Call, command, option, switch
from orch.cli.commands.job_stop import confirm
from orch.cli.commands.node_drain import duration_of
from orch.cli.failure import Failure, said
from orch.cli.lookup import find_job, path, read_or_none
from orch.cli.monitor import POLL
from orch.cli.render import moment, short
from orch.cli.terminal import is_terminal
from orch.model.errors import OrchError

Json = Mapping[str, Any]
OVER: Final = ("complete", "failed", "lost")


@command(
    "[options] <job>",
    option("batch-size", "Allocations per batch, as a number or a percentage.", "1", "n|n%"),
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
    """Restart a job's allocations in batches."""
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
        deployment = read_or_none(call, "Deployment", "job", job_id, "deployment", namespace=namespace)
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
    found = call.read("AllocationListStub", path("job", job_id, "allocations"), namespace=namespace)
    groups = call.texts("group")
    allocs = [a for a in found if a["ClientStatus"] == "running" and (not groups or a["TaskGroup"] in groups)]
    if not allocs:
        raise Failure(f"No allocations to restart: job {job_id!r} has no running allocations")
    size = _batch_size(call, len(allocs))
    if (call.read("Job", path("job", job_id), namespace=namespace).get("Orch") or {}).get("Gang"):
        _say(call, "Restarting the whole gang")
        _replace(call, allocs[0])  # stopping one member replaces all members
        return []
    _say(call, f"Restarting {len(allocs)} allocations")
    problems: list[str] = []
    for first in range(0, len(allocs), size):
        if first:
            _pause(call)
        for alloc in allocs[first : first + size]:
            name = short(alloc["ID"], call.on("verbose"))
            try:
                doing = "Rescheduling" if call.on("reschedule") else "Restarting the running tasks of"
                _note(call, f'{doing} allocation "{name}" for group "{alloc["TaskGroup"]}"')
                _replace(call, alloc) if call.on("reschedule") else _restart_one(call, alloc)
            except OrchError as error:
                problems.append(f'Error: cannot restart allocation "{name}": {said(error)}')
                if call.text("on-error") == "fail" or not is_terminal(sys.stdin):
                    return problems
                confirm(call, f"{problems[-1]}. Continue with the other allocations? [y/N]")
    return problems


def _batch_size(call: Call, count: int) -> int:
    text = call.text("batch-size")
    if not text.removesuffix("%").isdecimal() or int(text.removesuffix("%")) < 1:
        raise Failure(f'Invalid -batch-size value "{text}": use a number such as 2, or a percentage such as 25%')
    return max(count * int(text[:-1]) // 100, 1) if text.endswith("%") else int(text)


def _pause(call: Call) -> None:
    if call.text("batch-wait") == "ask":
        if not call.on("yes"):
            confirm(call, "Restart the next batch? [y/N]")
        return
    time.sleep(duration_of(call, "batch-wait") / 10**9)


def _restart_one(call: Call, alloc: Json) -> None:
    where = path("client", "allocation", alloc["ID"], "restart")
    for task in call.texts("task") or ("",):
        call.client.put(where, {"TaskName": task, "AllTasks": call.on("all-tasks")}, namespace=alloc["Namespace"])


def _replace(call: Call, alloc: Json) -> None:
    """Stop an allocation and wait until its replacement is running."""
    skip = call.on("no-shutdown-delay")
    call.client.put(path("allocation", alloc["ID"], "stop"), no_shutdown_delay=skip, namespace=alloc["Namespace"])
    current, index = alloc["ID"], 0
    while True:
        found, meta = call.client.get(path("allocation", current), index=index or None, wait=POLL)
        index = meta.index
        if current != alloc["ID"] and found["ClientStatus"] == "running":
            _note(call, f'Allocation "{short(current)}" is "running"')
            return
        if found.get("NextAllocation"):
            was, current, index = short(current), found["NextAllocation"], 0
            after = f'replaced by "{short(current)}"; waiting until it runs'
            _note(call, f'Allocation "{was}" {after}')
        elif current != alloc["ID"] and found["ClientStatus"] in OVER:
            raise Failure(f"its replacement {short(current)} did not start: {found['ClientDescription']}")
