"""Describes a job to a user: in errors, at a prompt and in a notebook."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, Protocol

from orch.model import responses
from orch.model.errors import Conflict, NotFound, OrchError
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client
from orch.sdk.jobs.logs import log_tail
from orch.task.pasting import job_command


class Identified(Protocol):
    """Which job a `JobHandle` stands for."""

    client: Client
    id: str
    namespace: str


class Described(Identified, Protocol):
    """What the texts need of a `JobHandle`."""

    def status(self) -> str: ...
    def _allocations(self) -> Sequence[Mapping[str, Any]]: ...


class Deadlock(Conflict):
    """A run waits for a child that cannot start until the run has ended."""


def check_deadlock(state: responses.JobState) -> None:
    """For each state that a wait reads. Raises: Deadlock."""
    if reason := state.get("Deadlock"):
        raise Deadlock(f"the wait for job {state['ID']!r} would never end, because {reason}")


def command_for(job: Identified, *words: str) -> str:
    """The command line that acts on the job."""
    return job_command(" ".join(("orch", *words)), job.id, job.namespace, job.client.region)


def goal_of(state: responses.JobState, goal: str) -> responses.GoalState:
    return (state["Goals"] or {})[goal]


def state_text(job: Identified, state: responses.JobState) -> str:
    """How the allocations are, and why some are missing or failing."""
    counts = [f"{count} {status}" for status, count in (state["Slots"] or {}).items()]
    text = ", ".join(counts) or "nothing was placed yet"
    if state["Description"]:
        text += f"; {state['Description']}"
    if state["ExhaustedQuota"]:
        return f"{text}; the namespace's quota is exhausted: {', '.join(state['ExhaustedQuota'])}"
    if state["UnplacedEvalID"]:
        with suppress(OrchError):
            explaining = api.get_evaluation_explain(state["UnplacedEvalID"], namespace=job.namespace or None)
            groups = explaining.send(job.client)["Groups"] or ()
            text += "".join(why_unplaced(group) for group in groups if group["Missing"])
    return text + evidence(job.client, state, text)


def evidence(client: Client, state: responses.JobState, said: str) -> str:
    """The last error of the allocation at fault, unless it was `said`, and the end of its stderr."""
    if (fault := state["Fault"]) is None:
        return ""
    alloc_id, task = fault["AllocID"], fault["Task"]
    tail = log_tail(client, (alloc_id, task)) if task else ""
    text = "" if fault["Error"] in said else f"; {fault['Name']}: {fault['Error']}"
    return f"{text}\nstderr of task {task!r} in allocation {alloc_id[:8]}:\n{tail}" if tail else text


def why_unplaced(group: responses.Explanation) -> str:
    """One group of a placement report: what keeps it off the nodes, and what would help."""
    filtered = (group["Obstacles"] or ())[:5]
    reasons = [f"{line['Count']} node(s): {'; '.join(line['Obstacles'] or ())}" for line in filtered]
    fixes = [f"To fix: {one['Text']}" for one in (group["Remedies"] or ())[:3]]
    if not reasons and not group["Fits"]:
        reasons = ["no node has capacity left" if group["Nodes"] else "no node is ready"]
    lines = reasons + fixes
    return f"\ngroup {group['Group']!r} has {group['Missing']} unplaced allocation(s):" + "".join(
        f"\n  {one}" for one in lines
    )


def _rows(job: Described) -> tuple[str, list[tuple[str, ...]]]:
    """The job's status, and a row for each allocation. An error becomes the status."""
    try:
        status, allocs = job.status(), job._allocations()
    except NotFound:
        return "not found", []
    except OrchError as error:
        return str(error), []
    names: Final = ("ID", "Name", "NodeName", "ClientStatus", "ClientDescription")
    return status, [tuple(str(one.get(name) or "") for name in names) for one in allocs]


def as_text(job: Described) -> str:
    status, rows = _rows(job)
    lines = [f"<job {job.id}: {status}>"]
    lines += [f"  {id[:8]}  {name}  {state:<9} on {node}" for id, name, node, state, _ in rows[:20]]
    return "\n".join(lines)


def as_html(job: Described) -> str:
    import html  # only needed in a notebook

    status, rows = _rows(job)
    head = "".join(f"<th>{title}</th>" for title in ("Allocation", "Name", "Node", "Status", ""))
    body = "".join(
        "<tr>" + "".join(f"<td>{html.escape(cell)}</td>" for cell in (row[0][:8], *row[1:])) + "</tr>" for row in rows
    )
    return f"<b>{html.escape(job.id)}</b>: {html.escape(status)}<table><tr>{head}</tr>{body}</table>"
