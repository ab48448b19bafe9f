"""`action`: run a command that a job file defines."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import closing

from orch.cli.command import Call, command, option, switch
from orch.cli.exec_session import ESCAPE, connect, has_terminal, raw_terminal
from orch.cli.failure import Failure, said
from orch.cli.lookup import find_alloc, find_job
from orch.cli.task_choice import group_of
from orch.cli.websocket import WebSocket
from orch.model import responses
from orch.model.errors import OrchError
from orch.sdk.client import api
from orch.sdk.client.request import at


@command(
    "[options] <action>",
    option("job", "Job that defines the action. Required.", value="id"),
    option("alloc", "Allocation to run the action in. Default: any running allocation of the job.", value="id"),
    switch("i", "Forward standard input to the action.", default=True),
    switch("t", "Allocate a pseudo-terminal. Default: true if standard input and output are terminals."),
    ESCAPE,
    option("group", "Task group that defines the action. Needed only if several groups do.", value="name"),
    option("task", "Task that defines the action. Needed only if several tasks do.", value="name"),
    takes=(1, 1),
)
def action(call: Call) -> int:
    """Run one of a job's named actions inside a task.

    Exits with the action's exit code.
    """
    if not call.text("job"):
        raise Failure("Name the job with -job=<id>")
    job_id, call.client.namespace = find_job(call, call.text("job"))
    with_terminal = call.on("t") if call.has("t") else has_terminal()
    named = {"action": call.args[0], **_target(call, job_id, call.args[0])}
    escape = "" if call.text("e") == "none" else call.text("e")
    try:
        where = at("job", job_id, "action")
        with (
            closing(WebSocket(call.client, where, tty=with_terminal, **named)) as socket,
            raw_terminal(with_terminal),
        ):
            return connect(call, socket, call.on("i"), with_terminal, escape.encode())
    except OrchError as error:
        raise Failure(f"Error: cannot run the command in the task: {said(error)}") from error


def _task_with(call: Call, job_id: str, groups: Iterable[responses.TaskGroup], name: str) -> tuple[str, str]:
    """The only group and task that define the action, among those that the flags allow. Raises: Failure."""
    found = [
        (group["Name"], task["Name"])
        for group in groups
        for task in group["Tasks"]
        if any(one["Name"] == name for one in task.get("Actions") or ())
        and call.text("group") in ("", group["Name"])
        and call.text("task") in ("", task["Name"])
    ]
    if not found:
        raise Failure(f'No matching task of job "{job_id}" defines "{name}": `job status` lists the actions')
    if len(found) > 1:
        listed = ", ".join(f"{group}/{task}" for group, task in found)
        raise Failure(f'Several tasks define "{name}" ({listed}): choose with -group and -task')
    return found[0]


def _target(call: Call, job_id: str, name: str) -> dict[str, str]:
    """The allocation, group and task to run the action in. Raises: Failure."""
    if call.text("alloc"):
        alloc = find_alloc(call, call.text("alloc"))
        group, task = _task_with(call, alloc["JobID"], filter(None, [group_of(alloc)]), name)
        return {"allocID": alloc["ID"], "group": group, "task": task}
    with call.trying("Error: cannot get the job"):
        group, task = _task_with(call, job_id, call.read(api.get_job(job_id))["TaskGroups"], name)
        allocs = call.read(api.get_job_allocations(job_id))
    for one in allocs:
        if one["ClientStatus"] == "running" and one["TaskGroup"] == group:
            return {"allocID": one["ID"], "group": group, "task": task}
    raise Failure(f'Task group "{group}" of job "{job_id}" has no running allocation')
