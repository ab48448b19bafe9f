"""How a run's end reaches a script: the last line of `run` and `wait`, and the record of `-json`."""

from __future__ import annotations

import msgspec

from orch.cli.command import Call
from orch.cli.display.render import short
from orch.cli.failure import Failure
from orch.cli.run_lookup import read_listing
from orch.model import responses
from orch.model.jobs.state import State
from orch.model.runs.listing import ListedJob


def ending(state: responses.JobState) -> str:
    """For example `train-1b14: failed (exited with code 3)`."""
    cause = f" ({state['Cause']})" if state["Cause"] else ""
    return f"{state['ID']}: {state['State']}{cause}"


def report_end(call: Call, state: responses.JobState) -> None:
    """Say how a job has ended without success, and which of several allocations is at fault."""
    call.warn(ending(state))
    slots, fault = state["Slots"] or {}, state["Fault"]
    if fault is not None and state["State"] == State.FAILED and sum(slots.values()) > 1:
        counts = ", ".join(f"{count} {status}" for status, count in sorted(slots.items()))
        call.warn(f"The cause is that of allocation {short(fault['AllocID'])} ({fault['Name']}). Allocations: {counts}")


def record_of(call: Call, job_id: str) -> dict[str, object]:
    """The job as `ls -json` lists it. Raises: Failure."""
    listing = read_listing(call, match=job_id, details=True)
    found = next((job for job in listing.jobs if job.id == job_id), None) if listing else None
    if found is None:
        raise Failure(f'Error: cannot read the record of job "{job_id}", which needs the read-job capability')
    return as_record(found)


def as_record(job: ListedJob) -> dict[str, object]:
    """With every field, which the servers omit if it has its default."""
    return {field.encode_name: getattr(job, field.name) for field in msgspec.structs.fields(job)}
