"""Describes a job to a user: in errors, at a prompt and in a notebook."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, Protocol

from orch.model.errors import NotFound, OrchError
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client
from orch.sdk.jobs.logs import log_tail
from orch.sdk.jobs.progress import Progress, failing_task, last_error, status_of, why_unplaced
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


def command_for(job: Identified, *words: str) -> str:
    """The command line that acts on the job."""
    return job_command(" ".join(("orch", *words)), job.id, job.namespace, job.client.region)


def state_text(job: Described, progress: Progress) -> str:
    """How the allocations are, and why some are missing or failing."""
    counts = Counter(map(status_of, progress.newest))
    text = ", ".join(f"{count} {status}" for status, count in counts.items()) or "nothing was placed yet"
    text += f"; {progress.description}" if progress.description else ""
    if unplaced := progress.unplaced:
        metrics = (unplaced["FailedTGAllocs"] or {}).values()
        limits = {one for metric in metrics for one in metric["QuotaExhausted"] or ()}
        if limits:
            return f"{text}; the namespace's quota is exhausted: {', '.join(sorted(limits))}"
        with suppress(OrchError):
            report = api.get_evaluation_explain(unplaced["ID"], namespace=job.namespace or None).send(job.client)
            text += "".join(why_unplaced(group) for group in report["Groups"] or () if group["Missing"])
    return text + evidence(job.client, progress, text)


def evidence(client: Client, progress: Progress, said: str) -> str:
    """The last error of the allocation at fault, unless it was `said`, and the end of its stderr."""
    if (alloc := progress.culprit) is None:
        return ""
    error, task = last_error(alloc), failing_task(alloc) or next(iter(alloc["TaskStates"] or ()), "")
    tail = log_tail(client, (alloc["ID"], task)) if task else ""
    text = f"; {alloc['Name']}: {error}" if error not in said else ""
    return f"{text}\nstderr of task {task!r} in allocation {alloc['ID'][:8]}:\n{tail}" if tail else text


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
