"""`alloc restart`, `stop`, `signal` and `checks`."""

from __future__ import annotations

from orch.cli.command import JSON, TEMPLATE, VERBOSE, Call, command, option, switch
from orch.cli.commands.job.stop import DETACH, follow
from orch.cli.display.render import moment, pairs
from orch.cli.failure import Failure
from orch.cli.lookup import find_alloc
from orch.cli.task_choice import TASK, check_task
from orch.model import responses
from orch.model.responses.shape import shaped
from orch.sdk.client import api


@command(
    "[options] <allocation> <task>",
    TASK,
    switch("all-tasks", "Restart every task in lifecycle order, including tasks that have finished."),
    VERBOSE,
    takes=(1, 2),
)
def restart(call: Call) -> None:
    """Restart an allocation's tasks on the same node."""
    alloc = find_alloc(call, call.args[0])
    task = call.text("task") or (call.args[1] if len(call.args) > 1 else "")
    if task and call.on("all-tasks"):
        raise Failure("Pass either a task or -all-tasks, not both")
    if task:
        check_task(alloc, task)
    with call.trying("Error: cannot restart the allocation"):
        request = {"TaskName": task, "AllTasks": call.on("all-tasks")}
        call.send(api.put_client_allocation_restart(alloc["ID"], request))


@command(
    "[options] <allocation>",
    DETACH,
    switch("no-shutdown-delay", "Skip the shutdown_delay of the task group and its tasks."),
    VERBOSE,
    takes=(1, 1),
)
def stop(call: Call) -> int:
    """Stop an allocation so that the scheduler replaces it."""
    alloc = find_alloc(call, call.args[0])
    with call.trying("Error: cannot stop the allocation"):
        skip = call.on("no-shutdown-delay")
        response = call.send(api.put_allocation_stop(alloc["ID"], no_shutdown_delay=skip))
    return follow(call, response["EvalID"])


@command(
    "[options] <allocation> <task>",
    option("s", "Signal to send, such as SIGHUP.", "SIGKILL", "signal"),
    TASK,
    VERBOSE,
    takes=(1, 2),
)
def signal(call: Call) -> None:
    """Send a signal to an allocation's tasks."""
    alloc = find_alloc(call, call.args[0])
    task = call.text("task") or (call.args[1] if len(call.args) > 1 else "")
    if task:
        check_task(alloc, task)
    with call.trying("Error: cannot signal the allocation"):
        call.send(api.put_client_allocation_signal(alloc["ID"], {"Task": task, "Signal": call.text("s")}))


@command("[options] <allocation>", VERBOSE, JSON, TEMPLATE, takes=(1, 1))
def checks(call: Call) -> None:
    """Show the latest results of an allocation's health checks."""
    alloc = find_alloc(call, call.args[0])
    with call.trying("Error: cannot get the allocation checks"):
        found = call.send(api.get_client_allocation_checks(alloc["ID"], namespace=alloc["Namespace"]))
    if call.prints_data(found):
        return
    results = [shaped(responses.AllocCheckStatus, one) for _, one in sorted((found or {}).items())]
    call.say(f"Status of {len(results)} {call.product} Service Checks\n")
    for one in results:
        facts: list[tuple[str, object]] = [("ID", one["ID"]), ("Name", one["Check"]), ("Group", one["Group"])]
        facts += [("Task", one["Task"] or "(group)"), ("Service", one["Service"]), ("Status", one["Status"])]
        facts += [("StatusCode", one["StatusCode"])] if one["StatusCode"] else []
        facts += [("Mode", one["Mode"]), ("Timestamp", moment(one["Timestamp"] * 10**9) or "N/A")]
        call.say(pairs([*facts, ("Output", one["Output"])]) + "\n")
    if not results and call.program != "nomad":
        call.say(
            f"Consul runs its own checks; `{call.command_for('alloc status', alloc['ID'][:8])}` shows those that fail."
        )
