"""`queue`: the waiting jobs, and a job's queue entry in `job status`."""

from __future__ import annotations

import time
from contextlib import suppress
from typing import Final

from orch.cli.command import JSON, TEMPLATE, Call, command, option, switch
from orch.cli.display.paging import FILTER, PAGES, asked_page, print_next_token, read_page
from orch.cli.display.render import duration, moment, pairs, size, table
from orch.cli.lookup import read_or_none
from orch.model import responses
from orch.model.errors import OrchError
from orch.sdk.client import api

SECOND: Final = 1_000_000_000
HEAD: Final = ("Position", "Job ID", "Namespace", "Priority", "Waiting", "Requested", "Reason", "Details")


@command(
    "[options]",
    JSON,
    TEMPLATE,
    FILTER,
    option("job", "List only this job.", value="id"),
    switch("forecast", "Show each job's expected start, if all batch work runs to its max_run_duration."),
    option("add-nodes", "Forecast with more nodes like a node, such as 4:gpu-17. Repeatable.", (), "count:node"),
    option("quota", "Forecast with the limits in this quota file, without applying them. Repeatable.", (), "file"),
    *PAGES,
)
def list_queue(call: Call) -> None:
    """List the waiting jobs in the order in which they get capacity, with wait time and reason.

    Positions count the jobs of all namespaces. Use -namespace '*' to list all namespaces that the token may read.
    """
    if call.on("forecast") or call.has("add-nodes") or call.has("quota"):
        from orch.cli.display.queue_forecast import show_forecast

        show_forecast(call)
        return
    with call.trying("Error: cannot get the queue"):
        entries, token = read_page(call, api.get_queue(job=call.text("job") or None, **asked_page(call)))
    if call.prints_data(entries):
        return
    rows = [HEAD, *map(queue_row, entries)]
    if not entries:
        call.say("No waiting jobs")
    else:
        call.say(table(rows))
        print_next_token(call, token)
    if call.namespace != "*" and not call.text("job"):
        _print_other_namespaces(call)


def _print_other_namespaces(call: Call) -> None:
    """Count the waiting jobs that the token may read in other namespaces."""
    with suppress(OrchError):
        entries = call.send(api.get_queue(namespace="*"))
        if others := sum(one["Namespace"] != (call.namespace or "default") for one in entries):
            call.say(f"\n{_counted(others, 'waiting job')} in other namespaces: add -namespace '*'")


def queue_row(entry: responses.QueuedJob) -> tuple[object, ...]:
    """A waiting job as a row under `HEAD`."""
    job = (entry["Position"], entry["JobID"], entry["Namespace"], entry["Priority"])
    return (*job, _waited(entry), _requested(entry), entry["Reason"], entry["Message"])


def show_entry(call: Call, job_id: str, namespace: str) -> None:
    """Print why a job waits, if the job is in the queue."""
    for entry in read_or_none(call, api.get_queue(job=job_id, namespace=namespace)) or ():
        facts = [
            ("Position", entry["Position"]),
            ("Waiting", _waited(entry)),
            ("Requested", _requested(entry)),
            ("Reason", entry["Reason"]),
            ("Details", entry["Message"]),
        ]
        if entry["ExpectedStart"]:
            facts.append(("Expected Start", moment(entry["ExpectedStart"])))
        call.title("Queue")
        call.say(pairs(facts))


def _waited(entry: responses.QueuedJob) -> str:
    return duration(max(time.time_ns() - entry["WaitingSince"], 0) // SECOND)


def _requested(entry: responses.QueuedJob) -> str:
    parts = (
        entry["CPU"] and f"{entry['CPU']} MHz",
        entry["Cores"] and _counted(entry["Cores"], "core"),
        entry["MemoryMB"] and size(entry["MemoryMB"] << 20),
        entry["GPUs"] and _counted(entry["GPUs"], "GPU"),
    )
    return ", ".join(part for part in parts if isinstance(part, str))


def _counted(number: float, unit: str) -> str:
    return f"{number:g} {unit}{'' if number == 1 else 's'}"
